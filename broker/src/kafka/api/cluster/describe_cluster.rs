//! DescribeCluster: the cluster's id, its controller and its brokers.
//!
//! Versions: 0-2
//! Behaviour: reports each broker's endpoint for the listener that received the request.
//! - 1: the endpoint type: brokers, or controllers on the controller listener.
//! - 2: optionally includes fenced brokers, which are those that this node cannot reach.
//!
//! Not done: nothing.

use thalweg_metadata::record::Role;
use thalweg_model::ErrorCode;
use thalweg_wire::messages::describe_cluster_response::DescribeClusterBroker;
use thalweg_wire::messages::{DescribeClusterRequest, DescribeClusterResponse};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::api::Api;
use crate::kafka::api::security::authorized_operations::{CLUSTER_OPERATIONS, OPERATIONS_OMITTED};
use crate::kafka::call::{Call, Caller, Reply};

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::DescribeCluster, 0, 2, handle);

/// Kafka's endpoint type codes.
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

fn handle(call: Call) -> Reply {
    call.respond(|request, caller| serve(&request, caller))
}

fn serve(request: &DescribeClusterRequest, caller: &Caller) -> DescribeClusterResponse {
    let (cluster, is_at_controller) = (&caller.kafka.cluster, caller.peer.is_at_controller);
    match (request.endpoint_type, is_at_controller) {
        (BROKERS, false) | (CONTROLLERS, true) => {}
        (BROKERS | CONTROLLERS, _) => {
            let (actual, requested) = if is_at_controller {
                ("CONTROLLER", "BROKER")
            } else {
                ("BROKER", "CONTROLLER")
            };
            let message = format!(
                "The request was sent to an endpoint of type {actual}, but we wanted an endpoint of type {requested}"
            );
            return error_response(ErrorCode::MismatchedEndpointType, &message);
        }
        (other, _) => {
            let message = format!("Unsupported endpoint type {other}");
            return error_response(ErrorCode::UnsupportedEndpointType, &message);
        }
    }

    let (other_role, controller) = if is_at_controller {
        (Role::Broker, cluster.controller())
    } else {
        (Role::Controller, cluster.controller_for_clients())
    };
    let image = caller.kafka.cluster.image();
    let is_shown = |id| request.include_fenced_brokers || caller.kafka.cluster.is_available(id);
    let brokers = image
        .nodes()
        .filter(|node| image.quorum().role(node.id) != other_role && is_shown(node.id));
    let brokers = brokers.filter_map(|broker| {
        let (host, port) = caller
            .peer
            .endpoint_of(broker, caller.kafka.cluster.node_id())?;
        Some(DescribeClusterBroker {
            broker_id: broker.id.0,
            host,
            port,
            rack: broker.rack.as_deref().map(Str::from),
            is_fenced: !caller.kafka.cluster.is_available(broker.id),
        })
    });

    let include_operations = request.include_cluster_authorized_operations;
    DescribeClusterResponse {
        cluster_id: image.cluster_id().map(Str::from).unwrap_or_default(),
        endpoint_type: request.endpoint_type,
        controller_id: controller.map_or(-1, |id| id.0),
        brokers: brokers.collect(),
        cluster_authorized_operations: if include_operations {
            CLUSTER_OPERATIONS
        } else {
            OPERATIONS_OMITTED
        },
        ..DescribeClusterResponse::default()
    }
}

fn error_response(code: ErrorCode, message: &str) -> DescribeClusterResponse {
    DescribeClusterResponse {
        error_code: code.code(),
        error_message: Some(Str::from(message)),
        ..DescribeClusterResponse::default()
    }
}
