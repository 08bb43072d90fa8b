//! Collects the steps of the aggregate functions that users wrote, so that one call makes many.
//!
//! Until then a *ticket*, which is an integer, stands for each result.

use std::collections::BTreeMap;
use std::sync::Arc;

use flow_model::aggregation::{Entries, Entry, SharedFunction, Step, Visit};
use flow_model::{Value, codec};

use super::Result;
use crate::event::row_bytes;
use crate::state::{Sorted, concat, decode};

/// An accumulator is sent with this many entries. The function asks for each further one.
const SENT_ENTRIES_MAX: usize = 64;
/// The functions are called once this many steps, or about this many bytes, are waiting.
const STEPS_MAX: usize = 8_192;
const BYTES_MAX: usize = 2 << 20;

/// A call of such a function, with the names of its entries.
#[derive(Clone)]
pub(super) struct UserCall {
    pub(super) function: SharedFunction,
    /// The start of the names of the accumulator's entries.
    pub(super) accumulator: Vec<u8>,
    /// The name of the last result.
    pub(super) result: Vec<u8>,
}

/// The steps that an operator has not made yet, and the results of the others.
#[derive(Default)]
pub(crate) struct Deferred {
    queues: Vec<Queue>,
    /// The results, by their tickets.
    results: Vec<Value>,
    steps: usize,
    bytes: usize,
    /// The origin of the current event, and after a failure that of its step.
    pub(crate) origin: usize,
}

/// The waiting steps of one call.
struct Queue {
    call: UserCall,
    visits: Vec<Visit>,
    /// One for each visit.
    notes: Vec<Note>,
    /// The visit of each key whose accumulator is kept.
    open: BTreeMap<Vec<u8>, usize>,
}

/// What the function need not know of a visit.
#[derive(Default)]
struct Note {
    key: Vec<u8>,
    /// The origin of each step.
    origins: Vec<usize>,
    tickets: Vec<usize>,
    stores_result: bool,
}

/// The entries of the accumulators in a queue.
struct Stored<'a> {
    sorted: &'a mut Sorted,
    queue: &'a Queue,
}

fn without<'a>(prefix: &[u8], entries: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Vec<Entry> {
    let owned = entries.map(|(name, value)| (name[prefix.len()..].to_vec(), value.to_vec()));
    owned.collect()
}

impl Entries for Stored<'_> {
    fn read(&mut self, visit: usize, name: &[u8], is_prefix: bool) -> Result<Vec<Entry>> {
        let (key, prefix) = (&self.queue.notes[visit].key, &self.queue.call.accumulator);
        let name = concat(&[prefix, name]);
        Ok(if is_prefix {
            without(prefix, self.sorted.range(key, &name, &name)?)
        } else {
            let value = self.sorted.get(key, &name)?;
            without(prefix, value.map(|value| (&name[..], value)).into_iter())
        })
    }

    fn write(&mut self, visit: usize, name: &[u8], value: Option<&[u8]>) -> Result {
        let key = &self.queue.notes[visit].key;
        let name = concat(&[&self.queue.call.accumulator, name]);
        match value {
            Some(value) => self.sorted.put(key, &name, value),
            None => self.sorted.remove(key, &name),
        }
    }
}

impl Queue {
    fn serves(&self, call: &UserCall) -> bool {
        Arc::ptr_eq(&self.call.function, &call.function)
            && self.call.accumulator == call.accumulator
    }
}

impl Deferred {
    /// Adds a step for the accumulator of `key`. Returns the note of its visit.
    fn enqueue(
        &mut self,
        sorted: &mut Sorted,
        key: &[u8],
        call: &UserCall,
        step: Step,
    ) -> Result<&mut Note> {
        if self.steps >= STEPS_MAX || self.bytes >= BYTES_MAX {
            self.flush(sorted)?;
        }
        let known = self.queues.iter().position(|it| it.serves(call));
        let index = known.unwrap_or_else(|| {
            self.queues.push(Queue {
                call: call.clone(),
                visits: Vec::new(),
                notes: Vec::new(),
                open: BTreeMap::new(),
            });
            self.queues.len() - 1
        });

        let queue = &mut self.queues[index];
        let visit = queue.open.get(key).copied().unwrap_or(queue.visits.len());
        if visit == queue.visits.len() {
            let prefix = &call.accumulator[..];
            let entries = sorted.leading(key, [prefix, prefix], SENT_ENTRIES_MAX)?;
            let entries = without(prefix, entries);
            let sizes = entries.iter().map(|(name, value)| name.len() + value.len());
            self.bytes += sizes.sum::<usize>();
            queue.open.insert(key.to_vec(), visit);
            queue.visits.push(Visit {
                is_whole: entries.len() < SENT_ENTRIES_MAX,
                entries,
                steps: Vec::new(),
                is_kept: true,
            });
            queue.notes.push(Note {
                key: key.to_vec(),
                ..Note::default()
            });
        }

        if let Step::Accumulate(arguments) | Step::Retract(arguments) = &step {
            self.bytes += row_bytes(arguments.as_list());
        }
        self.steps += 1;
        queue.visits[visit].steps.push(step);
        queue.notes[visit].origins.push(self.origin);
        Ok(&mut queue.notes[visit])
    }

    /// Adds (1) or retracts (-1) a row with these arguments.
    pub(super) fn apply(
        &mut self,
        sorted: &mut Sorted,
        key: &[u8],
        call: &UserCall,
        (arguments, weight): (Value, i64),
    ) -> Result {
        let step = if weight > 0 {
            Step::Accumulate(arguments)
        } else {
            Step::Retract(arguments)
        };
        self.enqueue(sorted, key, call, step).map(drop)
    }

    /// Returns the ticket of the current result. If that `is_stored`, it is the [last](Self::last).
    pub(super) fn evaluate(
        &mut self,
        sorted: &mut Sorted,
        key: &[u8],
        call: &UserCall,
        is_stored: bool,
    ) -> Result<Value> {
        let ticket = self.results.len();
        self.results.push(Value::Null);
        let note = self.enqueue(sorted, key, call, Step::Evaluate)?;
        note.tickets.push(ticket);
        note.stores_result = is_stored;
        Ok(Value::Int(ticket as i64))
    }

    /// Returns the ticket of the last result. A retraction must repeat that, even if the function
    /// would now give another one, as it may for an accumulator that was stored meanwhile.
    pub(super) fn last(
        &mut self,
        sorted: &mut Sorted,
        key: &[u8],
        call: &UserCall,
    ) -> Result<Value> {
        let queue = self.queues.iter().find(|it| it.serves(call));
        let waiting = queue.and_then(|it| it.notes[*it.open.get(key)?].tickets.last().copied());
        let ticket = waiting.unwrap_or(self.results.len());
        if waiting.is_none() {
            let stored = sorted.get(key, &call.result)?.map(decode);
            self.results.push(stored.and_then(|mut it| it.pop()).into());
        }
        Ok(Value::Int(ticket as i64))
    }

    /// Ends the accumulators of `key`, or only that of `call`, before their entries are deleted.
    #[inline]
    pub(super) fn forget(
        &mut self,
        sorted: &mut Sorted,
        key: &[u8],
        call: Option<&UserCall>,
    ) -> Result {
        let mut needs_entries = false;
        for queue in &mut self.queues {
            if call.is_none_or(|call| queue.serves(call))
                && let Some(visit) = queue.open.remove(key)
            {
                queue.visits[visit].is_kept = false;
                needs_entries |= !queue.visits[visit].is_whole;
            }
        }
        if needs_entries {
            self.flush(sorted)?;
        }
        Ok(())
    }

    /// Makes all waiting steps.
    pub(crate) fn flush(&mut self, sorted: &mut Sorted) -> Result {
        (self.steps, self.bytes) = (0, 0);
        for queue in &std::mem::take(&mut self.queues) {
            let results = (queue.call.function).run(&queue.visits, &mut Stored { sorted, queue });
            let results = results.map_err(|(step, cause)| {
                let mut origins = queue.notes.iter().flat_map(|note| &note.origins);
                self.origin = origins.nth(step).copied().unwrap_or(self.origin);
                cause
            })?;

            let tickets = queue.notes.iter().flat_map(|note| &note.tickets);
            for (ticket, result) in tickets.zip(results) {
                self.results[*ticket] = result;
            }
            for (visit, note) in queue.visits.iter().zip(&queue.notes) {
                if let Some(&last) = note.tickets.last()
                    && visit.is_kept
                    && note.stores_result
                {
                    let result = codec::to_bytes(&self.results[last..=last]);
                    sorted.put(&note.key, &queue.call.result, &result)?;
                }
            }
        }
        Ok(())
    }

    /// Replaces tickets by their results. No other ticket is valid afterwards.
    pub(super) fn redeem<'a>(
        &mut self,
        sorted: &mut Sorted,
        tickets: impl Iterator<Item = &'a mut Value>,
    ) -> Result {
        self.flush(sorted)?;
        let results = std::mem::take(&mut self.results);
        tickets.for_each(|ticket| *ticket = results[ticket.as_int() as usize].clone());
        Ok(())
    }
}
