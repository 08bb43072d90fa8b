//! The passing of time.

use thalweg_model::{ErrorCode, Now, Tick};

use super::shard::Timer;
use super::turn::Turn;
use super::{TransactionEffects, TransactionShard, TransactionState};
use crate::TransactionalId;
use crate::runtime::AppendFailure;

impl TransactionShard {
    /// When [`Self::on_tick`] is due, if nothing else happens before.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Tick> {
        let timers = self.timers.next_deadline().into_iter();
        timers.chain(self.open.next_deadline()).min()
    }

    /// Does what is due.
    pub fn on_tick(&mut self, now: Now) -> TransactionEffects {
        let mut turn = self.turn(now);
        turn.give_up_overdue();
        // What becomes due by what is done here waits for the next call: no call runs forever.
        for _ in 0..turn.shard.timers.due(now.tick) {
            let Some(timer) = turn.shard.timers.pop_due(now.tick) else {
                break;
            };
            turn.on_timer(timer);
        }
        turn.effects
    }
}

impl Turn<'_> {
    fn on_timer(&mut self, timer: Timer) {
        match timer {
            Timer::Timeout(id) => {
                let current = self.newest(&id);
                if let Some(current) = current.filter(|of| of.state == TransactionState::Ongoing) {
                    self.abort(&id, &current);
                }
            }
            Timer::Patience(id) => self.send_away(&id),
            Timer::Complete(id) => {
                if let Some(current) = self.newest(&id)
                    && self.shard.marked.get(&id) == Some(&current.identity)
                {
                    self.complete(&id, &current);
                }
            }
            Timer::Expiry => self.expire(),
        }
    }

    /// Asks those to try again who have waited long enough for the end of a transaction.
    fn send_away(&mut self, id: &TransactionalId) {
        let Some(mut waiting) = self.shard.waiting.remove(id) else {
            return;
        };
        while waiting
            .front()
            .is_some_and(|first| first.deadline <= self.now.tick)
        {
            if let Some(asked) = waiting.pop_front() {
                self.reply(asked.token, Err(ErrorCode::ConcurrentTransactions));
            }
        }
        if let Some(first) = waiting.front() {
            let timer = Timer::Patience(id.clone());
            self.shard.timers.set(timer, first.deadline);
            self.shard.waiting.insert(id.clone(), waiting);
        }
    }

    /// Refuses what waited too long for the log. The records may be committed still, so they stay.
    fn give_up_overdue(&mut self) {
        let mut parked = Vec::new();
        self.shard
            .open
            .each_overdue(self.now.tick, |append| parked.append(&mut append.parked));
        for (token, _) in parked {
            self.reply(token, Err(AppendFailure::TimedOut.code()));
        }
    }
}
