//! `FOR SYSTEM_TIME AS OF`. Entries `PROBES, time, number` hold a left row and whether it adds; `VERSIONS, time` hold a
//! right row, or nothing after a deletion.

use flow_model::{Kind, Row};
use flow_plan::{Clock, Join, Time};

use super::join::{alone, has_null_key, joined};
use super::scope::{entry, time_of};
use super::{Logic, Result, Scope};
use crate::state::ints;

const PROBES: i64 = 0;
const VERSIONS: i64 = 1;

pub(super) struct TemporalJoin {
    pub(super) join: Join,
    pub(super) times: [Time; 2],
}

impl Logic for TemporalJoin {
    fn on_row(&self, scope: &mut Scope, side: usize, Row { kind, mut values }: Row) -> Result {
        if side == 1 && (kind == Kind::UpdateBefore || has_null_key(scope)) {
            return Ok(());
        }
        if side == 1 && kind == Kind::Delete && values[self.times[1].column].is_null() {
            // A tombstone has only a key. Like a deletion with an old row, it takes the time of the version it deletes.
            let versions = ints(&[VERSIONS]);
            match scope.range(&versions, &versions)?.next_back().map(entry) {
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
        values.push(kind.adds().into());
        scope.append(ints(&[PROBES, time]), &values)
    }

    fn on_timer(&self, scope: &mut Scope, now: i64) -> Result {
        let versions = ints(&[VERSIONS]);
        for (_, mut values) in scope.take(&ints(&[PROBES]), &ints(&[PROBES, now]))? {
            let adds = values.pop().unwrap_or_default().is_true();
            let time = time_of(self.times[0], &values, &scope.context)?;
            let version = scope
                .range(&versions, &ints(&[VERSIONS, time]))?
                .next_back()
                .map(entry)
                .filter(|(_, version)| !version.is_empty());
            match version.map_or(Ok(None), |(_, version)| {
                joined(&self.join, scope, 0, &values, &version)
            })? {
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
