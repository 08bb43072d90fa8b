//! A bucket that is slow, fails, and stores uploads that it reported as failed; and what must be true of its objects.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use thalweg_log::partition::Tier;
use thalweg_model::batch::StoredBatch;
use thalweg_model::{BrokerId, LeaderEpoch, Offset, Tick, TopicPartition, Uuid};
use thalweg_tiering::{List, checksum, names};

use crate::call::{Fetched, Reply};
use crate::node::{SimNode, TierTask};
use crate::violation::Violation;
use crate::world::{Event, World};

/// Longest time that a slow request takes, or that an upload completes after its failure: less than a removal's quiet period.
const LATE_US_MAX: u64 = 900_000;

/// An object.
#[derive(Clone, Debug)]
pub(crate) enum Content {
    List(Bytes),
    Segment(Vec<StoredBatch>),
}

#[derive(Clone, Debug)]
pub(crate) enum BucketRequest {
    Put(String, Content),
    Get(String),
    List(String),
    Delete(String),
    /// Whether all nodes are done with a deleted topic. Nodes answer it, with the delays and failures of the bucket.
    AskNodes(Uuid),
}

#[derive(Debug)]
pub(crate) enum BucketResponse {
    Done,
    Failed,
    Found(Content),
    Names(Vec<String>),
}

/// A fetch of records that are only in the bucket.
#[derive(Debug)]
pub(crate) struct RemoteFetch {
    pub(crate) folder: String,
    pub(crate) tier: Tier,
    pub(crate) from: Offset,
    /// The response, without batches.
    pub(crate) response: Fetched,
}

#[derive(Debug, Default)]
pub(crate) struct Bucket {
    objects: BTreeMap<String, Content>,
    /// Every name that was ever uploaded.
    used: BTreeSet<String>,
    deletions: u64,
    /// The newest epoch that each partition was led in, and the list and number of deletions when it was last checked.
    checked: BTreeMap<TopicPartition, (LeaderEpoch, Option<(Tier, u64)>)>,
    /// Fetches that it served.
    pub(crate) reads: u64,
    /// The furthest end of each partition's lists.
    ends: BTreeMap<TopicPartition, Offset>,
    /// When one of them last grew.
    pub(crate) advanced_at: Tick,
}

/// Whether a topic's tiering is turned off and on, and its remote segments expire. All others keep their records.
pub(crate) fn is_volatile(topic: Uuid) -> bool {
    topic.as_bytes()[15].is_multiple_of(2)
}

impl Bucket {
    pub(crate) fn note_uploaded(&mut self, partition: TopicPartition, end: Offset, now: Tick) {
        let known = self.ends.entry(partition).or_default();
        if end > *known {
            (*known, self.advanced_at) = (end, now);
        }
    }

    pub(crate) fn put(&mut self, name: String, content: Content) {
        self.objects.insert(name, content);
    }

    fn list_of(&self, folder: &str, tier: Tier) -> Option<List> {
        match self.objects.get(&names::list(folder, tier.list))? {
            Content::List(bytes) if checksum(bytes) == tier.checksum => List::decode(bytes.clone()),
            Content::List(_) | Content::Segment(_) => None,
        }
    }

    /// A replica with an outdated list finds objects missing, and its client tries another.
    pub(crate) fn fetch(&mut self, fetch: &RemoteFetch) -> Reply {
        let list = self.list_of(&fetch.folder, fetch.tier);
        let Some(list) = list else {
            return Reply::NotHere;
        };
        let Some(object) = list.find(fetch.from).filter(|of| of.first <= fetch.from) else {
            return Reply::Unreadable(format!("no local segment and no object in {list:?}"));
        };
        let Some(Content::Segment(batches)) = self.objects.get(&object.name(&fetch.folder)) else {
            return Reply::NotHere;
        };
        self.reads += 1;
        let wanted = fetch.from + 1..=fetch.response.marks.high_watermark;
        let mut batches = batches.clone();
        batches.retain(|batch| wanted.contains(&batch.header().next_offset()));
        Reply::Fetched(Fetched {
            batches,
            ..fetch.response
        })
    }
}

impl World {
    /// A request leaves a node.
    pub(crate) fn ask_bucket(
        &mut self,
        node: BrokerId,
        task: TierTask,
        request: BucketRequest,
    ) -> Result<(), Violation> {
        if let BucketRequest::Put(name, _) = &request
            && let Some(topic) = names::topic_id(name)
            && !self.bucket.used.insert(name.clone())
            && !self.directory.lost.iter().any(|of| of.topic == topic)
        {
            return Err(Violation::new("object names are used once", name.clone()));
        }
        let is_slow = !self.healed && self.random.percent(self.swarm.bucket_faults_percent / 2);
        let longest = if is_slow { LATE_US_MAX } else { 20_000 };
        let (delay, life) = (self.random.between(100, longest), self.node(node).life);
        let event = Event::Bucket {
            node,
            life,
            task,
            request,
        };
        self.schedule.after(delay, event);
        Ok(())
    }

    /// A request arrives, whether its sender still runs or not.
    pub(crate) fn serve_bucket(&mut self, request: BucketRequest) -> BucketResponse {
        let fails = !self.healed && self.random.percent(self.swarm.bucket_faults_percent);
        if fails && self.random.percent(50) {
            return BucketResponse::Failed;
        }
        let now = self.schedule.now();
        let objects = &mut self.bucket.objects;
        let response = match request {
            BucketRequest::Put(name, content) => {
                self.trace
                    .note(now, || format!("PUT {name}, late: {fails}"));
                if fails {
                    let delay = self.random.below(LATE_US_MAX);
                    self.schedule.after(delay, Event::LatePut(name, content));
                } else {
                    objects.insert(name, content);
                }
                BucketResponse::Done
            }
            BucketRequest::Get(name) => {
                let found = objects.get(&name).cloned();
                found.map_or(BucketResponse::Failed, BucketResponse::Found)
            }
            BucketRequest::List(prefix) => {
                let names = objects.keys().filter(|name| name.starts_with(&prefix));
                BucketResponse::Names(names.cloned().collect())
            }
            BucketRequest::Delete(name) => {
                self.trace.note(now, || format!("DELETE {name}"));
                objects.remove(&name);
                self.bucket.deletions += 1;
                BucketResponse::Done
            }
            BucketRequest::AskNodes(topic) if self.nodes.iter().all(|of| of.released(topic)) => {
                BucketResponse::Done
            }
            BucketRequest::AskNodes(_) => BucketResponse::Failed,
        };
        if fails {
            BucketResponse::Failed
        } else {
            response
        }
    }

    /// The list of each partition's newest leader, and all that it names, is in the bucket.
    pub(crate) fn check_bucket(&mut self, id: BrokerId) -> Result<(), Violation> {
        for (folder, status, epoch) in self.node(id).tiers_led() {
            let partition = status.partition;
            let state = status.tier.map(|tier| (tier, self.bucket.deletions));
            let checked = self.bucket.checked.entry(partition).or_default();
            if !self.directory.exists(partition) || checked.0 > epoch || *checked == (epoch, state)
            {
                continue;
            }
            *checked = (epoch, state);
            let Some(tier) = status.tier else {
                continue;
            };
            let missing = match self.bucket.list_of(&folder, tier) {
                Some(list) => {
                    let mut names = list.names(&folder, tier.list);
                    names.find(|name| !self.bucket.objects.contains_key(name))
                }
                None => Some(names::list(&folder, tier.list)),
            };
            if let Some(name) = missing {
                let seen = format!("{partition} on {id}: {name} is missing");
                return Err(Violation::new("every committed list is readable", seen));
            }
        }
        Ok(())
    }

    /// What keeps the bucket from holding exactly the sealed segments of the partitions that exist.
    pub(crate) fn bucket_differs(&self) -> Option<String> {
        let mut live = BTreeSet::new();
        for node in &self.nodes {
            if let Some(work) = node.tier_work_left(|of| self.directory.exists(of)) {
                return Some(format!("{}: {work}", node.id));
            }
            for (folder, status, _) in node.tiers_led() {
                let list = status.tier.and_then(|of| self.bucket.list_of(&folder, of));
                if let Some((list, tier)) = list.zip(status.tier) {
                    live.extend(list.names(&folder, tier.list));
                }
            }
        }
        let image = self.nodes.iter().find_map(SimNode::image)?;
        let lost = self.directory.lost.iter().filter_map(|&partition| {
            let topic = image.topic_by_id(partition.topic)?;
            Some(names::folder(&topic.name, partition))
        });
        let lost: Vec<_> = lost.collect();
        let mut names = self.bucket.objects.keys();
        let garbage = names.find(|name| {
            !live.contains(*name) && !lost.iter().any(|folder| name.starts_with(folder))
        });
        garbage.cloned()
    }
}
