//! Adds nodes, and derives their columns, keys and time attributes.

use flow_expr::{Expr, ExprKind};
use flow_model::DataType;
use flow_plan::{Attribute, Clock, Keyed, Node, Operator, Role, Time};

use super::Planner;
use super::open_windows::DECLARE_WATERMARK;
use super::rewrite::{all_of, as_column, parts};
use crate::ast::Name;
use crate::{Result, fail};

pub(super) type Named = (String, Expr);

pub(super) fn plain(name: impl Into<String>, data_type: DataType) -> Attribute {
    Attribute {
        name: name.into(),
        data_type,
        role: Role::Plain,
        length: None,
    }
}

pub(super) fn leaf(operator: Operator, columns: Vec<Attribute>) -> Node {
    Node {
        operator,
        inputs: Vec::new(),
        columns,
        updates: false,
        unique_keys: Vec::new(),
        update_before: false,
        optional_in_retractions: Vec::new(),
    }
}

/// The length in Flink's type of a string, where it follows from declared lengths.
fn length_of(expr: &Expr, columns: &[Attribute]) -> Option<usize> {
    match (&expr.kind, parts(expr)) {
        _ if expr.data_type != DataType::String && expr.data_type != DataType::Bytes => None,
        (ExprKind::Column(index), _) => columns[*index].length,
        (ExprKind::Literal(value), _) => {
            Some(value.as_str().chars().count()).filter(|_| expr.data_type == DataType::String)
        }
        (_, ("UPPER" | "LOWER" | "CASE" | "IF" | "COALESCE" | "IFNULL" | "NULLIF", args)) => args
            .iter()
            .filter(|arg| arg.data_type == expr.data_type)
            .try_fold(0, |longest, arg| {
                Some(length_of(arg, columns)?.max(longest))
            }),
        _ => None,
    }
}

/// The integer column that an expression casts to a wider type, which keeps its values apart.
pub(super) fn widened_column(expr: &Expr) -> Option<usize> {
    let ("CAST", [from]) = parts(expr) else {
        return None;
    };
    let types = [&from.data_type, &expr.data_type];
    as_column(from).filter(|_| {
        types.iter().all(|side| side.is_integer()) && types[0].digits() <= types[1].digits()
    })
}

/// Rows that an operator may hold for any time say nothing about the watermark.
pub(super) fn forget_time(node: &mut Node) {
    for column in &mut node.columns {
        column.role = match column.role {
            Role::Time(clock) | Role::FormerTime(clock) => Role::FormerTime(clock),
            _ => Role::Plain,
        };
    }
}

impl Planner<'_> {
    pub(super) fn node(&self, node: usize) -> &Node {
        &self.plan.nodes[node]
    }

    pub(super) fn width(&self, node: usize) -> usize {
        self.node(node).columns.len()
    }

    pub(super) fn column(&self, node: usize, index: usize) -> Expr {
        Expr::column(index, self.node(node).columns[index].data_type.clone())
    }

    pub(super) fn identity(&self, node: usize) -> Vec<Named> {
        self.node(node)
            .columns
            .iter()
            .enumerate()
            .map(|(index, column)| (column.name.clone(), self.column(node, index)))
            .collect()
    }

    /// Equal nodes are shared.
    pub(super) fn add(&mut self, node: Node) -> usize {
        if let Some(timed) = self.add_timed(&node) {
            return timed;
        }
        self.plan
            .nodes
            .iter()
            .position(|other| other.inputs == node.inputs && *other == node)
            .unwrap_or_else(|| {
                self.plan.nodes.push(node);
                self.plan.nodes.len() - 1
            })
    }

    /// A node whose output is described like that of its input.
    pub(super) fn after(&self, input: usize, operator: Operator) -> Node {
        Node {
            operator,
            inputs: vec![input],
            ..self.node(input).clone()
        }
    }

    /// A stateful node. Each input ends in a projection, which keeps unused columns out of the
    /// state.
    pub(super) fn keyed(&mut self, inputs: &[usize], keys: Vec<Vec<usize>>, logic: Keyed) -> Node {
        let node = self.after(
            inputs[0],
            Operator::Keyed {
                keys,
                logic,
                ttl_ms: None,
            },
        );
        Node {
            inputs: inputs
                .iter()
                .map(|input| self.project(*input, self.identity(*input)))
                .collect(),
            ..node
        }
    }

    pub(super) fn projection(&self, input: usize, items: Vec<Named>) -> Node {
        let below = self.node(input);
        let role = |expr: &Expr| match as_column(expr) {
            Some(index) => below.columns[index].role,
            None if parts(expr).0 == "PROCTIME" => Role::Time(Clock::Processing),
            None => Role::Plain,
        };
        let columns = items
            .iter()
            .map(|(name, expr)| Attribute {
                role: role(expr),
                length: length_of(expr, &below.columns),
                ..plain(name, expr.data_type.clone())
            })
            .collect();
        let mut exprs: Vec<_> = items.into_iter().map(|(_, expr)| expr).collect();
        let moved = |column: &usize| {
            exprs
                .iter()
                .position(|expr| as_column(expr) == Some(*column))
                .or_else(|| {
                    exprs
                        .iter()
                        .position(|expr| widened_column(expr) == Some(*column))
                })
        };
        let unique_keys = below
            .unique_keys
            .iter()
            .filter_map(|key| key.iter().map(moved).collect())
            .collect();
        let mut inputs = vec![input];
        // Two projections become one where that evaluates nothing twice.
        if let Operator::Project(lower) = &below.operator {
            let is_rename = exprs
                .iter()
                .enumerate()
                .all(|(index, expr)| as_column(expr) == Some(index));
            let is_cheap = |column: usize| {
                parts(&lower[column]).0.is_empty()
                    && lower[column]
                        .children()
                        .iter()
                        .all(|child| as_column(child).is_some())
            };
            if is_rename
                || exprs
                    .iter()
                    .flat_map(super::rewrite::columns_of)
                    .all(is_cheap)
            {
                exprs = exprs
                    .iter()
                    .map(|expr| expr.replace(&|expr| Some(lower[as_column(expr)?].clone())))
                    .collect();
                inputs.clone_from(&below.inputs);
            }
        }
        Node {
            operator: Operator::Project(exprs),
            inputs,
            columns,
            unique_keys,
            updates: below.updates,
            update_before: false,
            optional_in_retractions: Vec::new(),
        }
    }

    pub(super) fn project(&mut self, input: usize, items: Vec<Named>) -> usize {
        self.add(self.projection(input, items))
    }

    /// The index of `expr` among the items of a projection of `input`, to which it is added if need
    /// be.
    pub(super) fn place(&self, input: usize, items: &mut Vec<Named>, expr: Expr) -> usize {
        items
            .iter()
            .position(|(_, other)| *other == expr)
            .unwrap_or_else(|| {
                items.push((
                    as_column(&expr).map_or_else(
                        || expr.to_string(),
                        |index| self.node(input).columns[index].name.clone(),
                    ),
                    expr,
                ));
                items.len() - 1
            })
    }

    /// Makes expressions available as columns, after the existing ones.
    pub(super) fn extend(&mut self, input: usize, exprs: Vec<Expr>) -> (usize, Vec<usize>) {
        let mut items = self.identity(input);
        let places = exprs
            .into_iter()
            .map(|expr| self.place(input, &mut items, expr))
            .collect();
        (
            if items.len() > self.width(input) {
                self.project(input, items)
            } else {
                input
            },
            places,
        )
    }

    pub(super) fn truncate(&mut self, input: usize, width: usize) -> usize {
        if width == self.width(input) {
            input
        } else {
            self.project(input, self.identity(input)[..width].to_vec())
        }
    }

    pub(super) fn rename(&mut self, input: usize, names: &[Name]) -> Result<usize> {
        let input = self.assume_width(input, names.len());
        for (old, new) in self.plan.nodes[input].columns.iter().zip(names) {
            self.cluster.rename(&old.name, &new.text);
        }
        match names {
            [] => Ok(input),
            [first, ..] if names.len() != self.width(input) => fail(
                first.position,
                format!("{} names for {} columns", names.len(), self.width(input)),
            ),
            _ => Ok(self.project(
                input,
                names
                    .iter()
                    .enumerate()
                    .map(|(index, name)| (name.text.clone(), self.column(input, index)))
                    .collect(),
            )),
        }
    }

    /// Conditions become part of a join or the limit of a rank where they can.
    pub(super) fn filter(&mut self, input: usize, mut conditions: Vec<Expr>) -> usize {
        let mut input = self.absorb_into_join(input, &mut conditions);
        conditions.retain(|condition| !self.absorb_into_rank(&mut input, condition));
        all_of(conditions).map_or(input, |condition| {
            self.add(self.after(input, Operator::Filter(condition)))
        })
    }

    /// A column as a time attribute. In a batch every timestamp is one.
    pub(super) fn time(&self, node: usize, column: usize) -> Result<Time, String> {
        match &self.node(node).columns[column] {
            Attribute {
                role: Role::Time(clock),
                ..
            } => Ok(Time {
                column,
                clock: *clock,
            }),
            Attribute { data_type, .. } if self.plan.settings.batch && data_type.is_timestamp() => {
                Ok(Time {
                    column,
                    clock: event_clock(data_type),
                })
            }
            Attribute { name, .. } if self.has_open_windows() => Err(format!(
                "`{name}` is not a time attribute: it needs a watermark, and must not have passed a regular join, an aggregate or a computation; {DECLARE_WATERMARK}"
            )),
            Attribute { name, .. } => Err(format!(
                "`{name}` is not a time attribute: it needs a WATERMARK or PROCTIME(), and must not have passed a regular join, an aggregate or a computation"
            )),
        }
    }

    /// The window end among `keys`, if its start is there too.
    pub(super) fn window_of(&self, node: usize, keys: &[usize]) -> Option<Time> {
        let role = |column: usize| self.node(node).columns[column].role;
        let end = keys.iter().find_map(|&column| {
            if let Role::WindowEnd(clock) = role(column) {
                Some(Time { column, clock })
            } else {
                None
            }
        });
        end.filter(|_| keys.iter().any(|column| role(*column) == Role::WindowStart))
    }

    /// One of the node's unique keys that lies within `columns`.
    pub(super) fn key_within(&self, node: usize, columns: &[usize]) -> Option<&Vec<usize>> {
        self.node(node)
            .unique_keys
            .iter()
            .find(|key| key.iter().all(|column| columns.contains(column)))
    }
}

pub(super) fn event_clock(data_type: &DataType) -> Clock {
    if matches!(data_type, DataType::TimestampLtz(_)) {
        Clock::EventInstant
    } else {
        Clock::Event
    }
}
