//! The configuration of a topic or a broker.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use thalweg_client::quantity::in_unit_of;
use thalweg_client::{Client, check_text};
use thalweg_metadata::config::{is_balancer_setting, is_security_setting};
use thalweg_metadata::start::thalweg_default;
use thalweg_wire::Str;
use thalweg_wire::messages::describe_configs_request::DescribeConfigsResource;
use thalweg_wire::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use thalweg_wire::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};
use utoipa::ToSchema;

use super::brokers::connect;
use super::image;
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::extract::Body;
use crate::limits::CONFIGS_MAX;

const RESOURCE_TOPIC: i8 = 2;
const RESOURCE_BROKER: i8 = 4;
const SET: i8 = 0;
const DELETE: i8 = 1;

const BALANCER_SETTINGS: [&str; 6] = [
    "thalweg.balancer.bytes.per.second",
    "thalweg.balancer.dead.node.ms",
    "thalweg.balancer.disk.percent.max",
    "thalweg.balancer.interval.ms",
    "thalweg.balancer.mode",
    "thalweg.balancer.moves.per.node",
];

/// Whether a change is refused or would wait for a restart, although DescribeConfigs follows Kafka
/// in not calling the config read-only.
fn is_fixed(name: &str) -> bool {
    let fixed = [
        "listeners",
        "listener.security.protocol.map",
        "config.providers",
        "view.source",
    ];
    fixed.contains(&name) || is_security_setting(name)
}

/// Whether a broker's setting can change only for all brokers at once.
fn is_cluster_wide(name: &str) -> bool {
    is_balancer_setting(name) || name == "min.insync.replicas"
}

/// The value of a config. A text may have the units of the command line, as in `7d` or `10GiB`.
#[derive(Deserialize, ToSchema)]
#[serde(
    untagged,
    expecting = "a config value must be a string, an integer or a boolean"
)]
pub(super) enum Setting {
    Text(String),
    Integer(i64),
    Flag(bool),
}

impl Setting {
    pub(super) fn text_for(&self, name: &str) -> Str {
        match self {
            Self::Text(text) => in_unit_of(name, text).map_or_else(|| text.into(), Str::from),
            Self::Integer(number) => number.to_string().into(),
            Self::Flag(flag) => flag.to_string().into(),
        }
    }
}

pub(super) fn check_count(configs: usize) -> ApiResult<()> {
    if configs > CONFIGS_MAX {
        return Err(ApiError::invalid(format!(
            "a request has at most {CONFIGS_MAX} configs"
        )));
    }
    Ok(())
}

#[derive(Serialize, ToSchema)]
pub(super) struct Config {
    name: String,
    /// Null if it is sensitive.
    value: Option<String>,
    /// Whether it is set on the topic or the broker itself, and can be reset.
    overridden: bool,
    source: Source,
    /// Whether it cannot change, or only with a restart.
    read_only: bool,
    /// Whether Thalweg uses it. It accepts the other settings of Kafka for compatibility.
    has_effect: bool,
    /// Whether a change applies to all brokers.
    cluster_wide: bool,
    sensitive: bool,
    /// If it is overridden: the setting that applies after a reset, as `name=value`, if it is known.
    fallback: Option<String>,
}

/// Where a value is set. `file` stands for everything that the broker was started with.
#[derive(Clone, Copy, PartialEq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum Source {
    Topic,
    Broker,
    Cluster,
    File,
    Default,
}

type Changes = BTreeMap<String, Option<Setting>>;

/// A topic or a broker.
struct Resource {
    kind: i8,
    name: Str,
    /// The resource's name in error messages.
    title: String,
    /// The source of the configs that are set on it.
    own_source: Source,
}

impl Resource {
    fn topic(name: &str) -> Self {
        Self {
            kind: RESOURCE_TOPIC,
            name: name.into(),
            title: format!("topic '{name}'"),
            own_source: Source::Topic,
        }
    }

    fn broker(id: i32) -> Self {
        Self {
            kind: RESOURCE_BROKER,
            name: id.to_string().into(),
            title: format!("broker {id}"),
            own_source: Source::Broker,
        }
    }

    fn all_brokers() -> Self {
        Self {
            kind: RESOURCE_BROKER,
            name: Str::default(),
            title: "the cluster".to_owned(),
            own_source: Source::Cluster,
        }
    }

    fn describe_request(&self) -> DescribeConfigsRequest {
        DescribeConfigsRequest {
            resources: vec![DescribeConfigsResource {
                resource_type: self.kind,
                resource_name: self.name.clone(),
                configuration_keys: None,
            }],
            include_synonyms: true,
            ..Default::default()
        }
    }

    fn configs(
        &self,
        caller: &Caller,
        mut response: DescribeConfigsResponse,
    ) -> ApiResult<Json<Vec<Config>>> {
        let result = response.results.pop().unwrap_or_default();
        let subject = format!("cannot read the configuration of {}", self.title);
        check_text(result.error_code, result.error_message.as_ref(), &subject)?;
        let is_view = self.kind == RESOURCE_TOPIC
            && (image(caller)?.topic(&self.name)).is_some_and(|it| it.view_of.is_some());
        let configs = result.configs.into_iter().map(|it| {
            let source = match it.config_source {
                1 => Source::Topic,
                2 => Source::Broker,
                3 => Source::Cluster,
                4 => Source::File,
                _ => Source::Default,
            };
            let cluster_wide = self.kind == RESOURCE_BROKER && is_cluster_wide(&it.name);
            // The cluster always has a min.insync.replicas, so that cannot be reset.
            let own_source = if is_balancer_setting(&it.name) {
                Source::Cluster
            } else {
                self.own_source
            };
            let overridden = source == own_source;
            let next = it.synonyms.get(1).filter(|_| overridden);
            let fallback =
                next.and_then(|it| Some(format!("{}={}", it.name.as_str(), it.value.as_deref()?)));
            Config {
                overridden,
                source,
                read_only: it.read_only || is_fixed(&it.name),
                // A view has no storage.
                has_effect: (!is_view || it.name.starts_with("view."))
                    && (caller.guard.node).has_effect(&it.name, self.kind == RESOURCE_TOPIC),
                cluster_wide,
                sensitive: it.is_sensitive,
                fallback,
                name: it.name.into(),
                value: it.value.map(String::from),
            }
        });

        let mut configs: Vec<_> = configs.collect();
        // DescribeConfigs has these only while they are set.
        let optional: &[&str] = match self.kind {
            RESOURCE_BROKER => &BALANCER_SETTINGS,
            _ if is_view => &["view.transforms"],
            _ => &[],
        };
        for &name in optional {
            if configs.iter().all(|it| it.name != name) {
                configs.push(Config {
                    name: name.to_owned(),
                    value: Some(thalweg_default(name).unwrap_or_default().to_owned()),
                    overridden: false,
                    source: Source::Default,
                    read_only: false,
                    has_effect: true,
                    cluster_wide: is_cluster_wide(name),
                    sensitive: false,
                    fallback: None,
                });
            }
        }
        configs.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Json(configs))
    }

    fn alter_request(&self, changes: &Changes) -> ApiResult<IncrementalAlterConfigsRequest> {
        check_count(changes.len())?;
        let configs = changes.iter().map(|(name, value)| AlterableConfig {
            name: name.into(),
            config_operation: if value.is_some() { SET } else { DELETE },
            value: value.as_ref().map(|it| it.text_for(name)),
        });
        Ok(IncrementalAlterConfigsRequest {
            resources: vec![AlterConfigsResource {
                resource_type: self.kind,
                resource_name: self.name.clone(),
                configs: configs.collect(),
            }],
            validate_only: false,
        })
    }

    fn check_alter_response(
        &self,
        response: &IncrementalAlterConfigsResponse,
    ) -> ApiResult<StatusCode> {
        let subject = format!("cannot change the configuration of {}", self.title);
        for result in &response.responses {
            check_text(result.error_code, result.error_message.as_ref(), &subject)?;
        }
        Ok(StatusCode::NO_CONTENT)
    }
}

/// Stops or resumes the assignment of new replicas to a broker. The request goes to any broker,
/// because this one may be down.
pub(super) async fn set_cordoned(client: &Client, id: i32, is_cordoned: bool) -> ApiResult<()> {
    let directories = is_cordoned.then(|| Setting::Text("*".to_owned()));
    let changes = Changes::from([("cordoned.log.dirs".to_owned(), directories)]);
    let broker = Resource::broker(id);
    let response = client.send(&broker.alter_request(&changes)?).await?;
    broker.check_alter_response(&response).map(drop)
}

/// The effective configuration of a topic.
#[utoipa::path(get, path = "/topics/{topic}/configs", operation_id = "describe_configs", tag = "topics", params(("topic" = String, Path)),
    responses((status = OK, body = Vec<Config>)))]
pub(super) async fn describe(
    caller: Caller,
    Path(topic): Path<String>,
) -> ApiResult<Json<Vec<Config>>> {
    let topic = Resource::topic(&topic);
    let response = caller.client().send(&topic.describe_request()).await?;
    topic.configs(&caller, response)
}

/// Sets configs of a topic, all or none. Null restores the default.
#[utoipa::path(patch, path = "/topics/{topic}/configs", operation_id = "alter_configs", tag = "topics", params(("topic" = String, Path)),
    request_body = BTreeMap<String, Setting>, responses((status = NO_CONTENT)))]
pub(super) async fn alter(
    caller: Caller,
    Path(topic): Path<String>,
    Body(changes): Body<Changes>,
) -> ApiResult<StatusCode> {
    let topic = Resource::topic(&topic);
    let response = caller
        .client()
        .send(&topic.alter_request(&changes)?)
        .await?;
    topic.check_alter_response(&response)
}

/// The effective configuration of a broker.
#[utoipa::path(get, path = "/brokers/{broker}/configs", operation_id = "describe_broker_configs", tag = "cluster", params(("broker" = i32, Path)),
    responses((status = OK, body = Vec<Config>)))]
pub(super) async fn describe_broker(
    caller: Caller,
    Path(broker): Path<String>,
) -> ApiResult<Json<Vec<Config>>> {
    let (id, connection) = connect(&caller, &broker).await?;
    let broker = Resource::broker(id);
    let response = connection.send(&broker.describe_request()).await?;
    broker.configs(&caller, response)
}

/// Sets configs of a running broker, all or none. Null removes a value that was set in this way.
/// A request with only `cluster_wide` settings changes them for the whole cluster.
#[utoipa::path(patch, path = "/brokers/{broker}/configs", operation_id = "alter_broker_configs", tag = "cluster", params(("broker" = i32, Path)),
    request_body = BTreeMap<String, Setting>, responses((status = NO_CONTENT)))]
pub(super) async fn alter_broker(
    caller: Caller,
    Path(broker): Path<String>,
    Body(changes): Body<Changes>,
) -> ApiResult<StatusCode> {
    let (id, connection) = connect(&caller, &broker).await?;
    let broker = if changes.keys().all(|name| is_cluster_wide(name)) {
        Resource::all_brokers()
    } else {
        Resource::broker(id)
    };
    let response = connection.send(&broker.alter_request(&changes)?).await?;
    broker.check_alter_response(&response)
}
