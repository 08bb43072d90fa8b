//! Runs the actions of a partition's [`Uploader`]: uploads, list updates and deletions.

use std::io::Read;
use std::rc::Rc;

use bytes::Bytes;
use thalweg_log::GroupId;
use thalweg_log::partition::TierList;
use thalweg_model::{LeaderEpoch, Offset};
use thalweg_replica::{TierChange, TierStatus};
use thalweg_tiering::{Action, BucketAhead, Object, Retention, Uploader, View, names};
use tokio::time::sleep;

use super::digest::sha256;
use super::pack::{Packed, pack};
use super::restored::newest_list;
use super::{TierError, Tiered};
use crate::limits::TIER_COMMIT_POLL_INTERVAL;
use crate::partition::lookups::look_up;

/// The committed state of a partition that this node leads.
struct LeaderState {
    status: TierStatus,
    epoch: LeaderEpoch,
    retention: Option<Retention>,
    unclean_epoch: Option<LeaderEpoch>,
}

impl LeaderState {
    fn view(&self) -> View<'_> {
        View {
            status: &self.status,
            retention: self.retention,
            unclean_epoch: self.unclean_epoch,
        }
    }
}

impl Tiered {
    pub(super) fn report_upload_failure(&self, group: GroupId, error: &TierError) {
        let status = self.partitions.tier(group);
        let Some(status) = status else {
            return;
        };
        self.counts.failed_copies.increment();
        let waiting = self.partitions.bytes_to_tier();
        let message = format!(
            "tiered storage upload of {} failed, so its segments stay on the local disk ({} MB pending for all topics)",
            status.topic_name,
            waiting / 1_000_000
        );
        self.upload_errors.warn(&message, &error);
    }

    fn leader_state(&self, group: GroupId) -> Result<LeaderState, TierError> {
        let status = self.partitions.tier(group).ok_or(TierError::NotLeader)?;
        let epoch = status.leads_in.ok_or(TierError::NotLeader)?;
        let image = self.cluster.image();
        // By id: after a repair, the name on disk can belong to another topic.
        let topic = image.topic_by_id(status.partition.topic);
        let topic = topic.ok_or(TierError::NotLeader)?;
        let config = self.config.topic(&image, &topic.name);
        let retention = config.tiering.map(|_| Retention {
            ms: config.retention_ms.filter(|_| config.cleanup.delete),
            bytes: config.retention_bytes.filter(|_| config.cleanup.delete),
        });
        let unclean = image
            .partition(status.partition)
            .and_then(|partition| partition.unclean);
        Ok(LeaderState {
            status,
            epoch,
            retention,
            unclean_epoch: unclean.map(|election| election.term.into()),
        })
    }

    fn leader_state_in(
        &self,
        group: GroupId,
        epoch: LeaderEpoch,
    ) -> Result<LeaderState, TierError> {
        let leader = self.leader_state(group)?;
        (leader.epoch == epoch)
            .then_some(leader)
            .ok_or(TierError::NotLeader)
    }

    /// Runs a partition's uploader until it has uploaded one segment or has nothing to do. Returns
    /// true if another segment is ready.
    pub(super) async fn run_uploader(self: &Rc<Self>, group: GroupId) -> Result<bool, TierError> {
        let topic = self.leader_state(group)?.status.partition.topic;
        let is_recorded = self.cluster.image().tiered_topics().contains_key(&topic);
        if !is_recorded && self.cluster.is_controller() {
            self.record_topics().await;
        }
        let LeaderState { status, epoch, .. } = self.leader_state(group)?;
        let known = self.uploaders.borrow_mut().remove(&group);
        let mut uploader = known
            .filter(|uploader| uploader.epoch() == epoch)
            .unwrap_or_else(|| {
                let (end, interval) = (status.marks.high_watermark, self.config.tier_interval());
                Uploader::new(epoch, self.folder(&status), end, interval)
            });
        self.uploading.borrow_mut().insert(group, topic);
        let result = self.run(group, &mut uploader).await;
        self.uploading.borrow_mut().remove(&group);
        self.uploaders.borrow_mut().insert(group, uploader);
        result
    }

    async fn run(
        self: &Rc<Self>,
        group: GroupId,
        uploader: &mut Uploader,
    ) -> Result<bool, TierError> {
        let mut has_uploaded = false;
        loop {
            let leader = self.leader_state_in(group, uploader.epoch())?;
            let Some(action) = uploader.next(leader.view(), self.clock.for_expiry()) else {
                return Ok(false);
            };

            match action {
                Action::LoadList(tier) => {
                    let (_, list) = self.tier_list(group).await?;
                    uploader.list_loaded(tier.list, (*list).clone());
                }
                Action::LoadNewestList => {
                    let (bucket, folder) = (self.writable_bucket()?, uploader.folder().to_owned());
                    let list = self
                        .upload_threads
                        .run(move || newest_list(&bucket, &folder));
                    uploader.newest_list_loaded(list.await??.unwrap_or_default(), &leader.status);
                }
                Action::Sweep => self.sweep(group, uploader).await?,
                Action::Upload(_) if has_uploaded => return Ok(true),
                Action::Upload(id) => {
                    let uploaded = self.upload(group, uploader.folder(), id, &leader).await;
                    match uploaded.inspect_err(|_| uploader.upload_failed(self.clock.tick()))? {
                        Some(object) => uploader.uploaded(object),
                        None => return Ok(false),
                    }
                    has_uploaded = true;
                }
                Action::StoreList(name, bytes) => {
                    let stored = self.store_list(name, bytes, &leader).await;
                    stored.inspect_err(|_| uploader.upload_failed(self.clock.tick()))?;
                    uploader.list_stored();
                }
                Action::Propose(change, start) => {
                    let proposed = self.propose(group, change, start, &leader);
                    proposed.inspect_err(|_| uploader.not_proposed())?;
                }
                Action::AwaitCommit => sleep(TIER_COMMIT_POLL_INTERVAL).await,
                Action::Delete(name) => {
                    if !self.delete(name.clone()).await {
                        uploader.delete_failed(name, self.clock.tick());
                    }
                }
            }
        }
    }

    async fn sweep(&self, group: GroupId, uploader: &mut Uploader) -> Result<(), TierError> {
        let found = self.list(uploader.folder().to_owned()).await?;
        // A deposed leader would take its successor's objects for those of a copy.
        let leader = self.leader_state_in(group, uploader.epoch())?;
        let swept = uploader.swept(found, leader.view(), self.clock.tick());
        swept.map_err(|BucketAhead(name)| TierError::BucketAhead(name))
    }

    async fn upload(
        &self,
        group: GroupId,
        folder: &str,
        id: TierList,
        leader: &LeaderState,
    ) -> Result<Option<Object>, TierError> {
        let Some(copy) = look_up(|| self.partitions.next_to_tier(group, leader.epoch)).await?
        else {
            return Ok(None);
        };

        let bucket = self.bucket_for(leader.status.partition.topic)?;
        let name = names::segment(folder, copy.read.first, id);
        let work = move || -> Result<Packed, TierError> {
            let packed = pack(copy)?;
            let reader: &mut dyn Read = &mut packed.reader();
            bucket.store(
                &name,
                (reader, packed.len(), &packed.checksum),
                &packed.tail,
            )?;
            Ok(packed)
        };

        let packed = self.upload_threads.run(work).await??;
        self.counts.copied_bytes.add(packed.len());
        Ok(Some(Object {
            first: packed.first,
            next: packed.next,
            bytes: packed.bytes,
            index_bytes: packed.index_bytes,
            max_timestamp: packed.max_timestamp,
            copied: self.clock.now().wall,
            id,
        }))
    }

    async fn store_list(
        &self,
        name: String,
        bytes: Bytes,
        leader: &LeaderState,
    ) -> Result<(), TierError> {
        let bucket = self.bucket_for(leader.status.partition.topic)?;
        let work = move || {
            let length = u64::try_from(bytes.len()).unwrap_or(u64::MAX);
            bucket.store(&name, (&mut &bytes[..], length, &sha256(&bytes)), &bytes)
        };
        Ok(self.upload_threads.run(work).await??)
    }

    fn propose(
        &self,
        group: GroupId,
        change: TierChange,
        start: Offset,
        leader: &LeaderState,
    ) -> Result<(), TierError> {
        let status = &leader.status;
        (self.partitions).change_tier(group, leader.epoch, change, start)?;
        if start > status.marks.log_start {
            tracing::info!(topic = %status.topic_name, partition = %status.partition.partition,
                "deleting segments from tiered storage; the log start offset is {start}");
        }
        Ok(())
    }

    /// The objects with a prefix, for a node that may delete them.
    pub(super) async fn list(&self, prefix: String) -> Result<Vec<String>, TierError> {
        let bucket = self.writable_bucket()?;
        Ok(self
            .upload_threads
            .run(move || bucket.list(&prefix))
            .await??)
    }

    /// Deletes an object, or reports the failure and returns false.
    pub(super) async fn delete(&self, name: String) -> bool {
        let deleted = async {
            let bucket = self.writable_bucket()?;
            Ok(self
                .upload_threads
                .run(move || bucket.remove(&name))
                .await??)
        };
        let deleted: Result<(), TierError> = deleted.await;
        match &deleted {
            Ok(()) => self.deletion_errors.recovered(),
            Err(error) => self.report_deletion_failure(error),
        }
        deleted.is_ok()
    }
}
