//! The shard thread's stage of Produce: one task starts and finishes these requests for all
//! connections.
//!
//! The sockets' loops decode a round of requests, this task appends them, and the loops encode the
//! responses of each journal block. Every stage runs over many requests while its code and data are
//! in the processor's caches. See ADR 0104.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Waker};

use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::Instant;

use super::decode::Incoming;
use super::session::Session;
use crate::limits::HEAVY_ROUND_TIME;
use crate::net::Network;
use crate::net::close_reason::CloseReason;
use crate::net::loops::Loops;
use crate::net::mailbox::{self, Mailbox};
use crate::net::rounds::Rounds;
use crate::partition::Partitions;
use crate::task::spawn_urgent;

pub(super) type SharedSession = Rc<RefCell<Session>>;

/// The sessions of all listeners.
pub(super) struct Stage {
    pub(super) loops: Rc<Loops<Incoming>>,
    /// By id. A session stays here until its socket is closed.
    sessions: RefCell<Vec<Option<SharedSession>>>,
    free_ids: RefCell<Vec<usize>>,
    /// The sessions whose oldest request has completed its appends.
    woken: Arc<Mailbox<usize>>,
    partitions: Rc<Partitions>,
    /// The sessions whose next Produce request waits for the disk, oldest first. Without this order,
    /// the room that a block frees would go to the producers that it has just answered.
    disk_queue: RefCell<VecDeque<usize>>,
    /// The disk has room although sessions wait for it.
    room_found: Notify,
}

impl Stage {
    pub(super) fn start(network: &Rc<Network>, partitions: &Rc<Partitions>) -> Rc<Self> {
        let stage = Rc::new(Self {
            loops: Loops::start(network),
            sessions: RefCell::default(),
            free_ids: RefCell::default(),
            woken: Arc::default(),
            partitions: Rc::clone(partitions),
            disk_queue: RefCell::default(),
            room_found: Notify::new(),
        });
        // Its rounds are bounded. As an ordinary task, it would get one connection's share.
        spawn_urgent(Rc::clone(&stage).run());
        spawn_urgent(Rc::clone(&stage).serve_disk_queue());
        stage
    }

    /// Adds the session that `create` makes from its id, and the waker that schedules its visit.
    pub(super) fn add(&self, create: impl FnOnce((usize, Waker)) -> Session) -> SharedSession {
        let mut sessions = self.sessions.borrow_mut();
        let id = self.free_ids.borrow_mut().pop().unwrap_or_else(|| {
            sessions.push(None);
            sessions.len() - 1
        });
        let session = create((id, mailbox::waker(&self.woken, id)));
        Rc::clone(sessions[id].insert(Rc::new(RefCell::new(session))))
    }

    /// Queues a session if the disk is behind or others wait for it, and returns whether it has.
    pub(super) fn joins_disk_queue(&self, id: usize) -> bool {
        let mut queue = self.disk_queue.borrow_mut();
        if !self.partitions.is_disk_behind() {
            if queue.is_empty() {
                return false;
            }
            // Room can also come without a write, as when a leader steps down.
            self.room_found.notify_waiters();
        }
        queue.push_back(id);
        true
    }

    /// Starts one request of each waiting session in turn, while the disk has room.
    async fn serve_disk_queue(self: Rc<Self>) {
        let next = || {
            let mut queue = self.disk_queue.borrow_mut();
            queue.pop_front_if(|_| !self.partitions.is_disk_behind())
        };
        loop {
            let stop_at = Instant::now() + HEAVY_ROUND_TIME;
            let mut is_time_over = false;
            while !is_time_over && let Some(id) = next() {
                if let Some(session) = self.session(id) {
                    session.borrow_mut().grant_disk_turn();
                }
                if self.visit(id, stop_at) {
                    self.woken.send(&mut vec![id]);
                }
                is_time_over = Instant::now() >= stop_at;
            }
            self.loops.flush();
            if is_time_over {
                yield_now().await;
            } else {
                tokio::select! {
                    biased;
                    () = self.partitions.capacity_available() => {}
                    () = self.room_found.notified() => {}
                }
            }
        }
    }

    fn session(&self, id: usize) -> Option<SharedSession> {
        self.sessions.borrow()[id].clone()
    }

    async fn run(self: Rc<Self>) {
        let (mut rounds, mut news, mut ids) = (Rounds::default(), Vec::new(), Vec::new());
        loop {
            let has_news = |context: &Context<'_>| {
                self.loops.has_news(context) || self.woken.has_messages(context)
            };
            rounds.next(has_news).await;
            self.woken.take(&mut ids);
            ids.drain(..).for_each(|id| rounds.push(id));
            self.loops.take_news(&mut news);
            for (id, item) in news.drain(..) {
                if let Some(session) = self.session(id) {
                    session.borrow_mut().port.on_news(item);
                    rounds.push(id);
                }
            }
            rounds.run(|id, stop_at| self.visit(id, stop_at));
            self.loops.flush();
        }
    }

    /// Returns whether the session has more to do. A panic ends only its connection.
    fn visit(&self, id: usize, stop_at: Instant) -> bool {
        let Some(session) = self.session(id) else {
            return false;
        };
        let session = &mut *session.borrow_mut();
        let visited = catch_unwind(AssertUnwindSafe(|| session.visit(stop_at)));
        if visited.is_err() {
            let error = io::Error::other("a request failed unexpectedly");
            session.fail(CloseReason::Io(error));
        }
        if session.port.is_closed() {
            self.sessions.borrow_mut()[id] = None;
            self.free_ids.borrow_mut().push(id);
        }
        visited.unwrap_or(false)
    }
}

impl std::fmt::Debug for Stage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Stage").finish_non_exhaustive()
    }
}
