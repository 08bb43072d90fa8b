//! Takes out of a rejected record what the rest of its chain would have hidden, so that it can be a
//! dead letter. Where that is not known for certain, the whole value is taken out.

use std::borrow::Cow;

use super::mask::Mask;
use super::program::Program;
use super::{Native, Operation, json, keep};
use crate::chain::{Chain, Step};
use crate::fault::Cause;
use crate::inspect::Kind;
use crate::item::Item;
use crate::reason::Reason;
use crate::schemas::{Bindings, Content, Frame, SchemaReader, Segment, Typed};

/// What a step does to the content of a value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    Nothing,
    /// It has the same content in another shape.
    Converts,
    /// It hides known fields.
    HidesFields,
    MayHideAnything,
}

impl Step {
    fn effect(&self) -> Effect {
        let operation = match self {
            Self::Module { module, .. } if module.kind() == Kind::Filter => return Effect::Nothing,
            Self::Module { .. } => return Effect::MayHideAnything,
            Self::Native(native) => &native.operation,
        };
        match operation {
            Operation::FilterJson { .. }
            | Operation::FilterKey(_)
            | Operation::FilterHeader { .. }
            | Operation::Dedup(_) => Effect::Nothing,
            Operation::MaskJson { .. } | Operation::KeepJson(_) => Effect::HidesFields,
            Operation::Isolated(step) => match step.name {
                "regex-filter" => Effect::Nothing,
                "array-map-json" | "csv-json" | "xml-json" | "rss-json" => Effect::Converts,
                _ if !step.program.is_complete => Effect::MayHideAnything,
                _ if step.program.hidden().next().is_some() => Effect::HidesFields,
                _ => Effect::Nothing,
            },
        }
    }
}

/// The effects of a step and of those after it, up to the last one that hides something. What a
/// module says of a record, and whether it rejects one, is its author's choice.
fn effects(steps: &[Step]) -> Vec<Effect> {
    let mut effects = Vec::from_iter(steps.iter().map(Step::effect));
    if matches!(steps.first(), Some(Step::Module { .. })) && effects[0] != Effect::Nothing {
        effects[0] = Effect::Converts;
    }
    while effects
        .pop_if(|it| matches!(it, Effect::Nothing | Effect::Converts))
        .is_some()
    {}
    effects
}

/// Whether the first of these steps sees something that may not be in the chain's result.
pub(crate) fn hides(steps: &[Step]) -> bool {
    !effects(steps).is_empty()
}

impl Chain {
    /// Whether a step masks, removes or keeps fields that it names, or a module or a `jq` filter may
    /// hide what an earlier step sees. The steps that only convert a value for a sink do not count.
    #[must_use]
    pub fn hides_fields(&self) -> bool {
        self.steps.iter().enumerate().any(|(at, step)| {
            let (names_fields, is_free) = match step {
                Step::Native(Native {
                    operation: Operation::Isolated(it),
                    ..
                }) => (
                    it.program.hidden().next().is_some(),
                    matches!(it.name, "jq" | "jaq"),
                ),
                Step::Native(_) => (step.effect() == Effect::HidesFields, false),
                Step::Module { .. } => (false, true),
            };
            names_fields || (at > 0 && is_free && step.effect() == Effect::MayHideAnything)
        })
    }
}

/// Conceals a record that the first of these steps has rejected. Returns whether it keeps a value.
pub(crate) fn conceal(
    steps: &[Step],
    schemas: &mut SchemaReader,
    item: &mut Item<'_>,
) -> Result<bool, Cause> {
    let effects = effects(steps);
    let steps = Vec::from_iter(steps.iter().zip(effects));
    if (steps.iter().skip(1))
        .any(|(step, effect)| matches!(step, Step::Module { .. }) && *effect != Effect::Nothing)
    {
        // Only a module can change the key.
        item.key = None;
    }
    if steps.is_empty() || item.value.is_none() {
        return Ok(true);
    }
    let concealed = concealed_value(&steps, schemas, item)?;
    let keeps_value = concealed.is_some();
    item.value = Some(Cow::Owned(concealed.unwrap_or_default()));
    Ok(keeps_value)
}

/// The value without the hidden fields. It becomes JSON if it no longer fits its schema.
fn concealed_value(
    steps: &[(&Step, Effect)],
    schemas: &mut SchemaReader,
    item: &Item<'_>,
) -> Result<Option<Vec<u8>>, Cause> {
    let (mut json, mut last_typed): (Option<Vec<u8>>, _) = (None, None);
    for (step, effect) in steps {
        let native = match (step, effect) {
            (_, Effect::Nothing) => continue,
            (Step::Native(native), Effect::HidesFields) => native,
            (_, _) => return Ok(None),
        };
        let typed = match schemas.open(Frame::of_value(item), &mut Bindings::of(native))? {
            Content::Typed(typed) => Some(typed),
            Content::Bytes(_) => None,
            Content::Unreadable(_) => return Ok(None),
        };
        let before = match (json, &typed) {
            (Some(json), _) => Ok(json),
            (None, Some(typed)) => typed.decode(&[]),
            (None, None) => Ok(item.value.as_deref().unwrap_or_default().to_vec()),
        };
        let Ok(after) = before.and_then(|json| native.hide(json, typed.as_ref())) else {
            return Ok(None);
        };
        (json, last_typed) = (Some(after), typed);
    }
    Ok(json.map(|json| {
        let encoded = last_typed.and_then(|typed| typed.encode(None, &json).ok().flatten());
        encoded.unwrap_or(json)
    }))
}

/// Masks the fields that a program hides. A record is often rejected for its shape, so
/// `.items[].card` also masks `.items.card`, and a `card` that is only elsewhere is an error.
fn mask_hidden(
    program: &Program,
    value: &[u8],
    wrappers: &[String],
) -> Result<Option<Vec<u8>>, Reason> {
    let (mut paths, text) = (Vec::new(), String::from_utf8_lossy(value));
    for path in program.hidden() {
        let first = paths.len();
        paths.push(path.clone());
        let Some(name) = path.last().and_then(Segment::name) else {
            continue;
        };
        paths.push(
            path.iter()
                .filter(|it| it.name().is_some())
                .cloned()
                .collect(),
        );
        let mut is_found = false;
        json::each_field(value, &paths[first..], wrappers, |_| is_found = true)?;
        if !is_found && text.contains(&format!("\"{name}\"")) {
            return Err(Reason::plain("a hidden field is in another place"));
        }
    }
    Mask::default().apply(value, &paths, wrappers)
}

impl Native {
    /// Hides the step's fields in a JSON form. Those of a program are masked.
    fn hide(&self, json: Vec<u8>, typed: Option<&Typed<'_>>) -> Result<Vec<u8>, Reason> {
        let wrappers = typed.map(|it| it.schema.wrappers()).unwrap_or_default();
        let own = self.paths();
        let paths = typed.map_or(&own[..], |it| &it.paths);
        let masked = match &self.operation {
            Operation::MaskJson { mask, .. } => mask.apply(&json, paths, wrappers)?,
            Operation::KeepJson(_) => {
                let kept = keep::apply(&json, paths, wrappers)?;
                Some(
                    typed
                        .and_then(|it| it.with_required(&kept).ok())
                        .unwrap_or(kept),
                )
            }
            Operation::Isolated(step) => mask_hidden(&step.program, &json, wrappers)?,
            Operation::FilterJson { .. }
            | Operation::FilterKey(_)
            | Operation::FilterHeader { .. }
            | Operation::Dedup(_) => None,
        };
        Ok(masked.unwrap_or(json))
    }
}
