//! Fires a group shard's timers and append timeouts.

use thalweg_model::{Now, Tick, Timestamp};

use super::step::Step;
use super::timers::Timer;
use super::{GroupShard, Groups};
use crate::effects::{AppendFailure, Effects};
use crate::stored::DurableState;

impl GroupShard {
    /// When [`Self::on_tick`] is due, if nothing else happens before.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Tick> {
        let timers = self.timers.next_deadline().into_iter();
        timers.chain(self.pending.next_deadline()).min()
    }

    /// Fires the timers that are due. Committed offsets expire by the time `expiry`.
    pub fn on_tick(&mut self, now: Now, expiry: Timestamp) -> Effects {
        let (modern_groups, groups, durable, mut step) = self.modern_step(now);
        step.fail_timed_out_requests(groups);

        // Timers that these handlers make due wait for the next call, which bounds the loop.
        for _ in 0..step.timers.due_count(now.tick) {
            let Some(timer) = step.timers.pop_due(now.tick) else {
                break;
            };
            step.now.wall = if timer == Timer::Expiry {
                expiry
            } else {
                now.wall
            };
            let member = match &timer {
                Timer::Session(id, member) | Timer::Revocation(id, member) => Some((id, member)),
                Timer::Join(_) | Timer::Sync(_) | Timer::Expiry => None,
            };
            if timer == Timer::Expiry {
                step.expire_modern_groups(modern_groups, durable);
            }
            match member.filter(|(id, _)| modern_groups.contains_key(*id)) {
                Some((id, member)) => {
                    step.on_modern_timer(modern_groups, groups, durable, id, member);
                }
                None => step.on_timer(groups, durable, timer),
            }
        }

        step.effects
    }
}

impl Step<'_> {
    fn on_timer(&mut self, groups: &mut Groups, durable: &DurableState, timer: Timer) {
        match timer {
            Timer::Expiry => self.expire(groups, durable),
            Timer::Session(group, member) => {
                if let Some(group) = groups.get_mut(&group) {
                    self.on_session_timer(group, &member);
                }
            }
            // The group is no longer a consumer or streams group.
            Timer::Revocation(..) => {}
            Timer::Join(group) => {
                if let Some(group) = groups.get_mut(&group) {
                    self.on_join_timer(group);
                }
            }
            Timer::Sync(group) => {
                if let Some(group) = groups.get_mut(&group) {
                    self.on_sync_timer(group);
                }
            }
        }
    }

    /// Fails requests whose append has timed out. The append stays in flight, because it may still
    /// commit.
    fn fail_timed_out_requests(&mut self, groups: &mut Groups) {
        for (parked, follow_up) in self.pending.take_timed_out(self.now.tick) {
            self.revert_follow_up(groups, follow_up, AppendFailure::TimedOut);
            for parked in parked {
                self.fail_parked(parked, AppendFailure::TimedOut);
            }
        }
    }
}
