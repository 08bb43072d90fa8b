//! Carries vectors of messages from any thread to one task.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Wake, Waker};

/// An unbounded queue. A whole vector costs one lock and at most one wake-up.
#[derive(Debug)]
pub(crate) struct Mailbox<T>(Mutex<Contents<T>>);

#[derive(Debug)]
struct Contents<T> {
    messages: Vec<T>,
    /// Set while the receiver waits.
    receiver: Option<Waker>,
}

impl<T> Default for Mailbox<T> {
    fn default() -> Self {
        Self(Mutex::new(Contents {
            messages: Vec::new(),
            receiver: None,
        }))
    }
}

impl<T> Mailbox<T> {
    fn lock(&self) -> MutexGuard<'_, Contents<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn add(&self, add: impl FnOnce(&mut Vec<T>)) {
        let mut contents = self.lock();
        add(&mut contents.messages);
        let receiver = contents.receiver.take();
        drop(contents);
        receiver.into_iter().for_each(Waker::wake);
    }

    /// Moves all of `messages` into the mailbox. The receiver gets them together.
    pub(crate) fn send(&self, messages: &mut Vec<T>) {
        if !messages.is_empty() {
            self.add(|queue| queue.append(messages));
        }
    }

    /// Exchanges the messages for an empty vector, which keeps the allocations of both.
    pub(crate) fn take(&self, empty: &mut Vec<T>) {
        std::mem::swap(&mut self.lock().messages, empty);
    }

    /// Whether there are messages. If not, the next one wakes the task.
    pub(crate) fn has_messages(&self, context: &Context<'_>) -> bool {
        let mut contents = self.lock();
        if contents.messages.is_empty() && contents.receiver.is_none() {
            contents.receiver = Some(context.waker().clone());
        }
        !contents.messages.is_empty()
    }
}

/// A waker that sends `id` to the mailbox. It tells a task which of its connections is ready.
pub(crate) fn waker(mailbox: &Arc<Mailbox<usize>>, id: usize) -> Waker {
    Arc::new(Sender(Arc::clone(mailbox), id)).into()
}

struct Sender(Arc<Mailbox<usize>>, usize);

impl Wake for Sender {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.0.add(|queue| queue.push(self.1));
    }
}
