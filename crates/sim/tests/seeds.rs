//! Full simulation runs: a sample of the thousands of seeds that `cargo xtask sim` runs. A test's
//! comment describes the bug that such a run once found.
//!
//! Any change to a shard's messages or I/O jobs gives a seed another run. A test that asserts a
//! situation then needs a new seed that has it, which need not meet the bug's exact timing.

use thalweg_sim::{Outcome, Plan, Workload, run, run_eagerly};

fn plan(seed: u64, nodes: u64) -> Plan {
    Plan {
        seed,
        nodes,
        workload: Workload::Mixed,
        seconds_max: 4,
        traced: true,
    }
}

/// `cargo xtask sim --eager` repeats these runs.
fn assert_passes(plan: Plan) -> Outcome {
    assert_no_violation(plan, run_eagerly(plan))
}

fn assert_no_violation(plan: Plan, outcome: Outcome) -> Outcome {
    if let Some(violation) = &outcome.violation {
        panic!(
            "seed {} on {} nodes, {}: {violation}",
            plan.seed, plan.nodes, plan.workload
        );
    }
    outcome
}

#[test]
fn single_node_survives_kills_and_power_loss() {
    let mut crashes = 0;
    for seed in 1..13 {
        let outcome = assert_passes(plan(seed, 1));
        assert!(
            outcome.acknowledged > 0,
            "seed {seed} exercises the workload"
        );
        crashes += outcome.crashes;
    }
    assert!(crashes > 2, "only {crashes} crashes");
}

#[test]
fn three_nodes_agree_and_keep_acknowledged_records() {
    for seed in [3, 4, 19] {
        let outcome = assert_passes(plan(seed, 3));
        assert!(
            outcome.acknowledged > 0,
            "seed {seed} exercises the workload"
        );
    }
}

/// A pair quiesced before its leader had noticed a grant to the other replica, so it could not
/// continue alone later.
#[test]
fn a_pair_stays_awake_until_it_has_ended_a_takeover() {
    let plan = Plan {
        workload: Workload::Pairs,
        seconds_max: Plan::WITHOUT_END,
        ..plan(38, 3)
    };
    assert_no_violation(plan, run(plan));
}

/// After a copy of segments, every checkpoint failed because the active segment had no file yet.
#[test]
fn a_checkpoint_creates_the_file_that_its_thread_writes() {
    let plan = Plan {
        workload: Workload::Compaction,
        seconds_max: Plan::WITHOUT_END,
        ..plan(222, 3)
    };
    assert_no_violation(plan, run(plan));
}

/// Seeds 5 and 10 have nodes of both kinds.
#[test]
fn leaders_that_save_messages_survive_every_workload() {
    for (seed, workload) in (1..).zip(Workload::ALL) {
        let plan = Plan {
            workload,
            seconds_max: 2,
            traced: false,
            ..plan(seed, if workload == Workload::Balance { 4 } else { 3 })
        };
        assert_no_violation(plan, run(plan));
    }
}

#[test]
fn records_that_are_synced_in_their_segments_survive_power_cuts() {
    let (mut crashes, mut bulk_bytes) = (0, 0);
    for (seed, nodes) in [(1, 1), (2, 3), (3, 3), (5, 1), (6, 3), (7, 3)] {
        let outcome = assert_passes(Plan {
            workload: Workload::Bulk,
            seconds_max: 3,
            ..plan(seed, nodes)
        });
        crashes += outcome.crashes;
        bulk_bytes += outcome.bulk_bytes;
    }
    assert!(crashes > 5, "only {crashes} crashes");
    assert!(bulk_bytes > 100_000, "only {bulk_bytes} bytes");
}

#[test]
fn cluster_survives_with_low_thresholds_and_few_file_descriptors() {
    let workloads = [
        Workload::Mixed,
        Workload::Contest,
        Workload::Compaction,
        Workload::Bulk,
    ];
    for (seed, workload) in (1_002..).step_by(3).zip(workloads) {
        let outcome = assert_passes(Plan {
            workload,
            ..plan(seed, 3)
        });
        assert!(outcome.acknowledged > 0, "seed {seed}");
    }
}

fn with_large_entries(seed: u64) -> Outcome {
    assert_passes(Plan {
        workload: Workload::Large,
        seconds_max: 6,
        ..plan(seed, 3)
    })
}

/// Replaying a truncation truncated the files again, which removed later entries that the journal
/// only references.
#[test]
fn replayed_truncation_loses_no_large_entry() {
    assert!(with_large_entries(20).crashes > 0);
}

/// A checkpoint renamed the directory before a journal block had synced it, which stopped the node.
#[test]
fn replica_is_removed_while_a_large_entry_is_in_flight() {
    for seed in [119, 199] {
        assert!(with_large_entries(seed).acknowledged > 0, "seed {seed}");
    }
}

/// Retention dropped a damaged segment, the check forgot the damage, and a crash brought the
/// segment back.
#[test]
fn flipped_bit_is_tracked_until_its_segment_is_durably_deleted() {
    let outcome = assert_passes(Plan {
        workload: Workload::Bulk,
        seconds_max: Plan::WITHOUT_END,
        ..plan(10_912, 5)
    });
    assert!(outcome.flips > 0);
}

#[test]
fn cluster_survives_leader_faults_reassignments_and_full_disks() {
    for workload in [Workload::Contest, Workload::Moves, Workload::Tight] {
        for seed in 1..6 {
            let outcome = assert_passes(Plan {
                workload,
                ..plan(seed, 3)
            });
            assert!(
                outcome.acknowledged > 0,
                "seed {seed} exercises the workload"
            );
        }
    }
}

#[test]
fn replicas_behind_the_raft_log_copy_segments() {
    let mut copies = 0;
    for seed in 1..9 {
        let outcome = assert_passes(Plan {
            workload: Workload::Lag,
            ..plan(seed, 3)
        });
        let lines = outcome.trace.text();
        copies += lines
            .lines()
            .filter(|line| {
                line.contains("installed a snapshot") && !line.contains("after 0 segments")
            })
            .count();
    }
    assert!(copies > 2, "only {copies} logs began with a copy");
}

/// In the third seed, a log continued after a copy that ended with a compacted segment. In the
/// last, a directory was reused while another thread was still deleting its files.
#[test]
fn replicas_compact_independently_and_copy_compacted_segments() {
    let (mut passes, mut copies) = (0, 0);
    for seed in [1, 3, 5, 32] {
        let outcome = assert_passes(Plan {
            workload: Workload::Compaction,
            ..plan(seed, 3)
        });
        let lines = outcome.trace.text();
        let count = |text: &str| lines.lines().filter(|line| line.contains(text)).count();
        passes += count("was compacted from");
        copies += count("installed a snapshot") - count("after 0 segments");
    }
    assert!(
        passes > 10 && copies > 0,
        "{passes} passes, {copies} copies"
    );
}

/// The first two seeds read records that were committed on a full disk and were only in memory. The
/// others truncate a log whose newest bytes a full disk had rejected.
#[test]
fn full_disk_blocks_no_reads_and_stops_no_node() {
    for (nodes, seed) in [(3, 2755), (5, 1763), (3, 701), (3, 40419)] {
        let outcome = assert_passes(Plan {
            workload: Workload::Lag,
            seconds_max: 12,
            ..plan(seed, nodes)
        });
        assert!(
            outcome.acknowledged > 0,
            "seed {seed} exercises the workload"
        );
    }
}

#[test]
fn groups_assign_each_partition_once_and_keep_committed_offsets() {
    for nodes in [1, 3] {
        let mut commits = 0;
        for seed in 1..6 {
            let workload = Workload::Groups;
            let outcome = assert_passes(Plan {
                workload,
                ..plan(seed, nodes)
            });
            let lines = outcome.trace.text();
            commits += lines.matches("OffsetCommitReply").count();
        }
        assert!(commits > 100, "only {commits} offset commits");
    }
}

#[test]
fn partitions_with_two_replicas_continue_with_one_and_lose_nothing() {
    let (mut takeovers, mut disks, mut folders) = (0, 0, 0);
    for (nodes, seeds) in [(2, 1..4), (3, 1..25), (3, 211..212), (5, 1..4)] {
        for seed in seeds {
            let outcome = assert_passes(Plan {
                workload: Workload::Pairs,
                ..plan(seed, nodes)
            });
            let lines = outcome.trace.text();
            takeovers += lines.matches("replicas take over").count();
            disks += lines.matches("loses its disk").count();
            folders += lines.matches("loses the folders").count();
        }
    }
    assert!(
        takeovers > 10 && disks > 0 && folders > 0,
        "{takeovers} takeovers, {disks} lost disks, {folders} deleted folders"
    );
}

#[test]
fn stale_disks_and_faulty_bucket_cause_no_loss_or_orphaned_objects() {
    let (mut restores, mut reads) = (0, 0);
    for (seed, seconds_max) in [(21, 4), (280, Plan::WITHOUT_END)] {
        let outcome = assert_passes(Plan {
            workload: Workload::Production,
            seconds_max,
            traced: false,
            ..plan(seed, 2 + seed % 4)
        });
        restores += outcome.restores;
        reads += outcome.remote_reads;
    }
    assert!(
        restores > 0 && reads > 0,
        "{restores} restores, {reads} remote reads"
    );
}

/// A node received its own heartbeats, and its leaders forgot their own progress.
#[test]
fn a_leader_keeps_its_own_progress_when_a_node_returns() {
    for (nodes, seed) in [(3, 834), (3, 1196), (5, 26)] {
        let outcome = assert_passes(Plan {
            workload: Workload::Pairs,
            ..plan(seed, nodes)
        });
        assert!(outcome.simulated_us > 0, "seed {seed} runs");
    }
}

/// Seeds that once found a bug, as (nodes, seconds of work, seed).
const REGRESSION_SEEDS: [(u64, u64, u64); 7] = [
    // An isolated follower returned after the leader had deleted the records that it lacked. Also
    // seed 118.
    (3, 5, 442),
    // A checkpoint freed journal entries that the previous checkpoint had failed to record in the
    // manifest. A follower, and a single node, lost records that they had acknowledged. Also seeds
    // 12209 and 12413.
    (3, 4, 21011),
    (1, 4, 23377),
    // A membership change counted as complete when only the leader knew that for certain. The
    // leader's disk was then lost, and the remaining replicas requested the vote of a removed one.
    (3, 4, 24994),
    // After a restart, a replica did not know the node of a replica that was being removed, and no
    // leader was elected.
    (3, 8, 60675),
    // An isolated leader reported a high watermark below a batch that its successor had
    // acknowledged. That is allowed, because their epochs differ, and the checker now accounts for
    // it.
    (3, 4, 12031),
    (3, 4, 22854),
];

#[test]
fn regression_seeds_pass() {
    for (nodes, seconds_max, seed) in REGRESSION_SEEDS {
        let regression = Plan {
            seconds_max,
            ..plan(seed, nodes)
        };
        let outcome = assert_passes(regression);
        assert!(
            outcome.acknowledged > 0,
            "seed {seed} exercises the workload"
        );
    }
}

/// In seed 10, the node of a partition's only replica was killed while a second replica was being
/// added. The first no longer knew its older entries, and offered the second a snapshot that did
/// not match.
#[test]
fn sole_replica_adds_a_follower_after_a_restart() {
    for seed in [10, 28, 43] {
        let outcome = assert_passes(Plan {
            workload: Workload::Groups,
            seconds_max: 12,
            ..plan(seed, 3)
        });
        assert!(
            outcome.acknowledged > 0,
            "seed {seed} exercises the workload"
        );
    }
}

/// A topic was deleted while a node with a replica of it was starting. The node applied the
/// creation and the deletion in one read, and kept the replica as one of an unknown topic.
#[test]
fn topic_deleted_during_node_startup_is_removed_from_that_node() {
    let outcome = assert_passes(Plan {
        workload: Workload::Groups,
        ..plan(1177, 3)
    });
    assert!(outcome.acknowledged > 0, "the seed exercises the workload");
}

/// A partition's only voter was killed while replicas were being added, and the reassignment was
/// reverted before it returned. It never removed its learners.
#[test]
fn reassignment_reverted_while_a_node_is_down_completes() {
    let outcome = assert_passes(Plan {
        workload: Workload::Groups,
        ..plan(125, 3)
    });
    assert!(outcome.acknowledged > 0, "the seed exercises the workload");
}

/// One node's ticks were twice as long as another's. After a broken connection, the faster node
/// considered it dead for ever, which blocked a reassignment.
#[test]
fn a_slow_node_is_trusted_again() {
    let outcome = assert_passes(Plan {
        workload: Workload::Groups,
        seconds_max: 4,
        ..plan(581, 3)
    });
    assert!(outcome.crashes > 0, "the seed exercises the workload");
}

/// The full disk rejected a write that had to precede the transfer, and the leader kept requesting
/// it.
#[test]
fn leader_with_full_disk_survives_a_leadership_transfer() {
    let outcome = assert_passes(Plan {
        workload: Workload::Groups,
        seconds_max: 4,
        ..plan(198, 5)
    });
    assert!(outcome.crashes > 0, "the seed exercises the workload");
}

#[test]
fn same_seed_gives_the_same_trace() {
    let (one, two) = (run(plan(3, 3)), run(plan(3, 3)));
    assert!(one.trace.text().lines().count() > 50);
    assert_eq!(one.trace.text(), two.trace.text());
}

#[test]
fn the_metadata_log_is_trimmed_under_faults() {
    let trims = (1..6).map(|seed| {
        assert_passes(Plan {
            workload: Workload::Groups,
            ..plan(seed, 3)
        })
        .trace
        .text()
        .matches("metadata trimmed")
        .count()
    });
    assert!(trims.sum::<usize>() > 0);
}

#[test]
fn an_assignment_that_commits_during_a_rebalance_is_not_handed_out() {
    assert_eq!(thalweg_sim::commit_assignment_late(), Ok(()));
}

fn production(seed: u64, nodes: u64) -> Outcome {
    assert_passes(Plan {
        workload: Workload::Production,
        seconds_max: Plan::WITHOUT_END,
        ..plan(seed, nodes)
    })
}

/// The controller carried out a join request that had timed out, after the node had joined with a
/// later one.
#[test]
fn node_rejoins_after_its_metadata_replica_was_replaced() {
    let mut restarts = 0;
    for seed in 1..7 {
        let outcome = assert_passes(Plan {
            workload: Workload::Production,
            ..plan(seed, 2)
        });
        restarts += outcome.trace.text().matches("restarts itself").count();
    }
    assert!(restarts > 0);
}

/// The bug bank shows the loss without the hold of ADR 0047: `RestoredReplicaVotes`.
#[test]
fn restoring_a_node_at_any_moment_loses_no_record() {
    for seed in [500_268, 500_071] {
        let outcome = production(seed, 5);
        assert!(
            outcome.trace.text().contains("shows a rollback"),
            "seed {seed}"
        );
    }
}

/// The leader of an idle partition kept probing a learner that had the whole log, and never
/// promoted it.
#[test]
fn a_learner_that_is_probed_with_the_whole_log_is_promoted() {
    assert!(production(6510, 4).acknowledged > 0);
}

fn assert_trace_contains(seed: u64, nodes: u64, lines: &[&str]) {
    let outcome = production(seed, nodes);
    assert!(!outcome.has_unwitnessed_loss, "seed {seed}");
    for line in lines {
        assert!(outcome.trace.text().contains(line), "seed {seed}: {line}");
    }
}

/// The founder was the only voter in its backup, and led the metadata log again.
#[test]
fn founder_restored_to_sole_voter_waits_for_the_other_voters() {
    for seed in [1165, 500_133] {
        assert_trace_contains(seed, 3, &["1 is restored", "shows a rollback"]);
    }
}

/// A starting node applied a topic's assignment from the image, and then from an earlier record of
/// the same read. It deleted the partition's only replica 4 s later.
#[test]
fn replica_assigned_during_node_startup_is_kept() {
    assert_trace_contains(500_255, 5, &["replica: None", "has elected"]);
}

/// The election counted as over before the replica had begun its term, so its epoch stayed low.
#[test]
fn uncleanly_elected_sole_replica_leads_in_the_new_term() {
    assert_trace_contains(1064, 2, &["unclean leader election"]);
}

/// The leader of an idle partition listed the old replica while the new one was empty.
#[test]
fn a_replica_that_is_replaced_leaves_the_isr() {
    assert_trace_contains(500_063, 5, &[".raft is damaged", "Corrupt"]);
}

/// The records of a partition's only replica were damaged in the journal, and the node never
/// started.
#[test]
fn a_node_with_a_damaged_payload_in_its_journal_rejoins() {
    let outcome = assert_passes(Plan {
        workload: Workload::Production,
        seconds_max: 5,
        ..plan(44, 2)
    });
    assert!(outcome.trace.text().contains("NeedsNewDisk"));
}

#[test]
fn flipped_bits_are_repaired_or_the_disk_is_replaced() {
    assert_trace_contains(500_086, 4, &["was repaired with"]);
    assert_trace_contains(500_072, 2, &["NeedsNewDisk"]);
}

#[test]
fn unclean_election_loses_only_records_the_elected_replica_lacked() {
    assert!(production(500_323, 5).batches_given_up > 0);
}

/// Each election of an empty partition replaced the replica that the one before had created.
#[test]
fn repeated_unclean_elections_lead_to_a_leader() {
    assert_trace_contains(500_159, 5, &["replica: None", "has elected"]);
}

/// A restored replica and an unclean election without it skipped the same number of terms.
#[test]
fn a_restore_and_an_unclean_election_share_no_epoch() {
    assert_trace_contains(500_292, 2, &["shows a rollback", "has elected"]);
}

/// An heir that was elected kept hiding its commit index, so its next leader left it out of the ISR.
#[test]
fn an_elected_heir_returns_to_the_isr() {
    assert_trace_contains(500_183, 5, &["replica: ReplicaId(7), term: Term(30001)"]);
}

#[test]
fn partitions_continue_without_a_rack() {
    assert_trace_contains(29, 3, &["is lost, and [TopicPartition"]);
}

#[test]
fn seed_400506_passes() {
    assert!(production(400_506, 4).acknowledged > 0);
}

/// The restored disk lacked the partition's initial replica, to which the partition was being
/// reassigned. The recreated replica got no ticks, so it sent no heartbeats as leader.
#[test]
fn recreated_initial_replica_completes_the_reassignment_to_itself() {
    assert_trace_contains(500_274, 4, &["4 is restored", "installed a snapshot"]);
}

/// A follower caught up and lost power between two samples, so the ISR check raised a false alarm.
#[test]
fn isr_check_accepts_replica_that_catches_up_just_before_crashing() {
    assert_trace_contains(500_355, 5, &["3 goes down: PowerLoss"]);
}

/// The restored node won a term with a node that had been cut off, and served only after a restart.
#[test]
fn a_loss_without_a_witness_is_recognized_after_a_restart() {
    assert!(production(500_090, 4).has_unwitnessed_loss);
}

/// The leader of an idle partition went from three voters to two, of which one had just lost its
/// disk.
#[test]
fn replica_is_removed_only_after_the_remaining_replicas_have_responded() {
    assert_trace_contains(500_343, 5, &["1 loses its disk"]);
}
