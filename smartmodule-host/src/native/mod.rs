//! Built-in steps for the most common transforms, without the overhead of WebAssembly.
//!
//! | name | parameters |
//! |---|---|
//! | `filter-json` | `field`, a predicate; `optional` |
//! | `filter-key` | a predicate |
//! | `filter-header` | `header`, a predicate |
//! | `mask-json` | `field`; `with`, `keep-last`, `optional` |
//! | `keep-json` | `fields`; `optional` |
//! | `dedup` | `count`, `age` |
//!
//! `jq` and the transforms of connectors are built in too. They run in a child process.

mod binding;
pub(crate) mod concealment;
mod dedup;
mod isolated;
#[cfg(feature = "jq")]
mod jq_fields;
mod json;
mod keep;
mod mask;
mod parameters;
mod path;
mod predicate;
mod program;
mod program_check;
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
use crate::reason::Reason;
use crate::schemas::{Bindings, Content, Frame, Path, SchemaReader, Typed};

/// The steps that run in this process, each with what it does. No module can have their names.
pub const NATIVE_STEPS: [(&str, &str); 6] = [
    (
        "filter-json",
        "filters records by a field of their JSON value",
    ),
    ("filter-key", "filters records by their key"),
    ("filter-header", "filters records by a header"),
    ("mask-json", "masks a field of the JSON value"),
    (
        "keep-json",
        "keeps only the listed fields of the JSON value",
    ),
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
    MaskJson {
        field: Field,
        mask: Mask,
    },
    KeepJson(Vec<Field>),
    Dedup(Dedup),
    Isolated(Isolated),
}

/// What a step in this process does with one record.
enum Verdict {
    Keep,
    Drop,
    Replace(Vec<u8>),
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
            "mask-json" => Operation::MaskJson {
                field: Field::read(&mut reader)?,
                mask: Mask::read(&mut reader)?,
            },
            "keep-json" => Operation::KeepJson(keep::read_fields(&mut reader)?),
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
            Operation::MaskJson { .. } | Operation::KeepJson(_) => Kind::Map,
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
            | Operation::MaskJson { .. }
            | Operation::KeepJson(_)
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
            Operation::FilterJson { .. }
            | Operation::MaskJson { .. }
            | Operation::KeepJson(_)
            | Operation::Isolated(_) => Frame::of_value(item),
            Operation::FilterKey(predicate) if predicate.reads_content() => Frame::of_key(item),
            Operation::FilterKey(_) | Operation::FilterHeader { .. } | Operation::Dedup(_) => None,
        }
    }

    /// The paths of its fields in a value without a schema.
    fn paths(&self) -> Vec<Path> {
        match &self.operation {
            Operation::FilterJson { field, .. } | Operation::MaskJson { field, .. } => {
                field.readings.clone()
            }
            Operation::KeepJson(fields) => {
                fields.iter().flat_map(|it| it.readings.clone()).collect()
            }
            Operation::FilterKey(_)
            | Operation::FilterHeader { .. }
            | Operation::Dedup(_)
            | Operation::Isolated(_) => Vec::new(),
        }
    }

    pub(crate) fn run<'a>(
        &self,
        state: &mut HostState,
        schemas: &mut SchemaReader,
        items: Vec<Item<'a>>,
        pass: &mut Pass<'_, 'a>,
    ) -> Result<(), Fault> {
        let mut bindings = Bindings::of(self);
        if let Operation::Isolated(step) = &self.operation {
            return step.run_decoding(schemas, &mut bindings, &items, pass);
        }
        let paths = self.paths();
        for mut item in items {
            let content = schemas.open(self.frame(&item), &mut bindings);
            let verdict = match content.map_err(|cause| pass.fault(None, cause))? {
                Content::Bytes(unknown_schema) => {
                    let verdict = self.judge(state, &item, None, &paths);
                    verdict.map_err(|reason| unknown_schema.unwrap_or(reason))
                }
                Content::Typed(typed) => self.judge(state, &item, Some(&typed), &typed.paths),
                Content::Unreadable(reason) => Err(reason),
            };
            match verdict {
                Ok(Verdict::Keep) => pass.emitted.push(item),
                Ok(Verdict::Drop) => {}
                Ok(Verdict::Replace(value)) => {
                    item.value = Some(Cow::Owned(value));
                    pass.emitted.push(item);
                }
                Err(reason) => {
                    if !pass.refuse(&item, reason) {
                        break;
                    }
                }
            }
        }
        Ok(())
    }

    fn judge(
        &self,
        state: &mut HostState,
        item: &Item<'_>,
        typed: Option<&Typed<'_>>,
        paths: &[Path],
    ) -> Result<Verdict, Reason> {
        let wrappers = typed.map(|it| it.schema.wrappers()).unwrap_or_default();
        let replace = |value: Option<Vec<u8>>| value.map_or(Verdict::Keep, Verdict::Replace);
        Ok(match (&self.operation, item.value.as_deref()) {
            (Operation::Isolated(_), _) => unreachable!("it runs whole batches"),
            (Operation::Dedup(dedup), _) => Verdict::keep_if(dedup.admit(state, item)),
            (Operation::FilterKey(predicate), _) => Verdict::keep_if(match typed {
                Some(key) => predicate.matches_whole_json(&key.decode(&[])?),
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
            (Operation::FilterJson { predicate, .. }, Some(value)) => {
                let json = typed
                    .map(|it| it.decode(&path::leading_names(paths)))
                    .transpose()?;
                Verdict::keep_if(predicate.matches_json(
                    json.as_deref().unwrap_or(value),
                    paths,
                    wrappers,
                )?)
            }
            (Operation::MaskJson { mask, .. }, Some(value)) => replace(match typed {
                Some(typed) => mask.apply_typed(typed, value)?,
                None => mask.apply(value, paths, wrappers)?,
            }),
            (Operation::KeepJson(_), Some(value)) => replace(match typed {
                Some(typed) => {
                    let kept = keep::apply(&typed.decode(&[])?, paths, wrappers)?;
                    typed.encode(None, &typed.with_required(&kept)?)?
                }
                None => Some(keep::apply(value, paths, wrappers)?),
            }),
        })
    }
}
