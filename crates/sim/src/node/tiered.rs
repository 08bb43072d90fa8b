//! Tiered storage on a node: drives `thalweg_tiering` in virtual time, as the broker does in real
//! time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_log::partition::TierList;
use thalweg_log::{GroupId, TieringConfig};
use thalweg_metadata::MetadataImage;
use thalweg_metadata::config::ConfigResource;
use thalweg_model::{LeaderEpoch, Now, Tick, Timestamp, TopicPartition, Uuid};
use thalweg_replica::{Piece, TierChange, TierStatus};
use thalweg_tiering::{
    Action, List, Object, Removal, RemovalAction, Retention, Uploader, View, names,
};

use super::metadata::{Command, Requester};
use super::serve::batches;
use super::{Output, Running, SimNode};
use crate::bucket::{BucketRequest, BucketResponse, Content, is_volatile};

/// Total retention of the topics whose records may expire.
const VOLATILE_BYTES: u64 = 20_000;

/// The settings of tiered storage.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TierSettings {
    pub(crate) local: TieringConfig,
    /// The task interval, by the node's clock.
    pub(crate) interval: Duration,
}

/// The task that sent a bucket request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TierTask {
    Uploader(GroupId),
    Removal(Uuid),
}

/// An uploader's request that has no response yet.
#[derive(Debug)]
struct Pending {
    topic: Uuid,
    epoch: LeaderEpoch,
    action: Action,
    segment: Option<Object>,
}

#[derive(Debug, Default)]
pub(super) struct Tiering {
    uploaders: BTreeMap<GroupId, Uploader>,
    pending: BTreeMap<GroupId, Pending>,
    /// Uploaders that last found nothing to do.
    idle: BTreeSet<GroupId>,
    removals: BTreeMap<Uuid, Removal>,
    removing: BTreeMap<Uuid, RemovalAction>,
    round_due: Tick,
}

/// Whether a topic has `remote.storage.enable=true`.
pub(super) fn is_tiered(image: &MetadataImage, topic: Uuid) -> bool {
    image.topic_by_id(topic).is_some_and(|topic| {
        let configs = image.configs(&ConfigResource::Topic(topic.name.clone()));
        configs.get("remote.storage.enable").map(|value| &**value) == Some("true")
    })
}

fn view<'a>(image: &MetadataImage, status: &'a TierStatus) -> View<'a> {
    let topic = status.partition.topic;
    let retention = is_tiered(image, topic).then(|| Retention {
        ms: None,
        bytes: is_volatile(topic).then_some(VOLATILE_BYTES),
    });
    View {
        status,
        retention,
        unclean_epoch: None,
    }
}

impl SimNode {
    pub(crate) fn on_bucket_response(
        &mut self,
        task: TierTask,
        response: BucketResponse,
        at: Tick,
    ) {
        let now = self.clock(at);
        let Some(running) = &mut self.running else {
            return;
        };
        match task {
            TierTask::Uploader(group) => running.on_uploader_response(group, response, now),
            TierTask::Removal(topic) => running.on_removal_response(topic, response, now),
        };
        running.run_tiering(now);
    }

    /// The partitions that the node leads and that may have objects, with their folders and epochs.
    pub(crate) fn tiers_led(&self) -> Vec<(String, TierStatus, LeaderEpoch)> {
        let led = self.running.iter().flat_map(Running::tiers_led);
        let led = led.map(|(_, status, epoch)| {
            (
                names::folder(&status.topic_name, status.partition),
                status,
                epoch,
            )
        });
        led.collect()
    }

    /// Whether the node knows that a topic is deleted, and uploads nothing for it.
    pub(crate) fn has_released(&self, topic: Uuid) -> bool {
        self.running.as_ref().is_some_and(|running| {
            let image = running.current_image();
            image.is_some_and(|image| image.topic_by_id(topic).is_none())
                && running
                    .tiering
                    .pending
                    .values()
                    .all(|pending| pending.topic != topic)
        })
    }

    /// Describes an unfinished upload of a relevant partition, or an unfinished topic removal.
    pub(crate) fn pending_tier_work(
        &self,
        is_relevant: impl Fn(TopicPartition) -> bool,
    ) -> Option<String> {
        let running = self.running.as_ref()?;
        let mut led = running.tiers_led().into_iter();
        let idle = &running.tiering.idle;
        if let Some(busy) =
            led.find(|(group, status, _)| is_relevant(status.partition) && !idle.contains(group))
        {
            return Some(format!("uploads go on: {busy:?}"));
        }
        let image = running.current_image()?;
        let mut recorded = image.tiered_topics().keys();
        let deleted = recorded.find(|&&topic| image.topic_by_id(topic).is_none())?;
        Some(format!("the deleted topic {deleted} is still recorded"))
    }
}

impl Running {
    fn current_image(&self) -> Option<&MetadataImage> {
        let follower = &self.metadata.as_ref()?.follower;
        follower.is_current().then(|| follower.image())
    }

    fn tiers_led(&self) -> Vec<(GroupId, TierStatus, LeaderEpoch)> {
        let Some(recorded) = self.current_image().map(MetadataImage::tiered_topics) else {
            return Vec::new();
        };
        let groups = self.groups.iter();
        let groups = groups.filter(|(partition, _)| recorded.contains_key(&partition.topic));
        let led = groups.filter_map(|(_, &group)| {
            let epoch = self.shard.leader_epoch(group)?;
            Some((group, self.shard.tier(group)?, epoch))
        });
        led.collect()
    }

    pub(super) fn run_tiering(&mut self, now: Now) -> Option<()> {
        let interval = self.member.as_ref()?.profile.tiering?.interval;
        let image = self.current_image()?.clone();
        let metadata = self.metadata.as_ref()?;
        let (is_controller, is_busy) = (metadata.is_controller(), metadata.is_busy());
        if now.tick >= self.tiering.round_due {
            self.tiering.round_due = now.tick.after(interval);
            self.tiering.idle.clear();
            super::retain_all(&mut self.shard, now);
            if is_controller && !is_busy {
                self.submit_command(Requester::Internal, Command::RecordTiering, now);
            }
        }

        for (group, status, epoch) in self.tiers_led() {
            let tiering = &mut self.tiering;
            if tiering.pending.contains_key(&group) || tiering.idle.contains(&group) {
                continue;
            }
            let known = tiering.uploaders.remove(&group);
            let mut uploader = known
                .filter(|existing| existing.epoch() == epoch)
                .unwrap_or_else(|| {
                    let folder = names::folder(&status.topic_name, status.partition);
                    Uploader::new(epoch, folder, status.marks.high_watermark, interval)
                });
            self.step_uploader(group, &mut uploader, view(&image, &status), now);
            self.tiering.uploaders.insert(group, uploader);
        }

        if !is_controller {
            self.tiering.removals.clear();
            return None;
        }

        for (&topic, name) in image.tiered_topics() {
            if image.topic_by_id(topic).is_none() && !self.tiering.removing.contains_key(&topic) {
                let removal = self.tiering.removals.entry(topic);
                let removal = removal.or_insert_with(|| Removal::new(interval));
                if let Some(action) = removal.next(now.tick) {
                    self.step_removal(topic, name, action, now);
                }
            }
        }

        Some(())
    }

    fn step_uploader(&mut self, group: GroupId, uploader: &mut Uploader, view: View<'_>, now: Now) {
        let Some(action) = uploader.next(view, now) else {
            self.tiering.idle.insert(group);
            return;
        };
        let (folder, epoch) = (uploader.folder(), uploader.epoch());
        let mut segment = None;
        let request = match action.clone() {
            Action::LoadList(tier) => BucketRequest::Get(names::list(folder, tier.list)),
            Action::Sweep => BucketRequest::List(folder.to_owned()),
            Action::Upload(id) => {
                let Some((object, content)) = self.next_segment(group, id, now) else {
                    self.tiering.idle.insert(group);
                    return;
                };
                segment = Some(object);
                BucketRequest::Put(object.name(folder), content)
            }
            Action::StoreList(name, bytes) => BucketRequest::Put(name, Content::List(bytes)),
            Action::Delete(name) => BucketRequest::Delete(name),
            Action::Propose(change, start) => {
                let partition = view.status.partition;
                let notice = format!("{partition} proposes {change:?} from {start}");
                self.outputs.push(Output::Notice(notice));
                if let TierChange::Is(tier) = change {
                    self.outputs.push(Output::Uploaded(partition, tier.end));
                }
                let proposed = self.shard.change_tier(group, epoch, (change, start));
                return proposed.unwrap_or_else(|_| uploader.not_proposed());
            }
            // No election is unclean in a run with a bucket.
            Action::AwaitCommit | Action::LoadNewestList => return,
        };

        let pending = Pending {
            topic: view.status.partition.topic,
            epoch,
            action,
            segment,
        };
        self.tiering.pending.insert(group, pending);
        let task = TierTask::Uploader(group);
        self.outputs.push(Output::Bucket(task, request));
    }

    fn next_segment(
        &mut self,
        group: GroupId,
        id: TierList,
        now: Now,
    ) -> Option<(Object, Content)> {
        let copy = self.shard.next_to_tier(group, id.epoch).ok()??;
        let pieces: Vec<_> = copy.read.extents.into_iter().map(Piece::Extent).collect();
        self.verify(group, &pieces).then_some(())?;
        let batches = batches(&pieces).ok()?;
        let bytes: usize = batches.iter().map(|batch| batch.bytes().len()).sum();
        let object = Object {
            first: batches.first()?.header().first_offset(),
            next: batches.last()?.header().next_offset(),
            bytes: u64::try_from(bytes).ok()?,
            index_bytes: 0,
            max_timestamp: Timestamp::NONE,
            copied: now.wall,
            id,
        };
        Some((object, Content::Segment(batches)))
    }

    fn on_uploader_response(
        &mut self,
        group: GroupId,
        response: BucketResponse,
        now: Now,
    ) -> Option<()> {
        let pending = self.tiering.pending.remove(&group)?;
        let (image, status) = (self.current_image()?.clone(), self.shard.tier(group)?);
        let uploader = self.tiering.uploaders.get_mut(&group)?;
        (status.leads_in == Some(pending.epoch)).then_some(())?;
        match (pending.action, response) {
            (Action::LoadList(tier), BucketResponse::Found(Content::List(bytes))) => {
                uploader.list_loaded(tier.list, List::decode(bytes)?);
            }
            (Action::Sweep, BucketResponse::Names(found)) => {
                if let Err(ahead) = uploader.swept(found, view(&image, &status), now.tick) {
                    self.outputs.push(Output::Notice(format!("{ahead:?}")));
                }
            }
            (Action::Upload(_), BucketResponse::Done) => uploader.uploaded(pending.segment?),
            (Action::StoreList(..), BucketResponse::Done) => uploader.list_stored(),
            (Action::Upload(_) | Action::StoreList(..), _) => uploader.upload_failed(now.tick),
            (Action::Delete(name), BucketResponse::Failed) => {
                uploader.delete_failed(name, now.tick);
            }
            _ => {}
        }
        Some(())
    }

    fn step_removal(&mut self, topic: Uuid, name: &str, action: RemovalAction, now: Now) {
        let request = match &action {
            RemovalAction::List => BucketRequest::List(names::topic_folder(name, topic)),
            RemovalAction::Delete(name) => BucketRequest::Delete(name.clone()),
            RemovalAction::AskNodes => BucketRequest::CheckTopicReleased(topic),
            RemovalAction::Forget => {
                return self.submit_command(
                    Requester::Internal,
                    Command::RemoveTieredTopic(topic),
                    now,
                );
            }
        };
        self.tiering.removing.insert(topic, action);
        let task = TierTask::Removal(topic);
        self.outputs.push(Output::Bucket(task, request));
    }

    fn on_removal_response(
        &mut self,
        topic: Uuid,
        response: BucketResponse,
        now: Now,
    ) -> Option<()> {
        let action = self.tiering.removing.remove(&topic)?;
        let removal = self.tiering.removals.get_mut(&topic)?;
        match (action, response) {
            (RemovalAction::List, BucketResponse::Names(found)) => removal.listed(found, now.tick),
            (RemovalAction::AskNodes, BucketResponse::Done) => removal.released(),
            _ => {}
        }
        Some(())
    }
}
