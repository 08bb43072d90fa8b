//! Controller commands for SmartModules and views, and the replay of their records.

use thalweg_metadata::MetadataImage;
use thalweg_metadata::controller::{
    AlterConfigs, ConfigUpdates, CreatePartitions, CreateTopics, NewTopic, PartitionIncrease,
    Refusal, ReplicationFactor, ResourceUpdate, StoreSmartModule, TopicTarget,
};
use thalweg_metadata::record::SmartModuleStored;
use thalweg_model::Timestamp;

use crate::cluster::Cluster;

fn cluster() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.register(1, None);
    assert_eq!(create(&mut cluster, "orders", Some(3), &[]), Ok(3));
    cluster
}

fn create(
    cluster: &mut Cluster,
    name: &str,
    partitions: Option<i32>,
    configs: &[(&str, &str)],
) -> Result<i32, Refusal> {
    let configs = configs.iter();
    let topic = NewTopic {
        name: name.to_owned(),
        partitions,
        replication: ReplicationFactor::Default,
        assignments: Vec::new(),
        configs: configs
            .map(|(key, value)| ((*key).to_owned(), Some((*value).to_owned())))
            .collect(),
    };
    let command = CreateTopics {
        topics: vec![topic],
        validate_only: false,
    };
    let (_, mut replies) =
        cluster.run(|controller, new_id| controller.create_topics(&command, new_id));
    replies.remove(0).result.map(|created| created.partitions)
}

fn store(cluster: &mut Cluster, name: &str, version: u8, kind: &str) -> Result<(), Refusal> {
    let command = StoreSmartModule {
        module: SmartModuleStored {
            name: name.into(),
            hash: [version; 32],
            offset: version.into(),
            bytes: 60_000,
            kind: kind.into(),
            remembers: kind == "aggregate",
            at: Timestamp(1),
        },
        replace: version > 1,
    };
    cluster
        .run(|controller, _| controller.store_smart_module(command))
        .1
}

fn delete(cluster: &mut Cluster, names: &[&str]) -> Vec<Option<String>> {
    let targets: Vec<_> = names
        .iter()
        .map(|name| TopicTarget {
            name: Some((*name).to_owned()),
            id: None,
        })
        .collect();
    let (_, replies) = cluster.run(|controller, _| controller.delete_topics(&targets));
    let texts = replies.into_iter();
    texts
        .map(|reply| reply.refusal.and_then(|refusal| refusal.message))
        .collect()
}

fn set(cluster: &mut Cluster, topic: &str, configs: &[(&str, &str)]) -> Result<(), Refusal> {
    let configs = configs.iter();
    let command = AlterConfigs {
        resources: vec![ResourceUpdate {
            kind: 2,
            name: topic.to_owned(),
            updates: ConfigUpdates::ReplaceAll(
                configs
                    .map(|(key, value)| ((*key).to_owned(), Some((*value).to_owned())))
                    .collect(),
            ),
        }],
        validate_only: false,
    };
    let (_, mut replies) =
        cluster.run(|controller, _| controller.alter_configs(&command, &[].into()));
    replies.remove(0).result
}

fn error_message(result: Result<impl std::fmt::Debug, Refusal>) -> String {
    result.unwrap_err().message.unwrap()
}

const EU: &[(&str, &str)] = &[("view.source", "orders"), ("view.transforms", "eu")];

#[test]
fn view_follows_the_partitions_of_its_source() {
    let mut cluster = cluster();
    store(&mut cluster, "eu", 1, "filter").unwrap();
    assert_eq!(create(&mut cluster, "orders-eu", None, EU), Ok(3));
    let partitions_of =
        |cluster: &Cluster, name: &str| cluster.image.topic(name).unwrap().partitions.clone();
    assert_eq!(
        partitions_of(&cluster, "orders-eu"),
        partitions_of(&cluster, "orders")
    );

    let more = CreatePartitions {
        topics: vec![PartitionIncrease {
            topic: "orders".to_owned(),
            count: 5,
            assignments: None,
        }],
        validate_only: false,
    };
    cluster.run(|controller, _| controller.create_partitions(&more));
    assert_eq!(partitions_of(&cluster, "orders").len(), 5);
    assert_eq!(
        partitions_of(&cluster, "orders-eu"),
        partitions_of(&cluster, "orders")
    );
    // A snapshot makes the same image, and so does the log from its beginning.
    let (replayed, _) = MetadataImage::default().apply(&cluster.log).unwrap();
    assert_eq!(replayed, cluster.image);
    let snapshot = cluster.image.to_records();
    let (restored, _) = MetadataImage::default().apply(&snapshot).unwrap();
    assert_eq!(restored, cluster.image);
    assert_eq!(delete(&mut cluster, &["orders-eu", "orders"]), [None, None]);
    assert_eq!(cluster.image.topics().len(), 0);
}

#[test]
fn invalid_views_are_refused_with_a_reason() {
    let mut cluster = cluster();
    store(&mut cluster, "eu", 1, "filter").unwrap();
    store(&mut cluster, "words", 1, "array-map").unwrap();
    store(&mut cluster, "sum", 1, "aggregate").unwrap();
    create(&mut cluster, "orders-eu", Some(1), EU).unwrap();

    let mut assert_refused = |name: &str, partitions, configs: &[(&str, &str)], part: &str| {
        let message = error_message(create(&mut cluster, name, partitions, configs));
        assert!(message.contains(part), "{message}");
    };
    let source = ("view.source", "orders");
    assert_refused("a", Some(2), EU, "which are 3: leave their number out");
    assert_refused(
        "a",
        None,
        &[("view.source", "none")],
        "there is no topic 'none'",
    );
    assert_refused(
        "a",
        None,
        &[("view.source", "orders-eu")],
        "is a view itself",
    );
    assert_refused("a", None, &EU[1..], "view.transforms needs view.source");
    assert_refused(
        "a",
        None,
        &[source, ("view.transforms", "us")],
        "smartmodule create us",
    );
    assert_refused(
        "a",
        None,
        &[source, ("view.transforms", "words")],
        "turns one record into several",
    );
    assert_refused(
        "a",
        None,
        &[source, ("view.transforms", "sum")],
        "is stateful",
    );
    assert_refused(
        "a",
        None,
        &[source, ("view.transforms", "eu(a: 1")],
        "is not closed",
    );

    let message = error_message(set(&mut cluster, "orders-eu", &[("view.source", "other")]));
    assert!(message.contains("view.source cannot change"), "{message}");
    let message = error_message(set(&mut cluster, "orders", &[("view.transforms", "eu")]));
    assert!(message.contains("'orders' is not a view"), "{message}");
}

#[test]
fn sources_and_modules_in_use_cannot_be_deleted() {
    let mut cluster = cluster();
    store(&mut cluster, "eu", 1, "filter").unwrap();
    create(&mut cluster, "orders-eu", None, EU).unwrap();
    let message = delete(&mut cluster, &["orders"]).remove(0).unwrap();
    assert!(message.ends_with("delete orders-eu first"), "{message}");
    let remove = |cluster: &mut Cluster, name: &str| {
        cluster
            .run(|controller, _| controller.remove_smart_module(name))
            .1
    };
    let message = error_message(remove(&mut cluster, "eu"));
    assert!(message.contains("is used by orders-eu"), "{message}");
    assert_eq!(delete(&mut cluster, &["orders-eu"]), [None]);
    assert_eq!(remove(&mut cluster, "eu"), Ok(()));
    let message = error_message(remove(&mut cluster, "eu"));
    assert!(
        message.contains("there is no SmartModule 'eu'"),
        "{message}"
    );
}

#[test]
fn topic_keeps_its_module_version_until_reconfigured() {
    let mut cluster = cluster();
    store(&mut cluster, "eu", 1, "filter").unwrap();
    let message = error_message(store(&mut cluster, "eu", 1, "filter"));
    assert!(message.contains("exists already"), "{message}");
    create(&mut cluster, "orders-eu", None, EU).unwrap();
    store(&mut cluster, "eu", 2, "filter").unwrap();
    let used = |cluster: &Cluster| cluster.image.topic("orders-eu").unwrap().modules[0].hash[0];
    assert_eq!(used(&cluster), 1);
    set(&mut cluster, "orders-eu", EU).unwrap();
    assert_eq!(used(&cluster), 2);
    assert!(
        error_message(store(&mut cluster, "a b", 1, "filter"))
            .contains("is not a valid SmartModule name")
    );
}

#[test]
fn produce_transforms_are_resolved_and_validated() {
    let mut cluster = cluster();
    store(&mut cluster, "eu", 1, "filter").unwrap();
    store(&mut cluster, "words", 1, "array-map").unwrap();
    let chain = [("produce.transforms", "eu | words")];
    assert_eq!(create(&mut cluster, "chained", Some(1), &chain), Ok(1));

    let modules = |cluster: &Cluster, topic: &str| {
        let topic = cluster.image.topic(topic).unwrap();
        let names = topic.modules.iter().map(|used| used.name.to_string());
        names.collect::<Vec<_>>()
    };
    assert_eq!(modules(&cluster, "chained"), ["eu", "words"]);
    assert_eq!(set(&mut cluster, "orders", &chain), Ok(()));
    assert_eq!(modules(&cluster, "orders"), ["eu", "words"]);
    assert_eq!(set(&mut cluster, "orders", &[]), Ok(()));
    assert!(modules(&cluster, "orders").is_empty());
    let mut assert_refused = |topic: &str, configs: &[(&str, &str)], part: &str| {
        let message = error_message(set(&mut cluster, topic, configs));
        assert!(message.contains(part), "{message}");
    };
    assert_refused(
        "orders",
        &[("produce.transforms", "us")],
        "produce.transforms: there is no SmartModule 'us'",
    );

    let queue = "produce.errors.deadletterqueue.topic.name";
    assert_refused("orders", &[(queue, "none")], "there is no topic 'none'");
    assert_refused(
        "orders",
        &[(queue, "orders")],
        "cannot be its own dead-letter topic",
    );

    let view = [EU[0], chain[0]];
    let message = error_message(create(&mut cluster, "orders-eu", None, &view));
    assert!(message.contains("a view is read-only"), "{message}");
}
