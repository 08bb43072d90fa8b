//! Tiered storage: partition leaders upload older segments to a bucket and delete expired ones, and
//! readers download them.
//!
//! The partition's own log is the source of truth for the bucket's contents
//! (`thalweg_replica::TierStatus`). It names one object that lists all others ([ADR
//! 0021](../../../docs/internals/decisions/0021-tiered-storage.md)). Requests to the bucket run on
//! dedicated threads.

mod bucket;
mod cache;
mod claim;
mod digest;
mod error_log;
mod index;
mod old_data;
mod ownership;
mod pack;
mod read;
mod recorded_topics;
mod restored;
mod schedule;
mod shared_bucket;
mod threads;
mod timestamp_lookup;
mod topic_removal;
mod upload;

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
use self::claim::Claim;
use self::error_log::ErrorLog;
use self::ownership::Ownership;
pub(crate) use self::read::TierReadRequest;
use self::read::{Download, damaged};
use self::recorded_topics::UnrecordedTopic;
use self::threads::Threads;
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::config::BrokerConfig;
use crate::environment::Environment;
use crate::limits::{TIER_READS_AT_ONCE, TIER_UPLOADS_AT_ONCE};
use crate::metrics::Counter;
use crate::partition::Partitions;
use crate::peers::Peers;
use crate::task::spawn_local;

/// Why a tiered storage operation failed.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum TierError {
    #[error("tiered storage has no bucket: set thalweg.tiered.s3.bucket")]
    NoBucket,
    #[error("{0}")]
    Bucket(Arc<BucketError>),
    #[error("{name} in the bucket is damaged: {reason}")]
    Damaged { name: String, reason: String },
    #[error("cannot read the local log: {0}")]
    Local(String),
    #[error(
        "{0} in the bucket is newer than this data directory: restore the objects from the same backup, under their own thalweg.tiered.s3.prefix (docs/reference/tiered-storage.md)"
    )]
    BucketAhead(String),
    #[error(
        "this data directory is a copy and only reads the bucket. If the original will never run on this bucket and prefix again, delete {0} to make this node the owner (docs/reference/tiered-storage.md)"
    )]
    NotOwner(String),
    #[error("this node only reads the bucket until its claim there shows that it is no snapshot")]
    Unclaimed,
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
    NotLeader,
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
            | AccessError::Elsewhere(_) => Self::NotLeader,
        }
    }
}

impl TierError {
    /// The error code for a client, which retries.
    pub(crate) fn code(&self) -> ErrorCode {
        match self {
            Self::NotLeader => ErrorCode::NotLeaderOrFollower,
            Self::NoBucket
            | Self::Bucket(_)
            | Self::Damaged { .. }
            | Self::BucketAhead(_)
            | Self::NotOwner(_)
            | Self::Unclaimed
            | Self::Marker(_)
            | Self::OtherBucket(..)
            | Self::NotRecorded
            | Self::Local(_)
            | Self::NoThread => ErrorCode::KafkaStorageError,
        }
    }
}

/// A node's tiered storage service.
#[derive(Debug)]
pub(crate) struct Tiered {
    clock: Clock,
    config: Rc<BrokerConfig>,
    peers: Rc<Peers>,
    partitions: Rc<Partitions>,
    cluster: Rc<Cluster>,

    bucket: Option<Arc<Bucket>>,
    ownership: Ownership,
    claim: Option<Claim>,
    upload_threads: Threads,
    download_threads: Threads,
    cache: RefCell<Cache>,
    /// The uploaders that are not running at the moment.
    uploaders: RefCell<BTreeMap<GroupId, Uploader>>,
    /// The partitions whose uploaders are running, with their topics.
    uploading: RefCell<BTreeMap<GroupId, Uuid>>,
    /// The downloads in flight.
    loading: RefCell<Vec<(Key, Rc<Download>)>>,
    /// The partitions whose last download failed.
    failed: RefCell<Vec<(GroupId, ErrorCode)>>,
    upload_errors: ErrorLog,
    download_errors: ErrorLog,
    deletion_errors: ErrorLog,
    claim_errors: ErrorLog,
    /// The topics that have yet to be recorded, and that no local replica may show.
    unrecorded: RefCell<Vec<UnrecordedTopic>>,
    /// Notified when there are objects to delete.
    removals: tokio::sync::Notify,
    counts: Counts,
}

/// Counters since the process started.
#[derive(Debug, Default)]
struct Counts {
    copied_bytes: Counter,
    fetched_bytes: Counter,
    failed_copies: Counter,
    failed_reads: Counter,
    failed_removals: Counter,
}

/// The counters for the metrics, and the bytes that still have to be uploaded.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TierTotals {
    pub(crate) copied_bytes: u64,
    pub(crate) fetched_bytes: u64,
    pub(crate) failed_copies: u64,
    pub(crate) failed_reads: u64,
    pub(crate) failed_removals: u64,
    pub(crate) waiting_bytes: u64,
}

/// Spawns a background task.
fn spawn_background(work: impl Future<Output = ()> + 'static) -> JoinHandle<()> {
    // Boxed, so that the runtime's task code is compiled only once.
    let work: Pin<Box<dyn Future<Output = ()>>> = Box::pin(work);
    spawn_local(work)
}

impl Tiered {
    /// Creates the service, with a bucket if one is configured.
    ///
    /// # Errors
    /// The configured certificates cannot be read.
    pub(crate) fn new(
        env: &Environment,
        directory: Uuid,
        peers: &Rc<Peers>,
        partitions: &Rc<Partitions>,
        cluster: &Rc<Cluster>,
    ) -> Result<Rc<Self>, String> {
        let (settings, data) = (env.config.tiered(), env.config.data());
        let bucket = settings.map(Bucket::new).transpose()?.map(Arc::new);
        let ownership = Ownership::new(data);
        // The marker has to exist before the first backup, which may precede the first upload.
        if bucket.is_some()
            && !ownership.needs_claim()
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

            claim: bucket
                .clone()
                .map(|bucket| Claim::new(data, directory, bucket)),
            bucket,
            ownership,
            upload_threads: Threads::new("tiered-copy", TIER_UPLOADS_AT_ONCE),
            download_threads: Threads::new("tiered-read", TIER_READS_AT_ONCE),
            cache: RefCell::new(Cache::new(
                settings.map_or(0, |settings| settings.cache_bytes),
            )),
            uploaders: RefCell::default(),
            uploading: RefCell::default(),
            loading: RefCell::default(),
            failed: RefCell::default(),
            upload_errors: ErrorLog::new("tiered storage uploads succeed again"),
            download_errors: ErrorLog::new("tiered storage downloads succeed again"),
            deletion_errors: ErrorLog::new("tiered storage deletions succeed again"),
            claim_errors: ErrorLog::new("this node has claimed the bucket"),
            unrecorded: RefCell::default(),
            removals: tokio::sync::Notify::new(),
            counts: Counts::default(),
        }))
    }

    /// Starts the tasks that upload segments and delete objects.
    pub(crate) fn start(self: &Rc<Self>) {
        self.find_unrecorded();
        spawn_background(schedule::upload_loop(Rc::clone(self)));
        shared_bucket::listen(self);
        spawn_background(shared_bucket::record_bucket_loop(Rc::clone(self)));
        if self.bucket.is_some() {
            spawn_background(topic_removal::removal_loop(Rc::clone(self)));
            spawn_background(claim::counting_loop(Rc::clone(self)));
        }
    }

    /// This node's tiered storage metrics.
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

    fn report_deletion_failure(&self, error: &TierError) {
        self.counts.failed_removals.increment();
        let message = "failed to delete objects from tiered storage; retrying";
        self.deletion_errors.warn(message, error);
    }

    fn bucket(&self) -> Result<Arc<Bucket>, TierError> {
        self.bucket.clone().ok_or(TierError::NoBucket)
    }
}
