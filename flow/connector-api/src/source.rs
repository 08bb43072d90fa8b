//! The interface that every source connector implements, and the queue between a source and the
//! runtime.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use async_trait::async_trait;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};

use crate::source_host::{Host, Writes};
use crate::{Context, Endpoint, Record, Result};

/// The records that wait for a transaction. A source that is further ahead waits.
const QUEUE_BYTES_MAX: usize = 8 << 20;
/// What a chunk counts for without any record.
const CHUNK_BYTES_MIN: usize = 256;

/// A connector's committed positions, by name.
pub type Positions = BTreeMap<String, Value>;

/// Reads a stored position.
pub fn position<T: DeserializeOwned>(positions: &Positions, name: &str) -> Result<Option<T>> {
    let value = positions.get(name).map(T::deserialize).transpose();
    Ok(value.map_err(|cause| format!("cannot decode the stored position '{name}': {cause}"))?)
}

/// Brings records from another system.
#[async_trait(?Send)]
pub trait Source: Endpoint {
    /// Removes the [leftover](Endpoint::leftover) of a job that has stopped for good. Returns false if
    /// it leaves that to the user.
    async fn release(&self, _job: &str, _secrets: &crate::Secrets) -> Result<bool> {
        Ok(false)
    }

    /// Connects, and sends what follows `positions` until the input ends or an error occurs. It may
    /// be cancelled at any point.
    async fn read(
        &self,
        host: &dyn Host,
        context: &Context,
        positions: Positions,
        output: &Output,
    ) -> Result<()>;

    /// Whether the source also writes topics whose names are that of its topic, a dot and a table.
    fn has_topic_per_table(&self) -> bool {
        false
    }

    /// Whether its topics hold the rows of tables. It then [prepares](Host::keep) each of them.
    fn captures_tables(&self) -> bool {
        false
    }

    /// Whether the sender of a bad record is told so, in which case that record does not stop the
    /// connector.
    fn reports_bad_records(&self) -> bool {
        false
    }

    /// Whether it sends [partial](Chunk::is_partial) chunks, which keep a transaction open.
    fn has_long_transactions(&self) -> bool {
        false
    }

    /// Names what a record is a copy of, such as a row, if that can still be looked up in the other
    /// system. The dead letter of such a record is cut if it is too large.
    fn describe(&self, _record: &Record) -> Option<String> {
        None
    }
}

/// Called after the commit of a chunk, with the cause if a record of it was bad and was not kept.
pub type Acknowledgement = Box<dyn FnOnce(Option<String>)>;

/// Records that are committed in one transaction with the positions behind them.
#[derive(Default)]
pub struct Chunk {
    /// Where they are from. In messages, a record's offset follows it.
    pub origin: String,
    /// The records.
    pub records: Vec<Record>,
    /// Input that could not be made a record, with the cause.
    pub bad: Vec<(Record, String)>,
    /// Changed positions; `None` deletes one.
    pub positions: Vec<(String, Option<Value>)>,
    /// Whether it is to be committed only with the next chunk. It then has no acknowledgement.
    pub is_partial: bool,
    /// What to do after the commit.
    pub acknowledge: Option<Acknowledgement>,
    /// The topic of each record, or nothing if all go to `meta.topic`.
    pub topics: Vec<Rc<str>>,
    /// The changed state.
    pub writes: Writes,
}

impl Chunk {
    /// A chunk of good records.
    pub fn new(origin: impl Into<String>, records: Vec<Record>) -> Self {
        Self {
            origin: origin.into(),
            records,
            ..Self::default()
        }
    }

    /// One record with `value`, or else `input` as a bad record.
    pub fn single(origin: String, input: &[u8], value: Result<Vec<u8>, String>) -> Self {
        let mut chunk = Self::new(origin, Vec::new());
        match value {
            Ok(value) => chunk.records.push(Record::new(value)),
            Err(cause) => chunk.bad.push((Record::new(input), cause)),
        }
        chunk
    }

    /// Adds a changed position.
    pub fn at(mut self, name: impl Into<String>, position: impl Serialize) -> Self {
        let value = serde_json::to_value(position).expect("positions have string keys only");
        self.positions.push((name.into(), Some(value)));
        self
    }

    /// Sets what to do after the commit.
    pub fn then(mut self, acknowledge: impl FnOnce(Option<String>) + 'static) -> Self {
        self.acknowledge = Some(Box::new(acknowledge));
        self
    }
}

/// What a source reports besides records.
#[derive(Clone, Copy, Default)]
pub struct Progress {
    /// Whether it is connected.
    pub is_connected: bool,
    /// How much it has yet to read.
    pub lag: u64,
}

/// The source's end of the queue.
pub struct Output {
    chunks: mpsc::UnboundedSender<(Chunk, OwnedSemaphorePermit)>,
    room: Arc<Semaphore>,
    progress: watch::Sender<Progress>,
    is_in_snapshot: watch::Sender<bool>,
}

/// The runtime's end of the queue.
pub struct Input {
    chunks: mpsc::UnboundedReceiver<(Chunk, OwnedSemaphorePermit)>,
    room: Arc<Semaphore>,
    /// What the source last reported.
    pub progress: watch::Receiver<Progress>,
    is_in_snapshot: watch::Receiver<bool>,
}

/// An empty queue.
pub fn queue() -> (Output, Input) {
    let (sender, chunks) = mpsc::unbounded_channel();
    let output = Output {
        chunks: sender,
        room: Arc::new(Semaphore::new(QUEUE_BYTES_MAX)),
        progress: watch::Sender::default(),
        is_in_snapshot: watch::Sender::default(),
    };
    let input = Input {
        chunks,
        room: Arc::clone(&output.room),
        progress: output.progress.subscribe(),
        is_in_snapshot: output.is_in_snapshot.subscribe(),
    };
    (output, input)
}

impl Output {
    /// Waits for room in the queue.
    pub async fn send(&self, chunk: Chunk) {
        let bad = chunk.bad.iter().map(|(record, _)| record);
        let bytes: usize = chunk.records.iter().chain(bad).map(Record::bytes).sum();
        let bytes = (bytes + chunk.writes.bytes).clamp(CHUNK_BYTES_MIN, QUEUE_BYTES_MAX) as u32;
        let room = Arc::clone(&self.room).acquire_many_owned(bytes).await;
        let room = room.expect("the semaphore is never closed");
        // The runtime drops its end only when it cancels the source.
        let _ = self.chunks.send((chunk, room));
    }

    /// Reports that the source is connected.
    pub fn set_connected(&self) {
        self.progress.send_modify(|state| state.is_connected = true);
    }

    /// Says whether the chunks so far lack rows that a snapshot has yet to send.
    pub fn set_in_snapshot(&self, is_in_snapshot: bool) {
        self.is_in_snapshot.send_replace(is_in_snapshot);
    }

    /// Reports how much the source has yet to read.
    pub fn set_lag(&self, lag: u64) {
        self.progress.send_modify(|state| state.lag = lag);
    }
}

impl Input {
    /// Waits for a chunk; none once the source has ended. Cancel safe.
    pub async fn next(&mut self) -> Option<Chunk> {
        self.chunks.recv().await.map(|(chunk, _)| chunk)
    }

    /// Whether the chunks so far lack rows that a snapshot has yet to send.
    pub fn is_in_snapshot(&self) -> bool {
        *self.is_in_snapshot.borrow()
    }

    /// Whether the source will soon have to wait.
    pub fn is_crowded(&self) -> bool {
        self.room.available_permits() < QUEUE_BYTES_MAX / 2
    }

    /// Returns the chunks that wait.
    pub fn drain(&mut self) -> impl Iterator<Item = Chunk> {
        std::iter::from_fn(|| self.chunks.try_recv().ok()).map(|(chunk, _)| chunk)
    }
}
