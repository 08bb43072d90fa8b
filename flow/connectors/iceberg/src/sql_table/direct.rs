//! The sink of a job without a cluster. Such a job never resumes, so its rows need no outbox.

use std::time::Instant;

use flow_connector_api::table::Sink;
use flow_model::Row;
use flow_state::epoch::Epoch;
use flow_state::{Result, clock};
use tokio::runtime::Handle;

use super::destination::Destination;
use crate::schema::Layout;
use crate::write::TableWriter;

/// The sink that commits rows straight to the table.
pub(super) struct DirectSink {
    runtime: Handle,
    destination: Destination,
    writer: TableWriter,
    layout: Layout,
    /// When the first row since the last commit arrived.
    staged_since: Option<Instant>,
}

impl DirectSink {
    pub(super) fn open(destination: Destination, runtime: &Handle) -> Result<Self> {
        let mut writer = runtime.block_on(destination.writer())?;
        Ok(Self {
            runtime: runtime.clone(),
            layout: writer.bind(&destination.fields)?,
            destination,
            writer,
            staged_since: None,
        })
    }

    fn commit(&mut self) -> Result<()> {
        if self.staged_since.take().is_some() {
            // The number of commits stands in for an offset.
            let commits = self.writer.offsets().get(&0).map_or(1, |it| it + 1);
            self.runtime
                .block_on(self.writer.commit([(0, commits)].into()))?;
            self.runtime
                .block_on(self.destination.maintain(&mut self.writer));
        }
        Ok(())
    }
}

impl Sink for DirectSink {
    fn write(&mut self, rows: Vec<Row>) -> Result<()> {
        self.staged_since.get_or_insert_with(clock::now);
        for row in rows {
            self.writer.write(&self.layout, row.kind, &row.values)?;
        }
        if self.writer.is_full() {
            self.commit()
        } else {
            Ok(())
        }
    }

    fn flush(&mut self, epoch: &mut Epoch) -> Result<()> {
        let is_due = |since: Instant| since.elapsed() >= self.destination.commit_interval;
        if epoch.is_last || self.staged_since.is_some_and(is_due) {
            self.commit()?;
        }
        Ok(())
    }
}
