//! Tests of three nodes: elections and their latency, quiescence, the ISR, record deletion and
//! throttling.

mod admission;
mod damaged_tail;
mod node;
mod pacing;
mod truncation;
mod unclean;
mod write_caching;

use node::{Cluster, now, spec};
use thalweg_log::CompactionConfig;
use thalweg_model::{LeaderEpoch, Offset, ReplicaId};
use thalweg_replica::{AccessError, AppendError, Deletion};

#[test]
fn preferred_replica_leads_a_new_partition_immediately() {
    let mut cluster = Cluster::new();
    let group = cluster.nodes[0].shard.add(spec(0, 0, 1), now(0));
    cluster.run(30);
    // The vote requests arrive before the other nodes know the partition.
    for index in [1, 2] {
        cluster.nodes[index]
            .shard
            .add(spec(0, index, 1), now(cluster.ms));
    }
    let elapsed_ms = cluster.run_until("a leader is elected", |cluster| {
        cluster.leader(group).is_some()
    });
    assert_eq!(cluster.leader(group), Some(0));
    assert!(elapsed_ms <= 30, "{elapsed_ms} ms");
}

#[test]
fn leader_steps_down_if_followers_die_before_their_first_heartbeat() {
    let mut cluster = Cluster::new();
    cluster.drops_heartbeats = true;
    let group = cluster.add(0, 1);
    cluster.run_until("a leader is elected", |cluster| {
        cluster.leader(group) == Some(0)
    });
    cluster.run(20);
    cluster.kill(1, true);
    cluster.kill(2, true);
    cluster.run_until("it steps down", |cluster| cluster.leader(group).is_none());
}

/// The controller grants a takeover based on this term, and a power cut loses the commit index.
#[test]
fn paired_replica_reports_its_leaders_term_after_a_power_cut() {
    let mut cluster = Cluster::new();
    let add = |cluster: &mut Cluster, index: usize| {
        let mut pair = spec(0, index, 1);
        pair.voters.truncate(2);
        cluster.nodes[index].shard.add(pair, now(cluster.ms))
    };
    let group = add(&mut cluster, 0);
    add(&mut cluster, 1);
    cluster.run_until("both are in sync", |cluster| {
        let in_sync = cluster.nodes[0].shard.in_sync(group);
        in_sync.is_some_and(|isr| isr.len() == 2)
    });
    let term = cluster.nodes[0].shard.log_end(group).unwrap().term;
    cluster.kill(0, true);
    cluster.restart(1);
    add(&mut cluster, 1);
    let paired = cluster.nodes[1].shard.paired_replicas().next().unwrap();
    assert_eq!(paired.durable_term, term);
}

#[test]
fn failed_leader_is_replaced_quickly() {
    // This includes quiesced groups.
    for (with_reset, idle, limit_ms) in [
        (true, 300, 60),
        (true, 5_000, 60),
        (false, 300, 800),
        (false, 5_000, 800),
    ] {
        let mut cluster = Cluster::new();
        let group = cluster.add(0, 1);
        cluster.run_until("a leader is elected", |cluster| {
            cluster.leader(group).is_some()
        });
        cluster.run(idle);
        let leader = cluster.leader(group).unwrap();
        cluster.kill(leader, with_reset);
        let elapsed_ms = cluster.run_until("a new leader is elected", |cluster| {
            cluster.leader(group).is_some()
        });
        assert!(
            elapsed_ms <= limit_ms,
            "{elapsed_ms} ms after {idle} ms, reset: {with_reset}"
        );
        let next = cluster.leader(group).unwrap();
        let ticket = cluster.append(next, group, "more");
        cluster.run_until("the new leader accepts an append", |cluster| {
            cluster.outcome(next, ticket) == Some(Ok(Offset::ZERO))
        });
    }
}

#[test]
fn late_entries_of_a_paused_leader_are_no_divergence() {
    let mut cluster = Cluster::new();
    let group = cluster.add(0, 1);
    cluster.run(300);
    cluster.append(0, group, "kept");
    cluster.run(50);
    for _ in 0..3 {
        cluster.append(0, group, &"late".repeat(25_000));
    }
    cluster.run(1);
    cluster.pause(0, 1_500);
    cluster.run(1_000);

    let leader = cluster.leader(group).unwrap();
    let ticket = cluster.append(leader, group, "next");
    cluster.run(50);
    assert_eq!(cluster.outcome(leader, ticket), Some(Ok(Offset::new(1))));
    assert_eq!(cluster.nodes[leader].shard.in_sync(group).unwrap().len(), 3);
    for node in &cluster.nodes {
        assert_eq!(node.shard.diverged().count(), 0, "{:?}", node.notices);
    }
}

#[test]
fn idle_partitions_send_no_raft_messages() {
    let mut cluster = Cluster::new();
    let groups: Vec<_> = (0..20).map(|partition| cluster.add(partition, 1)).collect();
    cluster.run_until("all have leaders", |cluster| {
        groups.iter().all(|&group| cluster.leader(group).is_some())
    });
    cluster.run(4_000);
    let messages = |cluster: &Cluster| {
        cluster
            .nodes
            .iter()
            .map(|node| node.messages)
            .sum::<usize>()
    };
    let heartbeats = |cluster: &Cluster| {
        cluster
            .nodes
            .iter()
            .map(|node| node.heartbeats)
            .sum::<usize>()
    };
    let before = (messages(&cluster), heartbeats(&cluster));
    for node in &cluster.nodes {
        assert_eq!(node.shard.awake_groups(), 0);
    }

    cluster.run(10_000);
    assert_eq!(messages(&cluster), before.0);
    let sent = heartbeats(&cluster) - before.1;
    assert!((590..=606).contains(&sent), "{sent} for six pairs in 10 s");

    // An append wakes the group at once, and it quiesces again later.
    let leader = cluster.leader(groups[3]).unwrap();
    let ticket = cluster.append(leader, groups[3], "news");
    let elapsed_ms = cluster.run_until("the append completes", |cluster| {
        cluster.outcome(leader, ticket).is_some()
    });
    assert!(elapsed_ms <= 10, "{elapsed_ms} ms");
    cluster.run(4_000);
    assert!(
        cluster
            .nodes
            .iter()
            .all(|node| node.shard.awake_groups() == 0)
    );
}

#[test]
fn leadership_transfer_commits_the_appends_accepted_before_it() {
    let mut cluster = Cluster::new();
    let group = cluster.add(0, 1);
    cluster.run_until("a leader is elected", |cluster| {
        cluster.leader(group).is_some()
    });
    cluster.run(3_000);
    let leader = cluster.leader(group).unwrap();
    let first = cluster.append(leader, group, "under way");
    let time = now(cluster.ms);
    assert!(
        cluster.nodes[leader]
            .shard
            .transfer_leadership(group, None, time)
    );
    let second = cluster.append(leader, group, "too late");
    let elapsed_ms = cluster.run_until("a new leader is elected", |cluster| {
        cluster.leader(group).is_some_and(|next| next != leader)
    });
    assert!(elapsed_ms <= 30, "{elapsed_ms} ms");
    let outcome = |cluster: &Cluster, ticket| cluster.outcome(leader, ticket).unwrap();
    assert_eq!(outcome(&cluster, first), Ok(Offset::ZERO));
    assert_eq!(outcome(&cluster, second), Err(AppendError::NotLeader));
}

#[test]
fn leader_resumes_after_a_failed_transfer() {
    let mut cluster = Cluster::new();
    let group = cluster.add(0, 1);
    cluster.run_until("a leader is elected", |cluster| {
        cluster.leader(group).is_some()
    });
    cluster.run(1_000);
    let leader = cluster.leader(group).unwrap();
    let next = ReplicaId(u64::try_from((leader + 1) % 3).unwrap() + 1);
    let time = now(cluster.ms);
    assert!(
        cluster.nodes[leader]
            .shard
            .transfer_leadership(group, Some(next), time)
    );
    cluster.kill((leader + 1) % 3, false);
    let ticket = cluster.append(leader, group, "waits");
    cluster.run_until("the append completes", |cluster| {
        cluster.outcome(leader, ticket).is_some()
    });
    assert_eq!(cluster.outcome(leader, ticket), Some(Ok(Offset::ZERO)));
}

#[test]
fn leader_keeps_leadership_while_follower_disks_are_slow() {
    let mut cluster = Cluster::new();
    let group = cluster.add(0, 1);
    cluster.run_until("a leader is elected", |cluster| {
        cluster.leader(group).is_some()
    });
    cluster.run(1_000);
    let leader = cluster.leader(group).unwrap();
    let epoch = cluster.nodes[leader].shard.leader_epoch(group);
    for follower in [1, 2].map(|next| (leader + next) % 3) {
        cluster.nodes[follower].disk_ms = 6_000;
    }
    let ticket = cluster.append(leader, group, "waits");
    let elapsed_ms = cluster.run_until("the append completes", |cluster| {
        cluster.outcome(leader, ticket).is_some()
    });
    assert!(elapsed_ms >= 6_000);
    assert_eq!(cluster.outcome(leader, ticket), Some(Ok(Offset::ZERO)));
    assert_eq!(cluster.nodes[leader].shard.leader_epoch(group), epoch);
}

#[test]
fn isr_shrinks_when_followers_fail() {
    let mut cluster = Cluster::new();
    let group = cluster.add(0, 2);
    cluster.run_until("a leader is elected", |cluster| {
        cluster.leader(group).is_some()
    });
    cluster.run(300);
    let leader = cluster.leader(group).unwrap();
    let in_sync = |cluster: &Cluster| cluster.nodes[leader].shard.in_sync(group).map(<[_]>::len);
    assert_eq!(in_sync(&cluster), Some(3));

    cluster.kill((leader + 1) % 3, true);
    cluster.run(10);
    assert_eq!(in_sync(&cluster), Some(2));
    let ticket = cluster.append(leader, group, "two are enough");
    cluster.run(50);
    assert_eq!(cluster.outcome(leader, ticket), Some(Ok(Offset::ZERO)));

    // A leader without a quorum steps down at once.
    cluster.kill((leader + 2) % 3, true);
    cluster.run(10);
    assert_eq!(cluster.leader(group), None);
    let ticket = cluster.append(leader, group, "one is not");
    assert_eq!(
        cluster.outcome(leader, ticket),
        Some(Err(AppendError::NotLeader))
    );
}

#[test]
fn append_waits_for_min_isr_above_a_majority() {
    let mut cluster = Cluster::new();
    let group = cluster.add(0, 3);
    cluster.run_until("a leader is elected", |cluster| {
        cluster.leader(group).is_some()
    });
    cluster.run(300);
    let leader = cluster.leader(group).unwrap();
    let slow = (leader + 1) % 3;
    let end = |cluster: &Cluster| {
        let marks = cluster.nodes[leader].shard.marks(group, None);
        marks.unwrap().high_watermark
    };
    let is_complete = |ticket| move |cluster: &Cluster| cluster.outcome(leader, ticket).is_some();

    cluster.blocked_links.push((leader, slow));
    let late = cluster.append(leader, group, "late");
    cluster.run(50);
    assert_eq!(end(&cluster), Offset::new(1), "a majority has it");
    assert_eq!(cluster.outcome(leader, late), None);

    cluster.blocked_links.clear();
    cluster.run_until("all have it", is_complete(late));
    assert_eq!(cluster.outcome(leader, late), Some(Ok(Offset::ZERO)));

    cluster.run(300);
    let lost = cluster.append(leader, group, "never");
    cluster.kill(slow, true);
    cluster.run_until("the append fails", is_complete(lost));
    let too_late = AppendError::NotEnoughReplicasAfterAppend;
    assert_eq!(cluster.outcome(leader, lost), Some(Err(too_late)));
    assert_eq!(end(&cluster), Offset::new(2));
    let rejected = cluster.append(leader, group, "not even begun");
    let too_few = AppendError::NotEnoughReplicas;
    assert_eq!(cluster.outcome(leader, rejected), Some(Err(too_few)));
}

#[test]
fn deleted_records_stay_deleted_after_failover() {
    let mut cluster = Cluster::new();
    let group = cluster.add(0, 1);
    cluster.run_until("a leader is elected", |cluster| {
        cluster.leader(group).is_some()
    });
    let leader = cluster.leader(group).unwrap();
    for value in ["a", "b", "c"] {
        let ticket = cluster.append(leader, group, value);
        cluster.run_until("the append completes", |cluster| {
            cluster.outcome(leader, ticket).is_some()
        });
    }

    let ticket = cluster.ticket();
    let up_to = Some(Offset::new(2));
    let shard = &mut cluster.nodes[leader].shard;
    let deletion = shard.delete_records(group, up_to, ticket).unwrap();
    assert_eq!(deletion, Deletion::UnderWay);
    cluster.run_until("it is done", |cluster| {
        cluster.outcome(leader, ticket).is_some()
    });

    cluster.kill(leader, true);
    cluster.run_until("a new leader is elected", |cluster| {
        cluster.leader(group).is_some()
    });
    let next = cluster.leader(group).unwrap();
    let marks = cluster.nodes[next].shard.marks(group, None).unwrap();
    assert_eq!(marks.log_start, Offset::new(2));
    assert_eq!(marks.high_watermark, Offset::new(3));
}

#[test]
fn isolated_leader_steps_down_and_later_catches_up() {
    let mut cluster = Cluster::new();
    let group = cluster.add(0, 1);
    cluster.run_until("a leader is elected", |cluster| {
        cluster.leader(group).is_some()
    });
    cluster.run(5_000);
    let isolated = cluster.leader(group).unwrap();

    for other in (0..3).filter(|&other| other != isolated) {
        cluster
            .blocked_links
            .extend([(isolated, other), (other, isolated)]);
    }
    let elapsed_ms = cluster.run_until("the leader steps down", |cluster| {
        !cluster.nodes[isolated].shard.is_serving(group)
    });
    assert!(elapsed_ms <= 700, "{elapsed_ms} ms");
    cluster.run_until("a new leader is elected", |cluster| {
        cluster.leader(group).is_some()
    });
    let next = cluster.leader(group).unwrap();
    let ticket = cluster.append(next, group, "meanwhile");
    cluster.run_until("the append completes", |cluster| {
        cluster.outcome(next, ticket).is_some()
    });

    cluster.run(5_000);
    cluster.blocked_links.clear();
    // The new leader has quiesced, and must wake when the node returns.
    let is_caught_up = |cluster: &Cluster| {
        let size = |index: usize| cluster.nodes[index].shard.size_bytes(group);
        size(isolated) == size(next)
    };
    let elapsed_ms = cluster.run_until("the follower catches up", is_caught_up);
    assert!(elapsed_ms <= 500, "{elapsed_ms} ms");
    assert_eq!(cluster.leader(group), Some(next));
}

#[test]
fn catch_up_obeys_the_throttle_rate() {
    const RATE: u64 = 100_000;
    let mut cluster = Cluster::new();
    let group = cluster.add(0, 1);
    cluster.run_until("a leader is elected", |cluster| {
        cluster.leader(group).is_some()
    });
    let leader = cluster.leader(group).unwrap();

    let lagging = (leader + 1) % 3;
    for other in (0..3).filter(|&other| other != lagging) {
        cluster
            .blocked_links
            .extend([(lagging, other), (other, lagging)]);
    }
    cluster.run(1_000);
    for _ in 0..40 {
        let ticket = cluster.append(leader, group, &"x".repeat(10_000));
        cluster.run_until("the append completes", |cluster| {
            cluster.outcome(leader, ticket).is_some()
        });
    }

    for node in &mut cluster.nodes {
        node.shard.set_throttle_rate(Some(RATE));
        node.shard.set_throttled(group, true);
    }
    cluster.blocked_links.clear();
    let size = |cluster: &Cluster, index: usize| cluster.nodes[index].shard.size_bytes(group);
    let is_caught_up = |cluster: &Cluster| size(cluster, lagging) == size(cluster, leader);
    let elapsed_ms = cluster.run_until("the follower catches up", is_caught_up);
    assert!(
        (3_000..6_000).contains(&elapsed_ms),
        "{elapsed_ms} ms for 400 kB"
    );

    // New entries are not throttled.
    let ticket = cluster.append(leader, group, &"x".repeat(200_000));
    cluster.run_until("the append completes", |cluster| {
        cluster.outcome(leader, ticket).is_some()
    });
    let elapsed_ms = cluster.run_until("the follower has the batch", is_caught_up);
    assert!(elapsed_ms <= 50, "{elapsed_ms} ms");
}

#[test]
fn follower_serves_reads_only_in_its_leaders_epoch() {
    let mut cluster = Cluster::new();
    let group = cluster.add(0, 1);
    cluster.run_until("a leader is elected", |cluster| {
        cluster.leader(group).is_some()
    });
    let leader = cluster.leader(group).unwrap();
    let ticket = cluster.append(leader, group, "news");
    cluster.run_until("the append completes", |cluster| {
        cluster.outcome(leader, ticket).is_some()
    });
    cluster.run(50);
    let epoch = cluster.nodes[leader].shard.leader_epoch(group).unwrap();
    let later = LeaderEpoch::from_wire(epoch.value() + 1);
    let marks_at = |index: usize, epoch| cluster.nodes[index].shard.follower_marks(group, epoch);
    let follower = (leader + 1) % 3;
    let marks = marks_at(follower, Some(epoch)).unwrap();
    assert_eq!(marks.high_watermark, Offset::new(1));
    let rejected = marks_at(follower, later);
    assert!(matches!(rejected, Err(AccessError::UnknownEpoch { .. })));
    assert!(matches!(
        marks_at(leader, None),
        Err(AccessError::NotLeader)
    ));
}

#[test]
fn a_follower_that_is_down_does_not_hold_compaction_back() {
    let dirty_bytes = |loses_follower: bool| {
        let mut cluster = Cluster::new();
        let groups = [0, 1, 2].map(|at| {
            let mut spec = spec(0, at, 1);
            spec.config.segment_bytes = 100;
            spec.config.compaction = Some(CompactionConfig::default());
            cluster.nodes[at].shard.add(spec, now(0))
        });
        cluster.run(3_000);
        let leader = cluster.leader(groups[0]).unwrap();
        if loses_follower {
            cluster.kill((leader + 1) % 3, true);
        }
        for _ in 0..3 {
            cluster.append(leader, groups[0], "one segment");
            cluster.run(20);
        }
        let need = cluster.nodes[leader]
            .shard
            .compaction_need(groups[0], now(cluster.ms));
        need.map(|need| need.dirty_bytes)
    };
    assert!(dirty_bytes(false) > Some(0));
    assert_eq!(dirty_bytes(true), dirty_bytes(false));
}
