//! Collects the log ends of a partition's other replicas, and decides whether they cover everything
//! that the local replica may have lost.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_metadata::MetadataImage;
use thalweg_metadata::image::FOUNDING_REPLICA;
use thalweg_model::{BrokerId, LogIndex, ReplicaId, Term, TopicPartition};
use thalweg_replica::{LogEnd, Shard};

use crate::local_replicas::{directories_of, is_on};
use crate::metadata_log::{METADATA_PARTITION, node_of};

/// What a node has of one partition.
#[derive(Debug)]
pub(super) struct Response {
    pub(super) open: Option<LogEnd>,
    /// A replica that the node could not open. Its files may return.
    pub(super) damaged: Option<ReplicaId>,
    /// The open replica is a learner, but a leader may already have counted it as a voter.
    pub(super) may_be_promoted: bool,
}

/// The responses about one partition.
pub(super) type Responses = BTreeMap<BrokerId, Response>;

/// One partition, as far as its other replicas have responded.
#[derive(Debug)]
pub(super) struct Survey<'a> {
    pub(super) group: GroupId,
    pub(super) partition: TopicPartition,
    pub(super) own: LogEnd,
    /// `min.insync.replicas` is above 1, or not known yet.
    pub(super) needs_partner: bool,
    /// The metadata quorum has, or is about to get, more voters than one.
    pub(super) is_growing: bool,
    /// The other nodes that may have a voter, or the only other copy.
    pub(super) nodes: BTreeSet<BrokerId>,
    /// Those of them that have not responded.
    pub(super) missing: BTreeSet<BrokerId>,
    /// Those of them that have responded without a log end, because their replicas are damaged.
    damaged: Vec<BrokerId>,
    /// See [`Response::may_be_promoted`].
    promoted: Vec<BrokerId>,
    ends: Vec<(BrokerId, &'a LogEnd)>,
    /// The missing nodes that may have committed the entries which [`Self::find_longer_logs`] has found.
    pub(super) may_have_more: BTreeSet<BrokerId>,
    /// The node of the learner that has the most of those entries.
    pub(super) learner_ahead: Option<BrokerId>,
}

impl<'a> Survey<'a> {
    /// Returns `None` if it is not yet known which nodes must respond, or if the replica belongs to
    /// no partition. `image` is given once it is current.
    pub(super) fn new<D: Disk>(
        shard: &Shard<D>,
        node: BrokerId,
        group: GroupId,
        partition: TopicPartition,
        image: Option<&MetadataImage>,
        responses: &'a Responses,
    ) -> Option<Self> {
        let own = shard.log_end(group)?;
        let ends = responses.iter();
        let ends = ends.filter_map(|(&node, response)| Some((node, response.open.as_ref()?)));
        let mut ends: Vec<_> = ends.collect();
        let mut damaged = Vec::new();

        let mut nodes = if partition == METADATA_PARTITION {
            metadata_nodes(shard, group, &own, &ends)
        } else if let Some(image) = image {
            let replicas = &image.partition(partition)?.replicas;
            let local_node = (node, directories_of(image, node));
            let mut here = replicas.iter().filter(|member| is_on(member, local_node));
            here.find(|member| member.id == own.replica)?;
            ends.retain(|(_, end)| replicas.iter().any(|member| member.id == end.replica));

            let surviving = replicas.iter().filter(|member| !image.is_lost(member));
            let unopened = surviving.clone().filter(|member| {
                let response = responses.get(&member.broker);
                response.is_some_and(|response| response.damaged == Some(member.id))
            });
            damaged.extend(unopened.map(|member| member.broker));
            surviving.map(|member| member.broker).collect()
        } else {
            // Without the metadata, only agreement of all voters shows that the partition was not
            // reassigned. An unclean election replaces the voters without them.
            let agrees = |response: &Response| {
                let end = response.open.as_ref();
                end.is_some_and(|end| same_voters(&end.voters, &own.voters))
            };
            if own.voters.len() < 2
                || !responses.values().all(agrees)
                || shard.predates_election(group)
            {
                return None;
            }

            let nodes_of_voters = own.voters.iter().map(|&voter| shard.node_of(group, voter));
            nodes_of_voters.collect::<Option<_>>()?
        };
        nodes.remove(&node);

        let missing = nodes.iter().filter(|node| !responses.contains_key(node));
        let promoted = responses.iter().filter(|(_, it)| it.may_be_promoted);
        Some(Self {
            group,
            partition,
            own,
            needs_partner: partition != METADATA_PARTITION && shard.min_in_sync(group) != Some(1),
            is_growing: false,
            missing: missing.copied().collect(),
            damaged,
            promoted: promoted.map(|(&node, _)| node).collect(),
            nodes,
            ends,
            may_have_more: BTreeSet::new(),
            learner_ahead: None,
        })
    }

    /// Counts the selected nodes as missing if their replicas are damaged.
    pub(super) fn await_damaged(&mut self, is_selected: impl Fn(BrokerId) -> bool) {
        let selected = self.damaged.iter().filter(|&&node| is_selected(node));
        self.missing.extend(selected);
    }

    /// Whether the proof of a rollback would make the replica wait for another one that has
    /// responded: a damaged replica, or a learner with a longer log.
    pub(super) fn depends_on_proof(&self) -> bool {
        let floor = |is_rolled_back| self.floor(is_rolled_back, |_| true).max(self.own.last);
        !self.damaged.is_empty() || floor(true) > floor(false)
    }

    /// Whether the responses show every entry that was committed, and every term that was won, with
    /// the help of the replica here.
    pub(super) fn is_complete(&self) -> bool {
        self.missing.is_empty() || self.has_confirmed_leader()
    }

    /// Whether a leader has responded, and so many of its voters that no later term can have been
    /// won without one of them.
    fn has_confirmed_leader(&self) -> bool {
        let term = self.term();
        let ends = || self.ends.iter().map(|&(_, end)| end);
        ends().any(|leader| {
            let votes = |end: &&LogEnd| !end.is_restrained && leader.voters.contains(&end.replica);
            let count = ends().filter(votes).count();
            leader.leads && leader.term == term && count > 0 && 2 * count >= leader.voters.len()
        })
    }

    /// Whether a vote here would do without another voter, and without a running leader's word.
    pub(super) fn would_bypass(&self, is_live: impl Fn(BrokerId) -> bool) -> bool {
        let others = || self.ends.iter().map(|&(_, end)| end);
        let is_present = |&voter: &ReplicaId| {
            let mut ends = self.ends.iter();
            voter == self.own.replica || ends.any(|it| it.1.replica == voter && is_live(it.0))
        };
        // A replica may have forgotten its own promotion, and the voters are not known while they change.
        let votes = self.own.votes() || others().any(|end| end.voters.contains(&self.own.replica));
        let mut all = others().chain([&self.own]);
        let lacks_voter = !self.promoted.is_empty()
            || all.any(|end| end.voters.is_empty() || !end.voters.iter().all(is_present));
        let is_led = self.has_confirmed_leader()
            && (self.ends.iter()).all(|&(node, end)| !end.leads || is_live(node));
        votes && lacks_voter && !self.is_alone() && !is_led
    }

    /// Looks for entries that no running voter has, on a learner or on a voter that is gone again.
    /// They were never committed, or an absent voter has committed them together with the replica
    /// here, which has forgotten them.
    pub(super) fn find_longer_logs(&mut self, is_live: impl Fn(BrokerId) -> bool) {
        let of_voters = self.floor(false, is_live).max(self.own.last);
        let ahead = self.ends.iter().filter(|(_, end)| end.last > of_voters);
        let (gone, learners): (Vec<(_, &LogEnd)>, Vec<_>) =
            ahead.copied().partition(|(_, end)| end.votes());
        self.learner_ahead = learners.iter().max_by_key(|it| it.1.last).map(|it| it.0);
        self.may_have_more.extend(gone.iter().map(|it| it.0));
        self.missing.extend(&self.may_have_more);
        if self.learner_ahead.is_some() {
            self.may_have_more.clone_from(&self.missing);
        }
    }

    /// Whether a replica that leads has responded.
    pub(super) fn has_leader(&self) -> bool {
        self.ends.iter().any(|(_, end)| end.leads)
    }

    /// Whether the replica here is the only voter, according to its own log.
    pub(super) fn is_alone(&self) -> bool {
        self.own.voters == [self.own.replica]
    }

    /// Whether the replica here is one of two voters, and the other one has reported no term, for
    /// example because it is damaged. That one may have led alone, by a grant that a restore of the
    /// metadata has lost.
    pub(super) fn lacks_partners_term(&self) -> bool {
        let (voters, mut ends) = (&self.own.voters, self.ends.iter());
        self.partition != METADATA_PARTITION
            && voters.len() == 2
            && !ends.any(|(_, end)| voters.contains(&end.replica))
    }

    /// The largest number of voters that a replica knows of.
    pub(super) fn voters_max(&self) -> usize {
        let others = self.ends.iter().map(|(_, end)| end.voters.len());
        others.fold(self.own.voters.len(), usize::max)
    }

    /// The highest term of the other replicas.
    pub(super) fn term(&self) -> Term {
        let terms = self.ends.iter().map(|(_, end)| end.term);
        terms.max().unwrap_or_default()
    }

    /// The most complete log of the other voters on the nodes that `counts` names.
    ///
    /// A learner may be ahead with entries that were never committed, and cannot be elected. It
    /// counts only after a rollback, if it may have the only copy: the replica here was the sole
    /// voter, or another voter has shown no log. A former voter that has missed its removal still
    /// reports itself as a voter, so the most complete log names the voters. After any rollback, a
    /// learner counts whose promotion may have been committed.
    pub(super) fn floor(
        &self,
        is_rolled_back: bool,
        counts: impl Fn(BrokerId) -> bool,
    ) -> (Term, LogIndex) {
        let others = || self.ends.iter().map(|&(_, end)| end);
        let best = others().max_by_key(|end| end.last);
        let voters = best.map_or(&[][..], |best| &best.voters);
        let has_log = |&voter| voter == self.own.replica || others().any(|it| it.replica == voter);
        let takes_learners = is_rolled_back
            && (voters == [self.own.replica]
                || !voters.iter().all(has_log)
                || others().all(|end| !end.votes()));
        let takes = |node| takes_learners || is_rolled_back && self.promoted.contains(&node);
        let ends = self.ends.iter();
        let ends = ends.filter(|&&(node, end)| counts(node) && (takes(node) || end.votes()));
        ends.map(|(_, end)| end.last).max().unwrap_or_default()
    }

    /// The nodes whose logs are more complete than the one here.
    pub(super) fn ahead(&self) -> impl Iterator<Item = BrokerId> {
        let ahead = self.ends.iter().filter(|(_, end)| end.last > self.own.last);
        ahead.map(|&(node, _)| node)
    }
}

fn same_voters(first: &[ReplicaId], second: &[ReplicaId]) -> bool {
    first.len() == second.len() && first.iter().all(|voter| second.contains(voter))
}

/// The nodes of the metadata quorum's voters, according to the most complete log. While those
/// change, and for a sole voter, all members count.
fn metadata_nodes<D: Disk>(
    shard: &Shard<D>,
    group: GroupId,
    own: &LogEnd,
    ends: &[(BrokerId, &LogEnd)],
) -> BTreeSet<BrokerId> {
    let all = ends.iter().map(|&(_, end)| end).chain([own]);
    let best = all.max_by_key(|end| end.last).unwrap_or(own);
    let replicas = if best.voters.iter().any(|&voter| voter != own.replica) {
        best.voters.clone()
    } else {
        shard.members(group)
    };

    let founder = shard.node_of(group, FOUNDING_REPLICA).unwrap_or_default();
    replicas
        .into_iter()
        .map(|member| node_of(member, founder))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(replica: u64, last: u64, voters: &[u64]) -> LogEnd {
        LogEnd {
            replica: ReplicaId(replica),
            term: Term(1),
            last: (Term(1), LogIndex(last)),
            voters: voters.iter().copied().map(ReplicaId).collect(),
            is_learner: !voters.contains(&replica),
            leads: false,
            is_restrained: false,
            is_corrupt: false,
        }
    }

    /// Each replica is on the node with its number.
    fn survey<'a>(own: LogEnd, ends: &[&'a LogEnd]) -> Survey<'a> {
        let node = |end: &LogEnd| BrokerId(end.replica.0.try_into().unwrap());
        Survey {
            group: GroupId(1),
            partition: METADATA_PARTITION,
            own,
            needs_partner: false,
            is_growing: false,
            nodes: BTreeSet::new(),
            missing: BTreeSet::new(),
            damaged: Vec::new(),
            promoted: Vec::new(),
            ends: ends.iter().map(|&end| (node(end), end)).collect(),
            may_have_more: BTreeSet::new(),
            learner_ahead: None,
        }
    }

    #[test]
    fn only_a_voter_that_lacks_another_voter_would_bypass_it() {
        let [first, second, third, learner] = [1, 2, 3, 4].map(|it| end(it, 9, &[1, 2, 3]));
        let is_live = |node| node != BrokerId(3);
        assert!(survey(first.clone(), &[&second]).would_bypass(is_live));
        assert!(survey(first.clone(), &[&second, &third]).would_bypass(is_live));
        assert!(!survey(first, &[&second, &third]).would_bypass(|_| true));
        assert!(!survey(learner, &[&second]).would_bypass(is_live));
        assert!(!survey(end(1, 9, &[1]), &[&second]).would_bypass(is_live));
    }

    #[test]
    fn a_longer_log_shows_which_absent_voters_may_have_more() {
        const VOTERS: &[u64] = &[1, 2, 3, 5];
        let [own, lagging] = [end(1, 5, VOTERS), end(2, 6, VOTERS)];
        // Voter 3 has responded and is gone again, and voter 5 has never responded.
        for (of_gone, of_learner, expected) in
            [(6, 6, &[][..]), (7, 6, &[3]), (6, 7, &[5]), (7, 7, &[3, 5])]
        {
            let [gone, learner] = [end(3, of_gone, VOTERS), end(4, of_learner, VOTERS)];
            let mut survey = survey(own.clone(), &[&lagging, &gone, &learner]);
            survey.missing.insert(BrokerId(5));
            survey.find_longer_logs(|node| node != BrokerId(3));
            assert_eq!(
                survey.learner_ahead,
                (of_learner > 6).then_some(BrokerId(4))
            );
            assert!(survey.may_have_more.is_subset(&survey.missing));
            let found = Vec::from_iter(survey.may_have_more.iter().map(|it| it.0));
            assert_eq!(found, expected, "{of_gone} {of_learner}");
        }
    }

    #[test]
    fn learner_counts_only_if_a_rollback_may_have_left_it_the_only_copy() {
        // The first two are the voters as the learner and as replica 2 know them.
        for (voters, stale_voters, is_promoted, is_rolled_back, floor) in [
            (&[1][..], &[1][..], false, true, 73),
            (&[1], &[1, 2, 3], false, true, 73),
            (&[1], &[1, 2, 3], false, false, 58),
            (&[1, 2], &[1, 2], false, true, 58),
            (&[1, 2], &[1, 2], true, true, 73),
            (&[1, 2], &[1, 2], true, false, 58),
            (&[1, 2, 4], &[1, 2, 4], false, true, 73),
            (&[1, 2, 4], &[1, 2, 4], false, false, 58),
        ] {
            let (other, learner) = (end(2, 58, stale_voters), end(3, 73, voters));
            let mut survey = survey(end(1, 1, &[1, 2, 3]), &[&other, &learner]);
            survey.promoted.extend(is_promoted.then_some(BrokerId(3)));
            let found = survey.floor(is_rolled_back, |_| true).1;
            assert_eq!(found, LogIndex(floor), "{voters:?} {stale_voters:?}");
        }
    }
}
