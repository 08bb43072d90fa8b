//! The defects of both sets under one type.

use thalweg_model::defect::{self, Defect, LaterDefect, Switched};

use super::known::recorded_run;
use super::run_kinds::{RunKind, run_kinds_for};

/// Any defect of the bank.
#[derive(Clone, Copy, Debug)]
pub enum Bug {
    /// A defect that 0.4.0 had.
    Released(Defect),
    /// A defect that was added since.
    Later(LaterDefect),
}

impl Bug {
    /// All defects.
    pub fn all() -> impl Iterator<Item = Self> {
        let released = Defect::ALL.iter().copied().map(Self::Released);
        released.chain(LaterDefect::ALL.iter().copied().map(Self::Later))
    }

    /// The defect's name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Released(defect) => defect.name(),
            Self::Later(defect) => defect.name(),
        }
    }

    /// A description of the defect.
    #[must_use]
    pub fn about(self) -> &'static str {
        match self {
            Self::Released(defect) => defect.about(),
            Self::Later(defect) => defect.about(),
        }
    }

    /// Whether the defect was found when the table was written.
    #[must_use]
    pub fn is_known(self) -> bool {
        recorded_run(self.name()).is_some()
    }

    pub(super) fn switch_on(self) -> Switched {
        match self {
            Self::Released(defect) => defect::switch_on(defect),
            Self::Later(defect) => defect.switch_on(),
        }
    }

    /// The kinds of run that may expose the defect, the likeliest first.
    pub(super) fn run_kinds(self) -> &'static [RunKind] {
        match self {
            Self::Released(defect) => run_kinds_for(defect),
            Self::Later(LaterDefect::SnapshotRewrittenInPlace) => &[RunKind::PowerLoss],
            Self::Later(
                LaterDefect::RestoreOfDamagedForgotten
                | LaterDefect::DamagedReplicaNotAwaited
                | LaterDefect::ProofNotAwaited
                | LaterDefect::ReplacedByRestoredPartner,
            ) => &[RunKind::Drill],
            Self::Later(LaterDefect::VotesAfterLosingCache | LaterDefect::CacheNotRestored) => {
                &[RunKind::WriteCaching]
            }
        }
    }
}
