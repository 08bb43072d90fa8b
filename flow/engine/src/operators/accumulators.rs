//! Aggregate functions. The state is a row count followed by each call's slots. What grows with the
//! input is in the sorted entries `call, DISTINCT, arguments` and `call, VALUES, …`.
//!
//! A function that the user wrote has the entries `call, ACCUMULATOR, …` and `call, RESULT`. If it
//! cannot retract but must, `VALUES` lists its rows, from which each retraction starts it again.
//! In batch mode, `VALUES` counts the rows of an updating input until the only result is due.

use flow_model::aggregation::SharedFunction;
use flow_model::{DataType, Value, codec, decimal, exact};
use flow_plan::{Aggregate, Reducer};

use super::deferred::UserCall;
use super::distinct::Expiring;
use super::percentile::percentiles;
use super::{Result, Scope};
use crate::event::{Body, Event};
use crate::state::{decode, decode_int, ints};

const DISTINCT: i64 = 0;
const VALUES: i64 = 1;
const ACCUMULATOR: i64 = 2;
const RESULT: i64 = 3;
const EXPIRIES: i64 = 4;

/// Finds the function of a call, if the user wrote it.
pub(super) type UserFunctions<'a> = &'a dyn Fn(&Aggregate) -> Option<SharedFunction>;

/// Which result of a function that the user wrote a [ticket](super::deferred) stands for.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Ticket {
    /// The current one.
    Current,
    /// The current one, which is stored so that it can be retracted.
    Stored,
    /// The one that was stored last.
    Last,
}

/// Updates the state of an operator's aggregate calls, and computes their results.
pub(super) struct Accumulators {
    calls: Vec<Call>,
    width: usize,
}

/// One aggregate call, with the places of its state.
struct Call {
    aggregate: Aggregate,
    retracts: bool,
    slot: usize,
    distinct: Vec<u8>,
    values: Vec<u8>,
    /// The stored count of a distinct value that is never retracted.
    once: Vec<u8>,
    expiring: Option<Expiring>,
    user: Option<UserCall>,
    /// Whether the function that the user wrote gets only the rows that remain at the end.
    waits: bool,
    /// Whether it gets all rows again for each result.
    restarts: bool,
    /// Whether sums are exact and NaN is the greatest number, as in PostgreSQL.
    is_exact: bool,
}

impl Accumulators {
    pub(super) fn new(
        aggregates: Vec<Aggregate>,
        retracts: bool,
        functions: UserFunctions<'_>,
    ) -> Self {
        let (mut calls, mut width) = (Vec::new(), 1);
        for (aggregate, index) in aggregates.into_iter().zip(0..) {
            let slot = width;
            width += match aggregate.reducer {
                Reducer::Sum
                | Reducer::Avg
                | Reducer::SingleValue
                | Reducer::Lag
                | Reducer::Lead => 2,
                Reducer::Rank | Reducer::DenseRank => 3,
                Reducer::VarPop | Reducer::VarSamp | Reducer::StddevPop | Reducer::StddevSamp => 3,
                _ => 1,
            };
            calls.push(Call {
                user: functions(&aggregate).map(|function| UserCall {
                    function,
                    accumulator: ints(&[index, ACCUMULATOR]),
                    result: ints(&[index, RESULT]),
                }),
                expiring: None,
                waits: false,
                restarts: false,
                is_exact: false,
                aggregate,
                retracts,
                slot,
                distinct: ints(&[index, DISTINCT]),
                values: ints(&[index, VALUES]),
                once: ints(&[1]),
            });
        }
        Self { calls, width }
    }

    /// Gives the results of PostgreSQL, which do not depend on the rows that were retracted.
    pub(super) fn exact(mut self, is_exact: bool) -> Self {
        for call in &mut self.calls {
            call.is_exact = is_exact;
        }
        self
    }

    /// Lets each distinct value expire on its own.
    pub(super) fn with_ttl(mut self, ttl_ms: Option<i64>) -> Self {
        for (call, index) in self.calls.iter_mut().zip(0..) {
            call.expiring = ttl_ms.map(|ttl_ms| Expiring {
                ttl_ms,
                expiries: ints(&[index, EXPIRIES]),
            });
        }
        self
    }

    /// For groups that have only one result. As in Flink's batch mode, `retract` is never called.
    pub(super) fn for_batch(mut self, is_batch: bool) -> Self {
        for call in &mut self.calls {
            call.waits = is_batch && call.retracts;
        }
        self
    }

    /// For sliding frames. As in Flink's batch mode, each is accumulated from its start.
    pub(super) fn for_batch_frames(mut self, is_batch: bool) -> Self {
        for call in &mut self.calls {
            call.restarts = is_batch && call.retracts;
        }
        self
    }

    /// Whether some results are tickets at first.
    pub(super) fn has_tickets(&self) -> bool {
        self.calls.iter().any(|call| call.user.is_some())
    }

    pub(super) fn empty(&self) -> Vec<Value> {
        vec![Value::Null; self.width]
    }

    /// The number of values in the state.
    pub(super) fn width(&self) -> usize {
        self.width
    }

    pub(super) fn result_count(&self) -> usize {
        self.calls.len()
    }

    /// Whether a call keeps anything in sorted entries.
    pub(super) fn has_entries(&self) -> bool {
        self.calls.iter().any(Call::has_entries)
    }

    /// Clears the counts of rows that no result reads, so that states are equal more often.
    pub(super) fn forget_position(&self, state: &mut [Value]) {
        state[0] = Value::Null;
        for call in &self.calls {
            if call.aggregate.reducer == Reducer::DenseRank {
                state[call.slot + 1] = Value::Null;
            }
        }
    }

    /// Gives all ranks above `limit` one state, whose result is the highest number. The only call
    /// is a rank.
    pub(super) fn cap_rank(state: &mut [Value], limit: i64) {
        if state[1].as_int() > limit {
            state[1..].clone_from_slice(&[i64::MAX.into(), Value::Null, limit.into()]);
        }
    }

    /// The limit at which a state was [capped](Self::cap_rank).
    pub(super) fn rank_cap(state: &[Value]) -> Option<i64> {
        match state {
            [_, Value::Int(i64::MAX), Value::Null, Value::Int(limit)] => Some(*limit),
            _ => None,
        }
    }

    /// Deletes the entries of all calls. Operators name theirs with negative numbers.
    pub(super) fn discard(scope: &mut Scope) -> Result {
        scope.deferred.forget(&mut scope.sorted, &scope.key, None)?;
        scope.discard(&ints(&[0]), &[])
    }

    /// Adds (1) or retracts (-1) a row.
    pub(super) fn apply(
        &self,
        scope: &mut Scope,
        state: &mut [Value],
        row: &[Value],
        weight: i64,
    ) -> Result {
        add(&mut state[0], weight);
        for call in &self.calls {
            let filter = call.aggregate.filter;
            if filter.is_none_or(|filter| row[filter].is_true())
                && !call.apply_integer(&mut state[call.slot..], row, weight)
            {
                call.apply(scope, &mut state[call.slot..], row, weight)?;
            }
        }
        Ok(())
    }

    /// Adds the rows that `other` has accumulated.
    pub(super) fn merge(&self, state: &mut [Value], other: &[Value]) {
        add(&mut state[0], other[0].as_int());
        for call in self.calls.iter().filter(|call| !other[call.slot].is_null()) {
            let (slots, other) = (&mut state[call.slot..], &other[call.slot..]);
            match call.aggregate.reducer {
                Reducer::Count => add(&mut slots[0], other[0].as_int()),
                Reducer::Sum | Reducer::Avg => {
                    slots[1] = match (&slots[1], &other[1]) {
                        (_, sum) if slots[0].is_null() => sum.clone(),
                        (Value::Int(a), Value::Int(b)) => a.wrapping_add(*b).into(),
                        (Value::Double(a), Value::Double(b)) => call.narrowed(a + b),
                        (Value::Decimal(a), Value::Decimal(b)) => {
                            decimal::add((*a, 0), (*b, 0), (38, 0)).into()
                        }
                        // A decimal has overflowed.
                        _ => Value::Null,
                    };
                    add(&mut slots[0], other[0].as_int());
                }
                reducer @ (Reducer::Min | Reducer::Max) => {
                    if slots[0].is_null() || (other[0] < slots[0]) == (reducer == Reducer::Min) {
                        slots[0] = other[0].clone();
                    }
                }
                _ => unreachable!("the plan merges no other function"),
            }
        }
    }

    /// Appends the results or their tickets to `values`, which starts with the state.
    pub(super) fn push_results(
        &self,
        scope: &mut Scope,
        values: &mut Vec<Value>,
        ticket: Ticket,
    ) -> Result {
        for call in &self.calls {
            match call.integer_result(&values[call.slot..]) {
                Some(result) => Value::push_with(values, || Value::Int(result)),
                None => values.push(call.result(scope, &values[call.slot..], ticket)?),
            }
        }
        Ok(())
    }

    /// Appends the results or their tickets to `row`.
    pub(super) fn results_or_tickets(
        &self,
        scope: &mut Scope,
        state: &[Value],
        mut row: Vec<Value>,
    ) -> Result<Vec<Value>> {
        row.reserve(self.calls.len());
        for call in &self.calls {
            match call.integer_result(&state[call.slot..]) {
                Some(result) => Value::push_with(&mut row, || Value::Int(result)),
                None => row.push(call.result(scope, &state[call.slot..], Ticket::Current)?),
            }
        }
        Ok(row)
    }

    /// Appends the results to `row`. A function that the user wrote is called at once.
    pub(super) fn results(
        &self,
        scope: &mut Scope,
        state: &[Value],
        row: Vec<Value>,
    ) -> Result<Vec<Value>> {
        let mut row = self.results_or_tickets(scope, state, row)?;
        self.redeem(scope, std::iter::once(&mut row))?;
        Ok(row)
    }

    /// Replaces all tickets, which are at the ends of these rows, by their results.
    pub(super) fn redeem<'a>(
        &self,
        scope: &mut Scope,
        rows: impl Iterator<Item = &'a mut Vec<Value>>,
    ) -> Result {
        if !self.has_tickets() {
            return Ok(());
        }
        let results = rows.flat_map(|row| row.iter_mut().rev().zip(self.calls.iter().rev()));
        let tickets = results.filter_map(|(value, call)| call.user.is_some().then_some(value));
        scope.deferred.redeem(&mut scope.sorted, tickets)
    }

    /// As [`Self::redeem`], for the output of an operator.
    pub(super) fn redeem_output(&self, scope: &mut Scope, output: &mut [Event]) -> Result {
        let rows = output.iter_mut().filter_map(|event| match &mut event.body {
            Body::Row(row) => Some(&mut row.values),
            Body::Watermark(_) => None,
        });
        self.redeem(scope, rows)
    }
}

#[inline]
fn add(counter: &mut Value, weight: i64) {
    match counter {
        Value::Int(count) => *count = count.wrapping_add(weight),
        _ => *counter = Value::Int(weight),
    }
}

fn named(prefix: &[u8], values: &[Value]) -> Vec<u8> {
    [prefix, &codec::to_bytes(values)].concat()
}

impl Call {
    fn has_entries(&self) -> bool {
        use Reducer as R;
        self.aggregate.distinct
            || match self.aggregate.reducer {
                R::Count | R::Sum | R::Avg | R::SingleValue => false,
                R::VarPop | R::VarSamp | R::StddevPop | R::StddevSamp => false,
                R::Rank | R::DenseRank | R::Lag | R::Lead => false,
                R::Min | R::Max | R::FirstValue | R::LastValue => self.retracts,
                R::Collect | R::Percentile | R::ListAgg | R::ArrayAgg => true,
                R::JsonArrayAgg | R::JsonObjectAgg | R::User => true,
            }
    }

    /// An edited script may continue an exact sum under Flink's rules.
    fn sums_exactly(&self, sum: &Value) -> bool {
        (self.is_exact && !self.aggregate.data_type.is_integer()) || matches!(sum, Value::List(_))
    }

    fn exact_result(&self, scope: &mut Scope, sum: &Value, count: i64) -> Value {
        let Aggregate {
            reducer,
            scale,
            data_type,
            ..
        } = &self.aggregate;
        let divisor = (*reducer == Reducer::Avg).then_some(count);
        if data_type.is_approximate() {
            let result = data_type.narrow(exact::to_double(sum) / divisor.unwrap_or(1) as f64);
            return match self.is_exact && result.is_infinite() && exact::is_finite(sum) {
                true => Value::Decimal(exact::OUT_OF_RANGE),
                false => result.into(),
            };
        }
        let digits = exact::to_digits(sum).and_then(|sum| match divisor {
            Some(count) => {
                let (sum, places) = ((sum, *scale), data_type.scale());
                let mean = exact::quotient(sum, (count.into(), 0), places)?;
                let unrounded = || exact::estimate(sum) / count as f64;
                scope.context.has_lost_digits |=
                    self.is_exact && exact::has_lost_digits((mean, places), unrounded);
                Some(mean)
            }
            None => Some(sum),
        });
        digits
            .or(self.is_exact.then_some(exact::OUT_OF_RANGE))
            .into()
    }

    /// A running sum of FLOAT has its precision, unless it is for a mean.
    fn narrowed(&self, sum: f64) -> Value {
        Value::Double(if self.aggregate.reducer == Reducer::Sum {
            self.aggregate.data_type.narrow(sum)
        } else {
            sum
        })
    }

    /// A shortcut for the usual calls. Returns false for the others.
    #[inline]
    fn apply_integer(&self, slots: &mut [Value], row: &[Value], weight: i64) -> bool {
        use Value::Int;
        let value = match self.aggregate.arguments[..] {
            _ if self.aggregate.distinct => return false,
            [] => None,
            [column] => match row[column] {
                Int(value) => Some(value),
                _ => return false,
            },
            _ => return false,
        };
        match (self.aggregate.reducer, slots, value) {
            (Reducer::Count, [count, ..], _) => add(count, weight),
            (Reducer::Sum | Reducer::Avg, [count, Int(sum), ..], Some(value)) => {
                add(count, weight);
                *sum = sum.wrapping_add(value.wrapping_mul(weight));
            }
            (Reducer::Min, [Int(min), ..], Some(value)) if !self.retracts => *min = value.min(*min),
            (Reducer::Max, [Int(max), ..], Some(value)) if !self.retracts => *max = value.max(*max),
            _ => return false,
        }
        true
    }

    /// Counts the arguments of a row. Returns whether they are the first or the last of their kind.
    fn changes_distinct(&self, scope: &mut Scope, row: &[Value], weight: i64) -> Result<bool> {
        let mut name = std::mem::take(&mut scope.name);
        name.clone_from(&self.distinct);
        for column in &self.aggregate.arguments {
            codec::put(&mut name, &row[*column]);
        }
        let changes = if let Some(expiring) = &self.expiring {
            let weight = self.retracts.then_some(weight);
            expiring.count(scope, &self.distinct, &name, weight)?
        } else if self.retracts {
            scope.count(&name, weight)? == weight.max(0)
        } else {
            // Nothing reads the count, so a repeated value changes no entry.
            scope.sorted.put_new(&scope.key, &name, &self.once)?
        };
        scope.name = name;
        Ok(changes)
    }

    fn apply_user(
        &self,
        scope: &mut Scope,
        user: &UserCall,
        arguments: &Value,
        weight: i64,
    ) -> Result {
        let pass = |scope: &mut Scope, row| {
            (scope.deferred).apply(&mut scope.sorted, &scope.key, user, row)
        };
        let listed = std::slice::from_ref(arguments);
        if self.waits {
            return scope.count(&named(&self.values, listed), weight).map(drop);
        } else if !self.retracts || (user.function.retracts() && !self.restarts) {
            return pass(scope, (arguments.clone(), weight));
        }

        if weight > 0 {
            scope.append(self.values.clone(), listed)?;
            return pass(scope, (arguments.clone(), weight));
        }
        let Some(name) = scope.find(&self.values, listed)? else {
            return Ok(());
        };
        scope.remove(&name)?;
        match self.restarts {
            true => Ok(()),
            false => self.pass_listed(scope, user),
        }
    }

    /// Starts a function again with the rows that are listed for it.
    fn pass_listed(&self, scope: &mut Scope, user: &UserCall) -> Result {
        (scope.deferred).forget(&mut scope.sorted, &scope.key, Some(user))?;
        scope.discard(&user.accumulator, &user.accumulator)?;
        let rows = scope.range(&self.values, &self.values)?;
        let rows = Vec::from_iter(rows.flat_map(|(_, row)| decode(row)));
        rows.into_iter().try_for_each(|row| {
            (scope.deferred).apply(&mut scope.sorted, &scope.key, user, (row, 1))
        })
    }

    /// Passes the rows that were counted for a function that waits.
    fn pass_counted(&self, scope: &mut Scope, user: &UserCall) -> Result {
        for (name, count) in scope.take(&self.values, &self.values)? {
            let arguments = decode(&name[self.values.len()..]).swap_remove(0);
            for _ in 0..count[0].as_int() {
                let row = (arguments.clone(), 1);
                (scope.deferred).apply(&mut scope.sorted, &scope.key, user, row)?;
            }
        }
        Ok(())
    }

    /// The row has passed the filter.
    #[inline(never)]
    fn apply(&self, scope: &mut Scope, slots: &mut [Value], row: &[Value], weight: i64) -> Result {
        let Aggregate {
            reducer,
            arguments,
            distinct,
            scale,
            ..
        } = &self.aggregate;
        let skips_nulls = !matches!(
            reducer,
            Reducer::ArrayAgg | Reducer::User | Reducer::SingleValue
        ) && !reducer.needs_over();
        if skips_nulls && arguments.iter().any(|column| row[*column].is_null()) {
            return Ok(());
        }
        let all = || {
            arguments
                .iter()
                .map(|column| row[*column].clone())
                .collect::<Vec<_>>()
        };
        if *distinct && !self.changes_distinct(scope, row, weight)? {
            return Ok(());
        }
        let argument = |index: usize| arguments.get(index).map(|column| &row[*column]);
        let value = argument(0).unwrap_or(&Value::Null);
        if let Some(user) = &self.user {
            return self.apply_user(scope, user, value, weight);
        }
        match (reducer, self.retracts) {
            (Reducer::Count, _) => add(&mut slots[0], weight),
            (Reducer::Sum | Reducer::Avg, _) => {
                add(&mut slots[0], weight);
                slots[1] = match value {
                    _ if self.sums_exactly(&slots[1]) => exact::add(&slots[1], value, weight),
                    Value::Double(value) => {
                        self.narrowed(slots[1].as_double() + value * weight as f64)
                    }
                    Value::Decimal(digits) => decimal::add(
                        (slots[1].as_digits(), 0),
                        (digits * i128::from(weight), 0),
                        (38, 0),
                    )
                    .into(),
                    _ => slots[1]
                        .as_int()
                        .wrapping_add(value.as_int().wrapping_mul(weight))
                        .into(),
                };
            }
            _ if self.aggregate.is_spread() => {
                add(&mut slots[0], weight);
                slots[1] = exact::add(&slots[1], value, weight);
                slots[2] = exact::add_square(&slots[2], value, weight);
            }
            (Reducer::VarPop | Reducer::VarSamp | Reducer::StddevPop | Reducer::StddevSamp, _) => {
                let value = if let Value::Double(value) = value {
                    *value
                } else {
                    decimal::to_double((value.as_digits(), *scale))
                };
                add(&mut slots[0], weight);
                slots[1] = (slots[1].as_double() + value * weight as f64).into();
                slots[2] = (slots[2].as_double() + value * value * weight as f64).into();
            }
            (Reducer::Min | Reducer::Max | Reducer::FirstValue | Reducer::LastValue, false) => {
                let wins = match reducer {
                    Reducer::Min if self.is_exact && slots[0].as_double().is_nan() => true,
                    Reducer::Max if self.is_exact && value.as_double().is_nan() => true,
                    Reducer::Min => *value < slots[0],
                    Reducer::Max => *value > slots[0],
                    _ => *reducer == Reducer::LastValue,
                };
                if wins || slots[0].is_null() {
                    slots[0] = value.clone();
                }
            }
            (Reducer::Min | Reducer::Max | Reducer::Collect, _) => {
                _ = scope.count(&named(&self.values, &all()), weight)?
            }
            (Reducer::Percentile, _) => {
                slots[0] = argument(1).cloned().into();
                let frequency = argument(2).map_or(1, Value::as_int).max(0);
                let name = named(&self.values, std::slice::from_ref(value));
                scope.count(&name, weight * frequency)?;
            }
            (Reducer::SingleValue, _) => {
                add(&mut slots[1], weight);
                if slots[1].as_int() > 1 {
                    return Err("a scalar subquery has more than one row".to_owned());
                }
                slots[0] = (weight > 0).then(|| value.clone()).into();
            }
            (Reducer::Rank | Reducer::DenseRank, _) => {
                let order = Value::List(all().into());
                add(&mut slots[1], 1);
                let is_nan = |it: &Value| it.as_double().is_nan();
                let are_peers =
                    |(a, b): (&Value, &Value)| a == b || (self.is_exact && is_nan(a) && is_nan(b));
                if slots[2].is_null()
                    || !slots[2]
                        .as_list()
                        .iter()
                        .zip(order.as_list())
                        .all(are_peers)
                {
                    let rank = if *reducer == Reducer::Rank {
                        slots[1].as_int()
                    } else {
                        slots[0].as_int() + 1
                    };
                    (slots[0], slots[2]) = (rank.into(), order);
                }
            }
            (Reducer::JsonObjectAgg, _) => {
                let name = named(&self.values, std::slice::from_ref(value));
                if weight < 0 {
                    scope.remove(&name)?;
                } else if scope.get(&name)?.is_some() {
                    return Err(format!(
                        "JSON_OBJECTAGG got the key '{:.100}' twice",
                        value.as_str()
                    ));
                } else {
                    scope.put(&name, &all()[1..])?;
                }
            }
            // The operator passes the rows of LEAD in reverse.
            (Reducer::Lag | Reducer::Lead, _) => {
                let offset = usize::try_from(argument(1).map_or(1, Value::as_int))
                    .map_err(|_| "the offset of LAG or LEAD is negative")?;
                let mut recent = [slots[1].as_list(), std::slice::from_ref(value)].concat();
                slots[0] = if recent.len() > offset {
                    recent.remove(0)
                } else {
                    argument(2).cloned().into()
                };
                slots[1] = Value::List(recent.into());
            }
            (
                Reducer::FirstValue
                | Reducer::LastValue
                | Reducer::ListAgg
                | Reducer::ArrayAgg
                | Reducer::User
                | Reducer::JsonArrayAgg,
                _,
            ) => {
                if weight > 0 {
                    scope.append(self.values.clone(), &all())?;
                } else if let Some(name) = scope.find(&self.values, &all())? {
                    scope.remove(&name)?;
                }
            }
        }
        Ok(())
    }

    /// A shortcut for the usual results.
    #[inline]
    fn integer_result(&self, slots: &[Value]) -> Option<i64> {
        match (self.aggregate.reducer, slots) {
            (Reducer::Count, [count, ..]) => Some(count.as_int()),
            (Reducer::Min | Reducer::Max, [Value::Int(value), ..]) if !self.retracts => {
                Some(*value)
            }
            (Reducer::Sum, [Value::Int(1..), Value::Int(sum), ..]) => {
                Some(self.aggregate.data_type.wrap(*sum))
            }
            _ => None,
        }
    }

    fn result(&self, scope: &mut Scope, slots: &[Value], ticket: Ticket) -> Result<Value> {
        if let Some(user) = &self.user {
            if self.waits {
                self.pass_counted(scope, user)?;
            } else if self.restarts {
                self.pass_listed(scope, user)?;
            }
            let (deferred, sorted, key) = (&mut scope.deferred, &mut scope.sorted, &scope.key);
            return match ticket {
                Ticket::Last => deferred.last(sorted, key, user),
                Ticket::Current => deferred.evaluate(sorted, key, user, false),
                Ticket::Stored => deferred.evaluate(sorted, key, user, true),
            };
        }
        let Aggregate {
            reducer,
            scale,
            data_type,
            ..
        } = &self.aggregate;
        let count = slots[0].as_int();
        Ok(match reducer {
            Reducer::Count => count.into(),
            _ if self.aggregate.is_spread() => {
                exact::spread(count, &slots[1], &slots[2], *scale).into()
            }
            Reducer::Sum | Reducer::Avg if count == 0 => Value::Null,
            Reducer::Sum | Reducer::Avg if self.sums_exactly(&slots[1]) => {
                self.exact_result(scope, &slots[1], count)
            }
            Reducer::Sum | Reducer::Avg => {
                let divisor = if *reducer == Reducer::Avg { count } else { 1 };
                match slots[1] {
                    Value::Int(sum) => data_type.wrap(sum.wrapping_div(divisor)).into(),
                    Value::Double(sum) => data_type.narrow(sum / divisor as f64).into(),
                    Value::Decimal(sum) => {
                        decimal::divide((sum, *scale), (divisor.into(), 0), (38, data_type.scale()))
                            .into()
                    }
                    _ => Value::Null,
                }
            }
            Reducer::VarPop | Reducer::VarSamp | Reducer::StddevPop | Reducer::StddevSamp => {
                self.spread(count, slots[1].as_double(), slots[2].as_double())
            }
            Reducer::Min | Reducer::Max | Reducer::FirstValue | Reducer::LastValue
                if !self.retracts =>
            {
                slots[0].clone()
            }
            Reducer::SingleValue
            | Reducer::Lag
            | Reducer::Lead
            | Reducer::Rank
            | Reducer::DenseRank => slots[0].clone(),
            Reducer::Percentile => {
                let entries = scope.range(&self.values, &self.values)?;
                let counted = entries.map(|(name, count)| {
                    (
                        decode(&name[self.values.len()..])[0].as_double(),
                        decode_int(count),
                    )
                });
                percentiles(&counted.collect::<Vec<_>>(), &slots[0])?
            }
            _ => self.collected(scope)?,
        })
    }

    /// Flink evaluates the formula in the argument's type, so integers truncate at each division.
    fn spread(&self, count: i64, sum: f64, squares: f64) -> Value {
        let Aggregate {
            reducer, data_type, ..
        } = &self.aggregate;
        let divisor = count - i64::from(matches!(reducer, Reducer::VarSamp | Reducer::StddevSamp));
        let divide = |a: f64, b: i64| {
            if data_type.is_integer() {
                (a / b as f64).trunc()
            } else {
                a / b as f64
            }
        };
        let variance = divide(squares - divide(sum * sum, count), divisor);
        let result = if matches!(reducer, Reducer::StddevPop | Reducer::StddevSamp) {
            variance.sqrt()
        } else {
            variance
        };
        match data_type {
            _ if divisor <= 0 => Value::Null,
            DataType::Decimal(precision, scale) => {
                decimal::parse(&result.to_string(), (*precision, *scale))
                    .flatten()
                    .into()
            }
            DataType::Float | DataType::Double => data_type.narrow(result).into(),
            _ => data_type.wrap(result as i64).into(),
        }
    }

    /// The result of a function that keeps its input.
    fn collected(&self, scope: &mut Scope) -> Result<Value> {
        let name = |(name, _): (&[u8], &[u8])| decode(&name[self.values.len()..]).swap_remove(0);
        let value = |(_, value): (&[u8], &[u8])| decode(value).swap_remove(0);
        let (sorted, key, list) = (&mut scope.sorted, &scope.key, &self.values);
        match self.aggregate.reducer {
            Reducer::Min => return Ok(sorted.first(key, list, list)?.map(name).into()),
            Reducer::Max => return Ok(sorted.last(key, list, list)?.map(name).into()),
            Reducer::FirstValue => return Ok(sorted.first(key, list, list)?.map(value).into()),
            Reducer::LastValue => return Ok(sorted.last(key, list, list)?.map(value).into()),
            _ => {}
        }

        let mut entries = sorted.range(key, list, list)?.peekable();
        Ok(match self.aggregate.reducer {
            Reducer::Collect => Value::map(
                entries
                    .map(|entry| (name(entry), decode_int(entry.1).into()))
                    .collect(),
            ),
            reducer @ (Reducer::JsonArrayAgg | Reducer::JsonObjectAgg) => {
                let members: Vec<_> = entries.map(value).collect();
                let members = members
                    .iter()
                    .map(Value::as_str)
                    .collect::<Vec<_>>()
                    .join(",");
                if reducer == Reducer::JsonArrayAgg {
                    format!("[{members}]")
                } else {
                    format!("{{{members}}}")
                }
                .into()
            }
            _ if entries.peek().is_none() => Value::Null,
            Reducer::ListAgg => {
                let items: Vec<_> = entries.map(|(_, value)| decode(value)).collect();
                items
                    .iter()
                    .flat_map(|item| [item.get(1).map_or(",", Value::as_str), item[0].as_str()])
                    .skip(1)
                    .collect::<String>()
                    .into()
            }
            _ => entries.map(value).collect(),
        })
    }
}
