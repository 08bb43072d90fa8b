//! Pinned partitions, intents, given-up nodes and the entries of tables, which 0.6.0 stored as feature
//! levels and configs. To record its directories again:
//! `THALWEG_BIN=<its binary> THALWEG_KEEP_DATA=0.6.0 cargo test -p thalweg-broker --test process old_data::records`.

use std::fs;
use std::path::Path;

use bytes::Bytes;
use tempfile::TempDir;
use thalweg_client::tables::RESOURCE_TYPE;
use thalweg_cluster::snapshot;
use thalweg_metadata::image::Intent;
use thalweg_metadata::record::{FORMAT, TableEntry};
use thalweg_metadata::{MetadataImage, MetadataRecord};
use thalweg_model::batch::StoredBatch;
use thalweg_model::{BrokerId, PartitionIndex};
use thalweg_wire::messages::DescribeConfigsRequest;
use thalweg_wire::messages::describe_configs_request::DescribeConfigsResource;

use super::snapshots::grow_metadata_log;
use super::{KEEP_ALL, stored, tar, unpack};
use crate::commands::{cli, run_ok};
use crate::harness::{Broker, eventually};
use crate::moves::create_on;
use crate::trio::TestCluster;

fn describe(broker: &Broker, topic: &str, entry: &str, value: &str) {
    let mut client = broker.connect();
    assert_eq!(client.set_config(RESOURCE_TYPE, topic, entry, value), 0);
}

/// All entries that a client sees, as `TOPIC/ENTRY=VALUE`.
fn entries(broker: &Broker) -> Vec<String> {
    let request = DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: RESOURCE_TYPE,
            ..DescribeConfigsResource::default()
        }],
        ..DescribeConfigsRequest::default()
    };
    let response = broker.connect().call(&request, 4).unwrap();
    let configs = response.results.into_iter().flat_map(|it| it.configs);
    Vec::from_iter(configs.map(|it| format!("{}={}", it.name, it.value.unwrap())))
}

/// Stops a node, and replays its metadata log from the last snapshot on. Also tells if it has one.
fn stored_image(mut broker: Broker) -> (MetadataImage, bool) {
    assert!(broker.terminate().success());
    let list = |dir: &Path| fs::read_dir(dir).unwrap().map(|it| it.unwrap().path());
    // The recovery has left the old log in `__cluster_metadata-0`.
    let log = list(&broker.data).find(|it| it.to_string_lossy().contains("__cluster_metadata-0."));
    let (folders, mut segments): (Vec<_>, Vec<_>) = list(&log.unwrap()).partition(|it| it.is_dir());
    segments.extend(folders.iter().flat_map(|it| list(it)));
    segments.retain(|it| it.extension().is_some_and(|it| it == "log"));
    segments.sort_by(|a, b| a.file_name().cmp(&b.file_name()));

    let (mut records, mut has_snapshot) = (Vec::new(), false);
    for segment in segments {
        let mut bytes = Bytes::from(fs::read(segment).unwrap());
        while let Ok(batch) = StoredBatch::split_first(&mut bytes) {
            let batch = MetadataRecord::from_batch(&batch).unwrap();
            match snapshot::content(&batch) {
                Some(content) => (records, has_snapshot) = (content.to_vec(), true),
                None => records.extend(batch),
            }
        }
    }
    let (image, _) = MetadataImage::default().apply(&records).unwrap();
    (image, has_snapshot)
}

fn take_snapshot(broker: &Broker) {
    let count = || broker.log().matches("starts with the snapshot").count();
    let before = count();
    grow_metadata_log(broker);
    assert!(eventually(|| count() > before));
}

/// Leaves the first of three nodes, which has given up the others. They stay registered, so it is
/// started without a listener for nodes from then on, and dials nobody.
fn record(release: &str) {
    let mut nodes = TestCluster::start("controller.quorum.voters", |id| format!("{id}@"));
    for topic in ["pinned", "deleted"] {
        create_on(&nodes, topic, &[1]);
        describe(nodes.node(0), topic, "definition", topic);
    }
    describe(nodes.node(0), "pinned", "state", "old");
    describe(nodes.node(0), "pinned", "inputs", "removed");
    describe(nodes.node(0), "pinned", "inputs", "");
    cli(nodes.node(0), "topic delete deleted --yes");
    cli(nodes.node(0), "cluster maintenance 3 --wait");
    nodes.lose_disks(&[1, 2]);
    cli(nodes.node(0), "cluster give-up 2 3 --yes");
    assert!(eventually(
        || nodes.any_logged("recovered the metadata quorum")
    ));
    nodes.await_topic("pinned");
    cli(nodes.node(0), "topic create deleted --partitions 1 -r 1");

    let keep = |mut broker: Broker, form: &str| {
        assert!(broker.terminate().success());
        let archive = stored(&format!("{release}-records-in-{form}"), "tar.gz");
        tar(&["--sparse", "-czf"], &archive, &broker.data);
    };
    keep(nodes.running[0].take().unwrap(), "log");
    let broker = Broker::start_with(&nodes.settings[0].0, KEEP_ALL);
    take_snapshot(&broker);
    keep(broker, "snapshot");
}

/// Checks all that [`record`] has stored, with this state of the table.
fn assert_intact(image: &MetadataImage, state: Option<&str>) {
    let is_pinned =
        |topic| image.is_pinned(image.topic_partition(topic, PartitionIndex(0)).unwrap());
    assert_eq!(["pinned", "deleted"].map(is_pinned), [true, false]);
    assert!(image.has_intent(Intent::RepairByDefault));
    assert_eq!(image.node_in_maintenance(), Some(BrokerId(3)));
    let given_up = [1, 2, 3].map(|node| image.was_given_up(BrokerId(node)));
    assert_eq!(given_up, [false, true, true]);
    let entry = |entry| image.table_entry("pinned", entry).map(|it| &**it);
    assert_eq!(entry(TableEntry::Definition), Some("pinned"));
    assert_eq!(entry(TableEntry::State), state);
    assert_eq!(entry(TableEntry::Inputs), None);

    assert_eq!(image.feature_level("thalweg.balancer.repair"), 0);
    assert!(image.configured().all(|it| !it.wire_name().contains('/')));
}

#[test]
fn a_new_topic_has_no_replicas_on_nodes_that_were_given_up() {
    let dir = TempDir::new().unwrap();
    unpack("0.6.0-records-in-log", dir.path());
    let broker = Broker::start_with(dir.path(), KEEP_ALL);
    run_ok(&broker, &["produce", "new"], b"one\n");
    assert_eq!(cli(&broker, "consume new --from-beginning"), "one\n");
}

#[test]
fn records_of_the_old_form_survive_changes_snapshots_and_restarts() {
    if let Ok(release) = std::env::var("THALWEG_KEEP_DATA") {
        return record(&release);
    }
    for form in ["log", "snapshot"] {
        let dir = TempDir::new().unwrap();
        unpack(&format!("0.6.0-records-in-{form}"), dir.path());
        let start = || Broker::start_with(dir.path(), KEEP_ALL);

        let broker = start();
        assert_eq!(
            entries(&broker),
            ["pinned/definition=pinned", "pinned/state=old"]
        );
        let (image, has_snapshot) = stored_image(broker);
        assert_eq!((image.format(), has_snapshot), (0, form == "snapshot"));
        assert_intact(&image, Some("old"));

        // A new record removes what an old one has set.
        let broker = start();
        describe(&broker, "pinned", "state", "");
        let (image, _) = stored_image(broker);
        assert_eq!(image.format(), FORMAT);
        assert_intact(&image, None);

        let broker = start();
        describe(&broker, "pinned", "state", "new");
        take_snapshot(&broker);
        broker.kill();
        let broker = start();
        assert_eq!(
            entries(&broker),
            ["pinned/definition=pinned", "pinned/state=new"]
        );
        let (image, has_snapshot) = stored_image(broker);
        assert_eq!((image.format(), has_snapshot), (FORMAT, true));
        assert_intact(&image, Some("new"));

        let broker = start();
        cli(&broker, "cluster maintenance 3 --undo");
        cli(&broker, "topic delete pinned --yes");
        assert_eq!(entries(&broker), [""; 0]);
        assert_eq!(stored_image(broker).0.node_in_maintenance(), None);
    }
}
