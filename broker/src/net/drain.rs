//! Drains client connections at shutdown, so that clients receive their outstanding responses.

use std::cell::Cell;

use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use tokio::time::{Instant, timeout_at};

use crate::limits::{SHUTDOWN_DRAIN_TIMEOUT, SHUTDOWN_REDIRECT_PERIOD};

/// The state of the shutdown drain, and the count of open connections.
#[derive(Debug, Default)]
pub(crate) struct Drain {
    until: Cell<Option<Instant>>,
    /// When leadership was handed over. If set, only connections that have received a leader hint
    /// since then are drained.
    redirected_since: Cell<Option<Instant>>,
    started: Notify,
    connections: Cell<usize>,
    closed: Notify,
}

/// An open connection that the drain waits for.
#[derive(Debug)]
pub(crate) struct DrainGuard<'a>(&'a Drain);

impl Drain {
    /// Counts a connection until it ends.
    pub(crate) fn register(&self) -> DrainGuard<'_> {
        self.connections.set(self.connections.get() + 1);
        DrainGuard(self)
    }

    /// The time by which a connection must close, if it is being drained. `redirected_at` is when
    /// its client last received a leader hint.
    pub(crate) fn deadline(&self, redirected_at: Option<Instant>) -> Option<Instant> {
        let until = self.until.get();
        until.filter(|_| {
            self.redirected_since
                .get()
                .is_none_or(|since| redirected_at >= Some(since))
        })
    }

    /// Completes when the drain begins, or is extended to all connections.
    pub(crate) fn changed(&self) -> Notified<'_> {
        self.started.notified()
    }

    /// Makes all connections send their outstanding responses and close. After a leadership
    /// handover, clients first get a grace period to receive a leader hint: requests in transit at
    /// the close get no response, and some clients then back off.
    pub(crate) async fn drain_connections(&self, handover_at: Option<Instant>) {
        let mut until = Instant::now() + SHUTDOWN_DRAIN_TIMEOUT;
        if handover_at.is_some() {
            let grace_end = Instant::now() + SHUTDOWN_REDIRECT_PERIOD;
            until += SHUTDOWN_REDIRECT_PERIOD;
            self.begin(until, handover_at);
            self.await_closed(grace_end).await;
        }
        self.begin(until, None);
        self.await_closed(until).await;
    }

    fn begin(&self, until: Instant, redirected_since: Option<Instant>) {
        self.redirected_since.set(redirected_since);
        self.until.set(Some(until));
        self.started.notify_waiters();
    }

    /// Waits until all connections have closed, or until the deadline.
    async fn await_closed(&self, until: Instant) {
        while self.connections.get() > 0 {
            let closed = self.closed.notified();
            if timeout_at(until, closed).await.is_err() {
                return;
            }
        }
    }
}

impl Drop for DrainGuard<'_> {
    fn drop(&mut self) {
        self.0.connections.set(self.0.connections.get() - 1);
        self.0.closed.notify_waiters();
    }
}
