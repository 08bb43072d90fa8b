//! A queue between threads that is limited in bytes and never makes its sender wait.

use std::fmt::Display;
use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::Instant;

use super::limits::{QUEUE_BYTES, WARNING_INTERVAL};

/// An item counts towards the limit until its permit is dropped.
pub(super) type Receiver<T> = mpsc::UnboundedReceiver<(T, OwnedSemaphorePermit)>;

#[derive(Debug)]
pub(super) struct Sender<T> {
    items: mpsc::UnboundedSender<(T, OwnedSemaphorePermit)>,
    bytes: Arc<Semaphore>,
}

pub(super) fn channel<T>() -> (Sender<T>, Receiver<T>) {
    let (items, receiver) = mpsc::unbounded_channel();
    let bytes = Arc::new(Semaphore::new(QUEUE_BYTES));
    (Sender { items, bytes }, receiver)
}

impl<T> Sender<T> {
    /// False if there is no room.
    pub(super) fn offer(&self, item: T, bytes: usize) -> bool {
        let bytes = u32::try_from(bytes + size_of::<T>()).unwrap_or(u32::MAX);
        let permit = Arc::clone(&self.bytes).try_acquire_many_owned(bytes);
        permit.is_ok_and(|permit| self.items.send((item, permit)).is_ok())
    }
}

/// Logs the failures of a queue's destination, but not every one.
#[derive(Debug, Default)]
pub(super) struct Warnings(Option<Instant>);

impl Warnings {
    pub(super) fn warn(&mut self, message: impl Display) {
        if self.0.is_none_or(|last| last.elapsed() > WARNING_INTERVAL) {
            self.0 = Some(Instant::now());
            tracing::warn!("{message}");
        }
    }
}
