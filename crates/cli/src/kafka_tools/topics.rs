//! `kafka-topics`.

use std::collections::BTreeMap;

use thalweg_model::Uuid;
use thalweg_wire::Str;
use thalweg_wire::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use thalweg_wire::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use thalweg_wire::messages::delete_topics_request::DeleteTopicState;
use thalweg_wire::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use thalweg_wire::messages::describe_topic_partitions_response::DescribeTopicPartitionsResponsePartition as Partition;
use thalweg_wire::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
    DescribeTopicPartitionsRequest,
};

use super::configs::{self, Resource};
use super::options::{Known, Options, flag, value};
use super::tables::{Include, joined};
use super::thrown::{Thrown, logged};
use super::tool::Work;
use crate::client::{ClientError, Topic};

pub(super) const OPTIONS: &[Known] = &[
    value("zookeeper"),
    value("topic"),
    value("topic-id"),
    value("partitions"),
    value("replication-factor"),
    value("replica-assignment"),
    value("config"),
    value("delete-config"),
    value("partition-size-limit-per-response"),
    flag("list"),
    flag("create"),
    flag("delete"),
    flag("alter"),
    flag("describe"),
    flag("if-exists"),
    flag("if-not-exists"),
    flag("exclude-internal"),
    flag("force"),
    flag("under-replicated-partitions"),
    flag("unavailable-partitions"),
    flag("under-min-isr-partitions"),
    flag("at-min-isr-partitions"),
    flag("topics-with-overrides"),
];

const ACTIONS: &[&str] = &["list", "describe", "create", "alter", "delete"];

/// Settings whose value is the default are not named.
const DEFAULT_SOURCE: i8 = 5;

/// Runs the tool.
pub(super) async fn run(work: &mut Work) -> Result<u8, Thrown> {
    let done = act(work).await;
    let Err(thrown) = done else {
        return Ok(0);
    };
    let out = &mut work.session.out;
    let text = format!("Error while executing topic command : {}\n", thrown.message);
    out.bytes(text.as_bytes())?;
    out.flush()?;
    let class = "org.apache.kafka.tools.TopicCommand";
    out.notice_lines(logged("ERROR", &format!("{thrown}\n"), class));
    Ok(1)
}

async fn act(work: &mut Work) -> Result<(), Thrown> {
    let given = ACTIONS.iter().filter(|action| work.options.has(action));
    let given: Vec<&str> = given.copied().collect();
    match given[..] {
        ["list"] => show_names(work).await,
        ["describe"] => describe(work).await,
        ["create"] => create(work).await,
        ["alter"] => alter(work).await,
        ["delete"] => delete(work).await,
        _ => Err(Thrown::argument(
            "Command must include exactly one action: --list, --describe, --create, --alter or --delete",
        )),
    }
}

/// The topics that `--topic` or `--topic-id` chooses, or all, by name.
async fn chosen(work: &Work) -> Result<Vec<Topic>, Thrown> {
    let options = &work.options;
    let mut topics = work.session.client.all_topics().await?;
    if let Some(id) = options.get("topic-id") {
        let id: Uuid = id
            .parse()
            .map_err(|_wrong| Thrown::argument(format!("invalid topic ID {id}")))?;
        topics.retain(|topic| topic.id == id);
    } else if let Some(text) = options.get("topic") {
        let include = Include::new(text)?;
        topics.retain(|topic| include.takes(&topic.name));
    }
    if options.has("exclude-internal") {
        topics.retain(|topic| !topic.internal);
    }
    Ok(topics)
}

/// The chosen topics; an error if somebody named one that is not there.
async fn existing(work: &Work) -> Result<Vec<Topic>, Thrown> {
    let topics = chosen(work).await?;
    let named = work.options.first_of(&["topic", "topic-id"]);
    let named = named.and_then(|option| work.options.get(option));
    match named {
        Some(name) if topics.is_empty() && !work.options.has("if-exists") => Err(Thrown::argument(
            format!("Topic '{name}' does not exist as expected"),
        )),
        _ => Ok(topics),
    }
}

async fn show_names(work: &mut Work) -> Result<(), Thrown> {
    for topic in chosen(work).await? {
        let line = format!("{}\n", topic.name);
        work.session.out.bytes(line.as_bytes())?;
    }
    Ok(())
}

fn required<'o>(options: &'o Options, name: &str) -> Result<&'o str, Thrown> {
    let given = options.get(name);
    given.ok_or_else(|| Thrown::argument(format!("Missing required argument \"[{name}]\"")))
}

async fn create(work: &mut Work) -> Result<(), Thrown> {
    const POINTS: &str = "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could collide. To avoid issues it is best to use either, but not both.\n";
    let options = &work.options;
    let name = required(options, "topic")?.to_owned();
    if name.contains(['.', '_']) {
        work.session.out.bytes(POINTS.as_bytes())?;
    }
    let partitions: Option<i32> = options.number("partitions").map_err(Thrown::argument)?;
    if partitions.is_some_and(|count| count < 1) {
        return Err(Thrown::argument("The partitions must be greater than 0"));
    }
    let factor: Option<i16> = options
        .number("replication-factor")
        .map_err(Thrown::argument)?;
    if factor.is_some_and(|factor| factor < 1) {
        let text = "The replication factor must be between 1 and 32767 inclusive";
        return Err(Thrown::argument(text));
    }
    let assignments = match options.get("replica-assignment") {
        Some(text) => assignments(text)?,
        None => Vec::new(),
    };
    let assignment = |(index, brokers): (i32, &Vec<i32>)| CreatableReplicaAssignment {
        partition_index: index,
        broker_ids: brokers.clone(),
    };
    let config = |(name, value): (String, String)| CreatableTopicConfig {
        name: name.into(),
        value: Some(value.into()),
    };
    let configs = options.pairs("config").into_iter().map(config);
    let client = &work.session.client;
    let request = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: name.as_str().into(),
            num_partitions: partitions.unwrap_or(-1),
            replication_factor: factor.unwrap_or(-1),
            assignments: (0..).zip(&assignments).map(assignment).collect(),
            configs: configs.collect(),
        }],
        timeout_ms: client.timeout_ms(),
        validate_only: false,
    };
    let answer = client.ask(&request).await?;
    for result in &answer.topics {
        match Thrown::of(result.error_code, result.error_message.as_ref()) {
            Err(thrown)
                if thrown.code == Some(thalweg_model::ErrorCode::TopicAlreadyExists)
                    && options.has("if-not-exists") =>
            {
                return Ok(());
            }
            done => done?,
        }
    }
    let line = format!("Created topic {name}.\n");
    Ok(work.session.out.bytes(line.as_bytes())?)
}

/// `1:2,2:3`: brokers of each partition.
fn assignments(text: &str) -> Result<Vec<Vec<i32>>, Thrown> {
    let brokers = |partition: &str| {
        let ids = partition.split(':').map(|id| id.trim().parse::<i32>());
        ids.collect::<Result<Vec<i32>, _>>()
            .map_err(|_wrong| Thrown::argument(format!("invalid broker list {text}")))
    };
    text.split(',').map(brokers).collect()
}

async fn alter(work: &mut Work) -> Result<(), Thrown> {
    let topics = existing(work).await?;
    let options = &work.options;
    let count: Option<i32> = options.number("partitions").map_err(Thrown::argument)?;
    let count =
        count.ok_or_else(|| Thrown::argument("Missing required argument \"[partitions]\""))?;
    let assignments = match options.get("replica-assignment") {
        Some(text) => Some(assignments(text)?),
        None => None,
    };
    let client = &work.session.client;
    for topic in topics {
        // Partitions that are there have their brokers already.
        let new = assignments.as_ref().map(|all| {
            let new = all.iter().skip(topic.partitions.len()).cloned();
            new.map(|broker_ids| CreatePartitionsAssignment { broker_ids })
                .collect()
        });
        let request = CreatePartitionsRequest {
            topics: vec![CreatePartitionsTopic {
                name: topic.name.as_str().into(),
                count,
                assignments: new,
            }],
            timeout_ms: client.timeout_ms(),
            validate_only: false,
        };
        for result in &client.ask(&request).await?.results {
            Thrown::of(result.error_code, result.error_message.as_ref())?;
        }
    }
    Ok(())
}

async fn delete(work: &mut Work) -> Result<(), Thrown> {
    required(&work.options, "topic")?;
    let topics = existing(work).await?;
    if topics.is_empty() {
        return Ok(());
    }
    let names = || topics.iter().map(|topic| Str::from(topic.name.as_str()));
    let state = |name| DeleteTopicState {
        name: Some(name),
        ..DeleteTopicState::default()
    };
    let client = &work.session.client;
    let request = DeleteTopicsRequest {
        topics: names().map(state).collect(),
        topic_names: names().collect(),
        timeout_ms: client.timeout_ms(),
    };
    for result in &client.ask(&request).await?.responses {
        Thrown::of(result.error_code, result.error_message.as_ref())?;
    }
    Ok(())
}

/// Which partitions are shown; all without such an option.
struct Filter {
    option: Option<&'static str>,
    brokers: Vec<i32>,
}

impl Filter {
    fn takes(&self, partition: &Partition, isr_min: usize) -> bool {
        let isr = partition.isr_nodes.len();
        match self.option {
            None => true,
            Some("under-replicated-partitions") => isr < partition.replica_nodes.len(),
            Some("unavailable-partitions") => !self.brokers.contains(&partition.leader_id),
            Some("under-min-isr-partitions") => isr < isr_min,
            Some(_) => isr == isr_min,
        }
    }
}

async fn describe(work: &mut Work) -> Result<(), Thrown> {
    let topics = existing(work).await?;
    let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
    let client = &work.session.client;
    let brokers = client.metadata(Some(&[]), false).await?.brokers;
    let filter = Filter {
        option: work.options.first_of(&[
            "under-replicated-partitions",
            "unavailable-partitions",
            "under-min-isr-partitions",
            "at-min-isr-partitions",
        ]),
        brokers: brokers.iter().map(|broker| broker.node_id).collect(),
    };
    let overrides = work.options.has("topics-with-overrides");
    let described = partitions(work, &names).await?;
    for topic in &topics {
        let resource = Resource::topic(&topic.name);
        let found = configs::read(&work.session.client, &resource, false).await?;
        let value = |key: &str| {
            let found = found.iter().find(|config| &*config.name == key)?;
            found.value.as_ref()?.parse::<usize>().ok()
        };
        let isr_min = value("min.insync.replicas").unwrap_or(1);
        let own: Vec<String> = found
            .iter()
            .filter(|config| config.config_source != DEFAULT_SOURCE)
            .map(|config| {
                let value = config.value.as_ref().map_or("null", |value| value.as_str());
                format!("{}={value}", config.name)
            })
            .collect();
        let partitions = described.get(&topic.name).map_or(&[][..], Vec::as_slice);
        let mut text = String::new();
        if filter.option.is_none() && !(overrides && own.is_empty()) {
            let factor = partitions
                .first()
                .map_or(0, |first| first.replica_nodes.len());
            text.push_str(&format!(
                "Topic: {}\tTopicId: {}\tPartitionCount: {}\tReplicationFactor: {factor}\tConfigs: {}\n",
                topic.name,
                topic.id,
                partitions.len(),
                own.join(",")
            ));
        }
        if !overrides {
            let shown = partitions.iter().filter(|one| filter.takes(one, isr_min));
            text.extend(shown.map(|partition| line(&topic.name, partition)));
        }
        work.session.out.bytes(text.as_bytes())?;
    }
    Ok(())
}

fn line(topic: &str, partition: &Partition) -> String {
    let leader = match partition.leader_id {
        id if id >= 0 => id.to_string(),
        _ => "none".to_owned(),
    };
    let ids = |ids: &Option<Vec<i32>>| ids.as_deref().map_or_else(|| "N/A".to_owned(), joined);
    format!(
        "\tTopic: {topic}\tPartition: {}\tLeader: {leader}\tReplicas: {}\tIsr: {}\tElr: {}\tLastKnownElr: {}\n",
        partition.partition_index,
        joined(&partition.replica_nodes),
        joined(&partition.isr_nodes),
        ids(&partition.eligible_leader_replicas),
        ids(&partition.last_known_elr)
    )
}

/// Partitions with what only newer brokers tell of them.
async fn partitions(
    work: &Work,
    names: &[String],
) -> Result<BTreeMap<String, Vec<Partition>>, Thrown> {
    let client = &work.session.client;
    let limit = work.options.number("partition-size-limit-per-response");
    let limit: Option<i32> = limit.map_err(Thrown::argument)?;
    let mut found: BTreeMap<String, Vec<Partition>> = BTreeMap::new();
    let mut cursor = None;
    if names.is_empty() {
        return Ok(found);
    }
    loop {
        let topic = |name: &String| TopicRequest { name: name.into() };
        let request = DescribeTopicPartitionsRequest {
            topics: names.iter().map(topic).collect(),
            response_partition_limit: limit.unwrap_or(2000),
            cursor: cursor.take(),
        };
        let answer = match client.ask(&request).await {
            Err(ClientError::Unsupported { .. }) => return known(work, names).await,
            answer => answer?,
        };
        for topic in answer.topics {
            // One that was deleted meanwhile is not shown.
            let name = topic.name.map(String::from).unwrap_or_default();
            found.entry(name).or_default().extend(topic.partitions);
        }
        let Some(next) = answer.next_cursor else {
            return Ok(found);
        };
        cursor = Some(Cursor {
            topic_name: next.topic_name,
            partition_index: next.partition_index,
        });
    }
}

async fn known(work: &Work, names: &[String]) -> Result<BTreeMap<String, Vec<Partition>>, Thrown> {
    let topics = work.session.client.all_topics().await?.into_iter();
    let partition = |partition: &crate::client::Partition| Partition {
        partition_index: partition.index,
        leader_id: partition.leader.unwrap_or(-1),
        replica_nodes: partition.replicas.clone(),
        isr_nodes: partition.isr.clone(),
        eligible_leader_replicas: None,
        last_known_elr: None,
        ..Partition::default()
    };
    Ok(topics
        .filter(|topic| names.contains(&topic.name))
        .map(|topic| {
            let partitions = topic.partitions.iter().map(partition).collect();
            (topic.name, partitions)
        })
        .collect())
}
