//! Operators that look at one row at a time.

use flow_expr::{Context, Expr, ExprKind};
use flow_model::{DataType, Row, Value, Zone};
use flow_plan::{Node, Operator};

use super::{Result, windows};
use crate::event::{Body, Event, Failure};

pub(crate) fn process(
    node: &Node,
    events: Vec<Event>,
    context: &mut Context,
    zone: Zone,
) -> std::result::Result<Vec<Event>, Failure> {
    let (mut output, mut spare) = (Vec::with_capacity(events.len()), Vec::new());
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
            Operator::Filter(condition) => condition.eval(&values, context).map(|keep| {
                if keep.is_true() {
                    emit(values)
                }
            }),
            Operator::Project(exprs) => project(exprs, &values, &mut spare, context)
                .map(|()| emit(std::mem::replace(&mut spare, values))),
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
                if elements.is_empty() && *outer {
                    emit(padded(&[], Value::Null));
                }
                elements
                    .iter()
                    .zip(1..)
                    .for_each(|(element, position)| emit(padded(element, Value::Int(position))));
            }),
            Operator::Windows(time, shape) => {
                windows::assign(*time, shape, &values, context, zone, emit)
            }
            Operator::Union => {
                emit(values);
                Ok(())
            }
            Operator::Source(..) | Operator::Start | Operator::Keyed { .. } | Operator::Sink(_) => {
                unreachable!("the engine runs these")
            }
        };
        done.map_err(|cause| (event.origin, cause))?;
    }
    Ok(output)
}

fn project(
    exprs: &[Expr],
    values: &[Value],
    out: &mut Vec<Value>,
    context: &mut Context,
) -> Result {
    out.clear();
    for expr in exprs {
        out.push(match &expr.kind {
            ExprKind::Column(index) => values[*index].clone(),
            _ => expr.eval(values, context)?,
        });
    }
    Ok(())
}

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
