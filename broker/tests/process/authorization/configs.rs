//! Topic configs that name another resource, on every path that sets them.

use thalweg_client::tables::{FIRST_STATE, REPLACES, RESOURCE_TYPE};
use thalweg_metadata::config::topic_keys;
use thalweg_model::acl::Operation::{
    self, All, AlterConfigs, Create, Delete, Describe, Read, Write,
};
use thalweg_model::acl::ResourceType;
use thalweg_model::{ErrorCode, METRICS_TOPIC};
use thalweg_wire::messages::create_acls_request::AclCreation;
use thalweg_wire::messages::describe_configs_request::DescribeConfigsResource;
use thalweg_wire::messages::{
    AlterConfigsRequest, CreateAclsRequest, DeleteTopicsRequest, DescribeConfigsRequest,
    IncrementalAlterConfigsRequest, StreamsGroupHeartbeatRequest, alter_configs_request as legacy,
    incremental_alter_configs_request as incremental, streams_group_heartbeat_request as streams,
};

use super::{SecuredBroker, create_request, topic};
use crate::harness::{batch, eventually};
use crate::transactions::producer::{Producer, TXN_V1};

const DENIED: i16 = ErrorCode::TopicAuthorizationFailed.code();
const SOURCE: &str = "view.source";
const DEAD_LETTERS: &str = "produce.errors.deadletterqueue.topic.name";
const MASK: (&str, &str) = ("view.transforms", "mask-json(field: card)");

/// Configs that name a topic, with the required operation on that topic and an insufficient one.
const NAMING_TOPICS: [(&str, Operation, Operation); 2] =
    [(SOURCE, Read, Write), (DEAD_LETTERS, Write, Read)];

/// Configs that name SmartModules, which every principal may run.
const NAMING_MODULES: [&str; 2] = ["view.transforms", "produce.transforms"];

/// Configs that name no resource with ACLs.
const NAMING_NOTHING: &str = "
    cleanup.policy compression.gzip.level compression.lz4.level compression.type
    compression.zstd.level delete.retention.ms errors.deadletterqueue.group.enable
    file.delete.delay.ms flush.messages flush.ms follower.replication.throttled.replicas
    index.interval.bytes internal.segment.bytes leader.replication.throttled.replicas
    local.retention.bytes local.retention.ms max.compaction.lag.ms max.decompressed.message.bytes
    max.message.bytes message.timestamp.after.max.ms message.timestamp.before.max.ms
    message.timestamp.type min.cleanable.dirty.ratio min.compaction.lag.ms min.insync.replicas
    preallocate produce.errors.tolerance record.validation remote.copy.lag.bytes remote.copy.lag.ms
    remote.log.copy.disable remote.log.delete.on.disable remote.storage.enable retention.bytes
    retention.ms segment.bytes segment.index.bytes segment.jitter.ms segment.ms
    unclean.leader.election.enable confluent.key.schema.validation
    confluent.key.subject.name.strategy confluent.value.schema.validation
    confluent.value.subject.name.strategy view.errors.tolerance write.caching";

#[test]
fn every_topic_config_is_classified() {
    let mut classified: Vec<_> = NAMING_NOTHING.split_whitespace().collect();
    classified.extend(NAMING_MODULES);
    classified.extend(NAMING_TOPICS.map(|(key, ..)| key));
    for key in topic_keys().iter() {
        assert!(
            classified.contains(&key.name),
            "classify {} in {}",
            key.name,
            file!()
        );
    }
}

impl SecuredBroker {
    /// AlterConfigs by alice.
    fn replace(&self, name: &str, configs: &[(&str, &str)]) -> i16 {
        let configs = configs
            .iter()
            .map(|&(name, value)| legacy::AlterableConfig {
                name: name.into(),
                value: Some(value.into()),
            });
        let request = AlterConfigsRequest {
            resources: vec![legacy::AlterConfigsResource {
                resource_type: 2,
                resource_name: name.into(),
                configs: configs.collect(),
            }],
            validate_only: false,
        };
        self.call("alice", &request, 2).responses[0].error_code
    }

    /// IncrementalAlterConfigs by alice; without a value it deletes the config.
    fn update(&self, name: &str, key: &str, value: Option<&str>) -> i16 {
        let config = incremental::AlterableConfig {
            name: key.into(),
            config_operation: i8::from(value.is_none()),
            value: value.map(Into::into),
        };
        let request = IncrementalAlterConfigsRequest {
            resources: vec![incremental::AlterConfigsResource {
                resource_type: 2,
                resource_name: name.into(),
                configs: vec![config],
            }],
            validate_only: false,
        };
        self.call("alice", &request, 1).responses[0].error_code
    }
}

#[test]
fn config_naming_a_topic_needs_permission_even_if_it_is_missing() {
    for (key, needed, insufficient) in NAMING_TOPICS {
        let node = SecuredBroker::start(&[]);
        node.create("secret", &[]);
        node.create("old", &[]);
        let grant = |right| {
            node.grant(
                "alice",
                &[topic(All, "old"), topic(All, "new"), topic(right, "secret")],
            );
        };
        grant(insufficient);
        for other in ["secret", "absent", " secret "] {
            for validate_only in [true, false] {
                let mut request = create_request("new", &[(key, "old"), (key, other)]);
                request.validate_only = validate_only;
                let result = node.call("alice", &request, 7).topics.remove(0);
                assert_eq!(result.error_code, DENIED, "{key}={other}");
                let right = format!("{needed:?}").to_uppercase();
                let message = format!("{key} requires {right} on topic '{}'.", other.trim());
                assert_eq!(result.error_message.as_deref(), Some(&*message));
            }
            assert_eq!(node.replace("old", &[(key, other)]), DENIED);
            assert_eq!(node.update("old", key, Some(other)), DENIED);
        }
        grant(needed);
        let created = node.call("alice", &create_request("new", &[(key, "secret")]), 7);
        assert_eq!(created.topics[0].error_code, 0, "{created:?}");
    }
}

#[test]
fn a_topic_is_replaced_with_its_state_in_one_step_or_stays() {
    let node = SecuredBroker::start(&[]);
    let create = |user, configs: &[(&str, &str)]| {
        let mut response = node.call(user, &create_request("t", configs), 7);
        let result = response.topics.remove(0);
        (result.error_code, result.topic_id.to_string())
    };
    let state = || {
        let request = DescribeConfigsRequest {
            resources: vec![DescribeConfigsResource {
                resource_type: RESOURCE_TYPE,
                resource_name: "t".into(),
                configuration_keys: None,
            }],
            ..Default::default()
        };
        let mut entries = node.call("admin", &request, 4).results.remove(0).configs;
        assert_eq!(entries.len(), 1, "{entries:?}");
        entries.remove(0).value.unwrap().to_string()
    };
    let (_, first) = create("admin", &[(FIRST_STATE, "old")]);
    let replacement = [(REPLACES, &*first), (FIRST_STATE, "new")];

    for only in [Delete, Write] {
        node.grant("alice", &[topic(Create, "t"), topic(only, "t")]);
        assert_eq!(create("alice", &replacement).0, DENIED);
    }
    node.grant("alice", &[Create, Delete, Write].map(|it| topic(it, "t")));
    let invalid = [replacement[0], ("retention.ms", "soon")];
    assert_eq!(create("alice", &invalid).0, ErrorCode::InvalidConfig.code());
    let mut trial = create_request("t", &replacement);
    trial.validate_only = true;
    assert_eq!(node.call("alice", &trial, 7).topics[0].error_code, 0);
    assert_eq!(state(), "old");

    let (code, second) = create("alice", &replacement);
    assert_eq!((code, state()), (0, "new".to_owned()));
    let repeated = create("alice", &replacement).0;
    assert_eq!(repeated, ErrorCode::TopicAlreadyExists.code());

    node.create("view", &[(SOURCE, "t")]);
    let with_view = create("alice", &[(REPLACES, &second)]).0;
    assert_eq!(with_view, ErrorCode::InvalidRequest.code());
    assert_eq!(state(), "new");
}

#[test]
fn a_streams_topology_sets_configs_with_the_rights_of_its_member() {
    for (key, needed, insufficient) in NAMING_TOPICS {
        let node = SecuredBroker::start(&[]);
        node.create("secret", &[]);
        node.create("input", &[]);
        node.connect("admin")
            .create_topic("__consumer_offsets")
            .unwrap();

        let subtopology = streams::Subtopology {
            subtopology_id: "0".into(),
            source_topics: vec!["input".into()],
            state_changelog_topics: vec![streams::TopicInfo {
                name: "state".into(),
                topic_configs: vec![streams::KeyValue {
                    key: key.into(),
                    value: "secret".into(),
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let request = StreamsGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: "m".into(),
            process_id: Some("p".into()),
            rebalance_timeout_ms: 60_000,
            topology: Some(streams::Topology {
                epoch: 0,
                subtopologies: vec![subtopology],
            }),
            active_tasks: Some(Vec::new()),
            standby_tasks: Some(Vec::new()),
            warmup_tasks: Some(Vec::new()),
            ..Default::default()
        };

        let group = (Read, ResourceType::Group, "g");
        let grant = |right| {
            node.grant(
                "alice",
                &[
                    group,
                    topic(Read, "input"),
                    topic(All, "state"),
                    topic(right, "secret"),
                ],
            );
        };

        let join = || format!("{:?}", node.call("alice", &request, 0));
        let exists = || node.connect("admin").read_all("state", 0).is_ok();
        grant(insufficient);
        assert!(
            eventually(|| join().contains(&format!("{key} requires"))),
            "{}",
            join()
        );
        assert!(!exists());
        grant(needed);
        assert!(
            eventually(|| !join().contains("requires") && exists()),
            "{}",
            join()
        );
    }
}

#[test]
fn the_owner_of_a_view_reads_it_but_cannot_unmask_it() {
    let node = SecuredBroker::start(&[]);
    node.create("secret", &[]);
    node.create("view", &[(SOURCE, "secret"), MASK]);
    let record = batch(&[br#"{"card":"4111"}"#.to_vec()], None);
    assert_eq!(
        node.connect("admin").produce("secret", 0, record).unwrap(),
        (0, 0)
    );

    let shows_card = || {
        let mut records = Vec::new();
        assert!(eventually(|| {
            records = node.connect("alice").read_all("view", 0).unwrap();
            !records.is_empty()
        }));
        String::from_utf8_lossy(&records[0].1).contains("4111")
    };

    node.grant("alice", &[topic(All, "view"), topic(Describe, "secret")]);
    assert_eq!(node.update("view", MASK.0, None), DENIED);
    assert_eq!(node.update("view", MASK.0, Some("")), DENIED);
    assert_eq!(node.replace("view", &[(SOURCE, "secret")]), DENIED);
    assert_eq!(node.replace("view", &[]), DENIED);
    node.grant("alice", &[topic(Read, "view")]);
    assert!(!shows_card());
    node.grant("alice", &[topic(All, "view"), topic(Read, "secret")]);
    assert_eq!(node.update("view", MASK.0, None), 0);
    assert!(shows_card());
}

#[test]
fn dead_letters_neither_reach_nor_leak_a_forbidden_topic() {
    let node = SecuredBroker::start(&[]);
    node.create("ledger", &[]);
    node.create("orders", &[(DEAD_LETTERS, "ledger")]);
    node.grant("alice", &[topic(All, "orders")]);
    assert_eq!(
        node.update("orders", "produce.errors.tolerance", Some("all")),
        DENIED
    );
    assert_eq!(
        node.update("orders", "produce.transforms", Some(MASK.1)),
        DENIED
    );
    assert_eq!(node.update("orders", "retention.ms", Some("-1")), 0);
    assert_eq!(node.update("orders", DEAD_LETTERS, None), 0);

    node.grant(
        "alice",
        &[
            topic(AlterConfigs, "orders"),
            topic(Create, "new"),
            topic(All, "ledger"),
        ],
    );
    assert_eq!(node.update("orders", DEAD_LETTERS, Some("ledger")), DENIED);
    let created = node.call(
        "alice",
        &create_request("new", &[(DEAD_LETTERS, "ledger")]),
        7,
    );
    assert_eq!(created.topics[0].error_code, DENIED);

    node.grant("alice", &[topic(All, "orders"), topic(Write, "ledger")]);
    assert_eq!(node.replace("orders", &[(DEAD_LETTERS, "ledger")]), 0);
    assert_eq!(
        node.update("orders", "produce.errors.tolerance", Some("all")),
        0
    );
}

#[test]
fn dead_letters_are_not_written_through_a_view_to_its_source() {
    let node = SecuredBroker::start(&[]);
    node.create("ledger", &[]);
    node.create("refused", &[]);
    node.create(
        "orders",
        &[("produce.transforms", MASK.1), (DEAD_LETTERS, "refused")],
    );

    let rights = [
        topic(All, "orders"),
        topic(All, "refused"),
        topic(Read, "ledger"),
    ];
    node.grant("alice", &rights);
    let request = DeleteTopicsRequest {
        topic_names: vec!["refused".into()],
        ..Default::default()
    };
    assert_eq!(node.call("alice", &request, 5).responses[0].error_code, 0);
    let view = create_request("refused", &[(SOURCE, "ledger")]);
    assert_eq!(node.call("alice", &view, 7).topics[0].error_code, 0);

    let mut alice = node.connect("alice");
    let (code, _) = alice
        .produce("orders", 0, batch(&[b"not JSON".to_vec()], None))
        .unwrap();
    assert_eq!(alice.read_all("ledger", 0).unwrap(), []);
    assert_eq!(code, ErrorCode::KafkaStorageError.code());
}

#[test]
fn a_transaction_writes_no_marker_through_a_view_or_to_an_internal_topic() {
    let node = SecuredBroker::start(&[]);
    node.create("ledger", &[]);
    node.create("view", &[(SOURCE, "ledger")]);
    node.create(METRICS_TOPIC, &[]);
    node.create("own", &[]);

    let mut producer = Producer::new(node.connect("admin"), "id", TXN_V1);
    assert_eq!(producer.init().unwrap(), 0);
    for name in ["view", METRICS_TOPIC, "own"] {
        assert_eq!(producer.add_partitions(name, &[0]).unwrap(), 0, "{name}");
    }
    assert_eq!(producer.end(true).unwrap(), 0);
    let end = |name| {
        let fetched = node.connect("admin").fetch(name, 0, 0).unwrap();
        fetched.responses[0].partitions[0].high_watermark
    };

    assert!(eventually(|| end("own") == 1));
    // This succeeds only after all markers are written.
    assert!(eventually(
        || producer.add_partitions("own", &[0]).unwrap() == 0
    ));
    assert_eq!(["ledger", METRICS_TOPIC].map(end), [0, 0]);
}

#[test]
fn a_refused_deletion_names_no_hidden_view() {
    let node = SecuredBroker::start(&[]);
    node.create("orders", &[]);
    node.create("audit", &[(SOURCE, "orders")]);
    let request = DeleteTopicsRequest {
        topic_names: vec!["orders".into()],
        ..Default::default()
    };
    for (visible, is_named) in [("orders", false), ("audit", true)] {
        node.grant("alice", &[topic(All, "orders"), topic(Describe, visible)]);
        let result = node.call("alice", &request, 5).responses.remove(0);
        assert_eq!(result.error_code, ErrorCode::InvalidRequest.code());
        assert_eq!(result.error_message.unwrap().contains("audit"), is_named);
    }
}

#[test]
fn no_config_gives_access_to_an_internal_topic() {
    let node = SecuredBroker::start(&[]);
    node.create("own", &[]);
    let refused = |name, config| {
        let response = node.call("alice", &create_request(name, &[config]), 7);
        let code = response.topics[0].error_code;
        assert_eq!(code, ErrorCode::InvalidConfig.code(), "{name}: {config:?}");
    };
    for name in [
        "__transform_state",
        "__consumer_offsets",
        "__transaction_state",
        "__share_group_state",
        "__smartmodules",
    ] {
        node.grant("alice", &[topic(Create, "*"), topic(All, "own")]);
        refused(name, (SOURCE, "own"));
        node.create(name, &[]);
        let fetched = node.connect("alice").fetch(name, 0, 0).unwrap();
        assert_eq!(fetched.responses[0].partitions[0].error_code, DENIED);

        node.grant("alice", &[topic(All, "*")]);
        refused("new", (SOURCE, name));
        refused("new", (DEAD_LETTERS, name));
        let records = batch(&[b"x".to_vec()], None);
        let (code, _) = node.connect("alice").produce(name, 0, records).unwrap();
        assert_eq!(code, ErrorCode::InvalidTopicException.code());
    }
}

#[test]
fn a_view_serves_while_the_principal_who_set_it_may_read_its_source() {
    let node = SecuredBroker::start(&[]);
    node.create("secret", &[]);
    let record = batch(&[br#"{"card":"4111"}"#.to_vec()], None);
    assert_eq!(
        node.connect("admin")
            .produce("secret", 0, record)
            .unwrap()
            .0,
        0
    );
    node.grant("alice", &[topic(All, "view"), topic(Read, "secret")]);
    let created = node.call(
        "alice",
        &create_request("view", &[(SOURCE, "secret"), MASK]),
        7,
    );
    assert_eq!(created.topics[0].error_code, 0);
    let code = |user| {
        node.connect(user).fetch("view", 0, 0).unwrap().responses[0].partitions[0].error_code
    };
    assert_eq!(code("alice"), 0);

    // A DENY wins over every ALLOW, so the remedy begins with it.
    let deny = AclCreation {
        resource_type: ResourceType::Topic.number(),
        resource_name: "secret".into(),
        resource_pattern_type: 3,
        principal: "User:alice".into(),
        host: "*".into(),
        operation: Read.number(),
        permission_type: 2,
    };
    let creations = vec![deny];
    let denied = node.call("admin", &CreateAclsRequest { creations }, 3);
    assert_eq!(denied.results[0].error_code, 0);
    assert!(eventually(|| code("alice") == DENIED));
    let remedy = "Remove each DENY that covers it and allow READ";
    assert!(eventually(|| node.broker.log().contains(remedy)));
    node.grant("alice", &[topic(All, "view"), topic(Read, "secret")]);
    assert_eq!(code("alice"), 0);

    node.grant("alice", &[topic(All, "view")]);
    assert_eq!([code("alice"), code("admin")], [DENIED; 2]);
    let remedy = "have a principal who may read it set view.transforms again";
    assert!(eventually(|| node.broker.log().contains(remedy)));
    assert_eq!(node.update("view", MASK.0, Some(MASK.1)), DENIED);
    assert_eq!(code("alice"), DENIED);

    // Its readers need READ on the view alone.
    assert_eq!(
        node.connect("admin").set_config(2, "view", MASK.0, MASK.1),
        0
    );
    assert_eq!(node.connect("alice").read_all("view", 0).unwrap().len(), 1);
}

#[test]
fn not_even_a_super_user_reads_the_state_of_transforms() {
    let node = SecuredBroker::start(&[]);
    node.create(
        "cards",
        &[(
            "produce.transforms",
            "dedup(count: 9) | mask-json(field: card)",
        )],
    );
    let record = || batch(&[br#"{"card":"4111"}"#.to_vec()], None);
    let mut admin = node.connect("admin");
    assert!(eventually(|| admin
        .produce("cards", 0, record())
        .unwrap()
        .0
        == 0));
    let fetched = admin.fetch("__transform_state", 0, 0).unwrap();
    assert_eq!(fetched.responses[0].partitions[0].error_code, DENIED);
}
