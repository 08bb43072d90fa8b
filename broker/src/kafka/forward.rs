//! Requests that only the controller can answer: passed on as they came, and their answers passed back.

use std::future::Future;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::rc::Rc;

use bytes::{Bytes, BytesMut};
use thalweg_cluster::message::{Ask, Forward, Told};
use thalweg_metadata::record::Role;
use thalweg_wire::codec::Encoder;
use thalweg_wire::frame::{LENGTH_BYTES, decode_response};
use thalweg_wire::header::RequestHeader;
use thalweg_wire::{ApiKey, Request};
use tokio::time::Instant;

use super::answer::{Answer, Call, Caller, Reply};
use super::client::Client;
use super::dispatch::{handle_here, receive};
use super::{KafkaApi, throttle_field};
use crate::net::piece::Piece;
use crate::security::Login;

/// Has the controller answer a request.
pub(super) fn forward(call: Call) -> Reply {
    let mut header = Encoder::new();
    call.header.encode(&mut header);
    let frame = match header.finish() {
        Ok(mut frame) => {
            frame.unsplit(call.body);
            frame.freeze()
        }
        Err(error) => return Reply::Now(Answer::Close(error.to_string())),
    };
    let login = &call.peer.login;
    let is_about_tokens = matches!(
        call.header.key,
        ApiKey::CreateDelegationToken
            | ApiKey::RenewDelegationToken
            | ApiKey::ExpireDelegationToken
    );
    let principal = if is_about_tokens {
        login.delegator()
    } else {
        login.principal()
    };
    let ask = Ask::Forward(Forward {
        listener: call.peer.listener.to_string(),
        client: call.peer.address.to_string(),
        principal: principal.to_string(),
        has_authorizer: call.kafka.config.access().is_some(),
        frame,
    });
    let api = (call.header.key, call.header.version);
    let (kafka, peer) = (call.kafka, call.peer);
    Reply::later(async move {
        match kafka.cluster.ask_controller(ask).await {
            Ok(Told::Frame(frame)) if !frame.is_empty() => {
                // The controller counts mutations, and the connection is here.
                if kafka.cluster.has_quotas() {
                    peer.mute(throttle_field::read(&frame, api));
                }
                Answer::bytes(frame)
            }
            Ok(_) => Answer::Close("the controller closed the connection".to_owned()),
            // No answer says that nobody knows what happened: a connection that ends does.
            Err(error) => Answer::Close(error.to_string()),
        }
    })
}

/// Answers a request that came to another node; nothing if its connection is to end.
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
            Login::known(&forward.principal),
        ));
        let frame = BytesMut::from(forward.frame);
        let (_, call) = receive(&kafka, &peer, frame.into());
        let answer = match call.map(handle_here) {
            Ok(Reply::Now(answer)) | Err(answer) => answer,
            Ok(Reply::Later(answer) | Reply::Ordering(_, answer)) => answer.await,
        };
        match answer {
            Answer::Frame(pieces) => joined(&pieces),
            Answer::Silent | Answer::Close(_) | Answer::SendAway(_) => Bytes::new(),
        }
    })
}

/// Whether a broker with an authorizer forwards to a controller-only node that has none.
pub(super) fn would_bypass_acls(kafka: &KafkaApi, forward: &Forward) -> bool {
    let config = &kafka.config;
    let is_open = config.role() == Role::Controller && config.access().is_none();
    if is_open && forward.has_authorizer {
        tracing::error!(
            "refused a forwarded request: its broker enforces ACLs, so this controller needs authorizer.class.name too"
        );
    }
    is_open && forward.has_authorizer
}

/// Answers of the controller are all in memory.
pub(super) fn joined(pieces: &[Piece]) -> Bytes {
    let mut bytes = BytesMut::new();
    for piece in pieces {
        match piece {
            Piece::Bytes(some) => bytes.extend_from_slice(some),
            Piece::Extent(_) => return Bytes::new(),
        }
    }
    bytes.freeze()
}

/// Has the controller answer a request that a handler makes in its caller's name, with the caller's rights. Nothing if it does not
/// answer: nobody knows what happened then.
pub(crate) async fn ask_for<R: Request>(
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
        arrived: Instant::now(),
        body: body.finish().ok()?,
        inspection: None,
    };
    let answer = match forward(call) {
        Reply::Now(answer) => answer,
        Reply::Later(answer) | Reply::Ordering(_, answer) => answer.await,
    };
    let Answer::Frame(pieces) = answer else {
        return None;
    };
    let frame = joined(&pieces);
    let frame = frame.slice_ref(frame.get(LENGTH_BYTES..)?);
    let (_, response) = decode_response(&frame, version).ok()?;
    Some(response)
}
