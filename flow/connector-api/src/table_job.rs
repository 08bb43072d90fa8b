//! What the runtime provides to a connector that writes a whole topic to a table. Such a connector
//! runs its own loop, because the table stores the offsets.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use flow_state::cluster::ClusterConfig;
use serde_json::Value;
use thalweg_client::Client;

use crate::source::Positions;
use crate::table::TableStatus;
use crate::{Error, Record, Result};

/// How often an idle connector looks for a stop and updates its status.
pub const TICK: Duration = Duration::from_millis(100);

/// Why a connector has to be opened again, if it is not ended.
pub enum Interruption {
    /// The other system failed.
    Connector(Error),
    /// A commit failed, so the job is claimed again.
    Job(flow_state::Error),
}

impl From<Error> for Interruption {
    fn from(error: Error) -> Self {
        Self::Connector(error)
    }
}

impl From<flow_state::Error> for Interruption {
    fn from(error: flow_state::Error) -> Self {
        Self::Job(error)
    }
}

/// Receives the index of a transform, the number of its outputs for one record, and the time that
/// it took. A bad record has no number.
pub type CountStep<'a> = dyn FnMut(usize, Option<usize>, Duration) + 'a;

/// The loaded `transforms` of a connector file.
pub trait Transforms {
    /// Returns the records that `record` becomes. The inner error says why it is a bad record.
    fn apply(
        &mut self,
        record: &Record,
        count: &mut CountStep<'_>,
    ) -> Result<Result<Vec<Record>, String>>;

    /// Takes out of a bad record what the transforms would have hidden.
    fn conceal(&mut self, record: &mut Record) -> Result<()>;
}

/// The job that runs the connector: its checkpoint, transforms, bad records and status.
#[async_trait(?Send)]
pub trait TableJob {
    /// Returns the client of the cluster that has the topic.
    fn client(&self) -> &Arc<Client>;
    /// Returns the cluster settings of the command line, which name the schema registry.
    fn cluster(&self) -> &ClusterConfig;
    /// Returns the memory that the table's writer may use.
    fn memory_bytes(&self) -> usize;
    /// Whether the job was asked to stop.
    fn should_stop(&self) -> bool;
    /// Returns the stored positions as of the next commit.
    fn positions(&self) -> &Positions;
    /// Changes a position with the next commit; `None` deletes it.
    fn set_position(&mut self, name: String, value: Option<Value>);
    /// Commits positions and dead letters, and reports `offsets` to the consumer group.
    async fn commit_offsets(&mut self, offsets: &BTreeMap<i32, i64>) -> flow_state::Result<()>;
    /// Fails if the table in the topic has another definition than the connector was opened with.
    async fn check_definition(&self) -> Result<(), Interruption>;
    /// Whether the connector file has any transforms.
    fn has_transforms(&self) -> bool;
    /// Loads the transforms. Those that look back see the records before the offsets in `read`.
    async fn load_transforms(&self, read: &Positions) -> Result<Box<dyn Transforms>>;
    /// Applies transforms to a record, and counts it in the job's status.
    fn transform(
        &mut self,
        transforms: &mut dyn Transforms,
        record: &Record,
    ) -> Result<Result<Vec<Record>, String>>;
    /// Whether a bad record stops the job.
    fn stops_at_bad_records(&self) -> bool;
    /// Returns the error with which a bad record stops the job.
    fn stop_at(&self, origin: &str, record: &Record, cause: &str) -> Error;
    /// Adds a bad record to the next commit's dead letters, or logs that it is skipped.
    fn set_aside(&mut self, origin: &str, record: &Record, cause: &str) -> flow_state::Result<()>;
    /// Whether dead letters wait for a commit.
    fn has_dead_letters(&self) -> bool;
    /// Reports that the table is open.
    fn set_running(&self);
    /// Counts one record of the topic.
    fn count_input(&mut self);
    /// Counts the rows of a commit to the table, and the time that it took.
    fn count_output(&mut self, rows: u64, time: Duration);
    /// Updates the job's status.
    fn report_table(&mut self, table: TableStatus);
    /// Reports that the table's lag is no longer known.
    fn forget_lag(&self);
}
