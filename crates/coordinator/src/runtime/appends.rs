//! Appends whose outcome is open, and what waits for them.

use std::collections::VecDeque;
use std::sync::Arc;

use thalweg_model::Tick;

use super::{Append, AppendId, Form};

/// An append whose outcome is open: its records `R`, the answers `P` that wait for it, and what else
/// follows, `F`.
#[derive(Debug)]
pub(crate) struct OpenAppend<R, P, F = ()> {
    pub(crate) id: AppendId,
    pub(crate) records: Arc<[R]>,
    pub(crate) form: Form,
    pub(crate) parked: Vec<P>,
    pub(crate) follow_up: F,
    /// When its waiters stop waiting; none once they have.
    deadline: Option<Tick>,
}

/// Open appends in log order.
#[derive(Debug)]
pub(crate) struct OpenAppends<R, P, F = ()> {
    next_id: u64,
    queue: VecDeque<OpenAppend<R, P, F>>,
}

impl<R, P, F> Default for OpenAppends<R, P, F> {
    fn default() -> Self {
        Self {
            next_id: 0,
            queue: VecDeque::new(),
        }
    }
}

impl<R, P, F> OpenAppends<R, P, F> {
    /// Opens an append of the coordinator's own.
    pub(crate) fn open(&mut self, records: Vec<R>, follow_up: F, deadline: Tick) -> Append<R> {
        assert!(!records.is_empty(), "an append has records");
        self.open_as(Form::Plain, records, follow_up, deadline)
    }

    /// Opens an append of any form.
    pub(crate) fn open_as(
        &mut self,
        form: Form,
        records: Vec<R>,
        follow_up: F,
        deadline: Tick,
    ) -> Append<R> {
        let id = AppendId(self.next_id);
        self.next_id += 1;
        let records: Arc<[R]> = records.into();
        self.queue.push_back(OpenAppend {
            id,
            records: Arc::clone(&records),
            form,
            parked: Vec::new(),
            follow_up,
            deadline: Some(deadline),
        });
        Append { id, records, form }
    }

    /// Lets an answer wait for an open append; gives it back if that one is overdue already.
    ///
    /// # Panics
    /// If the append is not open.
    pub(crate) fn park(&mut self, id: AppendId, parked: P) -> Result<(), P> {
        let open = self.queue.iter_mut().rev().find(|append| append.id == id);
        let open = open.expect("answers wait for open appends");
        if open.deadline.is_none() {
            return Err(parked);
        }
        open.parked.push(parked);
        Ok(())
    }

    /// The append that the log will hold last.
    pub(crate) fn last(&self) -> Option<AppendId> {
        self.queue.back().map(|append| append.id)
    }

    /// All of them, oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &OpenAppend<R, P, F>> {
        self.queue.iter()
    }

    /// Closes the oldest append, which was committed.
    ///
    /// # Panics
    /// If another one is the oldest: a log commits in order.
    pub(crate) fn commit(&mut self, id: AppendId) -> OpenAppend<R, P, F> {
        let append = self.queue.pop_front();
        let append = append.filter(|append| append.id == id);
        append.expect("appends are committed in the order they were handed out")
    }

    /// Closes an append that did not reach the log.
    ///
    /// # Panics
    /// If the append is not open.
    pub(crate) fn fail(&mut self, id: AppendId) -> OpenAppend<R, P, F> {
        let position = self.queue.iter().position(|append| append.id == id);
        let append = position.and_then(|position| self.queue.remove(position));
        append.expect("an append has one outcome")
    }

    /// Closes everything, oldest first.
    pub(crate) fn abandon(&mut self) -> VecDeque<OpenAppend<R, P, F>> {
        std::mem::take(&mut self.queue)
    }

    /// Shows those that are overdue, once each; they stay open.
    pub(crate) fn each_overdue(
        &mut self,
        now: Tick,
        mut visit: impl FnMut(&mut OpenAppend<R, P, F>),
    ) {
        for append in &mut self.queue {
            match append.deadline {
                // Later ones are not overdue either.
                Some(deadline) if deadline > now => break,
                Some(_) => {
                    append.deadline = None;
                    visit(append);
                }
                None => {}
            }
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Tick> {
        self.queue.iter().find_map(|append| append.deadline)
    }
}
