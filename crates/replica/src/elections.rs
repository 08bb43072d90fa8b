//! Starts elections without waiting for Raft's election timeout. Replicas campaign in a staggered
//! order to avoid split votes.
//!
//! A node runs a limited number of campaigns at a time. Without that, a node that is short of CPU
//! time would answer votes so late that every election times out and begins again.

use thalweg_consensus::Role as RaftRole;
use thalweg_log::GroupId;
use thalweg_log::disk::Disk;
use thalweg_model::{Now, ReplicaId};

use crate::Shard;
use crate::limits::{CAMPAIGN_LATE_MS, CAMPAIGN_RETRY_MS, CAMPAIGN_STEP_MS, CAMPAIGN_TRIES_MAX};
use crate::liveness::Links;
use crate::partition::Replica;

impl<D: Disk> Shard<D> {
    /// How many healthy replicas precede this one in the assignment, whose first replica is the
    /// preferred leader.
    pub(crate) fn rank(&self, group: GroupId) -> u32 {
        let Some(replica) = self.replicas.get(&group) else {
            return 0;
        };
        let own = replica.spec.replica;
        let before = replica.preference_order().take_while(|&id| id != own);
        let healthy = before.filter(|&id| replica.is_healthy(&self.links, id));
        u32::try_from(healthy.count()).unwrap_or(u32::MAX)
    }

    /// Schedules a campaign in a group that is new or lost its leader. The first replica campaigns
    /// at once and the others a little later, in case the first one is behind. The delay grows with
    /// `tries`.
    pub(crate) fn schedule_campaign(&mut self, group: GroupId, tries: u32, now: Now) {
        let backoff = if tries == 0 {
            0
        } else {
            CAMPAIGN_RETRY_MS << tries
        };
        let delay = backoff + u64::from(self.rank(group)) * CAMPAIGN_STEP_MS;
        self.schedule_campaign_after(group, delay, tries, now);
    }

    /// Like [`Self::schedule_campaign`], but first leaves an existing leader time to announce
    /// itself.
    pub(crate) fn schedule_late_campaign(&mut self, group: GroupId, now: Now) {
        let delay = CAMPAIGN_LATE_MS + u64::from(self.rank(group)) * CAMPAIGN_STEP_MS;
        self.schedule_campaign_after(group, delay, 0, now);
    }

    fn schedule_campaign_after(&mut self, group: GroupId, delay_ms: u64, tries: u32, now: Now) {
        let is_urgent = self.replicas.get(&group).is_some_and(Replica::is_internal);
        let at = now.tick.after_ms(delay_ms);
        self.schedule.add_campaign(group, at, tries, is_urgent);
    }

    /// Starts the campaigns that are due, in groups that still have no leader.
    pub(crate) fn run_due_campaigns(&mut self, now: Now) {
        while let Some((group, tries)) = self.schedule.pop_due_campaign(now.tick) {
            let replica = self.replicas.get_mut(&group);
            let Some(replica) = replica.filter(|replica| replica.may_campaign(&self.links)) else {
                continue;
            };
            // An election whose votes are in flight is not restarted. A voter's next term would
            // depose the candidate that it has just elected.
            let candidate = replica.group.elected_candidate();
            let awaits_result = candidate.is_some_and(|id| replica.is_reachable(&self.links, id));
            if !replica.group.is_being_elected() && !awaits_result {
                replica.group.campaign();
            }
            // A campaign that cannot succeed would only keep others waiting.
            if replica.group.role() == RaftRole::Candidate
                && (replica.group).has_quorum(|id| replica.is_reachable(&self.links, id))
            {
                self.schedule.begin_campaign(group);
            }
            self.wake_group(group);
            self.process_ready(group);
            if tries < CAMPAIGN_TRIES_MAX {
                self.schedule_campaign(group, tries + 1, now);
            }
        }
    }

    /// Whether a group without a leader must wait for its turn, so that its election timer stands
    /// still. Internal topics never wait, because the whole cluster depends on them.
    pub(crate) fn waits_for_campaigns(&self, group: GroupId) -> bool {
        self.schedule.is_crowded()
            && !self.schedule.is_campaigning(group)
            && self
                .replicas
                .get(&group)
                .is_some_and(|replica| !replica.knows_leader() && !replica.is_internal())
    }

    /// The elections that replicas of this shard have won, except for a partition's first one and
    /// those of a sole replica.
    #[must_use]
    pub fn elections(&self) -> u64 {
        self.schedule.elections
    }

    /// Changes how many campaigns may run at a time. The simulator has few partitions.
    pub fn limit_campaigns(&mut self, count: usize) {
        self.schedule.running_max = count;
    }
}

impl<D: Disk> Replica<D> {
    /// The partition's replicas, with the preferred leader first.
    pub(crate) fn preference_order(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        let initial_voters = self.spec.voters.iter().map(|&(replica, _)| replica);
        let initial_voters = initial_voters.filter(|_| self.target_replicas.is_empty());
        self.target_replicas.iter().copied().chain(initial_voters)
    }

    pub(crate) fn knows_leader(&self) -> bool {
        match self.group.role() {
            RaftRole::Leader => true,
            RaftRole::Follower { leader } => leader.is_some(),
            RaftRole::Candidate => false,
        }
    }

    fn may_campaign(&self, links: &Links) -> bool {
        !self.knows_leader()
            && self.is_configured
            && !self.is_stalled()
            && !self.is_sidelined(links, self.spec.replica)
    }
}
