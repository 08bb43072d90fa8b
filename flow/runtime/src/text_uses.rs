//! Finds what a plan does with the texts in the columns of its inputs.

use std::ops::Range;

use flow_expr::{Expr, ExprKind};
use flow_model::DataType;
use flow_plan::{Aggregate, Keyed, Node, Operator, Plan, Reducer, SortKey, Table};

const EQUALITIES: &[&str] = &["=", "<>", "IN", "IS DISTINCT FROM", "NULLIF"];
const ORDERINGS: &[&str] = &["<", "<=", ">", ">=", "GREATEST", "LEAST"];
/// The functions that return one of their arguments.
const CHOICES: &[&str] = &[
    "CASE", "COALESCE", "IF", "IFNULL", "NULLIF", "ITEM", ONLY_VALUE,
];
/// Returns the value of a scalar subquery, which `min` has taken from its only row.
const ONLY_VALUE: &str = "ONLY_VALUE";

/// The topic and the name of an input's column.
pub(crate) type Column = (String, String);

/// What a plan does with a column of text.
#[derive(Clone, Copy)]
pub(crate) enum Use {
    Ordered,
    Cast,
    /// It is written to a table, whose readers take it for text.
    Stored,
    /// It is grouped, tested for equality, or passed to a function.
    Other,
}

/// What is known about the values of an expression.
#[derive(Clone, Default)]
struct Origin {
    /// The columns of inputs whose text it can have.
    texts: Vec<Column>,
    /// If it is the result of `min` or `max`, the positions of the uses that this has added.
    orderings: Range<usize>,
}

impl Origin {
    fn of(texts: Vec<Column>) -> Self {
        Self {
            texts,
            orderings: 0..0,
        }
    }

    fn of_field(&self, field: &str) -> Self {
        let within = |(topic, name): &Column| (topic.clone(), format!("{name}.{field}"));
        Self::of(self.texts.iter().map(within).collect())
    }

    fn add_texts(&mut self, other: &Self) {
        for column in &other.texts {
            if !self.texts.contains(column) {
                self.texts.push(column.clone());
            }
        }
    }
}

fn origin_at(input: &[Origin], column: usize) -> Origin {
    input.get(column).cloned().unwrap_or_default()
}

/// Whether a call only casts one of its arguments. One that the dialect has compiled names them in its
/// text, as in `POSTGRES IN round(CAST(c0 AS numeric), c1)`.
fn is_cast(expr: &Expr, argument: usize) -> bool {
    let ExprKind::Call(function, _) = &expr.kind else {
        return false;
    };
    let (text, name) = (format!("{function:?}"), format!("c{argument}"));
    let words = text.split(|it: char| !it.is_alphanumeric());
    let casts = text.matches(&format!("CAST({name} AS ")).count();
    function.name() == "CAST" || casts > 0 && casts == words.filter(|it| *it == name).count()
}

/// Returns what a plan does with the texts in some of its sources.
pub(crate) fn uses_of_text(plan: &Plan, selects: impl Fn(&Table) -> bool) -> Vec<(Column, Use)> {
    let (mut uses, mut origins) = (Uses::default(), Vec::new());
    for node in &plan.nodes {
        let mut own = match node.operator {
            Operator::Source(source, _) if !selects(&plan.sources[source].table) => Vec::new(),
            _ => uses.visit(plan, node, &origins),
        };
        own.resize(node.columns.len(), Origin::default());
        for (origin, column) in own.iter_mut().zip(&node.columns) {
            if !matches!(
                column.data_type,
                DataType::String | DataType::Array(_) | DataType::Row(_)
            ) {
                origin.texts.clear();
            }
        }
        origins.push(own);
    }
    uses.0
}

/// The uses that have been found so far.
#[derive(Default)]
struct Uses(Vec<(Column, Use)>);

impl Uses {
    fn note(&mut self, origin: &Origin, how: Use) {
        self.0
            .extend(origin.texts.iter().map(|it| (it.clone(), how)));
    }

    /// Notes what a node does, and returns the origins of its first columns.
    fn visit(&mut self, plan: &Plan, node: &Node, origins: &[Vec<Origin>]) -> Vec<Origin> {
        let mut input = Vec::new();
        for at in &node.inputs {
            input.extend_from_slice(&origins[*at]);
        }
        match &node.operator {
            Operator::Source(source, _) => {
                let table = &plan.sources[*source].table;
                let topic = table.options.get("topic").unwrap_or_default().trim();
                let names = table.columns.iter().map(|it| it.name.clone());
                input.extend(names.map(|name| Origin::of(vec![(topic.to_owned(), name)])));
            }
            Operator::Project(exprs) => {
                return exprs.iter().map(|it| self.evaluate(it, &input)).collect();
            }
            Operator::Filter(expr) | Operator::Unnest(expr, _) => {
                let origin = self.evaluate(expr, &input);
                match &expr.data_type {
                    DataType::Array(element) if let DataType::Row(fields) = &**element => {
                        input.extend(fields.iter().map(|it| origin.of_field(&it.name)));
                    }
                    _ => input.push(origin),
                }
            }
            Operator::Union => {
                for at in node.columns.len()..input.len() {
                    let other = std::mem::take(&mut input[at]);
                    input[at % node.columns.len()].add_texts(&other);
                }
            }
            Operator::Keyed { keys, logic, .. } => return self.visit_keyed(keys, logic, input),
            Operator::Sink(_) => input.iter().for_each(|it| self.note(it, Use::Stored)),
            Operator::Start
            | Operator::Windows(..)
            | Operator::Lookup(_)
            | Operator::Service(_) => {}
        }
        input
    }

    fn visit_keyed(
        &mut self,
        keys: &[Vec<usize>],
        logic: &Keyed,
        input: Vec<Origin>,
    ) -> Vec<Origin> {
        let mut key = Vec::from_iter(keys[0].iter().map(|at| origin_at(&input, *at)));
        let (calls, order): (&[Aggregate], &[SortKey]) = match logic {
            // Their keys are those of the tables.
            Keyed::Normalize | Keyed::Materialize | Keyed::OldRows(_) => return input,
            Keyed::Join(join) | Keyed::IntervalJoin(join, ..) | Keyed::TemporalJoin(join, _) => {
                for (left, at) in key.iter().zip(&keys[1]) {
                    self.note(left, Use::Other);
                    self.note(&origin_at(&input, join.widths[0] + at), Use::Other);
                }
                if let Some(condition) = &join.condition {
                    self.evaluate(condition, &input);
                }
                return input;
            }
            Keyed::Aggregate(calls, _)
            | Keyed::EarlyAggregate(calls, ..)
            | Keyed::Over(_, _, calls) => (calls, &[]),
            Keyed::MergedWindows(merged) => (&merged.calls, &[]),
            Keyed::SortedOver(over) => (std::slice::from_ref(&over.call), &over.order),
            Keyed::Rank(rank) => (&[], &rank.order),
            Keyed::Sort(_, order) => (&[], order),
            Keyed::Sessions(..) | Keyed::During(_) => (&[], &[]),
            // Its conditions and measures may do anything with any column.
            Keyed::Pattern(_) => {
                input.iter().for_each(|it| self.note(it, Use::Other));
                (&[], &[])
            }
        };
        for origin in &key {
            self.note(origin, Use::Other);
        }
        for item in order {
            self.note(&origin_at(&input, item.column), Use::Ordered);
        }
        let results = Vec::from_iter(calls.iter().map(|it| self.accumulate(it, &input)));
        let mut origins = match logic {
            Keyed::Aggregate(..) | Keyed::EarlyAggregate(..) => key,
            Keyed::MergedWindows(merged) => {
                key.reverse();
                let next = |bound: &Option<usize>| key.pop_if(|_| bound.is_none());
                let columns = merged.bounds.iter().map(next);
                columns.map(Option::unwrap_or_default).collect()
            }
            Keyed::Pattern(_) => Vec::new(),
            _ => input,
        };
        origins.extend(results);
        origins
    }

    /// Notes what an aggregate does, and returns the origin of its result.
    fn accumulate(&mut self, call: &Aggregate, input: &[Origin]) -> Origin {
        let Some(argument) = call.arguments.first().map(|at| origin_at(input, *at)) else {
            return Origin::default();
        };
        if call.distinct {
            self.note(&argument, Use::Other);
        }
        let first_ordering = self.0.len();
        if matches!(call.reducer, Reducer::Min | Reducer::Max) {
            self.note(&argument, Use::Ordered);
        }
        Origin {
            orderings: first_ordering..self.0.len(),
            ..argument
        }
    }

    /// Notes what an expression does, and returns the origin of its result.
    fn evaluate(&mut self, expr: &Expr, input: &[Origin]) -> Origin {
        let name = match &expr.kind {
            ExprKind::Column(at) => return origin_at(input, *at),
            ExprKind::Literal(_) => return Origin::default(),
            ExprKind::Field(row, at) => {
                let origin = self.evaluate(row, input);
                return match &row.data_type {
                    DataType::Row(fields) => origin.of_field(&fields[*at].name),
                    _ => Origin::default(),
                };
            }
            ExprKind::Call(function, _) => function.name(),
        };
        let origins = Vec::from_iter(expr.children().iter().map(|it| self.evaluate(it, input)));
        if name == ONLY_VALUE {
            for (_, how) in &mut self.0[origins[0].orderings.clone()] {
                *how = Use::Other;
            }
        }
        let (chooses, mut result) = (CHOICES.contains(&name), Origin::default());
        for (at, origin) in origins
            .iter()
            .enumerate()
            .filter(|it| !it.1.texts.is_empty())
        {
            // The sort keys of an aggregate such as `array_agg` are packed before its argument.
            if ORDERINGS.contains(&name) || name == "PACKED" && at + 1 < origins.len() {
                self.note(origin, Use::Ordered);
            } else if is_cast(expr, at) {
                self.note(origin, Use::Cast);
            } else if EQUALITIES.contains(&name) || !chooses && !name.starts_with("IS ") {
                self.note(origin, Use::Other);
            }
            if chooses {
                result.add_texts(origin);
            }
        }
        result
    }
}
