//! Unclean leader elections, on request or by `unclean.leader.election.enable` (ADR 0036).

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;
use prost::Message;
use thalweg_cluster::message::{self, ControllerCommand, Partitions};
use thalweg_cluster::remains;
use thalweg_cluster::rollback::term_of_election;
use thalweg_cluster::unclean::{self, LogEnds, PARTITIONS_MAX, Survival};
use thalweg_metadata::MetadataImage;
use thalweg_metadata::config::ConfigLayers;
use thalweg_metadata::controller::UncleanChoice;
use thalweg_metadata::image::PartitionImage;
use thalweg_model::{BrokerId, ErrorCode, Tick, TopicPartition};
use thalweg_replica::LogEnd;
use tokio::time::sleep;

use super::Cluster;
use super::controller_requests::RequestError;
use crate::limits::{LOG_ENDS_TIMEOUT, MAINTENANCE_INTERVAL, OFFLINE_PARTITIONS_LOGGED_MAX};
use crate::peers::subjects;

pub(super) fn listen(cluster: &Rc<Cluster>) {
    let weak = Rc::downgrade(cluster);
    cluster
        .peers
        .on_request(subjects::LOG_ENDS, move |caller, request| {
            let cluster = weak.upgrade().filter(|_| caller.is_member);
            let ids = message::read::<Partitions>(request).and_then(|partitions| partitions.ids());
            let ends = cluster
                .zip(ids)
                .map(|(cluster, ids)| cluster.local_log_ends(&ids));
            std::future::ready(Bytes::from(ends.unwrap_or_default().encode_to_vec()))
        });
}

/// As the controller, elects leaders for the partitions that allow it and have had none for
/// `broker.session.timeout.ms`.
pub(super) async fn unclean_election_loop(cluster: Rc<Cluster>) {
    let mut since = BTreeMap::<TopicPartition, Tick>::new();
    loop {
        sleep(MAINTENANCE_INTERVAL).await;
        let now = cluster.clock.tick();
        let offline = cluster.offline_and_allowed().into_iter();
        since = offline
            .map(|id| (id, since.get(&id).copied().unwrap_or(now)))
            .collect();
        let timeout = cluster.config.broker_session_timeout();
        let due = since.extract_if(.., |_, since| since.after(timeout) <= now);
        let due: Vec<_> = due.map(|(partition, _)| partition).collect();
        if let Err(error) = cluster.elect_unclean_as_controller(&due).await {
            tracing::warn!(%error, "unclean leader election failed; retrying");
        }
    }
}

fn silent(node: BrokerId) -> RequestError {
    RequestError::Unknown(format!("node {node} did not report its replicas"))
}

/// Whether all voters that have responded are damaged, so that none is a source for the others.
fn is_beyond_repair(partition: &PartitionImage, ends: &[(BrokerId, Option<LogEnd>)]) -> bool {
    let is_voter =
        |end: &&LogEnd| end.votes() && partition.replicas.iter().any(|it| it.id == end.replica);
    let mut voters = ends
        .iter()
        .filter_map(|(_, end)| end.as_ref())
        .filter(is_voter)
        .peekable();
    voters.peek().is_some() && voters.all(|end| end.is_corrupt)
}

impl Cluster {
    /// Those of the partitions whose leaders have found damage in their files.
    pub(crate) async fn with_damaged_leader(
        &self,
        partitions: BTreeSet<TopicPartition>,
    ) -> BTreeSet<TopicPartition> {
        let mut led = BTreeMap::<_, Vec<_>>::new();
        for id in partitions {
            if let Some(leader) = self.leadership(id).filter(|it| self.is_live(it.broker)) {
                led.entry(leader.broker).or_default().push(id);
            }
        }

        let mut damaged = BTreeSet::new();
        for (node, ids) in led {
            for chunk in ids.chunks(PARTITIONS_MAX) {
                let ends = self.fetch_log_ends(node, chunk).await.unwrap_or_default();
                let is_corrupt = |&at: &usize| ends.get(at).is_some_and(|end| end.is_corrupt);
                damaged.extend((0..chunk.len()).filter(is_corrupt).map(|at| chunk[at]));
            }
        }
        damaged
    }

    /// Requests unclean elections for those of the partitions that have no leader, and waits for
    /// the new leaders.
    pub(crate) async fn elect_unclean(
        self: &Rc<Self>,
        partitions: &[TopicPartition],
    ) -> Result<(), RequestError> {
        for chunk in partitions.chunks(PARTITIONS_MAX) {
            self.request_controller(ControllerCommand::ElectUnclean(Partitions::of(chunk)))
                .await?;
        }
        let image = self.image();
        let is_possible = |&id: &TopicPartition| {
            let partition = image.partition(id);
            partition.is_some_and(|partition| {
                partition.unclean.is_some_and(|elected| elected.is_pending)
                    || partition.brokers().any(|broker| self.is_live(broker))
            })
        };
        let possible: Vec<_> = partitions.iter().copied().filter(is_possible).collect();
        self.await_leaders(&possible).await;
        Ok(())
    }

    fn offline_and_allowed(&self) -> Vec<TopicPartition> {
        let (image, mut offline) = (self.image(), Vec::new());
        let layers = ConfigLayers::new(&image, self.broker, &self.static_configs);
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
            let mut leaderless = partitions
                .filter(|&id| !self.has_live_leader(id))
                .peekable();
            if leaderless.peek().is_some()
                && layers.topic_config(&topic.name).unclean_leader_election
            {
                offline.extend(leaderless);
            }
        }

        offline
    }

    /// Runs the elections on the controller. Partitions that have a leader or a quorum are skipped,
    /// unless all their voters are damaged.
    pub(super) async fn elect_unclean_as_controller(
        self: &Rc<Self>,
        partitions: &[TopicPartition],
    ) -> Result<(), RequestError> {
        let mut obstacles = BTreeSet::new();
        for chunk in partitions.chunks(PARTITIONS_MAX) {
            let image = self.image();
            let known = chunk.iter().filter_map(|&id| image.partition(id));
            let brokers: BTreeSet<_> = known.flat_map(|partition| partition.brokers()).collect();
            let mut responses = Vec::new();
            for broker in brokers.into_iter().filter(|&broker| self.is_live(broker)) {
                // A live broker may have the best replica, so nothing is decided without it.
                let ends = self
                    .fetch_log_ends(broker, chunk)
                    .await
                    .ok_or_else(|| silent(broker))?;
                responses.push((broker, ends));
            }

            let mut choices = Vec::new();
            for chosen in self.choose_leaders(&image, chunk, &responses).await? {
                match chosen {
                    Ok(choice) => choices.push(choice),
                    Err(reason) => obstacles.extend([reason]),
                }
            }
            let term_after = |known| term_of_election(known, self.clock.now().wall);
            let elected = self
                .command(|controller| controller.elect_unclean(&choices, &term_after))
                .await;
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

        if obstacles.is_empty() {
            return Ok(());
        }
        let listed = obstacles.into_iter().take(OFFLINE_PARTITIONS_LOGGED_MAX);
        Err(RequestError::Refused {
            code: ErrorCode::EligibleLeadersNotAvailable,
            reason: Vec::from_iter(listed).join(". "),
        })
    }

    /// Chooses a leader for each partition that has no quorum, or says why it cannot do so yet.
    async fn choose_leaders(
        self: &Rc<Self>,
        image: &MetadataImage,
        partitions: &[TopicPartition],
        responses: &[(BrokerId, LogEnds)],
    ) -> Result<Vec<Result<UncleanChoice, String>>, RequestError> {
        let lacking = partitions.iter().zip(0..).filter_map(|(&id, position)| {
            let ends = responses
                .iter()
                .map(|(broker, ends)| (*broker, ends.get(position)));
            let (partition, mut ends) = (image.partition(id)?, ends.collect::<Vec<_>>());
            if is_beyond_repair(partition, &ends) {
                // None of them may lead with its log.
                for end in ends.iter_mut().filter_map(|(_, end)| end.as_mut()) {
                    end.voters.clear();
                }
            }
            let (_, survival) = unclean::choose((id, partition), &ends)?;
            (survival != Survival::Quorum).then_some((id, (partition, ends, Vec::new())))
        });
        let mut lacking: BTreeMap<_, _> = lacking.collect();

        for &(node, _) in responses.iter().filter(|(_, ends)| !ends.is_empty()) {
            let own = lacking
                .iter_mut()
                .filter(|(_, (partition, ..))| partition.brokers().any(|broker| broker == node));
            let (ids, collected): (Vec<_>, Vec<_>) =
                own.map(|(&id, (.., reports))| (id, reports)).unzip();
            let reports = self
                .fetch_remains(node, &ids)
                .await
                .ok_or_else(|| silent(node))?;
            for (reports, report) in collected.into_iter().zip(reports) {
                reports.push((node, report));
            }
        }

        lacking.retain(|&id, (partition, ends, _)| {
            !self.has_live_leader(id) || is_beyond_repair(partition, ends)
        });
        let chosen = lacking
            .into_iter()
            .filter_map(|(id, (partition, ends, reports))| {
                if let Some((node, report)) = reports
                    .iter()
                    .find(|(_, report)| !report.obstacle.is_empty())
                {
                    return Some(Err(format!("node {node} {}", report.obstacle)));
                }
                let (choice, survival) = remains::choose((id, partition), &ends, &reports)?;
                if survival == Survival::Quorum {
                    return None;
                }
                let unread = partition.replicas.iter().find(|replica| {
                    ends.contains(&(replica.broker, None))
                        && !image.is_lost(replica)
                        && reports.iter().all(|(node, _)| *node != replica.broker)
                });
                Some(match unread.filter(|_| survival == Survival::Nothing) {
                    Some(replica) => Err(format!(
                        "node {} has not reported what is left of its replica: repeat the election",
                        replica.broker
                    )),
                    None => Ok(choice),
                })
            });
        Ok(chosen.collect())
    }

    fn local_log_ends(&self, partitions: &[TopicPartition]) -> LogEnds {
        self.partitions
            .with_shard(|shard| LogEnds::of(shard, partitions))
    }

    /// A node's log ends for these partitions, or `None` if it does not respond.
    pub(super) async fn fetch_log_ends(
        &self,
        node: BrokerId,
        partitions: &[TopicPartition],
    ) -> Option<LogEnds> {
        if node == self.broker {
            return Some(self.local_log_ends(partitions));
        }
        let request = Partitions::of(partitions).encode_to_vec().into();
        message::read(
            self.peers
                .request(node, subjects::LOG_ENDS, request, LOG_ENDS_TIMEOUT)
                .await
                .ok()?,
        )
    }
}
