//! `thalweg import` on synthetic Apache Kafka log directories. `cargo xtask check import` uses one
//! that a real Kafka wrote.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use bytes::Bytes;
use rustix::fs::{FlockOperation, fcntl_lock};
use thalweg_model::batch::{BatchBuilder, BatchOptions, NewRecord, StoredBatch};
use thalweg_model::{LeaderEpoch, Offset, Timestamp, Uuid};
use thalweg_wire::messages::client_quota_record::EntityData;
use thalweg_wire::messages::describe_configs_request::DescribeConfigsResource;
use thalweg_wire::messages::{
    AccessControlEntryRecord, ClientQuotaRecord, ConfigRecord, DescribeConfigsRequest,
    PartitionChangeRecord, PartitionRecord, TopicRecord, UserScramCredentialRecord,
};
use thalweg_wire::{MetadataValue, Str};

use crate::commands::{cli, cli_beside_retention, run_ok};
use crate::files::files;
use crate::harness::{Broker, batch, eventually, next_port};

/// A stopped Kafka's log directory.
pub(crate) struct KafkaLogDir {
    pub(crate) dir: PathBuf,
    /// The records of its metadata log.
    records: Vec<Vec<u8>>,
}

fn id(topic: &str) -> Uuid {
    let mut id = [b'-'; 16];
    id[..topic.len()].copy_from_slice(topic.as_bytes());
    Uuid::from_bytes(id)
}

impl KafkaLogDir {
    pub(crate) fn new(dir: PathBuf) -> Self {
        fs::create_dir_all(&dir).unwrap();
        let text = "version=1\nnode.id=4\ncluster.id=dGhhbHdlZy1yZWZlcmVuYw\n";
        fs::write(dir.join("meta.properties"), text).unwrap();
        fs::write(dir.join(".kafka_cleanshutdown"), "{}").unwrap();
        Self {
            dir,
            records: Vec::new(),
        }
    }

    fn record<M: MetadataValue>(&mut self, message: &M) {
        let mut value = vec![1, u8::try_from(M::TYPE).unwrap(), 0];
        value.extend_from_slice(&message.to_bytes(0).unwrap());
        self.records.push(value);
    }

    /// A topic of one partition, whose log holds these bytes.
    pub(crate) fn topic(&mut self, name: &str, log: &[u8]) -> PathBuf {
        self.topic_on(name, log, &[4])
    }

    fn topic_on(&mut self, name: &str, log: &[u8], nodes: &[i32]) -> PathBuf {
        self.record(&TopicRecord {
            name: Str::from(name),
            topic_id: id(name),
        });
        self.record(&PartitionRecord {
            partition_id: 0,
            topic_id: id(name),
            replicas: nodes.to_vec(),
            leader: nodes[0],
            leader_epoch: 6,
            ..PartitionRecord::default()
        });
        let folder = self.dir.join(format!("{name}-0"));
        fs::create_dir_all(&folder).unwrap();
        let owner = format!("version: 0\ntopic_id: {}\n", id(name));
        fs::write(folder.join("partition.metadata"), owner).unwrap();
        fs::write(folder.join("00000000000000000000.log"), log).unwrap();
        folder
    }

    fn setting(&mut self, topic: &str, name: &str, value: &str) {
        self.record(&ConfigRecord {
            resource_type: 2,
            resource_name: Str::from(topic),
            name: Str::from(name),
            value: Some(Str::from(value)),
        });
    }

    pub(crate) fn close(&self) {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        for value in &self.records {
            builder.push(&NewRecord {
                timestamp: Timestamp(1),
                key: None,
                value: Some(value),
                headers: &[],
            });
        }
        let batch = builder.finish().unwrap();
        let batch = batch.assign(Offset::ZERO, LeaderEpoch::ZERO);
        let folder = self.dir.join("__cluster_metadata-0");
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join("00000000000000000000.log"), batch.bytes()).unwrap();
    }
}

/// Runs the import. Returns its output and whether it succeeded.
pub(crate) fn import(from: &Path, to: &Path, more: &[&str]) -> (String, bool) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_thalweg"));
    command.arg("import").arg("--log-dir").arg(from);
    let out = command.arg("--data").arg(to).args(more).output().unwrap();
    let output = [out.stdout, out.stderr].concat();
    (String::from_utf8(output).unwrap(), out.status.success())
}

pub(crate) fn records(values: &[&str]) -> Bytes {
    let values: Vec<_> = values
        .iter()
        .map(|value| value.as_bytes().to_vec())
        .collect();
    batch(&values, None)
}

/// The first batch that a fetch from this offset returns.
fn first_batch(broker: &Broker, topic: &str, from: i64) -> StoredBatch {
    let fetched = broker.connect().fetch(topic, 0, from).unwrap();
    let bytes = fetched.responses[0].partitions[0].records.clone();
    StoredBatch::split_first(&mut bytes.unwrap()).unwrap()
}

#[test]
fn imported_topics_continue_and_the_kafka_directory_is_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let (old, new) = (dir.path().join("kafka"), dir.path().join("new"));
    let mut kafka = KafkaLogDir::new(old.clone());
    let stored = records(&["a", "b"]);
    kafka.topic("orders", &stored);
    kafka.topic("empty", b"");
    kafka.setting("orders", "retention.ms", "-1");
    kafka.setting("orders", "from.tomorrow", "1");
    kafka.close();
    let before = files(&old);
    let (output, succeeded) = import(&old, &new, &[]);
    assert!(succeeded, "{output}");
    assert!(
        output.contains("setting from.tomorrow is not imported"),
        "{output}"
    );
    assert!(output.contains("--override node.id=4"), "{output}");
    assert!(before == files(&old), "nothing is changed");

    let mut broker = Broker::start_with(&new, &["node.id=4"]);
    assert_eq!(first_batch(&broker, "orders", 0).bytes(), &stored);
    let mut client = broker.connect();
    let appended = client.produce("orders", 0, records(&["c"])).unwrap();
    assert_eq!(appended, (0, 2));
    assert_eq!(client.produce("empty", 0, records(&["d"])).unwrap(), (0, 0));
    // The leader epoch must rise, so that clients that knew the old leader accept the new one.
    assert!(first_batch(&broker, "orders", 2).header().leader_epoch > 6);
    assert!(broker.terminate().success());
    let broker = Broker::start_with(&new, &["node.id=4"]);
    assert_eq!(broker.connect().read_all("orders", 0).unwrap().len(), 3);

    let (output, succeeded) = import(&old, &new, &[]);
    assert!(!succeeded && output.contains("is not empty"), "{output}");
}

#[test]
fn acls_and_quotas_are_imported_and_unsupported_ones_are_reported() {
    let dir = tempfile::tempdir().unwrap();
    let (old, new) = (dir.path().join("kafka"), dir.path().join("new"));
    let mut kafka = KafkaLogDir::new(old.clone());
    let acl = |id: u8, principal: &str, operation: i8| AccessControlEntryRecord {
        id: Uuid::from_bytes([id; 16]),
        resource_type: 2,
        resource_name: Str::from("orders"),
        pattern_type: 3,
        principal: Str::from(principal),
        host: Str::from("*"),
        operation,
        permission_type: 3,
    };
    kafka.record(&acl(1, "User:alice", 3));
    kafka.record(&acl(2, "User:bob", 99));
    kafka.record(&UserScramCredentialRecord {
        name: Str::from("carol"),
        mechanism: 7,
        iterations: 4096,
        ..UserScramCredentialRecord::default()
    });

    let quota = |kind: &str, name: Option<&str>, key: &str| ClientQuotaRecord {
        entity: vec![EntityData {
            entity_type: Str::from(kind),
            entity_name: name.map(Str::from),
        }],
        key: Str::from(key),
        value: 5.0,
        remove: false,
    };
    kafka.record(&quota("user", None, "producer_byte_rate"));
    kafka.record(&quota("ip", Some("10.0.0.1"), "connection_creation_rate"));
    kafka.record(&quota("ip", Some("gateway"), "connection_creation_rate"));
    kafka.close();
    let expected = [
        "ACLs: 1, SCRAM credentials: 0, quotas: 2",
        "ACL of User:bob for orders is not imported: a later version of Kafka created it",
        "password of user carol is not imported: Unknown SCRAM mechanism",
        "quota of ip gateway is not imported: gateway is not a valid IP",
    ];

    for more in [&["--dry-run"][..], &[]] {
        let (output, succeeded) = import(&old, &new, more);
        assert!(succeeded, "{output}");
        for expected in expected {
            assert!(output.contains(expected), "{expected}: {output}");
        }
    }

    let refusal = Broker::start_on(&new, next_port(), &["node.id=4"])
        .err()
        .unwrap();
    assert!(
        refusal.contains("authorizer.class.name=") && refusal.contains("needs.authorizer"),
        "{refusal}"
    );
    let settings = [
        "node.id=4",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
    ];
    let broker = Broker::start_with(&new, &settings);
    let acls = run_ok(&broker, &["acl", "list", "-o", "json"], b"");
    assert!(acls.contains("alice") && !acls.contains("bob"), "{acls}");

    drop(broker);
    let file = new.join("imported.properties");
    let opened = fs::read_to_string(&file)
        .unwrap()
        .replace("needs.authorizer=true", "");
    fs::write(&file, opened).unwrap();
    Broker::start_with(&new, &["node.id=4"]);
}

#[test]
fn imported_records_are_kept_until_a_retention_is_given() {
    let dir = tempfile::tempdir().unwrap();
    let (old, new) = (dir.path().join("kafka"), dir.path().join("new"));
    let mut kafka = KafkaLogDir::new(old.clone());
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(&NewRecord {
        timestamp: Timestamp(1_000),
        key: None,
        value: Some(b"old"),
        headers: &[],
    });
    let stored = builder
        .finish()
        .unwrap()
        .assign(Offset::ZERO, LeaderEpoch::ZERO);
    kafka.topic("kept", stored.bytes());
    kafka.topic("expiring", stored.bytes());
    kafka.setting("expiring", "retention.ms", "60000");
    kafka.close();
    assert!(import(&old, &new, &[]).1);

    let settings = [
        "node.id=4",
        "log.retention.check.interval.ms=50",
        "log.retention.hours=168",
    ];
    let is_empty = |broker: &Broker, topic| {
        cli_beside_retention(broker, &format!("consume {topic} --from-beginning")).is_empty()
    };
    let mut broker = Broker::start_with(&new, &settings[..2]);
    assert!(eventually(|| is_empty(&broker, "expiring")));
    assert_eq!(cli(&broker, "consume kept --from-beginning"), "old\n");
    assert!(broker.log().contains("set log.retention.hours"));
    assert!(broker.terminate().success());
    let broker = Broker::start_with(&new, &settings);
    assert!(eventually(|| is_empty(&broker, "kept")));
}

#[test]
fn an_acl_whose_omission_could_widen_access_stops_the_import() {
    // A DENY, an unknown permission, and an ALLOW that is the only ACL of its topic.
    for (topic, operation, permission_type) in
        [("orders", 99, 2), ("orders", 3, 99), ("bills", 99, 3)]
    {
        let dir = tempfile::tempdir().unwrap();
        let (old, new) = (dir.path().join("kafka"), dir.path().join("new"));
        let mut kafka = KafkaLogDir::new(old.clone());
        let allow = AccessControlEntryRecord {
            id: Uuid::from_bytes([1; 16]),
            resource_type: 2,
            resource_name: Str::from("orders"),
            pattern_type: 3,
            principal: Str::from("User:bob"),
            host: Str::from("*"),
            operation: 2,
            permission_type: 3,
        };
        kafka.record(&allow);
        kafka.record(&AccessControlEntryRecord {
            id: Uuid::from_bytes([2; 16]),
            resource_name: Str::from(topic),
            operation,
            permission_type,
            ..allow
        });
        kafka.close();
        for flags in [&[][..], &["--partial"], &["--dry-run"]] {
            let (output, succeeded) = import(&old, &new, flags);
            assert!(!succeeded && !new.exists(), "{output}");
            assert!(output.contains("could widen access"), "{output}");
            assert!(output.contains(&format!("bob for {topic}")), "{output}");
        }
    }
}

#[test]
fn topics_that_cannot_be_imported_are_reported() {
    let dir = tempfile::tempdir().unwrap();
    let (old, new) = (dir.path().join("kafka"), dir.path().join("new"));
    let mut kafka = KafkaLogDir::new(old.clone());
    kafka.topic_on("good", &records(&["a"]), &[5, 4]);
    fs::remove_dir_all(kafka.topic_on("elsewhere", b"", &[5])).unwrap();
    let mut ancient = vec![0; 80];
    (ancient[11], ancient[16]) = (68, 1);
    kafka.topic("ancient", &ancient);
    fs::remove_dir_all(kafka.topic("lost", b"")).unwrap();
    kafka.topic("tiered", b"");
    kafka.setting("tiered", "remote.storage.enable", "true");
    let mut flipped = records(&["a"]).to_vec();
    *flipped.last_mut().unwrap() ^= 1;
    kafka.topic("flipped", &flipped);
    kafka.close();
    let obstacles = [
        "ancient: partition 0 holds messages of the old format 1",
        "elsewhere: partition 0 is on other nodes only",
        "lost: partition 0 is in none of these directories",
        "tiered: its older records are in tiered storage",
    ];

    let (output, succeeded) = import(&old, &new, &[]);
    assert!(!succeeded && !new.exists(), "{output}");
    assert!(
        output.contains("4 of 6 topics cannot be imported"),
        "{output}"
    );
    for obstacle in obstacles {
        assert!(output.contains(obstacle), "{obstacle}: {output}");
    }

    let (output, succeeded) = import(&old, &new, &["--partial"]);
    assert!(succeeded, "{output}");
    assert!(output.contains("its checksum is wrong"), "{output}");
    assert!(
        output.contains("of 2 replicas, the one on node 4 is imported"),
        "{output}"
    );

    let broker = Broker::start_with(&new, &["node.id=4"]);
    assert_eq!(first_batch(&broker, "good", 0).bytes(), &records(&["a"]));
    assert!(!new.join("flipped-0").exists());
}

#[test]
fn running_kafka_and_invalid_directories_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let (old, new) = (dir.path().join("kafka"), dir.path().join("new"));
    let mut kafka = KafkaLogDir::new(old.clone());
    kafka.topic("t", b"");
    kafka.close();
    let refused = |from: &Path, to: &Path, reason: &str| {
        let (output, succeeded) = import(from, to, &[]);
        assert!(!succeeded && output.contains(reason), "{reason}: {output}");
        assert!(!new.exists());
    };

    let lock = fs::File::create(old.join(".lock")).unwrap();
    fcntl_lock(&lock, FlockOperation::NonBlockingLockExclusive).unwrap();
    refused(&old, &new, "in use by a running Kafka");
    drop(lock);
    refused(&old, &old.join("new"), "is within Kafka's own directory");
    let below = format!("try: --log-dir {}", old.display());
    refused(dir.path(), &new, &below);
    fs::write(old.join("meta.properties"), "version=0\nbroker.id=4\n").unwrap();
    refused(&old, &new, "ZooKeeper");
}

/// Imports a metadata log of these segments, each a list of offsets of `records`, with one batch
/// per record.
fn import_segments(kafka: &KafkaLogDir, segments: &[&[u8]], damaged: Option<u8>) -> (String, bool) {
    let folder = kafka.dir.join("__cluster_metadata-0");
    fs::create_dir(&folder).unwrap();
    for offsets in segments {
        let mut log = Vec::new();
        for &offset in *offsets {
            let value = kafka.records[usize::from(offset)].clone();
            log.extend(i64::from(offset).to_be_bytes());
            log.extend(&batch(&[value], None)[8..]);
            *log.last_mut().unwrap() ^= u8::from(damaged == Some(offset));
        }
        fs::write(folder.join(format!("{:020}.log", offsets[0])), log).unwrap();
    }
    let result = import(&kafka.dir, &kafka.dir.with_file_name("new"), &["--dry-run"]);
    fs::remove_dir_all(folder).unwrap();
    result
}

#[test]
fn metadata_is_never_dropped_silently() {
    let dir = tempfile::tempdir().unwrap();
    let mut kafka = KafkaLogDir::new(dir.path().join("kafka"));
    let (begin, end) = (vec![1, 23, 0, 0], vec![1, 24, 0, 0]);
    kafka.records.push(begin);
    kafka.topic("orders", b"");
    kafka.records.push(end);
    kafka.setting("orders", "retention.ms", "-1");
    let expect = |segments: &[&[u8]], damaged, (text, success): (&str, bool)| {
        let (output, succeeded) = import_segments(&kafka, segments, damaged);
        assert!(
            succeeded == success && output.contains(text),
            "{text}: {output}"
        );
    };

    // A transaction spans segments; the end is torn; the middle is damaged; segments are missing.
    expect(&[&[0, 1, 2], &[3, 4]], None, ("orders", true));
    expect(&[&[0, 1, 2, 3, 4]], Some(4), ("orders", true));
    expect(&[&[0, 1, 2, 3, 4]], Some(1), ("is damaged", false));
    expect(
        &[&[0], &[3, 4]],
        None,
        ("offsets 1 to 2 are missing", false),
    );
    expect(&[&[4]], None, ("offsets 0 to 3 are missing", false));
}

#[test]
fn a_replica_outside_the_isr_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let mut kafka = KafkaLogDir::new(dir.path().join("kafka"));
    kafka.topic_on("orders", b"", &[5, 4]);
    for (isr, is_reported) in [(vec![5], true), (vec![5, 4], false)] {
        kafka.record(&PartitionChangeRecord {
            topic_id: id("orders"),
            partition_id: 0,
            isr: Some(isr),
            ..Default::default()
        });
        kafka.close();
        let (output, _) = import(&kafka.dir, &dir.path().join("new"), &["--dry-run"]);
        assert_eq!(output.contains("not in the ISR"), is_reported, "{output}");
    }
}

#[test]
fn the_suggested_start_keeps_kafkas_static_retention() {
    let dir = tempfile::tempdir().unwrap();
    let mut kafka = KafkaLogDir::new(dir.path().join("kafka"));
    kafka.topic("orders", &records(&["a"]));
    kafka.close();
    let (new, properties) = (dir.path().join("new"), dir.path().join("server.properties"));

    let (output, _) = import(&kafka.dir, &new, &[]);
    assert!(
        output.contains("start -f server.properties --data"),
        "{output}"
    );

    let text = format!(
        "node.id=4\nlog.retention.ms=987654321000\nlog.dirs={}\n",
        kafka.dir.display()
    );
    fs::write(&properties, text).unwrap();
    let (before, port) = (files(&kafka.dir), crate::trio::free_port());
    let mut command = Broker::command(&new, port, &[]);
    command.arg("-f").arg(properties);
    let broker = Broker::await_ready(command, &new, port).unwrap();
    assert_eq!(first_batch(&broker, "orders", 0).bytes(), &records(&["a"]));

    let resources = vec![DescribeConfigsResource {
        resource_type: 2,
        resource_name: "orders".into(),
        configuration_keys: Some(vec!["retention.ms".into()]),
    }];
    let request = DescribeConfigsRequest {
        resources,
        ..Default::default()
    };
    let response = broker.connect().call(&request, 4).unwrap();
    assert_eq!(
        response.results[0].configs[0].value.as_deref(),
        Some("987654321000")
    );
    assert_eq!(files(&kafka.dir), before);
}

#[test]
fn a_relative_target_inside_kafkas_directory_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let mut kafka = KafkaLogDir::new(dir.path().into());
    kafka.topic("orders", b"");
    kafka.close();
    let output = Command::new(env!("CARGO_BIN_EXE_thalweg"))
        .args(["import", "--log-dir", ".", "--data", "new"])
        .current_dir(&dir)
        .output()
        .unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("within Kafka's own directory"));
}
