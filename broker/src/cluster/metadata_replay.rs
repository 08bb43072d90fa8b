//! Replays the metadata log into the image, and reconciles this node's replicas and routes with it.

use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use thalweg_cluster::local_replicas::{LogSettings, Slice, drop_removed, reconcile_slice};
use thalweg_cluster::{FollowError, MetadataEvent, controller, metadata_log};
use thalweg_link::edge::budget;
use thalweg_log::{CompactionConfig, GroupId, LogConfig, TieringConfig};
use thalweg_metadata::MetadataChanges;
use thalweg_metadata::config::{ConfigLayers, ConfigResource, TopicConfig};
use thalweg_metadata::image::TopicImage;
use thalweg_metadata::start::WhenFull;
use thalweg_model::{Offset, Tick, Uuid};
use thalweg_replica::{CacheLimits, Isolation};

use super::{Cluster, TopicRoute, TopicRules};
use crate::limits::{MAINTENANCE_INTERVAL, REPLICAS_PER_STEP, TOPICS_PER_STEP};
use crate::partition::wait::WaitCondition;

/// A deadline that never expires.
const NEVER: Tick = Tick(u64::MAX >> 16);

/// Keeps the image up to date with the metadata log.
pub(super) async fn replay_loop(cluster: Rc<Cluster>, group: GroupId) {
    loop {
        cluster.replay_metadata();
        if cluster.follower.borrow().is_interrupted() {
            tokio::time::sleep(MAINTENANCE_INTERVAL).await;
        } else {
            cluster.await_partition_change(group).await;
        }
    }
}

impl Cluster {
    /// Waits until a partition's high watermark advances or its leader changes.
    async fn await_partition_change(&self, group: GroupId) {
        let awaited = WaitCondition {
            groups: vec![group],
            bytes: 1,
            isolation: Isolation::Uncommitted,
            deadline: NEVER,
        };
        if !self.partitions.wait_for_more(awaited).await {
            // Too many fetches wait: poll instead.
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    }

    /// Replays the committed metadata records and applies their changes to this node.
    pub(crate) fn replay_metadata(self: &Rc<Self>) {
        let Some(group) = self.metadata_group() else {
            return;
        };

        let replayed = {
            let mut follower = self.follower.borrow_mut();
            self.partitions
                .with_shard(|shard| follower.follow(shard, group))
        };

        match replayed {
            Ok(events) if events.is_empty() => {
                // A voter has to know the voter set even before its image is current.
                if !self.follower.borrow().is_current() {
                    self.reconcile_quorum();
                    self.reconcile_peers();
                }
            }
            Ok(events) => {
                let mut replicas_left = self.replicas_per_step();
                let mut reconciled = BTreeSet::new();
                for event in events {
                    match event {
                        MetadataEvent::Current { removed } => self.reconcile_all(&removed),
                        MetadataEvent::Changed(mut changes) => {
                            // Each event has the newest state of its topics, so once is enough.
                            // A view copies its source's route, which a later event may change.
                            (changes.topics_changed)
                                .retain(|it| it.view_of.is_some() || reconciled.insert(it.id));
                            self.apply(&changes, &mut replicas_left);
                        }
                    }
                }
                self.stop_if_removed();
                self.image_changed.notify_waiters();
                self.partitions.schedule_flush();
            }
            Err(error) => self.on_metadata_damaged(&error),
        }
    }

    /// How many replicas one step may create or remove. The recovery of a starting node needs all
    /// of them at once.
    fn replicas_per_step(&self) -> usize {
        if self.lifecycle.phase().is_starting() {
            usize::MAX
        } else {
            REPLICAS_PER_STEP
        }
    }

    /// Stops this node if it was removed from the cluster.
    fn stop_if_removed(&self) {
        let node = self.broker;
        let image = self.image();
        if controller::has_left(&image, node) {
            self.lifecycle.fail(&controller::removed_message(node));
        }
    }

    fn on_metadata_damaged(&self, error: &FollowError) {
        tracing::error!(%error, "cannot replay the metadata log");
        let has_other_voters = self
            .metadata_end()
            .is_some_and(|own| own.voters != [own.replica]);
        if matches!(error, FollowError::Read(_)) && has_other_voters && !self.has_rejoined.get() {
            self.rejoin("this node's metadata log is damaged");
        }
        self.lifecycle.fail(&error.to_string());
    }

    /// Reconciles all local replicas with the image. Called once the image includes this node's
    /// registration.
    fn reconcile_all(self: &Rc<Self>, removed: &BTreeSet<Uuid>) {
        let image = self.image();
        let deleted = self.partitions.with_shard(|shard| {
            let all = shard.partitions();
            let deleted = all.filter(|(_, spec)| removed.contains(&spec.topic));
            deleted.map(|(group, _)| group).collect::<Vec<_>>()
        });
        self.call_hook(|hooks| hooks.removing_replicas(&deleted));
        let unknown = self
            .partitions
            .with_shard(|shard| drop_removed(shard, &image, removed));
        for partition in unknown {
            tracing::warn!(
                %partition,
                "found a replica of a topic that is not in the cluster metadata; keeping its data"
            );
        }

        self.reconcile_quorum();
        self.reconcile_peers();
        self.check_clock();
        self.reconcile_throttle_rate();
        for topic in sources_first(image.topics()) {
            self.reconcile_topic(topic);
        }

        if self.has_rejoined.get() {
            // The recovered metadata may be older than these replicas.
            for group in self.obsolete.borrow().groups() {
                self.partitions.with_shard(|shard| shard.preserve(group));
            }
        }
    }

    /// Passes the members of the metadata quorum to the shard.
    fn reconcile_quorum(&self) {
        if let Some(group) = self.metadata_group() {
            let image = self.image();
            self.partitions
                .with_shard(|shard| metadata_log::apply_quorum(shard, group, image.quorum()));
            self.partitions.reschedule_timer();
        }
    }

    /// Applies one change of the image to the shard, the routes and the coordinators. It creates
    /// or removes up to `replicas_left` replicas, and leaves the others to the backlog.
    fn apply(self: &Rc<Self>, changes: &MetadataChanges, replicas_left: &mut usize) {
        if changes.quorum {
            self.reconcile_quorum();
        }
        if changes.quorum || !changes.brokers.is_empty() {
            self.reconcile_peers();
        }

        let removed = changes.topics_removed.iter().map(|topic| &**topic);
        let removed = removed.filter(|topic| self.remove_topic(topic, replicas_left));
        let removed: Vec<_> = removed.collect();
        if !removed.is_empty() {
            self.call_hook(|hooks| hooks.topics_removed(&removed));
        }
        let touched = changes.topics_created.iter().chain(&changes.topics_changed);
        for topic in sources_first(touched) {
            self.reconcile_within(topic, replicas_left);
        }

        let image = self.image();
        let mut reconfigured = Vec::new();
        for resource in &changes.configs {
            match resource {
                ConfigResource::Topic(name) => reconfigured.extend(image.topic(name)),
                ConfigResource::Broker(id) if *id != self.broker => {}
                ConfigResource::Broker(_) | ConfigResource::AllBrokers => {
                    self.reconcile_throttle_rate();
                    reconfigured = image.topics().collect();
                }
                ConfigResource::ClientMetrics(_) | ConfigResource::Group(_) => {}
            }
        }

        let mut reconfigured = sources_first(reconfigured.into_iter());
        for topic in reconfigured.by_ref().take(TOPICS_PER_STEP) {
            self.reconcile_within(topic, replicas_left);
        }
        for topic in reconfigured {
            self.backlog.reconcile_later(topic.id, 0);
        }
    }

    /// Reconciles a topic's local replicas, settings and route with the image.
    pub(super) fn reconcile_topic(&self, topic: &TopicImage) {
        let mut unlimited = usize::MAX;
        self.reconcile_within(topic, &mut unlimited);
    }

    /// The same, but leaves new replicas beyond `replicas_left` to the backlog.
    fn reconcile_within(&self, topic: &TopicImage, replicas_left: &mut usize) {
        let mut slice = Slice::new(0..topic.partitions.len(), *replicas_left);
        self.reconcile_slice(topic, &mut slice);
        *replicas_left = slice.creations_left;
        if let Some(first) = slice.first_deferred {
            self.backlog.reconcile_later(topic.id, first);
        }
    }

    /// The same for some partitions. The others keep their locations.
    pub(super) fn reconcile_slice(&self, topic: &TopicImage, slice: &mut Slice) {
        let image = self.image();
        let layers = ConfigLayers::new(&image, self.broker, &self.static_configs);
        let mut config = layers.topic_config(&topic.name);
        let own = image.configs(&ConfigResource::Topic(Arc::clone(&topic.name)));
        if topic.is_internal() && !own.contains_key("retention.bytes") {
            // The broker's size limit for user topics must not delete a coordinator's state.
            config.retention_bytes = None;
        }

        let mirror = image.mirror(topic.id).cloned();
        if mirror.is_some() {
            // It follows the source's log start instead.
            (config.retention_ms, config.retention_bytes) = (None, None);
        }

        let producer_expiration_ms = self.config.producer_id_expiration_ms(&image);
        let mut settings = LogSettings {
            config: log_config(&config, producer_expiration_ms),
            min_insync_replicas: usize::try_from(config.min_insync_replicas).unwrap_or(1),
        };
        let forwarding = self.config.forwarding(&image, topic);
        if let Some(edge) = forwarding {
            let segment_bytes_max = budget::segment_bytes(edge.budget_bytes);
            settings.config.segment_bytes = segment_bytes_max.min(config.segment_bytes);
        }
        // An edge node deletes what the core has acknowledged, and a link reports it as copied.
        let is_copy = mirror.is_some() || image.edge_binding(topic.id).is_some();
        let cache_limits = CacheLimits::of(config.flush_ms, config.flush_messages)
            .filter(|_| layers.caches_writes(&topic.name) && !is_copy);
        let now = self.clock.now();

        let node = self.broker;
        let own = image.broker(node);
        let directories = own.map_or(&[][..], |own| &own.directories);
        let local_node = (node, directories);
        let previous = self.route_by_id(topic.id);
        self.call_hook(|hooks| hooks.topic_updated(topic));
        let locations = match topic.view_of {
            // A view has no replicas of its own and reads those of its source.
            Some(source) => {
                let source = self.route_by_id(source);
                source.map_or_else(Vec::new, |source| source.locations.clone())
            }
            None => {
                let held = self.partitions.with_shard(|shard| {
                    reconcile_slice(shard, local_node, topic, slice, &settings, now)
                });
                for group in held
                    .places
                    .iter()
                    .filter_map(|location| location.local_group())
                {
                    self.partitions.with_shard(|shard| {
                        shard.set_hold(group, forwarding.is_some());
                        shard.set_write_caching(group, cache_limits);
                    });
                }
                self.mark_obsolete(&held.obsolete);
                let Range { start, end } = slice.partitions;
                self.reconcile_throttled_replicas(topic, start, &held.places);
                self.partitions.reschedule_timer();
                let old = previous.iter().flat_map(|route| &route.locations).copied();
                let before = old.clone().take(start);
                before.chain(held.places).chain(old.skip(end)).collect()
            }
        };

        self.routes.borrow_mut().insert(TopicRoute {
            id: topic.id,
            name: Rc::from(&*topic.name),
            is_internal: topic.is_internal(),
            locations,
            rules: TopicRules::from_config(&config),
            view_of: topic.view_of,
            mirror,
            edge: image.edge_binding(topic.id).cloned(),
            forwarded: forwarding.map(|edge| {
                if config.cleanup.delete {
                    edge.when_full
                } else {
                    WhenFull::Refuse
                }
            }),
            traffic: previous
                .map(|previous| Rc::clone(&previous.traffic))
                .unwrap_or_default(),
            last_definition: Default::default(),
        });
    }

    /// Returns whether the topic had a route.
    fn remove_topic(self: &Rc<Self>, topic: &TopicImage, replicas_left: &mut usize) -> bool {
        let Some(route) = self.routes.borrow_mut().remove(topic.id) else {
            return false;
        };
        let own = if route.is_view() {
            &[][..]
        } else {
            &route.locations
        };
        let groups: Vec<_> = own
            .iter()
            .filter_map(|location| location.local_group())
            .collect();
        let (later, at_once) = groups.split_at(groups.len().saturating_sub(*replicas_left));
        *replicas_left -= at_once.len();
        self.remove_replicas(at_once);
        self.backlog.remove_later(later);
        self.drop_obsolete_of(topic.id);
        self.leaders.borrow_mut().forget(topic.id);
        true
    }

    /// Waits until the image has everything before an offset of the metadata log.
    pub(super) async fn await_applied(&self, offset: Offset) {
        self.await_image(|cluster| cluster.follower.borrow().applied() >= offset)
            .await;
    }

    /// Waits until the image is current and the local replicas are reconciled with it.
    pub(super) async fn await_current(&self) {
        self.await_image(|cluster| cluster.follower.borrow().is_current())
            .await;
    }

    async fn await_image(&self, is_ready: impl Fn(&Self) -> bool) {
        loop {
            let changed = self.image_changed.notified();
            if is_ready(self) {
                return;
            }
            changed.await;
        }
    }
}

/// Orders views after other topics, because a view copies its source's partition locations.
fn sources_first<'i>(
    topics: impl Iterator<Item = &'i Arc<TopicImage>>,
) -> impl Iterator<Item = &'i Arc<TopicImage>> {
    let (views, own): (Vec<_>, Vec<_>) = topics.partition(|topic| topic.view_of.is_some());
    own.into_iter().chain(views)
}

fn log_config(config: &TopicConfig, producer_expiration_ms: u64) -> LogConfig {
    // When uploads are disabled, local data follows the topic's overall retention.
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
