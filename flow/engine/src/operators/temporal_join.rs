//! `FOR SYSTEM_TIME AS OF`.
//!
//! Entries `PROBES, time, number` hold a left row and whether it adds. `VERSIONS, time` hold a
//! right row, or nothing after a deletion. If left rows can be retracted, `PARTNERS, row, number`
//! hold the version that each was joined with, since that version may be purged before the
//! retraction.

use flow_model::{Kind, Row, Value, codec};
use flow_plan::{Clock, Join, Time};

use super::join::{alone, has_null_key, joined};
use super::scope::{entry, time_of};
use super::{Logic, Result, Scope};
use crate::event::{Body, Event};
use crate::state::ints;

const PROBES: i64 = 0;
const VERSIONS: i64 = 1;
const PARTNERS: i64 = 2;

/// The operator that joins each row with the version of a table at its time.
pub(super) struct TemporalJoin {
    pub(super) join: Join,
    pub(super) times: [Time; 2],
    pub(super) retracts: bool,
}

/// Turns the old row of an update into a deletion if no new version replaces it, because the update
/// has changed its key or a filter has dropped the new row. `time` is the column of the versions'
/// time.
pub(crate) fn end_abandoned_versions(events: &mut [Event], key: &[usize], time: usize) {
    for index in 0..events.len() {
        let [event, later @ ..] = &mut events[index..] else {
            break;
        };
        let Body::Row(old) = &mut event.body else {
            continue;
        };
        if event.side != 1 || old.kind != Kind::UpdateBefore {
            continue;
        }

        let next = later
            .first()
            .filter(|next| (next.side, next.origin) == (1, event.origin));
        match next.map(|next| &next.body) {
            Some(Body::Row(new)) if new.kind.adds() => {
                if key
                    .iter()
                    .any(|column| old.values[*column] != new.values[*column])
                {
                    old.kind = Kind::Delete;
                    old.values[time] = new.values[time].clone();
                }
            }
            _ => old.kind = Kind::Delete,
        }
    }
}

/// The right row that was valid at `time`. It is empty if there was none.
fn version_at(scope: &mut Scope, time: i64) -> Result<Vec<Value>> {
    let version = scope.last(&ints(&[VERSIONS]), &ints(&[VERSIONS, time]))?;
    Ok(version.unwrap_or_default().1)
}

impl TemporalJoin {
    /// The right row for a left one. A retraction gets the one that its row got.
    fn partner(&self, scope: &mut Scope, values: &[Value], adds: bool) -> Result<Vec<Value>> {
        let time = time_of(self.times[0], values, &scope.context)?;
        if !self.retracts {
            return version_at(scope, time);
        }

        let mut list = ints(&[PARTNERS]);
        codec::put_all(&mut list, values);
        if adds {
            let version = version_at(scope, time)?;
            scope.append(list, &version)?;
            return Ok(version);
        }
        match scope.first(&list, &list)? {
            Some((name, version)) => scope.remove(&name).map(|()| version),
            None => version_at(scope, time),
        }
    }
}

impl Logic for TemporalJoin {
    fn on_row(&self, scope: &mut Scope, side: usize, Row { kind, mut values }: Row) -> Result {
        if side == 1 && (kind == Kind::UpdateBefore || has_null_key(scope)) {
            return Ok(());
        }
        let has_no_time = |time: &Value| time.is_null() || *time == Value::millis(0);
        if side == 1 && kind == Kind::Delete && has_no_time(&values[self.times[1].column]) {
            // A tombstone has only a key, beside which Debezium writes zero for NOT NULL. Like a
            // deletion with an old row, it takes the time of the version that it deletes.
            let versions = ints(&[VERSIONS]);
            match scope.last(&versions, &versions)? {
                Some((_, latest)) if !latest.is_empty() => values = latest,
                _ => return Ok(()),
            }
        }
        let time = time_of(self.times[side], &values, &scope.context)?;
        scope.set_timer(
            Clock::Event,
            time.max(scope.context.watermark.saturating_add(1)),
        );
        if side == 1 {
            scope.put(
                &ints(&[VERSIONS, time]),
                if kind.adds() { &values } else { &[] },
            )?;
            return Ok(());
        }
        let is_late = kind.adds() && time < scope.context.watermark;
        if is_late && !self.join.kind.keeps(0) && version_at(scope, time)?.is_empty() {
            scope.late_rows += 1;
        }
        values.push(kind.adds().into());
        scope.append(ints(&[PROBES, time]), &values)
    }

    fn on_timer(&self, scope: &mut Scope, now: i64) -> Result {
        let versions = ints(&[VERSIONS]);
        for (_, mut values) in scope.take(&ints(&[PROBES]), &ints(&[PROBES, now]))? {
            let adds = values.pop().unwrap_or_default().is_true();
            let version = self.partner(scope, &values, adds)?;
            let pair = match version.is_empty() {
                true => None,
                false => joined(&self.join, scope, 0, &values, &version)?,
            };
            match pair {
                Some(pair) => scope.emit(if adds { Kind::Insert } else { Kind::Delete }, pair),
                None => alone(&self.join, scope, 0, false, adds, &values),
            }
        }
        let mut outdated: Vec<_> = scope
            .range(&versions, &ints(&[VERSIONS, now]))?
            .map(entry)
            .collect();
        outdated.pop_if(|(_, current)| !current.is_empty());
        outdated.iter().try_for_each(|(name, _)| scope.remove(name))
    }
}
