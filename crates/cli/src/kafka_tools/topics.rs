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
use super::exception::{JavaException, log_line};
use super::options::{OptionSpec, Options, flag, value};
use super::tables::{TopicFilter, joined};
use super::tool::ToolContext;
use crate::client::{ClientError, Topic};
use crate::commands::cluster::moving::MovingPartitions;

pub(super) const OPTIONS: &[OptionSpec] = &[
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

/// The source of configs with default values, which are not shown.
const DEFAULT_SOURCE: i8 = 5;

pub(super) async fn run(context: &mut ToolContext) -> Result<u8, JavaException> {
    let result = dispatch(context).await;
    let Err(exception) = result else {
        return Ok(0);
    };
    let out = &mut context.session.out;
    let text = format!(
        "Error while executing topic command : {}\n",
        exception.message
    );
    out.bytes(text.as_bytes())?;
    out.flush()?;
    let class = "org.apache.kafka.tools.TopicCommand";
    out.notice_lines(log_line("ERROR", &format!("{exception}\n"), class));
    Ok(1)
}

async fn dispatch(context: &mut ToolContext) -> Result<(), JavaException> {
    let given = ACTIONS.iter().filter(|action| context.options.has(action));
    let given: Vec<&str> = given.copied().collect();
    match given[..] {
        ["list"] => show_names(context).await,
        ["describe"] => describe(context).await,
        ["create"] => create(context).await,
        ["alter"] => alter(context).await,
        ["delete"] => delete(context).await,
        _ => Err(JavaException::illegal_argument(
            "Command must include exactly one action: --list, --describe, --create, --alter or --delete",
        )),
    }
}

/// The topics that `--topic` or `--topic-id` selects, or all topics.
async fn selected_topics(context: &ToolContext) -> Result<Vec<Topic>, JavaException> {
    let options = &context.options;
    let mut topics = context.session.client.all_topics().await?;
    if let Some(id) = options.get("topic-id") {
        let id: Uuid = id
            .parse()
            .map_err(|_error| JavaException::illegal_argument(format!("invalid topic ID {id}")))?;
        topics.retain(|topic| topic.id == id);
    } else if let Some(text) = options.get("topic") {
        let filter = TopicFilter::new(text)?;
        topics.retain(|topic| filter.matches(&topic.name));
    }
    if options.has("exclude-internal") {
        topics.retain(|topic| !topic.internal);
    }
    Ok(topics)
}

/// The selected topics. Fails if a given name matches none, unless `--if-exists` is set.
async fn existing(context: &ToolContext) -> Result<Vec<Topic>, JavaException> {
    let topics = selected_topics(context).await?;
    let named = context.options.first_of(&["topic", "topic-id"]);
    let named = named.and_then(|option| context.options.get(option));
    match named {
        Some(name) if topics.is_empty() && !context.options.has("if-exists") => Err(
            JavaException::illegal_argument(format!("Topic '{name}' does not exist as expected")),
        ),
        _ => Ok(topics),
    }
}

async fn show_names(context: &mut ToolContext) -> Result<(), JavaException> {
    for topic in selected_topics(context).await? {
        let line = format!("{}\n", topic.name);
        context.session.out.bytes(line.as_bytes())?;
    }
    Ok(())
}

fn required<'o>(options: &'o Options, name: &str) -> Result<&'o str, JavaException> {
    let given = options.get(name);
    given.ok_or_else(|| {
        JavaException::illegal_argument(format!("Missing required argument \"[{name}]\""))
    })
}

async fn create(context: &mut ToolContext) -> Result<(), JavaException> {
    const COLLISION_WARNING: &str = "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could collide. To avoid issues it is best to use either, but not both.\n";
    let options = &context.options;
    let name = required(options, "topic")?.to_owned();
    if name.contains(['.', '_']) {
        context.session.out.bytes(COLLISION_WARNING.as_bytes())?;
    }

    let partitions: Option<i32> = options
        .number("partitions")
        .map_err(JavaException::illegal_argument)?;
    if partitions.is_some_and(|count| count < 1) {
        return Err(JavaException::illegal_argument(
            "The partitions must be greater than 0",
        ));
    }
    let factor: Option<i16> = options
        .number("replication-factor")
        .map_err(JavaException::illegal_argument)?;
    if factor.is_some_and(|factor| factor < 1) {
        let text = "The replication factor must be between 1 and 32767 inclusive";
        return Err(JavaException::illegal_argument(text));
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
    let client = &context.session.client;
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

    let response = client.send(&request).await?;
    for result in &response.topics {
        match JavaException::check(result.error_code, result.error_message.as_ref()) {
            Err(exception)
                if exception.code == Some(thalweg_model::ErrorCode::TopicAlreadyExists)
                    && options.has("if-not-exists") =>
            {
                return Ok(());
            }
            result => result?,
        }
    }
    let line = format!("Created topic {name}.\n");
    Ok(context.session.out.bytes(line.as_bytes())?)
}

/// `1:2,2:3`: brokers of each partition.
fn assignments(text: &str) -> Result<Vec<Vec<i32>>, JavaException> {
    let brokers = |partition: &str| {
        let ids = partition.split(':').map(|id| id.trim().parse::<i32>());
        ids.collect::<Result<Vec<i32>, _>>().map_err(|_error| {
            JavaException::illegal_argument(format!("invalid broker list {text}"))
        })
    };
    text.split(',').map(brokers).collect()
}

async fn alter(context: &mut ToolContext) -> Result<(), JavaException> {
    let topics = existing(context).await?;
    let options = &context.options;
    let count: Option<i32> = options
        .number("partitions")
        .map_err(JavaException::illegal_argument)?;
    let count = count.ok_or_else(|| {
        JavaException::illegal_argument("Missing required argument \"[partitions]\"")
    })?;
    let assignments = match options.get("replica-assignment") {
        Some(text) => Some(assignments(text)?),
        None => None,
    };

    let client = &context.session.client;
    for topic in topics {
        // Existing partitions keep their assignment.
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
        for result in &client.send(&request).await?.results {
            JavaException::check(result.error_code, result.error_message.as_ref())?;
        }
    }
    Ok(())
}

async fn delete(context: &mut ToolContext) -> Result<(), JavaException> {
    required(&context.options, "topic")?;
    let topics = existing(context).await?;
    if topics.is_empty() {
        return Ok(());
    }

    let names = || topics.iter().map(|topic| Str::from(topic.name.as_str()));
    let state = |name| DeleteTopicState {
        name: Some(name),
        ..DeleteTopicState::default()
    };
    let client = &context.session.client;
    let request = DeleteTopicsRequest {
        topics: names().map(state).collect(),
        topic_names: names().collect(),
        timeout_ms: client.timeout_ms(),
    };
    for result in &client.send(&request).await?.responses {
        JavaException::check(result.error_code, result.error_message.as_ref())?;
    }
    Ok(())
}

/// Selects the partitions to show; all of them if there is no filter option.
struct Filter {
    option: Option<&'static str>,
    brokers: Vec<i32>,
}

impl Filter {
    fn matches(&self, partition: &Partition, isr_min: usize, factor: usize) -> bool {
        let isr = partition.isr_nodes.len();
        match self.option {
            None => true,
            Some("under-replicated-partitions") => isr < factor,
            Some("unavailable-partitions") => !self.brokers.contains(&partition.leader_id),
            Some("under-min-isr-partitions") => isr < isr_min,
            Some(_) => isr == isr_min,
        }
    }
}

async fn describe(context: &mut ToolContext) -> Result<(), JavaException> {
    let topics = existing(context).await?;
    let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();

    let client = &context.session.client;
    let brokers = client.metadata(Some(&[]), false).await?.brokers;
    let filter = Filter {
        option: context.options.first_of(&[
            "under-replicated-partitions",
            "unavailable-partitions",
            "under-min-isr-partitions",
            "at-min-isr-partitions",
        ]),
        brokers: brokers.iter().map(|broker| broker.node_id).collect(),
    };

    let moving = MovingPartitions::list(client).await;
    let overrides = context.options.has("topics-with-overrides");
    let described = partitions(context, &names).await?;
    for topic in &topics {
        let resource = Resource::topic(&topic.name);
        let found = configs::read(&context.session.client, &resource, false).await?;
        let value = |key: &str| {
            let found = found.iter().find(|config| &*config.name == key)?;
            found.value.as_ref()?.parse::<usize>().ok()
        };
        let isr_min = value("min.insync.replicas").unwrap_or(1);
        let non_default: Vec<String> = found
            .iter()
            .filter(|config| config.config_source != DEFAULT_SOURCE)
            .map(|config| {
                let value = config.value.as_ref().map_or("null", |value| value.as_str());
                format!("{}={value}", config.name)
            })
            .collect();

        let partitions = described.get(&topic.name).map_or(&[][..], Vec::as_slice);
        let factor_of = |partition: &Partition| {
            moving.replication_factor(
                &topic.name,
                partition.partition_index,
                &partition.replica_nodes,
            )
        };
        let mut text = String::new();
        if filter.option.is_none() && !(overrides && non_default.is_empty()) {
            let factor = partitions.first().map_or(0, factor_of);
            text.push_str(&format!(
                "Topic: {}\tTopicId: {}\tPartitionCount: {}\tReplicationFactor: {factor}\tConfigs: {}\n",
                topic.name,
                topic.id,
                partitions.len(),
                non_default.join(",")
            ));
        }
        if !overrides {
            let shown = partitions
                .iter()
                .filter(|partition| filter.matches(partition, isr_min, factor_of(partition)));
            text.extend(shown.map(|partition| line(&topic.name, partition)));
        }
        context.session.out.bytes(text.as_bytes())?;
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

/// Describes partitions with DescribeTopicPartitions, falling back to Metadata on older brokers.
async fn partitions(
    context: &ToolContext,
    names: &[String],
) -> Result<BTreeMap<String, Vec<Partition>>, JavaException> {
    let client = &context.session.client;
    let limit = context.options.number("partition-size-limit-per-response");
    let limit: Option<i32> = limit.map_err(JavaException::illegal_argument)?;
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
        let response = match client.send(&request).await {
            Err(ClientError::Unsupported { .. }) => {
                return partitions_from_metadata(context, names).await;
            }
            response => response?,
        };
        for topic in response.topics {
            // A topic that was deleted in the meantime has no partitions to show.
            let name = topic.name.map(String::from).unwrap_or_default();
            found.entry(name).or_default().extend(topic.partitions);
        }
        let Some(next) = response.next_cursor else {
            return Ok(found);
        };
        cursor = Some(Cursor {
            topic_name: next.topic_name,
            partition_index: next.partition_index,
        });
    }
}

async fn partitions_from_metadata(
    context: &ToolContext,
    names: &[String],
) -> Result<BTreeMap<String, Vec<Partition>>, JavaException> {
    let topics = context.session.client.all_topics().await?.into_iter();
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
