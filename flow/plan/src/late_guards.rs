//! Handles a guard, a filter that protects an expression from bad rows, that comes after a join or
//! an aggregate.
//!
//! Flink moves such a `WHERE` in front of the state. Here that would change what a job stores, so
//! the rows stay. An expression that fails for a row which the guard will reject is NULL instead.

use flow_expr::{Expr, ExprKind};

use crate::expressions::{
    columns, conjuncts, inline, is_repeatable, is_volatile, only_compares, size,
};
use crate::guards::INLINED_SIZE_MAX;
use crate::{Join, JoinKind, Keyed, Node, Operator, Plan};

/// A condition without which a row of a node has no effect on any result.
#[derive(Clone)]
struct Guard {
    condition: Expr,
    is_behind_state: bool,
}

impl Plan {
    pub(crate) fn apply_late_guards(&mut self) {
        // For each node, the guards of each of its consumers.
        let mut all: Vec<Vec<Vec<Guard>>> = vec![Vec::new(); self.nodes.len()];
        for index in (0..self.nodes.len()).rev() {
            let guards = any_of(std::mem::take(&mut all[index]));
            let node = &self.nodes[index];
            for (side, input) in node.inputs.iter().enumerate() {
                all[*input].push(self.guards_of_input(node, side, &guards));
            }

            let input = node.inputs.first().copied();
            if let (Operator::Project(exprs), Some(input)) =
                (&mut self.nodes[index].operator, input)
            {
                let own = all[input].last().into_iter().flatten();
                let own: Vec<_> = own
                    .filter(|guard| guard.is_behind_state)
                    .map(|guard| guard.condition.clone())
                    .collect();
                for expr in exprs
                    .iter_mut()
                    .filter(|expr| !own.is_empty() && !only_compares(expr))
                {
                    *expr = flow_expr::guarded(expr.clone(), own.clone());
                }
            }
        }
    }

    /// Conditions that hold for all rows of a node.
    fn known_conditions(&self, index: usize) -> Vec<Expr> {
        let node = &self.nodes[index];
        match &node.operator {
            Operator::Filter(condition) => conjuncts(condition),
            Operator::Project(exprs) => {
                let place = |column| {
                    exprs
                        .iter()
                        .position(|expr| expr.kind == ExprKind::Column(column))
                };
                let below = self.known_conditions(node.inputs[0]);
                below
                    .iter()
                    .filter_map(|known| renumber(known, &place))
                    .collect()
            }
            _ => Vec::new(),
        }
    }

    fn guards_of_input(&self, node: &Node, side: usize, guards: &[Guard]) -> Vec<Guard> {
        let input = &self.nodes[node.inputs[side]];
        // Takes the guards whose columns all come from the input, as `origin` says.
        let passed = |origin: &dyn Fn(usize) -> Option<usize>| -> Vec<Guard> {
            let moved = |guard: &Guard| {
                Some(Guard {
                    condition: renumber(&guard.condition, origin)?,
                    is_behind_state: guard.is_behind_state || !node.operator.is_stateless(),
                })
            };
            guards.iter().filter_map(moved).collect()
        };
        let in_place = |column| (column < input.columns.len()).then_some(column);

        let mut found = match &node.operator {
            Operator::Filter(condition) => {
                let own = conjuncts(condition).into_iter().map(|condition| Guard {
                    condition,
                    is_behind_state: false,
                });
                own.chain(guards.iter().cloned()).collect()
            }
            Operator::Project(exprs) => {
                let inlined = |guard: &Guard| Guard {
                    condition: inline(&guard.condition, exprs),
                    ..*guard
                };
                guards.iter().map(inlined).collect()
            }
            Operator::Union
            | Operator::Windows(..)
            | Operator::Unnest(..)
            | Operator::Lookup(_) => passed(&in_place),
            Operator::Keyed { keys, logic, .. } => match logic {
                Keyed::Aggregate(..) | Keyed::EarlyAggregate(..) => {
                    passed(&|column| keys[0].get(column).copied())
                }
                Keyed::MergedWindows(merged) => passed(&|column| {
                    let earlier_keys = merged
                        .bounds
                        .iter()
                        .take(column)
                        .filter(|bound| bound.is_none());
                    merged
                        .bounds
                        .get(column)?
                        .is_none()
                        .then(|| keys[0][earlier_keys.count()])
                }),
                Keyed::Join(join) | Keyed::IntervalJoin(join, ..) => {
                    let mut found = passed(&|column| origin_in_join(join, keys, side, column));
                    if !join.kind.keeps(side) {
                        // The planner has moved a condition on the other side's key in front of the
                        // join.
                        let other = node.inputs[1 - side];
                        let own_key = |column| {
                            Some(keys[side][keys[1 - side].iter().position(|key| *key == column)?])
                        };
                        let inferred = self
                            .known_conditions(other)
                            .into_iter()
                            .filter_map(|known| renumber(&known, &own_key));
                        found.extend(inferred.map(|condition| Guard {
                            condition,
                            is_behind_state: true,
                        }));
                    }
                    found
                }
                _ => Vec::new(),
            },
            _ => Vec::new(),
        };
        found.retain(|Guard { condition, .. }| {
            is_repeatable(condition)
                && !is_volatile(condition)
                && !condition.is_batched()
                && size(condition) <= INLINED_SIZE_MAX
        });
        found
    }
}

/// Rewrites an expression over other columns, if each of its own has a place among them.
fn renumber(expr: &Expr, place: &dyn Fn(usize) -> Option<usize>) -> Option<Expr> {
    let moved = |part: &Expr| match part.kind {
        ExprKind::Column(column) => Some(Expr::column(place(column)?, part.data_type.clone())),
        _ => None,
    };
    let has_places = columns(expr)
        .into_iter()
        .all(|column| place(column).is_some());
    has_places.then(|| expr.replace(&moved))
}

/// The column of one input that a column of the output always equals.
fn origin_in_join(join: &Join, keys: &[Vec<usize>], side: usize, column: usize) -> Option<usize> {
    // Whether a row of this side has a partner decides about rows of the other.
    if join.kind.keeps(1 - side) || (side == 1 && !join.kind.pairs()) {
        return None;
    }
    let (owner, own) = match column.checked_sub(join.widths[0]) {
        None => (0, column),
        Some(own) => (1, own),
    };
    if owner == side {
        return Some(own);
    }
    let key = keys[owner].iter().position(|key| *key == own)?;
    (join.kind == JoinKind::Inner).then(|| keys[side][key])
}

/// The guards of a node that has these consumers. A row matters if it does to any of them.
fn any_of(mut consumers: Vec<Vec<Guard>>) -> Vec<Guard> {
    if consumers.len() < 2 {
        return consumers.pop().unwrap_or_default();
    } else if consumers.iter().any(Vec::is_empty) {
        return Vec::new();
    }

    let combine = |operator, mut operands: Vec<Expr>| match operands.len() {
        1 => operands.remove(0),
        _ => flow_expr::call(operator, operands).expect("conditions are boolean"),
    };
    let is_behind_state = consumers
        .iter()
        .flatten()
        .any(|guard| guard.is_behind_state);
    let each = consumers.into_iter().map(|guards| {
        combine(
            "AND",
            guards.into_iter().map(|guard| guard.condition).collect(),
        )
    });
    vec![Guard {
        condition: combine("OR", each.collect()),
        is_behind_state,
    }]
}
