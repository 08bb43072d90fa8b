//! A shard of single-voter partitions over a disk that can lose power.

mod bulk;
mod busy_producers;
mod during_checkpoint;
mod even_load;
mod many_partitions;
mod node;
mod producer_limit;
mod transactions;
mod write_caching;

use std::path::Path;

use thalweg_log::disk::sim::PowerCut;
use thalweg_log::disk::{Disk, SimDisk};
use thalweg_model::{BrokerId, Now, ReplicaId, Tick, Timestamp, Uuid};
use thalweg_replica::{AccessError, AppendError, Effect, Isolation, OffsetTarget};

use self::node::{NOW, Node, batch, produced, sequence, spec};

#[test]
fn nothing_is_acknowledged_or_readable_before_its_block_is_durable() {
    let mut node = Node::new(SimDisk::new(1));
    let group = node.add("orders");
    let ticket = node.append(group, batch(&["a", "b"]));
    node.shard.flush(NOW);
    let effects = node.shard.take_effects(Vec::new());
    assert!(
        matches!(effects.as_slice(), [Effect::WriteBlock(_)]),
        "{effects:?}"
    );
    assert!(node.values(group).is_empty());
    assert!(node.results.is_empty());
    for effect in effects {
        node.perform(effect);
    }
    node.settle();
    assert_eq!(node.base(ticket), 0);
    assert_eq!(node.values(group), ["a", "b"]);
}

#[test]
fn adding_a_partition_terminates_when_every_disk_lookup_fails() {
    let disk = SimDisk::new(1);
    let mut node = Node::new(disk.clone());
    disk.cut_power_after(0);
    assert!(disk.create_dir_all(Path::new("/data/other")).is_err());
    assert!(disk.is_off());
    let group = node.shard.add(spec("orders"), NOW);
    assert!(node.shard.partition_of(group).is_some());
}

#[test]
fn appends_of_many_partitions_share_one_block() {
    let mut node = Node::new(SimDisk::new(1));
    let groups: Vec<_> = (0..20).map(|n| node.add(&format!("topic{n}"))).collect();
    for &group in &groups {
        node.append(group, batch(&["x"]));
    }
    node.shard.flush(NOW);
    let effects = node.shard.take_effects(Vec::new());
    assert!(
        matches!(effects.as_slice(), [Effect::WriteBlock(_)]),
        "{effects:?}"
    );
}

#[test]
fn busy_partition_does_not_starve_others() {
    let mut node = Node::new(SimDisk::new(1));
    let (busy, quiet) = (node.add("busy"), node.add("calm"));
    let large = "x".repeat(500 << 10);
    let many: Vec<_> = (0..20)
        .map(|_| node.append(busy, batch(&[&large])))
        .collect();
    let one = node.append(quiet, batch(&["y"]));

    let mut turns = 0;
    while !node.results.contains_key(&one) {
        turns += 1;
        node.shard.flush(NOW);
        for effect in node.shard.take_effects(Vec::new()) {
            node.perform(effect);
        }
    }

    assert!(turns <= 3, "it waited for {turns} turns");
    assert!(many.iter().any(|ticket| !node.results.contains_key(ticket)));
    node.settle();
    assert!(many.iter().all(|ticket| node.results[ticket].is_ok()));
}

#[test]
fn acknowledged_records_survive_a_power_cut() {
    for seed in 0..20 {
        let mut node = Node::new(SimDisk::new(seed));
        let (one, two) = (node.add("one"), node.add("two"));
        let mut expected = Vec::new();
        for n in 0..50 {
            let value = format!("value {n}");
            node.append(one, batch(&[&value]));
            node.append(two, batch(&[&value, "again"]));
            expected.push(value);
            if n % 7 == 0 {
                node.settle();
            }
            if n == 25 {
                node.shard.start_checkpoint();
            }
        }
        node.settle();
        node.disk.crash(seed);
        let mut node = Node::new(node.disk.clone());
        let (one, two) = (node.add("one"), node.add("two"));
        assert_eq!(node.values(one), expected, "seed {seed}");
        assert_eq!(node.values(two).len(), 100);
        let ticket = node.append(one, batch(&["after"]));
        node.settle();
        assert_eq!(node.base(ticket), 50);
    }
}

#[test]
fn duplicate_gets_its_original_offset_and_a_sequence_gap_is_rejected() {
    let mut node = Node::new(SimDisk::new(1));
    let group = node.add("orders");
    let first = node.append(group, produced(&["a", "b"], sequence(0)));
    let second = node.append(group, produced(&["c"], sequence(2)));
    let again = node.append(group, produced(&["a", "b"], sequence(0)));
    let gap = node.append(group, produced(&["e"], sequence(9)));
    node.settle();
    assert_eq!(
        (node.base(first), node.base(second), node.base(again)),
        (0, 2, 0)
    );
    assert!(matches!(node.results[&gap], Err(AppendError::Producer(_))));
    assert_eq!(node.values(group), ["a", "b", "c"]);
}

#[test]
fn a_batch_larger_than_a_journal_block_is_durable_in_its_segment() {
    let mut node = Node::new(SimDisk::new(1));
    let group = node.add("orders");
    let large = "x".repeat(3 << 20);
    let small = node.append(group, batch(&["before"]));
    let ticket = node.append(group, batch(&[&large]));
    let after = node.append(group, batch(&["after"]));
    node.settle();
    assert_eq!(
        (node.base(small), node.base(ticket), node.base(after)),
        (0, 1, 2)
    );
    node.disk.crash(5);
    let mut node = Node::new(node.disk.clone());
    let group = node.add("orders");
    assert_eq!(node.values(group), ["before", &large, "after"]);
}

#[test]
fn delayed_fetch_wakes_on_enough_bytes_or_at_its_deadline() {
    let mut node = Node::new(SimDisk::new(1));
    let group = node.add("orders");
    let large_fetch = node
        .shard
        .wait(vec![group], 1 << 20, Isolation::Uncommitted, Tick(5_000))
        .unwrap();
    let small_fetch = node
        .shard
        .wait(vec![group], 1, Isolation::Uncommitted, Tick(9_000))
        .unwrap();

    node.append(group, batch(&["a"]));
    assert!(node.woken.is_empty());
    node.settle();
    assert_eq!(node.woken, [small_fetch]);
    assert_eq!(node.shard.next_deadline(), Some(Tick(5_000)));
    node.shard.tick(Now {
        tick: Tick(5_000),
        ..NOW
    });
    node.settle();
    assert_eq!(node.woken, [small_fetch, large_fetch]);
}

#[test]
fn delayed_fetch_wakes_when_a_replica_that_does_not_lead_is_removed() {
    let (mut node, mut spec) = (Node::new(SimDisk::new(1)), spec("orders"));
    spec.voters.push((ReplicaId(2), BrokerId(2)));
    let group = node.shard.add(spec, NOW);
    assert!(!node.shard.is_serving(group));
    let fetch = node
        .shard
        .wait(vec![group], 1, Isolation::Uncommitted, Tick(9_000));
    node.shard.remove(group);
    let mut effects = node.shard.take_effects(Vec::new()).into_iter();
    assert!(effects.any(|it| matches!(it, Effect::Wake(woken) if Some(woken) == fetch)));
}

#[test]
fn full_disk_rejects_appends_until_space_is_freed() {
    let mut node = Node::new(SimDisk::new(1));
    let group = node.add_unbuffered("orders");
    node.append(group, produced(&["a"], sequence(0)));
    node.settle();

    node.disk.set_free_bytes(Some(0));
    for _ in 0..3 {
        node.append(group, batch(&["refused"]));
        node.settle();
    }
    let rejected = node.append(group, produced(&["b"], sequence(1)));
    node.settle();
    assert!(
        matches!(node.results[&rejected], Err(AppendError::Write(_))),
        "{:?}",
        node.results
    );

    node.disk.set_free_bytes(None);
    let again = node.append(group, produced(&["b"], sequence(1)));
    node.settle();
    assert_eq!(node.base(again), 1);
    assert_eq!(node.values(group), ["a", "b"]);

    let notices: Vec<_> = node.notices.iter().map(String::as_str).collect();
    let (full, room) = (
        "appends to orders-0 are rejected: the batch could not be written: the disk is full",
        "appends to orders-0 succeed again",
    );
    assert_eq!(notices, [full, room], "once each");
}

/// A large batch must be in its segment before the journal refers to it, even if memory has room.
#[test]
fn full_disk_rejects_a_large_batch_without_leaving_data_behind() {
    let mut node = Node::new(SimDisk::new(1));
    let group = node.add_with("orders", 256 << 10);
    node.append(group, batch(&["first"]));
    node.settle();

    node.disk.set_free_bytes(Some(0));
    let large = "x".repeat(2 << 20);
    for _ in 0..2 {
        let rejected = node.append(group, batch(&[&large]));
        node.settle();
        assert!(matches!(
            node.results[&rejected],
            Err(AppendError::Write(_))
        ));
        let small = node.append(group, batch(&["small"]));
        node.settle();
        assert!(node.results[&small].is_ok(), "there is room in memory");
    }

    node.disk.set_free_bytes(None);
    let accepted = node.append(group, batch(&[&large]));
    node.settle();
    assert_eq!(node.base(accepted), 3);

    node.disk.crash(4);
    let mut node = Node::new(node.disk.clone());
    let group = node.add("orders");
    assert_eq!(node.values(group), ["first", "small", "small", &large]);
}

/// Another partition with buffer space may accept a batch between two rejections.
#[test]
fn rejected_appends_are_logged_once_per_partition() {
    let mut node = Node::new(SimDisk::new(1));
    let (full, buffered) = (node.add_unbuffered("orders"), node.add("payments"));
    node.append(full, batch(&["a"]));
    node.append(buffered, batch(&["a"]));
    node.settle();
    node.disk.set_free_bytes(Some(0));
    for _ in 0..5 {
        let rejected = node.append(full, batch(&["refused"]));
        node.settle();
        assert!(node.results[&rejected].is_err());
        let accepted = node.append(buffered, batch(&["taken"]));
        node.settle();
        assert!(node.results[&accepted].is_ok());
    }
    assert_eq!(node.notices.len(), 1, "{:?}", node.notices);
}

#[test]
fn records_acknowledged_before_a_full_disk_is_noticed_are_kept() {
    let mut node = Node::new(SimDisk::new(1));
    let group = node.add("orders");
    node.append(group, batch(&["first"]));
    node.settle();

    node.disk.set_free_bytes(Some(0));
    let value = "x".repeat(20_000);
    let accepted = (1..)
        .find(|_| {
            let ticket = node.append(group, batch(&[&value]));
            node.settle();
            matches!(node.results[&ticket], Err(AppendError::Write(_)))
        })
        .unwrap();
    assert!(
        (12..15).contains(&accepted),
        "the first range of this log ends at 224 KiB, and not after {accepted}"
    );

    node.disk.set_free_bytes(None);
    assert_eq!(node.values(group).len(), accepted);
    let ticket = node.append(group, batch(&["last"]));
    node.settle();
    assert_eq!(node.base(ticket), i64::try_from(accepted).unwrap());

    node.disk.crash(4);
    let mut node = Node::new(node.disk.clone());
    let group = node.add("orders");
    let values = node.values(group);
    assert_eq!(values.len(), accepted + 1);
    assert_eq!(
        (values[0].as_str(), values[accepted].as_str()),
        ("first", "last")
    );
}

/// A checkpoint releases journal blocks, so a failed one must not count as complete.
#[test]
fn checkpoint_is_repeated_after_the_manifest_had_no_space() {
    let mut node = Node::new(SimDisk::new(1));
    let group = node.add_unbuffered("orders");
    let ticket = node.append(group, batch(&["a"]));
    node.settle();
    assert_eq!(node.base(ticket), 0);
    let mut node = node.checkpointed_without_room_first();
    let group = node.add("orders");
    assert_eq!(node.values(group), ["a"]);
}

#[test]
fn partition_without_space_does_not_drop_others_from_the_checkpoint() {
    let mut node = Node::new(SimDisk::new(1));
    let written = node.add_unbuffered("orders");
    let buffered = node.add("payments");
    node.append(written, batch(&["a"]));
    node.append(buffered, batch(&["b"]));
    node.settle();
    let mut node = node.checkpointed_without_room_first();
    let (written, buffered) = (node.add("orders"), node.add("payments"));
    assert_eq!(node.values(written), ["a"]);
    assert_eq!(node.values(buffered), ["b"]);
}

/// A full journal requests a checkpoint on every event.
#[test]
fn repeated_checkpoint_failure_is_logged_once() {
    let mut node = Node::new(SimDisk::new(1));
    let group = node.add("orders");
    for (round, value) in ["a", "b"].into_iter().enumerate() {
        node.append(group, batch(&[value]));
        node.settle();
        node.disk.set_free_bytes(Some(0));
        for _ in 0..10 {
            node.shard.start_checkpoint();
            node.settle();
        }
        let notices = node.notices.iter();
        let notices = notices.filter(|notice| notice.contains("orders-0 cannot be checkpointed"));
        assert_eq!(notices.count(), round + 1, "{:?}", node.notices);
        // A successful checkpoint lets the next failure be logged again.
        node.disk.set_free_bytes(None);
        node.shard.start_checkpoint();
        node.settle();
    }
}

/// Otherwise the duplicate would be acknowledged with the next batch that gets those offsets.
#[test]
fn duplicate_is_rejected_together_with_its_original() {
    let mut node = Node::new(SimDisk::new(1));
    let group = node.add_unbuffered("orders");
    node.append(group, produced(&["a"], sequence(0)));
    node.settle();
    node.disk.set_free_bytes(Some(0));
    let first = node.append(group, produced(&["b"], sequence(1)));
    let repeated = node.append(group, produced(&["b"], sequence(1)));
    node.settle();
    node.disk.set_free_bytes(None);
    let other = node.append(group, batch(&["c"]));
    node.settle();
    for ticket in [first, repeated] {
        let rejected = &node.results[&ticket];
        assert!(
            matches!(rejected, Err(AppendError::Write(_))),
            "{rejected:?}"
        );
    }
    assert_eq!(node.base(other), 1);
    assert_eq!(node.values(group), ["a", "c"]);
}

#[test]
fn name_of_a_removed_partition_can_be_reused() {
    let mut node = Node::new(SimDisk::new(1));
    let old = node.add("orders");
    node.append(old, batch(&["old"]));
    node.settle();
    node.shard.remove(old);

    let mut recreated = spec("orders");
    recreated.topic = Uuid::from_bytes([77; 16]);
    let new = node.shard.add(recreated.clone(), NOW);
    node.settle();
    node.append(new, batch(&["new"]));
    node.settle();

    node.shard.start_checkpoint();
    node.settle();
    assert!(matches!(
        node.shard.marks(old, None),
        Err(AccessError::UnknownPartition)
    ));

    node.disk.crash(3);
    let mut node = Node::new(node.disk.clone());
    let new = node.shard.add(recreated, NOW);
    node.settle();
    assert_eq!(node.values(new), ["new"]);
    assert_eq!(node.shard.partitions().count(), 1);
}

#[test]
fn preserved_folder_survives_a_power_loss_after_the_journal_has_released_it() {
    for seed in 0..20 {
        let mut node = Node::new(SimDisk::new(seed));
        let group = node.add("orders");
        for value in ["a", "b", "c"] {
            node.append(group, batch(&[value]));
            node.settle();
        }
        node.shard.preserve(group);
        node.shard.remove(group);
        node.shard.start_checkpoint();
        node.settle();

        node.disk.crash(seed);
        let node = Node::new(node.disk.clone());
        let partition = spec("orders").topic_partition();
        let found = node.shard.remains(partition, "orders", None).scan();
        assert_eq!(found.unwrap().map(|it| it.readable.kept()), Some(3));
    }
}

#[test]
fn many_removed_logs_are_renamed_over_several_checkpoints() {
    let mut node = Node::new(SimDisk::new(1));
    let add = |number| {
        let mut spec = spec(&format!("topic{number}"));
        spec.config.write_behind_bytes = 0;
        node.shard.add(spec, NOW)
    };
    let groups = Vec::from_iter((0..520).map(add));
    node.settle();
    for &group in &groups {
        node.append(group, batch(&["a"]));
    }
    node.settle();
    node.shard.start_checkpoint();
    node.settle();

    for group in groups {
        node.shard.remove(group);
    }
    node.shard.start_checkpoint();
    for renamed in [512, 8] {
        for _ in 0..10 {
            if node.removals.is_empty() {
                node.perform_except_removals();
            }
        }
        assert_eq!(std::mem::take(&mut node.removals).len(), renamed);
    }
    assert!(!node.shard.has_pending_removals());
}

#[test]
fn a_late_removal_of_a_segment_spares_a_new_topic_of_the_same_name() {
    let (mut node, mut late) = (Node::new(SimDisk::new(1)), Vec::new());
    let mut checkpoint = |node: &mut Node| {
        node.shard.start_checkpoint();
        for _ in 0..10 {
            node.shard.flush(NOW);
            for effect in node.shard.take_effects(Vec::new()) {
                if matches!(effect, Effect::Remove(_) | Effect::RemoveLog(_)) {
                    late.push(effect);
                } else {
                    node.perform(effect);
                }
            }
        }
    };
    let old = node.add_unbuffered("orders");
    let mut ticket = node.append(old, batch(&["old"]));
    node.settle();
    ticket.part += 1;
    node.shard.delete_records(old, None, ticket).unwrap();
    checkpoint(&mut node);
    let groups = Vec::from_iter(node.shard.partitions().map(|(group, _)| group));
    node.shard.retain(&groups, NOW);
    checkpoint(&mut node);
    node.shard.remove(old);
    checkpoint(&mut node);

    let mut again = spec("orders");
    again.topic = Uuid::from_bytes([2; 16]);
    let new = node.shard.add(again.clone(), NOW);
    node.settle();
    node.append(new, batch(&["new"]));
    node.settle();
    checkpoint(&mut node);
    assert!(matches!(late[0], Effect::Remove(_)), "{late:?}");
    for effect in late {
        if let Effect::Remove(paths) = effect {
            for path in paths {
                let _gone = node.disk.remove_file(&path);
            }
        } else {
            node.perform(effect);
        }
    }

    node.disk.restart(PowerCut::KeepsUnsynced);
    let mut node = Node::new(node.disk.clone());
    let new = node.shard.add(again, NOW);
    node.settle();
    assert_eq!(node.values(new), ["new"]);
}

/// The partition's record is only in the journal, and a checkpoint releases that block.
#[test]
fn interrupted_log_removal_is_finished_at_the_next_start() {
    let mut node = Node::new(SimDisk::new(1));
    let group = node.add_unbuffered("orders");
    node.append(group, batch(&["a"]));
    node.settle();
    node.shard.remove(group);
    node.shard.start_checkpoint();
    while node.removals.is_empty() {
        node.perform_except_removals();
    }

    let names = |disk: &SimDisk| {
        let names = disk.list(Path::new("/data")).unwrap();
        let names = names.iter().map(|name| name.display().to_string());
        names.collect::<Vec<_>>()
    };
    assert_eq!(
        names(&node.disk),
        ["journal", "manifest", "orders-0-delete"]
    );

    node.disk.restart(PowerCut::KeepsUnsynced);
    let mut node = Node::new(node.disk.clone());
    node.settle();
    assert_eq!(names(&node.disk), ["journal", "manifest"]);
}

#[test]
fn untouched_new_partition_is_checkpointed() {
    let mut node = Node::new(SimDisk::new(1));
    let mut shared = spec("orders");
    // The other replica is preferred, so this one sends nothing.
    shared.voters.insert(0, (ReplicaId(2), BrokerId(2)));
    let group = node.shard.add(shared.clone(), NOW);
    node.settle();
    node.shard.start_checkpoint();
    node.settle();
    node.disk.crash(1);
    let mut node = Node::new(node.disk.clone());
    assert_eq!(node.shard.partitions().count(), 1);
    assert_eq!(node.shard.add(shared, NOW), group);
}

#[test]
fn offsets_are_found_by_position_and_by_time() {
    let mut node = Node::new(SimDisk::new(1));
    let group = node.add("orders");
    node.append(group, batch(&["a", "b", "c"]));
    node.settle();
    let mut find = |target| {
        let found = node
            .shard
            .find_offset(group, target, Isolation::Uncommitted, None)
            .unwrap();
        found.map(|found| found.offset.value())
    };
    assert_eq!(find(OffsetTarget::Earliest), Some(0));
    assert_eq!(find(OffsetTarget::Latest), Some(3));
    assert_eq!(find(OffsetTarget::Timestamp(NOW.wall)), Some(0));
    assert_eq!(
        find(OffsetTarget::Timestamp(Timestamp(NOW.wall.0 + 1))),
        None
    );
}
