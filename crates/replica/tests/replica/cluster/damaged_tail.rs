//! A former leader has an uncommitted entry, and its segment is damaged.

use std::path::Path;

use thalweg_log::GroupId;
use thalweg_log::disk::{Disk, DiskFile, OpenMode};
use thalweg_model::Offset;

use super::node::{Cluster, now, spec};

const SEGMENT: &str = "/data/orders-0/00000000000000000000.log";

/// The first node has restarted, with a committed record and an uncommitted one in its segment. The
/// second node has been cut off from it, and the third is down.
fn with_uncommitted_entry() -> (Cluster, GroupId) {
    let mut cluster = Cluster::new();
    let group = cluster.add(0, 1);
    cluster.run_until("a leader is elected", |it| it.leader(group) == Some(0));
    cluster.append(0, group, "kept");
    cluster.run(50);
    cluster.kill(2, true);
    cluster.blocked_links = vec![(0, 1), (1, 0)];
    cluster.append(0, group, "lost");
    cluster.run(50);
    cluster.nodes[0].shard.start_checkpoint();
    cluster.run(50);
    restart(&mut cluster, 0);
    (cluster, group)
}

fn restart(cluster: &mut Cluster, at: usize) {
    cluster.restart(at);
    cluster.nodes[at].is_up = true;
    cluster.nodes[at].shard.add(spec(0, at, 1), now(cluster.ms));
}

fn flip(cluster: &Cluster, position: usize) {
    let disk = &cluster.nodes[0].disk;
    disk.flip_bit(Path::new(SEGMENT), position, 3).unwrap();
}

fn has_noted(cluster: &Cluster, text: &str) -> bool {
    cluster.nodes[0].notices.iter().any(|it| it.contains(text))
}

/// Appends a record, which must be committed directly after the first.
fn assert_commits_second_record(cluster: &mut Cluster, group: GroupId) {
    cluster.run_until("a leader serves", |it| it.leader(group).is_some());
    let leader = cluster.leader(group).unwrap();
    let ticket = cluster.append(leader, group, "later");
    cluster.run_until("it commits", |it| it.outcome(leader, ticket).is_some());
    assert_eq!(cluster.outcome(leader, ticket), Some(Ok(Offset::new(1))));
}

#[test]
fn leader_discards_a_damaged_unreplicated_entry() {
    let (mut cluster, group) = with_uncommitted_entry();
    let file = cluster.nodes[0]
        .disk
        .open(Path::new(SEGMENT), OpenMode::Read);
    let bytes = usize::try_from(file.unwrap().len().unwrap()).unwrap();
    flip(&cluster, bytes - 2);
    // Only the first node can win, and it learns that neither of the others has the entry.
    cluster.blocked_links = vec![(1, 2), (2, 1)];
    restart(&mut cluster, 2);
    assert_commits_second_record(&mut cluster, group);
    assert!(has_noted(&cluster, "gives up the damaged end of its log"));
}

#[test]
fn truncation_behind_a_damaged_batch_header_waits_for_the_repair() {
    const BASE_OFFSET: usize = 7;
    let (mut cluster, group) = with_uncommitted_entry();
    flip(&cluster, BASE_OFFSET);
    cluster.blocked_links.extend([(0, 2), (2, 0)]);
    restart(&mut cluster, 2);
    assert_commits_second_record(&mut cluster, group);

    cluster.blocked_links.clear();
    let is_blocked = |it: &Cluster| has_noted(it, "the expected batch is missing");
    cluster.run_until("the damage is found", is_blocked);
    let leader = cluster.leader(group).unwrap();
    let is_current = |it: &Cluster| {
        let last = |at: usize| it.nodes[at].shard.log_end(group).unwrap().last;
        last(0) == last(leader)
    };
    cluster.run(1_000);
    assert!(!is_current(&cluster));

    flip(&cluster, BASE_OFFSET);
    cluster.nodes[0].shard.mark_repaired(group, 1);
    cluster.run_until("it has the leader's log", is_current);
}
