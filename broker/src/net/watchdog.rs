//! Disconnects the clients while the shard thread waits for a disk that hangs (ADR 0051).
//!
//! That thread creates files, and writes segments itself when the I/O threads fall behind. If it
//! blocks there, its heartbeats stop and other nodes take over, but clients would wait for their
//! responses until they time out. Closing their connections makes them look up the new leaders at
//! once. New connections are closed right after the kernel accepts them, for the same reason.

use std::net::Shutdown;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;

use socket2::SockRef;
use thalweg_platform::{ThreadId, platform};
use tokio::net::{TcpListener, TcpStream};

use crate::limits::{ACCEPT_BACKLOG, WATCHDOG_INTERVAL, WATCHDOG_SAMPLES};
use crate::metrics::process::thread_state;

/// The state shared by the shard thread and the watchdog thread.
#[derive(Debug, Default)]
pub(crate) struct Watchdog {
    /// The sockets of all clients, and some that are closed.
    sockets: Mutex<Vec<Weak<TcpStream>>>,
    listeners: Mutex<Vec<Weak<TcpListener>>>,
    /// The shard thread has run since the last sample.
    has_run: AtomicBool,
}

impl Watchdog {
    pub(super) fn watch(&self, socket: &Arc<TcpStream>) {
        let mut sockets = lock(&self.sockets);
        if sockets.len() == sockets.capacity() {
            sockets.retain(|socket| socket.strong_count() > 0);
            let open = sockets.len();
            sockets.reserve(open);
        }
        sockets.push(Arc::downgrade(socket));
    }

    pub(super) fn watch_listener(&self, listener: &Arc<TcpListener>) {
        lock(&self.listeners).push(Arc::downgrade(listener));
    }

    /// Runs on the shard thread as long as the node does. The watchdog starts once `has_peers`
    /// holds: the clients of a single node have nowhere else to go.
    pub(crate) async fn run(self: Arc<Self>, has_peers: impl Fn() -> bool) {
        let mut is_started = false;
        loop {
            self.has_run.store(true, Ordering::Relaxed);
            if !is_started && has_peers() {
                let (watchdog, shard) = (Arc::clone(&self), platform().thread_id());
                let builder = thread::Builder::new().name("watchdog".to_owned());
                is_started = builder.spawn(move || watchdog.sample(shard)).is_ok();
            }
            tokio::time::sleep(WATCHDOG_INTERVAL).await;
        }
    }

    fn sample(&self, shard: ThreadId) {
        let mut blocked = 0_u32;
        loop {
            thread::sleep(WATCHDOG_INTERVAL);
            let is_blocked = !self.has_run.swap(false, Ordering::Relaxed) && waits_for_disk(shard);
            blocked = if is_blocked {
                blocked.saturating_add(1)
            } else {
                0
            };

            if blocked >= WATCHDOG_SAMPLES {
                self.close_new_connections();
            }
            if blocked == WATCHDOG_SAMPLES {
                for socket in lock(&self.sockets).iter().filter_map(Weak::upgrade) {
                    let _closed_already = SockRef::from(&*socket).shutdown(Shutdown::Both);
                }
                // This comes last, because the log may be on the same disk.
                tracing::warn!(
                    "this node is blocked by a disk that hangs; its clients were disconnected"
                );
            }
        }
    }

    fn close_new_connections(&self) {
        for listener in lock(&self.listeners).iter().filter_map(Weak::upgrade) {
            let listener = SockRef::from(&*listener);
            let waiting = (0..ACCEPT_BACKLOG).map_while(|_| listener.accept().ok());
            waiting.for_each(drop);
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Whether a thread sleeps uninterruptibly, unlike one that is busy or waits for a processor.
fn waits_for_disk(thread: ThreadId) -> bool {
    thread_state(thread) == Some('D')
}
