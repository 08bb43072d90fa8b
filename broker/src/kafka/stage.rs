//! The shard thread's stage of Produce: one task starts and finishes these requests for all
//! connections.
//!
//! The sockets' loops decode a round of requests, this task appends them, and the loops encode the
//! responses of each journal block. Every stage runs over many requests while its code and data are
//! in the processor's caches. See `docs/internals/produce-path.md`.

use std::cell::RefCell;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Waker};

use tokio::time::Instant;

use super::decode::Incoming;
use super::session::Session;
use crate::net::Network;
use crate::net::close_reason::CloseReason;
use crate::net::loops::Loops;
use crate::net::mailbox::{self, Mailbox};
use crate::net::rounds::Rounds;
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
}

impl Stage {
    pub(super) fn start(network: &Rc<Network>) -> Rc<Self> {
        let stage = Rc::new(Self {
            loops: Loops::start(network),
            sessions: RefCell::default(),
            free_ids: RefCell::default(),
            woken: Arc::default(),
        });
        // Its rounds are bounded. As an ordinary task, it would get one connection's share.
        spawn_urgent(Rc::clone(&stage).run());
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
