//! The next step of a member from what it has to what it is to have.

use std::collections::{BTreeMap, BTreeSet};

use super::{Streamer, StreamsCurrent, StreamsGroup, StreamsState, Task, Tasks};
use crate::MemberId;

/// What a member has after a heartbeat in which it says what it owns, if it does. It is on its way to `target`, which was made for an
/// epoch.
pub(crate) fn reconcile(
    group: &StreamsGroup,
    id: &MemberId,
    (epoch, target): (i32, &Tasks),
    owned: Option<&Tasks>,
) -> StreamsCurrent {
    let member = &group.members[id];
    let current = &member.current;
    let has_all = current.state == StreamsState::Stable && current.epoch == epoch;
    let is_asked = current.state == StreamsState::Unrevoked;
    if has_all || is_asked && still_owns(owned, &current.revoking) {
        return current.clone();
    }
    let step = Step {
        member,
        owned,
        target,
        target_epoch: epoch,
        elsewhere: Elsewhere::of(group, id),
    };
    step.take(current.epoch + i32::from(is_asked))
}

/// Whether a member has not given all of these up. One that does not say has not.
fn still_owns(owned: Option<&Tasks>, revoked: &Tasks) -> bool {
    !revoked.is_empty() && owned.is_none_or(|owned| owned.meets(revoked))
}

/// What others have, or have not given up.
struct Elsewhere<'g> {
    /// Active tasks, wherever.
    active: BTreeSet<&'g Task>,
    /// All tasks in the member's process, where one disk holds each state once.
    nearby: BTreeSet<&'g Task>,
}

impl<'g> Elsewhere<'g> {
    fn of(group: &'g StreamsGroup, id: &MemberId) -> Self {
        let process = &group.members[id].about.process;
        let others = group.members.iter().filter(|(other, _)| *other != id);
        let mut elsewhere = Self {
            active: BTreeSet::new(),
            nearby: BTreeSet::new(),
        };
        for (_, other) in others {
            for held in [&other.current.assigned, &other.current.revoking] {
                elsewhere.active.extend(&held.active);
                if other.about.process == *process {
                    elsewhere.nearby.extend(held.all());
                }
            }
        }
        elsewhere
    }
}

struct Step<'g> {
    member: &'g Streamer,
    owned: Option<&'g Tasks>,
    target: &'g Tasks,
    target_epoch: i32,
    elsewhere: Elsewhere<'g>,
}

impl Step<'_> {
    fn take(&self, epoch: i32) -> StreamsCurrent {
        let (has, target) = (&self.member.current.assigned, self.target);
        // A copy that is to be active stays one until nobody else runs the task, and one that was active becomes a copy at once: the
        // state stays where it is.
        let promoted = &has.standby & &target.active;
        let demoted = &has.active & &target.standby;
        let mut assigned = Tasks {
            active: &has.active & &target.active,
            standby: &(&(&has.standby & &target.standby) | &promoted) | &demoted,
            warmup: BTreeSet::new(),
        };
        let revoking = Tasks {
            active: &has.active - &target.active,
            standby: &(&has.standby - &target.standby) - &target.active,
            warmup: has.warmup.clone(),
        };
        let previous_epoch = self.member.current.epoch;
        if still_owns(self.owned, &revoking) {
            return StreamsCurrent {
                epoch,
                previous_epoch,
                state: StreamsState::Unrevoked,
                since: self.since(&assigned.active | &revoking.active),
                assigned,
                revoking,
            };
        }
        let is_free = |task: &&Task| !self.elsewhere.nearby.contains(task);
        let active: BTreeSet<Task> = (&target.active - &assigned.active)
            .iter()
            .filter(|task| !self.elsewhere.active.contains(task))
            .filter(is_free)
            .cloned()
            .collect();
        let standby = &target.standby - &assigned.standby;
        let standby: BTreeSet<Task> = standby.iter().filter(is_free).cloned().collect();
        assigned.standby = &(&assigned.standby - &active) | &standby;
        assigned.active.extend(active);
        let has_all =
            assigned.active == target.active && target.standby.is_subset(&assigned.standby);
        StreamsCurrent {
            epoch: self.target_epoch,
            previous_epoch,
            state: if has_all {
                StreamsState::Stable
            } else {
                StreamsState::Unreleased
            },
            since: self.since(assigned.active.clone()),
            assigned,
            revoking: Tasks::default(),
        }
    }

    /// From which epoch on the member has each of these; those that are new to it, from now on.
    fn since(&self, active: BTreeSet<Task>) -> BTreeMap<Task, i32> {
        let known = &self.member.current.since;
        let since = active.into_iter().map(|task| {
            let epoch = known.get(&task).copied().unwrap_or(self.target_epoch);
            (task, epoch)
        });
        since.collect()
    }
}
