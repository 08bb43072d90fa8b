//! Steps that the host has itself: what people need most, without the price of WebAssembly.
//!
//! | name | parameters |
//! |---|---|
//! | `filter-json` | `field`, a test |
//! | `filter-key` | a test |
//! | `filter-header` | `header`, a test |
//! | `mask-json` | `field`; `with`, `keep-last` |
//! | `dedup` | `count`, `age` |

mod dedup;
mod json;
mod mask;
mod parameters;
mod path;
mod test;

use std::borrow::Cow;

pub use parameters::ParameterError;

use self::dedup::Dedup;
use self::mask::Mask;
use self::parameters::Given;
use self::path::Field;
use self::test::Test;
use crate::chain::LookBack;
use crate::inspect::Kind;
use crate::item::Item;
use crate::memory::Memory;
use crate::module::Parameters;
use crate::pass::Pass;

/// Names of the steps, each with what it does.
pub const NATIVE_STEPS: [(&str, &str); 5] = [
    (
        "filter-json",
        "filters records by a field of their JSON value",
    ),
    ("filter-key", "filters records by their key"),
    ("filter-header", "filters records by a header"),
    ("mask-json", "masks a field of the JSON value"),
    (
        "dedup",
        "drops duplicates by key, or by value if there is no key",
    ),
];

/// A step of the host's own.
#[derive(Clone, Debug, PartialEq)]
pub struct Native {
    name: &'static str,
    work: Work,
}

#[derive(Clone, Debug, PartialEq)]
enum Work {
    FilterJson { field: Field, test: Test },
    FilterKey(Test),
    FilterHeader { header: String, test: Test },
    MaskJson(Mask),
    Dedup(Dedup),
}

impl Native {
    /// The step of this name; none if there is no such step.
    ///
    /// # Errors
    /// A parameter is missing, unknown, or has a value that means nothing.
    pub fn new(name: &str, parameters: &Parameters) -> Result<Option<Self>, ParameterError> {
        let Some(&(name, _)) = NATIVE_STEPS.iter().find(|(known, _)| *known == name) else {
            return Ok(None);
        };
        let mut given = Given::new(name, parameters);
        let work = match name {
            "filter-json" => Work::FilterJson {
                field: Field::read(&mut given)?,
                test: Test::read(&mut given)?,
            },
            "filter-key" => Work::FilterKey(Test::read(&mut given)?),
            "filter-header" => Work::FilterHeader {
                header: given.required("header")?,
                test: Test::read(&mut given)?,
            },
            "mask-json" => Work::MaskJson(Mask::read(&mut given)?),
            _ => Work::Dedup(Dedup::read(&mut given)?),
        };
        given.finish()?;
        Ok(Some(Self { name, work }))
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// What it does with records.
    #[must_use]
    pub fn kind(&self) -> Kind {
        match self.work {
            Work::MaskJson(_) => Kind::Map,
            Work::FilterJson { .. }
            | Work::FilterKey(_)
            | Work::FilterHeader { .. }
            | Work::Dedup(_) => Kind::Filter,
        }
    }

    /// Whether what it does with a record depends on those before it.
    #[must_use]
    pub fn remembers(&self) -> bool {
        matches!(self.work, Work::Dedup(_))
    }

    pub(crate) fn wants(&self) -> Option<LookBack> {
        match &self.work {
            Work::Dedup(dedup) => Some(dedup.wants()),
            Work::FilterJson { .. }
            | Work::FilterKey(_)
            | Work::FilterHeader { .. }
            | Work::MaskJson(_) => None,
        }
    }

    pub(crate) fn look_back(&self, memory: &mut Memory, items: &[Item<'_>]) {
        if let Work::Dedup(dedup) = &self.work {
            for item in items {
                dedup.admit(memory, item);
            }
        }
    }

    /// Masks a record, if this step is a mask and the value is JSON.
    pub(crate) fn mask(&self, item: &mut Item<'_>) {
        if let Work::MaskJson(mask) = &self.work
            && let Some(value) = &item.value
            && let Ok(Some(masked)) = mask.apply(value)
        {
            item.value = Some(Cow::Owned(masked));
        }
    }

    pub(crate) fn run<'a>(
        &self,
        memory: &mut Memory,
        items: Vec<Item<'a>>,
        pass: &mut Pass<'_, 'a>,
    ) {
        for mut item in items {
            // A tombstone has no value to test, and tells of a deletion.
            let passes = match &self.work {
                Work::FilterJson { field, test } => match item.value.as_deref() {
                    Some(value) => test.json(value, field),
                    None => true,
                },
                Work::FilterKey(test) => test.bytes(item.key.as_deref()),
                Work::FilterHeader { header, test } => {
                    item.value.is_none() || {
                        let headers = item.headers.into_iter().flatten();
                        let named = headers.filter(|found| found.key == header.as_bytes());
                        test.any(named.map(|found| found.value.unwrap_or_default()))
                    }
                }
                Work::MaskJson(mask) => {
                    match item.value.as_deref().map(|value| mask.apply(value)) {
                        None | Some(Ok(None)) => true,
                        Some(Ok(Some(masked))) => {
                            item.value = Some(Cow::Owned(masked));
                            true
                        }
                        Some(Err(text)) => {
                            if !pass.refuse(&item, text.to_owned()) {
                                return;
                            }
                            false
                        }
                    }
                }
                Work::Dedup(dedup) => dedup.admit(memory, &item),
            };
            if passes {
                pass.made.push(item);
            }
        }
    }
}
