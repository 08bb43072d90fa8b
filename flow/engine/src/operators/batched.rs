//! Stateless operators that call functions in batches. The results are appended to the rows, and
//! the operator then runs with those columns in place of its expressions.

use flow_expr::{BatchRow, Context, Expr};
use flow_model::{Row, Value, Zone};
use flow_plan::{Node, Operator};

use super::stateless;
use crate::event::{Body, Event, Failure};

fn rows(events: &mut [Event]) -> impl Iterator<Item = &mut Row> {
    events.iter_mut().filter_map(|event| match &mut event.body {
        Body::Row(row) => Some(row),
        Body::Watermark(_) => None,
    })
}

/// Appends the value of `expr` to each row. If it is optional, retractions get NULL without a call.
fn append(
    expr: &Expr,
    is_optional: bool,
    events: &mut [Event],
    context: &mut Context,
) -> Result<(), Failure> {
    let is_wanted = |row: &Row| !is_optional || row.kind.adds();
    let before = context.watermark;
    let (mut batch, mut origins, mut watermark) = (Vec::new(), Vec::new(), before);
    for event in &*events {
        match &event.body {
            Body::Row(row) if is_wanted(row) => {
                batch.push(BatchRow {
                    values: &row.values,
                    watermark,
                });
                origins.push(event.origin);
            }
            Body::Row(_) => {}
            Body::Watermark(time) => watermark = *time,
        }
    }

    let results = expr.eval_batch(&batch, context);
    let mut results = results
        .map_err(|(row, cause)| (origins[row], cause))?
        .into_iter();
    context.watermark = before;
    for row in rows(events) {
        let result = is_wanted(row).then(|| results.next());
        row.values.push(result.flatten().unwrap_or(Value::Null));
    }
    Ok(())
}

pub(super) fn process(
    node: &Node,
    mut events: Vec<Event>,
    context: &mut Context,
    zone: Zone,
) -> Result<Vec<Event>, Failure> {
    let width = rows(&mut events).next().map_or(0, |row| row.values.len());
    let mut plain = node.clone();
    let exprs = match &mut plain.operator {
        Operator::Project(exprs) => exprs.as_mut_slice(),
        Operator::Filter(expr) | Operator::Unnest(expr, _) => std::slice::from_mut(expr),
        _ => unreachable!("no other operator is batched"),
    };
    let batched = exprs
        .iter_mut()
        .enumerate()
        .filter(|(_, expr)| expr.is_batched());
    for ((column, expr), place) in batched.zip(width..) {
        append(
            expr,
            node.optional_in_retractions.contains(&column),
            &mut events,
            context,
        )?;
        *expr = Expr::column(place, expr.data_type.clone());
    }
    if matches!(node.operator, Operator::Project(_)) {
        return stateless::process(&plain, events, context, zone);
    }

    // The others pass the appended column on. Only the number of their columns matters.
    plain.columns.extend(node.columns.last().cloned());
    let mut output = stateless::process(&plain, events, context, zone)?;
    rows(&mut output).for_each(|row| _ = row.values.remove(width));
    Ok(output)
}
