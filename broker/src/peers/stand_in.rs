//! Repeats a node's heartbeats while its shard thread is in one long step, or waits for a core.
//!
//! It does so only on evidence that the thread is working. A thread that is stopped, deadlocked or
//! blocked by a disk gets no further heartbeat, so its node times out as early as without this.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use thalweg_cluster::peer::Outgoing;
use thalweg_model::BrokerId;
use thalweg_platform::{ThreadId, platform};
use thalweg_replica::limits::RAFT_TICK_MS;
use tokio::time::Instant;

use super::outbox::Outbox;
use super::subjects;
use crate::limits::{BUSY_STEP_MAX, HEARTBEAT_LATE, PROGRESS_SAMPLE};
use crate::metrics::process::{scheduled_time, thread_state};

/// The shard thread's last heartbeat to a node.
#[derive(Clone, Debug)]
struct Heartbeat {
    outbox: Weak<Outbox>,
    payload: Bytes,
    sent_at: Instant,
}

type Heartbeats = BTreeMap<BrokerId, Heartbeat>;

/// The shard thread's handle. The other thread starts with the first heartbeat, and ends with this.
#[derive(Debug, Default)]
pub(super) struct StandIn {
    last: Arc<Mutex<Heartbeats>>,
    is_started: Cell<bool>,
}

impl StandIn {
    pub(super) fn on_heartbeat(&self, to: BrokerId, outbox: &Arc<Outbox>, payload: Bytes) {
        let heartbeat = Heartbeat {
            outbox: Arc::downgrade(outbox),
            payload,
            sent_at: Instant::now(),
        };
        lock(&self.last).insert(to, heartbeat);
        if !self.is_started.get() {
            let (last, shard) = (Arc::downgrade(&self.last), platform().thread_id());
            let builder = thread::Builder::new().name("heartbeats".to_owned());
            self.is_started
                .set(builder.spawn(move || run(&last, shard)).is_ok());
        }
    }
}

fn lock(last: &Mutex<Heartbeats>) -> MutexGuard<'_, Heartbeats> {
    last.lock().unwrap_or_else(PoisonError::into_inner)
}

fn run(last: &Weak<Mutex<Heartbeats>>, shard: ThreadId) {
    while let Some(last) = last.upgrade() {
        let is_late =
            |it: &&Heartbeat| (HEARTBEAT_LATE..BUSY_STEP_MAX).contains(&it.sent_at.elapsed());
        let late: Vec<_> = lock(&last).values().filter(is_late).cloned().collect();
        if !late.is_empty() && is_working(shard) {
            for Heartbeat {
                outbox, payload, ..
            } in late
            {
                if let Some(outbox) = outbox.upgrade() {
                    outbox.push(Outgoing::notification(subjects::HEARTBEAT, payload));
                    outbox.push(Outgoing::notification(subjects::BUSY, Bytes::new()));
                    outbox.write_now();
                }
            }
        }
        thread::sleep(Duration::from_millis(RAFT_TICK_MS));
    }
}

/// Whether a thread runs, waits for a core, or is between two short waits.
fn is_working(thread: ThreadId) -> bool {
    let is_runnable = || thread_state(thread) == Some('R');
    is_runnable() || {
        let before = scheduled_time(thread);
        thread::sleep(PROGRESS_SAMPLE);
        is_runnable() || scheduled_time(thread) > before
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn a_blocked_thread_is_not_working() {
        assert!(is_working(platform().thread_id()));
        let ((report, id), (_release, blocked)) = (mpsc::channel(), mpsc::channel::<()>());
        thread::spawn(move || {
            report.send(platform().thread_id()).unwrap();
            blocked.recv()
        });
        let id = id.recv().unwrap();
        // The thread needs a moment to block.
        while is_working(id) {}
        assert_eq!(thread_state(id), Some('S'));
    }
}
