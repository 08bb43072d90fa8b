//! Operators that look at one row at a time.

use std::iter::once_with;

use flow_expr::{Context, Expr, ExprKind};
use flow_model::{DataType, Row, Value, Zone};
use flow_plan::{Node, Operator};

use super::{Result, batched, windows};
use crate::event::{Body, Event, Failure};

/// Filters and projections work in place.
pub(crate) fn process(
    node: &Node,
    mut events: Vec<Event>,
    context: &mut Context,
    zone: Zone,
) -> std::result::Result<Vec<Event>, Failure> {
    match &node.operator {
        other if batched::is_batched(other) => {
            return batched::process(node, events, context, zone);
        }
        Operator::Union => {}
        Operator::Filter(condition) => retain(&mut events, context, |values, context| {
            condition.holds(values, context)
        })?,
        Operator::Project(exprs) if !node.optional_in_retractions.is_empty() => {
            project_changes(exprs, &node.optional_in_retractions, &mut events, context)?;
        }
        Operator::Project(exprs) => project(exprs, &mut events, context)?,
        _ => return expand(node, events, context, zone),
    }
    Ok(events)
}

/// Filters events that another operator reads too.
pub(crate) fn select(
    condition: &Expr,
    events: &[Event],
    context: &mut Context,
) -> std::result::Result<Vec<Event>, Failure> {
    let mut output = Vec::with_capacity(events.len());
    for event in events {
        match &event.body {
            Body::Watermark(time) => context.watermark = context.watermark.max(*time),
            Body::Row(row) => {
                if !condition
                    .holds(&row.values, context)
                    .map_err(|cause| (event.origin, cause))?
                {
                    continue;
                }
            }
        }
        output.push(event.clone());
    }
    Ok(output)
}

/// Keeps watermarks, and the rows for which `keep` is true.
fn retain(
    events: &mut Vec<Event>,
    context: &mut Context,
    mut keep: impl FnMut(&mut Vec<Value>, &mut Context) -> Result<bool>,
) -> std::result::Result<(), Failure> {
    let mut failure = None;
    events.retain_mut(|event| match &mut event.body {
        Body::Row(row) => keep(&mut row.values, context).unwrap_or_else(|cause| {
            failure.get_or_insert((event.origin, cause));
            false
        }),
        Body::Watermark(time) => {
            context.watermark = *time;
            true
        }
    });
    failure.map_or(Ok(()), Err)
}

/// Runs an operator that makes any number of rows of one.
fn expand(
    node: &Node,
    events: Vec<Event>,
    context: &mut Context,
    zone: Zone,
) -> std::result::Result<Vec<Event>, Failure> {
    let mut output = Vec::with_capacity(events.len());
    for event in events {
        let Row { kind, values } = match event.body {
            Body::Row(row) => row,
            Body::Watermark(time) => {
                context.watermark = time;
                output.push(event);
                continue;
            }
        };
        let mut emit =
            |values| output.push(Event::new(event.origin, Body::Row(Row { kind, values })));
        let done = match &node.operator {
            Operator::Unnest(expr, outer) => expr.eval(&values, context).map(|collection| {
                let (elements, width) =
                    (elements(&collection, &expr.data_type), node.columns.len());
                let padded = |element: &[Value], position| {
                    values
                        .iter()
                        .chain(element)
                        .cloned()
                        .chain(std::iter::repeat(Value::Null))
                        .take(width - 1)
                        .chain([position])
                        .collect()
                };
                if *outer && elements.iter().all(Vec::is_empty) {
                    emit(padded(&[], Value::Null));
                }
                elements
                    .iter()
                    .zip(1..)
                    .filter(|(element, _)| !element.is_empty())
                    .for_each(|(element, position)| emit(padded(element, Value::Int(position))));
            }),
            Operator::Windows(time, shape) => {
                windows::assign(*time, shape, &values, context, zone, emit)
            }
            _ => unreachable!("no other operator adds rows"),
        };
        done.map_err(|cause| (event.origin, cause))?;
    }
    Ok(output)
}

fn project(
    exprs: &[Expr],
    events: &mut Vec<Event>,
    context: &mut Context,
) -> std::result::Result<(), Failure> {
    if events
        .iter()
        .all(|event| matches!(event.body, Body::Watermark(_)))
    {
        return retain(events, context, |_, _| Ok(true));
    }
    // Columns that stay in place are not touched.
    let changed: Vec<_> = exprs
        .iter()
        .enumerate()
        .filter(|(index, expr)| expr.kind != ExprKind::Column(*index))
        .collect();
    if changed
        .iter()
        .all(|(_, expr)| expr.kind == ExprKind::Literal(Value::Null))
    {
        return retain(events, context, |values, _| {
            if values.len() != exprs.len() {
                values.resize(exprs.len(), Value::Null);
            }
            for (index, _) in &changed {
                if !values[*index].is_null() {
                    values[*index] = Value::Null;
                }
            }
            Ok(true)
        });
    }
    let mut results = Vec::with_capacity(exprs.len());
    let replaces_most = changed.len() * 2 > exprs.len();
    retain(events, context, |values, context| {
        results.clear();
        if replaces_most || values.len() < exprs.len() {
            if results.capacity() < exprs.len() {
                results = Vec::with_capacity(exprs.len());
            }
            for expr in exprs {
                push_result(&mut results, expr, values, context)?;
            }
            std::mem::swap(values, &mut results);
        } else {
            for (_, expr) in &changed {
                push_result(&mut results, expr, values, context)?;
            }
            values.truncate(exprs.len());
            for ((index, _), result) in changed.iter().zip(&mut results) {
                std::mem::swap(&mut values[*index], result);
            }
        }
        Ok(true)
    })
}

/// A projection whose `optional` columns are NULL in a retraction for which they fail.
fn project_changes(
    exprs: &[Expr],
    optional: &[usize],
    events: &mut [Event],
    context: &mut Context,
) -> std::result::Result<(), Failure> {
    for event in events {
        let row = match &mut event.body {
            Body::Row(row) => row,
            Body::Watermark(time) => {
                context.watermark = *time;
                continue;
            }
        };
        let mut results = Vec::with_capacity(exprs.len());
        for (column, expr) in exprs.iter().enumerate() {
            match push_result(&mut results, expr, &row.values, context) {
                Err(_) if !row.kind.adds() && optional.contains(&column) => {
                    results.push(Value::Null)
                }
                result => result.map_err(|cause| (event.origin, cause))?,
            }
        }
        row.values = results;
    }
    Ok(())
}

#[inline(always)]
fn push_result(
    results: &mut Vec<Value>,
    expr: &Expr,
    row: &[Value],
    context: &mut Context,
) -> Result {
    match expr.borrowed(row) {
        Some(Value::Bool(value)) => results.extend(once_with(|| Value::Bool(*value))),
        Some(value) => value.push_to(results),
        None => results.push(expr.eval(row, context)?),
    }
    Ok(())
}

/// The columns of each element. A NULL in place of a ROW has none, and Flink makes no row of it.
fn elements(collection: &Value, data_type: &DataType) -> Vec<Vec<Value>> {
    let columns = |value: &Value, element: &DataType| {
        if matches!(element, DataType::Row(_)) {
            value.as_list().to_vec()
        } else {
            vec![value.clone()]
        }
    };
    let entries = collection.as_map().iter();
    match data_type {
        DataType::Array(element) => collection
            .as_list()
            .iter()
            .map(|value| columns(value, element))
            .collect(),
        DataType::Multiset(element) => entries
            .flat_map(|(value, count)| (0..count.as_int()).map(|_| columns(value, element)))
            .collect(),
        _ => entries
            .map(|(key, value)| vec![key.clone(), value.clone()])
            .collect(),
    }
}
