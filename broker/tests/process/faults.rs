//! Corrupt bytes on disk. The broker never serves wrong data, reports the damaged file and leaves
//! it unchanged.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use thalweg_model::random::SplitMix64;

use crate::debug::is_journal_confirmed;
use crate::files::files;
use crate::harness::{Broker, batch, env_number, eventually, next_port};

pub(crate) const KAFKA_STORAGE_ERROR: i16 = 56;

/// Records of 1 KiB, different in each batch.
pub(crate) fn numbered(n: usize, records: usize) -> Vec<Vec<u8>> {
    (0..records)
        .map(|k| format!("{n}/{k} {}", "x".repeat(1000)).into_bytes())
        .collect()
}

/// The data directory of a stopped broker, with 40 records in the topic `t`.
fn write_data_dir(stop: impl FnOnce(Broker)) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start_with(dir.path(), &["num.partitions=1"]);
    let mut client = broker.connect();
    client.create_topic("t").unwrap();
    for n in 0..4 {
        let produced = client.produce("t", 0, batch(&numbered(n, 10), None));
        assert_eq!(produced.unwrap().0, 0);
    }
    stop(broker);
    dir
}

pub(crate) fn stop_cleanly(mut broker: Broker) {
    assert!(broker.terminate().success());
}

/// Kills the broker once the journal is idle, so that a later block confirms the last write.
pub(crate) fn stop_by_kill(broker: Broker) {
    let quiet = |broker: &Broker| {
        let journal = files(&broker.data.join("journal"));
        sleep(Duration::from_millis(200));
        journal == files(&broker.data.join("journal")) && is_journal_confirmed(&broker.data)
    };
    assert!(eventually(|| quiet(&broker)));
    broker.kill();
}

/// The topic's segment.
fn segment(dir: &Path) -> PathBuf {
    let named = |path: &&PathBuf| {
        let path = path.display().to_string();
        path.ends_with(".log") && path.contains("/t-")
    };
    files(dir).keys().find(named).unwrap().clone()
}

/// Finds the journal file and the position of these bytes.
fn find_in_journal(dir: &Path, bytes: &[u8]) -> (PathBuf, u64) {
    let found = files(&dir.join("journal"))
        .into_iter()
        .find_map(|(path, content)| {
            let at = content
                .windows(bytes.len())
                .position(|window| window == bytes)?;
            Some((path, u64::try_from(at).unwrap()))
        });
    found.unwrap()
}

fn flip(path: &Path, at: u64) {
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .open(path)
        .unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[byte[0] ^ 0x10], at).unwrap();
}

/// Asserts that a start fails and changes no files, and returns its log output. Journal replay may
/// append to a partition's files, but leaves their existing records untouched.
fn failed_start(dir: &Path) -> String {
    let before = files(dir);
    let output = Broker::start_on(dir, next_port(), &[])
        .err()
        .expect("it does not start on damaged data");
    let after = files(dir);
    for (path, bytes) in before {
        let has_extension = |suffix: &str| path.extension().is_some_and(|found| found == suffix);
        let in_partition = path.parent() != Some(dir) && !has_extension("journal");
        let kept = if in_partition {
            !has_extension("log") || after[&path].starts_with(&bytes)
        } else {
            after[&path] == bytes
        };
        assert!(kept, "{}: {output}", path.display());
    }
    output
}

fn assert_names(output: &str, path: &Path) {
    assert!(output.contains(&path.display().to_string()), "{output}");
}

#[test]
fn damaged_meta_properties_is_reported() {
    let dir = write_data_dir(stop_cleanly);
    let path = dir.path().join("meta.properties");
    for text in [
        "",
        "version=1\n",
        "version=1\nnode.id=1\ndirectory.id=\u{1}\n",
    ] {
        fs::write(&path, text).unwrap();
        assert_names(&failed_start(dir.path()), &path);
    }
    fs::write(&path, [0xff, 0xfe, 0]).unwrap();
    assert_names(&failed_start(dir.path()), &path);
}

#[test]
fn damaged_manifest_is_reported() {
    let dir = write_data_dir(stop_cleanly);
    let path = dir.path().join("manifest");
    for at in [0, 5, 8] {
        // Both copies of the first commit.
        let copies = [at, at + 4096];
        for at in copies {
            flip(&path, at);
        }
        let output = failed_start(dir.path());
        assert_names(&output, &path);
        assert!(output.contains("is damaged at 0"), "{output}");
        for at in copies {
            flip(&path, at);
        }
    }

    let whole = fs::read(&path).unwrap();
    fs::write(&path, "").unwrap();
    assert_names(&failed_start(dir.path()), &path);

    // With one copy damaged, the broker uses the other.
    fs::write(&path, &whole).unwrap();
    flip(&path, 5);
    let broker = Broker::start_on(dir.path(), next_port(), &[]).unwrap();
    assert_eq!(broker.connect().read_all("t", 0).unwrap().len(), 40);
}

#[test]
fn damaged_journal_is_reported() {
    let dir = write_data_dir(stop_by_kill);
    let (path, at) = find_in_journal(dir.path(), b"1/3 xxx");

    // Damage the block header. This breaks the chain of blocks, and later blocks prove that it was
    // not a torn write.
    let page = at / 4096 * 4096;
    flip(&path, page + 20);
    let output = failed_start(dir.path());
    assert_names(&output, &path);
    assert!(
        output.contains(&format!("is damaged at {page}")),
        "{output}"
    );
    flip(&path, page + 20);

    // Damage the records, and empty the segment so that no other copy exists.
    let log = segment(dir.path());
    let whole = fs::read(&log).unwrap();
    fs::write(&log, "").unwrap();
    flip(&path, at);
    assert_names(&failed_start(dir.path()), &path);
    flip(&path, at);
    fs::write(&log, whole).unwrap();

    let broker = Broker::start(dir.path());
    assert_eq!(broker.connect().read_all("t", 0).unwrap().len(), 40);
}

/// Asserts that a fetch gets a storage error, and that the broker logs the file and the position.
fn assert_refused(broker: &Broker, log: &Path, case: &str) {
    let read = broker.connect().read_all("t", 0);
    let error = read.as_ref().err().map(ToString::to_string);
    let code = format!("error {KAFKA_STORAGE_ERROR}");
    assert_eq!(error, Some(code), "{case}: {}", broker.log());
    let name = log.file_name().unwrap().to_string_lossy().into_owned();
    let named = eventually(|| broker.log().contains(&format!("{name} is damaged at ")));
    assert!(named, "{case}: {}", broker.log());
}

#[test]
fn a_flipped_bit_in_a_segment_is_never_taken_for_a_record() {
    let dir = write_data_dir(stop_cleanly);
    let log = segment(dir.path());
    let length = fs::metadata(&log).unwrap().len();
    // Flip bits in headers and in records. No checksum covers a batch's base offset (bytes 0 to 7),
    // length (8 to 11), leader epoch (12 to 15) or magic byte.
    let second = fs::read(&log).unwrap();
    let second = u64::from(u32::from_be_bytes(second[8..12].try_into().unwrap())) + 12;
    let in_header = [0, 7, 8, 11, 12, 15, 16, 20, 60];
    let positions = in_header.map(|at| second + at);

    for at in [
        &in_header[..],
        &positions,
        &[1000, length / 2 + 500, length - 1],
    ]
    .concat()
    {
        flip(&log, at);
        let broker = Broker::start(dir.path());
        assert_refused(&broker, &log, &format!("byte {at}"));
        // A retry fails too, and other topics still work.
        assert!(broker.connect().read_all("t", 0).is_err());
        broker.connect().create_topic("other").unwrap();
        drop(broker);
        flip(&log, at);
    }

    let broker = Broker::start(dir.path());
    assert_eq!(broker.connect().read_all("t", 0).unwrap().len(), 40);
}

#[test]
fn truncated_segment_is_reported() {
    let dir = write_data_dir(stop_cleanly);
    let log = segment(dir.path());
    let length = fs::metadata(&log).unwrap().len();
    let file = OpenOptions::new().write(true).open(&log).unwrap();
    file.set_len(length - 100).unwrap();
    let broker = Broker::start(dir.path());
    assert_refused(&broker, &log, "cut");
}

/// Restores a directory's files from a snapshot.
pub(crate) fn restore(dir: &Path, all: &BTreeMap<PathBuf, Vec<u8>>) {
    let found = files(dir);
    for path in found.keys().filter(|path| !all.contains_key(*path)) {
        fs::remove_file(path).unwrap();
    }
    for (path, bytes) in all {
        if found.get(path) != Some(bytes) {
            fs::write(path, bytes).unwrap();
        }
    }
}

/// The length of a file without its trailing zeros, at least 1. Most of a journal is empty.
pub(crate) fn used_length(mut bytes: &[u8]) -> usize {
    // Whole pages first: a debug build takes a second to scan a journal byte by byte.
    while let Some(rest) = bytes.strip_suffix(&[0; 4096]) {
        bytes = rest;
    }
    bytes.iter().rposition(|&byte| byte != 0).unwrap_or(0) + 1
}

/// Flips one bit. The broker must either serve the original records or report the damage.
fn assert_intact_or_reported(dir: &Path, port: u16, path: &Path, at: u64) {
    flip(path, at);
    let case = format!("{} at {at}", path.display());
    match Broker::start_on(dir, port, &[]) {
        Ok(broker) => match broker.connect().read_all("t", 0) {
            Ok(records) => {
                let values: Vec<_> = records.into_iter().map(|(_, value)| value).collect();
                let expected: Vec<_> = (0..4).flat_map(|n| numbered(n, 10)).collect();
                assert!(values == expected, "{case}: {} records", values.len());
            }
            Err(_refused) => assert!(
                eventually(|| broker.log().contains("damaged")),
                "{case}: {}",
                broker.log()
            ),
        },
        Err(output) => {
            assert!(!output.contains("panicked"), "{case}: {output}");
            assert!(
                !output.contains("is another broker running"),
                "{case}: {output}"
            );
        }
    }
}

/// `THALWEG_FLIPS` sets the number of flips (default 20), and `THALWEG_KILL_SEED` the seed.
#[test]
fn a_bit_that_flips_anywhere_is_never_served() {
    let port = next_port();
    let mut rng = SplitMix64(env_number("THALWEG_KILL_SEED", 1));
    for stop in [stop_cleanly as fn(Broker), stop_by_kill] {
        let dir = write_data_dir(stop);
        let all = files(dir.path());
        let paths: Vec<_> = all.iter().filter(|(_, bytes)| !bytes.is_empty()).collect();
        for _ in 0..env_number("THALWEG_FLIPS", 20) {
            let chosen = rng.below(u64::try_from(paths.len()).unwrap());
            let (path, bytes) = paths[usize::try_from(chosen).unwrap()];
            let used = used_length(bytes);
            let at = rng.below(u64::try_from(used).unwrap());
            assert_intact_or_reported(dir.path(), port, path, at);
            restore(dir.path(), &all);
        }
    }
}
