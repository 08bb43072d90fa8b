//! The memory for large requests, which all connections share.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::charge::{Charge, Total};
use crate::limits::{REQUEST_BUDGET_RETRY, UNCOUNTED_REQUEST_BYTES};

/// The budget of the node.
#[derive(Debug)]
pub(super) struct RequestBudget {
    pub(super) total: Total,
    bytes_max: usize,
    /// Lets one connection finish its request above the limit. Without it, incomplete requests
    /// could fill the budget and wait for each other forever. It stays with that request until its
    /// memory is released.
    overdraft: Arc<Semaphore>,
}

/// A connection's share of the budget.
#[derive(Debug)]
pub(crate) struct RequestShare {
    charge: Charge,
    bytes_max: usize,
    overdraft: Arc<Semaphore>,
    permit: Option<OwnedSemaphorePermit>,
    /// The last [`Self::may_grow`] returned false.
    was_refused: bool,
}

impl RequestBudget {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            total: Total::default(),
            overdraft: Arc::new(Semaphore::new(1)),
        }
    }

    pub(super) fn share(&self) -> RequestShare {
        RequestShare {
            charge: Charge::new(&self.total),
            bytes_max: self.bytes_max,
            overdraft: Arc::clone(&self.overdraft),
            permit: None,
            was_refused: false,
        }
    }
}

impl RequestShare {
    /// Sets the request bytes that the connection holds. A decrease releases the overdraft.
    pub(crate) fn hold(&mut self, bytes: usize) {
        let counted = bytes.saturating_sub(UNCOUNTED_REQUEST_BYTES);
        if counted == 0 || counted < self.charge.held() {
            self.permit = None;
        }
        self.charge.set(counted);
    }

    /// Whether the budget is used up and this connection holds some of it.
    fn is_exhausted(&self) -> bool {
        self.charge.held() > 0 && self.charge.total() >= self.bytes_max
    }

    /// How large the connection's buffer may become with its next read. Without room in the budget
    /// it grows just enough to be counted, so that many connections cannot each take a whole frame.
    /// None with the overdraft.
    ///
    /// `size_within` gives the size of the new buffer, if one is needed. That is charged here,
    /// because other threads would take the same room while it is being filled.
    pub(super) fn claim_buffer(
        &mut self,
        size_within: impl Fn(Option<usize>) -> Option<usize>,
    ) -> Option<usize> {
        loop {
            let (total, held) = (self.charge.total(), self.charge.held());
            let room = self.bytes_max.saturating_sub(total);
            let bytes_max = (self.permit.is_none()).then(|| UNCOUNTED_REQUEST_BYTES + held + room);
            let size = size_within(bytes_max).unwrap_or(0);
            let counted = size.saturating_sub(UNCOUNTED_REQUEST_BYTES);
            if counted <= held || self.charge.try_raise(counted, total) {
                return bytes_max;
            }
        }
    }

    /// Whether the connection may keep reading. Only a partly received request can get the
    /// overdraft.
    pub(crate) fn may_grow(&mut self, is_inside_frame: bool) -> bool {
        let is_exhausted = self.is_exhausted();
        if is_exhausted && is_inside_frame && self.permit.is_none() {
            self.permit = Arc::clone(&self.overdraft).try_acquire_owned().ok();
        }
        self.was_refused = is_exhausted && self.permit.is_none();
        !self.was_refused
    }

    /// Cancels the retry, because the connection can read into memory that is already charged.
    pub(super) fn cancel_retry(&mut self) {
        self.was_refused = false;
    }

    /// When to retry after a refusal. The total cannot decide this, because another thread may have
    /// lowered it since.
    pub(crate) fn retry(&self) -> Option<Instant> {
        self.was_refused
            .then(|| Instant::now() + REQUEST_BUDGET_RETRY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::REQUEST_BYTES_MAX;

    #[test]
    fn full_budget_grants_overdraft_to_one_partial_request_at_a_time() {
        let budget = RequestBudget::new(REQUEST_BYTES_MAX);
        let [mut first, mut second, mut small] = [(); 3].map(|()| budget.share());
        first.hold(REQUEST_BYTES_MAX);
        assert!(first.may_grow(false), "a part of it is not counted");
        second.hold(REQUEST_BYTES_MAX);
        small.hold(UNCOUNTED_REQUEST_BYTES);
        assert!(!first.may_grow(false), "no new large request begins");
        assert!(first.may_grow(true) && first.may_grow(true));
        assert!(!second.may_grow(true));
        assert!(small.may_grow(true));
        // The complete request waits in its session's queue, and the next one begins.
        first.hold(REQUEST_BYTES_MAX + 2 * UNCOUNTED_REQUEST_BYTES);
        assert!(!second.may_grow(true), "the request is still in memory");
        first.hold(3 * UNCOUNTED_REQUEST_BYTES);
        assert!(second.may_grow(true) && !first.may_grow(true));
        drop((first, second, small));
        assert_eq!(budget.total.get(), 0);
    }

    #[test]
    fn two_connections_cannot_claim_the_same_room() {
        let budget = RequestBudget::new(REQUEST_BYTES_MAX);
        let [mut first, mut second] = [(); 2].map(|()| budget.share());
        let whole = UNCOUNTED_REQUEST_BYTES + REQUEST_BYTES_MAX;
        assert_eq!(first.claim_buffer(|limit| limit), Some(whole));
        assert_eq!(
            second.claim_buffer(|limit| limit),
            Some(UNCOUNTED_REQUEST_BYTES)
        );
        assert_eq!(budget.total.get(), REQUEST_BYTES_MAX);
    }

    #[test]
    fn refused_connection_retries_even_if_the_budget_has_since_been_freed() {
        let budget = RequestBudget::new(REQUEST_BYTES_MAX);
        let [mut large, mut refused] = [(); 2].map(|()| budget.share());
        large.hold(REQUEST_BYTES_MAX);
        refused.hold(2 * UNCOUNTED_REQUEST_BYTES);
        assert!(!refused.may_grow(false));
        drop(large);
        assert!(refused.retry().is_some());
        assert!(refused.may_grow(false) && refused.retry().is_none());
    }
}
