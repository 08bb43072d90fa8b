//! The stateless operators of a view. A row that fails has no result, and counts as an error until
//! its retraction fails in the same way.

use flow_expr::Context;
use flow_plan::{Node, Operator};

use crate::event::{Body, Event};
use crate::operators::{Errors, Projection, stateless};

/// Runs a projection, a filter, a union or `UNNEST`.
pub(crate) fn transform(
    node: &Node,
    projection: Option<&Projection>,
    mut events: Vec<Event>,
    context: &mut Context,
    errors: &mut Errors,
) -> Vec<Event> {
    let (mut results, mut unnested, zone) = (Vec::new(), Vec::new(), context.zone);
    events.retain_mut(|event| {
        let Body::Row(row) = &mut event.body else {
            return true;
        };
        let weight = row.kind.weight();
        let is_kept = match (projection, &node.operator) {
            (Some(projection), _) => projection.apply(row, &mut results, context).map(|()| true),
            (None, Operator::Filter(condition)) => condition.holds(&row.values, context),
            (None, Operator::Union) => Ok(true),
            (None, _) => match stateless::process(node, vec![event.clone()], context, zone) {
                Ok(rows) => {
                    unnested.extend(rows);
                    Ok(false)
                }
                Err((_, cause)) => Err(cause),
            },
        };
        is_kept.unwrap_or_else(|cause| {
            results.clear();
            errors.push((cause, weight));
            false
        })
    });
    events.append(&mut unnested);
    events
}
