//! Reads the checked-in table of the run and seed that found each defect.

use thalweg_model::defect::Defect;

use super::run_kinds::RunKind;

const TABLE: &str = include_str!("../../../../docs/internals/bug-bank.md");

/// Whether a defect was found when the table was written.
#[must_use]
pub fn is_known(defect: Defect) -> bool {
    recorded_run(defect.name()).is_some()
}

/// The kind of run and the seed that the table records for a defect.
pub(super) fn recorded_run(defect: &str) -> Option<(RunKind, u64)> {
    TABLE.lines().find_map(|line| {
        let mut cells = line.split('|').map(str::trim).skip(1);
        let name = cells.next()?.trim_matches('`');
        let _description = cells.next()?;
        let kind = RunKind::from_name(cells.next()?)?;
        let seed = cells.next()?.parse().ok()?;
        (name == defect).then_some((kind, seed))
    })
}
