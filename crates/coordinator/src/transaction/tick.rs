//! Fires a transaction shard's timers and append timeouts.

use thalweg_model::{ErrorCode, Now, Tick, Timestamp};

use super::shard::Timer;
use super::step::Step;
use super::{TransactionEffects, TransactionShard, TransactionState};
use crate::TransactionalId;
use crate::runtime::AppendFailure;

impl TransactionShard {
    /// When [`Self::on_tick`] is due, if nothing else happens before.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Tick> {
        let timers = self.timers.next_deadline().into_iter();
        timers.chain(self.in_flight.next_deadline()).min()
    }

    /// Fires the timers that are due. Transactional ids expire by the time `expiry`.
    pub fn on_tick(&mut self, now: Now, expiry: Timestamp) -> TransactionEffects {
        let mut step = self.step(now);
        step.fail_timed_out_requests();
        // Timers that these handlers make due wait for the next call, which bounds the loop.
        for _ in 0..step.shard.timers.due_count(now.tick) {
            let Some(timer) = step.shard.timers.pop_due(now.tick) else {
                break;
            };
            step.now.wall = if timer == Timer::Expiry {
                expiry
            } else {
                now.wall
            };
            step.on_timer(timer);
        }
        step.effects
    }
}

impl Step<'_> {
    fn on_timer(&mut self, timer: Timer) {
        match timer {
            Timer::Timeout(id) => {
                let current = self.latest(&id);
                if let Some(current) =
                    current.filter(|transaction| transaction.state == TransactionState::Ongoing)
                {
                    self.abort(&id, &current);
                }
            }
            Timer::WaitTimeout(id) => self.expire_waiting(&id),
            Timer::Complete(id) => {
                if let Some(current) = self.latest(&id)
                    && self.shard.markers_written.get(&id) == Some(&current.identity)
                {
                    self.complete(&id, &current);
                }
            }
            Timer::Expiry => self.expire(),
        }
    }

    /// Returns a retriable error to requests that have waited too long for a transaction to
    /// complete.
    fn expire_waiting(&mut self, id: &TransactionalId) {
        let Some(mut waiting) = self.shard.waiting.remove(id) else {
            return;
        };
        while waiting
            .front()
            .is_some_and(|first| first.deadline <= self.now.tick)
        {
            if let Some(pending) = waiting.pop_front() {
                self.reply(pending.token, Err(ErrorCode::ConcurrentTransactions));
            }
        }
        if let Some(first) = waiting.front() {
            let timer = Timer::WaitTimeout(id.clone());
            self.shard.timers.set(timer, first.deadline);
            self.shard.waiting.insert(id.clone(), waiting);
        }
    }

    /// Fails requests whose append has timed out. The append stays in flight, because it may still
    /// commit.
    fn fail_timed_out_requests(&mut self) {
        let mut parked = Vec::new();
        self.shard
            .in_flight
            .for_each_timed_out(self.now.tick, |append| parked.append(&mut append.parked));
        for (token, _) in parked {
            self.reply(token, Err(AppendFailure::TimedOut.code()));
        }
    }
}
