//! The audited fields of each admin request. No other fields are recorded, which keeps out
//! passwords, tokens and modules.

use std::rc::Rc;

use thalweg_metadata::MetadataImage;
use thalweg_metadata::config::{
    ConfigType, broker_keys, client_metrics_keys, group_keys, topic_keys,
};
use thalweg_model::acl::{Operation, PatternType, Permission, ResourceType};
use thalweg_wire::{ApiKey, Request, Str, messages};

use super::changes::{Change, Handler, Target, record};
use crate::kafka::call::{Call, Reply};
use crate::telemetry::audit::{Activity, Audit, Resource};
use crate::telemetry::clipped;

type Recorder = fn(&Rc<Audit>, Call, Handler) -> Reply;

/// Each row: a request, its activity, its targets, and how its response reports on each if it does.
macro_rules! changes {
    ($($name:ident $activity:ident |$request:pat_param, $image:pat_param| $targets:expr
        $(, |$response:ident| $results:expr)?;)*) => {
        $(impl Change for messages::$name {
            const ACTIVITY: Activity = Activity::$activity;

            fn targets(&self, $image: &MetadataImage) -> Vec<Target> {
                let $request = self;
                limited($targets)
            }

            $(fn results($response: &Self::Response) -> Vec<(String, i16)> {
                let results = $results.take(2 * TARGETS_MAX);
                results.map(|(key, code)| (key.to_string(), code)).collect()
            })?
        })*

        pub(super) fn recorder(key: ApiKey) -> Option<Recorder> {
            $(if key == messages::$name::KEY {
                return Some(record::<messages::$name>);
            })*
            None
        }
    };
}

changes! {
    CreateTopicsRequest Create
        |request, _| request.topics.iter().filter(|_| !request.validate_only).map(|it| {
            let topic = Resource::new("TOPIC", &it.name)
                .with("partitions", it.num_partitions)
                .with("replication_factor", it.replication_factor);
            let configs = it.configs.iter().map(|config| (&config.name, 0, &config.value));
            (it.name.to_string(), with_configs(topic, configs))
        }),
        |response| response.topics.iter().map(|it| (&it.name, it.error_code));
    DeleteTopicsRequest Delete
        |request, image| request.topic_names.iter().map(|name| named("TOPIC", name)).chain(
            request.topics.iter().map(|it| match &it.name {
                Some(name) => named("TOPIC", name),
                None => {
                    let name = image.topic_by_id(it.topic_id).map_or("", |topic| &topic.name);
                    (it.topic_id.to_string(), Resource::new("TOPIC", name).with("id", it.topic_id))
                }
            })
        ),
        |response| response.responses.iter().flat_map(|it| {
            [text(&it.name).to_owned(), it.topic_id.to_string()].map(|key| (key, it.error_code))
        });
    CreatePartitionsRequest Update
        |request, _| request.topics.iter().filter(|_| !request.validate_only).map(|it| {
            (it.name.to_string(), Resource::new("TOPIC", &it.name).with("partitions", it.count))
        }),
        |response| response.results.iter().map(|it| (&it.name, it.error_code));
    DeleteRecordsRequest Delete
        |request, _| request.topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| {
            let (key, resource) = partition(&topic.name, it.partition_index);
            (key, resource.with("offset", it.offset))
        })),
        |response| response.topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| {
            (partition(&topic.name, it.partition_index).0, it.error_code)
        }));
    AlterConfigsRequest Update
        |request, _| request.resources.iter().filter(|_| !request.validate_only).map(|it| {
            let (key, resource) = configured(it.resource_type, &it.resource_name);
            (key, with_configs(resource, it.configs.iter().map(|config| (&config.name, 0, &config.value))))
        }),
        |response| response.responses.iter()
            .map(|it| (configured(it.resource_type, &it.resource_name).0, it.error_code));
    // The state of a table changes as a part of writing its records.
    IncrementalAlterConfigsRequest Update
        |request, _| request.resources.iter().filter(|it| !request.validate_only && it.resource_type != thalweg_client::tables::RESOURCE_TYPE).map(|it| {
            let (key, resource) = configured(it.resource_type, &it.resource_name);
            let configs = it.configs.iter().map(|config| (&config.name, config.config_operation, &config.value));
            (key, with_configs(resource, configs))
        }),
        |response| response.responses.iter()
            .map(|it| (configured(it.resource_type, &it.resource_name).0, it.error_code));
    CreateAclsRequest Create
        |request, _| request.creations.iter().enumerate().map(|(at, it)| {
            let codes = [it.resource_type, it.resource_pattern_type, it.operation, it.permission_type];
            (at.to_string(), acl([&it.resource_name, &it.principal, &it.host].map(Some), codes))
        }),
        |response| response.results.iter().map(|it| it.error_code).enumerate();
    DeleteAclsRequest Delete
        |request, _| request.filters.iter().enumerate().map(|(at, it)| {
            let texts = [&it.resource_name_filter, &it.principal_filter, &it.host_filter];
            let codes = [it.resource_type_filter, it.pattern_type_filter, it.operation, it.permission_type];
            (at.to_string(), acl(texts.map(Option::as_ref), codes))
        }),
        |response| response.filter_results.iter().map(|it| it.error_code).enumerate();
    AlterUserScramCredentialsRequest Update
        |request, _| request.deletions.iter().map(|it| (&it.name, "delete", it.mechanism))
            .chain(request.upsertions.iter().map(|it| (&it.name, "set", it.mechanism)))
            .map(|(name, change, mechanism)| {
                let mechanism = if mechanism == 1 { "SCRAM-SHA-256" } else { "SCRAM-SHA-512" };
                (name.to_string(), Resource::new("USER", name).with(change, mechanism))
            }),
        |response| response.results.iter().map(|it| (&it.user, it.error_code));
    AlterClientQuotasRequest Update
        |request, _| request.entries.iter().filter(|_| !request.validate_only).map(|it| {
            let name = entity(it.entity.iter().map(|part| (&part.entity_type, &part.entity_name)));
            let quota = it.ops.iter().fold(Resource::new("QUOTA", &name), |quota, op| {
                if op.remove { quota.with(&op.key, DELETED) } else { quota.with(&op.key, op.value) }
            });
            (name, quota)
        }),
        |response| response.entries.iter().map(|it| {
            (entity(it.entity.iter().map(|part| (&part.entity_type, &part.entity_name))), it.error_code)
        });
    CreateDelegationTokenRequest Create
        |request, _| [named("DELEGATION_TOKEN", text(&request.owner_principal_name))];
    RenewDelegationTokenRequest Update |_, _| [named("DELEGATION_TOKEN", "")];
    ExpireDelegationTokenRequest Delete |_, _| [named("DELEGATION_TOKEN", "")];
    DeleteGroupsRequest Delete
        |request, _| request.groups_names.iter().map(|name| named("GROUP", name)),
        |response| response.results.iter().map(|it| (&it.group_id, it.error_code));
    OffsetDeleteRequest Delete
        |request, _| request.topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| {
            offset(&request.group_id, &topic.name, it.partition_index)
        })),
        |response| response.topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| {
            (partition(&topic.name, it.partition_index).0, it.error_code)
        }));
    AlterShareGroupOffsetsRequest Update
        |request, _| request.topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| {
            let (key, group) = offset(&request.group_id, &topic.topic_name, it.partition_index);
            (key, group.with("offset", it.start_offset))
        })),
        |response| response.responses.iter().flat_map(|topic| topic.partitions.iter().map(|it| {
            (partition(&topic.topic_name, it.partition_index).0, it.error_code)
        }));
    DeleteShareGroupOffsetsRequest Delete
        |request, _| request.topics.iter().map(|it| {
            let group = Resource::new("GROUP", &request.group_id);
            (it.topic_name.to_string(), group.with("topic", &it.topic_name))
        }),
        |response| response.responses.iter().map(|it| (&it.topic_name, it.error_code));
    AlterPartitionReassignmentsRequest Update
        |request, _| request.topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| {
            let (key, resource) = partition(&topic.name, it.partition_index);
            let replicas = it.replicas.as_ref().map(|replicas| format!("{replicas:?}"));
            (key, resource.with("replicas", replicas.as_deref().unwrap_or("[cancelled]")))
        })),
        |response| response.responses.iter().flat_map(|topic| topic.partitions.iter().map(|it| {
            (partition(&topic.name, it.partition_index).0, it.error_code)
        }));
    AlterReplicaLogDirsRequest Update
        |request, _| request.dirs.iter().flat_map(|dir| dir.topics.iter().flat_map(move |topic| {
            let partitions = topic.partitions.iter().map(|&index| partition(&topic.name, index));
            partitions.map(move |(key, resource)| (key, resource.with("directory", &dir.path)))
        })),
        |response| response.results.iter().flat_map(|topic| topic.partitions.iter().map(|it| {
            (partition(&topic.topic_name, it.partition_index).0, it.error_code)
        }));
    ElectLeadersRequest Update
        |request, _| request.topic_partitions.iter().flatten()
            .flat_map(|topic| topic.partitions.iter().map(|&index| partition(&topic.topic, index)))
            .chain(request.topic_partitions.is_none().then(|| named("CLUSTER", "kafka-cluster")))
            .map(|(key, resource)| (key, resource.with("unclean", request.election_type == 1))),
        |response| response.replica_election_results.iter().flat_map(|topic| {
            let results = topic.partition_result.iter();
            results.map(|it| (partition(&topic.topic, it.partition_id).0, it.error_code))
        }).chain([("kafka-cluster".to_owned(), response.error_code)]);
    WriteTxnMarkersRequest Update
        |request, _| request.markers.iter().map(|it| {
            let (key, producer) = named("PRODUCER", &it.producer_id.to_string());
            (key, producer.with("commit", it.transaction_result))
        });
    UpdateFeaturesRequest Update
        |request, _| request.feature_updates.iter().filter(|_| !request.validate_only).map(|it| {
            let (key, feature) = named("FEATURE", &it.feature);
            (key, feature.with("level", it.max_version_level))
        });
    UnregisterBrokerRequest Delete |request, _| [node(request.broker_id)];
    UnregisterControllerRequest Delete |request, _| [node(request.controller_id)];
    AddRaftVoterRequest Create |request, _| [node(request.voter_id)];
    RemoveRaftVoterRequest Delete |request, _| [node(request.voter_id)];
    AlterBalanceRequest Update
        |request, _| {
            let balancer = Resource::new("BALANCER", &request.action)
                .with("nodes", format!("{:?}", request.nodes))
                .with("replicas_min", request.replicas_min)
                .with("fewer_replicas", request.fewer_replicas);
            [(String::new(), balancer)]
        };
    AlterLinkRequest Update
        |request, _| {
            let action = thalweg_link::Action::from_code(request.action).map(|it| format!("{it:?}"));
            let link = Resource::new("LINK", &request.name)
                .with("action", action.unwrap_or_default())
                .with("force", request.force)
                .with("delete_topics", request.delete_topics)
                .with("topics", request.topics.join(","));
            [(String::new(), request.settings.iter().fold(link, |link, it| {
                let is_public = thalweg_link::settings::is_public(&it.key);
                link.with(&it.key, if is_public { it.value.as_str() } else { HIDDEN })
            }))]
        };
    BindEdgeTopicRequest Create
        |request, _| [(String::new(), Resource::new("EDGE", &request.edge).with("topic", &request.topic))];
    ReleaseEdgeTopicsRequest Update
        |request, _| [(String::new(), Resource::new("EDGE", &request.edge)
            .with("principal", request.principal.as_deref().unwrap_or_default()))];
    StoreSmartModuleRequest Create
        |request, _| (!request.validate_only).then(|| named("SMARTMODULE", &request.name));
    DeleteSmartModulesRequest Delete
        |request, _| request.names.iter().map(|name| named("SMARTMODULE", name)),
        |response| response.results.iter().map(|it| (&it.name, it.error_code));
}

/// The maximum number of resources recorded per request.
const TARGETS_MAX: usize = 20_000;

/// Applies `TARGETS_MAX`. A final entry marks a truncated list.
fn limited(targets: impl IntoIterator<Item = Target>) -> Vec<Target> {
    let mut targets: Vec<_> = targets.into_iter().take(TARGETS_MAX + 1).collect();
    if let Some((_, excess)) = targets.get_mut(TARGETS_MAX) {
        *excess = Resource::new("CLUSTER", "kafka-cluster").with("truncated", true);
    }
    targets
}

const DELETED: &str = "[deleted]";
const HIDDEN: &str = "[hidden]";

/// String configs that cannot hold a secret.
const PLAIN_TEXTS: [&str; 7] = [
    "cleanup.policy",
    "compression.type",
    "log.cleanup.policy",
    "match",
    "metrics",
    "produce.errors.deadletterqueue.topic.name",
    "view.source",
];

fn text(text: &Option<Str>) -> &str {
    text.as_deref().unwrap_or_default()
}

fn named(kind: &'static str, name: &str) -> Target {
    (name.to_owned(), Resource::new(kind, name))
}

fn node(id: i32) -> Target {
    named("NODE", &id.to_string())
}

fn partition(topic: &str, index: i32) -> Target {
    let resource = Resource::new("TOPIC", topic).with("partition", index);
    (format!("{index} {}", clipped(topic)), resource)
}

fn offset(group: &str, topic: &str, index: i32) -> Target {
    let resource = Resource::new("GROUP", group).with("topic", clipped(topic));
    (partition(topic, index).0, resource.with("partition", index))
}

fn configured(kind: i8, name: &str) -> Target {
    let label = match kind {
        2 => "TOPIC",
        4 => "BROKER",
        8 => "BROKER_LOGGER",
        16 => "CLIENT_METRICS",
        32 => "GROUP",
        _ => "UNKNOWN",
    };
    (format!("{kind} {name}"), Resource::new(label, name))
}

/// Adds configs, each with the number of its operation. Values that could be secrets are hidden.
fn with_configs<'a>(
    resource: Resource,
    configs: impl Iterator<Item = (&'a Str, i8, &'a Option<Str>)>,
) -> Resource {
    use ConfigType::{Boolean, Double, Int, Long, Short};
    let tables = [
        topic_keys(),
        broker_keys(),
        group_keys(),
        client_metrics_keys(),
    ];

    configs.fold(resource, |resource, (name, operation, value)| {
        let key = tables.iter().find_map(|table| table.get(name));
        let is_plain = key
            .is_some_and(|key| matches!(key.kind, Boolean | Int | Short | Long | Double))
            || PLAIN_TEXTS.contains(&name.as_str());
        let value = if is_plain { text(value) } else { HIDDEN };
        match operation {
            1 => resource.with(name, DELETED),
            2 => resource.with(name, format_args!("[append] {value}")),
            3 => resource.with(name, format_args!("[subtract] {value}")),
            _ => resource.with(name, value),
        }
    })
}

/// An ACL, or a filter for ACLs.
fn acl(texts: [Option<&Str>; 3], [kind, pattern, operation, permission]: [i8; 4]) -> Resource {
    const ANY: &str = "ANY";
    let [name, principal, host] = texts.map(|text| text.map_or(ANY, Str::as_str));
    let pattern = PatternType::numbered(pattern)
        .map_or(if pattern == 2 { "MATCH" } else { ANY }, PatternType::name);
    Resource::new("ACL", name)
        .with(
            "resource_type",
            ResourceType::numbered(kind).map_or(ANY, ResourceType::name),
        )
        .with("pattern_type", pattern)
        .with("principal", principal)
        .with("host", host)
        .with(
            "operation",
            Operation::numbered(operation).map_or(ANY, Operation::name),
        )
        .with(
            "permission",
            Permission::numbered(permission).map_or(ANY, Permission::name),
        )
}

/// The entity of a quota, as in `client-id=a,user=b`.
fn entity<'a>(parts: impl Iterator<Item = (&'a Str, &'a Option<Str>)>) -> String {
    let parts =
        parts.map(|(kind, name)| format!("{kind}={}", name.as_deref().unwrap_or("<default>")));
    let mut parts: Vec<_> = parts.collect();
    parts.sort();
    parts.join(",")
}
