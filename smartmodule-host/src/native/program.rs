//! The fields that a `jq` filter or a `jolt` spec reads and hides, as far as its text shows them.

use serde_json::Value;

use super::path::Field;
use crate::schemas::{Path, Segment};

const ACCESSES_MAX: usize = 1_000;

/// What a program does with a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Use {
    Reads,
    /// It removes or replaces the value.
    Hides,
    /// It replaces the value, or adds the field.
    Assigns,
}

/// How the last name of a path stands for fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Naming {
    Whole,
    /// It is a word of a pattern, and stands for the names that contain it.
    Part,
    /// The same in upper or lower case.
    #[cfg_attr(
        not(feature = "jq"),
        expect(dead_code, reason = "only jq changes the case")
    )]
    PartInAnyCase,
}

impl Naming {
    pub(super) fn matches(self, name: &str, word: &str) -> bool {
        match self {
            Self::Whole => name == word,
            Self::Part => name.contains(word),
            Self::PartInAnyCase => name.to_lowercase().contains(&word.to_lowercase()),
        }
    }
}

/// The words of a pattern that are long enough to tell which field they mean.
pub(super) fn words(pattern: &str) -> impl Iterator<Item = &str> {
    let all = pattern.split(|it: char| !it.is_alphanumeric() && it != '_');
    all.map(|it| it.trim_matches('_'))
        .filter(|it| it.len() >= 2)
}

/// One use of a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Access {
    pub(super) field: Field,
    pub(super) how: Use,
    pub(super) naming: Naming,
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
    /// Whether a `remove` of jolt follows a `shift`, and so names fields of a shape that no schema has.
    pub(super) removes_after_shift: bool,
}

impl Program {
    /// Leaves out repetitions, because the fields are looked up for each batch.
    #[cfg(feature = "jq")]
    pub(super) fn new(all: Vec<Access>, is_complete: bool) -> Option<Self> {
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
            ..Self::default()
        })
    }

    pub(super) fn of_jolt(spec: &str) -> Self {
        let mut program = Self::default();
        let Ok(operations) = serde_json::from_str::<Vec<Value>>(spec) else {
            return program;
        };
        program.is_complete = true;
        let mut has_shifted = false;
        for operation in &operations {
            match operation["operation"].as_str() {
                Some("remove") if has_shifted => program.removes_after_shift = true,
                Some("remove") => program.add_removed(&operation["spec"], &[]),
                Some("default") => {}
                _ => (has_shifted, program.is_complete) = (true, false),
            }
        }
        program
    }

    fn add_removed(&mut self, spec: &Value, prefix: &[&str]) {
        for (key, inner) in spec.as_object().into_iter().flatten() {
            // Alternatives on several levels multiply.
            if self.accesses.len() > ACCESSES_MAX {
                (self.is_too_long, self.is_complete) = (true, false);
                return;
            }
            for name in key.split('|') {
                let is_pattern = name.contains('*') && name != "*";
                self.is_complete &= !is_pattern;
                if inner.as_object().is_some_and(|it| !it.is_empty()) {
                    self.add_removed(inner, &[prefix, &[name]].concat());
                } else if is_pattern && words(name).next().is_some() {
                    words(name).for_each(|it| self.add(&[prefix, &[it]].concat(), Naming::Part));
                } else {
                    self.add(&[prefix, &[name]].concat(), Naming::Whole);
                }
            }
        }
    }

    fn add(&mut self, names: &[&str], naming: Naming) {
        let path = names.iter().map(|name| match name.parse() {
            Ok(index) => Segment::Index(index),
            Err(_) if name.contains('*') => Segment::Any,
            Err(_) => Segment::Name((*name).to_owned()),
        });
        let field = Field {
            text: names.join("."),
            readings: vec![path.collect()],
            is_optional: naming != Naming::Whole,
        };
        self.accesses.push(Access {
            field,
            how: Use::Hides,
            naming,
            is_untraced: false,
            within_own: None,
        });
    }

    /// The paths whose values do not reach its result.
    pub(super) fn hidden(&self) -> impl Iterator<Item = &Path> {
        let changed = self.accesses.iter().filter(|it| it.how != Use::Reads);
        changed.flat_map(|it| &it.field.readings)
    }
}
