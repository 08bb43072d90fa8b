//! Older records in a bucket: what the leader of a partition copies there, what goes from there, and how readers get it.
//!
//! What the bucket has is said by the partition's own log (`thalweg_replica::TierStatus`), which names one object that lists all others
//! ([ADR 0021](../../../docs/adr/0021-tiered-storage.md)). Threads of their own wait for the bucket.

mod bucket;
mod cache;
mod copy;
mod digest;
mod index;
mod notes;
mod ownership;
mod pack;
mod read;
mod removed;
mod restored;
mod schedule;
mod shared;
mod threads;
mod times;
mod trouble;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;

use thalweg_log::GroupId;
use thalweg_model::{ErrorCode, Uuid};
use thalweg_replica::AccessError;
use thalweg_tiering::Uploader;
use tokio::task::JoinHandle;

use self::bucket::{Bucket, BucketError};
pub(crate) use self::bucket::{check_data_supported, check_settings_supported};
use self::cache::{Cache, Key};
use self::ownership::Ownership;
pub(crate) use self::read::Wish;
use self::read::{Loading, damaged};
use self::threads::Threads;
use self::trouble::Trouble;
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::config::BrokerConfig;
use crate::environment::Environment;
use crate::limits::{TIER_COPIES_AT_ONCE, TIER_READS_AT_ONCE};
use crate::metrics::Counter;
use crate::partition::Partitions;
use crate::peers::Peers;
use crate::task::spawn_local;

/// Why older records cannot be read or copied now.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum TierError {
    #[error("tiered storage has no bucket: set thalweg.tiered.s3.bucket")]
    NoBucket,
    #[error("{0}")]
    Bucket(Arc<BucketError>),
    #[error("{name} in the bucket is damaged: {why}")]
    Damaged { name: String, why: String },
    #[error("cannot read the local log: {0}")]
    Local(String),
    #[error(
        "{0} in the bucket is newer than this data directory: restore the objects from the same backup, under their own thalweg.tiered.s3.prefix (docs/tiered-storage.md)"
    )]
    BucketAhead(String),
    #[error(
        "this data directory is a copy and only reads the bucket. If the original will never run on this bucket and prefix again, delete {0} to make this node the owner (docs/tiered-storage.md)"
    )]
    NotOwner(String),
    #[error("this node only reads the bucket until it can read or create {0}")]
    Marker(String),
    #[error(
        "this node is configured with the bucket {0}, but the cluster uses {1}; give all nodes the same endpoint, bucket and prefix"
    )]
    OtherBucket(String, String),
    #[error("waiting for the controller to confirm that all nodes use the same bucket")]
    NotRecorded,
    /// Another replica leads by now, or the partition is gone.
    #[error("this node is no longer the partition's leader")]
    NotLed,
    #[error("cannot start a thread")]
    NoThread,
}

impl From<BucketError> for TierError {
    fn from(error: BucketError) -> Self {
        Self::Bucket(Arc::new(error))
    }
}

impl From<AccessError> for TierError {
    fn from(error: AccessError) -> Self {
        match error {
            AccessError::Log(error) => Self::Local(error.to_string()),
            AccessError::UnknownPartition
            | AccessError::NotLeader
            | AccessError::FencedEpoch { .. }
            | AccessError::UnknownEpoch { .. }
            | AccessError::OutOfRange(_)
            | AccessError::Elsewhere(_) => Self::NotLed,
        }
    }
}

impl TierError {
    /// What a client is told: it tries again.
    pub(crate) fn code(&self) -> ErrorCode {
        match self {
            Self::NotLed => ErrorCode::NotLeaderOrFollower,
            Self::NoBucket
            | Self::Bucket(_)
            | Self::Damaged { .. }
            | Self::BucketAhead(_)
            | Self::NotOwner(_)
            | Self::Marker(_)
            | Self::OtherBucket(..)
            | Self::NotRecorded
            | Self::Local(_)
            | Self::NoThread => ErrorCode::KafkaStorageError,
        }
    }
}

/// What a node has to do with the bucket.
#[derive(Debug)]
pub(crate) struct Tiered {
    clock: Clock,
    config: Rc<BrokerConfig>,
    peers: Rc<Peers>,
    partitions: Rc<Partitions>,
    cluster: Rc<Cluster>,

    bucket: Option<Arc<Bucket>>,
    ownership: Ownership,
    copiers: Threads,
    readers: Threads,
    cache: RefCell<Cache>,
    /// The uploaders that are not running at the moment.
    uploaders: RefCell<BTreeMap<GroupId, Uploader>>,
    /// The partitions whose uploaders are running, with their topics.
    uploading: RefCell<BTreeMap<GroupId, Uuid>>,
    /// What is being fetched.
    loading: RefCell<Vec<(Key, Rc<Loading>)>>,
    /// Partitions of which something could not be fetched, until something can.
    failed: RefCell<Vec<(GroupId, ErrorCode)>>,
    copy_trouble: Trouble,
    read_trouble: Trouble,
    removal_trouble: Trouble,
    /// Something is to be removed from the bucket.
    removals: tokio::sync::Notify,
    counts: Counts,
}

/// What was done with the bucket since the process started.
#[derive(Debug, Default)]
struct Counts {
    copied_bytes: Counter,
    fetched_bytes: Counter,
    failed_copies: Counter,
    failed_reads: Counter,
    failed_removals: Counter,
}

/// The same for whoever asks, and what is still to be copied.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TierTotals {
    pub(crate) copied_bytes: u64,
    pub(crate) fetched_bytes: u64,
    pub(crate) failed_copies: u64,
    pub(crate) failed_reads: u64,
    pub(crate) failed_removals: u64,
    pub(crate) waiting_bytes: u64,
}

/// Begins something that nobody waits for.
fn begin(work: impl Future<Output = ()> + 'static) -> JoinHandle<()> {
    // Of one type, whatever it is: the runtime's part of a task is compiled once.
    let work: Pin<Box<dyn Future<Output = ()>>> = Box::pin(work);
    spawn_local(work)
}

impl Tiered {
    /// The way to the bucket, if the settings name one.
    ///
    /// # Errors
    /// The certificates that the settings name cannot be read.
    pub(crate) fn new(
        env: &Environment,
        peers: &Rc<Peers>,
        partitions: &Rc<Partitions>,
        cluster: &Rc<Cluster>,
    ) -> Result<Rc<Self>, String> {
        let (settings, data) = (env.config.tiered(), env.config.data());
        let bucket = settings.map(Bucket::new).transpose()?;
        let ownership = Ownership::new(data);
        // The marker has to exist before the first backup, which may precede the first upload.
        if bucket.is_some()
            && let Err(error) = ownership.require()
        {
            tracing::warn!("{error}");
        }
        Ok(Rc::new(Self {
            clock: env.clock,
            config: Rc::clone(&env.config),
            peers: Rc::clone(peers),
            partitions: Rc::clone(partitions),
            cluster: Rc::clone(cluster),

            bucket: bucket.map(Arc::new),
            ownership,
            copiers: Threads::new("tiered-copy", TIER_COPIES_AT_ONCE),
            readers: Threads::new("tiered-read", TIER_READS_AT_ONCE),
            cache: RefCell::new(Cache::new(settings.map_or(0, |of| of.cache_bytes))),
            uploaders: RefCell::default(),
            uploading: RefCell::default(),
            loading: RefCell::default(),
            failed: RefCell::default(),
            copy_trouble: Trouble::new("tiered storage uploads succeed again"),
            read_trouble: Trouble::new("tiered storage downloads succeed again"),
            removal_trouble: Trouble::new("tiered storage deletions succeed again"),
            removals: tokio::sync::Notify::new(),
            counts: Counts::default(),
        }))
    }

    /// Starts the tasks that upload segments and delete objects.
    pub(crate) fn start(self: &Rc<Self>) {
        begin(schedule::keep_copying(Rc::clone(self)));
        shared::listen(self);
        begin(shared::keep_recording(Rc::clone(self)));
        if self.bucket.is_some() {
            begin(removed::keep_removing(Rc::clone(self)));
        }
    }

    /// What this node did with the bucket.
    pub(crate) fn tier_totals(&self) -> TierTotals {
        let counts = &self.counts;
        TierTotals {
            copied_bytes: counts.copied_bytes.get(),
            fetched_bytes: counts.fetched_bytes.get(),
            failed_copies: counts.failed_copies.get(),
            failed_reads: counts.failed_reads.get(),
            failed_removals: counts.failed_removals.get(),
            waiting_bytes: self.partitions.bytes_to_tier(),
        }
    }

    fn note_not_removed(&self, error: &TierError) {
        self.counts.failed_removals.count();
        let what = "failed to delete objects from tiered storage; retrying";
        self.removal_trouble.say(what, error);
    }

    fn bucket(&self) -> Result<Arc<Bucket>, TierError> {
        self.bucket.clone().ok_or(TierError::NoBucket)
    }
}
