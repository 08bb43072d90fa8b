//! The order in which waiting tasks run. Two rules each get half of the time.
//!
//! One is start-time fair queueing, which gives all busy tasks similar time and starves none. The
//! other prefers the task whose recent steps were cheapest. A quiet client needs that when hundreds of
//! connections send their first expensive request at once. Under both rules, new tasks run in the
//! order of their creation.

use std::collections::{BTreeMap, BTreeSet};

/// The assumed cost of a new task's steps, which puts it behind the tasks that are known to be cheap.
const FIRST_ESTIMATE_NANOS: u64 = 2_000_000;

/// The number of steps that an estimate averages over.
const ESTIMATE_STEPS: u64 = 8;

/// One task's use of the thread, in nanoseconds.
#[derive(Debug)]
pub(super) struct Account {
    /// The virtual time at which its next step begins.
    start: u64,
    /// The expected cost of a step.
    estimate: u64,
    /// Its number in the order of arrival, while it waits.
    ticket: Option<u64>,
}

impl Default for Account {
    fn default() -> Self {
        Self {
            start: 0,
            estimate: FIRST_ESTIMATE_NANOS,
            ticket: None,
        }
    }
}

/// The tasks that are ready and have to wait.
#[derive(Debug)]
pub(super) struct FairQueue<T> {
    waiting: BTreeMap<u64, T>,
    by_start: BTreeSet<(u64, u64)>,
    by_estimate: BTreeSet<(u64, u64)>,
    /// It advances as if all ready tasks shared the thread equally.
    virtual_time: u64,
    /// How much more time fair queueing has had than the cheapest tasks.
    credit: i64,
    tickets: u64,
}

impl<T> FairQueue<T> {
    pub(super) const fn new() -> Self {
        Self {
            waiting: BTreeMap::new(),
            by_start: BTreeSet::new(),
            by_estimate: BTreeSet::new(),
            virtual_time: 0,
            credit: 0,
            tickets: 0,
        }
    }

    /// Whether a ready task runs now. If not, it has a place in the queue.
    pub(super) fn admit(
        &mut self,
        account: &mut Account,
        is_open: bool,
        handle: impl FnOnce() -> T,
    ) -> bool {
        if account.ticket.is_none() {
            // A task saves up nothing while it is idle, and owes no more than its recent steps.
            let now = self.virtual_time;
            account.start = account
                .start
                .clamp(now, now + ESTIMATE_STEPS * account.estimate);
            if is_open && self.waiting.is_empty() {
                return true;
            }
            self.tickets += 1;
            account.ticket = Some(self.tickets);
            self.waiting.insert(self.tickets, handle());
            self.by_start.insert((account.start, self.tickets));
            self.by_estimate.insert((account.estimate, self.tickets));
        }
        let is_admitted = is_open && self.next_ticket() == account.ticket;
        if is_admitted {
            self.leave(account);
        }
        is_admitted
    }

    /// Records the cost of the step that was admitted last.
    pub(super) fn charge(&mut self, account: &mut Account, nanos: u64) {
        account.start += nanos;
        account.estimate = (account.estimate * (ESTIMATE_STEPS - 1) + nanos) / ESTIMATE_STEPS;
        self.virtual_time += nanos.div_ceil(self.waiting.len() as u64 + 1);
        self.credit = match self.credit {
            _ if self.waiting.is_empty() => 0,
            0.. => self.credit.saturating_sub_unsigned(nanos),
            _ => self.credit.saturating_add_unsigned(nanos),
        };
    }

    pub(super) fn leave(&mut self, account: &mut Account) {
        if let Some(ticket) = account.ticket.take() {
            self.waiting.remove(&ticket);
            self.by_start.remove(&(account.start, ticket));
            self.by_estimate.remove(&(account.estimate, ticket));
        }
    }

    fn next_ticket(&self) -> Option<u64> {
        let order = if self.credit >= 0 {
            &self.by_estimate
        } else {
            &self.by_start
        };
        order.first().map(|&(_, ticket)| ticket)
    }

    pub(super) fn first(&self) -> Option<&T> {
        self.waiting.get(&self.next_ticket()?)
    }

    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The order in which tasks run that are always ready. The first one has run alone before.
    fn order(costs: &[u64], steps: usize) -> Vec<usize> {
        let mut queue = FairQueue::new();
        let mut accounts: Vec<_> = costs.iter().map(|_| Account::default()).collect();
        queue.charge(&mut accounts[0], costs[0]);
        for (task, account) in accounts.iter_mut().enumerate().rev() {
            assert!(!queue.admit(account, false, || task));
        }
        let step = |_| {
            let task = *queue.first().unwrap();
            assert!(queue.admit(&mut accounts[task], true, || task));
            queue.charge(&mut accounts[task], costs[task]);
            queue.admit(&mut accounts[task], false, || task);
            task
        };
        (0..steps).map(step).collect()
    }

    #[test]
    fn each_busy_task_gets_a_share_whatever_its_steps_cost() {
        let (costs, mut used) = ([100_000, 1_000_000, 20_000_000], [0; 3]);
        for task in order(&costs, 50_000) {
            used[task] += costs[task];
        }
        let total: u64 = used.iter().sum();
        assert!(used.iter().all(|&own| own > total / 10), "{used:?}");
    }

    #[test]
    fn a_cheap_task_overtakes_a_burst_of_unknown_ones() {
        let mut costs = [15_000_000; 200];
        costs[0] = 500_000;
        let order = order(&costs, 10_000);
        assert!(order.windows(2).all(|steps| steps.contains(&0)));
        assert_eq!(BTreeSet::from_iter(order).len(), costs.len());
    }

    #[test]
    fn a_stream_of_new_tasks_starves_nobody() {
        let (mut queue, mut old) = (FairQueue::new(), Account::default());
        queue.charge(&mut old, 50_000_000);
        queue.admit(&mut old, false, || "old");
        let mut new = Account::default();
        assert!(queue.admit(&mut new, true, || "new"));
        queue.charge(&mut new, 100_000);
        assert!(!queue.admit(&mut Account::default(), true, || "new"));
        assert_eq!(queue.first(), Some(&"old"));
    }
}
