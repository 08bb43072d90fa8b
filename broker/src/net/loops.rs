//! The loops that serve the clients' sockets: one on the shard thread, and one on each network
//! thread. A loop visits all its ready sockets, and then passes one vector to the shard thread.

use std::cell::RefCell;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::Arc;
use std::task::Context;

use tokio::task::coop::unconstrained;

use super::Network;
use super::close_reason::CloseReason;
use super::mailbox::{self, Mailbox};
use super::messages::{Command, Event};
use super::rounds::Rounds;
use super::socket::Socket;
use crate::task::spawn_urgent;

/// The index of the shard thread's loop. Those of the network threads follow it.
pub(super) const INLINE: usize = 0;

/// A message with the id of its connection.
type Addressed<M> = (usize, M);

/// An event on its way to [`super::port::Port::on_news`].
pub(crate) struct News<T>(pub(super) Event<T>);

/// The shard thread's end of all loops.
pub(crate) struct Loops<T> {
    pub(super) network: Rc<Network>,
    outboxes: Vec<Outbox<T>>,
    news: Arc<Mailbox<Addressed<News<T>>>>,
}

struct Outbox<T> {
    unsent: RefCell<Vec<Addressed<Command<T>>>>,
    mailbox: Arc<Mailbox<Addressed<Command<T>>>>,
}

impl<T: Send + 'static> Loops<T> {
    pub(crate) fn start(network: &Rc<Network>) -> Rc<Self> {
        let news = Arc::<Mailbox<_>>::default();
        let threads = network.threads().all().iter().map(Some);
        let outboxes = [None].into_iter().chain(threads).map(|thread| {
            let mailbox = Arc::<Mailbox<_>>::default();
            // Tokio's budget would make sockets look unready after 128 of them.
            let task = unconstrained(serve_sockets(Arc::clone(&mailbox), Arc::clone(&news)));
            match thread {
                Some(thread) => thread.spawn_uncounted(task),
                // Its rounds are bounded. As an ordinary task, it would get one connection's share.
                None => drop(spawn_urgent(task)),
            }
            Outbox {
                unsent: RefCell::default(),
                mailbox,
            }
        });
        Rc::new(Self {
            network: Rc::clone(network),
            outboxes: outboxes.collect(),
            news,
        })
    }
}

impl<T> Loops<T> {
    /// Queues a command for the next [`Self::flush`].
    pub(super) fn push(&self, index: usize, id: usize, command: Command<T>) {
        self.outboxes[index].unsent.borrow_mut().push((id, command));
    }

    /// Passes each loop its commands. A task that has used a port calls this before it yields.
    pub(crate) fn flush(&self) {
        for outbox in &self.outboxes {
            outbox.mailbox.send(&mut outbox.unsent.borrow_mut());
        }
    }

    /// See [`Mailbox::has_messages`].
    pub(crate) fn has_news(&self, context: &Context<'_>) -> bool {
        self.news.has_messages(context)
    }

    /// See [`Mailbox::take`].
    pub(crate) fn take_news(&self, empty: &mut Vec<Addressed<News<T>>>) {
        self.news.take(empty);
    }
}

impl<T> std::fmt::Debug for Loops<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Loops({})", self.outboxes.len())
    }
}

/// The sockets of one thread.
struct Sockets<T> {
    by_id: Vec<Option<Box<Socket<T>>>>,
    woken: Arc<Mailbox<usize>>,
    news: Vec<Addressed<News<T>>>,
}

async fn serve_sockets<T>(
    inbox: Arc<Mailbox<Addressed<Command<T>>>>,
    shard: Arc<Mailbox<Addressed<News<T>>>>,
) {
    let woken = Arc::<Mailbox<usize>>::default();
    let mut sockets = Sockets {
        by_id: Vec::new(),
        woken: Arc::clone(&woken),
        news: Vec::new(),
    };
    let (mut rounds, mut commands, mut ids) = (Rounds::default(), Vec::new(), Vec::new());
    loop {
        let has_news =
            |context: &Context<'_>| inbox.has_messages(context) || woken.has_messages(context);
        rounds.next(has_news).await;
        inbox.take(&mut commands);
        for (id, command) in commands.drain(..) {
            sockets.apply(id, command);
            rounds.push(id);
        }
        woken.take(&mut ids);
        ids.drain(..).for_each(|id| rounds.push(id));
        rounds.run(|id, stop_at| sockets.visit(id, stop_at));
        shard.send(&mut sockets.news);
    }
}

impl<T> Sockets<T> {
    fn apply(&mut self, id: usize, command: Command<T>) {
        if self.by_id.len() <= id {
            self.by_id.resize_with(id + 1, || None);
        }
        let slot = &mut self.by_id[id];
        match (command, slot.as_mut()) {
            (Command::Open(mut socket), _) => {
                socket.waker = mailbox::waker(&self.woken, id);
                *slot = Some(socket);
            }
            // The command has crossed the news that its socket is closed.
            (_, None) => {}
            (Command::Leave, Some(_)) => {
                let left = slot.take().map(|socket| (id, News(Event::Left(socket))));
                self.news.extend(left);
            }
            (
                Command::Respond {
                    payload,
                    charge,
                    taken,
                },
                Some(socket),
            ) => {
                socket.on_taken(taken);
                socket.on_response(payload, charge);
            }
            (Command::Taken(weight), Some(socket)) => socket.on_taken(weight),
            (Command::Terms(terms), Some(socket)) => socket.terms = terms,
            (Command::Close(closing), Some(socket)) => socket.closing = Some(closing),
        }
    }

    /// Returns whether the socket has more to do. A panic ends only its connection.
    fn visit(&mut self, id: usize, stop_at: tokio::time::Instant) -> bool {
        let Some(socket) = &mut self.by_id[id] else {
            return false;
        };
        let mut report = |event| self.news.push((id, News(event)));
        let visit = AssertUnwindSafe(|| socket.visit(stop_at, &mut report));
        let end = match catch_unwind(visit) {
            Ok(Ok(has_more)) => return has_more,
            Ok(Err(end)) => end,
            Err(_panic) => CloseReason::Io(io::Error::other("its socket failed unexpectedly")),
        };
        if let Some(socket) = self.by_id[id].take() {
            socket.close();
        }
        self.news.push((id, News(Event::Closed(end))));
        false
    }
}
