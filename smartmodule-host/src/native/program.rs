//! The fields that a `jq` filter or a `jolt` spec reads and hides, as far as its text shows them.

use serde_json::Value;

use super::path::Field;
use crate::schemas::{Path, Segment};

/// What a program does with a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Use {
    Reads,
    /// It removes or replaces the value.
    Hides,
    /// It replaces the value, or adds the field.
    Assigns,
}

/// One use of a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Access {
    pub(super) field: Field,
    pub(super) how: Use,
    /// The path starts at a value whose place in the record is not known.
    pub(super) is_untraced: bool,
    /// The beginning of the path, if the program itself has set a value there.
    pub(super) within_own: Option<Path>,
}

/// What is known of a program.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Program {
    pub(super) accesses: Vec<Access>,
    /// Whether it does nothing else.
    pub(super) is_complete: bool,
    /// Whether its analysis has hit a limit, so that nothing is known.
    pub(super) is_too_long: bool,
}

impl Program {
    /// Leaves out repetitions, because the fields are looked up for each batch.
    #[cfg(feature = "jq")]
    pub(super) fn new(all: Vec<Access>, is_complete: bool) -> Option<Self> {
        const ACCESSES_MAX: usize = 1_000;
        let mut accesses = Vec::new();
        for access in all {
            if !accesses.contains(&access) {
                accesses.push(access);
            }
            if accesses.len() > ACCESSES_MAX {
                return None;
            }
        }
        Some(Self {
            accesses,
            is_complete,
            is_too_long: false,
        })
    }

    pub(super) fn of_jolt(spec: &str) -> Self {
        let mut program = Self::default();
        let Ok(operations) = serde_json::from_str::<Vec<Value>>(spec) else {
            return program;
        };
        for operation in &operations {
            match operation["operation"].as_str() {
                Some("remove") => program.add_removed(&operation["spec"], &[]),
                Some("default") => {}
                _ => return program,
            }
        }
        program.is_complete = true;
        program
    }

    fn add_removed(&mut self, spec: &Value, prefix: &[&str]) {
        for (name, inner) in spec.as_object().into_iter().flatten() {
            let names = [prefix, &[name.as_str()]].concat();
            if inner.is_object() {
                self.add_removed(inner, &names);
                continue;
            }
            let path = names.iter().map(|it| {
                if *it == "*" {
                    Segment::Any
                } else {
                    Segment::Name((*it).to_owned())
                }
            });
            let field = Field {
                text: names.join("."),
                readings: vec![path.collect()],
                is_optional: false,
            };
            self.accesses.push(Access {
                field,
                how: Use::Hides,
                is_untraced: false,
                within_own: None,
            });
        }
    }

    /// The paths whose values do not reach its result.
    pub(super) fn hidden(&self) -> impl Iterator<Item = &Path> {
        let changed = self.accesses.iter().filter(|it| it.how != Use::Reads);
        changed.flat_map(|it| &it.field.readings)
    }
}
