//! Counts the messages of replication.

use thalweg_log::GroupId;

use super::node::Cluster;

/// A quiesced partition that the first node leads.
fn idle_partition() -> (Cluster, GroupId) {
    let mut cluster = Cluster::new();
    let group = cluster.add(0, 1);
    cluster.run(3_000);
    assert_eq!(cluster.leader(group), Some(0));
    (cluster, group)
}

fn messages(cluster: &Cluster) -> usize {
    cluster.nodes.iter().map(|node| node.messages).sum()
}

fn high_watermarks(cluster: &Cluster, group: GroupId) -> Vec<u64> {
    let nodes = cluster.nodes.iter();
    let gauges = nodes.map(|node| node.shard.replica_gauges(group).unwrap());
    gauges.map(|gauges| gauges.high_watermark).collect()
}

/// The messages for 100 records at this interval. All nodes must commit them in one leader epoch,
/// at most `delay_ms` after the last interval.
fn messages_until_commit(
    (mut cluster, group): (Cluster, GroupId),
    interval_ms: u64,
    delay_ms: u64,
) -> usize {
    let epoch = cluster.nodes[0].shard.leader_epoch(group);
    let before = messages(&cluster);
    for _ in 0..100 {
        cluster.append(0, group, "value");
        cluster.run(interval_ms);
    }
    cluster.run(delay_ms);
    assert_eq!(high_watermarks(&cluster, group), [100; 3]);
    assert_eq!(cluster.nodes[0].shard.leader_epoch(group), epoch);
    assert_eq!(cluster.nodes[0].shard.in_sync(group).unwrap().len(), 3);
    messages(&cluster) - before
}

#[test]
fn record_needs_at_most_six_messages_at_every_rate() {
    let counts =
        [1_000, 50, 5].map(|interval_ms| messages_until_commit(idle_partition(), interval_ms, 20));
    assert_eq!(counts, [600, 600, 468]);
}

#[test]
fn followers_learn_of_a_commit_within_ten_milliseconds() {
    let (mut cluster, group) = idle_partition();
    let ticket = cluster.append(0, group, "value");
    cluster.run_until("it is committed", |it| it.outcome(0, ticket).is_some());
    // The message takes another millisecond.
    cluster.run(11);
    assert_eq!(high_watermarks(&cluster, group), [1; 3]);
}

/// Like [`idle_partition`], on nodes that send no consumer to a follower.
fn partition_without_follower_reads() -> (Cluster, GroupId) {
    let (mut cluster, group) = idle_partition();
    cluster.nodes[0].shard.serve_only_from_leaders();
    (cluster, group)
}

#[test]
fn steady_appends_carry_the_commit_index_without_follower_reads() {
    let counts = [1_000, 50, 5].map(|interval_ms| {
        messages_until_commit(partition_without_follower_reads(), interval_ms, 211)
    });
    // Of steady appends, only the first and the last are followed by notices.
    assert_eq!(counts, [600, 404, 404]);
}

#[test]
fn followers_learn_of_a_commit_if_the_expected_append_does_not_come() {
    // The pause moves the last append through each phase of a Raft tick.
    for pause_ms in (0..100).step_by(7) {
        let (mut cluster, group) = partition_without_follower_reads();
        cluster.run(pause_ms);
        cluster.append(0, group, "first");
        cluster.run(50);
        let ticket = cluster.append(0, group, "last");
        cluster.run_until("it is committed", |it| it.outcome(0, ticket).is_some());
        cluster.run(211);
        assert_eq!(high_watermarks(&cluster, group), [2; 3], "{pause_ms} ms");
    }
}

#[test]
fn group_quiesces_soon_after_its_election_and_after_an_append() {
    let (mut cluster, _) = idle_partition();
    let group = cluster.add(1, 1);
    let is_awake = |cluster: &Cluster| cluster.nodes.iter().any(|it| it.shard.awake_groups() > 0);
    cluster.run(600);
    assert!(!is_awake(&cluster));
    assert_eq!(cluster.nodes[0].shard.in_sync(group).unwrap().len(), 3);

    cluster.append(0, group, "value");
    assert!(is_awake(&cluster));
    cluster.run(600);
    assert!(!is_awake(&cluster));
}

#[test]
fn follower_that_has_missed_an_append_gets_heartbeats_and_catches_up() {
    let (mut cluster, group) = idle_partition();
    cluster.append(0, group, "first");
    cluster.run(10);
    cluster.blocked_links.push((0, 2));
    cluster.append(0, group, "second");
    cluster.run(30);
    cluster.blocked_links.clear();
    cluster.run(500);
    assert_eq!(high_watermarks(&cluster, group), [2; 3]);
}

/// The most partitions that get a leader within a millisecond, after the leader of 60 has died.
fn simultaneous_elections(campaigns_max: usize) -> usize {
    let mut cluster = Cluster::new();
    let groups = Vec::from_iter((0..60).map(|partition| cluster.add(partition, 1)));
    let led = |cluster: &Cluster| groups.iter().filter_map(|&it| cluster.leader(it)).count();
    cluster.run(3_000);
    for node in &mut cluster.nodes {
        node.shard.limit_campaigns(campaigns_max);
    }
    cluster.kill(0, true);
    assert_eq!(led(&cluster), 0);

    let (mut before, mut most) = (0, 0);
    for _ in 0..1_000 {
        cluster.run(1);
        most = most.max(led(&cluster) - before);
        before = led(&cluster);
    }
    assert_eq!(before, 60);
    most
}

#[test]
fn a_node_runs_a_limited_number_of_campaigns_until_all_partitions_have_a_leader() {
    assert!(simultaneous_elections(256) >= 30);
    assert!(simultaneous_elections(4) <= 2 * 4);
}

/// The leader epoch that a new partition ends with, if its preferred replica's node is slow.
fn first_lasting_epoch(send_ms: u64) -> i32 {
    let (mut cluster, _) = idle_partition();
    cluster.nodes[0].send_ms = send_ms;
    let group = cluster.add(1, 1);
    cluster.run(3_000);
    let leader = &cluster.nodes[cluster.leader(group).unwrap()];
    leader.shard.leader_epoch(group).unwrap().value()
}

#[test]
fn voters_do_not_depose_the_slow_candidate_that_they_have_elected() {
    let first = first_lasting_epoch(1);
    for send_ms in (10..300).step_by(10) {
        assert_eq!(first_lasting_epoch(send_ms), first, "{send_ms} ms");
    }
}
