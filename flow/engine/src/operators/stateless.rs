//! Operators that look at one row at a time.

use flow_expr::{Context, Expr};
use flow_model::{DataType, Row, Value, Zone};
use flow_plan::{Keyed, Node, Operator};

use super::{Projection, batched, windows};
use crate::event::{Body, Event, Failure};

/// The projection of a node, prepared for all batches, unless it calls functions in batches.
pub(crate) fn prepare(nodes: &[Node], index: usize) -> Option<Projection> {
    let node = &nodes[index];
    let Operator::Project(exprs) = &node.operator else {
        return None;
    };
    let readers = nodes.iter().filter(|reader| reader.inputs == [index]);
    let appended = readers.map(|reader| match &reader.operator {
        Operator::Windows(..)
        | Operator::Lookup(_)
        | Operator::Keyed {
            logic: Keyed::Rank(_),
            ..
        } => reader.columns.len().saturating_sub(exprs.len()),
        _ => 0,
    });
    let appended = appended.max().unwrap_or(0);
    (!node.operator.is_batched())
        .then(|| Projection::new(exprs, &node.optional_in_retractions, appended))
}

/// Filters and projections work in place.
pub(crate) fn process(
    node: &Node,
    mut events: Vec<Event>,
    context: &mut Context,
    zone: Zone,
) -> Result<Vec<Event>, Failure> {
    match &node.operator {
        other if other.is_batched() => {
            return batched::process(node, events, context, zone);
        }
        Operator::Union => {}
        Operator::Filter(condition) => filter(condition, &mut events, context)?,
        Operator::Project(exprs) => {
            Projection::new(exprs, &node.optional_in_retractions, 0)
                .process(&mut events, context)?;
        }
        _ => return expand(node, events, context, zone),
    }
    Ok(events)
}

/// Filters events that another operator reads too.
pub(crate) fn select(
    condition: &Expr,
    events: &[Event],
    context: &mut Context,
) -> Result<Vec<Event>, Failure> {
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

/// Keeps watermarks, and the rows for which the condition holds.
fn filter(condition: &Expr, events: &mut Vec<Event>, context: &mut Context) -> Result<(), Failure> {
    let mut failure = None;
    events.retain_mut(
        #[inline(always)]
        |event| match &mut event.body {
            Body::Row(row) => {
                let holds = condition
                    .holds(&row.values, context)
                    .unwrap_or_else(|cause| {
                        failure.get_or_insert((event.origin, cause));
                        false
                    });
                if !holds {
                    Value::clear(&mut row.values);
                }
                holds
            }
            Body::Watermark(time) => {
                context.watermark = *time;
                true
            }
        },
    );
    failure.map_or(Ok(()), Err)
}

/// Runs an operator that makes any number of rows of one.
fn expand(
    node: &Node,
    events: Vec<Event>,
    context: &mut Context,
    zone: Zone,
) -> Result<Vec<Event>, Failure> {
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
                windows::assign(*time, shape, values, context, zone, emit)
            }
            _ => unreachable!("no other operator adds rows"),
        };
        done.map_err(|cause| (event.origin, cause))?;
    }
    Ok(output)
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
