//! Copies of shards that are right only if no key occurs in two of them.

use flow_model::Changelog;
use flow_plan::{Keyed, Operator, Plan, Table};

use super::cdc_table;

/// The sources whose changes reach an upsert sink without the names of their shards. As they have
/// no snapshot, nothing shows whether another shard still has a key that one deletes.
pub(crate) fn unchecked_copies(plan: &Plan) -> impl Iterator<Item = &Table> {
    plan.nodes.iter().filter_map(|node| {
        let Operator::Sink(sink) = node.operator else {
            return None;
        };
        let (sink, source) = (&plan.sinks[sink], copied_source(plan, node.inputs[0])?);
        let cdc = cdc_table(source)?;
        let merges_shards = sink.changelog == Changelog::Upsert
            && !cdc.shard_metadata.is_empty()
            && sink.table.primary_key.len() < source.primary_key.len();
        (node.updates && merges_shards && cdc.skips_snapshot()).then_some(source)
    })
}

fn copied_source(plan: &Plan, node: usize) -> Option<&Table> {
    let node = &plan.nodes[node];
    match &node.operator {
        Operator::Source(source, _) => Some(&plan.sources[*source].table),
        Operator::Project(_)
        | Operator::Filter(_)
        | Operator::Lookup(_)
        | Operator::Keyed {
            logic: Keyed::Normalize | Keyed::OldRows(_),
            ..
        } => copied_source(plan, node.inputs[0]),
        _ => None,
    }
}
