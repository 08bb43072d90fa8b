//! The replication factor of a topic whose creator names none.

use std::collections::BTreeSet;

use thalweg_metadata::MetadataRecord;
use thalweg_metadata::config::{ConfigLayers, ConfigResource, StaticConfigs};
use thalweg_metadata::controller::{
    CreateTopics, NewTopic, Outcome, PartitionReassignment, ReassignPartitions, ReplicationFactor,
};
use thalweg_metadata::record::ConfigSet;
use thalweg_model::BrokerId;

use crate::cluster::Cluster;

fn cluster(brokers: i32) -> Cluster {
    let mut cluster = Cluster::new();
    (1..=brokers).for_each(|id| cluster.register(id, None));
    cluster
}

fn create(cluster: &mut Cluster, name: &str, replication: ReplicationFactor, down: &[BrokerId]) {
    let topic = NewTopic {
        name: name.to_owned(),
        partitions: Some(2),
        replication,
        assignments: Vec::new(),
        configs: Vec::new(),
    };
    let command = CreateTopics {
        topics: vec![topic],
        validate_only: false,
    };
    let (_, replies) = cluster.run(|controller, ids| {
        controller
            .with_brokers_down(down)
            .create_topics(&command, ids)
    });
    replies[0].result.as_ref().unwrap();
}

fn factors(cluster: &Cluster, name: &str) -> Vec<usize> {
    let partitions = cluster.image.topic(name).unwrap().partitions.iter();
    partitions.map(|it| it.target_replicas().len()).collect()
}

fn maintain(cluster: &mut Cluster) {
    let live = BTreeSet::from_iter(cluster.image.brokers().map(|it| it.id));
    cluster.run(|controller, _| controller.maintain_replicas(&live));
}

#[test]
fn a_new_topic_gets_three_replicas_or_one_for_each_broker() {
    for (brokers, expected) in [(1, 1), (2, 2), (3, 3), (5, 3)] {
        let mut cluster = cluster(brokers);
        create(&mut cluster, "t", ReplicationFactor::Default, &[]);
        assert_eq!(factors(&cluster, "t"), [expected; 2]);

        let unset = StaticConfigs::default();
        let layers = ConfigLayers::new(&cluster.image, BrokerId(1), &unset);
        let reported = layers.broker_value("default.replication.factor");
        assert_eq!(reported, Some(&*expected.to_string()));
    }
}

#[test]
fn neither_a_node_that_is_down_nor_a_cordoned_one_fails_the_creation() {
    let mut cluster = cluster(3);
    create(
        &mut cluster,
        "down",
        ReplicationFactor::Default,
        &[BrokerId(3)],
    );
    assert_eq!(factors(&cluster, "down"), [3, 3]);

    let cordon = |cluster: &mut Cluster, value: &str| {
        let records = vec![MetadataRecord::ConfigSet(ConfigSet {
            resource: ConfigResource::Broker(BrokerId(3)),
            key: "cordoned.log.dirs".into(),
            value: value.into(),
        })];
        cluster.run(|_, _| Outcome { records, reply: () });
    };
    cordon(&mut cluster, "*");
    create(&mut cluster, "cordoned", ReplicationFactor::Default, &[]);
    maintain(&mut cluster);
    assert_eq!(factors(&cluster, "cordoned"), [2, 2]);
    cordon(&mut cluster, "");
    maintain(&mut cluster);
    assert_eq!(factors(&cluster, "cordoned"), [3, 3]);
}

#[test]
fn only_what_no_user_has_chosen_grows_with_the_cluster() {
    let mut cluster = cluster(1);
    create(&mut cluster, "default", ReplicationFactor::Default, &[]);
    create(&mut cluster, "moved", ReplicationFactor::Default, &[]);
    create(&mut cluster, "explicit", ReplicationFactor::Exactly(1), &[]);
    let key = "default.replication.factor".to_owned();
    cluster.static_configs.insert(key.clone(), "1".to_owned());
    create(&mut cluster, "configured", ReplicationFactor::Default, &[]);
    cluster.static_configs.remove(&key);

    cluster.register(2, None);
    let command = ReassignPartitions {
        moves: vec![PartitionReassignment {
            topic: "moved".to_owned(),
            partition: 0,
            brokers: Some(vec![BrokerId(2)]),
        }],
        may_change_factor: true,
    };
    cluster.run(|controller, _| controller.reassign_partitions(&command));
    (3..=4).for_each(|id| cluster.register(id, None));
    maintain(&mut cluster);

    let names = ["default", "moved", "explicit", "configured"];
    assert_eq!(
        names.map(|name| factors(&cluster, name)),
        [[3, 3], [1, 3], [1, 1], [1, 1]]
    );
}
