//! `kill -9` under load: no acknowledged record is lost, offsets and bytes are unchanged, and a
//! group resumes from its committed offsets without skipping records.
//!
//! `THALWEG_KILL_ROUNDS` sets the number of kills (default 10), and `THALWEG_KILL_SEED` the seed.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::Duration;

use crate::harness::{Broker, Client, IO_URING, env_number, eventually, eventually_within};
use crate::history::{REQUEST_TIMED_OUT, Recorder};
use crate::member::{Member, committed, resume_offsets};
use crate::metrics::{ANY_PORT, MetricsPage};
use thalweg_model::batch::ProducerStamp;
use thalweg_model::random::SplitMix64;
use thalweg_model::{ProducerEpoch, ProducerId};

const PARTITIONS: i32 = 4;
const TOPIC: &str = "killed";
const GROUP: &str = "survivors";
const MEMBERS: usize = 2;

/// How many of a partition's newest records every round verifies. This is more than several rounds
/// write.
const TAIL_RECORDS: i64 = 5_000;

/// An acknowledged record: its partition, offset and value.
type Acked = ((i32, i64), Vec<u8>);

/// Produces until the broker is killed, and reports the acknowledged records. Values never repeat.
fn produce(port: u16, producer: u64, round: u64, acked: &Sender<Acked>, recorder: &Recorder) {
    let Ok(mut client) = Client::connect(port) else {
        return;
    };
    let id = if producer.is_multiple_of(2) {
        client.init_producer_id().ok()
    } else {
        None
    };

    let mut sequences = BTreeMap::new();
    for n in 0.. {
        let partition = i32::try_from(n % u64::try_from(PARTITIONS).unwrap()).unwrap();
        let count = n % 5 + 1;
        let values: Vec<_> = (0..count)
            .map(|k| format!("{producer}/{round}/{n}/{k} {}", "x".repeat(500)).into_bytes())
            .collect();
        let base_sequence: &mut i32 = sequences.entry(partition).or_default();
        let stamp = id.map(|id| ProducerStamp {
            id: ProducerId(id),
            epoch: ProducerEpoch(0),
            base_sequence: *base_sequence,
        });
        match recorder.produce(&mut client, TOPIC, partition, &values, stamp) {
            Ok((0, base)) => {
                *base_sequence += i32::try_from(count).unwrap();
                for (offset, value) in (base..).zip(values) {
                    acked.send(((partition, offset), value)).unwrap();
                }
            }
            // The machine stalled for ten seconds.
            Ok((REQUEST_TIMED_OUT, _)) => return,
            Ok((code, _)) => panic!("error {code} while the broker ran"),
            Err(_killed) => return,
        }
    }
}

/// The expected state of the topic and the group.
#[derive(Default)]
struct Expected {
    records: BTreeMap<(i32, i64), Vec<u8>>,
    /// The highest acknowledged commit of each partition.
    committed: BTreeMap<i32, i64>,
    /// The offset up to which the group has read each partition without a gap.
    read: BTreeMap<i32, i64>,
}

/// Three producers and the group's members work until the broker is killed.
fn work_until_killed(
    broker: Broker,
    members: &mut [Member],
    round: u64,
    wait: impl FnOnce(&Broker),
    recorder: &Recorder,
) -> (PathBuf, Vec<Acked>) {
    let (sender, receiver) = channel();
    let port = broker.port;
    let data = thread::scope(|scope| {
        for producer in 0..3 {
            let sender = sender.clone();
            scope.spawn(move || produce(port, producer, round, &sender, recorder));
        }
        drop(sender);
        for member in members {
            scope.spawn(move || member.consume(port, |_| false));
        }
        wait(&broker);
        broker.kill().0
    });
    (data, receiver.iter().collect())
}

#[test]
fn nothing_acknowledged_is_lost_or_changed_by_kill_nine() {
    println!("{}", kill_under_load(&[], |_| ()));
}

/// Three in five batches exceed this.
const MOSTLY_BULK: &str = "thalweg.disk.bulk.bytes.min=1500";
const CHECKPOINTS: &str = "log.retention.check.interval.ms=150";

#[test]
fn bulk_writes_survive_kill_nine() {
    for way in IO_URING {
        let summary = kill_under_load(&[ANY_PORT, MOSTLY_BULK, CHECKPOINTS, way], |broker| {
            let page = || MetricsPage::scrape(broker);
            assert!(eventually(|| page()
                .count("thalweg_journal_bulk_bytes_total")
                > 0));
        });
        println!("{way}: {summary}");
    }
}

#[test]
fn cached_writes_survive_kill_nine() {
    let bulk = IO_URING.map(|way| vec![MOSTLY_BULK, CHECKPOINTS, way]);
    for others in [Vec::new()].into_iter().chain(bulk) {
        let settings = [&[ANY_PORT, "log.write.caching=true"], &others[..]].concat();
        let summary = kill_under_load(&settings, |broker| {
            let cached = || MetricsPage::scrape(broker).count("thalweg_write_cache_batches_total");
            assert!(eventually(|| cached() > 0));
        });
        println!("{others:?}: {summary}");
    }
}

/// In each round, the time until the kill begins when `await_load` returns. Returns a summary of
/// the run.
fn kill_under_load(settings: &[&str], await_load: fn(&Broker)) -> String {
    let rounds = env_number("THALWEG_KILL_ROUNDS", 10);
    let mut rng = SplitMix64(env_number("THALWEG_KILL_SEED", 1));
    let dir = tempfile::tempdir().unwrap();
    let partitions = format!("num.partitions={PARTITIONS}");
    let overrides = [
        &*partitions,
        "group.min.session.timeout.ms=100",
        "group.initial.rebalance.delay.ms=0",
    ];
    let overrides = [&overrides, settings].concat();
    let mut broker = Broker::start_with(dir.path(), &overrides);
    let port = broker.port;
    broker.connect().create_topic(TOPIC).unwrap();
    let recorder = Arc::new(Recorder::new());
    let mut expected = Expected::default();
    let mut members: Vec<_> = (0..MEMBERS)
        .map(|_| Member::new(GROUP, TOPIC, PARTITIONS).with_recorder(&recorder))
        .collect();

    let mut ready_ms = Vec::new();
    for round in 0..rounds {
        if round + 1 == rounds {
            stabilize(port, &mut members);
        }

        let pause = Duration::from_millis(20 + rng.below(200));
        let wait = |broker: &Broker| {
            await_load(broker);
            thread::sleep(pause);
        };
        let (data, acked) = work_until_killed(broker, &mut members, round, wait, &recorder);
        for (key, value) in acked {
            let before = expected.records.insert(key, value);
            assert!(before.is_none(), "an offset was given twice: {key:?}");
        }

        broker = Broker::start_on(&data, port, &overrides).unwrap();
        ready_ms.push(broker.ready_ms);
        check_records(&broker, &mut expected.records, round, &recorder);
        check_group(&broker, &mut members, &mut expected, round, &recorder);
    }
    let (joins, resumed) = finish(&broker, &mut members, &mut expected, &recorder);
    for partition in 0..PARTITIONS {
        recorder.drain(&mut broker.connect(), TOPIC, partition);
    }

    let operations = recorder.assert_valid();
    // On a busy machine, a round may have no acknowledged record.
    assert!(expected.records.len() > usize::try_from(rounds).unwrap());
    assert!(resumed > 0, "a group outlives the broker");
    ready_ms.sort_unstable();
    format!(
        "{rounds} kills, {} records, {operations} operations, restart {} ms in the middle, {} ms at most; {joins} joins, \
         {resumed} resumptions without a rejoin",
        expected.records.len(),
        ready_ms[ready_ms.len() / 2],
        ready_ms[ready_ms.len() - 1],
    )
}

/// Runs the members until they share the partitions evenly. On a busy machine, every round may be
/// too short for that.
fn stabilize(port: u16, members: &mut [Member]) {
    let share = usize::try_from(PARTITIONS).unwrap() / MEMBERS;
    let have_share = &[const { AtomicBool::new(false) }; MEMBERS];
    thread::scope(|scope| {
        for (member, has_share) in members.iter_mut().zip(have_share) {
            scope.spawn(move || {
                member.consume(port, |member| {
                    has_share.store(member.assigned() == share, Ordering::Relaxed);
                    have_share.iter().all(|has| has.load(Ordering::Relaxed))
                });
            });
        }
    });
}

/// Lets the group consume the rest. Returns how often members joined, and how often they resumed
/// without rejoining.
fn finish(
    broker: &Broker,
    members: &mut [Member],
    expected: &mut Expected,
    recorder: &Recorder,
) -> (u64, u64) {
    let port = broker.port;
    let committed_offsets = || committed_offsets(broker, recorder);
    let last = |partition| {
        let records = expected.records.range((partition, 0)..(partition + 1, 0));
        records.last().map_or(0, |((_, offset), _)| offset + 1)
    };

    let end: BTreeMap<i32, i64> = (0..PARTITIONS).map(|p| (p, last(p))).collect();
    let done = AtomicBool::new(false);
    let reached = thread::scope(|scope| {
        for member in &mut *members {
            let done = &done;
            scope.spawn(move || member.consume(port, |_| done.load(Ordering::Relaxed)));
        }
        let mut reached = committed_offsets();
        // Wait as long as the group makes progress. A dead member delays it twice, by a session
        // timeout and a rebalance timeout of 6 s each.
        let timeout = Duration::from_secs(30);
        while reached != end && eventually_within(timeout, || committed_offsets() != reached) {
            reached = committed_offsets();
        }
        done.store(true, Ordering::Relaxed);
        reached
    });

    assert_eq!(reached, end, "the group comes to the end");
    check_group(broker, members, expected, u64::MAX, recorder);
    for (partition, offset) in expected.records.keys() {
        assert!(expected.read[partition] > *offset, "{partition}/{offset}");
    }
    let sum = |counter: fn(&Member) -> u64| members.iter().map(counter).sum();
    (sum(|m| m.seen.joins), sum(|m| m.seen.resumed))
}

fn committed_offsets(broker: &Broker, recorder: &Recorder) -> BTreeMap<i32, i64> {
    let fetch_offsets = || committed(&mut broker.connect(), GROUP, TOPIC, PARTITIONS);
    resume_offsets(recorder.committed(GROUP, TOPIC, fetch_offsets).unwrap())
}

/// Checks that each committed offset lies between the last acknowledged and the last sent commit,
/// and that the group read the stored records without skipping any.
fn check_group(
    broker: &Broker,
    members: &mut [Member],
    expected: &mut Expected,
    round: u64,
    recorder: &Recorder,
) {
    let mut highest_sent = expected.committed.clone();
    let mut read: BTreeMap<(i32, i64), Vec<u8>> = BTreeMap::new();

    for member in members {
        for (&partition, &offset) in &member.seen.acknowledged {
            let known = expected.committed.entry(partition).or_default();
            *known = offset.max(*known);
        }
        for (&partition, &offset) in &member.seen.sent {
            let known = highest_sent.entry(partition).or_default();
            *known = offset.max(*known);
        }
        read.extend(member.seen.read.drain(..));
    }

    for ((partition, offset), value) in read {
        let stored = expected.records.get(&(partition, offset));
        assert_eq!(stored, Some(&value), "round {round}: {partition}/{offset}");
        let next = expected.read.entry(partition).or_default();
        assert!(
            offset <= *next,
            "round {round}: {next} of {partition} is skipped"
        );
        *next = (offset + 1).max(*next);
    }

    for (partition, offset) in committed_offsets(broker, recorder) {
        let acknowledged = expected.committed.get(&partition).copied().unwrap_or(0);
        let sent = highest_sent.get(&partition).copied().unwrap_or(0);
        assert!(
            (acknowledged..=sent.max(acknowledged)).contains(&offset),
            "round {round}: {partition} is at {offset}, committed were {acknowledged}, sent {sent}"
        );
        // An offset that was returned once must never go back.
        expected.committed.insert(partition, offset);
    }
}

/// Checks that every acknowledged record is still at its offset, and adds the other records found
/// to the expected ones. In long runs, most rounds verify only the newest records.
fn check_records(
    broker: &Broker,
    expected: &mut BTreeMap<(i32, i64), Vec<u8>>,
    round: u64,
    recorder: &Recorder,
) {
    let mut client = broker.connect();
    for partition in 0..PARTITIONS {
        let mut known = expected.range((partition, 0)..(partition + 1, 0));
        let end = known.next_back().map_or(0, |((_, offset), _)| offset + 1);
        let verifies_all = round < 50 || round.is_multiple_of(50);
        let from = if verifies_all {
            0
        } else {
            (end - TAIL_RECORDS).max(0)
        };

        let found = if round.is_power_of_two() {
            let reader = format!("reader/{round}");
            let mut all = recorder.read_all(&mut client, TOPIC, partition, &reader);
            all.retain(|(offset, _)| *offset >= from);
            all
        } else {
            client.read_from(TOPIC, partition, from).unwrap()
        };
        let found: BTreeMap<_, _> = found.into_iter().collect();
        assert!(
            found
                .keys()
                .copied()
                .eq(from..from + i64::try_from(found.len()).unwrap()),
            "round {round}: offsets of partition {partition} are dense"
        );
        for ((_, offset), value) in expected.range((partition, from)..(partition + 1, 0)) {
            assert_eq!(
                found.get(offset),
                Some(value),
                "round {round}: {partition}/{offset}"
            );
        }

        // A record that was served once may have been consumed, so it must not change either.
        expected.extend(
            found
                .into_iter()
                .map(|(offset, value)| ((partition, offset), value)),
        );
    }
}
