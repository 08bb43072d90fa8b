//! CreateTopics: creates topics.
//!
//! Versions: 2-7
//! Behaviour: each topic succeeds or fails independently. Responds once every new partition is
//! available, so that the client's next request finds it. `validate_only` gives the same response
//! without creating anything. A request for one topic may give it a [`Beginning`].
//! - 5: the new topic's partition count, replication factor and configs.
//! - 6: a topic over the controller mutation quota is rejected.
//! - 7: the topic id.
//!
//! Not done: the request's timeout is ignored; creation takes one group commit.

use std::cell::RefCell;

use futures_util::future::join_all;
use thalweg_metadata::Controller;
use thalweg_metadata::config::{ConfigLayers, DescribedConfig};
use thalweg_metadata::controller::{
    Assignment, CreateTopics, CreatedTopic, NewTopic, Outcome, ReplicationFactor, TopicReply,
};
use thalweg_model::{BrokerId, PartitionIndex};
use thalweg_wire::messages::create_topics_request::CreatableTopic;
use thalweg_wire::messages::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use thalweg_wire::messages::{CreateTopicsRequest, CreateTopicsResponse};
use thalweg_wire::{ApiKey, Str};

use super::tables::Beginning;
use super::view_owners;
use crate::errors;
use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};
use crate::kafka::mutation_quota::MutationQuota;
use crate::limits::TOPICS_PER_STEP;
use crate::random::random_uuid;
use crate::task::pause;

pub(in crate::kafka::api) const API: Api =
    Api::new(ApiKey::CreateTopics, 2, 7, handle).for_controller();

/// First version that can be refused for the mutation quota.
const QUOTA_ERROR_FROM: i16 = 6;

fn handle(call: Call) -> Reply {
    call.respond_large(serve, |response| {
        response
            .topics
            .iter()
            .flat_map(|topic| &topic.configs)
            .map(Vec::len)
            .sum()
    })
}

async fn serve(request: CreateTopicsRequest, caller: Caller) -> CreateTopicsResponse {
    let mut refused = Vec::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    let mut beginning = None;
    for mut topic in request.topics.iter().map(new_topic) {
        let mut checked = Ok(());
        if request.topics.len() == 1 {
            checked = Beginning::take(&mut topic, &caller).map(|it| beginning = it);
        }
        let configs = topic.configs.iter();
        let configs = configs.filter_map(|(key, value)| Some((key.as_str(), value.as_deref()?)));
        if checked.is_ok() {
            let transforms = &caller.kafka.transforms;
            checked = transforms.check_steps(&topic.name, configs.collect()).await;
        }
        match checked {
            Ok(()) => topics.push(topic),
            Err(refusal) => refused.push(result(TopicReply {
                name: topic.name,
                result: Err(refusal),
            })),
        }
    }
    let command = CreateTopics {
        topics,
        validate_only: request.validate_only,
    };

    let quota = RefCell::new(MutationQuota::new(
        &caller,
        QUOTA_ERROR_FROM,
        command.validate_only,
    ));
    let cluster = &caller.kafka.cluster;
    let default_partitions = ConfigLayers::new(
        &cluster.image(),
        cluster.node_id(),
        cluster.static_configs(),
    )
    .broker_integer("num.partitions");
    // The commands run one after the other, but wait for their leaders together.
    let slices = command
        .into_slices(default_partitions, TOPICS_PER_STEP)
        .into_iter();
    let results =
        join_all(slices.map(|slice| create(&caller, slice, beginning.as_ref(), &quota))).await;
    CreateTopicsResponse {
        topics: results.into_iter().flatten().chain(refused).collect(),
        throttle_time_ms: quota.into_inner().finish(),
    }
}

async fn create(
    caller: &Caller,
    command: CreateTopics,
    beginning: Option<&Beginning>,
    quota: &RefCell<MutationQuota<'_>>,
) -> Vec<CreatableTopicResult> {
    let create = |controller: &Controller<'_>| {
        let mut outcome = within_quota(controller, &command, &mut quota.borrow_mut());
        view_owners::add_to_new_views(caller, &mut outcome.records);
        outcome
    };
    let decide = |controller: &Controller<'_>| {
        let outcome = match beginning {
            Some(beginning) => beginning.around(controller, create),
            None => Ok(create(controller)),
        };
        let (records, reply) = match outcome {
            Ok(Outcome { records, reply }) => (records, Ok(reply)),
            Err(refusal) => (Vec::new(), Err(refusal)),
        };
        Outcome { records, reply }
    };
    let replies = caller.kafka.cluster.command(decide).await;
    pause().await;
    match replies.unwrap_or_else(|error| Err(error.refusal())) {
        Ok(replies) => replies.into_iter().map(result).collect(),
        Err(refusal) => {
            let names = command.topics.into_iter().map(|topic| topic.name);
            names
                .map(|name| {
                    result(TopicReply {
                        name,
                        result: Err(refusal.clone()),
                    })
                })
                .collect()
        }
    }
}

fn within_quota(
    controller: &Controller<'_>,
    command: &CreateTopics,
    quota: &mut MutationQuota<'_>,
) -> Outcome<Vec<TopicReply<CreatedTopic>>> {
    quota.limit(
        controller.create_topics(command, random_uuid),
        |_, created| usize::try_from(created.partitions).ok(),
        |over_quota| {
            let mut rest = command.clone();
            rest.topics
                .retain(|topic| !over_quota.contains(&topic.name));
            controller.create_topics(&rest, random_uuid)
        },
    )
}

/// On the wire, -1 means the default. The controller validates all other values.
fn new_topic(topic: &CreatableTopic) -> NewTopic {
    let assignments = topic.assignments.iter().map(|assignment| Assignment {
        partition: PartitionIndex(assignment.partition_index),
        brokers: assignment
            .broker_ids
            .iter()
            .copied()
            .map(BrokerId)
            .collect(),
    });
    let configs = topic.configs.iter().map(|config| {
        let value = config.value.as_ref().map(|value| value.as_str().to_owned());
        (config.name.as_str().to_owned(), value)
    });

    NewTopic {
        name: topic.name.as_str().to_owned(),
        partitions: (topic.num_partitions != -1).then_some(topic.num_partitions),
        replication: match topic.replication_factor {
            -1 => ReplicationFactor::Default,
            factor => ReplicationFactor::Exactly(factor),
        },
        assignments: assignments.collect(),
        configs: configs.collect(),
    }
}

fn result(reply: TopicReply<CreatedTopic>) -> CreatableTopicResult {
    let name = Str::from(reply.name.as_str());
    match reply.result {
        Ok(topic) => CreatableTopicResult {
            name,
            topic_id: topic.id,
            error_message: None,
            num_partitions: topic.partitions,
            replication_factor: topic.replication_factor,
            configs: Some(topic.configs.iter().map(config).collect()),
            ..CreatableTopicResult::default()
        },
        Err(refusal) => {
            let (error_code, error_message) = errors::refusal(&refusal);
            CreatableTopicResult {
                name,
                error_code,
                error_message,
                ..CreatableTopicResult::default()
            }
        }
    }
}

fn config(config: &DescribedConfig) -> CreatableTopicConfigs {
    CreatableTopicConfigs {
        name: Str::from(config.name.as_str()),
        value: config.value.as_deref().map(Str::from),
        read_only: config.read_only,
        config_source: config.source.wire(),
        is_sensitive: config.sensitive,
    }
}
