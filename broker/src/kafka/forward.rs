//! Forwards controller requests unchanged, and relays their responses.

use std::future::Future;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::rc::Rc;

use bytes::{Bytes, BytesMut};
use thalweg_cluster::message::{ControllerCommand, ControllerReply, Forward};
use thalweg_metadata::record::Role;
use thalweg_wire::codec::Encoder;
use thalweg_wire::frame::{LENGTH_BYTES, decode_response};
use thalweg_wire::header::RequestHeader;
use thalweg_wire::{ApiKey, Request};
use tokio::time::Instant;

use super::call::{Call, Caller, Outcome, Reply};
use super::client::Client;
use super::dispatch::{handle_locally, receive};
use super::{KafkaApi, throttle_field};
use crate::net::piece::Piece;
use crate::scheduler::turns::attribute_to;
use crate::security::Authentication;

/// Forwards a request to the controller.
pub(super) fn forward(call: Call) -> Reply {
    let mut header = Encoder::new();
    call.header.encode(&mut header);
    let frame = match header.finish() {
        Ok(mut frame) => {
            frame.unsplit(call.body);
            frame.freeze()
        }
        Err(error) => return Reply::Now(Outcome::Close(error.to_string())),
    };

    let login = &call.peer.login;
    let is_token_request = matches!(
        call.header.key,
        ApiKey::CreateDelegationToken
            | ApiKey::RenewDelegationToken
            | ApiKey::ExpireDelegationToken
    );
    let principal = if is_token_request {
        login.delegator()
    } else {
        login.principal()
    };
    let request = ControllerCommand::Forward(Forward {
        listener: call.peer.listener.to_string(),
        client: call.peer.address.to_string(),
        principal: principal.to_string(),
        has_authorizer: call.kafka.config.authorizer().is_some(),
        frame,
    });

    let (key, version) = (call.header.key, call.header.version);
    let (kafka, peer) = (call.kafka, call.peer);
    Reply::later(async move {
        match kafka.cluster.request_controller(request).await {
            Ok(ControllerReply::Frame(frame)) if !frame.is_empty() => {
                // The controller counts mutations, but only this node can mute the connection.
                if kafka.cluster.has_quotas() {
                    peer.mute(throttle_field::read(&frame, key, version));
                }
                Outcome::bytes(frame)
            }
            Ok(_) => Outcome::Close("the controller closed the connection".to_owned()),
            // No response can express an unknown outcome; closing the connection does.
            Err(error) => Outcome::Close(error.to_string()),
        }
    })
}

/// Serves a request forwarded by another node. An empty result means that the client's connection
/// must close.
pub(crate) fn serve(kafka: Rc<KafkaApi>, forward: Forward) -> Pin<Box<dyn Future<Output = Bytes>>> {
    Box::pin(async move {
        if would_bypass_acls(&kafka, &forward) {
            return Bytes::new();
        }
        let unknown = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
        let peer = Rc::new(Client::new(
            &kafka,
            forward.client.parse().unwrap_or(unknown),
            Rc::from(forward.listener),
            Authentication::preauthenticated(&forward.principal),
        ));
        let frame = BytesMut::from(forward.frame);
        let (_, call) = receive(&kafka, &peer, frame.into());
        let call = call.inspect(|call| attribute_to(call.header.key.spec().name));
        let outcome = match call.map(handle_locally) {
            Ok(reply) => reply.outcome().await,
            Err(outcome) => outcome,
        };
        concat_pieces(&outcome.into_pieces().unwrap_or_default())
    })
}

/// Whether a broker with an authorizer forwards to a controller-only node that has none.
pub(super) fn would_bypass_acls(kafka: &KafkaApi, forward: &Forward) -> bool {
    let config = &kafka.config;
    let is_open = config.role() == Role::Controller && config.authorizer().is_none();
    if is_open && forward.has_authorizer {
        tracing::error!(
            "refused a forwarded request: its broker enforces ACLs, so this controller needs authorizer.class.name too"
        );
    }
    is_open && forward.has_authorizer
}

/// Joins the pieces of a controller response, which are always in memory.
pub(super) fn concat_pieces(pieces: &[Piece]) -> Bytes {
    let mut bytes = BytesMut::new();
    for piece in pieces {
        match piece {
            Piece::Bytes(chunk) => bytes.extend_from_slice(chunk),
            Piece::Extent(_) => return Bytes::new(),
        }
    }
    bytes.freeze()
}

/// Sends a handler's own request to the controller with the caller's principal. `None` means that
/// there was no response and the outcome is unknown.
pub(crate) async fn forward_on_behalf<R: Request>(
    caller: &Caller,
    request: &R,
    version: i16,
) -> Option<R::Response> {
    let mut body = Encoder::new();
    request.encode(&mut body, version);
    let call = Call {
        kafka: Rc::clone(&caller.kafka),
        peer: Rc::clone(&caller.peer),
        header: RequestHeader {
            key: R::KEY,
            version,
            correlation_id: 0,
            client_id: caller.client_id.clone(),
        },
        received_at: Instant::now(),
        body: body.finish().ok()?,
        decoded: None,
    };

    let pieces = forward(call).outcome().await.into_pieces().ok()?;
    let frame = concat_pieces(&pieces);
    let frame = frame.slice_ref(frame.get(LENGTH_BYTES..)?);
    let (_, response) = decode_response(&frame, version).ok()?;
    Some(response)
}
