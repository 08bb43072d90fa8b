//! The memory for large requests, which all connections share.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::charge::{Charge, Total};
use crate::limits::{REQUEST_BYTES_MAX, UNCOUNTED_REQUEST_BYTES};

/// The budget of the node.
#[derive(Debug)]
pub(super) struct RequestBudget {
    pub(super) total: Total,
    /// Lets one connection finish its request above the limit. Without it, incomplete requests could fill the budget and wait
    /// for each other forever.
    overdraft: Arc<Semaphore>,
}

/// A connection's share of the budget.
#[derive(Debug)]
pub(crate) struct RequestShare {
    charge: Charge,
    overdraft: Arc<Semaphore>,
    permit: Option<OwnedSemaphorePermit>,
}

impl RequestBudget {
    pub(super) fn new() -> Self {
        Self {
            total: Total::default(),
            overdraft: Arc::new(Semaphore::new(1)),
        }
    }

    pub(super) fn share(&self) -> RequestShare {
        RequestShare {
            charge: Charge::new(&self.total),
            overdraft: Arc::clone(&self.overdraft),
            permit: None,
        }
    }
}

impl RequestShare {
    /// The connection holds so many bytes of requests.
    pub(crate) fn hold(&mut self, bytes: usize) {
        let counted = bytes.saturating_sub(UNCOUNTED_REQUEST_BYTES);
        self.charge.set(counted);
    }

    /// Whether the budget is used up, and this connection has a part in that.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.charge.held() > 0 && self.charge.total() >= REQUEST_BYTES_MAX
    }

    /// Whether the connection may read on. Only a request that has begun can get the overdraft.
    pub(crate) fn may_grow(&mut self, is_inside_frame: bool) -> bool {
        if !self.is_exhausted() {
            return true;
        }
        if is_inside_frame && self.permit.is_none() {
            self.permit = Arc::clone(&self.overdraft).try_acquire_owned().ok();
        }
        self.permit.is_some()
    }

    /// The request is complete, or is not being read.
    pub(crate) fn return_overdraft(&mut self) {
        self.permit = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_budget_lets_one_incomplete_request_go_on_at_a_time() {
        let budget = RequestBudget::new();
        let [mut first, mut second, mut small] = [(); 3].map(|()| budget.share());
        first.hold(REQUEST_BYTES_MAX);
        assert!(first.may_grow(false), "a part of it is not counted");
        second.hold(REQUEST_BYTES_MAX);
        small.hold(UNCOUNTED_REQUEST_BYTES);
        assert!(!first.may_grow(false), "no new large request begins");
        assert!(first.may_grow(true) && first.may_grow(true));
        assert!(!second.may_grow(true));
        assert!(small.may_grow(true));
        first.return_overdraft();
        assert!(second.may_grow(true) && !first.may_grow(true));
        drop((first, second, small));
        assert_eq!(budget.total.get(), 0);
    }
}
