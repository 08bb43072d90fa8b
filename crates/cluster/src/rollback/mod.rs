//! A node that was rolled back does not vote until it has caught up (ADR 0047).
//!
//! A disk snapshot of a running node looks like a crash, so every start holds all replicas. Each is
//! released when the other voters have reported their log ends (`survey`), which is safe whatever
//! the disk has lost. If some are absent, it is released only if the other nodes' records of this
//! one show no rollback, and could have shown one (`history`), or if an operator has given them up
//! (`give_up`). Should that have been wrong, the absent node keeps its records (`bypass`). A replica
//! that has lost its write cache needs the reports of the nodes with which it has used it (`caching`).

mod bypass;
mod caching;
mod give_up;
mod history;
mod hold;
mod survey;
mod terms;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use prost::Message;
use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_model::defect::{self, Defect};
use thalweg_model::{BrokerId, LogIndex, Now, Term, Tick, Timestamp, TopicPartition, Uuid};
use thalweg_replica::{DamagedReplica, DiskProblem, Shard};

use self::caching::CachePermits;
pub use self::history::StoredHistory;
use self::history::{History, Position, Sighting};
pub use self::hold::HoldCause;
use self::survey::{Response, Responses, Survey};
pub use self::terms::{term_after_restore, term_of_clock, term_of_election};
use crate::Follower;
use crate::local_replicas::awaits_successor;
use crate::metadata_log::METADATA_PARTITION;
use crate::unclean::{LogEnds, PARTITIONS_MAX};

/// How often a node sends its [`Status`], and the longest time between two calls of [`Guard::act`].
pub const STATUS_INTERVAL_MS: u64 = 100;

/// The time after a start in which running nodes are expected to connect.
const CONNECT_MS: u64 = 600;

/// The same for nodes that a reverted disk does not know of, which dial this one about once a second.
const DIALLED_MS: u64 = 1_200;

/// How long a running node has to send its status. One that responds may be unable to dial this one.
const STATUS_TIMEOUT_MS: u64 = 1_500;

/// A node that sends heartbeats and does not respond for this long after the start is absent.
const RESPONSE_TIMEOUT_MS: u64 = 10_000;

/// A silent node is a contact for this long, so that a power loss counts as one event on all nodes.
const CONTACT_MS: u64 = 3_000;

/// The intervals for repeating a request before and after it has a response.
const RETRY_MS: u64 = 50;
const REFRESH_MS: u64 = 1_000;

/// How often the history is saved while other nodes only write more blocks.
const SAVE_INTERVAL_MS: u64 = 2_000;

/// Sent to every other node with the heartbeats. A node of 0.6.0 sends the tag 7, which is ignored.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Status {
    /// The sender's position. It overwrites the receiver's sighting, so it is omitted until the
    /// sender has stored what that sighting showed.
    #[prost(message, optional, tag = "1")]
    position: Option<Position>,
    /// The sender's last sighting of the receiver.
    #[prost(message, optional, tag = "2")]
    sighting: Option<Sighting>,
    /// 0 for a healthy disk, or the 1-based index in [`DISK_PROBLEMS`].
    #[prost(uint32, tag = "3")]
    disk_problem: u32,
    /// The sender does not accept clients yet.
    #[prost(bool, tag = "4")]
    pub is_starting: bool,
    /// The nodes that the sender has given up.
    #[prost(int32, repeated, tag = "5")]
    given_up: Vec<i32>,
    /// The sender knows that it was given up.
    #[prost(bool, required, tag = "6")]
    was_given_up: bool,
    /// Present if the sender has voted without the receiver, and true once it is proven that the
    /// sender was rolled back.
    #[prost(bool, optional, tag = "8")]
    bypass: Option<bool>,
    /// The sender has stored such a proof.
    #[prost(bool, required, tag = "9")]
    keeps_conflicts: bool,
    /// Always true. Without it, a node of release 0.6.0 stops caching writes.
    #[prost(bool, tag = "10")]
    can_cache_writes: bool,
    /// See [`Shard::is_crowded`].
    #[prost(bool, tag = "11")]
    is_crowded: bool,
}

const DISK_PROBLEMS: [DiskProblem; 3] =
    [DiskProblem::Full, DiskProblem::Failing, DiskProblem::Slow];

/// The I/O that the caller must perform.
#[derive(Debug, Default)]
pub struct Actions {
    /// Request the [`LogEnds`] of these partitions from these nodes, and pass them to
    /// [`Guard::on_log_ends`].
    pub requests: Vec<(BrokerId, Vec<TopicPartition>)>,
    /// Store these bytes durably as the node's history, and then call [`Guard::saved`].
    pub save: Option<Vec<u8>>,
}

/// The replicas that cannot vote yet, because their node was or may have been rolled back.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Waiting {
    /// How many there are.
    pub replicas: usize,
    /// Whether a rollback is proven.
    pub is_rolled_back: bool,
    /// The nodes that they wait for, which may have the only copy of committed records.
    pub nodes: BTreeSet<BrokerId>,
}

impl fmt::Display for Waiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = if self.is_rolled_back {
            "was"
        } else {
            "may have been"
        };
        let nodes: Vec<_> = self.nodes.iter().map(|id| format!("node {id}")).collect();
        write!(
            f,
            "{verb} restored from an old copy, and {} of its replicas do not vote until they have \
             caught up. Committed records may exist only on {}: do not wipe that data",
            self.replicas,
            nodes.join(", ")
        )
    }
}

/// Holds a node's replicas after its start, and is a witness for the other nodes.
#[derive(Debug)]
pub struct Guard {
    node: BrokerId,
    started: Tick,
    history: History,
    /// The disk may have been reverted, and has yet to be compared with the node's last
    /// registration.
    may_be_reverted: bool,
    /// The history as it was last handed out for saving, and when.
    saving: Option<(History, Tick)>,
    is_saving: bool,
    /// The witnesses whose reports are in the history being saved, and in the durable one.
    saving_witnesses: BTreeSet<BrokerId>,
    saved_witnesses: BTreeSet<BrokerId>,
    /// When each node's last status came.
    last_status: BTreeMap<BrokerId, Tick>,
    /// Since when nodes have sent heartbeats without a status.
    unreported: BTreeMap<BrokerId, Tick>,
    /// The replica of the metadata log that was on the disk. Any other one has a new id.
    stored_metadata: Option<GroupId>,
    responses: BTreeMap<TopicPartition, Responses>,
    last_request: BTreeMap<BrokerId, Tick>,
    /// Since when each running node has owed a response.
    owes_response: BTreeMap<BrokerId, Tick>,
    /// Replicas that were released without a complete survey.
    trusted: BTreeSet<GroupId>,
    /// See [`Self::skip_terms`].
    skipped_terms: u64,
    /// Sole voters that were released in their stored terms.
    released_alone: BTreeSet<GroupId>,
    /// Whether every witness has crashed too; `None` before the first one reports.
    have_witnesses_crashed: Option<bool>,
    /// Until then, this node remembers that it was given up or bypassed, even if it holds no
    /// replicas.
    return_ends: Tick,
    waiting: Waiting,
    /// The metadata is current, and no replica is held or behind.
    is_settled: bool,
    /// This is the first run since a recovery that gave up nodes.
    follows_recovery: bool,
    /// When each node first responded.
    responders: BTreeMap<BrokerId, Tick>,
    /// When nodes last said that they have voted without this one, and await its report.
    bypassed_by: BTreeMap<BrokerId, Tick>,
    /// See [`Self::follow_clock`].
    follows_clock: bool,
    /// An earlier start was cold, and ended before its replicas had caught up. A witness that has
    /// kept running may have seen no more than that start.
    follows_cold_start: bool,
    /// The time of the last [`Self::act`].
    latest: Now,
    cache_permits: CachePermits,
    /// A replica waits for a node because this one has lost its write cache.
    awaits_cached: bool,
    /// A replica waits that was damaged when this node started from a restored disk.
    awaits_restored: bool,
    /// A replica waits because a replica that is no running voter has reported a longer log.
    awaits_longer_log: bool,
    /// The node of a learner with such a log.
    learner_ahead: Option<BrokerId>,
}

impl Guard {
    /// Holds the replicas of a shard that was just opened, and has received no message yet.
    pub fn start<D: Disk>(
        shard: &mut Shard<D>,
        (node, directory, incarnation): (BrokerId, Uuid, Uuid),
        stored: Option<&StoredHistory>,
        now: Tick,
    ) -> Self {
        if !defect::is_on(Defect::RestoredReplicaVotes) {
            shard.hold_replicas();
        }

        let mut history = History::start(stored, directory, incarnation, shard.durable_block());
        let may_be_reverted = stored.is_some_and(StoredHistory::may_be_reverted);
        // Nothing syncs the cached entries of a replica that is not open.
        let may_be_lost = may_be_reverted || shard.is_cache_unreadable();
        history.check_cache(|group| may_be_lost || shard.partition_of(group).is_none());
        let follows_cold_start = history.is_cold_start;
        history.is_cold_start |= stored.is_some_and(|item| !item.has_stayed_mounted);
        Self {
            node,
            started: now,
            history,
            may_be_reverted,
            saving: None,
            is_saving: false,
            saving_witnesses: BTreeSet::new(),
            saved_witnesses: BTreeSet::new(),
            last_status: BTreeMap::new(),
            unreported: BTreeMap::new(),
            stored_metadata: shard
                .local_replica(METADATA_PARTITION)
                .map(|(group, _)| group),
            responses: BTreeMap::new(),
            last_request: BTreeMap::new(),
            owes_response: BTreeMap::new(),
            trusted: BTreeSet::new(),
            skipped_terms: 0,
            released_alone: BTreeSet::new(),
            have_witnesses_crashed: None,
            return_ends: now.after_ms(RESPONSE_TIMEOUT_MS),
            waiting: Waiting::default(),
            is_settled: false,
            follows_recovery: false,
            responders: BTreeMap::new(),
            bypassed_by: BTreeMap::new(),
            follows_clock: false,
            follows_cold_start,
            latest: Now {
                tick: now,
                wall: Timestamp(0),
            },
            cache_permits: CachePermits::new(shard),
            awaits_cached: false,
            awaits_restored: false,
            awaits_longer_log: false,
            learner_ahead: None,
        }
    }

    /// The status to send to another node.
    #[must_use]
    pub fn status<D: Disk>(&self, shard: &Shard<D>, to: BrokerId) -> Status {
        let mut problems = (1..).zip(DISK_PROBLEMS);
        let disk_problem = problems.find(|&(_, item)| Some(item) == shard.disk_problem());
        let is_witness = self.is_witness(to);
        Status {
            position: is_witness.then(|| self.history.position(shard.durable_block())),
            sighting: self.history.sighting(to).cloned(),
            disk_problem: disk_problem.map_or(0, |(code, _)| code),
            is_starting: false,
            given_up: self.history.given_up.clone(),
            was_given_up: self.history.was_given_up,
            bypass: self.history.bypassed.get(&to.0).copied(),
            keeps_conflicts: self.has_saved_keeping(),
            can_cache_writes: true,
            is_crowded: shard.is_crowded(),
        }
    }

    /// Whether `node` has sent a status.
    #[must_use]
    pub fn has_status_from(&self, node: BrokerId) -> bool {
        self.last_status.contains_key(&node)
    }

    /// Whether the status sent to `node` includes the current start, which makes it a witness.
    #[must_use]
    pub fn is_witness(&self, node: BrokerId) -> bool {
        self.saved_witnesses.contains(&node)
    }

    /// Handles another node's status. Returns whether it is the first proof that this node was
    /// rolled back.
    pub fn on_status<D: Disk>(
        &mut self,
        shard: &mut Shard<D>,
        from: BrokerId,
        status: Status,
        now: Tick,
    ) -> bool {
        let disk_problem = (1..)
            .zip(DISK_PROBLEMS)
            .find(|&(code, _)| code == status.disk_problem);
        shard.on_peer_disk_problem(from, disk_problem.map(|(_, disk_problem)| disk_problem));
        shard.on_peer_crowded(from, status.is_crowded);

        let is_first = self.last_status.insert(from, now).is_none();
        let is_proof = is_first
            && self
                .history
                .apply_witness_report(from, status.sighting.as_ref());
        if is_proof {
            self.is_settled = false;
            let alone = std::mem::take(&mut self.released_alone);
            for group in std::mem::take(&mut self.trusted).into_iter().chain(alone) {
                shard.hold_replica(group);
            }
        }
        if let Some(sighting) = status.sighting.as_ref().filter(|_| is_first) {
            *self.have_witnesses_crashed.get_or_insert(true) &= sighting.has_crashed();
            self.history.is_cold_start &= self.follows_cold_start || !sighting.is_firsthand();
        }

        self.compare_given_up((from, &status), is_proof, now);
        self.compare_bypass(from, &status, now);
        if let Some(position) = status.position {
            self.history.record_sighting(from, position);
        }
        is_proof
    }

    /// Makes a replica that is released despite an absent voter skip `count` terms, which must be
    /// random. If it was rolled back after all, it could otherwise win a term that it has
    /// forgotten. Raft assumes that entries with the same term and index are equal, so the replicas
    /// would diverge permanently and unnoticed.
    pub fn skip_terms(&mut self, count: u64) {
        self.skipped_terms = count;
    }

    /// Makes terms follow the wall clock, on which the nodes have to agree. A replica continues in
    /// the clock's term if it bypasses a node, or if all volumes may have been reverted.
    pub fn follow_clock(&mut self) {
        self.follows_clock = true;
    }

    /// Handles the response to one of [`Actions::requests`].
    pub fn on_log_ends(&mut self, from: BrokerId, partitions: &[TopicPartition], ends: &LogEnds) {
        // Empty nodes report no bypass.
        if !ends.is_empty() {
            self.responders.entry(from).or_insert(self.latest.tick);
        }
        for (position, &partition) in partitions.iter().enumerate() {
            let responses = self.responses.entry(partition).or_default();
            let response = Response {
                open: ends.get(position),
                damaged: ends.damaged(position),
                may_be_promoted: ends.may_be_promoted(position),
            };
            responses.insert(from, response);
        }
    }

    /// The replicas that an operator has to know of, if there are any.
    #[must_use]
    pub fn waiting(&self) -> Option<&Waiting> {
        Some(&self.waiting).filter(|waiting| !waiting.nodes.is_empty())
    }

    /// Why the replicas of [`Self::waiting`] wait.
    #[must_use]
    pub fn cause(&self) -> HoldCause {
        if self.history.may_be_restored() {
            self.history.cause()
        } else if self.awaits_restored {
            HoldCause::Copied
        } else if self.awaits_longer_log {
            HoldCause::LongerLog
        } else if self.have_witnesses_crashed == Some(true) {
            HoldCause::AllCrashed
        } else if self.awaits_cached {
            HoldCause::LostCache
        } else {
            HoldCause::Crashed
        }
    }

    /// The node of a learner whose longer log is lost if the awaited nodes are. After a proven
    /// rollback there is none, because the voters then keep waiting for those entries.
    #[must_use]
    pub fn learner_ahead(&self) -> Option<BrokerId> {
        self.learner_ahead
            .filter(|_| !self.history.is_rolled_back())
    }

    /// The replicas that were released although some voters had not responded, because nothing
    /// showed a rollback.
    pub fn trusted(&self) -> impl Iterator<Item = GroupId> {
        self.trusted.iter().copied()
    }

    /// Releases the replicas that are safe to release. `follower` is `None` until the node has
    /// joined.
    pub fn act<D: Disk>(
        &mut self,
        shard: &mut Shard<D>,
        follower: Option<&Follower>,
        now: Now,
    ) -> Actions {
        self.latest = now;
        let requests = match follower {
            Some(follower) => self.release(shard, follower, now),
            None => Vec::new(),
        };

        let nodes = self.last_status.keys().copied();
        let contacts = nodes.filter(|&node| self.is_in_contact(node, now.tick));
        self.history.set_contacts(&contacts.collect());
        self.update_cache_scope(shard, now.tick);

        Actions {
            requests,
            save: self.take_save(now.tick),
        }
    }

    /// The bytes of [`Actions::save`] are durable, or could not be written.
    pub fn saved(&mut self, is_durable: bool) {
        self.is_saving = false;
        if is_durable {
            self.saved_witnesses.clone_from(&self.saving_witnesses);
            self.cache_permits.on_saved();
        } else if let Some((saved, _)) = &mut self.saving {
            // No history equals this one, so it is saved again after the interval.
            *saved = History::default();
        }
    }

    /// The history to save at the end of a clean shutdown.
    pub fn stop<D: Disk>(&mut self, shard: &Shard<D>) -> Vec<u8> {
        self.history.add_known_nodes(shard.heard_nodes());
        self.history.stop();
        self.history.encode_to_vec()
    }

    fn take_save(&mut self, now: Tick) -> Option<Vec<u8>> {
        let is_due = self.saving.as_ref().is_none_or(|(saved, at)| {
            let is_late = now >= at.after_ms(SAVE_INTERVAL_MS);
            let has_failed = *saved == History::default();
            let has_witness = self.last_status.len() > self.saving_witnesses.len();
            is_late && *saved != self.history
                || !has_failed && (has_witness || self.history.differs_beyond_blocks(saved))
        });
        if self.is_saving || !is_due {
            return None;
        }

        self.is_saving = true;
        self.saving = Some((self.history.clone(), now));
        self.saving_witnesses = self.last_status.keys().copied().collect();
        (self.cache_permits).on_save_started(self.history.cache_scope.as_ref());
        Some(self.history.encode_to_vec())
    }

    fn release<D: Disk>(
        &mut self,
        shard: &mut Shard<D>,
        follower: &Follower,
        now: Now,
    ) -> Vec<(BrokerId, Vec<TopicPartition>)> {
        let restrained = shard.restrained();
        let image = follower.is_current().then(|| follower.image());
        if let Some(image) = image {
            self.apply_recovery(image);
            let may_be_reverted = std::mem::take(&mut self.may_be_reverted);
            let previous = follower.previous_incarnation();
            (self.history).check_registration(previous.filter(|_| may_be_reverted));
        }
        let may_trust = !restrained.is_empty() && self.has_all_reports(shard, now.tick);
        let awaits_reports = !may_trust || self.awaits_responders(now.tick);
        let (responses, no_responses) = (std::mem::take(&mut self.responses), Responses::new());

        let mut waiting = Waiting {
            is_rolled_back: self.history.is_rolled_back(),
            ..Waiting::default()
        };
        self.awaits_cached = false;
        (self.awaits_restored, self.awaits_longer_log) = (false, false);
        self.learner_ahead = None;
        // For each node: the partitions to query, and whether a response about one is still
        // missing.
        let mut queries = BTreeMap::<BrokerId, (Vec<TopicPartition>, bool)>::new();
        let mut is_settled = image.is_some_and(|image| !awaits_successor(shard, image, self.node));
        for group in restrained {
            let Some(partition) = shard.partition_of(group) else {
                continue;
            };
            let is_metadata = partition == METADATA_PARTITION;
            if is_metadata && self.stored_metadata != Some(group) {
                shard.release(group, Term(0), (Term(0), LogIndex(0)), now);
                continue;
            }

            let responses = responses.get(&partition).unwrap_or(&no_responses);
            let Some(mut survey) =
                Survey::new(shard, self.node, group, partition, image, responses)
            else {
                continue;
            };
            // A damaged replica may have the only copy of what a rollback has lost here. The proof
            // of the rollback comes with a status, which may arrive after the response.
            let is_rolled_back = self.is_rolled_back(&survey);
            if !defect::is_on(Defect::DamagedReplicaNotAwaited) {
                survey.await_damaged(|node| is_rolled_back || !self.has_status_from(node));
            }
            let awaits_proof = survey.depends_on_proof()
                && !is_rolled_back
                && awaits_reports
                && !defect::is_on(Defect::ProofNotAwaited);
            let awaits_logs = self.compare_all_logs(shard, &mut survey, responses, now.tick);
            let may_trust = may_trust
                && !awaits_logs
                && if is_metadata {
                    self.has_majority(&survey)
                } else {
                    image.is_some()
                };
            // A copy from the moments before other voters were added must not lead alone.
            survey.is_growing = is_metadata
                && (follower.image().quorum().voters().len() > 1 || shard.gains_voters(group));
            let may_trust = may_trust
                && !(survey.is_growing
                    && survey.is_alone()
                    && !self.awaited(&survey, now.tick).is_empty());
            // The terms must not be raised among replicas that an unclean election has discarded.
            let raises_term = self.may_have_lost_terms(&survey) || self.starts_cold(&survey);
            let needs_image = raises_term || self.may_have_led_alone(&survey);
            if !awaits_proof && (is_metadata || image.is_some() || !needs_image) {
                self.release_one(shard, group, &survey, may_trust, now);
            }
            if !shard.log_end(group).is_some_and(|end| end.is_restrained) {
                continue;
            }

            is_settled = false;
            let awaited = self.awaited(&survey, now.tick);
            for &node in &awaited {
                self.awaits_cached |= self.may_have_lost_cached(node, &survey);
                self.awaits_restored |= self.history.was_restored_while_damaged(group);
                self.awaits_longer_log |= survey.may_have_more.contains(&node);
                self.learner_ahead = self.learner_ahead.or(survey.learner_ahead);
            }
            waiting.replicas += usize::from(!awaited.is_empty());
            waiting.nodes.extend(awaited);
            if is_metadata {
                // Any member may know of voters that this node has forgotten.
                survey.nodes.extend(self.last_status.keys());
            }
            for node in survey.nodes {
                let (partitions, is_new) = queries.entry(node).or_default();
                partitions.push(partition);
                *is_new |= !responses.contains_key(&node);
            }
        }

        if is_settled {
            let damaged = shard.damaged().map(DamagedReplica::group);
            let damaged = damaged.filter(|_| !defect::is_on(Defect::RestoreOfDamagedForgotten));
            self.history.settle(&damaged.collect());
            self.history.was_given_up &= now.tick < self.return_ends;
            self.history.keeps_conflicts &= now.tick < self.return_ends;
        } else {
            self.responses = responses;
        }
        (self.waiting, self.is_settled) = (waiting, is_settled);
        let owing = (queries.iter()).filter(|(node, query)| query.1 && shard.is_node_live(**node));
        let since = |node| *self.owes_response.get(node).unwrap_or(&now.tick);
        self.owes_response = owing.map(|(node, _)| (*node, since(node))).collect();
        self.due_requests(queries, now.tick)
    }

    /// Whether a replica waits for an absent node. No time ends that: only the node's return does,
    /// or an operator who gives it up.
    fn must_await(&self, node: BrokerId, survey: &Survey<'_>) -> bool {
        let may_have_more = self.history.is_rolled_back()
            || self.history.awaits(node)
            || self.history.awaits_strictly(node)
            || self.history.has_missed_survey(survey.group)
            || self.is_copied_sole_controller(survey)
            || self.doubts_sole_voter(survey)
            || self.may_have_lost_cached(node, survey)
            || survey.may_have_more.contains(&node);
        may_have_more && !self.is_given_up(node)
    }

    /// Compares all logs, also the learners', before a volume that may have been reverted does without
    /// a voter. Their nodes prove nothing if they have missed the last heartbeats, or not saved them.
    /// Returns whether a running node has yet to respond.
    fn compare_all_logs<D: Disk>(
        &self,
        shard: &Shard<D>,
        survey: &mut Survey<'_>,
        responses: &Responses,
        now: Tick,
    ) -> bool {
        let is_live = |node| shard.is_node_live(node);
        if !self.history.is_remounted || !survey.would_bypass(is_live) {
            return false;
        }
        survey.find_longer_logs(is_live);

        // A survey of the metadata log names only the voters, but every node has a replica.
        let is_metadata = survey.partition == METADATA_PARTITION;
        if is_metadata && now < self.started.after_ms(DIALLED_MS) {
            return true;
        }
        let mut nodes =
            (survey.nodes.iter()).chain(self.last_status.keys().filter(|_| is_metadata));
        nodes.any(|node| {
            let since = self.owes_response.get(node).unwrap_or(&now);
            is_live(*node)
                && !responses.contains_key(node)
                && now < since.after_ms(RESPONSE_TIMEOUT_MS)
        })
    }

    /// Whether the partition may have had terms that none of the responding replicas remembers.
    fn may_have_lost_terms(&self, survey: &Survey<'_>) -> bool {
        let may_be_restored = self.history.may_be_restored() || self.is_rolled_back(survey);
        may_be_restored && survey.own.votes() && !survey.has_leader()
    }

    /// Whether one of two replicas may have led alone in a start that it could not save. Only the
    /// registration of that start shows it, because no witness was told.
    fn may_have_led_alone(&self, survey: &Survey<'_>) -> bool {
        self.may_be_reverted && survey.own.voters.len() == 2 && !survey.has_leader()
    }

    /// Whether the replica was rolled back, before this start or before one that could not open it.
    fn is_rolled_back(&self, survey: &Survey<'_>) -> bool {
        self.history.is_rolled_back() || self.history.was_restored_while_damaged(survey.group)
    }

    /// Whether clients may have seen later epochs of the partition although nothing shows a rollback.
    fn starts_cold(&self, survey: &Survey<'_>) -> bool {
        self.follows_clock
            && self.history.is_cold_start
            && survey.partition != METADATA_PARTITION
            && survey.own.votes()
            && !survey.has_leader()
    }

    /// Whether the replica is the only voter, and has to wait for its partner all the same. Alone,
    /// it would refuse `acks=all`, and the two may have acknowledged records since.
    fn doubts_sole_voter(&self, survey: &Survey<'_>) -> bool {
        let is_in_doubt =
            self.history.is_in_doubt() || self.history.has_missed_survey(survey.group);
        survey.is_alone() && survey.needs_partner && is_in_doubt
    }

    /// Whether the replica is the only voter of the metadata log, and may be from a backup. Only the
    /// other nodes' logs can show that.
    fn is_copied_sole_controller(&self, survey: &Survey<'_>) -> bool {
        survey.partition == METADATA_PARTITION
            && survey.is_alone()
            && !survey.is_growing
            && self.history.may_be_restored()
            && !self.is_rolled_back(survey)
    }

    /// The nodes that a replica waits for because of a rollback, rather than after an ordinary
    /// start.
    fn awaited(&self, survey: &Survey<'_>, now: Tick) -> Vec<BrokerId> {
        let awaits = |&node: &BrokerId| self.must_await(node, survey);
        // After a leader's shutdown, the other voters' next reports usually cover its last one.
        let has_just_left = |node: &BrokerId| {
            survey.may_have_more.contains(node)
                && self.is_in_contact(*node, now)
                && !self.is_rolled_back(survey)
        };
        let missing = survey
            .missing
            .iter()
            .copied()
            .filter(|it| !has_just_left(it));
        let missing: Vec<_> = missing.filter(awaits).collect();
        if missing.is_empty() && self.is_rolled_back(survey) {
            survey.ahead().filter(awaits).collect()
        } else if missing.is_empty() {
            // A node that has reported the lost entries may fail before it has sent them.
            let is_gone = |&node: &BrokerId| {
                self.may_have_lost_cached(node, survey) && !self.is_in_contact(node, now)
            };
            survey.ahead().filter(is_gone).filter(awaits).collect()
        } else {
            missing
        }
    }

    fn release_one<D: Disk>(
        &mut self,
        shard: &mut Shard<D>,
        group: GroupId,
        survey: &Survey<'_>,
        may_trust: bool,
        now: Now,
    ) {
        let is_rolled_back = self.is_rolled_back(survey);
        let is_alone = survey.is_alone();
        let needs_none = is_alone
            && !is_rolled_back
            && !self.doubts_sole_voter(survey)
            && !self.is_copied_sole_controller(survey);
        let can_do_without = |node| may_trust && (needs_none || !self.must_await(node, survey));

        let is_late = now.tick >= self.started.after_ms(RESPONSE_TIMEOUT_MS);
        let is_excused = |&node| can_do_without(node) && (is_late || !shard.is_node_live(node));
        let is_surveyed = !shard.is_held(group) || survey.is_complete();
        if !is_surveyed && !survey.missing.iter().all(is_excused) {
            return;
        }

        // A replica that is ahead and has gone again may never bring its uncommitted entries. A
        // voter that is ahead of a sole voter shows that this one has forgotten a change of the
        // members.
        let floor = survey.floor(is_rolled_back, |node| {
            is_alone && !self.is_given_up(node) || shard.is_node_live(node) || !can_do_without(node)
        });
        if !is_surveyed || floor < survey.floor(is_rolled_back, |_| true) {
            self.trusted.insert(group);
            self.bypass_absent(shard);
        } else if is_alone && survey.partition == METADATA_PARTITION {
            self.bypass_absent(shard);
        }

        // The learners of a sole controller would not notice other entries in a term that they
        // know.
        let keeps_term = is_surveyed || is_alone && self.stored_metadata != Some(group);
        let keeps_term = keeps_term && !(shard.is_held(group) && survey.lacks_partners_term());
        let mut term = if keeps_term || self.skipped_terms == 0 {
            survey.term()
        } else {
            self.term_after_skip(survey.term().max(survey.own.term), now.wall)
        };
        if self.starts_cold(survey) {
            term = term.max(term_of_clock(now.wall));
        }
        if self.may_have_lost_terms(survey) {
            term = term.max(term_after_restore(survey.own.term, now.wall));
        } else if survey.nodes.is_empty() && survey.partition != METADATA_PARTITION {
            self.released_alone.insert(group);
        }
        shard.release(group, term, floor, now);
    }

    fn term_after_skip(&self, known: Term, now: Timestamp) -> Term {
        if self.follows_clock {
            terms::term_after_bypass(known, self.skipped_terms, now)
        } else {
            Term(known.0 + self.skipped_terms)
        }
    }

    /// Whether every node that runs has had its chance to show a rollback.
    fn has_all_reports<D: Disk>(&mut self, shard: &Shard<D>, now: Tick) -> bool {
        let mut has_all = now >= self.started.after_ms(CONNECT_MS);
        for node in shard.linked_nodes() {
            // A response may come before the first heartbeat.
            let mut responses = self.responses.values();
            let runs = shard.is_node_live(node) || responses.any(|item| item.contains_key(&node));
            if runs && !self.last_status.contains_key(&node) {
                let since = self.unreported.entry(node).or_insert(now);
                has_all &= now >= since.after_ms(STATUS_TIMEOUT_MS);
            }
        }
        has_all
    }

    /// Whether half of the nodes that a survey is about have connected. With fewer there is no
    /// quorum yet, and those that complete it may be witnesses.
    fn has_majority(&self, survey: &Survey<'_>) -> bool {
        let is_known =
            |node| self.last_status.contains_key(node) || self.unreported.contains_key(node);
        let known = survey.nodes.iter().filter(|&node| is_known(node)).count();
        let voters = match survey.own.voters.len() {
            // The voters are changing, and may be as few as three of all members.
            0 => (survey.nodes.len() + 1).min(3),
            voters => voters.min(survey.nodes.len() + 1),
        };
        2 * (known + 1) > voters
    }

    fn due_requests(
        &mut self,
        queries: BTreeMap<BrokerId, (Vec<TopicPartition>, bool)>,
        now: Tick,
    ) -> Vec<(BrokerId, Vec<TopicPartition>)> {
        let mut requests = Vec::new();
        for (node, (partitions, is_new)) in queries {
            let pause_ms = if is_new { RETRY_MS } else { REFRESH_MS };
            if self
                .last_request
                .get(&node)
                .is_none_or(|at| now >= at.after_ms(pause_ms))
            {
                self.last_request.insert(node, now);
                let parts = partitions.chunks(PARTITIONS_MAX);
                requests.extend(parts.map(|part| (node, part.to_vec())));
            }
        }
        requests
    }
}
