//! Built-in steps for the most common transforms, without the overhead of WebAssembly.
//!
//! | name | parameters |
//! |---|---|
//! | `filter-json` | `field`, a predicate |
//! | `filter-key` | a predicate |
//! | `filter-header` | `header`, a predicate |
//! | `mask-json` | `field`; `with`, `keep-last` |
//! | `dedup` | `count`, `age` |
//!
//! `jq` and the transforms of connectors are built in too. They run in a child process.

mod dedup;
mod isolated;
mod json;
mod mask;
mod parameters;
mod path;
mod predicate;
mod trial;

use std::borrow::Cow;

pub use isolated::serve;
pub use parameters::ParameterError;

use self::dedup::Dedup;
use self::isolated::Isolated;
use self::mask::Mask;
use self::parameters::ParameterReader;
use self::path::Field;
use self::predicate::Predicate;
use crate::chain::LookBack;
use crate::fault::{Cause, Fault};
use crate::host_state::HostState;
use crate::inspect::Kind;
use crate::item::Item;
use crate::module::Parameters;
use crate::pass::Pass;
use crate::schemas::{Content, Frame, SchemaReader};

/// The steps that run in this process, each with what it does. No module can have their names.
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

/// A built-in step.
#[derive(Clone, Debug, PartialEq)]
pub struct Native {
    name: &'static str,
    operation: Operation,
}

#[derive(Clone, Debug, PartialEq)]
enum Operation {
    FilterJson {
        field: Field,
        predicate: Predicate,
    },
    FilterKey(Predicate),
    FilterHeader {
        header: String,
        predicate: Predicate,
    },
    MaskJson(Mask),
    Dedup(Dedup),
    Isolated(Isolated),
}

/// What a step in this process does with one record.
enum Verdict {
    Keep,
    Drop,
    Replace(Vec<u8>),
    Reject(String),
    /// The record is dropped and counts as failed, but it does not fail its batch.
    NotJson,
}

impl Verdict {
    fn keep_if(passes: bool) -> Self {
        if passes { Self::Keep } else { Self::Drop }
    }
}

impl Native {
    /// Creates the step with this name; `None` if there is no such step.
    ///
    /// # Errors
    /// A parameter is missing, unknown or invalid.
    pub fn new(name: &str, parameters: &Parameters) -> Result<Option<Self>, ParameterError> {
        let Some(&(name, _)) = NATIVE_STEPS.iter().find(|(known, _)| *known == name) else {
            return Ok(Isolated::new(name, parameters).map(|step| Self {
                name: step.name,
                operation: Operation::Isolated(step),
            }));
        };

        let mut reader = ParameterReader::new(name, parameters);
        let operation = match name {
            "filter-json" => Operation::FilterJson {
                field: Field::read(&mut reader)?,
                predicate: Predicate::read(&mut reader)?,
            },
            "filter-key" => Operation::FilterKey(Predicate::read(&mut reader)?),
            "filter-header" => Operation::FilterHeader {
                header: reader.required("header")?,
                predicate: Predicate::read(&mut reader)?,
            },
            "mask-json" => Operation::MaskJson(Mask::read(&mut reader)?),
            _ => Operation::Dedup(Dedup::read(&mut reader)?),
        };

        reader.finish()?;
        Ok(Some(Self { name, operation }))
    }

    /// Whether it runs in a child process. A stored module of its name takes precedence over such a
    /// step.
    #[must_use]
    pub fn is_isolated(&self) -> bool {
        matches!(self.operation, Operation::Isolated(_))
    }

    /// Checks the parameters of an isolated step, which [`Self::new`] cannot. This waits for a process.
    ///
    /// # Errors
    /// A parameter is missing, unknown or invalid, or no process can be started.
    pub fn check(&self) -> Result<(), ParameterError> {
        let Operation::Isolated(step) = &self.operation else {
            return Ok(());
        };
        step.check().map_err(|cause| ParameterError {
            step: self.name,
            problem: if let Cause::Init(problem) = cause {
                problem
            } else {
                cause.to_string()
            },
        })
    }

    pub(crate) fn penalty_points(&self) -> u32 {
        if let Operation::Isolated(step) = &self.operation {
            step.penalty.penalty_points()
        } else {
            0
        }
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// The kind of transform.
    #[must_use]
    pub fn kind(&self) -> Kind {
        match &self.operation {
            Operation::Isolated(step) => step.kind,
            Operation::MaskJson(_) => Kind::Map,
            Operation::FilterJson { .. }
            | Operation::FilterKey(_)
            | Operation::FilterHeader { .. }
            | Operation::Dedup(_) => Kind::Filter,
        }
    }

    /// Whether its output depends on earlier records.
    #[must_use]
    pub fn is_stateful(&self) -> bool {
        matches!(self.operation, Operation::Dedup(_))
    }

    pub(crate) fn required_look_back(&self) -> Option<LookBack> {
        match &self.operation {
            Operation::Dedup(dedup) => Some(dedup.required_look_back()),
            Operation::FilterJson { .. }
            | Operation::FilterKey(_)
            | Operation::FilterHeader { .. }
            | Operation::MaskJson(_)
            | Operation::Isolated(_) => None,
        }
    }

    pub(crate) fn look_back(&self, state: &mut HostState, items: &[Item<'_>]) {
        if let Operation::Dedup(dedup) = &self.operation {
            for item in items {
                dedup.admit(state, item);
            }
        }
    }

    /// The key or the value that this step decodes, if that has a schema id.
    pub(crate) fn frame<'i>(&self, item: &'i Item<'_>) -> Option<Frame<'i>> {
        match &self.operation {
            Operation::FilterJson { .. } | Operation::MaskJson(_) | Operation::Isolated(_) => {
                Frame::of_value(item)
            }
            Operation::FilterKey(predicate) if predicate.reads_content() => Frame::of_key(item),
            Operation::FilterKey(_) | Operation::FilterHeader { .. } | Operation::Dedup(_) => None,
        }
    }

    fn content<'i>(
        &self,
        schemas: &mut SchemaReader,
        item: &'i Item<'_>,
        path: &[String],
    ) -> Result<Content<'i>, Fault> {
        schemas.read(self.frame(item), path).map_err(|cause| Fault {
            module: self.name.to_owned(),
            index: None,
            cause,
        })
    }

    /// Masks a refused record, if this step is a mask and the value is readable. The value becomes
    /// JSON if its schema does not allow the mask.
    pub(crate) fn mask(
        &self,
        schemas: &mut SchemaReader,
        item: &mut Item<'_>,
    ) -> Result<(), Fault> {
        let (Operation::MaskJson(mask), Some(value)) = (&self.operation, &item.value) else {
            return Ok(());
        };
        let masked = match self.content(schemas, item, &[])? {
            Content::Decoded(decoded) => {
                let json = mask.apply(&decoded.json, decoded.schema.wrappers());
                json.ok()
                    .flatten()
                    .and_then(|json| decoded.encode(&json).unwrap_or(Some(json)))
            }
            Content::Bytes(_) | Content::Unreadable(_) => mask.apply(value, &[]).ok().flatten(),
        };
        if let Some(masked) = masked {
            item.value = Some(Cow::Owned(masked));
        }
        Ok(())
    }

    pub(crate) fn run<'a>(
        &self,
        state: &mut HostState,
        schemas: &mut SchemaReader,
        items: Vec<Item<'a>>,
        pass: &mut Pass<'_, 'a>,
    ) -> Result<(), Fault> {
        if let Operation::Isolated(step) = &self.operation {
            return step.run_decoding(schemas, &items, pass);
        }
        let path = if let Operation::FilterJson { field, .. } = &self.operation {
            field.leading_names()
        } else {
            Vec::new()
        };
        for mut item in items {
            let verdict = self.judge(state, &item, self.content(schemas, &item, &path)?);
            match verdict {
                Verdict::Keep => pass.emitted.push(item),
                Verdict::Drop => {}
                Verdict::Replace(value) => {
                    item.value = Some(Cow::Owned(value));
                    pass.emitted.push(item);
                }
                Verdict::Reject(reason) => {
                    if !pass.refuse(&item, reason) {
                        break;
                    }
                }
                Verdict::NotJson => pass.not_json += 1,
            }
        }
        Ok(())
    }

    fn judge(&self, state: &mut HostState, item: &Item<'_>, content: Content<'_>) -> Verdict {
        let (decoded, unknown_schema) = match content {
            Content::Bytes(reason) => (None, reason),
            Content::Decoded(decoded) => (Some(decoded), None),
            Content::Unreadable(reason) => return Verdict::Reject(reason),
        };
        let json = decoded.as_ref().map(|it| &it.json[..]);
        let wrappers = decoded.as_ref().map(|it| it.schema.wrappers());
        let wrappers = wrappers.unwrap_or_default();

        match (&self.operation, item.value.as_deref()) {
            (Operation::Isolated(_), _) => unreachable!("it runs whole batches"),
            (Operation::Dedup(dedup), _) => Verdict::keep_if(dedup.admit(state, item)),
            (Operation::FilterKey(predicate), _) => Verdict::keep_if(match json {
                Some(key) => predicate.matches_whole_json(key),
                None => predicate.matches_bytes(item.key.as_deref()),
            }),
            // Tombstones pass the value and header filters, so that deletions are not lost.
            (_, None) => Verdict::Keep,
            (Operation::FilterHeader { header, predicate }, Some(_)) => {
                let headers = item.headers.into_iter().flatten();
                let named = headers.filter(|found| found.key == header.as_bytes());
                Verdict::keep_if(
                    predicate.matches_any(named.map(|found| found.value.unwrap_or_default())),
                )
            }
            (Operation::FilterJson { field, predicate }, Some(value)) => {
                match predicate.matches_json(json.unwrap_or(value), field, wrappers) {
                    Some(passes) => Verdict::keep_if(passes),
                    None if json.is_some() => {
                        Verdict::Reject("the decoded value is not valid JSON".to_owned())
                    }
                    None => unknown_schema.map_or(Verdict::NotJson, Verdict::Reject),
                }
            }
            (Operation::MaskJson(mask), Some(value)) => {
                let masked = match (mask.apply(json.unwrap_or(value), wrappers), &decoded) {
                    (Ok(Some(masked)), Some(decoded)) => decoded.encode(&masked),
                    (Ok(masked), _) => Ok(masked),
                    (Err(reason), _) => Err(unknown_schema.unwrap_or_else(|| reason.to_owned())),
                };
                masked.map_or_else(Verdict::Reject, |it| {
                    it.map_or(Verdict::Keep, Verdict::Replace)
                })
            }
        }
    }
}
