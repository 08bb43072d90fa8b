//! Parses the step lists in `view.transforms` and `produce.transforms`.
//!
//! The short form suits any command line: `NAME` or `NAME(parameter: value, …)`, with `|` between
//! steps. It avoids `=`, at which Kafka's tools split settings. A value with a comma or a bracket
//! must be quoted. The long form is Fluvio's JSON list:
//! `[{"uses": "NAME", "with": {"parameter": "value"}, "lookback": {"last": 10, "age": "1h"}}]`.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;
use thalweg_text::duration;

/// The maximum number of steps in a chain.
pub const STEPS_MAX: usize = 8;

/// One step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StepSpec {
    /// The name of a SmartModule or a built-in step.
    pub uses: String,
    /// Its parameters.
    pub with: BTreeMap<String, String>,
    /// Its look-back window.
    pub look_back: Option<LookBackSpec>,
}

/// The window of earlier records that a step sees.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LookBackSpec {
    /// The number of most recent records.
    pub last: u64,
    /// The maximum age of those records.
    pub age: Option<Duration>,
}

/// A syntax error in a transforms setting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "cannot parse the transforms: {0}; write NAME or NAME(parameter: value), and separate steps with |. \
     Quote a value that has a comma or a bracket, as in jq(filter: 'select(.n > 3)')"
)]
pub struct TransformsError(String);

/// The properties of a step that decide where it can be used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StepProperties {
    /// Whether it is stateful: its output depends on earlier records.
    pub remembers: bool,
    /// Whether it can emit several records for one input.
    pub multiplies: bool,
}

/// The broker's built-in steps.
pub trait NativeSteps: std::fmt::Debug {
    /// The properties of the named step, or `None` if there is no such step.
    ///
    /// # Errors
    /// The parameters are invalid.
    fn facts(
        &self,
        name: &str,
        parameters: &BTreeMap<String, String>,
    ) -> Option<Result<StepProperties, String>>;

    /// Whether a module may have the name of this step, and then replaces it.
    fn is_replaceable(&self, _name: &str) -> bool {
        false
    }
}

/// An empty set of built-in steps.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoNativeSteps;

impl NativeSteps for NoNativeSteps {
    fn facts(
        &self,
        _: &str,
        _: &BTreeMap<String, String>,
    ) -> Option<Result<StepProperties, String>> {
        None
    }
}

/// Reads the value of a setting; an empty one has no steps.
///
/// # Errors
/// It is neither form, or has too many steps.
pub fn parse_transforms(text: &str) -> Result<Vec<StepSpec>, TransformsError> {
    let text = text.trim();
    let steps = if text.starts_with('[') {
        long_form(text)?
    } else if text.is_empty() {
        Vec::new()
    } else {
        short_form(text)?
    };
    if steps.len() > STEPS_MAX {
        let count = steps.len();
        return syntax_error(format!(
            "there are {count} steps, at most {STEPS_MAX} are allowed"
        ));
    }
    Ok(steps)
}

fn syntax_error<T>(reason: impl Into<String>) -> Result<T, TransformsError> {
    Err(TransformsError(reason.into()))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LongStep {
    uses: String,
    #[serde(default)]
    with: BTreeMap<String, Parameter>,
    lookback: Option<LongLookBack>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LongLookBack {
    #[serde(default)]
    last: u64,
    age: Option<String>,
}

/// A parameter's value. Anything but a string becomes JSON text, as in Fluvio.
#[derive(Deserialize)]
#[serde(untagged)]
enum Parameter {
    Text(String),
    Flag(bool),
    Number(serde_json::Number),
    List(Vec<serde_json::Value>),
    Object(serde_json::Map<String, serde_json::Value>),
}

impl From<Parameter> for String {
    fn from(parameter: Parameter) -> Self {
        match parameter {
            Parameter::Text(text) => text,
            Parameter::Flag(flag) => flag.to_string(),
            Parameter::Number(number) => number.to_string(),
            Parameter::List(elements) => serde_json::Value::from(elements).to_string(),
            Parameter::Object(members) => serde_json::Value::from(members).to_string(),
        }
    }
}

fn long_form(text: &str) -> Result<Vec<StepSpec>, TransformsError> {
    let steps: Vec<LongStep> =
        serde_json::from_str(text).map_err(|error| TransformsError(error.to_string()))?;
    let steps = steps.into_iter().map(|step| {
        let with = step.with.into_iter();
        Ok(StepSpec {
            uses: name(&step.uses)?,
            with: with.map(|(name, value)| (name, value.into())).collect(),
            look_back: step.lookback.map(LongLookBack::read).transpose()?,
        })
    });
    steps.collect()
}

impl LongLookBack {
    fn read(self) -> Result<LookBackSpec, TransformsError> {
        let age = match self.age {
            None => None,
            Some(text) => match duration::parse_with_unit(&text, "s") {
                Some(age) => Some(age),
                None => return syntax_error(format!("{text} is not a duration")),
            },
        };
        Ok(LookBackSpec {
            last: self.last,
            age,
        })
    }
}

/// Validates a module name. Fluvio's `group/name@version` is valid too.
fn name(text: &str) -> Result<String, TransformsError> {
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.' | '/' | '@');
    let text = text.trim();
    if text.is_empty() {
        return syntax_error("a step has no name");
    }
    if !text.chars().all(legal) {
        return syntax_error(format!("'{text}' is not a valid module name"));
    }
    Ok(text.to_owned())
}

fn short_form(text: &str) -> Result<Vec<StepSpec>, TransformsError> {
    let mut rest = text;
    let mut steps = Vec::new();
    loop {
        let end = rest.find(['|', '(']).unwrap_or(rest.len());
        let mut step = StepSpec {
            uses: name(&rest[..end])?,
            ..StepSpec::default()
        };
        rest = &rest[end..];
        if let Some(inside) = rest.strip_prefix('(') {
            rest = parameters(inside, &mut step)?.trim_start();
        }
        steps.push(step);
        if rest.is_empty() {
            return Ok(steps);
        }
        let Some(next) = rest.strip_prefix('|') else {
            return syntax_error(format!("expected | before '{rest}'"));
        };
        rest = next;
    }
}

/// Parses up to the closing bracket, and returns the remaining text.
fn parameters<'t>(text: &'t str, step: &mut StepSpec) -> Result<&'t str, TransformsError> {
    let mut rest = text.trim_start();
    loop {
        if let Some(after) = rest.strip_prefix(')') {
            return Ok(after);
        }
        let Some((key, after)) = rest.split_once(':') else {
            return syntax_error(format!("a parameter of {} has no value", step.uses));
        };
        let (value, after) = value(after.trim_start(), &step.uses)?;
        if key.trim() == "look-back" {
            step.look_back = Some(short_look_back(&value)?);
        } else if step.with.insert(key.trim().to_owned(), value).is_some() {
            return syntax_error(format!(
                "{} has the parameter {} twice",
                step.uses,
                key.trim()
            ));
        }
        let after = after.trim_start();
        rest = after.strip_prefix(',').unwrap_or(after).trim_start();
    }
}

fn value<'t>(text: &'t str, step: &str) -> Result<(String, &'t str), TransformsError> {
    if text.starts_with('"') {
        let mut quoted = serde_json::Deserializer::from_str(text).into_iter::<String>();
        return match quoted.next() {
            Some(Ok(value)) => Ok((value, &text[quoted.byte_offset()..])),
            Some(Err(_)) | None => syntax_error(format!("a quoted value of {step} does not end")),
        };
    }

    if let Some(quoted) = text.strip_prefix('\'') {
        let mut ends = quoted.match_indices('\'').map(|(at, _)| at);
        return match ends.find(|at| quoted[at + 1..].trim_start().starts_with([',', ')'])) {
            Some(end) => Ok((quoted[..end].to_owned(), &quoted[end + 1..])),
            None => syntax_error(format!("a quoted value of {step} does not end")),
        };
    }

    if text.starts_with(['‘', '’', '“', '”', '„', '`']) {
        return syntax_error(format!(
            "a value of {step} has typographic quotes or backticks; use \" or '"
        ));
    }

    match text.find([',', ')']) {
        Some(end) => Ok((text[..end].trim().to_owned(), &text[end..])),
        None => syntax_error(format!("the bracket after {step} is not closed")),
    }
}

/// `100` records, `1h`, or both: `100 1h`.
fn short_look_back(text: &str) -> Result<LookBackSpec, TransformsError> {
    let mut spec = LookBackSpec::default();
    for word in text.split_whitespace() {
        if let Ok(last) = word.parse() {
            spec.last = last;
        } else if let Some(age) = duration::parse(word) {
            spec.age = Some(age);
        } else {
            return syntax_error(format!(
                "look-back: {word} is neither a number nor a duration"
            ));
        }
    }
    Ok(spec)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(uses: &str, with: &[(&str, &str)]) -> StepSpec {
        let with = with.iter();
        StepSpec {
            uses: uses.to_owned(),
            with: with
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect(),
            look_back: None,
        }
    }

    #[test]
    fn short_and_long_forms_are_equivalent() {
        let expected = vec![
            step("filter-eu", &[]),
            step("mask-json", &[("field", "card.number"), ("keep-last", "4")]),
        ];
        let short = " filter-eu | mask-json(field: card.number, keep-last: 4)";
        assert_eq!(parse_transforms(short).unwrap(), expected);
        let long = r#"[{"uses": "filter-eu"}, {"uses": "mask-json", "with": {"field": "card.number", "keep-last": 4}}]"#;
        assert_eq!(parse_transforms(long).unwrap(), expected);
        assert_eq!(parse_transforms("").unwrap(), []);
    }

    #[test]
    fn quoted_values_may_contain_delimiters() {
        let text = r#"a/b@1.0(x: "1, (2)|\"3\"", y: z)|c"#;
        let expected = vec![
            step("a/b@1.0", &[("x", "1, (2)|\"3\""), ("y", "z")]),
            step("c", &[]),
        ];
        assert_eq!(parse_transforms(text).unwrap(), expected);
    }

    #[test]
    fn the_error_for_an_unquoted_filter_shows_a_form_that_works() {
        for text in [
            "jq(.card)",
            "jq(filter: select(.n > 3))",
            "jq(filter: {card, n})",
        ] {
            let error = parse_transforms(text).unwrap_err().to_string();
            let (_, example) = error.split_once("as in ").unwrap();
            assert_eq!(
                parse_transforms(example).unwrap(),
                [step("jq", &[("filter", "select(.n > 3)")])]
            );
        }
    }

    #[test]
    fn single_quotes_are_not_part_of_a_value() {
        let steps = parse_transforms("a(x: 'DE', y: 'O'Brien, (b)' , z: it's)").unwrap();
        assert_eq!(
            steps,
            [step(
                "a",
                &[("x", "DE"), ("y", "O'Brien, (b)"), ("z", "it's")]
            )]
        );
    }

    #[test]
    fn a_look_back_has_a_number_a_time_or_both() {
        let look_back_of = |text: &str| parse_transforms(text).unwrap()[0].look_back;
        let both = Some(LookBackSpec {
            last: 100,
            age: Some(Duration::from_secs(3600)),
        });
        assert_eq!(look_back_of("a(look-back: 100 1h)"), both);
        assert_eq!(
            look_back_of(r#"[{"uses": "a", "lookback": {"last": 100, "age": "1h"}}]"#),
            both
        );
    }

    #[test]
    fn syntax_errors_name_the_cause_and_the_fix() {
        for (text, part) in [
            ("|", "a step has no name"),
            ("a b", "'a b' is not a valid module name"),
            ("a(x)", "a parameter of a has no value"),
            ("a(x: 1", "the bracket after a is not closed"),
            ("a(x: \"1", "a quoted value of a does not end"),
            ("a(x: 'DE)", "a quoted value of a does not end"),
            ("a(x: “DE”)", "typographic quotes"),
            ("a(x: 1, x: 2)", "the parameter x twice"),
            ("a(x: 1) b", "expected | before 'b'"),
            ("a(look-back: soon)", "soon is neither"),
            ("a|a|a|a|a|a|a|a|a", "there are 9 steps"),
            ("[{\"use\": \"a\"}]", "unknown field `use`"),
        ] {
            let error = parse_transforms(text).unwrap_err().to_string();
            assert!(error.contains(part), "{text}: {error}");
            assert!(error.contains("write NAME"), "{error}");
        }
    }
}
