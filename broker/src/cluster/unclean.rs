//! Unclean leader elections, on request or by `unclean.leader.election.enable` (ADR 0036).

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;
use prost::Message;
use thalweg_cluster::message::{self, Ask, Partitions};
use thalweg_cluster::unclean::{self, LogEnds, PARTITIONS_MAX, Survival};
use thalweg_metadata::config::ConfigLayers;
use thalweg_model::{BrokerId, ErrorCode, Tick, TopicPartition};
use tokio::time::sleep;

use super::Cluster;
use super::ask::RequestError;
use crate::limits::{LOG_ENDS_TIMEOUT, UPKEEP_EVERY};
use crate::peers::Subject;

/// Asks how complete a node's replicas are: [`Partitions`], and [`LogEnds`].
const LOG_ENDS: Subject = Subject(13);

pub(super) fn listen(cluster: &Rc<Cluster>) {
    let weak = Rc::downgrade(cluster);
    cluster.peers.on_request(LOG_ENDS, move |caller, request| {
        let cluster = weak.upgrade().filter(|_| caller.is_member);
        let ids = message::read::<Partitions>(request).and_then(|asked| asked.ids());
        let ends = cluster
            .zip(ids)
            .map(|(cluster, ids)| cluster.own_ends(&ids));
        std::future::ready(Bytes::from(ends.unwrap_or_default().encode_to_vec()))
    });
}

/// As the controller, elects leaders for the partitions that allow it and have had none for `broker.session.timeout.ms`.
pub(super) async fn keep_electing(cluster: Rc<Cluster>) {
    let mut since = BTreeMap::<TopicPartition, Tick>::new();
    loop {
        sleep(UPKEEP_EVERY).await;
        let now = cluster.clock.tick();
        let offline = cluster.offline_and_allowed().into_iter();
        since = offline
            .map(|of| (of, since.get(&of).copied().unwrap_or(now)))
            .collect();
        let timeout = cluster.config.broker_session_timeout();
        let due = since.extract_if(.., |_, since| since.after(timeout) <= now);
        let due: Vec<_> = due.map(|(partition, _)| partition).collect();
        if let Err(error) = cluster.elect_unclean_here(&due).await {
            tracing::warn!(%error, "unclean leader election failed; retrying");
        }
    }
}

impl Cluster {
    /// Has the controller elect leaders for those of the partitions that have none, and waits for them.
    pub(crate) async fn elect_unclean(
        self: &Rc<Self>,
        partitions: &[TopicPartition],
    ) -> Result<(), RequestError> {
        for some in partitions.chunks(PARTITIONS_MAX) {
            self.ask_controller(Ask::ElectUnclean(Partitions::of(some)))
                .await?;
        }
        let image = self.image();
        let is_possible = |&of: &TopicPartition| {
            let partition = image.partition(of);
            partition.is_some_and(|of| {
                of.unclean.is_some_and(|elected| elected.is_pending)
                    || of.brokers().any(|broker| self.is_live(broker))
            })
        };
        let possible: Vec<_> = partitions.iter().copied().filter(is_possible).collect();
        self.await_led(&possible).await;
        Ok(())
    }

    fn offline_and_allowed(&self) -> Vec<TopicPartition> {
        let (image, mut offline) = (self.image(), Vec::new());
        let layers = ConfigLayers::new(&image, self.broker, &self.start);
        let key = "unclean.leader.election.enable";
        let is_set = |resource| image.configs(resource).contains_key(key);
        if !self.is_controller() || !layers.broker_flag(key) && !image.configured().any(is_set) {
            return offline;
        }
        for topic in image.topics().filter(|topic| topic.view_of.is_none()) {
            let partitions = topic.indexed().map(|(partition, _)| TopicPartition {
                topic: topic.id,
                partition,
            });
            let mut leaderless = partitions.filter(|&of| !self.is_led(of)).peekable();
            if leaderless.peek().is_some()
                && layers.topic_config(&topic.name).unclean_leader_election
            {
                offline.extend(leaderless);
            }
        }
        offline
    }

    /// As the controller. Partitions that have a leader or a quorum are left alone.
    pub(super) async fn elect_unclean_here(
        self: &Rc<Self>,
        partitions: &[TopicPartition],
    ) -> Result<(), RequestError> {
        for some in partitions.chunks(PARTITIONS_MAX) {
            let image = self.image();
            if !self.supports_new_records() {
                return Err(RequestError::Refused {
                    code: ErrorCode::EligibleLeadersNotAvailable,
                    why: "unclean election needs all nodes upgraded".to_owned(),
                });
            }
            let known = some.iter().filter_map(|&of| image.partition(of));
            let brokers: BTreeSet<_> = known.flat_map(|of| of.brokers()).collect();
            let mut responses = Vec::new();
            for broker in brokers.into_iter().filter(|&broker| self.is_live(broker)) {
                // A live broker may have the best replica, so nothing is decided without it.
                let ends = self.ends_of(broker, some).await.ok_or_else(|| {
                    RequestError::Unknown(format!("node {broker} did not report its replicas"))
                })?;
                responses.push((broker, ends));
            }
            let unique: BTreeMap<_, _> = some.iter().copied().zip(0..).collect();
            let chosen = unique.into_iter().filter_map(|(id, position)| {
                let ends = responses
                    .iter()
                    .map(|(broker, ends)| (*broker, ends.get(position)));
                let partition = image.partition(id)?;
                let (choice, survival) =
                    unclean::choose((id, partition), &ends.collect::<Vec<_>>())?;
                (survival != Survival::Quorum && !self.is_led(id)).then_some(choice)
            });
            let choices: Vec<_> = chosen.collect();
            let elected = self.command(|of| of.elect_unclean(&choices)).await;
            match elected.map_err(|error| RequestError::Unknown(error.to_string()))? {
                0 => {}
                count => {
                    self.metrics.quorum.unclean_elections.add_len(count);
                    tracing::warn!(
                        "unclean leader election for {count} partitions: acknowledged records may be lost"
                    );
                }
            }
        }
        Ok(())
    }

    fn own_ends(&self, partitions: &[TopicPartition]) -> LogEnds {
        self.partitions
            .with_shard(|shard| LogEnds::of(shard, partitions))
    }

    /// What a node has of these partitions; none if it does not respond.
    pub(super) async fn ends_of(
        &self,
        node: BrokerId,
        partitions: &[TopicPartition],
    ) -> Option<LogEnds> {
        if node == self.broker {
            return Some(self.own_ends(partitions));
        }
        let request = Partitions::of(partitions).encode_to_vec().into();
        message::read(
            self.peers
                .request(node, LOG_ENDS, request, LOG_ENDS_TIMEOUT)
                .await
                .ok()?,
        )
    }
}
