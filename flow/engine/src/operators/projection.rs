//! A select list, prepared so that it moves values where it can, and copies or computes the others.

use std::collections::BTreeSet;

use flow_expr::{Context, Expr, ExprKind};
use flow_model::{Row, Value};

use super::Result;
use crate::event::{Body, Event, Failure};

/// Where a result comes from.
#[repr(u8)]
enum Step {
    Null,
    /// A column that no later step reads.
    Take(usize),
    /// A column and its field.
    Field(usize, usize),
    Compute(Expr),
    /// An expression that gives NULL in a retraction for which it fails.
    Optional(Expr),
}

/// The prepared steps that turn an input row into an output row.
pub(crate) struct Projection {
    steps: Vec<Step>,
    /// If most columns stay where they are, the column that each step replaces. Otherwise the steps
    /// make a whole row.
    replaced: Option<Vec<usize>>,
    width: usize,
    /// The capacity of an output row, with room for the columns that the next operator appends.
    capacity: usize,
}

fn note_columns(expr: &Expr, read: &mut BTreeSet<usize>) {
    if let ExprKind::Column(column) = expr.kind {
        read.insert(column);
    }
    expr.children()
        .iter()
        .for_each(|child| note_columns(child, read));
}

impl Projection {
    /// `optional` is [`flow_plan::Node::optional_in_retractions`].
    pub(crate) fn new(exprs: &[Expr], optional: &[usize], appended: usize) -> Self {
        let stays = |column: &usize| exprs[*column].kind == ExprKind::Column(*column);
        let mut read = BTreeSet::from_iter((0..exprs.len()).filter(stays));
        let is_in_place = read.len() * 2 >= exprs.len();
        if !is_in_place {
            read.clear();
        }
        let columns = Vec::from_iter((0..exprs.len()).filter(|column| !read.contains(column)));

        let mut steps = Vec::new();
        for column in columns.iter().rev() {
            let expr = &exprs[*column];
            steps.push(
                match (&expr.kind, expr.children().first().map(|it| &it.kind)) {
                    (ExprKind::Literal(Value::Null), _) => Step::Null,
                    (ExprKind::Column(from), _) if !read.contains(from) => Step::Take(*from),
                    (ExprKind::Field(_, field), Some(ExprKind::Column(from))) => {
                        Step::Field(*from, *field)
                    }
                    _ if optional.contains(column) => Step::Optional(expr.clone()),
                    _ => Step::Compute(expr.clone()),
                },
            );
            note_columns(expr, &mut read);
        }
        steps.reverse();
        Self {
            steps,
            replaced: is_in_place.then_some(columns),
            width: exprs.len(),
            capacity: exprs.len() + appended,
        }
    }

    pub(crate) fn process(
        &self,
        events: &mut [Event],
        context: &mut Context,
    ) -> std::result::Result<(), Failure> {
        let mut results = Vec::new();
        for event in events {
            match &mut event.body {
                Body::Watermark(time) => context.watermark = *time,
                Body::Row(row) => self
                    .apply(row, &mut results, context)
                    .map_err(|cause| (event.origin, cause))?,
            }
        }
        Ok(())
    }

    /// `results` is empty before, and after a success.
    #[inline(always)]
    pub(super) fn apply(
        &self,
        row: &mut Row,
        results: &mut Vec<Value>,
        context: &mut Context,
    ) -> Result {
        if results.capacity() < self.capacity {
            *results = Vec::with_capacity(self.capacity);
        }
        let values = &mut row.values[..];
        for step in &self.steps {
            match step {
                Step::Null => Value::push_with(results, || Value::Null),
                Step::Take(column) => {
                    let value = &mut values[*column];
                    Value::push_with(results, || std::mem::take(value));
                }
                Step::Field(column, field) => {
                    values[*column]
                        .as_list()
                        .get(*field)
                        .unwrap_or(&Value::Null)
                        .push_to(results);
                }
                Step::Optional(expr) if !row.kind.adds() => {
                    results.push(expr.eval(values, context).unwrap_or_default());
                }
                Step::Compute(expr) | Step::Optional(expr) => match expr.tested(values) {
                    Some(value) => value.push_to(results),
                    None => results.push(expr.eval(values, context)?),
                },
            }
        }

        match &self.replaced {
            None => std::mem::swap(&mut row.values, results),
            Some(columns) => {
                if row.values.len() != self.width {
                    row.values.resize_with(self.width, Value::default);
                }
                for (column, result) in columns.iter().zip(results.iter_mut()) {
                    if !(result.is_null() && row.values[*column].is_null()) {
                        std::mem::swap(&mut row.values[*column], result);
                    }
                }
            }
        }
        Value::clear(results);
        Ok(())
    }
}
