//! From a frame to its handler.

use std::rc::Rc;

use bytes::BytesMut;
use thalweg_wire::ApiKey;
use thalweg_wire::header::{HeaderError, RequestHeader};
use tracing::Instrument;

use super::answer::{Answer, Call, Reply};
use super::client::Client;
use super::forward::forward;
use super::inspect::Inspection;
use super::{KafkaApi, api, audit, request_quota};
use crate::metrics::Stamp;
use crate::net::channel::Frame;

/// Reads a request's header: what is asked, and the call or why there is none.
pub(crate) fn receive(
    kafka: &Rc<KafkaApi>,
    peer: &Rc<Client>,
    frame: Frame<Inspection>,
) -> (Stamp, Result<Call, Answer>) {
    let (mut frame, arrived, inspection) = (frame.bytes, frame.arrived, frame.inspection);
    if peer.login.is_bare() {
        let answer = api::security::sasl_authenticate::take_bare(kafka, peer, &frame);
        return (Stamp { api: None, arrived }, Err(answer));
    }
    let call = read_header(&mut frame).map(|header| {
        kafka.metrics.requests.receive(header.key);
        Call {
            kafka: Rc::clone(kafka),
            peer: Rc::clone(peer),
            header,
            arrived,
            body: frame,
            inspection,
        }
    });
    let api = call.as_ref().ok().map(|call| call.header.key);
    (Stamp { api, arrived }, call)
}

fn read_header(frame: &mut BytesMut) -> Result<RequestHeader, Answer> {
    RequestHeader::split_from(frame).map_err(|error| match error {
        // As Kafka does: without the API's schema the request's end cannot be known.
        HeaderError::UnknownApi(key) => Answer::Close(format!("unknown API key {key}")),
        HeaderError::Decode(error) => Answer::Close(format!("malformed request header: {error}")),
    })
}

/// Finds the handler of a request and calls it inside a span, which lives until the answer is there. At
/// the usual level of the log the span costs one comparison.
pub(crate) fn perform(call: Call) -> Reply {
    let header = &call.header;
    // The documented filter `thalweg::net=debug` selects connections, requests and ACL denials.
    let span = tracing::debug_span!(
        target: "thalweg::net::dispatch",
        "request",
        api = header.key.spec().name,
        version = header.version,
        correlation = header.correlation_id,
        client = header.client_id.as_deref(),
        peer = %call.peer.address,
        bytes = call.body.len(),
    );
    if span.is_disabled() {
        return handle(call);
    }
    match span.in_scope(|| handle(call)) {
        Reply::Later(future) => Reply::Later(Box::pin(future.instrument(span))),
        Reply::Ordering(order, future) => Reply::Ordering(order, Box::pin(future.instrument(span))),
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
    let client = (call.peer.address, &*call.peer.listener);
    let span = spans.open(&call.header, client, (call.arrived, call.body.len()));
    meter(call).inspect(|answer| {
        span.finish(match answer {
            Answer::Close(why) => Some(why),
            Answer::SendAway(why) => Some(why),
            Answer::Frame(_) | Answer::Silent => None,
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
    if !call.peer.login.is_over() && !is_for_strangers(call.header.key) {
        return Reply::Now(Answer::Close(format!(
            "{} request received before SASL authentication",
            call.header.key.spec().name
        )));
    }
    // A client that logs in again does so before anything else.
    if call.header.key != ApiKey::SaslHandshake
        && call.peer.login.is_session_over(|| call.kafka.clock.tick())
    {
        let why = "the SASL session expired without re-authentication";
        return Reply::Now(Answer::SendAway(why));
    }
    let api = api::find(call.header.key).filter(|api| api.accepts(call.header.version));
    if call.peer.is_at_controller && api.is_some_and(|api| !api.is_served_at_controller()) {
        let name = call.header.key.spec().name;
        return Reply::Now(Answer::Close(format!(
            "the controller listener does not serve {name}"
        )));
    }
    if api.is_some_and(|api| api.is_for_controller) && !call.kafka.cluster.is_controller() {
        forward(call)
    } else {
        handle_here(call)
    }
}

/// What a client needs to log in.
fn is_for_strangers(key: ApiKey) -> bool {
    matches!(
        key,
        ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate
    )
}

/// Calls the handler of a request, whoever the controller is.
pub(super) fn handle_here(call: Call) -> Reply {
    let header = &call.header;
    match api::find(header.key) {
        Some(api) if api.accepts(header.version) => match call.kafka.telemetry.audit.clone() {
            Some(audit) => audit::changes::handle(&audit, call, api.handle),
            None => (api.handle)(call),
        },
        // KIP-511: a client may ask with a version from the future to learn which there are.
        _ if header.key == ApiKey::ApiVersions => {
            api::cluster::api_versions::unsupported(&call.kafka, header)
        }
        Some(_) | None => Reply::Now(Answer::Close(format!(
            "version {} of {} is not supported",
            header.version,
            header.key.spec().name
        ))),
    }
}
