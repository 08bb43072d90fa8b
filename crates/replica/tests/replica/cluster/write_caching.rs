//! Tests of write caching on three nodes whose disks take ten seconds for a write.

use thalweg_log::GroupId;
use thalweg_log::limits::BULK_BYTES_MIN;
use thalweg_model::{BrokerId, Offset};
use thalweg_replica::{CacheLimits, CacheScope};

use super::node::Cluster;

/// Each node may cache with the nodes in its place of `partners`. The first one leads.
fn stalled(min_insync_replicas: usize, partners: [&[i32]; 3]) -> (Cluster, GroupId) {
    let mut cluster = Cluster::new();
    let group = cluster.add(0, min_insync_replicas);
    cluster.run_until("all are in sync", |cluster| {
        let in_sync = cluster.nodes[0].shard.in_sync(group);
        in_sync.is_some_and(|isr| isr.len() == 3)
    });
    for (node, partners) in cluster.nodes.iter_mut().zip(partners) {
        node.disk_ms = 10_000;
        (node.shard).set_write_caching(group, CacheLimits::of(None, None));
        node.shard.permit_caching(CacheScope {
            groups: [group].into(),
            nodes: partners.iter().copied().map(BrokerId).collect(),
        });
    }
    (cluster, group)
}

fn is_acknowledged(cluster: &mut Cluster, group: GroupId) -> bool {
    let ticket = cluster.append(0, group, "value");
    cluster.run(5);
    matches!(cluster.outcome(0, ticket), Some(Ok(_)))
}

#[test]
fn majority_of_caches_acknowledges_more_appends_than_raft_has_in_flight() {
    let (mut cluster, group) = stalled(2, [&[2, 3], &[1], &[1]]);
    cluster.blocked_links.push((0, 2));
    for count in 0..50 {
        assert!(is_acknowledged(&mut cluster, group), "{count}");
    }
    let leader = &cluster.nodes[0].shard;
    let (shown, synced) = (leader.marks(group, None), leader.synced_marks(group));
    assert_eq!(shown.unwrap().high_watermark, Offset::new(50));
    assert_eq!(synced.unwrap().high_watermark, Offset::ZERO);

    // A node that has lost its cache learns of these entries, although they wait for the journal.
    let last = |node: usize| cluster.nodes[node].shard.log_end(group).unwrap().last;
    assert_eq!(last(1), last(0));
}

#[test]
fn leader_alone_acknowledges_nothing() {
    let (mut cluster, group) = stalled(1, [&[2, 3], &[1], &[1]]);
    cluster.blocked_links.extend([(0, 1), (0, 2)]);
    assert!(!is_acknowledged(&mut cluster, group));
}

#[test]
fn min_insync_replicas_counts_caches() {
    let (mut cluster, group) = stalled(3, [&[2, 3], &[1], &[1]]);
    assert!(is_acknowledged(&mut cluster, group));
    cluster.blocked_links.push((0, 2));
    assert!(!is_acknowledged(&mut cluster, group));
}

#[test]
fn both_nodes_need_permission_for_each_other() {
    let (mut cluster, group) = stalled(1, [&[2], &[3], &[1]]);
    assert!(!is_acknowledged(&mut cluster, group));
    let (mut cluster, group) = stalled(1, [&[2], &[1], &[]]);
    assert!(is_acknowledged(&mut cluster, group));
}

#[test]
fn a_burst_is_not_cached_while_the_disk_is_half_an_election_timeout_behind() {
    let (mut cluster, group) = stalled(2, [&[2, 3], &[1], &[1]]);
    let limits = CacheLimits::of(Some(60_000), None);
    for node in &mut cluster.nodes {
        node.shard.set_write_caching(group, limits);
    }
    let mut is_acknowledged_after = |ms| {
        cluster.run(ms);
        let ticket = cluster.append(0, group, &"b".repeat(BULK_BYTES_MIN));
        cluster.run(20);
        cluster.outcome(0, ticket).is_some()
    };
    let acknowledged = [0, 400, 100].map(&mut is_acknowledged_after);
    assert_eq!(acknowledged, [true, true, false]);
}

#[test]
fn a_node_that_stops_caching_knows_when_its_cache_is_synced() {
    let (mut cluster, group) = stalled(2, [&[2, 3], &[1], &[1]]);
    for node in &mut cluster.nodes {
        node.disk_ms = 100;
    }
    assert!(is_acknowledged(&mut cluster, group));
    cluster.nodes[0].shard.stop_caching();
    assert!(!is_acknowledged(&mut cluster, group));
    assert!(cluster.nodes[0].shard.has_unsynced_cache());
    cluster.run(100);
    assert!(!cluster.nodes[0].shard.has_unsynced_cache());
}
