//! Chooses between regular, interval, window and temporal joins.

use flow_expr::{Expr, ExprKind, clock};
use flow_model::DataType;
use flow_plan::{Clock, Join, JoinKind, Keyed, Node, Retry, Role, Time};

use super::Planner;
use super::graph::forget_time;
use super::rewrite::{
    all_of, as_column, as_int, columns_of, difference_bounds, parts, renumber, unify,
};

/// The only input that an expression reads.
fn side_of(expr: &Expr, left_width: usize) -> Option<usize> {
    let mut sides = columns_of(expr)
        .into_iter()
        .map(|column| usize::from(column >= left_width));
    sides
        .next()
        .filter(|first| sides.all(|side| side == *first))
}

/// The operands of an equality between the inputs, each over its own input and with equal
/// encodings.
pub(super) fn key_pair(condition: &Expr, left_width: usize) -> Option<[Expr; 2]> {
    let (("=", [a, b]), false) = (parts(condition), clock::is_read(condition)) else {
        return None;
    };
    let (left, right) = match (side_of(a, left_width)?, side_of(b, left_width)?) {
        (0, 1) => (a, b),
        (1, 0) => (b, a),
        _ => return None,
    };
    let pair = [left.clone(), renumber(right, |column| column - left_width)];
    if pair
        .iter()
        .all(|expr| expr.data_type.is_integer() || expr.data_type.is_timestamp())
    {
        Some(pair)
    } else {
        unify(pair.into()).ok()?.try_into().ok()
    }
}

/// A column plus a constant number of milliseconds.
fn shifted_column(expr: &Expr) -> Option<(usize, i64)> {
    let (operator @ ("+" | "-"), [time, interval]) = parts(expr) else {
        return Some((as_column(expr)?, 0));
    };
    let ((column, shift), millis) = (
        shifted_column(time)?,
        as_int(interval).filter(|_| interval.data_type == DataType::IntervalMillis)?,
    );
    Some((
        column,
        if operator == "+" {
            shift.checked_add(millis)?
        } else {
            shift.checked_sub(millis)?
        },
    ))
}

/// Whether an expression is NULL if all columns of that side are.
fn is_null_without(expr: &Expr, side: usize, left_width: usize) -> bool {
    let inherits = |expr| is_null_without(expr, side, left_width);
    match (&expr.kind, parts(expr)) {
        (ExprKind::Column(_), _) => side_of(expr, left_width) == Some(side),
        (ExprKind::Field(row, _), _) => inherits(row),
        (_, ("IN", [value, ..])) => inherits(value),
        (
            _,
            (
                "=" | "<>" | "<" | "<=" | ">" | ">=" | "+" | "-" | "*" | "/" | "NOT" | "LIKE"
                | "CAST",
                args,
            ),
        ) => args.iter().any(inherits),
        _ => false,
    }
}

/// Whether a condition drops the rows that an outer join has filled with NULL for that side.
fn needs_side(condition: &Expr, side: usize, left_width: usize) -> bool {
    match parts(condition) {
        ("NOT", [inner]) if parts(inner).0 == "IS NULL" => {
            is_null_without(&parts(inner).1[0], side, left_width)
        }
        ("AND", args) => args.iter().any(|arg| needs_side(arg, side, left_width)),
        ("OR", args) => args.iter().all(|arg| needs_side(arg, side, left_width)),
        _ => is_null_without(condition, side, left_width),
    }
}

/// A join as it is written. The conditions and the result have the left and then the right columns.
#[derive(Clone)]
pub(super) struct Request {
    pub(super) inputs: [usize; 2],
    pub(super) kind: JoinKind,
    pub(super) conditions: Vec<Expr>,
    /// What `STATE_TTL` says of each input.
    pub(super) ttl_ms: [Option<i64>; 2],
}

impl Request {
    pub(super) fn new(inputs: [usize; 2], kind: JoinKind, conditions: Vec<Expr>) -> Self {
        Self {
            inputs,
            kind,
            conditions,
            ttl_ms: [None; 2],
        }
    }
}

/// Inputs that have their keys as columns.
struct Prepared {
    inputs: [usize; 2],
    /// The widths before computed keys were appended.
    visible: [usize; 2],
    keys: [Vec<usize>; 2],
    join: Join,
}

impl Planner<'_> {
    /// Moves the conditions that concern one input alone before the join.
    fn filter_side(&mut self, inputs: &mut [usize; 2], side: usize, conditions: &mut Vec<Expr>) {
        let width = self.width(inputs[0]);
        let own = conditions.extract_if(.., |condition| side_of(condition, width) == Some(side));
        let own = own.map(|condition| renumber(&condition, |column| column - side * width));
        inputs[side] = self.filter(inputs[side], own.collect());
    }

    /// If `node` is a join, makes it anew with the conditions on its result that it can take.
    pub(super) fn absorb_into_join(&mut self, node: usize, conditions: &mut Vec<Expr>) -> usize {
        let Some(mut request) = self
            .joins
            .get(&node)
            .filter(|_| !conditions.is_empty())
            .cloned()
        else {
            return node;
        };
        let width = self.width(request.inputs[0]);
        let keeps = [0, 1].map(|side| {
            request.kind.keeps(side)
                && !conditions
                    .iter()
                    .any(|condition| needs_side(condition, 1 - side, width))
        });
        request.kind = match keeps {
            [false, false] => JoinKind::Inner,
            [true, false] => JoinKind::Left,
            [false, true] => JoinKind::Right,
            [true, true] => return node,
        };
        match keeps.iter().position(|keeps| *keeps) {
            Some(side) => self.filter_side(&mut request.inputs, side, conditions),
            None => request.conditions.append(conditions),
        }
        self.join(request)
    }

    /// The result of a semi or anti join has only the left columns.
    pub(super) fn join(&mut self, mut request: Request) -> usize {
        let kind = request.kind;
        for side in (0..2).filter(|side| !kind.keeps(*side)) {
            self.filter_side(&mut request.inputs, side, &mut request.conditions);
        }
        if kind == JoinKind::Inner
            && let Some(timed) = all_of(
                request
                    .conditions
                    .extract_if(.., |it| clock::is_read(it))
                    .collect(),
            )
        {
            let node = self.join(request);
            return self.add(self.after(node, flow_plan::Operator::Filter(timed)));
        }
        if self.cluster.rules == super::Rules::Query
            && let Some(node) = self.without_cross_product(&request)
        {
            self.joins.insert(node, request);
            return node;
        }
        let (inputs, mut conditions) = (request.inputs, request.conditions.clone());
        let appends = inputs.iter().all(|input| !self.node(*input).updates);
        let interval = if appends && kind.pairs() {
            self.take_interval(inputs, &mut conditions)
        } else {
            None
        };
        let mut prepared = self.prepare(inputs, kind, conditions, |_| true);
        prepared.join.ttl_ms = request.ttl_ms.map(|ttl| self.hinted(ttl));
        let (join, windows) = (
            prepared.join.clone(),
            [0, 1].map(|side| self.window_of(prepared.inputs[side], &prepared.keys[side])),
        );
        let node = match (interval, windows) {
            (Some((times, bounds)), _) => {
                self.join_node(&prepared, Keyed::IntervalJoin(join, times, Some(bounds)))
            }
            (_, [Some(left), Some(right)]) if appends && left.clock == right.clock => {
                self.join_node(&prepared, Keyed::IntervalJoin(join, [left, right], None))
            }
            _ => self.regular_join(&prepared, appends),
        };
        let node = self.without_keys(node, &prepared);
        if !kind.pairs() {
            return self.truncate(node, prepared.visible[0]);
        }
        self.joins.insert(node, request);
        node
    }

    fn regular_join(&mut self, prepared: &Prepared, appends: bool) -> Node {
        let Prepared {
            inputs, keys, join, ..
        } = prepared;
        let mut node = self.join_node(prepared, Keyed::Join(join.clone()));
        forget_time(&mut node);
        node.updates = !appends || !matches!(join.kind, JoinKind::Inner | JoinKind::Semi);
        if !join.kind.pairs() {
            node.unique_keys
                .clone_from(&self.node(inputs[0]).unique_keys);
            return node;
        }
        // A side's keys stay unique if its rows have at most one partner and are never replaced by
        // NULL.
        for side in (0..2).filter(|side| {
            !join.kind.keeps(1 - side)
                && self.key_within(inputs[1 - side], &keys[1 - side]).is_some()
        }) {
            node.unique_keys
                .extend(self.node(inputs[side]).unique_keys.iter().map(|key| {
                    key.iter()
                        .map(|column| column + side * join.widths[0])
                        .collect()
                }));
        }
        node
    }

    pub(super) fn temporal_join(
        &mut self,
        inputs: [usize; 2],
        kind: JoinKind,
        conditions: Vec<Expr>,
        as_of: &Expr,
        retry: Option<Retry>,
    ) -> Result<usize, String> {
        let misplaced = "FOR SYSTEM_TIME AS OF takes a time attribute of the left table";
        let column = as_column(as_of).ok_or(misplaced)?;
        let left = match column.checked_sub(self.width(inputs[0])) {
            None => self.time(inputs[0], column)?,
            Some(own) => self
                .time(inputs[1], own)
                .ok()
                .filter(|time| time.clock == Clock::Processing)
                .ok_or(misplaced)?,
        };
        if kind.keeps(1) {
            return Err("a temporal join must be an INNER or LEFT join".to_owned());
        } else if left.clock == Clock::Processing {
            return self.computed_lookup_join(inputs, kind, conditions, retry);
        }
        let column = self
            .node(inputs[1])
            .columns
            .iter()
            .position(|column| column.role == Role::Time(left.clock));
        let right = Time { column: column.ok_or("the versioned table needs a watermark on a column of the same type as the left time attribute")?, ..left };
        let compared: Vec<_> = conditions
            .iter()
            .filter_map(|condition| as_column(&key_pair(condition, self.width(inputs[0]))?[1]))
            .collect();
        let lacks_key = match self.shards_keyed_by(self.node(inputs[1]), &compared) {
            Some(_) => {
                "the shards of the versioned table may have equal keys; compare their names in ON too, or set 'shard-keys' = 'distinct'"
            }
            None => "the versioned table needs a primary key, and ON must compare all of it with =",
        };
        let key = self
            .key_within(inputs[1], &compared)
            .ok_or(lacks_key)?
            .clone();
        let prepared = self.prepare(inputs, kind, conditions, |right| {
            as_column(right).is_some_and(|column| key.contains(&column))
        });
        let mut node = self.join_node(
            &prepared,
            Keyed::TemporalJoin(prepared.join.clone(), [left, right]),
        );
        node.columns[prepared.join.widths[0]..]
            .iter_mut()
            .for_each(|column| column.role = Role::Plain);
        Ok(self.without_keys(node, &prepared))
    }

    /// The time attributes that a condition compares, and its bounds on the left minus the right
    /// one.
    fn time_bounds(
        &self,
        inputs: [usize; 2],
        condition: &Expr,
    ) -> Option<([Time; 2], [Option<i64>; 2])> {
        let (operator, [a, b]) = parts(condition) else {
            return None;
        };
        let ((a, a_shift), (b, b_shift), width) = (
            shifted_column(a)?,
            shifted_column(b)?,
            self.width(inputs[0]),
        );
        let [lower, upper] = difference_bounds(operator)?
            .map(|bound| bound?.checked_add(b_shift.checked_sub(a_shift)?));
        let (left, right) = (
            Some(a.min(b)).filter(|left| *left < width)?,
            a.max(b).checked_sub(width)?,
        );
        let times = [
            self.time(inputs[0], left).ok()?,
            self.time(inputs[1], right).ok()?,
        ];
        (times[0].clock == times[1].clock && !self.plan.settings.batch).then(|| {
            (
                times,
                if a < b {
                    [lower, upper]
                } else {
                    [upper, lower].map(|bound| bound?.checked_neg())
                },
            )
        })
    }

    /// Removes the conditions that bound one pair of time attributes from both sides.
    fn take_interval(
        &self,
        inputs: [usize; 2],
        conditions: &mut Vec<Expr>,
    ) -> Option<([Time; 2], (i64, i64))> {
        let (times, _) = conditions
            .iter()
            .find_map(|condition| self.time_bounds(inputs, condition))?;
        let bounds = |condition: &Expr| {
            self.time_bounds(inputs, condition)
                .filter(|(other, _)| *other == times)
                .map(|(_, bounds)| bounds)
        };
        let interval = (
            conditions
                .iter()
                .filter_map(|condition| bounds(condition)?[0])
                .max()?,
            conditions
                .iter()
                .filter_map(|condition| bounds(condition)?[1])
                .min()?,
        );
        conditions.retain(|condition| bounds(condition).is_none());
        Some((times, interval))
    }

    /// Converts the operands of an equality, so that their encodings are equal exactly if they are.
    /// A decimal that is too large for the other's type becomes NULL, and so matches nothing.
    fn with_exact_keys(&self, condition: &Expr) -> Expr {
        let mut converted = condition.clone();
        if self.cluster.is_exact() && parts(condition).0 == "=" {
            let to = flow_expr::numeric::unrounded_type(condition.children());
            for operand in converted.children_mut() {
                let key = match &to {
                    Some(to) => flow_expr::cast(operand.clone(), to, None, false),
                    None => self.key(operand.clone(), false),
                };
                *operand = key.expect("the operands were compared");
            }
        }
        converted
    }

    fn prepare(
        &mut self,
        inputs: [usize; 2],
        kind: JoinKind,
        mut conditions: Vec<Expr>,
        is_key: impl Fn(&Expr) -> bool,
    ) -> Prepared {
        let (visible, mut pairs) = (inputs.map(|input| self.width(input)), Vec::new());
        conditions.retain(|condition| {
            key_pair(&self.with_exact_keys(condition), visible[0])
                .filter(|pair| is_key(&pair[1]))
                .map(|pair| pairs.push(pair))
                .is_none()
        });
        let [(left, left_keys), (right, right_keys)] = [0, 1].map(|side| {
            self.extend(
                inputs[side],
                pairs.iter().map(|pair| pair[side].clone()).collect(),
            )
        });
        let widths = [self.width(left), self.width(right)];
        let condition = all_of(conditions).map(|condition| {
            renumber(&condition, |column| {
                if column < visible[0] {
                    column
                } else {
                    column - visible[0] + widths[0]
                }
            })
        });
        Prepared {
            inputs: [left, right],
            visible,
            keys: [left_keys, right_keys],
            join: Join {
                kind,
                condition,
                widths,
                ttl_ms: [None; 2],
            },
        }
    }

    fn join_node(&mut self, prepared: &Prepared, logic: Keyed) -> Node {
        let mut node = self.keyed(&prepared.inputs, prepared.keys.to_vec(), logic);
        node.columns
            .extend_from_slice(&self.node(prepared.inputs[1]).columns);
        node.unique_keys.clear();
        node
    }

    fn without_keys(&mut self, node: Node, Prepared { visible, join, .. }: &Prepared) -> usize {
        let node = self.add(node);
        let mut items = self.identity(node);
        items.drain(visible[0]..join.widths[0]);
        items.truncate(visible[0] + visible[1]);
        self.project(node, items)
    }
}
