//! The interface through which the PostgreSQL listener passes on all that is not a plain query.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use async_trait::async_trait;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::TryStreamExt;
use futures::channel::mpsc::UnboundedSender;
use futures::stream::BoxStream;

use crate::{Error, RecordBatch, Result};

/// The rows of a result.
pub type Batches = datafusion::execution::SendableRecordBatchStream;

/// Makes a result of batches with this schema.
pub fn batches(schema: SchemaRef, batches: BoxStream<'static, Result<RecordBatch>>) -> Batches {
    Box::pin(RecordBatchStreamAdapter::new(schema, batches.err_into()))
}

/// Runs the statements of one session.
#[async_trait]
pub trait Interpreter: Send + Sync {
    /// Returns one with the same rights and an empty session.
    fn new_session(&self) -> Arc<dyn Interpreter>;
    /// Whether its statements may change the cluster.
    fn allows_writes(&self) -> bool;
    /// Whether it leaves a statement to the engine.
    async fn is_query(&self, sql: &str) -> Result<bool>;
    /// Returns a batch with the columns of a statement that has rows, and runs nothing.
    async fn describe(&self, sql: &str) -> Result<Option<RecordBatch>>;
    /// Runs a statement up to its first rows.
    async fn run(&self, sql: &str, call: Call) -> Result<Reply>;
    /// Writes all rows or none, and returns their number.
    async fn load(&self, load: Load, call: Call) -> Result<usize>;
}

/// An `INSERT` with more rows than one statement can have.
pub struct Load {
    /// Its text up to `VALUES`.
    pub head: String,
    /// Each row in parentheses, with its line in the client's data.
    pub rows: Box<dyn Iterator<Item = Result<(u64, String)>> + Send>,
}

/// Messages for the user that arise while the rows of a result are sent.
#[derive(Clone, Default)]
pub struct LateNotices(Arc<Mutex<Vec<String>>>);

impl LateNotices {
    fn lock(&self) -> MutexGuard<'_, Vec<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds messages.
    pub fn extend(&self, messages: impl IntoIterator<Item = String>) {
        self.lock().extend(messages);
    }

    /// Removes all messages.
    pub fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.lock())
    }
}

/// The state of the connection on which a statement runs.
pub struct Call {
    /// The name of its time zone.
    pub zone: &'static str,
    /// The error for a statement that would change the cluster, if it must not.
    pub may_write: Result<(), Error>,
    /// Takes messages for the user.
    pub notices: UnboundedSender<String>,
    /// Takes those that follow its rows.
    pub late_notices: LateNotices,
}

/// What a statement returns.
pub enum Reply {
    /// Its command tag.
    Completed(String),
    /// Its rows.
    Rows(Batches),
}
