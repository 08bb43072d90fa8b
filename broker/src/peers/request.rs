//! The errors of requests between nodes, and single requests to an address.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use thalweg_cluster::peer::{FrameContent, Hello, Identity, Incoming, Outgoing, Purpose};
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

use super::frame::{Frames, damaged};
use super::hello::{self, HelloError};
use super::stream::ByteStream;
use super::{Peers, Subject};

/// Why a request got no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RequestError {
    /// The request was not sent, so it had no effect.
    #[error("the node cannot be reached")]
    NotSent,
    /// The node refused the connection for this reason, so the request had no effect.
    #[error("{0}")]
    Refused(String),
    /// The node does not know the request or is overloaded, so the request had no effect.
    #[error("the node is overloaded or does not support the request")]
    NotHandled,
    /// The request was sent, and may have been applied.
    #[error("no response; the request may have been applied")]
    Lost,
}

/// Decodes a response frame into its request id and payload. An unhandled request has no payload.
pub(super) fn read_response(incoming: Incoming) -> io::Result<(u64, Option<Bytes>)> {
    if let Incoming::Other(frame) = incoming
        && let FrameContent::Answer(id, response) = frame.read().map_err(damaged)?
    {
        return Ok((id, response));
    }
    Err(damaged("expected a response frame"))
}

/// Sends one request on a new connection to an address.
pub(super) async fn request_at(
    peers: &Peers,
    address: &str,
    subject: Subject,
    payload: Bytes,
    time_limit: Duration,
) -> Result<(Identity, Bytes), RequestError> {
    let mut is_sent = false;
    let result = timeout(
        time_limit,
        exchange(peers, address, subject, payload, &mut is_sent),
    )
    .await;
    let lost = if is_sent {
        RequestError::Lost
    } else {
        RequestError::NotSent
    };

    match result {
        Ok(Ok((identity, Some(response)))) => Ok((identity, response)),
        Ok(Ok((_, None))) => Err(RequestError::NotHandled),
        // TLS or SASL failed. A retry would fail in the same way, so report the cause.
        Ok(Err(HelloError::Io(error)))
            if !is_sent
                && matches!(
                    error.kind(),
                    io::ErrorKind::InvalidData | io::ErrorKind::PermissionDenied
                ) =>
        {
            Err(RequestError::Refused(format!("{address}: {error}")))
        }
        Ok(Err(HelloError::Io(_) | HelloError::TimedOut(_))) | Err(_) => Err(lost),
        Ok(Err(HelloError::Rejected(refused))) => {
            Err(RequestError::Refused(format!("{address}: {refused}")))
        }
    }
}

async fn exchange(
    peers: &Peers,
    address: &str,
    subject: Subject,
    payload: Bytes,
    is_sent: &mut bool,
) -> Result<(Identity, Option<Bytes>), HelloError> {
    let (mut stream, _) = peers.transport.dial(address).await?;
    let own = Hello {
        addresses: peers.announced(),
        ..Hello::new(peers.identity(), Purpose::Question)
    };
    hello::send(&mut stream, &own, "").await?;
    let received = hello::receive(&mut stream).await?;
    let may_talk = own.identity.check_compatible(&received.identity);
    may_talk.map_err(HelloError::refused)?;
    peers.check_responder(&received, &mut stream).await?;
    *is_sent = true;
    let response = peers.request_on(&mut stream, subject, payload).await?;
    Ok((received.identity, response))
}

impl Peers {
    /// Sends a request on a connection that has no other in flight, and reads its response.
    pub(super) async fn request_on(
        &self,
        stream: &mut Box<dyn ByteStream>,
        subject: Subject,
        payload: Bytes,
    ) -> io::Result<Option<Bytes>> {
        for mut piece in Outgoing::request(subject, 0, payload).pieces {
            stream.write_all_buf(&mut piece).await?;
        }
        stream.flush().await?;
        let frame = Frames::new(stream, self.frame_bytes_max).next().await?;
        let (_, response) = read_response(frame)?;
        Ok(response)
    }
}
