//! Transport: sockets, TLS, framing and memory budgets. Nothing here knows what a frame means.
//!
//! A client's connection has two halves. Its [`socket::Socket`] is in one of the [`loops`], at first
//! that of the shard thread. Its [`port::Port`] stays on the shard thread.

pub(crate) mod alarm;
pub(crate) mod budget;
mod buffers;
pub(crate) mod charge;
pub(crate) mod close_reason;
mod cold_read;
mod connection;
pub(crate) mod descriptors;
pub(crate) mod drain;
pub(crate) mod input;
pub(crate) mod listener;
pub(crate) mod loops;
pub(crate) mod mailbox;
pub(crate) mod messages;
pub(crate) mod output;
pub(crate) mod pace;
pub(crate) mod piece;
pub(crate) mod port;
mod read_ahead;
mod relief;
pub(crate) mod rounds;
mod socket;
pub(crate) mod stream;
pub(crate) mod threads;
pub(crate) mod tls;
mod watchdog;

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;

use self::budget::{RequestBudget, RequestShare};
use self::buffers::SharedPool;
use self::charge::{Charge, Total};
use self::descriptors::connections_max;
use self::drain::Drain;
use self::input::Input;
use self::threads::Threads;
use self::watchdog::Watchdog;
use crate::environment::Environment;
use crate::limits::{EDGE_POOLED_BYTES_MAX, SMALL_RESPONSE_BYTES};
use crate::memory::MemoryLimit;
use crate::metrics::Metrics;
use crate::saturation::Saturation;

/// Identifies a client connection for the life of the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ConnectionId(u64);

/// The budgets that the connections of all client listeners share.
#[derive(Debug)]
pub(crate) struct Network {
    metrics: Rc<Metrics>,
    threads: Rc<Threads>,
    receive_buffers: SharedPool,
    requests: RequestBudget,
    response_bytes: Total,
    memory: MemoryLimit,
    /// One for each connection that may be open.
    permits: Arc<Semaphore>,
    connections_max: usize,
    saturation: Rc<Saturation>,
    /// `connections.max.idle.ms`.
    idle_max: Duration,
    last_id: Cell<u64>,
    drain: Drain,
    watchdog: Arc<Watchdog>,
}

impl Network {
    pub(crate) fn new(env: &Environment, threads: &Rc<Threads>) -> Rc<Self> {
        let connections_max = connections_max(threads.all().len());
        Rc::new(Self {
            metrics: Rc::clone(&env.metrics),
            threads: Rc::clone(threads),
            receive_buffers: SharedPool::new(match env.config.edge() {
                Some(_) => EDGE_POOLED_BYTES_MAX,
                None => env.config.memory().pooled_buffers(),
            }),
            requests: RequestBudget::new(env.config.memory().requests()),
            response_bytes: Total::default(),
            memory: env.config.memory(),
            permits: Arc::new(Semaphore::new(connections_max)),
            connections_max,
            saturation: Rc::clone(&env.saturation),
            idle_max: env.config.connections_max_idle(),
            last_id: Cell::new(0),
            drain: Drain::default(),
            watchdog: Arc::default(),
        })
    }

    /// See [`Watchdog::run`].
    pub(crate) fn start_watchdog(&self, has_peers: impl Fn() -> bool + 'static) {
        crate::task::spawn_local(Arc::clone(&self.watchdog).run(has_peers));
    }

    pub(crate) fn next_connection_id(&self) -> ConnectionId {
        self.last_id.set(self.last_id.get() + 1);
        ConnectionId(self.last_id.get())
    }

    pub(crate) fn threads(&self) -> &Threads {
        &self.threads
    }

    fn open_connections(&self) -> usize {
        self.connections_max - self.permits.available_permits()
    }

    /// The receive buffer of a new connection.
    pub(crate) fn input(&self) -> Input {
        Input::new(&self.receive_buffers)
    }

    /// A new connection's share of [`Self::request_bytes`].
    pub(crate) fn request_share(&self) -> RequestShare {
        self.requests.share()
    }

    /// A new connection's share of [`Self::response_bytes`].
    pub(crate) fn response_charge(&self) -> Charge {
        Charge::new(&self.response_bytes)
    }

    /// Bytes of large requests in memory.
    pub(crate) fn request_bytes(&self) -> usize {
        self.requests.total.get()
    }

    /// Bytes of unsent responses in memory.
    pub(crate) fn response_bytes(&self) -> usize {
        self.response_bytes.get()
    }

    /// The size limit for a response whose records cannot be sent from files.
    pub(crate) fn room_for_records(&self) -> usize {
        let room = (self.memory.responses()).saturating_sub(self.response_bytes());
        room.max(SMALL_RESPONSE_BYTES / 2)
    }

    /// Whether unsent responses have all but used up their budget.
    pub(crate) fn is_short_of_memory(&self) -> bool {
        self.response_bytes() + SMALL_RESPONSE_BYTES >= self.memory.responses()
    }

    /// Closes connections at shutdown.
    pub(crate) fn drain(&self) -> &Drain {
        &self.drain
    }
}
