//! Which Raft groups are ticked, and when the next tick and the scheduled campaigns are due.

use std::collections::BTreeMap;

use thalweg_log::GroupId;
use thalweg_model::Tick;

use crate::group_set::GroupSet;
use crate::limits::{CAMPAIGN_TICKS_MAX, CAMPAIGNS_MAX};

/// The timers of a shard's Raft groups.
#[derive(Debug)]
pub(crate) struct RaftSchedule {
    /// Groups with other members.
    replicated: GroupSet,
    /// The replicated groups that are not quiesced.
    awake: GroupSet,
    /// Scheduled campaigns by time, with the number of earlier attempts.
    campaigns: BTreeMap<(Tick, GroupId), u32>,
    /// The same for internal topics, which never wait for their turn.
    urgent_campaigns: BTreeMap<(Tick, GroupId), u32>,
    /// The campaigns that count towards the limit, each with the ticks since it began.
    running: BTreeMap<GroupId, u32>,
    pub(crate) running_max: usize,
    /// How often a replica of this shard has succeeded an earlier leader.
    pub(crate) elections: u64,
    next_tick: Tick,
}

impl Default for RaftSchedule {
    fn default() -> Self {
        Self {
            replicated: GroupSet::default(),
            awake: GroupSet::default(),
            campaigns: BTreeMap::new(),
            urgent_campaigns: BTreeMap::new(),
            running: BTreeMap::new(),
            running_max: CAMPAIGNS_MAX,
            elections: 0,
            next_tick: Tick(0),
        }
    }
}

impl RaftSchedule {
    pub(crate) fn mark_replicated(&mut self, group: GroupId) {
        self.replicated.insert(group);
    }

    pub(crate) fn is_replicated(&self, group: GroupId) -> bool {
        self.replicated.contains(group)
    }

    pub(crate) fn replicated(&self) -> impl Iterator<Item = GroupId> {
        self.replicated.iter()
    }

    /// Stops ticking a removed group. Its campaigns stay until they are due, and then do nothing.
    pub(crate) fn remove(&mut self, group: GroupId) {
        self.replicated.remove(group);
        self.awake.remove(group);
    }

    pub(crate) fn wake(&mut self, group: GroupId) {
        debug_assert!(
            self.is_replicated(group),
            "only replicated groups are ticked"
        );
        self.awake.insert(group);
    }

    pub(crate) fn quiesce(&mut self, group: GroupId) {
        self.awake.remove(group);
    }

    pub(crate) fn awake(&self) -> impl Iterator<Item = GroupId> {
        self.awake.iter()
    }

    pub(crate) fn awake_count(&self) -> usize {
        self.awake.len()
    }

    pub(crate) fn next_tick(&self) -> Tick {
        self.next_tick
    }

    /// Moves the next tick to `until`, unless it is later already.
    pub(crate) fn postpone_tick(&mut self, until: Tick) {
        self.next_tick = self.next_tick.max(until);
    }

    pub(crate) fn add_campaign(&mut self, group: GroupId, at: Tick, tries: u32, is_urgent: bool) {
        if is_urgent {
            self.urgent_campaigns.insert((at, group), tries);
        } else {
            self.campaigns.insert((at, group), tries);
        }
    }

    /// When the next campaign may begin. While too many are running, only urgent ones count.
    pub(crate) fn next_campaign(&self) -> Option<Tick> {
        let usual = self.campaigns.keys().next().filter(|_| !self.is_crowded());
        let first = usual.into_iter().chain(self.urgent_campaigns.keys().next());
        first.map(|&(at, _)| at).min()
    }

    /// Whether as many campaigns are running as may.
    pub(crate) fn is_crowded(&self) -> bool {
        self.running.len() >= self.running_max
    }

    pub(crate) fn is_campaigning(&self, group: GroupId) -> bool {
        self.running.contains_key(&group)
    }

    pub(crate) fn begin_campaign(&mut self, group: GroupId) {
        self.running.entry(group).or_default();
    }

    pub(crate) fn end_campaign(&mut self, group: GroupId) {
        self.running.remove(&group);
    }

    /// Counts a tick, and stops counting the campaigns that have taken too long.
    pub(crate) fn age_campaigns(&mut self) {
        self.running.retain(|_, ticks| {
            *ticks += 1;
            *ticks <= CAMPAIGN_TICKS_MAX
        });
    }

    /// Removes the earliest campaign if it is due. Returns its group and its earlier attempts.
    pub(crate) fn pop_due_campaign(&mut self, now: Tick) -> Option<(GroupId, u32)> {
        if self.next_campaign()? > now {
            return None;
        }
        let urgent = self.urgent_campaigns.first_entry();
        let ((_, group), tries) = match urgent.filter(|first| first.key().0 <= now) {
            Some(first) => first.remove_entry(),
            None => self.campaigns.pop_first()?,
        };
        Some((group, tries))
    }
}
