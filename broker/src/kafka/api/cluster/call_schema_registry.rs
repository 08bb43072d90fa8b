//! CallSchemaRegistry: passes a request to the schema registry, so that workers need neither its
//! address nor other credentials.
//!
//! Versions: 0
//! Behaviour: the request has an HTTP method, target and body, and the response has a status and a
//! body. The registry applies the ACLs of the connection's principal. It needs no HTTP listener.
//! Not done: only reading, looking up and registering a schema, and deleting a subject, are
//! supported. The edge build responds with status 501.

use bytes::Bytes;
use thalweg_wire::ApiKey;
use thalweg_wire::messages::{CallSchemaRegistryRequest, CallSchemaRegistryResponse};

use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::CallSchemaRegistry, 0, 0, handle);

const NO_REGISTRY: &[u8] = br#"{"error_code":501,"message":"this broker has no schema registry"}"#;

fn handle(call: Call) -> Reply {
    call.respond_later(respond)
}

#[cfg_attr(
    not(feature = "http-api"),
    expect(unused_variables, reason = "the edge build has no registry")
)]
async fn respond(request: CallSchemaRegistryRequest, caller: Caller) -> CallSchemaRegistryResponse {
    #[cfg(feature = "http-api")]
    if let Some(schemas) = caller.kafka.writer.schemas.get() {
        let principal = std::sync::Arc::from(&*caller.peer.login.principal());
        return schemas.call(principal, caller.peer.address, request).await;
    }
    CallSchemaRegistryResponse {
        status: 501,
        body: Bytes::from_static(NO_REGISTRY),
        ..CallSchemaRegistryResponse::default()
    }
}
