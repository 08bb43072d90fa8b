//! What is done with records, one step after the other.

use std::time::Duration;

use crate::inspect::Kind;
use crate::module::{Module, Parameters};
use crate::native::Native;

/// How far back a module wants to see.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LookBack {
    /// So many of the newest records.
    pub last: u64,
    /// Only records that are younger than that.
    pub age: Option<Duration>,
}

impl LookBack {
    /// As far as either wants.
    pub(crate) fn or(self, other: Self) -> Self {
        let age = match (self.age, other.age) {
            (Some(one), Some(two)) => Some(one.max(two)),
            // Without an age, records of any age are wanted.
            (None, _) | (_, None) => None,
        };
        Self {
            last: self.last.max(other.last),
            age,
        }
    }
}

/// One step.
#[derive(Clone, Debug)]
pub enum Step {
    /// A SmartModule.
    Module {
        /// The name under which its author knows it.
        name: String,
        /// The module.
        module: Module,
        /// What its `init` gets.
        parameters: Parameters,
        /// What its `look_back` gets.
        look_back: Option<LookBack>,
    },
    /// A function of the host's own.
    Native(Native),
}

impl Step {
    /// Whether what it does with a record depends on those before it.
    #[must_use]
    pub fn remembers(&self) -> bool {
        match self {
            Self::Module { module, .. } => {
                module.kind() == Kind::Aggregate || module.facts().has_look_back
            }
            Self::Native(native) => native.remembers(),
        }
    }

    /// How far back it wants to see before it goes on with a log.
    pub(crate) fn wants(&self) -> Option<LookBack> {
        match self {
            Self::Module { module, .. } if module.kind() == Kind::Aggregate => {
                Some(LookBack { last: 1, age: None })
            }
            Self::Module {
                module, look_back, ..
            } => look_back.filter(|_| module.facts().has_look_back),
            Self::Native(native) => native.wants(),
        }
    }

    /// Whether it has state that the host keeps: `dedup` and aggregates.
    #[must_use]
    pub fn has_host_state(&self) -> bool {
        match self {
            Self::Module { module, .. } => module.kind() == Kind::Aggregate,
            Self::Native(native) => native.remembers(),
        }
    }

    /// Whether it keeps state in a module's own memory, which `look_back` fills.
    #[must_use]
    pub fn has_private_state(&self) -> bool {
        matches!(self, Self::Module { module, .. } if module.facts().has_look_back)
    }

    /// Whether it makes several records of one.
    #[must_use]
    pub fn multiplies(&self) -> bool {
        matches!(self, Self::Module { module, .. } if module.kind() == Kind::ArrayMap)
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Module { name, .. } => name,
            Self::Native(native) => native.name(),
        }
    }
}

/// Steps in their order. What a session remembers of them is not here.
#[derive(Clone, Debug, Default)]
pub struct Chain {
    /// The steps.
    pub steps: Vec<Step>,
}

impl Chain {
    /// Whether what it does with a record depends on those before it.
    #[must_use]
    pub fn remembers(&self) -> bool {
        self.steps.iter().any(Step::remembers)
    }

    /// The most that one of its modules has ([`Module::bad_marks`]).
    #[must_use]
    pub fn bad_marks(&self) -> u32 {
        let marks = self.steps.iter().map(|step| match step {
            Step::Module { module, .. } => module.bad_marks(),
            Step::Native(_) => 0,
        });
        marks.max().unwrap_or(0)
    }
}
