//! Full simulation runs: a sample of the thousands of seeds that `cargo xtask sim` runs. A test's
//! comment describes the bug that such a run once found.
//!
//! A test searches for the situation that its bug needed. A run with that situation need not meet
//! the bug's exact timing.

mod situation;

use std::collections::BTreeMap;

use situation::{search, search_in_steps};
use thalweg_sim::Workload::{
    Balance, Bulk, Compaction, Contest, Groups, Lag, Large, Mixed, Moves, Pairs, Production, Tight,
};
use thalweg_sim::{Outcome, Plan, Workload, run, run_with_follower_reads};

/// The runs of a test, which differ only in their seeds.
#[derive(Clone, Copy)]
struct Runs {
    plan: Plan,
    run: fn(Plan) -> Outcome,
}

/// `cargo xtask sim` repeats these runs.
fn runs(workload: Workload, nodes: u64, seconds_max: u64) -> Runs {
    let plan = Plan {
        seed: 0,
        nodes,
        workload,
        seconds_max,
        traced: false,
    };
    Runs { plan, run }
}

fn production(nodes: u64) -> Runs {
    runs(Production, nodes, Plan::WITHOUT_END)
}

impl Runs {
    /// `cargo xtask sim --follower-reads` repeats these runs.
    fn with_follower_reads(mut self) -> Self {
        self.run = run_with_follower_reads;
        self
    }

    fn traced(mut self) -> Self {
        self.plan.traced = true;
        self
    }

    /// Runs a seed, which must violate no invariant.
    fn check(self, seed: u64) -> Outcome {
        let plan = Plan { seed, ..self.plan };
        let outcome = (self.run)(plan);
        if let Some(violation) = &outcome.violation {
            panic!("{plan:?}: {violation}");
        }
        outcome
    }

    /// Searches from each seed for a run that exercises the workload.
    #[track_caller]
    fn sample(self, seeds: impl IntoIterator<Item = u64>) {
        for seed in seeds {
            search("a batch is acknowledged", [seed], |seed| {
                self.check(seed).acknowledged > 0
            });
        }
    }

    /// Searches for a run whose trace has these events in this order.
    #[track_caller]
    fn reach(self, seeds: &[u64], events: &[&str]) {
        self.search_traces(seeds, events, |trace, events| {
            let rest = events
                .iter()
                .try_fold(trace, |rest, event| Some(rest.split_once(event)?.1));
            rest.is_some()
        });
    }

    /// Searches for a run that has the second event after the first, and before the third follows.
    #[track_caller]
    fn reach_between(self, seeds: &[u64], events: [&str; 3]) {
        self.search_traces(seeds, &events, |trace, events| {
            let periods = trace.split(&events[0]).skip(1);
            let mut periods = periods.filter_map(|rest| rest.split_once(&events[2]));
            periods.any(|(period, _)| period.contains(&events[1]))
        });
    }

    /// In all events, `#` stands for a space and the same node's id. A run does not count if it is
    /// idle, or if a loss exempts it from checks.
    #[track_caller]
    fn search_traces(self, seeds: &[u64], events: &[&str], matches: fn(&str, &[String]) -> bool) {
        let has_node = events.iter().any(|event| event.contains('#'));
        let nodes = if has_node { self.plan.nodes } else { 1 };
        // The settings of a recorded seed make its situation far more likely than those of the next.
        let (situation, seeds) = (events.join(", then "), seeds.iter().copied());
        search_in_steps(Plan::VARIATION, &situation, seeds, |seed| {
            let outcome = self.traced().check(seed);
            let matches_on = |node| {
                let events = events.iter().map(|it| it.replace('#', &format!(" {node}")));
                matches(outcome.trace.text(), &Vec::from_iter(events))
            };
            outcome.acknowledged > 0 && !outcome.has_unwitnessed_loss && (1..=nodes).any(matches_on)
        });
    }
}

fn count(outcome: &Outcome, text: &str) -> usize {
    outcome.trace.text().matches(text).count()
}

/// The number of logs that began with a copy of segments.
fn segment_copies(outcome: &Outcome) -> usize {
    let snapshots = outcome.trace.text().split("after copying ").skip(1);
    snapshots.filter(|rest| !rest.starts_with('0')).count()
}

#[test]
fn single_node_survives_kills_and_power_loss() {
    let mut crashes = 0;
    search("nodes crash three times", 1..13, |seed| {
        let outcome = runs(Mixed, 1, 4).check(seed);
        assert!(outcome.acknowledged > 0, "seed {seed} is idle");
        crashes += outcome.crashes;
        crashes > 2
    });
}

#[test]
fn three_nodes_agree_and_keep_acknowledged_records() {
    runs(Mixed, 3, 4).sample([3, 5, 19]);
}

/// A pair quiesced before its leader had noticed a grant to the other replica, so it could not
/// continue alone later.
#[test]
fn a_pair_stays_awake_until_it_has_ended_a_takeover() {
    let runs = runs(Pairs, 3, Plan::WITHOUT_END);
    runs.reach(&[38], &["replicas take over", "rests in term"]);
}

/// After a copy of segments, every checkpoint failed because the active segment had no file yet.
#[test]
fn a_checkpoint_creates_the_file_that_its_thread_writes() {
    let runs = runs(Compaction, 3, Plan::WITHOUT_END);
    search("a replica copies segments", [222], |seed| {
        segment_copies(&runs.traced().check(seed)) > 0
    });
}

#[test]
fn cluster_survives_every_workload() {
    for (seed, workload) in (1..).zip(Workload::ALL) {
        let nodes = if workload == Balance { 4 } else { 3 };
        runs(workload, nodes, 2).check(seed);
    }
}

#[test]
fn records_that_are_synced_in_their_segments_survive_power_cuts() {
    let (mut crashes, mut bulk_bytes) = (0, 0);
    search(
        "nodes crash during bulk loads",
        [1, 2, 3, 5, 6, 7],
        |seed| {
            let nodes = if seed % 4 == 1 { 1 } else { 3 };
            let outcome = runs(Bulk, nodes, 3).check(seed);
            crashes += outcome.crashes;
            bulk_bytes += outcome.bulk_bytes;
            crashes > 5 && bulk_bytes > 100_000
        },
    );
}

#[test]
fn cluster_survives_overlapping_blocks_and_a_changing_bulk_threshold() {
    search("nodes with slow syncs crash", [334], |number| {
        // Only every third seed lowers the size from which a block counts as large.
        let outcome = runs(Bulk, 3, 4).check(3 * number);
        outcome.crowded_blocks > 0 && outcome.lowered_blocks > 0 && outcome.crashes > 0
    });
}

#[test]
fn cluster_survives_with_low_thresholds_and_few_file_descriptors() {
    // Only every third seed lowers the thresholds.
    for (seed, workload) in (1_002..).step_by(3).zip([Mixed, Contest, Compaction, Bulk]) {
        search("a batch is acknowledged", [seed], |seed| {
            seed.is_multiple_of(3) && runs(workload, 3, 4).check(seed).acknowledged > 0
        });
    }
}

/// Replaying a truncation truncated the files again, which removed later entries that the journal
/// only references.
#[test]
fn replayed_truncation_loses_no_large_entry() {
    runs(Large, 3, 6).reach(&[20, 21], &["# truncates", "# goes down"]);
}

/// A checkpoint renamed the directory before a journal block had synced it, which stopped the node.
/// The trace shows the reassignment, but not whether an entry is in flight.
#[test]
fn replica_is_removed_while_a_large_entry_is_in_flight() {
    runs(Large, 3, 6).reach(&[119, 199], &["has the voters"]);
}

/// Retention dropped a damaged segment, the check forgot the damage, and a crash brought the
/// segment back.
#[test]
fn flipped_bit_is_tracked_until_its_segment_is_durably_deleted() {
    runs(Bulk, 5, Plan::WITHOUT_END).reach(&[10_912], &["a bit flips on#", "# goes down"]);
}

#[test]
fn cluster_survives_leader_faults() {
    runs(Contest, 3, 4).sample(1..6);
}

#[test]
fn cluster_survives_reassignments() {
    runs(Moves, 3, 4).sample(1..6);
}

#[test]
fn cluster_survives_full_disks() {
    runs(Tight, 3, 4).sample(1..6);
}

#[test]
fn replicas_behind_the_raft_log_copy_segments() {
    let mut copies = 0;
    search("three logs begin with a copy", 1..9, |seed| {
        copies += segment_copies(&runs(Lag, 3, 4).traced().check(seed));
        copies > 2
    });
}

/// In the third seed, a log continued after a copy that ended with a compacted segment. In the
/// last, a directory was reused while another thread was still deleting its files.
#[test]
fn replicas_compact_independently_and_copy_compacted_segments() {
    let (mut passes, mut copies) = (0, 0);
    search("logs are compacted and copied", [1, 3, 5, 32], |seed| {
        let outcome = runs(Compaction, 3, 4).traced().check(seed);
        passes += count(&outcome, "was compacted from");
        copies += segment_copies(&outcome);
        passes > 10 && copies > 0
    });
}

/// The first two seeds read records that were committed on a full disk and were only in memory. The
/// others truncate a log whose newest bytes a full disk had rejected.
#[test]
fn full_disk_blocks_no_reads_and_stops_no_node() {
    let rejected = "the disk is full";
    runs(Lag, 3, 12).reach(&[2755], &[rejected]);
    runs(Lag, 5, 12).reach(&[1763], &[rejected]);
    runs(Lag, 3, 12).reach(&[701, 40_419, 40_502], &[rejected, "truncates"]);
}

#[test]
fn groups_assign_each_partition_once_and_keep_committed_offsets() {
    for nodes in [1, 3] {
        let mut commits = 0;
        search("groups commit over 100 times", 1..6, |seed| {
            let outcome = runs(Groups, nodes, 4).traced().check(seed);
            commits += count(&outcome, "OffsetCommitReply");
            commits > 100
        });
    }
}

#[test]
fn partitions_with_two_replicas_continue_with_one_and_lose_nothing() {
    let mut takeovers = 0;
    search("replicas take over more than ten times", 1..13, |seed| {
        takeovers += count(
            &runs(Pairs, 3, 4).traced().check(seed),
            "replicas take over",
        );
        takeovers > 10
    });
}

#[test]
fn pairs_survive_further_seeds() {
    for seed in 13..25 {
        runs(Pairs, 3, 4).check(seed);
    }
}

#[test]
fn pairs_survive_on_two_and_on_five_nodes() {
    for seed in 1..4 {
        runs(Pairs, 2, 4).check(seed);
        runs(Pairs, 5, 4).check(seed);
    }
}

#[test]
fn pairs_survive_lost_disks_and_folders() {
    runs(Pairs, 3, 4).reach(&[1, 151], &["loses its disk"]);
    runs(Pairs, 3, 4).reach(&[17_000_000_000_223], &["loses the folders"]);
}

#[test]
fn stale_disks_and_faulty_bucket_cause_no_loss_or_orphaned_objects() {
    let short = runs(Production, 3, 4).check(21);
    let (mut restores, mut reads) = (short.restores, short.remote_reads);
    search(
        "a disk is restored, and the bucket is read",
        [280],
        |seed| {
            let outcome = production(2 + seed % 4).check(seed);
            restores += outcome.restores;
            reads += outcome.remote_reads;
            restores > 0 && reads > 0
        },
    );
}

/// A node received its own heartbeats, and its leaders forgot their own progress.
#[test]
fn a_leader_keeps_its_own_progress_when_a_node_returns() {
    let events = ["# goes down", "# starts: Up"];
    runs(Pairs, 3, 4).reach(&[834, 1196], &events);
    runs(Pairs, 5, 4).reach(&[26], &events);
}

/// An isolated follower returned after the leader had deleted the records that it lacked. Seed 118
/// found that too.
#[test]
fn isolated_follower_returns_after_its_records_were_deleted() {
    runs(Mixed, 3, 5).sample([442]);
    // The mixed workload rarely needs a snapshot.
    runs(Lag, 3, 5).reach(&[1], &["is cut off", "installed a snapshot"]);
}

/// A checkpoint freed journal entries that the previous checkpoint had failed to record in the
/// manifest. A follower, and a single node, lost records that they had acknowledged. Seeds 12209
/// and 12413 found that too.
#[test]
fn a_crash_after_a_failed_checkpoint_loses_no_record() {
    let events = [
        "# notes: writing the manifest failed",
        "# notes: all partitions are checkpointed again",
        "# goes down",
    ];
    runs(Mixed, 3, 4).sample([21_011]);
    runs(Mixed, 1, 4).sample([23_377]);
    // The mixed workload rarely fails a checkpoint.
    runs(Tight, 3, 4).reach(&[16], &events);
    runs(Tight, 1, 4).reach(&[1], &events);
}

#[test]
fn regression_seeds_pass() {
    // A membership change counted as complete when only the leader knew that for certain. The
    // leader's disk was then lost, and the remaining replicas requested the vote of a removed one.
    runs(Mixed, 3, 4).reach(&[9_000_000_025_114], &["has the voters", "loses its disk"]);
    // After a restart, a replica did not know the node of a replica that was being removed, and no
    // leader was elected.
    runs(Mixed, 3, 8).reach(&[60_675], &["goes down", "has the voters"]);
    // An isolated leader reported a high watermark below a batch that its successor had
    // acknowledged. That is allowed, because their epochs differ, and the checker now accounts for
    // it.
    runs(Mixed, 3, 4).sample([12_031, 22_854]);
    runs(Contest, 3, 4).reach(&[1], &["is cut off", "MsgRequestVote ", "healed"]);
}

/// In seed 10, the node of a partition's only replica was killed while a second replica was being
/// added. The first no longer knew its older entries, and offered the second a snapshot that did
/// not match.
#[test]
fn sole_replica_adds_a_follower_after_a_restart() {
    runs(Groups, 3, 12).reach(&[10, 28, 43], &["is the sole voter"]);
}

/// A topic was deleted while a node with a replica of it was starting. The node applied the
/// creation and the deletion in one read, and kept the replica as one of an unknown topic.
#[test]
fn topic_deleted_during_node_startup_is_removed_from_that_node() {
    runs(Groups, 3, 4).reach(&[1177], &["the start finds a replica of a deleted topic"]);
}

/// A partition's only voter was killed while replicas were being added, and the reassignment was
/// reverted before it returned. It never removed its learners.
#[test]
fn reassignment_reverted_while_a_node_is_down_completes() {
    runs(Groups, 3, 4).reach_between(&[125], ["# goes down", "brokers: None", "# starts: Up"]);
}

/// One node's ticks were twice as long as another's. After a broken connection, the faster node
/// considered it dead for ever, which blocked a reassignment.
#[test]
fn a_slow_node_is_trusted_again() {
    runs(Groups, 3, 4).reach(
        &[581],
        &[
            "has no connection to",
            "have the replicas that they were to have",
        ],
    );
}

/// The full disk rejected a write that had to precede the transfer, and the leader kept requesting
/// it.
#[test]
fn leader_with_full_disk_survives_a_leadership_transfer() {
    let events = [
        "# notes: this node cannot write, because its disk rejects",
        "MsgTimeoutNow",
        "# notes: this node can write again",
    ];
    runs(Groups, 5, 4).reach_between(&[198, 215], events);
}

#[test]
fn same_seed_gives_the_same_trace() {
    let runs = runs(Mixed, 3, 4).traced();
    let (one, two) = (runs.check(3), runs.check(3));
    assert!(one.trace.text().lines().count() > 50);
    assert_eq!(one.trace.text(), two.trace.text());
}

#[test]
fn the_metadata_log_is_trimmed_under_faults() {
    runs(Groups, 3, 4).reach(&[5], &["metadata trimmed"]);
}

#[test]
fn an_assignment_that_commits_during_a_rebalance_is_not_handed_out() {
    assert_eq!(thalweg_sim::commit_assignment_late(), Ok(()));
}

/// The controller carried out a join request that had timed out, after the node had joined with a
/// later one.
#[test]
fn node_rejoins_after_its_metadata_replica_was_replaced() {
    runs(Production, 2, 4).reach(&[1, 2, 3, 4, 5, 6], &["restarts itself"]);
}

/// The bug bank shows the loss without the hold of ADR 0047: `RestoredReplicaVotes`.
#[test]
fn restoring_a_node_at_any_moment_loses_no_record() {
    for seed in [500_268, 500_072] {
        production(5).reach(&[seed], &["shows a rollback"]);
    }
}

/// The leader of an idle partition kept probing a learner that had the whole log, and never
/// promoted it. The trace does not show that situation.
#[test]
fn a_learner_that_is_probed_with_the_whole_log_is_promoted() {
    production(4).sample([6510]);
}

/// The founder was the only voter in its backup, and led the metadata log again.
#[test]
fn founder_restored_to_sole_voter_waits_for_the_other_voters() {
    for seed in [1182, 500_156] {
        production(3).reach(&[seed], &["1 is restored", "shows a rollback"]);
    }
}

/// A starting node applied a topic's assignment from the image, and then from an earlier record of
/// the same read. It deleted the partition's only replica 4 s later.
#[test]
fn replica_assigned_during_node_startup_is_kept() {
    production(5).reach(&[15_000_000_500_256], &["replica: None", "has elected"]);
}

/// The election counted as over before the replica had begun its term, so its epoch stayed low.
#[test]
fn uncleanly_elected_sole_replica_leads_in_the_new_term() {
    production(2).reach(&[1066], &["unclean leader election"]);
}

/// The records of a partition's only replica were damaged in the journal, and the node never
/// started.
#[test]
fn a_node_with_a_damaged_payload_in_its_journal_rejoins() {
    runs(Production, 2, 5).reach(&[55], &["NeedsNewDisk"]);
}

#[test]
fn flipped_bits_are_repaired_or_the_disk_is_replaced() {
    production(4).reach(&[500_236], &["was repaired with"]);
    production(2).reach(&[500_088], &["NeedsNewDisk"]);
}

#[test]
fn unclean_election_loses_only_records_the_elected_replica_lacked() {
    search("an election gives up batches", [500_408], |seed| {
        production(5).check(seed).batches_given_up > 0
    });
}

/// Each election of an empty partition replaced the replica that the one before had created.
#[test]
fn repeated_unclean_elections_lead_to_a_leader() {
    production(5).reach(&[500_159, 500_324], &["replica: None", "has elected"]);
}

/// A restored replica and an unclean election without it skipped the same number of terms.
#[test]
fn a_restore_and_an_unclean_election_share_no_epoch() {
    production(2).reach(&[500_433], &["shows a rollback", "has elected"]);
}

/// An heir that was elected kept hiding its commit index, so its next leader left it out of the ISR.
#[test]
fn an_elected_heir_returns_to_the_isr() {
    search("an heir is elected", [500_183, 504_544], |seed| {
        let outcome = production(5).traced().check(seed);
        elects_an_heir(outcome.trace.text()) && !outcome.has_unwitnessed_loss
    });
}

/// Whether an unclean election chooses a replica that the partition got in the election before.
fn elects_an_heir(trace: &str) -> bool {
    let mut elections = trace.lines().filter_map(|line| {
        let (before, elected) = line.split_once(" has elected ")?;
        let ids = elected.split("ReplicaId(").skip(1);
        let mut ids = ids.filter_map(|id| id.split_once(')')?.0.parse::<u64>().ok());
        Some((before.rsplit(' ').next()?, ids.next()?, ids.next()?))
    });
    let mut first_heirs = BTreeMap::new();
    elections.any(|(partition, replica, first_new)| {
        let first_heir = first_heirs.insert(partition, first_new);
        first_heir.is_some_and(|first| (first..first_new).contains(&replica))
    })
}

#[test]
fn partitions_continue_without_a_rack() {
    production(3).reach(&[29], &["is lost, and [TopicPartition"]);
}

#[test]
fn seed_400506_passes() {
    production(4).sample([400_506]);
}

/// The restored disk lacked the partition's initial replica, to which the partition was being
/// reassigned. The recreated replica got no ticks, so it sent no heartbeats as leader.
#[test]
fn recreated_initial_replica_completes_the_reassignment_to_itself() {
    production(4).reach(
        &[1_000_000_500_274],
        &["is restored", "installed a snapshot"],
    );
}

/// A follower caught up and lost power between two samples, so the ISR check raised a false alarm.
#[test]
fn isr_check_accepts_replica_that_catches_up_just_before_crashing() {
    production(5).reach(&[500_355, 500_356], &["goes down: PowerLoss"]);
}

/// A bypassed node kept a metadata record that was never committed, and no operator gave it up.
#[test]
fn bypassed_node_with_an_uncommitted_record_rejoins_once_it_is_given_up() {
    let events = [
        "# shows a rollback",
        "has diverged",
        "# is given up",
        "# restarts itself",
    ];
    production(3)
        .with_follower_reads()
        .reach(&[830_000_500], &events);
}

/// A restored node bypassed one node, and another after a restart. The operator knew only of the
/// first, so the second was never given up.
#[test]
fn node_that_is_bypassed_in_a_later_start_is_given_up() {
    let events = ["# shows a rollback", "has diverged", "# is given up"];
    production(3)
        .with_follower_reads()
        .reach(&[830_000_500], &events);
}

/// A node was bypassed in one partition and diverged in another, so the operator never gave it up.
/// Here the first is the metadata log, whose only voter the restored node had been.
#[test]
fn node_that_is_bypassed_in_another_partition_is_given_up() {
    let events = ["shows a rollback", "has diverged", "is given up"];
    production(3).reach(&[900_000_344], &events);
}

/// A node was restored to when it had just been bypassed, which the operator had forgotten.
#[test]
fn node_that_an_old_backup_makes_bypassed_is_given_up() {
    let events = ["shows a rollback", "has diverged", "is given up"];
    production(3).reach(&[900_000_344], &events);
}

/// A node was restored to before it shared a partition with a node that then bypassed it. It sent
/// that node no report, so it postponed the snapshot of the metadata for ever.
#[test]
fn restored_node_reports_to_a_node_that_it_does_not_know() {
    let events = ["# is restored", "# notes: reports to the unlinked node"];
    production(4).reach(&[3_000_790_008_129], &events);
}

/// A node was restored to before an unclean election. Its new replica was created only after the old
/// one's removal, so it was not held, and voted for a log that lacked what it had acknowledged.
#[test]
fn replica_that_replaces_a_restored_one_is_held() {
    let events = ["# is backed up", "has elected", "# is restored"];
    production(4).reach(&[800_004_026], &events);
}

/// An election salvaged the kept folder of a replaced replica. The reader raised a false alarm at the
/// gap that its flipped bit had left.
#[test]
fn reader_accepts_the_gap_of_a_flipped_bit_in_a_kept_folder() {
    let events = ["a bit flips", "is no longer used", "that are lost"];
    production(3).reach(&[34_000_830_001_044], &events);
}

/// A bit flipped in a deleted record of the leader's oldest segment. The scrub skipped it, and a new
/// replica refused its copy of that segment for ever.
#[test]
fn damage_below_the_log_start_offset_is_repaired() {
    let events = [
        "a bit flips on#",
        "# notes: the scrub finds damage below the log start offset",
        "was repaired",
    ];
    production(3).reach(&[910_010_672], &events);
}

/// Only a learner had the entry that would promote it, and its leader was restored. The checks
/// expected a leader without the unclean election that such a partition needs.
#[test]
fn election_ends_the_wait_of_a_restored_voter_for_a_learner() {
    let events = [
        "is restored",
        "healed",
        "has elected",
        "continues without 0 acknowledged batches",
    ];
    production(5).reach(&[880_001_578], &events);
}

/// A node that was given up copied the metadata's snapshot for longer than it may stall. So it
/// discarded that copy and rejoined, again and again.
#[test]
fn node_that_copies_a_snapshot_is_not_stranded() {
    let events = [
        "# is given up",
        "# restarts itself",
        "# notes: __cluster_metadata-0",
    ];
    production(3).reach(&[21_000_830_004_792], &events);
}

/// The leader of an idle partition went from three voters to two, of which one had just lost its
/// disk.
#[test]
fn replica_is_removed_only_after_the_remaining_replicas_have_responded() {
    production(5).reach(&[6_000_000_500_343], &["loses its disk"]);
}

/// A write stalled during the final checks, and the rack of the partner that took over was lost.
#[test]
fn rack_is_lost_only_when_both_of_two_replicas_vote() {
    let events = ["healed", "is too slow", "replicas take over", "the rack of"];
    production(3).reach(&[106_000_900_000_591], &events);
}

/// A bit flipped in a journal, and the replica's unsynced segments were salvaged later. The reader
/// raised a false alarm at their gaps.
#[test]
fn reader_accepts_the_gaps_of_a_replica_salvaged_without_its_journal() {
    let events = ["a bit flips", "cannot be saved", "that are lost"];
    production(5)
        .with_follower_reads()
        .reach(&[93_000_781_002_607], &events);
}

/// A deletion kept an heir's high watermark above records that the election had discarded. A
/// consumer read them there, at offsets that the new leader then gave to other records.
#[test]
fn heir_serves_no_records_that_an_unclean_election_has_discarded() {
    let events = ["has elected", "continues without", "installed a snapshot"];
    production(4)
        .with_follower_reads()
        .reach(&[783_000_541], &events);
}

/// A truncation made a producer snapshot obsolete. The log then rolled at the same offset, and the
/// pending removal deleted the new segment's snapshot.
#[test]
fn late_removal_spares_a_snapshot_whose_name_is_in_use_again() {
    production(4)
        .with_follower_reads()
        .reach(&[784_002_103], &["truncates"]);
}

/// A node with a new disk took the response to a late join request of its previous process for its
/// own, so the metadata named the lost directory for good.
#[test]
fn node_ignores_responses_to_its_previous_process() {
    let events = ["restarts itself", "loses its disk", "Joined("];
    production(2)
        .with_follower_reads()
        .reach(&[784_003_961], &events);
}

/// The salvage joins a kept folder to the borrowed log of a node that has deleted records since.
/// Only those are missing in between.
#[test]
fn salvage_lacks_only_deleted_records_between_an_old_folder_and_a_borrowed_log() {
    let events = ["delete records", "has elected", "that are lost"];
    production(2).reach(&[44_000_885_001_992], &events);
    production(3).reach(&[9_000_900_000_519], &events);
}

#[test]
fn nodes_erase_their_journals_under_faults() {
    runs(Lag, 3, 2).sample([5_000_000, 5_000_001]);
}
