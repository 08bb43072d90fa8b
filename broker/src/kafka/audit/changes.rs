//! Records admin requests, with one event for each resource. It decodes the request and the
//! response again, so no handler takes part.

use std::collections::BTreeMap;
use std::rc::Rc;

use thalweg_metadata::MetadataImage;
use thalweg_model::ErrorCode;
use thalweg_wire::frame::{LENGTH_BYTES, decode_response};
use thalweg_wire::{Request, Response};

use super::requests;
use crate::kafka::call::{Call, Caller, Outcome, Reply};
use crate::kafka::forward::concat_pieces;
use crate::net::messages::Payload;
use crate::telemetry::audit::{Action, Activity, Audit, Event, Pending, Resource, Status};

/// The key of a result in the response, and the resource that the request changes.
pub(super) type Target = (String, Resource);

/// A request that changes the cluster.
pub(super) trait Change: Request + 'static {
    const ACTIVITY: Activity;

    /// The resources to change. Empty for a `validate_only` request.
    fn targets(&self, image: &MetadataImage) -> Vec<Target>;

    /// Error codes by target key. A target without an entry gets the response's first error, if
    /// any.
    fn results(_response: &Self::Response) -> Vec<(String, i16)> {
        Vec::new()
    }
}

pub(super) type Handler = fn(Call) -> Reply;

/// Calls a handler, and records the changes if it makes any.
pub(in crate::kafka) fn handle(audit: &Rc<Audit>, call: Call, handler: Handler) -> Reply {
    match requests::recorder(call.header.key) {
        Some(recorder) => recorder(audit, call, handler),
        None => handler(call),
    }
}

pub(super) fn record<R: Change>(audit: &Rc<Audit>, call: Call, handler: Handler) -> Reply {
    let version = call.header.version;
    let Ok(request) = R::from_bytes(&call.body.clone().freeze(), version) else {
        return handler(call);
    };

    let actor = call
        .peer
        .actor()
        .with_client_id(call.header.client_id.as_deref());
    let targets = request.targets(&call.kafka.cluster.image()).into_iter();
    let events = targets.map(|(key, resource)| {
        let (api, activity) = (R::KEY.spec().name, R::ACTIVITY);
        let action = Action::Change {
            api,
            activity,
            resource,
        };
        (
            key,
            Event {
                actor: actor.clone(),
                action,
                status: Status::Unknown,
            },
        )
    });

    let (keys, events): (Vec<_>, _) = events.unzip();
    let pending = Pending::new(audit, events);
    handler(call).inspect(move |outcome| settle::<R>(pending, &keys, outcome, version))
}

fn settle<R: Change>(mut pending: Pending, keys: &[String], outcome: &Outcome, version: i16) {
    let Outcome::Frame(Payload::Encoded(pieces)) = outcome else {
        return;
    };
    let frame = concat_pieces(pieces);
    let frame = frame.slice(LENGTH_BYTES.min(frame.len())..);
    let Ok((_, response)) = decode_response::<R::Response>(&frame, version) else {
        return;
    };

    let mut first_error = None;
    response.error_codes(&mut |code| first_error = first_error.or(Some(code)));
    let mut results = BTreeMap::new();
    for (key, code) in R::results(&response) {
        // If a resource is named twice, a success must not be hidden.
        let known = results.entry(key).or_insert(code);
        *known = if code == 0 { 0 } else { *known };
    }

    for (key, event) in keys.iter().zip(&mut pending.events) {
        let code = results.get(key).copied().or(first_error).unwrap_or(0);
        event.status = match ErrorCode::from_code(code) {
            Some(ErrorCode::None) => Status::Success,
            Some(ErrorCode::RequestTimedOut) | None => Status::Unknown,
            Some(error) => Status::Failure(error.name().to_owned()),
        };
    }
}

/// Records a topic that a Metadata request created.
pub(in crate::kafka) fn created_automatically(caller: &Caller, topic: &str) {
    if let Some(audit) = &caller.kafka.telemetry.audit {
        audit.record(Event {
            actor: caller.actor(),
            action: Action::Change {
                api: "Metadata",
                activity: Activity::Create,
                resource: Resource::new("TOPIC", topic),
            },
            status: Status::Success,
        });
    }
}
