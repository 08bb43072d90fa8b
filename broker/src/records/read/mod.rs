//! The read path: finds records in the local log, a view or tiered storage.
//!
//! [`Reader::fetch`] returns byte ranges without waiting or decoding. A [`cursor::Cursor`] returns
//! decoded batches.

mod committed_only;
pub(crate) mod cursor;
mod error;
pub(crate) mod fetch;
mod replica_selector;
pub(crate) mod view;

use std::rc::Rc;

use bytes::Bytes;
use thalweg_log::disk::RealDisk;
use thalweg_log::{AbortedTxn, GroupId};
use thalweg_model::{ErrorCode, LeaderEpoch, Offset, TRANSFORM_STATE_TOPIC};
use thalweg_replica::{
    AccessError, FoundOffset, Isolation, Marks, OffsetTarget, Piece, Read, ReadRequest, WatchId,
};

pub(crate) use self::error::ReadError;
use self::view::ViewReader;
use crate::clock::Clock;
use crate::cluster::{Cluster, TopicRoute};
use crate::config::BrokerConfig;
use crate::environment::Environment;
use crate::partition::Partitions;
use crate::partition::lookups::look_up;
use crate::partition::wait::WaitCondition;
use crate::task::pause;
use crate::tiered::{TierReadRequest, Tiered};
use crate::transform::Transforms;

/// Reads records for all listeners.
#[derive(Debug)]
pub(crate) struct Reader {
    clock: Clock,
    config: Rc<BrokerConfig>,
    partitions: Rc<Partitions>,
    cluster: Rc<Cluster>,
    tiered: Rc<Tiered>,
    transforms: Rc<Transforms>,
}

impl Reader {
    pub(crate) fn new(
        env: &Environment,
        partitions: &Rc<Partitions>,
        cluster: &Rc<Cluster>,
        tiered: &Rc<Tiered>,
        transforms: &Rc<Transforms>,
    ) -> Rc<Self> {
        Rc::new(Self {
            clock: env.clock,
            config: Rc::clone(&env.config),
            partitions: Rc::clone(partitions),
            cluster: Rc::clone(cluster),
            tiered: Rc::clone(tiered),
            transforms: Rc::clone(transforms),
        })
    }

    /// Opens a partition of a view; `None` if the topic is not a view or was deleted.
    pub(crate) fn open_view(
        &self,
        route: &TopicRoute,
        group: GroupId,
        from: Offset,
        isolation: Isolation,
    ) -> Option<ViewReader> {
        let chain = self.transforms.view_chain(route.id)?;
        Some(ViewReader::new(&chain, &route.name, group, from, isolation))
    }

    /// Looks up an offset in the log and in tiered storage.
    pub(crate) async fn find_offset(
        &self,
        group: GroupId,
        target: OffsetTarget,
        isolation: Isolation,
        epoch: Option<LeaderEpoch>,
    ) -> Result<Option<FoundOffset>, ReadError> {
        pause().await;
        let local =
            look_up(|| self.partitions.find_offset(group, target, isolation, epoch)).await?;
        let remote = self
            .tiered
            .find_remote_offset(group, target, local.as_ref())
            .await?;
        Ok(remote.or(local))
    }

    /// Waits for new records or for one of the downloads. Returns false at once if too many readers
    /// wait.
    ///
    /// Nothing may be awaited between the read and this call, or records that arrive in between are
    /// missed.
    pub(crate) async fn wait(
        &self,
        condition: WaitCondition,
        watch: Option<WatchId>,
        downloads: Vec<TierReadRequest>,
    ) -> bool {
        if downloads.is_empty() {
            return self.partitions.wait_with_watch(condition, watch).await;
        }
        tokio::select! {
            () = self.tiered.await_any_download(downloads) => true,
            has_waited = self.partitions.wait_with_watch(condition, watch) => has_waited,
        }
    }

    /// Starts a download that the client's next fetch will need.
    pub(crate) fn prefetch(&self, download: TierReadRequest) {
        self.tiered.prefetch(download);
    }

    /// The error of the partition's last download, if it failed.
    pub(crate) fn download_failure(&self, download: TierReadRequest) -> Option<ErrorCode> {
        self.tiered.tier_failure(download.group)
    }

    /// Reads from the leader's log, or waits for tiered storage.
    async fn read_local_or_remote(
        &self,
        request: &ReadRequest,
    ) -> Result<Read<RealDisk>, ReadError> {
        match look_up(|| self.partitions.read(request)).await {
            Err(AccessError::Elsewhere(marks)) => {
                let read = self
                    .tiered
                    .read_tier(TierReadRequest::from_read(request))
                    .await?;
                Ok(remote_read(request, marks, read.batches, read.aborted))
            }
            read => Ok(read?),
        }
    }
}

/// Whether no client may read a topic, whatever its rights. The state of a transform comes from
/// records that later steps have not masked yet.
pub(crate) fn is_private(route: &TopicRoute) -> bool {
    &*route.name == TRANSFORM_STATE_TOPIC
}

/// Batches from tiered storage in the form of a local read.
fn remote_read(
    request: &ReadRequest,
    marks: Marks,
    batches: Vec<Bytes>,
    aborted: Vec<AbortedTxn>,
) -> Read<RealDisk> {
    Read {
        pieces: batches.into_iter().map(Piece::Bytes).collect(),
        aborted: match request.isolation {
            Isolation::Committed => aborted,
            Isolation::Uncommitted => Vec::new(),
        },
        marks,
        has_more: true,
    }
}
