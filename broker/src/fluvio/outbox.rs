//! What a connection has to send: requests and streams of it put their answers here, in any order.

use std::cell::RefCell;

use bytes::Bytes;
use thalweg_wire::fluvio::Field;
use thalweg_wire::fluvio::api::response_frame;
use tokio::sync::Notify;

/// Frames that wait for the socket.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    frames: RefCell<Vec<Bytes>>,
    arrived: Notify,
}

impl Outbox {
    /// Adds an answer in the request's version. One that does not fit the protocol is left out and logged: names and texts
    /// of this node are far shorter.
    pub(super) fn put<F: Field>(&self, answer: &F, (version, correlation_id): (i16, i32)) {
        match response_frame(answer, version, correlation_id) {
            Ok(frame) => self.put_frame(frame),
            Err(error) => tracing::error!(%error, "cannot encode a Fluvio response"),
        }
    }

    pub(super) fn put_frame(&self, frame: Bytes) {
        self.frames.borrow_mut().push(frame);
        self.arrived.notify_one();
    }

    /// Takes all that is there.
    pub(super) fn take(&self) -> Vec<Bytes> {
        std::mem::take(&mut self.frames.borrow_mut())
    }

    /// Waits until something was put in.
    pub(super) async fn arrived(&self) {
        self.arrived.notified().await;
    }
}
