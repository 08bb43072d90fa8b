//! The operators of [views](Plan::is_view). They postpone costly work until the end of a commit, so
//! that it is done once for the net change, and they count errors instead of failing.

mod join;
mod ordered;
mod result;
mod rows;

use flow_plan::{Keyed, Operator, Plan};
pub(crate) use result::HeldResult;
pub(crate) use rows::transform;

use super::Logic;

/// The most rows that one step of an operator visits or emits.
pub(super) const STEP_ROWS: usize = 256;

/// Whether a node has the results of an aggregate or a rank, which change with many input rows.
fn changes_often(plan: &Plan, index: usize) -> bool {
    let node = &plan.nodes[index];
    match &node.operator {
        Operator::Keyed { logic, .. } => {
            node.updates && matches!(logic, Keyed::Aggregate(..) | Keyed::Rank(_))
        }
        _ => node.inputs.iter().any(|input| changes_often(plan, *input)),
    }
}

/// Returns the logic of a node, if it belongs to a view and differs from that of other statements.
pub(super) fn create(plan: &Plan, index: usize) -> Option<Box<dyn Logic>> {
    let node = &plan.nodes[index];
    let (Operator::Keyed { logic, .. }, true) = (&node.operator, plan.postpones_changes(index))
    else {
        return None;
    };
    let retracts = plan.nodes[node.inputs[0]].updates;
    Some(match logic {
        Keyed::Join(join) => {
            let waits = [0, 1].map(|side| changes_often(plan, node.inputs[side]));
            Box::new(join::ViewJoin::new(join.clone(), waits))
        }
        Keyed::Rank(rank) => Box::new(ordered::Ordered::top(rank)?),
        Keyed::SortedOver(over) => Box::new(ordered::Ordered::over(
            over,
            plan.rank_limit(index),
            retracts,
        )?),
        _ => return None,
    })
}
