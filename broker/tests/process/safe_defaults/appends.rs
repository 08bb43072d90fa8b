//! What an acknowledgement means on the paths beside a plain topic's. The table of all paths and
//! checks is in the tests of `thalweg-replica`.

use tempfile::tempdir;
use thalweg_model::batch::ProducerStamp;
use thalweg_model::{ErrorCode, ProducerEpoch, ProducerId};
use thalweg_wire::messages::ListOffsetsRequest;
use thalweg_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};

use crate::commands::{cli, run_ok};
use crate::harness::{Broker, Client, batch, eventually, fetch_request, produce_request};
use crate::trio::{COMBINED, TestCluster};

#[test]
fn a_transformed_topic_waits_for_min_insync_replicas_also_on_a_retry() {
    for chain in ["regex-filter(regex: .)", "dedup(count: 9)"] {
        let cluster = TestCluster::start_roles(&[COMBINED; 3]);
        let transforms = format!("produce.transforms={chain}");
        let create = [
            "topic",
            "create",
            "t",
            "-c",
            "min.insync.replicas=3",
            "-c",
            &transforms,
        ];
        run_ok(cluster.node(0), &create, b"");
        let id = ProducerId(cluster.node(0).connect().init_producer_id().unwrap());
        let stamp = |base_sequence| ProducerStamp {
            id,
            epoch: ProducerEpoch(0),
            base_sequence,
        };
        cluster.produce("one", stamp(0));

        let leader = cluster.await_leader();
        let frozen = cluster.node((leader + 1) % 3);
        frozen.signal("STOP");
        assert!(eventually(|| frozen.is_stopped()));
        let mut client = cluster.node(leader).connect();
        let refusals = [
            ErrorCode::NotEnoughReplicasAfterAppend,
            ErrorCode::NotEnoughReplicas,
        ];
        for attempt in 0..2 {
            let records = batch(&[b"two".to_vec()], Some(stamp(1)));
            // The frozen node may lead the partition with the state of `dedup`, for which the leader
            // then waits 10 s. The request must outlast that to get a verdict.
            let mut request = produce_request("t", 0, records);
            request.timeout_ms = 60_000;
            let response = client.call(&request, 9).unwrap();
            let code = response.responses[0].partition_responses[0].error_code;
            assert!(
                refusals.iter().any(|it| it.code() == code),
                "{chain}, {attempt}: {code}"
            );
        }

        frozen.signal("CONT");
        cluster.produce("two", stamp(1));
        assert_eq!(cluster.records(), ["one", "two"], "{chain}");
    }
}

fn committed_end(client: &mut Client, topic: &str) -> i64 {
    let request = ListOffsetsRequest {
        replica_id: -1,
        isolation_level: 1,
        topics: vec![ListOffsetsTopic {
            name: topic.into(),
            partitions: vec![ListOffsetsPartition {
                current_leader_epoch: -1,
                timestamp: -1,
                ..ListOffsetsPartition::default()
            }],
        }],
        ..ListOffsetsRequest::default()
    };
    client.call(&request, 5).unwrap().topics[0].partitions[0].offset
}

fn committed_fetch(client: &mut Client, topic: &str, from: i64) -> i64 {
    let mut request = fetch_request(topic, 0, from);
    request.isolation_level = 1;
    let response = client.call(&request, 11).unwrap();
    let partition = &response.responses[0].partitions[0];
    assert!(partition.records.as_ref().is_some_and(|it| !it.is_empty()));
    partition.last_stable_offset
}

#[test]
fn a_reader_of_committed_records_sees_what_write_caching_has_acknowledged() {
    let data = tempdir().unwrap();
    let broker = Broker::start(data.path());
    cli(&broker, "topic create t -c write.caching=true");
    cli(&broker, "topic create view -c view.source=t");
    let mut client = broker.connect();
    for offset in 0..400 {
        let records = batch(&[b"a".to_vec()], None);
        assert_eq!(client.produce("t", 0, records).unwrap(), (0, offset));
        let end = match offset % 4 {
            0 => committed_end(&mut client, "t"),
            1 => committed_fetch(&mut client, "t", offset),
            2 => committed_fetch(&mut client, "t", offset - 1),
            _ => committed_fetch(&mut client, "view", offset),
        };
        assert_eq!(end, offset + 1);
    }
}

#[test]
fn a_link_pauses_while_the_disk_is_short_of_space() {
    let [source_data, data] = [(); 2].map(|()| tempdir().unwrap());
    let source = Broker::start(source_data.path());
    cli(&source, "topic create t");
    let mut mirror = Broker::start(data.path());
    cli(
        &mirror,
        &format!("link create l --source 127.0.0.1:{}", source.port),
    );
    let copied = |mirror: &Broker| mirror.connect().read_all("t", 0).map_or(0, |it| it.len());
    run_ok(&source, &["produce", "t"], b"one\n");
    assert!(eventually(|| copied(&mirror) == 1));
    assert!(mirror.terminate().success());

    let reserve = format!("thalweg.disk.free.bytes.min={}", 1_u64 << 60);
    let mut mirror = Broker::start_with(data.path(), &[&reserve]);
    assert!(
        eventually(|| mirror.log().contains("full")),
        "{}",
        mirror.log()
    );
    run_ok(&source, &["produce", "t"], b"two\n");
    assert!(eventually(
        || cli(&mirror, "link status").contains("the disk is full")
    ));
    assert_eq!(copied(&mirror), 1);
    assert!(mirror.terminate().success());

    let mirror = Broker::start(data.path());
    assert!(eventually(|| copied(&mirror) == 2));
}
