//! The operators. Each stateful one says how it lays out the cell and the sorted entries of a key.

mod accumulators;
mod aggregate;
mod batched;
mod decoded_rows;
mod deferred;
mod distinct;
mod during;
mod early_aggregate;
mod held;
mod identity;
mod interval_join;
mod join;
pub(crate) mod lookup;
mod merged_windows;
mod old_rows;
mod over;
mod packed_rows;
mod pattern;
mod percentile;
mod projection;
mod rank;
mod row_index;
mod scope;
pub(crate) mod sink;
mod sort;
mod sorted_over;
pub(crate) mod stateless;
pub(crate) mod temporal_join;
pub(crate) mod upsert;
pub(crate) mod view;
mod windows;

use accumulators::Accumulators;
pub(crate) use decoded_rows::DecodedRows;
pub(crate) use deferred::Deferred;
use flow_model::{Row, Value};
use flow_plan::{Aggregate, Clock, Frame, Keyed, Operator, Plan, Ties, Time, WindowShape};
pub(crate) use held::Held;
pub(crate) use packed_rows::Packer;
pub(crate) use projection::Projection;
pub(crate) use scope::{Errors, Scope, Turn};

use crate::event::Event;

type Result<T = ()> = std::result::Result<T, String>;

/// What a stateful operator does for one key.
pub(crate) trait Logic: Send + Sync {
    fn on_row(&self, scope: &mut Scope, side: usize, row: Row) -> Result;

    fn on_timer(&self, _scope: &mut Scope, _time: i64) -> Result {
        Ok(())
    }

    /// The start of the names that each row of this input reads whole, if there is one.
    fn list_read_by(&self, _side: usize) -> Option<&[u8]> {
        None
    }

    /// Stores and emits what it has [held](Held) for the key.
    fn settle(&self, _scope: &mut Scope, _held: Vec<Value>) -> Result {
        Ok(())
    }

    /// Does a bounded part of a [postponed](Scope::postpone) task, and postpones the rest.
    fn resume(&self, _scope: &mut Scope, _task: &[u8], _count: i64) -> Result {
        Ok(())
    }

    /// Replaces the [tickets](deferred) in the output of a batch. It is called only for an operator
    /// with an aggregate function that the user wrote.
    fn complete(&self, _scope: &mut Scope, _output: &mut Vec<Event>) -> Result {
        Ok(())
    }

    /// How far its output may be behind the watermark of its input.
    fn delay_ms(&self) -> i64 {
        0
    }

    /// Whether it applies the time to live itself, row by row.
    fn expires_rows(&self) -> bool {
        false
    }
}

/// Whether a row could read or change state that timers behind the watermark have yet to emit, or
/// emit a result that belongs behind theirs.
pub(crate) fn meets_due_timers(
    logic: &Keyed,
    scope: &Scope,
    side: usize,
    values: &[Value],
) -> bool {
    let has_passed = |time: Time, margin_ms: i64| match values.get(time.column) {
        Some(Value::Timestamp(at)) => {
            scope.has_passed(time.clock, at.millis.saturating_sub(margin_ms))
        }
        // A tombstone has no time, and ends the latest version of its key.
        Some(Value::Null) => true,
        _ => false,
    };
    match logic {
        // Both the rows and the timers of these emit results.
        Keyed::IntervalJoin(join, ..) if join.kind.keeps(0) || join.kind.keeps(1) => true,
        Keyed::EarlyAggregate(_, _, delay_ms) if *delay_ms < i64::MAX => true,
        Keyed::EarlyAggregate(_, window, _) => {
            scope.has_passed(window.clock, windows::deadline(*window, values, scope.zone))
        }
        // A row at the very end of a session would continue it.
        Keyed::Sessions(time, _) => has_passed(*time, 1),
        Keyed::MergedWindows(windows) => {
            let is_session = matches!(windows.shape, WindowShape::Sessions(_));
            has_passed(windows.time, is_session.into())
        }
        Keyed::Pattern(pattern) => has_passed(pattern.time, 0),
        // Any row keeps the state of its key from expiring.
        Keyed::Over(_, Frame::Range(Some(_)), _) => true,
        Keyed::Over(time, ..) | Keyed::Sort(Some(time), _) | Keyed::During(time) => {
            has_passed(*time, 0)
        }
        Keyed::IntervalJoin(_, times, Some(_)) | Keyed::TemporalJoin(_, times) => {
            has_passed(times[side], 0)
        }
        // These drop each row whose window the watermark has passed, or have no event time.
        Keyed::Aggregate(..)
        | Keyed::Rank(_)
        | Keyed::IntervalJoin(_, _, None)
        | Keyed::Sort(None, _)
        | Keyed::SortedOver(_)
        | Keyed::Join(_)
        | Keyed::Normalize
        | Keyed::Materialize
        | Keyed::OldRows(_) => false,
    }
}

/// The logic of a stateful node. `ties` concerns its first input.
pub(crate) fn create(plan: &Plan, index: usize, ties: Ties) -> Box<dyn Logic> {
    let node = &plan.nodes[index];
    let Operator::Keyed { logic, ttl_ms, .. } = &node.operator else {
        unreachable!("only keyed operators have state")
    };
    if let Some(logic) = view::create(plan, index) {
        return logic;
    }
    let (retracts, identity) = (plan.nodes[node.inputs[0]].updates, plan.identity(index, 0));
    let accepts_ties = ties == Ties::Accepted;
    let functions = &|call: &Aggregate| plan.user_aggregate(index, call);
    match logic.clone() {
        Keyed::Aggregate(calls, window) => Box::new(aggregate::GroupBy {
            accumulators: Accumulators::new(calls, retracts, functions)
                .exact(plan.aggregates_exactly(index))
                .with_ttl(*ttl_ms)
                .for_batch(plan.settings.batch),
            window,
            repeats: ttl_ms.is_some(),
            folds: plan.folds_updates(index),
            waits_for_end: plan.settings.batch && node.operator.has_user_aggregate(),
        }),
        Keyed::EarlyAggregate(calls, window, delay_ms) => {
            Box::new(early_aggregate::EarlyAggregate {
                accumulators: Accumulators::new(calls, retracts, functions),
                window,
                delay_ms,
                late: (plan.settings.late_firing()).filter(|_| window.clock != Clock::Processing),
            })
        }
        Keyed::MergedWindows(plan) => merged_windows::create(plan, functions),
        Keyed::Pattern(plan) => Box::new(pattern::Matcher::new(plan, accepts_ties)),
        Keyed::Sessions(time, gap) => Box::new(windows::Sessions { time, gap }),
        Keyed::Rank(rank) => Box::new(rank::TopN {
            rank,
            retracts,
            identity,
            width: plan.nodes[node.inputs[0]].columns.len(),
            folds: plan.folds_updates(index),
        }),
        Keyed::SortedOver(over) => {
            let columns = &plan.nodes[node.inputs[0]].columns;
            let limit = plan.rank_limit(index);
            Box::new(sorted_over::Partitions::new(
                over,
                identity,
                columns,
                limit,
                functions,
                plan.settings.batch,
                plan.aggregates_exactly(index),
            ))
        }
        Keyed::Over(time, frame, calls) => {
            let bounded = matches!(frame, Frame::Rows(Some(_)) | Frame::Range(Some(_)));
            Box::new(over::Over {
                time,
                frame,
                bounded,
                accepts_ties,
                accumulators: Accumulators::new(calls, bounded, functions)
                    .exact(plan.aggregates_exactly(index))
                    .for_batch_frames(plan.settings.batch),
            })
        }
        Keyed::Join(join) => Box::new(join::RegularJoin {
            ttl_ms: [0, 1].map(|side| node.ttl_of_input(side)),
            identities: [identity, plan.identity(index, 1)],
            lists: [0, 1].map(|side| crate::state::ints(&[side])),
            packs: [0, 1].map(|side| {
                let only_grows =
                    !plan.nodes[node.inputs[side]].updates && node.ttl_of_input(side).is_none();
                only_grows && join.kind.pairs() && !join::tracks(&join, side)
            }),
            right_retracts: plan.nodes[node.inputs[1]].updates,
            join,
        }),
        Keyed::IntervalJoin(join, times, bounds) => Box::new(interval_join::IntervalJoin {
            join,
            times,
            bounds,
        }),
        Keyed::TemporalJoin(join, times) => Box::new(temporal_join::TemporalJoin {
            join,
            times,
            retracts,
        }),
        Keyed::Normalize => Box::new(upsert::Normalize {
            repeats: ttl_ms.is_some(),
        }),
        Keyed::Materialize => Box::new(upsert::Materialize {
            identity,
            may_forget: ttl_ms.is_some(),
        }),
        Keyed::OldRows(rows) if rows.is_unique => Box::new(old_rows::OneRow {
            unknown: rows.unknown,
            tombstone_columns: plan.tombstone_columns(index),
            repeats: ttl_ms.is_some(),
        }),
        Keyed::OldRows(plan) if plan.is_grouped => Box::new(old_rows::Groups {
            unknown: plan.unknown,
        }),
        Keyed::OldRows(plan) => Box::new(old_rows::ManyRows {
            unknown: plan.unknown,
            is_checked: plan.is_checked,
        }),
        Keyed::During(_) => Box::new(during::During { retracts }),
        Keyed::Sort(time, order) => Box::new(sort::Sort {
            time,
            order,
            retracts,
            accepts_ties,
        }),
    }
}
