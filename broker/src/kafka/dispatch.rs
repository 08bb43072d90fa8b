//! Dispatches request frames to their handlers.

use std::rc::Rc;

use bytes::BytesMut;
use thalweg_wire::ApiKey;
use thalweg_wire::header::{HeaderError, RequestHeader};
use tracing::Instrument;

use super::api::cluster::alter_balance::gives_up_nodes;
use super::api::security::sasl_authenticate::step_raw;
use super::api::topics::incremental_alter_configs::names_loggers;
use super::call::{Call, Outcome, Reply};
use super::client::Client;
use super::decode::Incoming;
use super::forward::forward;
use super::{KafkaApi, api, audit, listings, request_quota};
use crate::metrics::RequestStamp;
use crate::net::messages::Frame;
use crate::scheduler::turns::attribute_to;

/// Parses a request's header. Returns its stamp for metrics, and either the call or an immediate
/// outcome.
pub(crate) fn receive(
    kafka: &Rc<KafkaApi>,
    peer: &Rc<Client>,
    frame: Frame<Incoming>,
) -> (RequestStamp, Result<Call, Outcome>) {
    let received_at = frame.received_at;
    let parts = match (frame.request, peer.login.is_raw()) {
        (Incoming::Undecoded(token), true) => Err(step_raw(kafka, peer, &token)),
        (Incoming::Decoded(..), true) => Err(Outcome::Close(
            "a request was received in place of a SASL token".to_owned(),
        )),
        (Incoming::Undecoded(mut body), false) => read_header(&mut body).map(|it| (it, body, None)),
        (Incoming::Decoded(header, decoded), false) => Ok((header, BytesMut::new(), Some(decoded))),
    };
    let call = parts.map(|(header, body, decoded)| {
        kafka.metrics.requests.record_request(header.key);
        Call {
            kafka: Rc::clone(kafka),
            peer: Rc::clone(peer),
            header,
            received_at,
            body,
            decoded,
        }
    });
    let stamp = RequestStamp {
        api: call.as_ref().ok().map(|call| call.header.key),
        arrived: received_at,
    };
    (stamp, call)
}

fn read_header(frame: &mut BytesMut) -> Result<RequestHeader, Outcome> {
    RequestHeader::split_from(frame).map_err(|error| match error {
        // As Kafka does: without the API's schema the request's end cannot be known.
        HeaderError::UnknownApi(key) => Outcome::Close(format!("unknown API key {key}")),
        HeaderError::Decode(error) => Outcome::Close(format!("malformed request header: {error}")),
    })
}

/// Calls the request's handler inside a span that lasts until the response is ready. At the default
/// log level the span costs one comparison.
pub(crate) fn perform(call: Call) -> Reply {
    let header = &call.header;
    attribute_to(header.key.spec().name);
    // The documented filter `thalweg::net=debug` selects connections, requests and ACL denials.
    let span = tracing::debug_span!(
        target: "thalweg::net::dispatch",
        "request",
        api = header.key.spec().name,
        version = header.version,
        correlation = header.correlation_id,
        client = header.client_id.as_deref(),
        peer = %call.peer.address,
        bytes = call.body_bytes(),
    );
    if span.is_disabled() {
        return handle(call);
    }

    match span.in_scope(|| handle(call)) {
        Reply::Ordering(order, future) => Reply::Ordering(order, Box::pin(future.instrument(span))),
        later @ (Reply::Later(_) | Reply::Appending(_)) => {
            Reply::later(later.outcome().instrument(span))
        }
        now @ Reply::Now(_) => now,
    }
}

fn handle(call: Call) -> Reply {
    let Some(spans) = call
        .kafka
        .telemetry
        .spans
        .as_ref()
        .filter(|it| it.is_sampled())
    else {
        return meter(call);
    };
    let span = spans.open(
        &call.header,
        call.peer.address,
        &call.peer.listener,
        call.received_at,
        call.body_bytes(),
    );
    meter(call).inspect(|outcome| {
        span.finish(match outcome {
            Outcome::Close(reason) => Some(reason),
            Outcome::Redirect(reason) => Some(reason),
            Outcome::Frame(_) | Outcome::NoResponse => None,
        });
    })
}

fn meter(call: Call) -> Reply {
    if call.kafka.cluster.has_quotas() && request_quota::applies(&call) {
        request_quota::metered(call, route)
    } else {
        route(call)
    }
}

fn route(call: Call) -> Reply {
    if !call.peer.login.is_complete() && !is_allowed_unauthenticated(call.header.key) {
        return Reply::Now(Outcome::Close(format!(
            "{} request received before SASL authentication",
            call.header.key.spec().name
        )));
    }

    // After its session expires, a client may only re-authenticate.
    if call.header.key != ApiKey::SaslHandshake
        && call
            .peer
            .login
            .is_session_expired(|| call.kafka.clock.tick())
    {
        let reason = "the SASL session expired without re-authentication";
        return Reply::Now(Outcome::Redirect(reason));
    }

    let api = api::find(call.header.key).filter(|api| api.accepts(call.header.version));
    if call.peer.is_restricted && !is_allowed_while_waiting(&call) {
        let reason = "the connection was opened while the node waited for other nodes";
        return Reply::Now(Outcome::Redirect(reason));
    }
    if call.peer.is_at_controller && api.is_some_and(|api| !api.is_served_at_controller()) {
        let name = call.header.key.spec().name;
        return Reply::Now(Outcome::Close(format!(
            "the controller listener does not serve {name}"
        )));
    }

    if api.is_some_and(|api| api.is_for_controller)
        && !call.kafka.cluster.is_controller()
        && !names_loggers(&call)
        && !gives_up_nodes(&call)
    {
        forward(call)
    } else if listings::may_be_long(&call) {
        listings::enqueue(call, handle_locally)
    } else {
        handle_locally(call)
    }
}

/// Whether a connection that was opened during the node's wait may send this request. Other clients
/// than the command line must try another broker, as if the port were closed. The connection ends
/// with the wait, because it was authenticated with metadata that may have been out of date.
fn is_allowed_while_waiting(call: &Call) -> bool {
    let is_served = |api: &api::Api| {
        api.is_served_while_waiting() && (!api.is_for_controller || gives_up_nodes(call))
    };
    call.kafka.cluster.is_waiting()
        && call.header.client_id.as_deref() == Some(api::CLI_CLIENT_ID)
        && api::find(call.header.key).is_some_and(is_served)
}

/// The APIs that a client needs in order to authenticate.
fn is_allowed_unauthenticated(key: ApiKey) -> bool {
    matches!(
        key,
        ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate
    )
}

/// Calls the handler on this node, without forwarding to the controller.
pub(super) fn handle_locally(call: Call) -> Reply {
    let header = &call.header;
    match api::find(header.key) {
        Some(api) if api.accepts(header.version) => match call.kafka.telemetry.audit.clone() {
            Some(audit) => audit::changes::handle(&audit, call, api.handle),
            None => (api.handle)(call),
        },
        // KIP-511: a client may send a newer version to discover the supported ones.
        _ if header.key == ApiKey::ApiVersions => {
            api::cluster::api_versions::unsupported(&call.kafka, header)
        }
        Some(_) | None => Reply::Now(Outcome::Close(format!(
            "version {} of {} is not supported",
            header.version,
            header.key.spec().name
        ))),
    }
}
