//! The handshake of a peer connection, in which each side sends a hello with its identity.

use std::time::Duration;

use prost::Message;
use thalweg_cluster::peer::{self, Addresses, HELLO_BYTES_MAX, Hello, Identity, MAGIC, Purpose};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use crate::limits::PEER_HELLO_TIME_MAX;

/// Why a handshake failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum HelloError {
    /// The connection failed.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// The other side sent no hello in time.
    #[error("peer handshake timed out after {} s", .0.as_secs())]
    TimedOut(Duration),
    /// The hello is invalid, or one side has refused the other.
    #[error(transparent)]
    Rejected(#[from] peer::HelloError),
}

impl HelloError {
    #[expect(
        clippy::needless_pass_by_value,
        reason = "`map_err` passes errors by value"
    )]
    pub(super) fn refused(reason: impl ToString) -> Self {
        Self::Rejected(peer::HelloError::Refused(reason.to_string()))
    }
}

/// What a node offers for the rest of the connection. These are further fields of the hello, which
/// earlier releases skip.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Offer {
    /// If both sides set this, a TLS handshake follows the hellos.
    #[prost(bool, tag = "31")]
    pub(super) starts_tls: bool,
}

/// Sends this node's hello. `refusal` is empty unless it rejects the connection.
pub(super) async fn send(
    stream: &mut (impl AsyncWrite + Unpin),
    identity: &Identity,
    purpose: Purpose,
    refusal: &str,
    addresses: &Addresses,
    offer: Offer,
) -> Result<(), HelloError> {
    let identity = identity.clone();
    let hello = Hello { identity, purpose }.encode_with(refusal, addresses);
    let fields = [
        &hello[MAGIC.len() + size_of::<u16>()..],
        &offer.encode_to_vec(),
    ]
    .concat();
    let length = u16::try_from(fields.len()).expect("all fields of a hello are bounded");
    let bytes = [&MAGIC[..], &length.to_be_bytes(), &fields].concat();
    stream.write_all(&bytes).await?;
    Ok(stream.flush().await?)
}

/// Receives the other side's hello.
pub(super) async fn receive(
    stream: &mut (impl AsyncRead + Unpin),
) -> Result<(Hello, Addresses, Offer), HelloError> {
    let received = timeout(PEER_HELLO_TIME_MAX, read(stream)).await;
    let bytes = received.map_err(|_elapsed| HelloError::TimedOut(PEER_HELLO_TIME_MAX))??;
    let (hello, addresses) = Hello::decode_with(&bytes)?;
    let offer = Offer::decode(&bytes[..]).map_err(|_malformed| peer::HelloError::NoNode)?;
    Ok((hello, addresses, offer))
}

async fn read(stream: &mut (impl AsyncRead + Unpin)) -> Result<Vec<u8>, HelloError> {
    let mut magic = [0; MAGIC.len()];
    stream.read_exact(&mut magic).await?;
    if magic == *super::sasl::MAGIC {
        return Err(HelloError::refused(
            "the peer uses SASL, and this node's controller listener does not",
        ));
    }
    if magic != *MAGIC {
        return Err(peer::HelloError::NoNode.into());
    }
    let length = usize::from(stream.read_u16().await?);
    if length > HELLO_BYTES_MAX {
        return Err(peer::HelloError::NoNode.into());
    }
    let mut bytes = vec![0; length];
    stream.read_exact(&mut bytes).await?;
    Ok(bytes)
}
