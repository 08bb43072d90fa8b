//! ApiVersions: reports the supported API versions and feature levels.
//!
//! Versions: 0-5
//! Behaviour: served before authentication; the response header is always version 0. An unsupported
//! version gets a version 0 response with `UNSUPPORTED_VERSION` and the range of this API, so that
//! the client can retry.
//! - 3: the client's software name and version, which must be well formed (KIP-511).
//! - 5: the cluster and node that the client expects (KIP-1242). Any other node returns
//!   `REBOOTSTRAP_REQUIRED`, and the client goes back to its bootstrap servers.
//!
//! Not done: features whose lowest level is 0 are left out below version 4 (KAFKA-17011) because
//! clients cannot read them.

use thalweg_metadata::controller::FEATURES;
use thalweg_model::ErrorCode;
use thalweg_wire::header::RequestHeader;
use thalweg_wire::messages::api_versions_response::{
    ApiVersion, FinalizedFeatureKey, SupportedFeatureKey,
};
use thalweg_wire::messages::{ApiVersionsRequest, ApiVersionsResponse};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::KafkaApi;
use crate::kafka::api::{Api, CLI_CLIENT_ID, HTTP_CLIENT_ID};
use crate::kafka::call::{Call, Caller, Outcome, Reply};
use crate::telemetry::clipped;

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::ApiVersions, 0, 5, handle);

/// First version whose clients can read a feature with a lowest level of 0.
const LOWEST_LEVEL_ZERO_FROM: i16 = 4;
/// The client software names of the command line, the HTTP API and edge nodes.
const OWN_CLIENTS: [&str; 3] = [CLI_CLIENT_ID, HTTP_CLIENT_ID, "thalweg-edge"];
/// The worker's client software name, and the one extension that it uses. It also tells the worker
/// that the broker is Thalweg.
const OF_WORKER: (&str, ApiKey) = ("thalweg-flow", ApiKey::DescribeCompaction);
/// Advertised only if the metrics have a destination, as in Kafka.
const CLIENT_METRICS: [ApiKey; 2] = [ApiKey::GetTelemetrySubscriptions, ApiKey::PushTelemetry];

fn handle(call: Call) -> Reply {
    call.respond(|request, caller| serve(&request, caller))
}

fn serve(request: &ApiVersionsRequest, caller: &Caller) -> ApiVersionsResponse {
    let is_valid_name = |name: &str| {
        // [a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?
        let inner = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'.';
        let ends = [name.bytes().next(), name.bytes().last()];
        ends.iter()
            .all(|end| end.is_some_and(|b| b.is_ascii_alphanumeric()))
            && name.bytes().all(inner)
    };
    let software = [
        &request.client_software_name,
        &request.client_software_version,
    ];
    if caller.version >= 3 && !software.into_iter().all(|name| is_valid_name(name)) {
        return error_response(ErrorCode::InvalidRequest);
    }
    if let Err(error) = check_node_identity(request, &caller.kafka) {
        return error_response(error);
    }

    caller.peer.stall.on_api_versions(software[0]);
    let accepts_metrics = caller.kafka.telemetry.pipeline.is_some();
    if accepts_metrics && caller.version >= 3 {
        (caller.peer.software).get_or_init(|| Box::new(software.map(|it| clipped(it))));
    }

    let mut api_keys = advertised_apis(&request.client_software_name, caller.peer.is_at_controller);
    api_keys
        .retain(|api| accepts_metrics || !CLIENT_METRICS.map(ApiKey::code).contains(&api.api_key));
    if caller.peer.is_restricted {
        api_keys.retain(|advertised| {
            let api = ApiKey::from_code(advertised.api_key).and_then(crate::kafka::api::find);
            api.is_some_and(Api::is_served_while_waiting)
        });
    }

    let cluster = &caller.kafka.cluster;
    let readable = FEATURES
        .iter()
        .filter(|feature| caller.version >= LOWEST_LEVEL_ZERO_FROM || *feature.levels.start() > 0);
    let supported = readable.map(|feature| SupportedFeatureKey {
        name: Str::from(feature.name),
        min_version: *feature.levels.start(),
        max_version: *feature.levels.end(),
    });

    let image = cluster.image();
    let finalized = FEATURES.iter().filter_map(|feature| {
        let level = image.finalized_level(feature.name);
        (level > 0).then(|| FinalizedFeatureKey {
            name: Str::from(feature.name),
            min_version_level: level,
            max_version_level: level,
        })
    });

    ApiVersionsResponse {
        api_keys,
        supported_features: supported.collect(),
        finalized_features_epoch: cluster.applied().value(),
        finalized_features: finalized.collect(),
        ..ApiVersionsResponse::default()
    }
}

fn error_response(error: ErrorCode) -> ApiVersionsResponse {
    ApiVersionsResponse {
        error_code: error.code(),
        ..ApiVersionsResponse::default()
    }
}

/// Checks that this is the node that the client expects. Other nodes and other clusters can reuse
/// an address.
fn check_node_identity(request: &ApiVersionsRequest, kafka: &KafkaApi) -> Result<(), ErrorCode> {
    match (request.cluster_id.as_deref(), request.node_id) {
        (None, -1) => Ok(()),
        (None, _) | (Some(_), -1) => Err(ErrorCode::InvalidRequest),
        (Some(cluster), id) => {
            let is_this_node = kafka.cluster.image().cluster_id() == Some(cluster)
                && id == kafka.cluster.node_id().0;
            is_this_node
                .then_some(())
                .ok_or(ErrorCode::RebootstrapRequired)
        }
    }
}

/// Thalweg's extension APIs are advertised only to its own clients, because other clients may not
/// tolerate API keys that Kafka lacks.
fn advertised_apis(client: &str, is_at_controller: bool) -> Vec<ApiVersion> {
    let apis = crate::kafka::api::all().iter();
    let apis = apis.filter(|api| !is_at_controller || api.is_served_at_controller());
    let apis = apis.filter(|api| {
        !api.key.is_extension() || OWN_CLIENTS.contains(&client) || (client, api.key) == OF_WORKER
    });
    apis.map(|api| ApiVersion {
        api_key: api.key.code(),
        min_version: api.announced_min,
        max_version: api.versions.1,
    })
    .collect()
}

/// Responds to a request with an unsupported version.
pub(crate) fn unsupported(kafka: &KafkaApi, header: &RequestHeader) -> Reply {
    let own = advertised_apis("", false)
        .into_iter()
        .filter(|api| api.api_key == ApiKey::ApiVersions.code());
    let response = ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        api_keys: own.collect(),
        ..ApiVersionsResponse::default()
    };
    Reply::Now(Outcome::response_with_version(
        kafka,
        &response,
        0,
        header.correlation_id,
    ))
}
