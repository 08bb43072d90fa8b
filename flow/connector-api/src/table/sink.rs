//! The trait through which a job writes a table.

use std::rc::Rc;

use flow_engine::{Encoded, Encoder};
use flow_model::Row;
use flow_state::epoch::Epoch;
use flow_state::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::sink::Ownership;

/// Writes a table.
pub trait Sink {
    /// Comes before the first row if the job can have a successor.
    fn fence_with(&mut self, _ownership: Rc<dyn Ownership>) -> Result<()> {
        Ok(())
    }
    /// Makes it warn of each row that its destination refuses, and go on.
    fn skip_refused_rows(&mut self) {}
    /// Takes rows of the current epoch.
    fn write(&mut self, rows: Vec<Row>) -> Result<()>;
    /// Returns an encoder for one of the job's threads, if the sink can take rows in that form.
    fn encoder(&self) -> Option<Encoder> {
        None
    }
    /// Takes rows of the current epoch from one of its [encoders](Self::encoder).
    fn write_encoded(&mut self, _rows: Encoded) -> Result<()> {
        unreachable!("the sink has no encoder")
    }
    /// Says up to which event time it has all rows; `i64::MAX` at the end of input.
    fn advance(&mut self, _watermark: i64) {}
    /// Adds what must be committed to an epoch.
    fn flush(&mut self, _epoch: &mut Epoch) -> Result<()> {
        Ok(())
    }
    /// Frees the memory of the rows so far, in the middle of an epoch that is too large for it.
    /// What it adds to `part` is sent at once, and committed with the next flush. Readers see none
    /// of the rows before that, if the destination has transactions.
    fn spill(&mut self, part: &mut Epoch) -> Result<()> {
        self.flush(part)
    }

    /// The memory that the next flush releases.
    fn buffered_bytes(&self) -> usize {
        0
    }
    /// Waits until the destination has all rows, once the job's last epoch is committed.
    fn finish(&mut self) -> Result<()> {
        Ok(())
    }
    /// How far its Iceberg table is.
    fn table_status(&self) -> Option<TableStatus> {
        None
    }
    /// Cleans up after earlier runs, once all sinks of the job have recovered what those committed.
    fn remove_uncommitted(&self) -> Result<()> {
        Ok(())
    }
}

/// Hands the rows of a query to the shell, which prints them.
impl Sink for tokio::sync::mpsc::Sender<Vec<Row>> {
    fn write(&mut self, rows: Vec<Row>) -> Result<()> {
        self.blocking_send(rows).map_err(|_| Error::Stopped)
    }
}

/// How far an Iceberg table is behind its job.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TableStatus {
    /// Its namespace and name.
    pub name: String,
    /// The records or rows that no commit has yet. It is unknown while the table is unavailable.
    pub lag: Option<u64>,
    /// Why the table is unavailable, if the job goes on without it.
    pub error: Option<String>,
    /// The job's last snapshot. It is text, since JavaScript would round the number.
    pub snapshot_id: Option<String>,
    /// When that was committed, in milliseconds since 1970.
    pub committed_at_ms: Option<i64>,
}
