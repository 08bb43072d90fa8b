//! What flows between operators.

use flow_model::Row;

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

/// The origin of the event that failed, and the cause.
pub(crate) type Failure = (usize, String);
