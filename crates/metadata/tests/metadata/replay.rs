//! Live state equals the replay of its log, whatever the commands were.

use bytes::Bytes;
use proptest::prelude::*;
use thalweg_metadata::config::ConfigResource;
use thalweg_metadata::controller::{
    AlterConfigs, Bootstrap, ConfigChange, ConfigOp, ConfigUpdates, CreatePartitions, CreateTopics,
    JoinCluster, MaintenanceCounts, NewTopic, Outcome, PartitionIncrease, PartitionReassignment,
    ReassignPartitions, ReassignmentCompleted, Refusal, RegisterBroker, ReplicationFactor,
    ResourceUpdate, TopicTarget,
};

use thalweg_metadata::image::FOUNDING_REPLICA;
use thalweg_metadata::record::{
    BrokerUnregistered, ClusterIdSet, ConfigSet, Endpoint, NodeLeft, PartitionLed, PartitionPlaced,
    ProducerIdsAllocated, RecordError, Replica, TopicCreated, TopicRemoved,
};
use thalweg_metadata::{MetadataImage, MetadataRecord};
use thalweg_model::{
    BrokerId, ErrorCode, LeaderEpoch, PartitionIndex, ProducerId, ReplicaId, Uuid,
};

use crate::cluster::Cluster;

#[derive(Clone, Debug)]
enum Step {
    Create {
        topic: u8,
        partitions: i32,
        retention: Option<i64>,
        validate_only: bool,
    },
    Delete {
        topic: u8,
        by_id: bool,
    },
    Grow {
        topic: u8,
        count: i32,
    },
    Alter {
        kind: i8,
        name: u8,
        op: i8,
        key: usize,
        value: String,
    },
    Replace {
        topic: u8,
        values: Vec<(usize, String)>,
    },
    Lead {
        topic: u8,
        partition: i32,
        leader: i32,
        epoch: i32,
    },
    Register {
        id: i32,
    },
    ProducerIds,
    Join {
        node: i32,
    },
    Leave {
        node: i32,
    },
    Reassign {
        topic: u8,
        brokers: Option<Vec<i32>>,
    },
    Complete {
        number: u32,
    },
}

const KEYS: &[&str] = &[
    "retention.ms",
    "cleanup.policy",
    "log.retention.ms",
    "segment.ms",
    "x",
];

fn name(topic: u8) -> String {
    format!("t{topic}")
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let value = || {
        prop_oneof![
            Just("compact".to_owned()),
            (0_i64..9).prop_map(|n| n.to_string())
        ]
    };

    let step = prop_oneof![
        (
            0_u8..4,
            -1_i32..4,
            proptest::option::of(-2_i64..9),
            any::<bool>()
        )
            .prop_map(
                |(topic, partitions, retention, validate_only)| Step::Create {
                    topic,
                    partitions,
                    retention,
                    validate_only
                }
            ),
        (0_u8..4, any::<bool>()).prop_map(|(topic, by_id)| Step::Delete { topic, by_id }),
        (0_u8..4, 0_i32..6).prop_map(|(topic, count)| Step::Grow { topic, count }),
        (
            prop_oneof![Just(2_i8), Just(4), Just(32)],
            0_u8..4,
            0_i8..5,
            0..KEYS.len(),
            value()
        )
            .prop_map(|(kind, name, op, key, value)| Step::Alter {
                kind,
                name,
                op,
                key,
                value
            }),
        (
            0_u8..4,
            proptest::collection::vec((0..KEYS.len(), value()), 0..3)
        )
            .prop_map(|(topic, values)| Step::Replace { topic, values }),
        (0_u8..4, 0_i32..4, -1_i32..4, 0_i32..5).prop_map(|(topic, partition, leader, epoch)| {
            Step::Lead {
                topic,
                partition,
                leader,
                epoch,
            }
        }),
        (1_i32..4).prop_map(|id| Step::Register { id }),
        Just(Step::ProducerIds),
        (1_i32..7).prop_map(|node| Step::Join { node }),
        (1_i32..7).prop_map(|node| Step::Leave { node }),
        (
            0_u8..4,
            proptest::option::of(proptest::collection::vec(1_i32..4, 1..4))
        )
            .prop_map(|(topic, brokers)| Step::Reassign { topic, brokers }),
        (0_u32..3).prop_map(|number| Step::Complete { number }),
    ];
    proptest::collection::vec(step, 1..40)
}

fn apply_step(cluster: &mut Cluster, step: &Step) {
    match step {
        Step::Create { .. } | Step::Delete { .. } | Step::Grow { .. } => {
            apply_topic_step(cluster, step);
        }
        Step::Alter {
            kind,
            name: n,
            op,
            key,
            value,
        } => {
            let change = ConfigChange {
                key: KEYS[*key].to_owned(),
                op: ConfigOp::from_wire(*op),
                value: Some(value.clone()),
            };
            let name = if *kind == 4 { "1".to_owned() } else { name(*n) };
            alter(
                cluster,
                *kind,
                name,
                ConfigUpdates::Incremental(vec![change]),
            );
        }
        Step::Replace { topic, values } => {
            let values = values
                .iter()
                .map(|(key, value)| (KEYS[*key].to_owned(), Some(value.clone())));
            alter(
                cluster,
                2,
                name(*topic),
                ConfigUpdates::ReplaceAll(values.collect()),
            );
        }
        Step::Lead {
            topic,
            partition,
            leader,
            epoch,
        } => {
            let id = cluster
                .image
                .topic(&name(*topic))
                .map_or(Uuid::NIL, |topic| topic.id);
            let report = PartitionLed {
                topic: id,
                partition: PartitionIndex(*partition),
                leader: (*leader >= 0).then_some(BrokerId(*leader)),
                epoch: LeaderEpoch::from_wire(*epoch).unwrap(),
                in_sync: vec![BrokerId(1)],
            };
            let known = cluster.image.topic_by_id(id);
            let exists = known.is_some_and(|it| it.partition(report.partition).is_some());
            let records = Vec::from_iter(exists.then_some(MetadataRecord::PartitionLed(report)));
            cluster.run(|_, _| Outcome { records, reply: () });
        }
        Step::Register { id } => cluster.register(*id, None),
        Step::ProducerIds => {
            cluster.run(|controller, _| controller.allocate_producer_ids(BrokerId(1)).unwrap());
        }
        Step::Reassign { topic, brokers } => {
            let _refused = reassign(cluster, &name(*topic), brokers.as_deref());
        }
        Step::Complete { number } => {
            complete_reassignments(cluster, *number);
        }
        Step::Join { node } => {
            join(cluster, *node);
        }
        Step::Leave { node } => {
            let left = MetadataRecord::NodeLeft(NodeLeft {
                node: BrokerId(*node),
            });
            cluster.run(|_, _| Outcome {
                records: vec![left],
                reply: (),
            });
        }
    }
}

/// Joins a node and returns its metadata log replica.
fn join(cluster: &mut Cluster, node: i32) -> ReplicaId {
    let command = JoinCluster {
        node: BrokerId(node),
        directory: Uuid::from_random([7; 16]),
        address: "a:1".into(),
    };
    let (_, replica) = cluster.run(|controller, _| controller.join(&command));
    cluster.run(|controller, _| controller.choose_voters());
    replica
}

fn reassign(cluster: &mut Cluster, topic: &str, brokers: Option<&[i32]>) -> Result<(), Refusal> {
    let brokers = brokers.map(|ids| ids.iter().copied().map(BrokerId).collect());
    let command = ReassignPartitions {
        moves: vec![PartitionReassignment {
            topic: topic.to_owned(),
            partition: 0,
            brokers,
        }],
        may_change_factor: true,
    };
    let (_, mut replies) = cluster.run(|controller, _| controller.reassign_partitions(&command));
    replies.remove(0)
}

/// Reports reassignment `number` as complete for every reassigning partition.
fn complete_reassignments(cluster: &mut Cluster, number: u32) -> usize {
    let reassigning = cluster.image.reassigning().iter();
    let reports: Vec<_> = reassigning
        .map(|&partition| ReassignmentCompleted { partition, number })
        .collect();
    let (records, ()) = cluster.run(|controller, _| controller.complete_reassignments(&reports));
    records
}

#[test]
fn reassignments_complete_or_cancel_and_never_reuse_replica_ids() {
    let mut cluster = Cluster::new();
    for id in 1..5 {
        cluster.register(id, None);
    }
    cluster.run(|controller, new_id| {
        let topic = NewTopic {
            replication: ReplicationFactor::Exactly(1),
            ..controller.automatic_topic("t0")
        };
        let command = CreateTopics {
            topics: vec![topic],
            validate_only: false,
        };
        controller.create_topics(&command, new_id)
    });
    let replicas = |cluster: &Cluster| {
        let partition = &cluster.image.topic("t0").unwrap().partitions[0];
        let pairs = partition
            .replicas
            .iter()
            .map(|entry| (entry.id.0, entry.broker.0));
        pairs.collect::<Vec<_>>()
    };
    let original = replicas(&cluster)[0].1;
    let others: Vec<_> = (1..5).filter(|&id| id != original).collect();
    let targets = &others[..];

    assert_eq!(
        reassign(&mut cluster, "t0", None).unwrap_err().code,
        ErrorCode::NoReassignmentInProgress
    );

    reassign(&mut cluster, "t0", Some(targets)).unwrap();
    let reassigning = [
        (2, targets[0]),
        (3, targets[1]),
        (4, targets[2]),
        (1, original),
    ];
    assert_eq!(replicas(&cluster), reassigning, "the old replica remains");
    assert_eq!(cluster.image.reassigning().len(), 1);
    reassign(&mut cluster, "t0", None).unwrap();
    assert_eq!(
        complete_reassignments(&mut cluster, 1),
        0,
        "the report is for the previous reassignment"
    );
    assert_eq!(complete_reassignments(&mut cluster, 2), 1);
    assert_eq!(replicas(&cluster), [(1, original)]);
    assert!(cluster.image.reassigning().is_empty());

    reassign(&mut cluster, "t0", Some(&targets[..1])).unwrap();
    complete_reassignments(&mut cluster, 3);
    assert_eq!(replicas(&cluster), [(5, targets[0])]);

    reassign(&mut cluster, "t0", Some(&[original])).unwrap();
    complete_reassignments(&mut cluster, 4);
    assert_eq!(
        replicas(&cluster),
        [(6, original)],
        "the old id is not reused"
    );
    let partition = &cluster.image.topic("t0").unwrap().partitions[0];
    assert_eq!(partition.initial_voters()[0].id, ReplicaId(1));
}

#[test]
fn maintenance_replaces_lost_replicas_and_expands_topics() {
    let mut cluster = Cluster::new();
    cluster.register(1, None);
    cluster.run(|controller, new_id| {
        let topics = ["__consumer_offsets", "__transaction_state", "t"];
        let command = CreateTopics {
            topics: topics.map(|name| controller.automatic_topic(name)).into(),
            validate_only: false,
        };
        controller.create_topics(&command, new_id)
    });
    let maintain = |cluster: &mut Cluster, live: &[i32]| {
        let live = live.iter().copied().map(BrokerId).collect();
        cluster
            .run(|controller, _| controller.maintain_replicas(&live))
            .1
    };

    cluster.register(2, None);
    cluster.register(3, None);
    assert_eq!(
        maintain(&mut cluster, &[1, 2]).raised,
        0,
        "node 3 cannot be reached"
    );
    assert_eq!(maintain(&mut cluster, &[1, 2, 3]).raised, 101);
    assert_eq!(
        maintain(&mut cluster, &[1, 2, 3]),
        MaintenanceCounts::default()
    );
    complete_reassignments(&mut cluster, 1);
    for topic in cluster.image.topics() {
        assert!(
            topic
                .partitions
                .iter()
                .all(|entry| entry.replicas.len() == 3)
        );
    }
    let minimum = ConfigResource::Topic("__transaction_state".into());
    let minimum = cluster.image.configs(&minimum).get("min.insync.replicas");
    assert_eq!(minimum.map(|value| &**value), Some("2"));

    let known = cluster.image.broker(BrokerId(2)).unwrap();
    let lost = RegisterBroker {
        id: known.id,
        incarnation: known.incarnation,
        endpoints: Vec::new(),
        rack: None,
        directories: vec![Uuid::from_random([101; 16])],
    };
    cluster.run(|controller, _| controller.register_broker(lost));
    assert_eq!(maintain(&mut cluster, &[1, 2, 3]).replaced, 101);
    complete_reassignments(&mut cluster, 2);
    let topic = cluster.image.topic("__consumer_offsets").unwrap();
    let replicas = topic.partitions[0].replicas.iter();
    let renewed: Vec<_> = replicas.filter(|entry| entry.id == ReplicaId(4)).collect();
    assert_eq!(
        renewed[0].broker,
        BrokerId(2),
        "only its replica is a new one"
    );
}

#[test]
fn voter_count_is_odd_and_rejoining_nodes_get_new_ids() {
    let mut cluster = Cluster::new();
    cluster.register(1, None);
    let single_node_records = cluster.log.len();
    assert_eq!(cluster.image.quorum().founder(), Some(BrokerId(1)));
    let mut replicas = vec![FOUNDING_REPLICA];
    for (node, voters) in [
        (2, vec![1]),
        (3, vec![1, 2, 3]),
        (4, vec![1, 2, 3]),
        (5, vec![1, 2, 3, 4, 5]),
        (6, vec![1, 2, 3, 4, 5]),
        (3, vec![1, 2, 3, 4, 5]),
        (3, vec![1, 2, 3, 4, 5]),
    ] {
        let replica = join(&mut cluster, node);
        assert!(!replicas.contains(&replica), "{replica} a second time");
        replicas.push(replica);
        let expected: Vec<_> = voters.into_iter().map(BrokerId).collect();
        assert_eq!(cluster.image.quorum().voters(), expected);
    }

    let voting: Vec<_> = cluster.image.quorum().voting_replicas().collect();
    assert!(
        voting.contains(replicas.last().unwrap()),
        "the newest of node 3"
    );
    // An older release reads all that was written while the first node was alone.
    let is_new = |record: &MetadataRecord| {
        matches!(
            record,
            MetadataRecord::ClusterFounded(_)
                | MetadataRecord::NodeJoined(_)
                | MetadataRecord::VotersChosen(_)
        )
    };
    assert!(!cluster.log[..single_node_records].iter().any(is_new));
}

#[test]
fn no_rack_has_a_majority_of_the_voters_if_there_are_three() {
    // Each letter is the rack of the next node that joins, and a dash is a node without one.
    for (racks, expected) in [
        ("aaaabbbbcccc", &[1, 2, 5, 6, 9][..]),
        ("abcabcabc", &[1, 2, 3, 4, 5]),
        ("aabc", &[1, 3, 4]),
        ("aaaabc", &[1, 5, 6]),
        ("aaaabcd", &[1, 2, 5, 6, 7]),
        ("aaaabb", &[1, 2, 3, 4, 5]),
        ("-aaaabc", &[1, 2, 3, 4, 5]),
    ] {
        let mut cluster = Cluster::new();
        for (node, rack) in (1..).zip(racks.chars()) {
            if node > 1 {
                join(&mut cluster, node);
            }
            cluster.register(node, (rack != '-').then(|| rack.to_string()).as_deref());
            cluster.run(|controller, _| controller.choose_voters());
        }
        let voters = cluster.image.quorum().voters().iter();
        assert_eq!(Vec::from_iter(voters.map(|it| it.0)), expected, "{racks}");
        let (changes, ()) = cluster.run(|controller, _| controller.choose_voters());
        assert_eq!(changes, 0, "{racks}");
    }
}

fn apply_topic_step(cluster: &mut Cluster, step: &Step) {
    match step {
        Step::Create {
            topic,
            partitions,
            retention,
            validate_only,
        } => {
            let configs = retention.map(|ms| ("retention.ms".to_owned(), Some(ms.to_string())));
            let topic = NewTopic {
                name: name(*topic),
                partitions: Some(*partitions),
                replication: ReplicationFactor::Default,
                assignments: Vec::new(),
                configs: configs.into_iter().collect(),
            };
            let command = CreateTopics {
                topics: vec![topic],
                validate_only: *validate_only,
            };
            cluster.run(|controller, new_id| controller.create_topics(&command, new_id));
        }
        Step::Delete { topic, by_id } => {
            let id = cluster.image.topic(&name(*topic)).map(|topic| topic.id);
            let target = if *by_id {
                TopicTarget { name: None, id }
            } else {
                TopicTarget {
                    name: Some(name(*topic)),
                    id: None,
                }
            };
            cluster.run(|controller, _| controller.delete_topics(&[target]));
        }
        Step::Grow { topic, count } => {
            let more = PartitionIncrease {
                topic: name(*topic),
                count: *count,
                assignments: None,
            };
            let command = CreatePartitions {
                topics: vec![more],
                validate_only: false,
            };
            cluster.run(|controller, _| controller.create_partitions(&command));
        }
        Step::Alter { .. }
        | Step::Replace { .. }
        | Step::Lead { .. }
        | Step::Register { .. }
        | Step::ProducerIds
        | Step::Join { .. }
        | Step::Leave { .. }
        | Step::Reassign { .. }
        | Step::Complete { .. } => unreachable!("not about topics"),
    }
}

fn alter(cluster: &mut Cluster, kind: i8, name: String, updates: ConfigUpdates) {
    let resources = vec![ResourceUpdate {
        kind,
        name,
        updates,
    }];
    let command = AlterConfigs {
        resources,
        validate_only: false,
    };
    cluster.run(|controller, _| controller.alter_configs(&command, &[].into()));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_live_image_is_the_fold_of_its_log(steps in steps()) {
        let mut cluster = Cluster::new();
        cluster.register(1, None);
        let command = Bootstrap {
            cluster_id: "c".to_owned(),
            features: vec![("eligible.leader.replicas.version".to_owned(), 1)],
        };
        cluster.run(|controller, _| controller.bootstrap(&command));
        for step in &steps {
            apply_step(&mut cluster, step);
        }
        // From bytes, all at once; the live image took the same records command by command.
        let decoded: Vec<MetadataRecord> = cluster
            .log
            .iter()
            .map(|record| MetadataRecord::decode(&record.encode().unwrap()).unwrap())
            .collect();
        prop_assert_eq!(&decoded, &cluster.log);
        let (folded, _) = MetadataImage::default().apply(&decoded).unwrap();
        prop_assert_eq!(&folded, &cluster.image);
        // From a snapshot.
        let (restored, _) = MetadataImage::default().apply(&cluster.image.to_records()).unwrap();
        prop_assert_eq!(&restored, &cluster.image);
        // Both look-ups agree.
        for topic in cluster.image.topics() {
            prop_assert_eq!(cluster.image.topic_by_id(topic.id), Some(topic));
        }
    }

    #[test]
    fn any_bytes_are_a_record_or_an_error(bytes in proptest::collection::vec(any::<u8>(), 0..80)) {
        if let Ok(record) = MetadataRecord::decode(&Bytes::from(bytes)) {
            let again = MetadataRecord::decode(&record.encode().unwrap());
            prop_assert_eq!(again.as_ref(), Ok(&record));
        }
    }
}

fn created(name: &str, id: u8) -> MetadataRecord {
    MetadataRecord::TopicCreated(TopicCreated {
        name: name.into(),
        id: Uuid::from_random([id; 16]),
    })
}

fn placed(id: u8, partition: i32) -> MetadataRecord {
    MetadataRecord::PartitionPlaced(PartitionPlaced {
        topic: Uuid::from_random([id; 16]),
        partition: PartitionIndex(partition),
        replicas: vec![Replica {
            id: ReplicaId(u64::MAX),
            broker: BrokerId(1),
            directory: Uuid::NIL,
        }],
    })
}

#[test]
fn delta_reports_its_changes() {
    let (image, changes) = MetadataImage::default()
        .apply(&[created("a", 1), placed(1, 0), created("b", 2)])
        .unwrap();
    assert_eq!(changes.topics_created.len(), 2);
    let setting = |topic: &str| {
        MetadataRecord::ConfigSet(ConfigSet {
            resource: ConfigResource::Topic(topic.into()),
            key: "retention.ms".into(),
            value: "5".into(),
        })
    };
    let removed = MetadataRecord::TopicRemoved(TopicRemoved {
        id: Uuid::from_random([2; 16]),
    });

    let (next, changes) = image
        .apply(&[
            placed(1, 1),
            setting("a"),
            setting("b"),
            removed,
            created("b", 3),
        ])
        .unwrap();

    assert_eq!(changes.topics_changed[0].partitions.len(), 2);
    assert_eq!(changes.topics_removed[0].id, Uuid::from_random([2; 16]));
    assert_eq!(changes.topics_created[0].id, Uuid::from_random([3; 16]));
    // The settings of the topic that is gone do not pass to the one that took its name.
    assert!(next.configs(&ConfigResource::Topic("b".into())).is_empty());
    assert_eq!(next.configs(&ConfigResource::Topic("a".into())).len(), 1);
    assert_eq!(
        image.topic("a").unwrap().partitions.len(),
        1,
        "an image never changes"
    );
}

#[test]
fn records_that_contradict_the_image_are_refused() {
    let (image, _) = MetadataImage::default().apply(&[created("a", 1)]).unwrap();
    let unregistered = MetadataRecord::BrokerUnregistered(BrokerUnregistered { id: BrokerId(7) });
    let ids = |next| {
        MetadataRecord::ProducerIdsAllocated(ProducerIdsAllocated {
            broker: BrokerId(1),
            next: ProducerId(next),
        })
    };

    for (records, message) in [
        (
            vec![created("a", 2)],
            "metadata log: topic a is created a second time",
        ),
        (
            vec![created("b", 1)],
            "metadata log: topic b is created a second time",
        ),
        (
            vec![placed(1, 1)],
            "metadata log: partition 1 of topic a is placed after 0 partitions",
        ),
        (
            vec![placed(9, 0)],
            "metadata log: no topic has the id CQkJCQkJSQmJCQkJCQkJCQ",
        ),
        (
            vec![unregistered],
            "metadata log: broker 7 is not registered",
        ),
        (
            vec![ids(5), ids(4)],
            "metadata log: producer ids go back from 5 to 4",
        ),
    ] {
        assert_eq!(image.apply(&records).unwrap_err().to_string(), message);
    }
}

#[test]
fn a_later_release_may_add_fields_but_not_kinds() {
    let record = MetadataRecord::ClusterIdSet(ClusterIdSet { id: "c".into() });
    let mut bytes = record.encode().unwrap().to_vec();
    assert_eq!(bytes, [1, 0, 2, b'c', 0]);
    bytes[4] = 1;
    bytes.extend([0, 3, 7, 7, 7]);
    assert_eq!(MetadataRecord::decode(&bytes.into()), Ok(record));
    let unknown = MetadataRecord::decode(&Bytes::from_static(&[99, 0]));
    assert_eq!(unknown, Err(RecordError::UnknownKind(99)));
    let later = MetadataRecord::decode(&Bytes::from_static(&[1, 1, 2, b'c', 0])).unwrap_err();
    assert_eq!(
        later,
        RecordError::UnknownVersion {
            kind: 1,
            version: 1
        }
    );
    let trailing = MetadataRecord::decode(&Bytes::from_static(&[1, 0, 2, b'c', 0, 0]));
    assert_eq!(trailing, Err(RecordError::Trailing(1)));
    let large = MetadataRecord::decode(&Bytes::from(vec![0; 200_000]));
    assert_eq!(large, Err(RecordError::TooLarge(200_000)));
}

#[test]
fn endpoints_and_racks_survive_the_log() {
    let mut cluster = Cluster::new();
    cluster.register(1, Some("r"));
    let MetadataRecord::BrokerRegistered(mut broker) = cluster.log[0].clone() else {
        panic!("a registration is one record");
    };
    broker.endpoints.push(Endpoint {
        listener: "PLAINTEXT".into(),
        host: "localhost".into(),
        port: 65535,
        security_protocol: 0,
    });
    let record = MetadataRecord::BrokerRegistered(broker);
    assert_eq!(
        MetadataRecord::decode(&record.encode().unwrap()),
        Ok(record)
    );
}
