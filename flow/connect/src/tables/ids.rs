//! The names under which the sources and sinks of a plan store their checkpoints.

use std::collections::BTreeMap;
use std::sync::Arc;

use flow_plan::Plan;
use flow_state::{Checkpoints, LocalStore};

use super::location;

/// Returns the owner of each source's checkpoints.
pub fn source_owners(plan: &Plan) -> Vec<String> {
    let sources = plan.sources.iter().zip(plan.source_ids());
    sources
        .map(|(source, id)| format!("source {id} {}", location(&source.table)))
        .collect()
}

/// Returns the checkpoints of each source.
pub fn source_checkpoints(plan: &Plan, store: &Arc<LocalStore>) -> Vec<Checkpoints> {
    source_owners(plan)
        .into_iter()
        .map(|owner| Checkpoints::new(Arc::clone(store), &owner))
        .collect()
}

/// Returns a unique id for each sink, made from its location.
pub fn sink_ids(plan: &Plan) -> Vec<String> {
    unique_names(plan.sinks.iter().map(|sink| location(&sink.table)))
}

/// Numbers the second and further uses of a name.
fn unique_names(names: impl Iterator<Item = String>) -> Vec<String> {
    let mut uses = BTreeMap::new();
    names
        .map(|name| {
            match *uses
                .entry(name.clone())
                .and_modify(|count| *count += 1)
                .or_insert(1)
            {
                1 => name,
                count => format!("{name}#{count}"),
            }
        })
        .collect()
}
