//! Keeps the results that Flink has written from the sinks of a job that takes over from it.

use std::rc::Rc;
use std::sync::Arc;

use flow_connect::tables::sink_ids;
use flow_connector_api::table::{Context, PartitionOffsets};
use flow_model::Row;
use flow_plan::Plan;
use flow_state::epoch::Epoch;
use flow_state::{LocalStore, Result};

use super::comparison::Comparison;
use super::cut::{Cut, Mute};
use super::stored;

/// Mutes the sinks of a job until it has passed the point at which Flink stopped.
pub(crate) struct Replay {
    plan: Arc<Plan>,
    sink_ids: Vec<String>,
    cut: Cut,
    key: Vec<u8>,
    is_cut_stored: bool,
    /// Gets the muted rows of a trial, which ends at the cut and commits nothing.
    pub(crate) comparison: Option<Rc<Comparison>>,
    /// Since the start of this run, and again since the end of the replay.
    muted_rows: usize,
}

impl Replay {
    /// Restores the replay of a job that was taken over, if it still mutes something.
    pub(crate) fn restore(plan: &Arc<Plan>, store: &Arc<LocalStore>) -> Result<Option<Self>> {
        let checkpoints = stored::checkpoints(store);
        let cut: Option<Cut> = checkpoints.get(stored::CUT)?;
        let cut = cut.filter(|cut| !cut.is_reached() || !cut.mutes.is_empty());
        Ok(cut.map(|cut| Self {
            plan: Arc::clone(plan),
            sink_ids: sink_ids(plan),
            cut,
            key: checkpoints.key(stored::CUT),
            is_cut_stored: true,
            comparison: None,
            muted_rows: 0,
        }))
    }

    pub(crate) fn is_running(&self) -> bool {
        !self.cut.is_reached()
    }

    /// For each source, the offsets at which it has to wait for the end of the replay.
    pub(crate) fn ends(&self) -> Result<Vec<PartitionOffsets>, String> {
        let of_source = |id: String| {
            let offsets = self.cut.offsets.get(&id).cloned();
            offsets.ok_or_else(|| {
                format!(
                    "table `{id}` was added before the end of the takeover; --reset starts over"
                )
            })
        };
        self.plan.source_ids().into_iter().map(of_source).collect()
    }

    /// Removes the rows that Flink has written.
    pub(crate) fn mute(&mut self, sink: usize, rows: &mut Vec<Row>) -> Result<()> {
        let table = &self.plan.sinks[sink].table;
        let muted = match self.cut.mutes.get(&self.sink_ids[sink]) {
            None => return Ok(()),
            Some(Mute::Replay) => std::mem::take(rows),
            Some(Mute::Until { column, millis, .. }) => {
                let mut columns = table.columns.iter();
                let Some(index) =
                    columns.position(|it| it.name == *column && it.data_type.is_timestamp())
                else {
                    return Err(format!(
                        "the takeover still needs the timestamp column `{column}`"
                    )
                    .into());
                };
                let is_written = |row: &mut Row| row.values[index].as_timestamp().millis <= *millis;
                rows.extract_if(.., is_written).collect()
            }
        };

        if !self.is_running() && self.muted_rows == 0 && !muted.is_empty() {
            tracing::warn!(
                "Flink's watermark was ahead of its offsets, as with an idle partition or \
                 --drain, so `{}` does not get the results up to its latest time again",
                table.name
            );
        }
        self.muted_rows += muted.len();
        match &self.comparison {
            Some(comparison) => comparison.add_replayed(sink, &muted),
            None => Ok(()),
        }
    }

    /// Ends a mute by time when the sink's watermark has passed it.
    pub(crate) fn advance(&mut self, sink: usize, watermark: i64) {
        let id = &self.sink_ids[sink];
        let end = match self.cut.mutes.get(id) {
            Some(Mute::Until {
                millis,
                is_event_time: true,
                ..
            }) => *millis,
            // The bounds of windows are local times, which are less than a day from the watermark.
            Some(Mute::Until {
                window_end: Some(end),
                ..
            }) => end.saturating_add(86_400_000),
            Some(Mute::Until { .. } | Mute::Replay) | None => return,
        };
        if !self.is_running() && watermark >= end {
            self.cut.mutes.remove(id);
            self.is_cut_stored = false;
        }
    }

    /// Call it when all results of the records before the cut have been muted.
    pub(crate) fn finish(&mut self, context: &Context) -> Result<()> {
        self.cut.check_unmoved(&self.plan, context)?;

        self.cut.offsets.clear();
        self.cut
            .mutes
            .retain(|_, mute| !matches!(mute, Mute::Replay));
        self.is_cut_stored = false;
        tracing::info!(
            "job '{}' has reached Flink's offsets with {} rows muted, and continues with output",
            context.job,
            std::mem::take(&mut self.muted_rows)
        );
        Ok(())
    }

    pub(crate) fn checkpoint(&mut self, epoch: &mut Epoch) {
        if !std::mem::replace(&mut self.is_cut_stored, true) {
            epoch.checkpoint(self.key.clone(), &self.cut);
        }
    }
}
