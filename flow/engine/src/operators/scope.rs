//! What an operator sees: the state of the current key, the time and the output.

use flow_expr::Context;
use flow_model::{Kind, Row, Value, Zone, codec};
use flow_plan::{Clock, Time};

use super::{DecodedRows, Deferred, Held, Packer, Result};
use crate::state::{Bytes, Cells, Sorted, Timers, concat, decode, decode_int};

/// An operator's access to the state, timers and output of the current key.
pub(crate) struct Scope {
    pub(crate) key: Vec<u8>,
    pub(crate) cells: Cells,
    pub(crate) sorted: Sorted,
    /// Finds entries by something other than their names, or saves reading them. It can be rebuilt
    /// from them.
    pub(crate) index: Sorted,
    pub(crate) held: Held,
    pub(crate) deferred: Deferred,
    /// The packer of each input of a regular join.
    pub(crate) packers: [Packer; 2],
    pub(crate) decoded: DecodedRows,
    pub(crate) event_timers: Timers,
    pub(crate) clock_timers: Timers,
    pub(crate) context: Context,
    pub(crate) zone: Zone,
    pub(crate) update_before: bool,
    pub(crate) output: Vec<Row>,
    pub(crate) late_rows: u64,
    pub(crate) unmatched_retractions: u64,
    /// Reused from row to row, for encoding and for the operator.
    pub(crate) buffer: Vec<u8>,
    pub(crate) scratch: Vec<Value>,
    pub(crate) name: Vec<u8>,
    /// Whether the operator belongs to a view. Only such an operator uses the fields below.
    pub(crate) is_in_view: bool,
    /// The results that the current batch may still have before its rows are postponed.
    pub(crate) allowance: usize,
    pub(crate) postponed: Vec<(Bytes, i64)>,
    pub(crate) errors: Errors,
}

/// The causes for which rows have no result, each with the change in the number of those rows.
pub(crate) type Errors = Vec<(String, i64)>;

/// When a postponed task is done.
#[derive(Clone, Copy)]
pub(crate) enum Turn {
    /// It is half done, and the operator applies no other row before it.
    Next,
    /// The tasks of a key are done in the order of their bytes.
    Later,
}

/// The name and the values of a sorted entry.
pub(super) type Entry = (Bytes, Vec<Value>);

pub(super) fn entry((name, value): (&[u8], &[u8])) -> Entry {
    (Bytes::from_slice(name), decode(value))
}

/// A row's event time, or the wall clock.
pub(super) fn time_of(time: Time, values: &[Value], context: &Context) -> Result<i64> {
    match (time.clock, &values[time.column]) {
        (Clock::Processing, _) => Ok(context.now_ms),
        (_, Value::Timestamp(time)) => Ok(time.millis),
        _ => Err("the event time of a row is NULL; filter such rows out or give them a time with COALESCE".to_owned()),
    }
}

impl Scope {
    pub(super) fn cell(&mut self) -> Result<Option<Vec<Value>>> {
        Ok(self.cells.get(&self.key)?.map(decode))
    }

    pub(super) fn set_cell(&mut self, values: &[Value]) -> Result {
        self.cells.set(&self.key, Some(values))
    }

    pub(super) fn get(&mut self, name: &[u8]) -> Result<Option<Vec<Value>>> {
        Ok(self.sorted.get(&self.key, name)?.map(decode))
    }

    pub(super) fn put(&mut self, name: &[u8], values: &[Value]) -> Result {
        self.buffer.clear();
        codec::put_all(&mut self.buffer, values);
        self.sorted.put(&self.key, name, &self.buffer)
    }

    pub(super) fn remove(&mut self, name: &[u8]) -> Result {
        self.sorted.remove(&self.key, name)
    }

    /// The entries from `first` to all that start with `last`.
    pub(super) fn range<'a>(
        &'a mut self,
        first: &[u8],
        last: &[u8],
    ) -> Result<impl DoubleEndedIterator<Item = (&'a [u8], &'a [u8])> + use<'a>> {
        self.sorted.range(&self.key, first, last)
    }

    /// The first entry of a range.
    pub(super) fn first(&mut self, first: &[u8], last: &[u8]) -> Result<Option<Entry>> {
        Ok(self.sorted.first(&self.key, first, last)?.map(entry))
    }

    /// The first `count` entries of a range.
    pub(super) fn leading<'a>(
        &'a mut self,
        range: [&[u8]; 2],
        count: usize,
    ) -> Result<impl Iterator<Item = (&'a [u8], &'a [u8])> + use<'a>> {
        self.sorted.leading(&self.key, range, count)
    }

    /// The last entry of a range.
    pub(super) fn last(&mut self, first: &[u8], last: &[u8]) -> Result<Option<Entry>> {
        Ok(self.sorted.last(&self.key, first, last)?.map(entry))
    }

    /// Removes and returns a range.
    pub(super) fn take(&mut self, first: &[u8], last: &[u8]) -> Result<Vec<Entry>> {
        let mut entries = Vec::new();
        self.sorted.take(&self.key, first, last, |name, value| {
            entries.push(entry((name, value)))
        })?;
        Ok(entries)
    }

    /// Removes a range.
    pub(super) fn discard(&mut self, first: &[u8], last: &[u8]) -> Result {
        self.sorted.take(&self.key, first, last, |_, _| ())
    }

    /// Adds to the end of the list of entries that are named `list` and a number.
    pub(super) fn append(&mut self, list: Vec<u8>, values: &[Value]) -> Result {
        let name = self.next_name(list)?;
        self.put(&name, values)
    }

    /// The name that [`Self::append`] would use.
    pub(super) fn next_name(&mut self, mut list: Vec<u8>) -> Result<Vec<u8>> {
        let number = (self.sorted.last(&self.key, &list, &list)?)
            .map_or(0, |(name, _)| decode_int(&name[list.len()..]) + 1);
        codec::put_int(&mut list, number);
        Ok(list)
    }

    /// The name of the first entry of a list that holds `values`.
    pub(super) fn find(&mut self, list: &[u8], values: &[Value]) -> Result<Option<Bytes>> {
        let wanted = codec::to_bytes(values);
        Ok(self
            .range(list, list)?
            .find(|(_, value)| *value == wanted)
            .map(|(name, _)| Bytes::from_slice(name)))
    }

    /// Changes a counter, which is stored while it is positive, and returns the new count.
    pub(super) fn count(&mut self, name: &[u8], weight: i64) -> Result<i64> {
        let count = self.sorted.get(&self.key, name)?.map_or(0, decode_int) + weight;
        if count > 0 {
            self.put(name, &[count.into()])?
        } else {
            self.remove(name)?
        }
        Ok(count)
    }

    /// Deletes the cell and all entries.
    pub(crate) fn clear(&mut self) -> Result {
        self.deferred.forget(&mut self.sorted, &self.key, None)?;
        self.discard(&[], &[])?;
        self.index.take(&self.key, &[], &[], |_, _| ())?;
        self.cells.set(&self.key, None)
    }

    /// Memory of the cached cells and entries of all keys.
    pub(crate) fn cache_bytes(&self) -> usize {
        self.cells.bytes + self.sorted.bytes + self.index.bytes
    }

    pub(super) fn set_timer(&mut self, clock: Clock, time: i64) {
        let timers = if clock == Clock::Processing {
            &mut self.clock_timers
        } else {
            &mut self.event_timers
        };
        timers.set(time, &self.key);
    }

    pub(super) fn has_passed(&self, clock: Clock, time: i64) -> bool {
        clock != Clock::Processing && time <= self.context.watermark
    }

    /// Whether the watermark has reached `time`, which counts the current row as dropped.
    pub(super) fn drops_late(&mut self, clock: Clock, time: i64) -> bool {
        let late = self.has_passed(clock, time);
        self.late_rows += u64::from(late);
        late
    }

    /// Changes the count of a task, which is [resumed](super::Logic::resume) at the end of a commit.
    pub(super) fn postpone(&mut self, turn: Turn, task: &[u8], weight: i64) {
        self.postponed
            .push((concat(&[&[turn as u8], &self.key, task]), weight));
    }

    /// Whether an update changes nothing. A view finds rows by their encoding, in which the two
    /// zeros differ.
    pub(super) fn is_same(&self, old: &[Value], new: &[Value]) -> bool {
        old == new && (!self.is_in_view || codec::to_bytes(old) == codec::to_bytes(new))
    }

    pub(super) fn emit(&mut self, kind: Kind, values: Vec<Value>) {
        self.output.push(Row { kind, values });
    }

    /// Emits the change from one row to another.
    pub(super) fn replace(&mut self, old: Option<Vec<Value>>, new: Option<Vec<Value>>) {
        match (old, new) {
            (None, None) => {}
            (None, Some(new)) => self.emit(Kind::Insert, new),
            (Some(old), None) => self.emit(Kind::Delete, old),
            (Some(old), Some(new)) => {
                if self.update_before {
                    self.emit(Kind::UpdateBefore, old);
                }
                self.emit(Kind::UpdateAfter, new);
            }
        }
    }
}
