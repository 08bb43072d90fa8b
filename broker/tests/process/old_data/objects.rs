//! Share and streams groups, delegation tokens, SmartModules and transactional records for the
//! aging tests.

use thalweg_wire::Request;
use thalweg_wire::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use thalweg_wire::messages::streams_group_heartbeat_request::{Subtopology, Topology};
use thalweg_wire::messages::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, OffsetCommitRequest,
    StreamsGroupHeartbeatRequest,
};

use super::aging::{Settings, cli, reads};
use crate::authorization::authenticate;
use crate::harness::{Broker, eventually};
use crate::module_cache;
use crate::shares::{
    ACCEPT, GROUP, ShareConsumer, coordinator_id, heartbeat, id_of, start_offsets_and_lag,
};
use crate::transactions::producer::{Producer, TXN_V2};
use crate::trio::free_port;
use crate::trio_routing::create_on;

const TOKEN_DAYS: [u64; 3] = [7, 30, 500];

/// Adds a SASL listener, without which no token is issued, and returns its port.
pub(super) fn add_sasl((_, port, settings): &mut Settings) -> u16 {
    let sasl = free_port();
    let listeners = settings
        .extract_if(.., |setting| setting.starts_with("listeners="))
        .next();
    let listeners = listeners.unwrap_or_else(|| format!("listeners=PLAINTEXT://127.0.0.1:{port}"));
    settings.push(format!("{listeners},SASL_PLAINTEXT://127.0.0.1:{sasl}"));
    settings.extend([
        "sasl.enabled.mechanisms=PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config=PlainLoginModule required user_bob=pw;",
        "delegation.token.secret.key=secret",
        "delegation.token.max.lifetime.ms=86400000000",
        "delegation.token.expiry.time.ms=86400000000",
    ].map(String::from));
    sasl
}

fn coordinator<'a>(nodes: &'a [Broker], key_type: i8, key: &str) -> &'a Broker {
    &nodes[usize::try_from(coordinator_id(&mut nodes[0].connect(), key_type, key) - 1).unwrap()]
}

fn as_bob<R: Request>(sasl: u16, request: &R) -> R::Response {
    authenticate(sasl, "bob", "pw")
        .unwrap()
        .call(request, 3)
        .unwrap()
}

pub(super) fn fill(nodes: &[Broker], sasl: u16) {
    for days in TOKEN_DAYS {
        let request = CreateDelegationTokenRequest {
            max_lifetime_ms: (days * 86_400_000).cast_signed(),
            ..Default::default()
        };
        assert_eq!(as_bob(sasl, &request).error_code, 0);
    }

    fill_transactions(nodes);
    fill_share_group(nodes);
    fill_streams_group(nodes);
    // A directory that is kept must hold its own cache.
    if std::env::var_os("THALWEG_KEEP_DATA").is_none() {
        for node in nodes {
            module_cache::share(node, &["filter.wasm.gz"]);
        }
    }

    let mut client = nodes[0].connect();
    crate::views::store_filter(&mut client);
    crate::views::create_view(&mut client, "filtered", "t", "eu");
}

fn fill_transactions(nodes: &[Broker]) {
    cli(
        &nodes[0],
        &format!("topic create ledger -r {} -c retention.ms=-1", nodes.len()),
        "",
    );
    let mut producer = Producer::new(coordinator(nodes, 1, "txn").connect(), "txn", TXN_V2);
    assert!(eventually(|| producer.init().unwrap() == 0));
    for (value, commit) in [("aborted", false), ("committed", true)] {
        assert!(eventually(|| nodes.iter().any(|node| {
            producer.set_connection(node.connect());
            producer.write("ledger", 0, value).unwrap().0 == 0
        })));
        producer.set_connection(coordinator(nodes, 1, "txn").connect());
        assert_eq!(producer.end(commit).unwrap(), 0);
    }
    // The transaction must complete today: its id expires seven days after that.
    assert!(reads(&nodes[0], "ledger --committed", "committed\n"));
    assert!(eventually(|| producer.init().unwrap() == 0));
}

/// Accepts the first and the last of three records.
fn fill_share_group(nodes: &[Broker]) {
    let mut client = nodes[0].connect();
    let topic = create_on(&mut client, "t", 1);
    assert_eq!(client.set_config(2, "t", "retention.ms", "-1"), 0);
    assert_eq!(
        client.set_config(32, GROUP, "share.auto.offset.reset", "earliest"),
        0
    );
    cli(&nodes[0], "produce t", "EU 0\nUS 1\nEU 2\n");
    let mut member = coordinator(nodes, 0, GROUP).connect();
    assert!(eventually(|| id_of(&mut member, "t") == topic));
    heartbeat(&mut member, "a", 0);
    let mut consumer = ShareConsumer::new(nodes[0].port, GROUP, "a", topic);
    for offset in [0, 2] {
        assert_eq!(consumer.fetch(30_000)[0].0, offset);
        assert_eq!(consumer.acknowledge(offset, offset, ACCEPT), (0, 0));
    }
    heartbeat(&mut member, "a", -1);
}

/// Joins, commits an offset and leaves.
fn fill_streams_group(nodes: &[Broker]) {
    let mut client = coordinator(nodes, 0, "app").connect();
    let leave = StreamsGroupHeartbeatRequest {
        group_id: "app".into(),
        member_id: "m".into(),
        member_epoch: -1,
        ..Default::default()
    };
    let subtopologies = vec![Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["forever".into()],
        ..Default::default()
    }];
    let join = StreamsGroupHeartbeatRequest {
        member_epoch: 0,
        process_id: Some("p".into()),
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology {
            epoch: 0,
            subtopologies,
        }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..leave.clone()
    };

    let joined = client.call(&join, 0).unwrap();
    assert_eq!(joined.error_code, 0, "{joined:?}");
    let commit = OffsetCommitRequest {
        group_id: "app".into(),
        member_id: "m".into(),
        generation_id_or_member_epoch: joined.member_epoch,
        topics: vec![OffsetCommitRequestTopic {
            name: "forever".into(),
            partitions: vec![OffsetCommitRequestPartition {
                committed_offset: 1,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    };
    assert_eq!(
        client.call(&commit, 9).unwrap().topics[0].partitions[0].error_code,
        0
    );
    assert_eq!(client.call(&leave, 0).unwrap().error_code, 0);
}

/// The groups that remain on a day: a streams group expires with its offsets, a share group never.
pub(super) fn groups(day: u64) -> usize {
    1 + usize::from(day < 7)
}

pub(super) fn check(nodes: &[Broker], sasl: u16, day: u64) {
    for (args, expected) in [
        ("ledger --uncommitted", "aborted\ncommitted\n"),
        ("ledger --committed", "committed\n"),
        ("filtered", "EU 0\nEU 2\n"),
    ] {
        assert!(reads(&nodes[0], args, expected), "{args} on day {day}");
    }

    let start_and_lag =
        || start_offsets_and_lag(&mut coordinator(nodes, 0, GROUP).connect(), GROUP);
    assert!(
        eventually(|| start_and_lag() == [(1, 1)]),
        "day {day}: {:?}",
        start_and_lag()
    );

    let valid = TOKEN_DAYS.iter().filter(|&&days| day < days).count();
    let all = DescribeDelegationTokenRequest { owners: None };
    assert!(
        eventually(|| as_bob(sasl, &all).tokens.len() == valid),
        "tokens on day {day}"
    );
}
