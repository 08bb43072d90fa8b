//! Counts the situations of a power loss run that tests search for.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use thalweg_log::disk::Disk;
use thalweg_log::limits::INLINE_ENTRY_BYTES_MAX;

use super::PowerLoss;
use super::driver::Driver;
use super::expected::InFlight;
use crate::violation::Violation;

/// How often the operations of a run reach each situation.
#[derive(Clone, Copy, Debug, Default)]
pub struct PowerLossSituations {
    /// Batches that were too large for the journal, and were appended during a checkpoint.
    pub large_batches_in_checkpoints: usize,
    /// Segments that began at an offset which already had a producer snapshot.
    pub rolls_at_snapshots: usize,
}

impl PowerLossSituations {
    /// Performs the operations of a run, without any power loss.
    ///
    /// # Errors
    /// The first violation.
    pub fn of(plan: PowerLoss) -> Result<Self, Violation> {
        let mut driver = Driver::new(plan.seed)?;
        let mut situations = Self::default();
        // These segments do not exist yet, but a checkpoint has written their snapshots.
        let mut awaited = BTreeSet::new();
        for _ in 0..plan.operations {
            let was_checkpointing = driver.is_checkpointing();
            let operation = driver.run_operation()?;
            let files = partition_files(&driver);
            if let InFlight::Append(_, batch) = operation {
                let is_large = batch.len() > INLINE_ENTRY_BYTES_MAX;
                situations.large_batches_in_checkpoints +=
                    usize::from(is_large && was_checkpointing && driver.is_checkpointing());
            }

            situations.rolls_at_snapshots += awaited.intersection(&files).count();
            awaited.retain(|segment: &PathBuf| !files.contains(segment));
            for (spec, expected) in driver.specs.iter().zip(&driver.expected) {
                let end = format!("/data/{}/{:020}.log", spec.directory(), expected.next);
                let end = PathBuf::from(end);
                if files.contains(&end.with_extension("snapshot")) && !files.contains(&end) {
                    awaited.insert(end);
                }
            }
        }
        Ok(situations)
    }
}

fn partition_files(driver: &Driver) -> BTreeSet<PathBuf> {
    let mut files = BTreeSet::new();
    for spec in &driver.specs {
        let dir = Path::new("/data").join(spec.directory());
        // A partition without records may have no directory yet.
        let names = driver.disk.list(&dir).unwrap_or_default();
        files.extend(names.iter().map(|name| dir.join(name)));
    }
    files
}
