//! The reasons why a handover may repeat, lose or change results.

use flow_kafka::table::history::{Extent, has_fixed_start};
use flow_plan::{Derivation, Table};
use flow_state::Result;

/// The reasons why a handover is not exact, as messages for the user.
#[derive(Clone, Default)]
pub struct Doubts(pub(crate) Vec<String>);

impl Doubts {
    /// Adds a reason.
    pub fn add(&mut self, doubt: String) {
        if !self.0.contains(&doubt) {
            self.0.push(doubt);
        }
    }

    pub(crate) fn add_influences(&mut self, sink: &Table, derivation: &Derivation) {
        for influence in &derivation.influences {
            self.add(format!(
                "the state behind `{}` depends on {influence}, so a replay may give another one",
                sink.name
            ));
        }
    }

    /// For a source that must be read again from where the job began.
    pub(crate) fn add_gaps(&mut self, source: &Table, extents: &[Extent]) {
        if !has_fixed_start(source) {
            self.add(format!(
                "the script does not say where the job began to read `{}`, so the replay starts at \
                 its first record; set 'scan.startup.mode' to 'earliest-offset', 'timestamp' or \
                 'specific-offsets'",
                source.name
            ));
        }
        if let Some(extent) = extents.iter().find(|extent| extent.is_truncated) {
            self.add_truncation(extent);
        }
    }

    pub(super) fn add_truncation(&mut self, extent: &Extent) {
        self.add(format!(
            "{} no longer has its records before offset {}, so the state may lack them",
            extent.name, extent.retained.start
        ));
    }

    /// Fails with the doubts, or logs them if they are allowed.
    pub fn settle(self, are_allowed: bool) -> Result<()> {
        if !are_allowed && !self.0.is_empty() {
            return Err(format!(
                "the job cannot be continued exactly:\n- {}\n--allow-inexact accepts this",
                self.0.join("\n- ")
            )
            .into());
        }

        for doubt in self.0 {
            tracing::warn!("{doubt}");
        }
        Ok(())
    }
}
