//! What flows between operators.

use std::hint::black_box;

use flow_model::{Row, Value};

/// Measuring every row would take a noticeable part of a simple job's time.
const SAMPLED_EVENTS: usize = 16;

/// A row or a watermark, with the input row that caused it and the input on which it arrives.
#[derive(Debug, Clone)]
pub(crate) struct Event {
    /// The index of the source row that caused it. Inputs are merged in this order, as if rows had
    /// come one by one.
    pub(crate) origin: usize,
    /// The consumer's input on which it arrives.
    pub(crate) side: usize,
    pub(crate) body: Body,
}

/// The content of an event.
#[derive(Debug, Clone)]
pub(crate) enum Body {
    Row(Row),
    Watermark(i64),
}

impl Event {
    pub(crate) fn new(origin: usize, body: Body) -> Self {
        Self {
            origin,
            side: 0,
            body,
        }
    }
}

/// The times of the watermarks among the events.
pub(crate) fn watermarks(events: &[Event]) -> impl Iterator<Item = i64> {
    events.iter().filter_map(|event| match event.body {
        Body::Watermark(time) => Some(time),
        Body::Row(_) => None,
    })
}

/// The origin of the event that failed, and the cause.
pub(crate) type Failure = (usize, String);

/// About the memory of a row.
pub(crate) fn row_bytes(values: &[Value]) -> usize {
    let behind = |value: &Value| match value {
        Value::List(values) => row_bytes(values),
        Value::Map(entries) => {
            let parts = entries.iter().flat_map(|(key, value)| [key, value]);
            parts
                .map(|part| row_bytes(std::slice::from_ref(part)))
                .sum()
        }
        other => other.as_bytes().len(),
    };
    size_of_val(values) + values.iter().map(behind).sum::<usize>()
}

/// About the memory of events, judged by a sample of them.
pub(crate) fn events_bytes(events: &[Event]) -> usize {
    sampled_bytes(events, row_bytes)
}

/// About the memory of events whose strings and collections belong to other rows too, as the array
/// does that `UNNEST` leaves in each of its rows.
pub(crate) fn shared_events_bytes(events: &[Event]) -> usize {
    sampled_bytes(events, size_of_val)
}

fn sampled_bytes(events: &[Event], row_bytes: impl Fn(&[Value]) -> usize) -> usize {
    // An odd step does not pick the same half of alternating events each time.
    let sample = events.iter().step_by((events.len() / SAMPLED_EVENTS) | 1);
    let count = sample.len().max(1);
    let rows = sample.map(|event| match &event.body {
        Body::Row(row) => row_bytes(&row.values),
        Body::Watermark(_) => 0,
    });
    size_of_val(events) + rows.sum::<usize>() / count * events.len()
}

/// So many rows are [touched](touch) at once.
pub(crate) const TOUCHED_ROWS: usize = 32;

/// Reads the values of rows that another thread may have made, and their text. The cache misses then
/// overlap, and do not stall each row in turn.
pub(crate) fn touch(events: &[Event]) {
    let values = || {
        events.iter().flat_map(|event| match &event.body {
            Body::Row(row) => &row.values[..],
            Body::Watermark(_) => &[],
        })
    };
    // The first pass has no branch that depends on a miss.
    black_box(values().filter(|value| value.is_null()).count());
    let ends = values().map(|value| match value.as_bytes() {
        [first, .., last] => first | last,
        _ => 0,
    });
    black_box(ends.fold(0, |all, byte| all | byte));
}
