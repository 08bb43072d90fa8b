//! Following the metadata log: its records become the image, and this node does what the image says.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use thalweg_cluster::holdings::{LogSettings, drop_removed, hold};
use thalweg_cluster::{FollowError, News, controller, metadata_log};
use thalweg_log::{CompactionConfig, GroupId, LogConfig, TieringConfig};
use thalweg_metadata::MetadataChanges;
use thalweg_metadata::config::{ConfigLayers, ConfigResource, TopicConfig};
use thalweg_metadata::image::TopicImage;
use thalweg_model::{Offset, Tick, Uuid};
use thalweg_replica::{Isolation, Shard};
use tokio::sync::oneshot;

use super::{TopicRoute, TopicRules};
use crate::node::Node;
use crate::transform::topic::{OnRefused, ProduceChain, TopicTransforms};

/// A moment that never comes.
const NEVER: Tick = Tick(u64::MAX >> 16);

/// Keeps the image up to the metadata log.
pub(super) async fn keep_following(node: Rc<Node>, group: GroupId) {
    loop {
        node.follow_metadata();
        node.changed(group).await;
    }
}

impl Node {
    /// Waits until more of a partition is committed, or it changes hands.
    async fn changed(&self, group: GroupId) {
        let wait = |shard: &mut Shard<_>| shard.wait(vec![group], 1, Isolation::Uncommitted, NEVER);
        let Some(waiter) = self.with_shard(wait) else {
            // Too many fetches wait: look again soon.
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
            return;
        };
        let (sender, woken) = oneshot::channel();
        self.fetch_waiters.borrow_mut().insert(waiter, sender);
        // The sender is only dropped with the node.
        let _gone = woken.await;
    }

    /// Brings the image up to what is known to be committed, and does what it says.
    pub(crate) fn follow_metadata(self: &Rc<Self>) {
        let Some(group) = self.cluster.metadata_group() else {
            return;
        };
        let followed = {
            let mut follower = self.cluster.follower.borrow_mut();
            self.with_shard(|shard| follower.follow(shard, group))
        };
        match followed {
            Ok(news) if news.is_empty() => {
                // Who votes on the log has to be known to whoever is to vote, current or not.
                if !self.cluster.follower.borrow().is_current() {
                    self.match_quorum();
                    self.meet_others();
                }
            }
            Ok(news) => {
                for news in news {
                    match news {
                        News::Current { removed } => self.hold_all(&removed),
                        News::Changed(changes) => self.apply(&changes),
                    }
                }
                self.end_if_removed();
                self.cluster.image_changed.notify_waiters();
                self.work_arrived.notify_one();
            }
            Err(error) => self.on_metadata_damaged(&error),
        }
    }

    /// A node that was removed serves nobody any more.
    fn end_if_removed(&self) {
        let node = self.cluster.broker;
        let image = self.cluster.image();
        if controller::has_left(&image, node) {
            self.stop.fail(&controller::removed(node));
        }
    }

    fn on_metadata_damaged(&self, error: &FollowError) {
        tracing::error!(%error, "the metadata log cannot be followed");
        self.stop.fail(&error.to_string());
    }

    /// The image has all that was committed when this node registered: from here on it holds what it is given.
    fn hold_all(self: &Rc<Self>, removed: &BTreeSet<Uuid>) {
        let image = self.cluster.image();
        let gone = self.with_shard(|shard| {
            let all = shard.partitions();
            let gone = all.filter(|(_, spec)| removed.contains(&spec.topic));
            gone.map(|(group, _)| group).collect::<Vec<_>>()
        });
        self.forget_tiers(gone.into_iter());
        let unknown = self.with_shard(|shard| drop_removed(shard, &image, removed));
        for partition in unknown {
            tracing::warn!(
                %partition,
                "there is a replica here of a topic that the cluster's metadata does not have; it is left alone"
            );
        }
        self.match_quorum();
        self.meet_others();
        self.match_pace();
        for topic in sources_first(image.topics()) {
            self.place_topic(topic);
        }
    }

    /// Tells the shard who keeps the metadata log.
    fn match_quorum(&self) {
        if let Some(group) = self.cluster.metadata_group() {
            let image = self.cluster.image();
            self.with_shard(|shard| metadata_log::match_quorum(shard, group, image.quorum()));
            self.deadline_changed.notify_one();
        }
    }

    /// Makes the shard, the routes and the coordinators follow one step of the image.
    fn apply(self: &Rc<Self>, changes: &MetadataChanges) {
        if changes.quorum {
            self.match_quorum();
        }
        if changes.quorum || !changes.brokers.is_empty() {
            self.meet_others();
        }
        for topic in &changes.topics_removed {
            self.remove_topic(topic);
        }
        let touched = changes.topics_created.iter().chain(&changes.topics_changed);
        for topic in sources_first(touched) {
            self.place_topic(topic);
        }
        let image = self.cluster.image();
        for resource in &changes.configs {
            match resource {
                ConfigResource::Topic(name) => {
                    if let Some(topic) = image.topic(name) {
                        self.place_topic(topic);
                    }
                }
                ConfigResource::Broker(_) | ConfigResource::AllBrokers => {
                    self.match_pace();
                    for topic in sources_first(image.topics()) {
                        self.place_topic(topic);
                    }
                }
                ConfigResource::ClientMetrics(_) | ConfigResource::Group(_) => {}
            }
        }
    }

    /// Brings a topic's partitions, settings and route up to the image.
    pub(super) fn place_topic(&self, topic: &TopicImage) {
        let image = self.cluster.image();
        let layers = ConfigLayers::new(&image, self.cluster.broker, &self.cluster.start);
        let mut config = layers.topic_config(&topic.name);
        let own = image.configs(&ConfigResource::Topic(Arc::clone(&topic.name)));
        if topic.is_internal() && !own.contains_key("retention.bytes") {
            // The broker's size limit for user topics must not delete a coordinator's state.
            config.retention_bytes = None;
        }
        let producer_expiration_ms = self.config.producer_id_expiration_ms(&image);
        let settings = LogSettings {
            config: log_config(&config, producer_expiration_ms),
            min_insync_replicas: usize::try_from(config.min_insync_replicas).unwrap_or(1),
        };
        let now = self.clock.now();
        let node = self.cluster.broker;
        let own = image.broker(node);
        let directories = own.map_or(&[][..], |own| &own.directories);
        let here = (node, directories);
        let before = self.cluster.route_by_id(topic.id);
        let transforms = self.topic_transforms(topic, before.as_deref());
        let places = match topic.view_of {
            // It has no replicas, and shows what its source's have.
            Some(source) => {
                let source = self.cluster.route_by_id(source);
                source.map_or_else(Vec::new, |source| source.places.clone())
            }
            None => {
                let held = self.with_shard(|shard| hold(shard, here, topic, &settings, now));
                self.give_up(&held.obsolete);
                self.match_paced(topic, &held.places);
                held.places
            }
        };
        self.cluster.routes.borrow_mut().insert(TopicRoute {
            id: topic.id,
            name: Rc::from(&*topic.name),
            is_internal: topic.is_internal(),
            places,
            rules: TopicRules::of(&config),
            transforms,
            produce: self.produce_chain(topic, before.as_deref()),
            view_of: topic.view_of,
            traffic: before
                .map(|before| Rc::clone(&before.traffic))
                .unwrap_or_default(),
        });
    }

    /// The transforms of a view: those that it has, if they are the same.
    fn topic_transforms(
        &self,
        topic: &TopicImage,
        before: Option<&TopicRoute>,
    ) -> Option<Rc<TopicTransforms>> {
        topic.view_of?;
        let image = self.cluster.image();
        let configs = image.configs(&ConfigResource::Topic(Arc::clone(&topic.name)));
        let text = configs.get("view.transforms").map_or("", |text| &**text);
        if let Some(known) = before.and_then(|route| route.transforms.as_ref()) {
            if known.is_of(text, &topic.modules) {
                return Some(Rc::clone(known));
            }
            self.transforms.results.borrow_mut().forget(known.share);
        }
        Some(Rc::new(self.transforms.topic(text, &topic.modules)))
    }

    /// What a topic does with records before it takes them: as before, if it is the same.
    fn produce_chain(
        &self,
        topic: &TopicImage,
        before: Option<&TopicRoute>,
    ) -> Option<ProduceChain> {
        let image = self.cluster.image();
        let configs = image.configs(&ConfigResource::Topic(Arc::clone(&topic.name)));
        let text = configs.get("produce.transforms")?.trim();
        if text.is_empty() {
            return None;
        }
        let known = before.and_then(|route| route.produce.as_ref());
        let known = known.map(|known| &known.transforms);
        let known = known.filter(|known| known.is_of(text, &topic.modules));
        Some(ProduceChain {
            transforms: known.map_or_else(
                || Rc::new(self.transforms.topic(text, &topic.modules)),
                Rc::clone,
            ),
            refused: OnRefused::of(configs),
        })
    }

    fn remove_topic(self: &Rc<Self>, topic: &TopicImage) {
        let Some(route) = self.cluster.routes.borrow_mut().remove(topic.id) else {
            return;
        };
        if let Some(transforms) = &route.transforms {
            self.transforms
                .results
                .borrow_mut()
                .forget(transforms.share);
        }
        let own = if route.is_view() {
            &[][..]
        } else {
            &route.places
        };
        let groups = own.iter().filter_map(|place| place.here());
        self.forget_tiers(groups);
        for group in own.iter().filter_map(|place| place.here()) {
            self.with_shard(|shard| shard.remove(group));
            self.lanes.forget(group);
            self.partition_removed.notify_one();
        }
        self.drop_obsolete_of(topic.id);
        self.cluster.leaders.borrow_mut().forget(topic.id);
        self.forget_topic_offsets(&topic.name, topic.id);
        self.forget_topic_shares(topic.id);
    }

    /// Waits until the image has everything before an offset of the metadata log.
    pub(super) async fn await_applied(&self, offset: Offset) {
        self.await_image(|node| node.cluster.follower.borrow().applied() >= offset)
            .await;
    }

    /// Waits until this node does what the image says.
    pub(super) async fn await_current(&self) {
        self.await_image(|node| node.cluster.follower.borrow().is_current())
            .await;
    }

    async fn await_image(&self, is_there: impl Fn(&Self) -> bool) {
        loop {
            let changed = self.cluster.image_changed.notified();
            if is_there(self) {
                return;
            }
            changed.await;
        }
    }
}

/// Views behind the topics that they show: they take their places from them.
fn sources_first<'i>(
    topics: impl Iterator<Item = &'i Arc<TopicImage>>,
) -> impl Iterator<Item = &'i Arc<TopicImage>> {
    let (views, own): (Vec<_>, Vec<_>) = topics.partition(|topic| topic.view_of.is_some());
    own.into_iter().chain(views)
}

fn log_config(config: &TopicConfig, producer_expiration_ms: u64) -> LogConfig {
    // Where nothing more is copied, what is here goes by the retention of all.
    let tiering = config.tiering.filter(|tiering| tiering.copies);
    LogConfig {
        segment_bytes: config.segment_bytes,
        segment_ms: config.segment_ms,
        segment_jitter_ms: config.segment_jitter_ms,
        index_interval_bytes: config.index_interval_bytes,
        segment_index_bytes: config.segment_index_bytes,
        retention_ms: config.retention_ms,
        retention_bytes: config.retention_bytes,
        delete_enabled: config.cleanup.delete,
        producer_expiration_ms,
        compaction: config.cleanup.compact.then_some(CompactionConfig {
            delete_retention_ms: config.delete_retention_ms,
            min_lag_ms: config.min_compaction_lag_ms,
            max_lag_ms: config.max_compaction_lag_ms,
            min_dirty_permille: permille(config.min_cleanable_dirty_ratio),
        }),
        tiering: tiering.map(|tiering| TieringConfig {
            local_retention_ms: tiering.local_retention_ms,
            local_retention_bytes: tiering.local_retention_bytes,
        }),
        ..LogConfig::default()
    }
}

/// A ratio from 0 to 1 in thousandths.
fn permille(ratio: f64) -> u32 {
    (0..=1000)
        .rfind(|&part| f64::from(part) <= ratio * 1000.0)
        .unwrap_or(0)
}
