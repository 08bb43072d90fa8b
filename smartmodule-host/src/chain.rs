//! A chain of transform steps that are applied to records in order.

use std::time::Duration;

use crate::inspect::Kind;
use crate::module::{Module, Parameters};
use crate::native::Native;

/// The existing records that a step needs before it processes new ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LookBack {
    /// The number of newest records.
    pub last: u64,
    /// The maximum age of those records.
    pub age: Option<Duration>,
}

impl LookBack {
    /// A look-back that covers both.
    pub(crate) fn union(self, other: Self) -> Self {
        let age = match (self.age, other.age) {
            (Some(one), Some(two)) => Some(one.max(two)),
            // No age means no age limit.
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
        /// The module's user-facing name.
        name: String,
        /// The module.
        module: Module,
        /// The parameters for its `init`.
        parameters: Parameters,
        /// The records for its `look_back`.
        look_back: Option<LookBack>,
    },
    /// A built-in step.
    Native(Native),
}

impl Step {
    /// Whether its output depends on earlier records.
    #[must_use]
    pub fn is_stateful(&self) -> bool {
        match self {
            Self::Module { module, .. } => {
                module.kind() == Kind::Aggregate || module.facts().has_look_back
            }
            Self::Native(native) => native.is_stateful(),
        }
    }

    /// The look-back that it needs before it resumes on a log.
    pub(crate) fn required_look_back(&self) -> Option<LookBack> {
        match self {
            Self::Module { module, .. } if module.kind() == Kind::Aggregate => {
                Some(LookBack { last: 1, age: None })
            }
            Self::Module {
                module, look_back, ..
            } => look_back.filter(|_| module.facts().has_look_back),
            Self::Native(native) => native.required_look_back(),
        }
    }

    /// Whether it has state that the host keeps: `dedup` and aggregates.
    #[must_use]
    pub fn has_host_state(&self) -> bool {
        match self {
            Self::Module { module, .. } => module.kind() == Kind::Aggregate,
            Self::Native(native) => native.is_stateful(),
        }
    }

    /// Whether it keeps state in a module's own memory, which `look_back` fills.
    #[must_use]
    pub fn has_private_state(&self) -> bool {
        matches!(self, Self::Module { module, .. } if module.facts().has_look_back)
    }

    /// Whether it can turn one record into several.
    #[must_use]
    pub fn multiplies(&self) -> bool {
        match self {
            Self::Module { module, .. } => module.kind() == Kind::ArrayMap,
            Self::Native(native) => native.kind() == Kind::ArrayMap,
        }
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

/// The steps in order. Their state lives in a session.
#[derive(Clone, Debug, Default)]
pub struct Chain {
    /// The steps.
    pub steps: Vec<Step>,
}

impl Chain {
    /// Whether its output depends on earlier records.
    #[must_use]
    pub fn is_stateful(&self) -> bool {
        self.steps.iter().any(Step::is_stateful)
    }

    /// The highest [`Module::penalty_points`] among its steps.
    #[must_use]
    pub fn penalty_points(&self) -> u32 {
        let points = self.steps.iter().map(|step| match step {
            Step::Module { module, .. } => module.penalty_points(),
            Step::Native(native) => native.penalty_points(),
        });
        points.max().unwrap_or(0)
    }
}
