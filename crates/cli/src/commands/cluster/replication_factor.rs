//! Changes the replication factor of one topic, for `thalweg topic alter --replicas`.

use std::collections::BTreeMap;

use thalweg_planner::Goal;
use thalweg_wire::messages::metadata_response::MetadataResponsePartition;

use super::assignments::{target_metadata, uncordoned_nodes};
use super::balancer::ReassignmentRow;
use super::without_balancer;
use crate::commands::settings::{self, Kind};
use crate::failure::Failure;
use crate::output::counted;
use crate::session::Session;

const MIN_ISR: &str = "min.insync.replicas";

/// Adds and removes replicas until each partition has `count`.
pub(crate) async fn change(session: &mut Session, name: &str, count: usize) -> Result<(), Failure> {
    let metadata = target_metadata(session).await?;
    let nodes = uncordoned_nodes(session, &metadata).await?;
    let refusal = Failure::new(format!(
        "cannot set the replication factor of '{name}' to {count}"
    ));
    let topic = metadata
        .topics
        .iter()
        .find(|it| it.name.as_deref() == Some(name));
    let Some(topic) = topic.filter(|it| !it.is_internal) else {
        return Err(refusal.why("a view has the replicas of its source, and the cluster manages those of its internal topics"));
    };

    let racks = metadata
        .brokers
        .iter()
        .filter_map(|it| Some((it.node_id, it.rack.as_deref()?)));
    let mut rows = removals(name, &topic.partitions, count, &racks.collect());
    if !rows.is_empty() {
        let found =
            settings::read(&session.client, Kind::Topic, name, &[MIN_ISR.to_owned()]).await?;
        let min_isr = found
            .iter()
            .find_map(|it| it.value()?.parse::<usize>().ok());
        if let Some(min_isr) = min_isr.filter(|it| *it > count) {
            return Err(refusal
                .why(format!("its {MIN_ISR} is {min_isr}"))
                .fix(format!("add --set {MIN_ISR}={count}")));
        }
    }
    if topic
        .partitions
        .iter()
        .any(|it| it.replica_nodes.len() < count)
    {
        let wanted = |topic: &str| if topic == name { count } else { 0 };
        let plan = without_balancer::plan(session, nodes, wanted, Goal::ReplicationFactor).await?;
        if !plan.stalls.is_empty() {
            return Err(refusal.why("too few brokers are up and accept new replicas"));
        }
        rows.extend(plan.rows);
    }

    without_balancer::reassign(session, &rows).await?;
    let changed = counted(i64::try_from(rows.len()).unwrap_or(i64::MAX), "partition");
    session
        .out
        .notice(format!("topic '{name}': {changed} reassigned"));
    Ok(())
}

/// Chooses the replicas to remove: first those out of sync, then those that share a rack, and then
/// those on the brokers that have most. The leader stays.
fn removals(
    name: &str,
    partitions: &[MetadataResponsePartition],
    count: usize,
    racks: &BTreeMap<i32, &str>,
) -> Vec<ReassignmentRow> {
    let mut load = BTreeMap::<i32, usize>::new();
    for node in partitions.iter().flat_map(|it| &it.replica_nodes) {
        *load.entry(*node).or_default() += 1;
    }
    let surplus = partitions
        .iter()
        .filter(|it| it.replica_nodes.len() > count);
    let rows = surplus.map(|partition| {
        let mut to = partition.replica_nodes.clone();
        while to.len() > count {
            let rank = |node: &i32| {
                let in_rack = to
                    .iter()
                    .filter(|it| racks.get(it) == racks.get(node))
                    .count();
                (
                    *node != partition.leader_id,
                    !partition.isr_nodes.contains(node),
                    in_rack,
                    load[node],
                )
            };
            let node = to
                .iter()
                .copied()
                .max_by_key(rank)
                .expect("it has too many");
            to.retain(|it| *it != node);
            load.entry(node).and_modify(|it| *it -= 1);
        }
        ReassignmentRow {
            topic: name.to_owned(),
            partition: partition.partition_index,
            from: partition.replica_nodes.clone(),
            to,
            reason: Goal::ReplicationFactor.reason().to_owned(),
            bytes: None,
            copied_bytes: None,
        }
    });
    rows.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_leader_the_replicas_in_sync_and_the_racks_are_kept() {
        let racks = BTreeMap::from([(1, "a"), (2, "a"), (3, "b")]);
        for (leader_id, in_sync, kept) in [
            (1, &[1, 2, 3][..], [1, 3]),
            (2, &[1, 2, 3], [2, 3]),
            (1, &[1, 2], [1, 2]),
        ] {
            let partition = MetadataResponsePartition {
                leader_id,
                replica_nodes: vec![1, 2, 3],
                isr_nodes: in_sync.to_vec(),
                ..MetadataResponsePartition::default()
            };
            assert_eq!(removals("t", &[partition], 2, &racks)[0].to, kept);
        }
    }
}
