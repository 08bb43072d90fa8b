//! Holds the difference between a view and its query until that may be shown.
//!
//! Each item of the rows is a key and a row, and each item of the errors is a message.

use std::sync::Arc;

use flow_model::{Kind, Row, codec};

use super::STEP_ROWS;
use crate::event::{Body, Event, events_bytes};
use crate::operators::Result;
use crate::state::{BACKLOG_TABLE, Backlog, ERROR_TABLE, Sorted, decode, key_length};
use crate::{Store, StoreError};

/// The state of a view's sink.
pub(crate) struct HeldResult {
    key: Option<Vec<usize>>,
    rows: Backlog,
    errors: Backlog,
    /// Whether anything may have changed since a commit was last settled.
    pub(crate) is_pending: bool,
    /// Why the query has failed at the end of the last settled commit.
    pub(crate) error: Option<String>,
}

impl HeldResult {
    pub(crate) fn open(
        store: &Arc<dyn Store>,
        prefix: [u8; 4],
        key: Option<&[usize]>,
    ) -> std::result::Result<Self, StoreError> {
        Ok(Self {
            key: key.map(<[_]>::to_vec),
            rows: Backlog::open(store, prefix, BACKLOG_TABLE)?,
            errors: Backlog::open(store, prefix, ERROR_TABLE)?,
            is_pending: true,
            error: None,
        })
    }

    pub(crate) fn tables(&mut self) -> [&mut Sorted; 2] {
        [&mut self.rows.entries, &mut self.errors.entries]
    }

    pub(crate) fn cache_bytes(&self) -> usize {
        self.rows.entries.bytes + self.errors.entries.bytes
    }

    pub(crate) fn hold(&mut self, events: Vec<Event>) -> Result {
        let mut item = Vec::new();
        for event in events {
            if let Body::Row(row) = event.body {
                item.clear();
                for column in self.key.iter().flatten() {
                    codec::put(&mut item, &row.values[*column]);
                }
                codec::put_all(&mut item, &row.values);
                self.rows.add(&item, row.kind.weight())?;
                self.is_pending = true;
            }
        }
        Ok(())
    }

    pub(crate) fn count_error(&mut self, cause: &str, weight: i64) -> Result {
        self.is_pending = true;
        let known = weight.max(-self.errors.count(cause.as_bytes())?);
        self.errors.add(cause.as_bytes(), known)?;
        // An earlier release may have counted the row under another message.
        for _ in weight..known {
            if let Some((other, count)) = self.errors.pop()? {
                self.errors.add(&other, count - 1)?;
            }
        }
        Ok(())
    }

    /// Returns the next slice of a commit's change, after all operators have done their work.
    pub(crate) fn settle(&mut self, budget_bytes: usize) -> Result<Vec<Event>> {
        let events = self.release(budget_bytes)?;
        let error = self.errors.first()?;
        self.error = error.map(|(cause, _)| String::from_utf8_lossy(cause).into_owned());
        let has_rows = self.rows.first()?.is_some();
        self.is_pending = has_rows && self.error.is_none();
        Ok(events)
    }

    /// Takes about `budget_bytes` of the changes, unless there is an error. Those of one key stay
    /// together, and share their origin.
    pub(crate) fn release(&mut self, mut budget_bytes: usize) -> Result<Vec<Event>> {
        let (mut events, mut rows) = (Vec::new(), Vec::new());
        if self.errors.first()?.is_some() {
            return Ok(events);
        }
        while budget_bytes > 0
            && let Some((item, count)) = self.rows.pop()?
        {
            let (key, row) =
                item.split_at(key_length(&item, self.key.as_ref().map_or(0, Vec::len)));
            let copies = count.abs().min(STEP_ROWS as i64);
            if copies < count.abs() {
                self.rows.add(&item, count - copies * count.signum())?;
            }
            let kind = if count > 0 {
                Kind::Insert
            } else {
                Kind::Delete
            };
            let values = decode(row);
            rows.extend(std::iter::repeat_n(Row { kind, values }, copies as usize));
            if self.key.is_some() && self.rows.first()?.is_some_and(|it| it.0.starts_with(key)) {
                continue;
            }

            rows.sort_by_key(|row| row.kind.adds());
            if let [old, new] = &mut rows[..]
                && old.kind != new.kind
            {
                (old.kind, new.kind) = (Kind::UpdateBefore, Kind::UpdateAfter);
            }
            let origin = events.len();
            events.extend(rows.drain(..).map(|row| Event::new(origin, Body::Row(row))));
            budget_bytes = budget_bytes.saturating_sub(events_bytes(&events[origin..]));
        }
        Ok(events)
    }
}
