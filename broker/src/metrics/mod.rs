//! What is counted while the node works. Except for [`Transfers`], it belongs to the shard thread: no lock, no
//! atomic, no allocation and no lookup by name for a request.

mod counter;
mod histogram;
mod idle;
pub(crate) mod process;
mod quorum;
mod recent;
mod transfers;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::ErrorCode;
use thalweg_model::batch::CheckedBatch;
use thalweg_wire::{ApiKey, Response};
use tokio::time::Instant;

pub(crate) use self::counter::Counter;
pub(crate) use self::histogram::Histogram;
use self::idle::Idle;
use self::quorum::Quorum;
use self::recent::Recent;
pub(crate) use self::transfers::Transfers;

/// Everything that is counted.
#[derive(Debug, Default)]
pub(crate) struct Metrics {
    pub(crate) connections: Connections,
    pub(crate) requests: Requests,
    pub(crate) produce: Produce,
    pub(crate) fetch: Fetch,
    pub(crate) journal: Journal,
    pub(crate) idle: Idle,
    /// The mean of the network threads.
    pub(crate) network_idle: Idle,
    pub(crate) quorum: Quorum,
    pub(crate) recent: Recent,
}

/// Connections of clients.
#[derive(Debug, Default)]
pub(crate) struct Connections {
    pub(crate) accepted: Counter,
    /// By [`Ended`].
    pub(crate) ended: [Counter; Ended::ALL.len()],
    /// Of the sockets on the shard thread.
    pub(crate) transfers: Arc<Transfers>,
    by_listener: RefCell<BTreeMap<Rc<str>, Rc<Cell<u64>>>>,
}

/// A connection of a listener; it counts as open until this is dropped.
#[derive(Debug)]
pub(crate) struct Open(Rc<Cell<u64>>);

impl Drop for Open {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}

/// Why a connection ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ended {
    /// The client closed it, or the network broke.
    Client,
    /// Nothing was heard for too long.
    Idle,
    /// The client sent what is no request, or what must be answered by closing.
    Refused,
    /// The client took nothing of its answers for too long.
    Stalled,
    /// Stored records could not be read.
    Storage,
}

impl Ended {
    pub(crate) const ALL: [Self; 5] = [
        Self::Client,
        Self::Idle,
        Self::Refused,
        Self::Stalled,
        Self::Storage,
    ];

    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Client => "client",
            Self::Idle => "idle",
            Self::Refused => "refused",
            Self::Stalled => "stalled",
            Self::Storage => "storage",
        }
    }
}

impl Connections {
    /// A connection came to its end.
    pub(crate) fn end(&self, why: Ended) {
        self.ended[why as usize].count();
    }

    /// A connection of a listener begins.
    pub(crate) fn open_at(&self, listener: &Rc<str>) -> Open {
        let mut listeners = self.by_listener.borrow_mut();
        let open = Rc::clone(listeners.entry(Rc::clone(listener)).or_default());
        open.set(open.get() + 1);
        Open(open)
    }

    /// Open connections of each listener that ever had one.
    pub(crate) fn by_listener(&self) -> Vec<(Rc<str>, u64)> {
        let listeners = self.by_listener.borrow();
        let open = |(listener, open): (&Rc<str>, &Rc<Cell<u64>>)| (Rc::clone(listener), open.get());
        listeners.iter().map(open).collect()
    }

    /// Connections that are open.
    pub(crate) fn open(&self) -> u64 {
        let ended: u64 = self.ended.iter().map(Counter::get).sum();
        self.accepted.get() - ended
    }
}

/// When a request came, and what it asks for if that is known.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stamp {
    pub(crate) api: Option<ApiKey>,
    pub(crate) arrived: Instant,
}

/// Requests of one API.
#[derive(Debug, Default)]
pub(crate) struct ApiRequests {
    pub(crate) received: Counter,
    pub(crate) duration: Histogram,
}

/// Requests by API, in the order of [`ApiKey::ALL`]; only those that were ever asked for take memory.
#[derive(Debug)]
pub(crate) struct Requests {
    by_api: [OnceCell<Box<ApiRequests>>; ApiKey::ALL.len()],
    errors: RefCell<BTreeMap<(ApiKey, i16), u64>>,
}

impl Default for Requests {
    fn default() -> Self {
        Self {
            by_api: [const { OnceCell::new() }; ApiKey::ALL.len()],
            errors: RefCell::default(),
        }
    }
}

impl Requests {
    /// A request came in.
    pub(crate) fn receive(&self, api: ApiKey) {
        self.of(api).received.count();
    }

    /// A request's answer, or that there is none, is on its way to the client.
    pub(crate) fn answer(&self, stamp: Stamp, now: Instant) {
        if let Some(api) = stamp.api {
            let duration = now.saturating_duration_since(stamp.arrived);
            self.of(api).duration.record_time(duration);
        }
    }

    /// Notes the error codes of an answer.
    pub(crate) fn note_errors<R: Response>(&self, response: &R) {
        response.error_codes(&mut |code| self.note_error(R::KEY, code));
    }

    /// Notes one error code of an answer. Errors are rare, and so this alone looks something up.
    pub(crate) fn note_error(&self, api: ApiKey, code: i16) {
        if code != ErrorCode::None.code() {
            *self.errors.borrow_mut().entry((api, code)).or_default() += 1;
        }
    }

    fn of(&self, api: ApiKey) -> &ApiRequests {
        self.by_api[api as usize].get_or_init(Box::default)
    }

    /// The APIs that were asked for.
    pub(crate) fn seen(&self) -> impl Iterator<Item = (ApiKey, &ApiRequests)> {
        let all = ApiKey::ALL.into_iter().zip(&self.by_api);
        all.filter_map(|(api, cell)| Some((api, &**cell.get()?)))
    }

    /// How often an error code stood in answers of an API.
    pub(crate) fn errors_of(&self, api: ApiKey, code: ErrorCode) -> u64 {
        let errors = self.errors.borrow();
        errors.get(&(api, code.code())).copied().unwrap_or_default()
    }

    pub(crate) fn errors(&self) -> Vec<((ApiKey, i16), u64)> {
        let errors = self.errors.borrow();
        errors.iter().map(|(&key, &count)| (key, count)).collect()
    }
}

/// Batches of producers on their way to the log.
#[derive(Debug, Default)]
pub(crate) struct Produce {
    pub(crate) batches: Counter,
    pub(crate) records: Counter,
    pub(crate) bytes: Counter,
    /// From the whole request to the order of its batches being fixed.
    pub(crate) check: Histogram,
    /// From there to the begin of the journal write that made the last of them durable.
    pub(crate) queue: Histogram,
    /// That write.
    pub(crate) journal: Histogram,
    /// From the end of that write to the answer.
    pub(crate) acknowledge: Histogram,
}

impl Produce {
    /// A batch passed its checks.
    pub(crate) fn take(&self, batch: &CheckedBatch) {
        self.batches.count();
        let records = u64::try_from(batch.header().record_count);
        self.records.add(records.unwrap_or_default());
        self.bytes.add_len(batch.len());
    }

    /// A request whose order was fixed at `appended` is answered.
    pub(crate) fn acknowledged(&self, appended: Instant, block: BlockTimes, now: Instant) {
        // A block that was under way already carries what was appended before it began: the answer
        // to a repeated batch waits for no block of its own.
        self.queue
            .record_time(block.begun.saturating_duration_since(appended));
        self.journal.record_time(block.written - block.begun);
        self.acknowledge
            .record_time(now.saturating_duration_since(block.written));
    }
}

/// Batches on their way to consumers.
#[derive(Debug, Default)]
pub(crate) struct Fetch {
    pub(crate) memory_bytes: Counter,
    pub(crate) file_bytes: Counter,
    /// Partitions in answers.
    pub(crate) partitions: Counter,
    /// The first look at the partitions of a request.
    pub(crate) read: Histogram,
    /// Waiting for more, of those that found too little.
    pub(crate) wait: Histogram,
}

/// What went through one topic.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    pub(crate) batches_in: Counter,
    pub(crate) records_in: Counter,
    pub(crate) bytes_in: Counter,
    /// Batches that could not be stored.
    pub(crate) failed_in: Counter,
    /// Partitions in answers to Fetch requests.
    pub(crate) fetches: Counter,
    pub(crate) bytes_out: Counter,
    /// Those whose records could not be read.
    pub(crate) failed_fetches: Counter,
}

impl Traffic {
    /// A batch passed its checks.
    pub(crate) fn take(&self, batch: &CheckedBatch) {
        self.batches_in.count();
        self.records_in.add(batch.record_count().into());
        self.bytes_in.add_len(batch.len());
    }

    /// A partition is answered to a consumer.
    pub(crate) fn give(&self, bytes: usize, error: i16) {
        self.fetches.count();
        self.bytes_out.add_len(bytes);
        if error == ErrorCode::KafkaStorageError.code() {
            self.failed_fetches.count();
        }
    }

    /// Whether anything went through.
    pub(crate) fn is_any(&self) -> bool {
        self.batches_in.get() + self.fetches.get() > 0
    }
}

/// When the write of a journal block began and ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BlockTimes {
    pub(crate) begun: Instant,
    pub(crate) written: Instant,
}

/// The shared journal.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    pub(crate) block_bytes: Histogram,
    pub(crate) block_entries: Histogram,
    pub(crate) write: Histogram,
    pub(crate) checkpoint: Histogram,
    last: Cell<Option<BlockTimes>>,
}

impl Journal {
    /// A block goes to the disk.
    pub(crate) fn begin(&self, bytes: usize, entries: usize) {
        self.block_bytes.record_len(bytes);
        self.block_entries.record_len(entries);
    }

    /// A block came back from the disk.
    pub(crate) fn written(&self, times: BlockTimes) {
        self.write.record_time(times.written - times.begun);
        self.last.set(Some(times));
    }

    /// The checkpoint came back.
    pub(crate) fn checkpointed(&self, took: Duration) {
        self.checkpoint.record_time(took);
    }

    /// The block that came back last.
    pub(crate) fn last(&self) -> Option<BlockTimes> {
        self.last.get()
    }
}
