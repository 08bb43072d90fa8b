//! A full or read-only disk: writes are refused, and nothing acknowledged is lost.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::Command;

use thalweg_wire::messages::ProduceRequest;

use super::require_root;
use crate::device::{Records, assert_kept, produce};
use crate::faults::{KAFKA_STORAGE_ERROR, numbered};
use crate::harness::{Broker, Client, batch, eventually, produce_request};
use crate::import::{KafkaLogDir, import, records};
use crate::{chains, directories};

/// A tmpfs mount, unmounted on drop.
struct SmallDisk(tempfile::TempDir);

impl SmallDisk {
    fn mount(options: &str) -> Self {
        require_root("to mount a small file system");
        let dir = tempfile::tempdir().unwrap();
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", options, "tmpfs"])
            .arg(dir.path())
            .output()
            .expect("this test needs mount; run `scripts/setup.sh test`");
        assert!(
            mounted.status.success(),
            "this test needs root with the right to mount (CAP_SYS_ADMIN): {}",
            String::from_utf8_lossy(&mounted.stderr)
        );
        Self(dir)
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    /// Leaves room for a segment, but not for another journal file. Returns the file that takes the
    /// rest.
    fn nearly_fill(&self) -> PathBuf {
        let ballast = self.path().join("ballast");
        assert!(fs::write(&ballast, vec![1; 64 << 20]).is_err());
        let filled = fs::metadata(&ballast).unwrap().len();
        let file = OpenOptions::new().write(true).open(&ballast).unwrap();
        file.set_len(filled - (1 << 20)).unwrap();
        ballast
    }

    fn remount(&self, mode: &str) {
        let options = format!("remount,{mode}");
        let mut mount = Command::new("mount");
        mount.args(["-o", &options]).arg(self.path());
        assert!(mount.status().unwrap().success());
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // The broker is declared later, so it is already dropped. If not, the lazy unmount
        // completes when it exits.
        let _unmounted = Command::new("umount").arg("-l").arg(self.path()).status();
    }
}

/// Produces until a batch is rejected, and returns the error code.
fn fill(client: &mut Client, topic: &str, acked: &mut BTreeMap<i64, Vec<u8>>) -> i16 {
    for n in 0..200 {
        let values = numbered(n, 400);
        let (code, base) = client.produce(topic, 0, batch(&values, None)).unwrap();
        if code != 0 {
            return code;
        }
        acked.extend((base..).zip(values));
    }
    panic!("80 MB fit into a disk of 64 MiB");
}

#[test]
fn full_disk_rejects_writes_until_space_is_freed() {
    let disk = SmallDisk::mount("size=64m");
    let data = disk.path().join("data");
    let ballast = disk.path().join("ballast");
    fs::write(&ballast, vec![1; 32 << 20]).unwrap();
    let broker = Broker::start_with(&data, &["num.partitions=1"]);
    let mut client = broker.connect();
    client.create_topic("full").unwrap();
    let mut acked = BTreeMap::new();
    let code = fill(&mut client, "full", &mut acked);
    assert_eq!(code, KAFKA_STORAGE_ERROR, "{}", broker.log());
    assert!(acked.len() > 4000, "{} records fit", acked.len());

    // Consumers are unaffected, and producers get an error instead of waiting.
    check(&mut broker.connect(), &acked);
    let again = client.produce("full", 0, batch(&numbered(0, 400), None));
    assert_eq!(again.unwrap().0, KAFKA_STORAGE_ERROR);
    fs::remove_file(&ballast).unwrap();

    let resumed = eventually(|| {
        let values = numbered(999, 10);
        let (code, base) = client.produce("full", 0, batch(&values, None)).unwrap();
        if code == 0 {
            acked.extend((base..).zip(values));
        }
        code == 0
    });
    assert!(resumed, "{}", broker.log());
    let (data, port) = broker.kill();
    let broker = Broker::start_on(&data, port, &[]).unwrap();
    check(&mut broker.connect(), &acked);
}

/// A write that would wait for the journal to grow is rejected up front.
#[test]
fn write_to_a_full_journal_fails_before_its_timeout() {
    let disk = SmallDisk::mount("size=64m");
    let broker = Broker::start_with(&disk.path().join("data"), &["num.partitions=1"]);
    let mut client = broker.connect();
    client.create_topic("t").unwrap();
    let ballast = disk.nearly_fill();

    let mut write = || {
        let request = ProduceRequest {
            timeout_ms: 500,
            ..produce_request("t", 0, batch(&[b"a".to_vec()], None))
        };
        let response = client.call(&request, 9).unwrap();
        response.responses[0].partition_responses[0].error_code
    };

    assert!(eventually(|| broker.log().contains("its disk is full")));
    assert_eq!(write(), KAFKA_STORAGE_ERROR, "{}", broker.log());
    fs::remove_file(&ballast).unwrap();
    assert!(eventually(|| write() == 0), "{}", broker.log());
}

#[test]
fn nearly_full_disk_rejects_transformed_records_and_dead_letters() {
    const TOPIC: i8 = 2;
    let (roomy, disk) = (tempfile::tempdir().unwrap(), SmallDisk::mount("size=64m"));
    let folders = [roomy.path().join("data"), disk.path().join("data")];
    let broker = directories::start(&[&folders[0], &folders[1]]).unwrap();
    let mut client = broker.connect();
    // A partition gets its folder with its first record.
    for topic in (0..10).map(|at| format!("t{at}")) {
        client.create_topic(&topic).unwrap();
        let first = batch(&[b"first".to_vec()], None);
        assert_eq!(client.produce(&topic, 0, first).unwrap(), (0, 0));
    }
    let placed = BTreeMap::from_iter(directories::describe_log_dirs(&mut client));
    let [on_roomy, on_small] = folders.map(|folder| Vec::from_iter(&placed[&folder]));
    let (&[source, ..], &[plain, stateless, stateful, letters, ..]) =
        (&on_roomy[..], &on_small[..])
    else {
        panic!("the topics are not spread: {on_roomy:?} and {on_small:?}");
    };
    for (topic, key, value) in [
        (stateless, "produce.transforms", "regex-filter(regex: .)"),
        (stateful, "produce.transforms", "dedup(count: 9)"),
        (source, "produce.transforms", "mask-json(field: c)"),
        (source, "produce.errors.tolerance", "all"),
        (source, "produce.errors.deadletterqueue.topic.name", letters),
    ] {
        assert_eq!(client.set_config(TOPIC, topic, key, value), 0, "{key}");
    }

    let mut write = |topic: &str, sequence: Option<i32>| {
        let values = [format!("not JSON {sequence:?}")];
        let records = chains::records(&values, sequence.map(|sequence| (7, sequence)));
        client.produce(topic, 0, records).unwrap()
    };
    let topics = [plain, stateless, stateful, source];
    for topic in topics {
        assert_eq!(write(topic, Some(0)).0, 0, "{topic}");
    }

    let ballast = disk.nearly_fill();
    assert!(eventually(|| write(plain, None).0 == KAFKA_STORAGE_ERROR));
    let codes = topics.map(|topic| write(topic, Some(1)).0);
    assert_eq!(codes, [KAFKA_STORAGE_ERROR; 4]);
    let retries = [plain, stateless, stateful].map(|topic| write(topic, Some(0)));
    assert_eq!(retries, [(0, 1); 3]);

    fs::remove_file(&ballast).unwrap();
    for topic in topics {
        assert!(eventually(|| write(topic, Some(1)).0 == 0), "{topic}");
    }
    for topic in [stateless, stateful, letters] {
        assert_eq!(client.read_all(topic, 0).unwrap().len(), 3, "{topic}");
    }
}

/// Asserts that the partition has exactly the acknowledged records.
fn check(client: &mut Client, acked: &BTreeMap<i64, Vec<u8>>) {
    let found: BTreeMap<_, _> = client.read_all("full", 0).unwrap().into_iter().collect();
    assert!(
        found == *acked,
        "{} of {} records",
        found.len(),
        acked.len()
    );
}

#[test]
fn read_only_disk_is_refused_and_left_unchanged() {
    let disk = SmallDisk::mount("size=64m");
    let data = disk.path().join("data");
    let broker = Broker::start_with(&data, &["num.partitions=1"]);
    let port = broker.port;
    let mut client = broker.connect();
    client.create_topic("t").unwrap();
    let mut acked = Records::new();
    produce(&mut client, &mut acked, 10);
    broker.kill();
    disk.remount("ro");
    let output = Broker::start_on(&data, port, &[]).err().unwrap();
    assert!(output.contains(&data.display().to_string()), "{output}");
    disk.remount("rw");
    let broker = Broker::start_on(&data, port, &[]).unwrap();
    assert_kept(&broker, &acked);
}

#[test]
fn import_reports_lack_of_space_before_copying() {
    let disk = SmallDisk::mount("size=64m");
    let dir = tempfile::tempdir().unwrap();
    let mut kafka = KafkaLogDir::new(dir.path().join("kafka"));
    kafka.topic("t", &records(&["a"]));
    kafka.close();
    let new = disk.path().join("new");
    let (output, succeeded) = import(&kafka.dir, &new, &[]);
    assert!(!succeeded && output.contains("MB free, and"), "{output}");
    assert!(!new.join("t-0").exists());
}
