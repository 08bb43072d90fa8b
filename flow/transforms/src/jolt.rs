//! The `spec` of `jolt`.

use fluvio_jolt::TransformSpec;
use regex::Regex;
use serde_json::Value;

/// The operations of a spec, in their order.
pub(crate) struct Jolt(Vec<Operation>);

enum Operation {
    /// The library's `remove` knows neither wildcards nor arrays, and would keep those fields.
    Remove(Vec<Removal>),
    Other(TransformSpec),
}

/// A key of a `remove` spec.
struct Removal {
    key: String,
    names: Regex,
    /// What is removed from the members that match. Without it, they are removed themselves.
    inner: Option<Vec<Removal>>,
}

impl Jolt {
    pub(crate) fn parse(operations: Vec<Value>) -> Result<Self, String> {
        let parsed = operations.into_iter().map(|mut it| {
            if it["operation"] == "remove" {
                return removals(&it["spec"]).map(Operation::Remove);
            }
            if it["operation"] == "shift" {
                expand_all(&mut it);
            }
            let spec = serde_json::from_value(vec![it].into());
            spec.map(Operation::Other)
                .map_err(|cause| cause.to_string())
        });
        let parsed = parsed.collect::<Result<_, String>>();
        parsed.map(Self).map_err(|cause| format!("`spec`: {cause}"))
    }

    pub(crate) fn apply(&self, mut value: Value) -> Result<Value, String> {
        for operation in &self.0 {
            match operation {
                Operation::Remove(removals) => remove(&mut value, removals)?,
                Operation::Other(spec) => {
                    value = fluvio_jolt::transform(value, spec).map_err(|it| it.to_string())?;
                }
            }
        }
        Ok(value)
    }
}

fn removals(spec: &Value) -> Result<Vec<Removal>, String> {
    let members = spec
        .as_object()
        .ok_or(r#"remove takes objects, as in {"items": {"*": {"card": ""}}}"#)?;
    let removals = members.iter().map(|(key, inner)| {
        let alternatives = key.split('|').chain([key.as_str()]).map(|it| match it {
            "*" => ".*".to_owned(),
            _ => regex::escape(it).replace(r"\*", ".+"),
        });
        let names = format!("(?s)^(?:{})$", Vec::from_iter(alternatives).join("|"));
        Ok(Removal {
            key: key.clone(),
            names: Regex::new(&names).map_err(|cause| cause.to_string())?,
            inner: (inner.is_object() || inner.is_array())
                .then(|| removals(inner))
                .transpose()?,
        })
    });
    removals.collect()
}

/// As in Jolt, the elements of an array have their indexes as names.
fn remove(value: &mut Value, removals: &[Removal]) -> Result<(), String> {
    let matching =
        |name: &str| Vec::from_iter(removals.iter().filter(|it| it.names.is_match(name)));
    let stays = |name: &str| matching(name).iter().all(|it| it.inner.is_some());
    let descend = |name: &str, member: &mut Value| {
        let mut inner = matching(name)
            .into_iter()
            .filter_map(|it| it.inner.as_deref());
        inner.try_for_each(|it| remove(member, it))
    };
    match value {
        Value::Object(members) => {
            members.retain(|name, _| stays(name));
            members
                .iter_mut()
                .try_for_each(|(name, member)| descend(name, member))
        }
        Value::Array(elements) => {
            // Jolt would ignore the name, and so keep what the spec was meant to remove.
            let mut named = removals.iter().filter(|it| !it.names.is_match("0"));
            if let Some(Removal { key, .. }) = named.find(|it| has_member(elements, &it.names)) {
                return Err(format!(
                    r#"remove: `{key}` is in the elements of an array; write {{"*": {{"{key}": …}}}}, or use mask-json"#
                ));
            }
            for (at, element) in elements.iter_mut().enumerate() {
                descend(&at.to_string(), element)?;
            }
            let all = std::mem::take(elements).into_iter().enumerate();
            elements.extend(
                all.filter(|(at, _)| stays(&at.to_string()))
                    .map(|(_, it)| it),
            );
            Ok(())
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Ok(()),
    }
}

fn has_member(elements: &[Value], names: &Regex) -> bool {
    elements.iter().any(|element| match element {
        Value::Object(members) => members.keys().any(|it| names.is_match(it)),
        Value::Array(inner) => has_member(inner, names),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => false,
    })
}

fn expand_all(value: &mut Value) {
    match value {
        Value::String(text) => *text = expand(text),
        Value::Array(elements) => elements.iter_mut().for_each(expand_all),
        Value::Object(members) => {
            members.values_mut().for_each(expand_all);
            let renamed = std::mem::take(members).into_iter();
            members.extend(renamed.map(|(key, value)| (expand(&key), value)));
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// In Jolt, `&1` is short for `&(1)` and `$1` for `$(1)`. The library would read `&` and then the
/// text `1`.
fn expand(text: &str) -> String {
    let (mut expanded, mut characters) = (String::new(), text.chars().peekable());
    while let Some(character) = characters.next() {
        expanded.push(character);
        match character {
            '\\' => expanded.extend(characters.next()),
            '&' | '$' if characters.peek().is_some_and(char::is_ascii_digit) => {
                expanded.push('(');
                expanded.extend(std::iter::from_fn(|| {
                    characters.next_if(char::is_ascii_digit)
                }));
                expanded.push(')');
            }
            _ => {}
        }
    }
    expanded
}
