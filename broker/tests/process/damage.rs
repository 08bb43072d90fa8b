//! Corrupts each kind of data file: a flipped bit, truncation, emptying and removal. The broker
//! must either serve the original data or name the file in its log. It never serves wrong data and
//! never truncates a log.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::thread;

use crate::faults::{
    KAFKA_STORAGE_ERROR, numbered, restore, stop_by_kill, stop_cleanly, used_length,
};
use crate::files::files;
use crate::harness::{Broker, batch, eventually, next_port};
use crate::member::Member;
use thalweg_model::batch::ProducerStamp;
use thalweg_model::{ErrorCode, ProducerEpoch, ProducerId};
use thalweg_wire::Str;
use thalweg_wire::messages::OffsetFetchRequest;
use thalweg_wire::messages::offset_fetch_request::OffsetFetchRequestTopic;

const BATCHES: usize = 120;
const RECORDS: usize = 20;

/// The group's final committed offset.
const END_OFFSET: i64 = 2_400;

#[derive(Clone, Copy, Debug)]
enum Damage {
    /// Flips a bit at this percentage of the file's used length.
    Flip(usize),
    Half,
    Empty,
    Gone,
}

const DAMAGES: [Damage; 6] = [
    Damage::Flip(0),
    Damage::Flip(45),
    Damage::Flip(99),
    Damage::Half,
    Damage::Empty,
    Damage::Gone,
];

impl Damage {
    fn apply(self, path: &Path, bytes: &[u8]) {
        let mut bytes = bytes.to_vec();
        match self {
            Self::Flip(percent) => {
                let used = used_length(&bytes);
                if let Some(byte) = bytes.get_mut(used * percent / 100) {
                    *byte ^= 0x10;
                }
            }
            Self::Half => bytes.truncate(bytes.len() / 2),
            Self::Empty => bytes.clear(),
            Self::Gone => return fs::remove_file(path).unwrap(),
        }
        fs::write(path, bytes).unwrap();
    }
}

/// Writes a data directory with several segments, an idempotent producer and a group that has
/// consumed everything.
fn write_data_dir(stop: impl FnOnce(Broker)) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let settings = [
        "num.partitions=1",
        "log.segment.bytes=1048576",
        "offsets.topic.num.partitions=1",
        "group.initial.rebalance.delay.ms=0",
    ];
    let broker = Broker::start_with(dir.path(), &settings);
    let mut client = broker.connect();
    client.create_topic("t").unwrap();

    let id = client.init_producer_id().unwrap();
    for n in 0..BATCHES {
        let stamp = ProducerStamp {
            id: ProducerId(id),
            epoch: ProducerEpoch(0),
            base_sequence: i32::try_from(n * RECORDS).unwrap(),
        };
        let produced = client.produce("t", 0, batch(&numbered(n, RECORDS), Some(stamp)));
        assert_eq!(produced.unwrap().0, 0);
    }

    Member::new("g", "t", 1).consume(broker.port, |member| {
        member.seen.acknowledged.get(&0) == Some(&END_OFFSET)
    });
    stop(broker);
    dir
}

/// The kind of a file: its folder without the partition number, and its extension.
fn kind(dir: &Path, path: &Path) -> String {
    let inside = path.strip_prefix(dir).unwrap();
    let folder = inside.parent().unwrap().display().to_string();
    let folder = folder.trim_end_matches(|c: char| c == '-' || c.is_ascii_digit());
    let name = inside.file_name().unwrap().to_string_lossy().into_owned();
    let end = name.rsplit_once('.').map_or(&*name, |(_, end)| end);
    format!("{folder}/{end}")
}

/// Picks the first file of each kind, which is not at the end of its log, and the last.
fn sample_files(dir: &Path, all: &BTreeMap<PathBuf, Vec<u8>>) -> Vec<PathBuf> {
    let mut kinds: BTreeMap<String, Vec<&PathBuf>> = BTreeMap::new();
    for path in all.keys() {
        kinds.entry(kind(dir, path)).or_default().push(path);
    }
    let mut chosen: Vec<PathBuf> = Vec::new();
    for paths in kinds.values() {
        chosen.push(paths[0].clone());
        if let [_, .., last] = paths[..] {
            chosen.push(last.clone());
        }
    }
    chosen
}

/// Reads from several offsets. Returns whether the broker refused a read, or an error for wrong
/// data or an unexpected failure.
fn verify_reads(broker: &Broker) -> Result<bool, String> {
    let mut client = broker.connect();
    let expected: Vec<_> = (0..BATCHES).flat_map(|n| numbered(n, RECORDS)).collect();
    let mut is_refused = false;
    for from in [0, 17, 900, 1_700, 2_399] {
        let at = usize::try_from(from).unwrap();
        match client.read_from("t", 0, from) {
            Ok(records) => {
                let values: Vec<_> = records.iter().map(|(_, value)| value).collect();
                if values != expected[at..].iter().collect::<Vec<_>>() {
                    return Err(format!("{} records from {from} on", values.len()));
                }
            }
            // The partition is offline if the start has found the damage.
            Err(error)
                if error.to_string() == format!("error {KAFKA_STORAGE_ERROR}")
                    || error.to_string()
                        == format!("error {}", ErrorCode::NotLeaderOrFollower.code())
                        && eventually(|| broker.log().contains("this replica is offline")) =>
            {
                is_refused = true;
            }
            Err(error) => return Err(format!("{error} from {from} on")),
        }
    }
    Ok(is_refused)
}

/// The group's committed offset, or `None` if the coordinator does not load. The wait for it ends
/// when the log names the damaged file.
fn committed_offset(broker: &Broker, file: &str) -> Result<Option<i64>, String> {
    let request = OffsetFetchRequest {
        group_id: Str::from("g"),
        topics: Some(vec![OffsetFetchRequestTopic {
            name: Str::from("t"),
            partition_indexes: vec![0],
        }]),
        ..OffsetFetchRequest::default()
    };
    let mut found = Ok(None);
    let mut client = broker.connect();
    eventually(|| {
        found = client.call(&request, 5).map(|response| {
            (response.error_code == 0).then(|| response.topics[0].partitions[0].committed_offset)
        });
        !matches!(found, Ok(None)) || broker.log().contains(file)
    });
    found.map_err(|error| error.to_string())
}

/// Checks how a broker handles a damaged file. Returns the verdict, or an error if it is
/// unacceptable.
fn check_damage(dir: &Path, path: &Path) -> Result<&'static str, String> {
    let name = path.file_name().unwrap().to_string_lossy().into_owned();
    let before = fs::metadata(path).map_or(0, |found| found.len());

    let outcome = match Broker::start_on(dir, next_port(), &["offsets.topic.num.partitions=1"]) {
        Err(log) if log.contains("panicked") => Err(format!("a panic: {log}")),
        Err(log) if log.contains(&name) => Ok("named at the start"),
        Err(log) => Err(format!("not named: {log}")),
        Ok(broker) => match verify_reads(&broker)? {
            true if eventually(|| broker.log().contains(&name)) => Ok("named when it is read"),
            true => Err(format!("refused and not named: {}", broker.log())),
            false if broker.log().contains("panicked") => Err(broker.log()),
            false => match committed_offset(&broker, &name)? {
                Some(offset) if offset == END_OFFSET => Ok("harmless"),
                _ if eventually(|| broker.log().contains(&name)) => {
                    Ok("named when the group is loaded")
                }
                offset => Err(format!("the group is at {offset:?}: {}", broker.log())),
            },
        },
    };

    let after = fs::metadata(path).map_or(0, |found| found.len());
    if name.ends_with(".log") && after < before {
        return Err(format!("it was cut from {before} to {after}"));
    }
    outcome
}

/// Applies each damage to each kind of file after the given kind of shutdown. Returns the failures.
#[expect(
    clippy::print_stdout,
    reason = "the output of a failed test shows each verdict"
)]
fn damage_each_file(shutdown: &str, stop: fn(Broker)) -> Vec<String> {
    let mut failures = Vec::new();
    let dir = write_data_dir(stop);
    let all = files(dir.path());
    for path in sample_files(dir.path(), &all) {
        let kind = kind(dir.path(), &path);
        for damage in DAMAGES {
            if all[&path].is_empty() && !matches!(damage, Damage::Gone) {
                continue;
            }
            damage.apply(&path, &all[&path]);
            let verdict = check_damage(dir.path(), &path);
            println!("{shutdown} {kind} {damage:?}: {verdict:?}");
            if let Err(error) = verdict {
                failures.push(format!(
                    "{shutdown} {kind} {damage:?} {}: {error}",
                    path.display()
                ));
            }
            restore(dir.path(), &all);
        }
    }
    failures
}

#[test]
fn every_damaged_file_is_reported_or_harmless() {
    let failures = thread::scope(|scope| {
        let killed = scope.spawn(|| damage_each_file("killed", stop_by_kill));
        [
            damage_each_file("clean", stop_cleanly),
            killed.join().unwrap(),
        ]
        .concat()
    });
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
