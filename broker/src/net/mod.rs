//! Transport: sockets, TLS, framing and memory budgets. Nothing here knows what a frame means.

mod buffers;
pub(crate) mod charge;
mod cold;
pub(crate) mod connection;
mod departure;
mod descriptors;
pub(crate) mod end;
pub(crate) mod input;
pub(crate) mod listener;
pub(crate) mod output;
pub(crate) mod pace;
pub(crate) mod piece;
pub(crate) mod stream;
pub(crate) mod tls;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;

use self::buffers::BufferPool;
use self::charge::Charge;
use self::departure::Departure;
use self::descriptors::connections_max;
use self::input::Input;
use crate::environment::Environment;
use crate::metrics::Metrics;

/// Identifies a client connection for the life of the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ConnectionId(u64);

/// The budgets that the connections of all client listeners share.
#[derive(Debug)]
pub(crate) struct Network {
    metrics: Rc<Metrics>,
    receive_buffers: Rc<RefCell<BufferPool>>,
    request_bytes: Rc<Cell<usize>>,
    response_bytes: Rc<Cell<usize>>,
    /// One for each connection that may be open.
    permits: Arc<Semaphore>,
    /// `connections.max.idle.ms`.
    idle_max: Duration,
    last_id: Cell<u64>,
    departure: Departure,
}

impl Network {
    pub(crate) fn new(env: &Environment) -> Rc<Self> {
        Rc::new(Self {
            metrics: Rc::clone(&env.metrics),
            receive_buffers: Rc::default(),
            request_bytes: Rc::default(),
            response_bytes: Rc::default(),
            permits: Arc::new(Semaphore::new(connections_max())),
            idle_max: env.config.connections_max_idle(),
            last_id: Cell::new(0),
            departure: Departure::default(),
        })
    }

    pub(crate) fn next_connection_id(&self) -> ConnectionId {
        self.last_id.set(self.last_id.get() + 1);
        ConnectionId(self.last_id.get())
    }

    /// The receive buffer of a new connection.
    pub(crate) fn input(&self) -> Input {
        Input::new(&self.receive_buffers)
    }

    /// A new connection's share of [`Self::request_bytes`].
    pub(crate) fn request_charge(&self) -> Charge {
        Charge::new(&self.request_bytes)
    }

    /// A new connection's share of [`Self::response_bytes`].
    pub(crate) fn response_charge(&self) -> Charge {
        Charge::new(&self.response_bytes)
    }

    /// Bytes of large requests in memory.
    pub(crate) fn request_bytes(&self) -> usize {
        self.request_bytes.get()
    }

    /// Bytes of unsent responses in memory.
    pub(crate) fn response_bytes(&self) -> usize {
        self.response_bytes.get()
    }

    /// Closes connections at shutdown.
    pub(crate) fn departure(&self) -> &Departure {
        &self.departure
    }
}
