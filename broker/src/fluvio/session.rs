//! The state that the requests of one connection share.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;

use thalweg_wire::Str;
use thalweg_wire::fluvio::api::{RequestHeader, data_key};
use thalweg_wire::fluvio::data::PartitionKey;
use tokio::sync::{Notify, oneshot};

use super::FluvioApi;
use super::directory::Directory;
use super::outbox::Outbox;
use crate::kafka::local::LocalClient;

/// The limit of streams on one connection. A client opens one for each partition that it reads.
pub(super) const STREAMS_MAX: usize = 1_024;

/// A client's connection, as its requests see it.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) fluvio: Rc<FluvioApi>,
    pub(super) directory: Rc<Directory>,
    pub(super) kafka: LocalClient,
    pub(super) outbox: Outbox,
    /// The local address of the connection.
    pub(super) reached: SocketAddr,
    streams: RefCell<BTreeMap<u32, Rc<Stream>>>,
    last_stream: Cell<u32>,
    /// Completes when the batches of the latest Produce request are ordered.
    last_produce: RefCell<Option<oneshot::Receiver<()>>>,
}

/// A partition that a client reads.
#[derive(Debug)]
pub(super) struct Stream {
    pub(super) id: u32,
    pub(super) partition: PartitionKey,
    /// The consumer name under which offsets are committed.
    pub(super) consumer: Option<Str>,
    /// Notified when the client acknowledges the last response.
    pub(super) taken: Notify,
}

/// Orders a Produce request behind the earlier ones of its connection.
#[derive(Debug)]
pub(super) struct Turn {
    before: Option<oneshot::Receiver<()>>,
    /// Dropped when this request's batches are ordered.
    _over: oneshot::Sender<()>,
}

impl Turn {
    /// Waits until the batches of earlier requests are ordered.
    pub(super) async fn wait(&mut self) {
        if let Some(before) = self.before.take() {
            // Nothing is sent on this channel. It closes when the previous turn is dropped.
            let _over = before.await;
        }
    }
}

impl Session {
    pub(super) fn new(
        fluvio: Rc<FluvioApi>,
        directory: Rc<Directory>,
        kafka: LocalClient,
        reached: SocketAddr,
    ) -> Self {
        Self {
            fluvio,
            directory,
            kafka,
            outbox: Outbox::default(),
            reached,
            streams: RefCell::default(),
            last_stream: Cell::new(0),
            last_produce: RefCell::default(),
        }
    }

    /// Queues a Produce request behind the previous one. Other requests need no order.
    pub(super) fn turn_of(&self, header: &RequestHeader) -> Option<Turn> {
        (header.key == data_key::PRODUCE).then(|| {
            let (over, ended) = oneshot::channel();
            Turn {
                before: self.last_produce.replace(Some(ended)),
                _over: over,
            }
        })
    }

    /// Opens a stream, unless the connection has too many.
    pub(super) fn open_stream(
        &self,
        partition: PartitionKey,
        consumer: Option<Str>,
    ) -> Option<Rc<Stream>> {
        let mut streams = self.streams.borrow_mut();
        if streams.len() >= STREAMS_MAX {
            return None;
        }
        let id = self.last_stream.get() + 1;
        self.last_stream.set(id);
        let stream = Rc::new(Stream {
            id,
            partition,
            consumer,
            taken: Notify::new(),
        });
        streams.insert(id, Rc::clone(&stream));
        Some(stream)
    }

    pub(super) fn stream(&self, id: u32) -> Option<Rc<Stream>> {
        self.streams.borrow().get(&id).cloned()
    }

    pub(super) fn close_stream(&self, id: u32) {
        self.streams.borrow_mut().remove(&id);
    }
}
