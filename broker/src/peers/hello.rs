//! The handshake of a peer connection, in which each side sends a hello with its identity.

use std::time::Duration;

use thalweg_cluster::peer::{self, HELLO_BYTES_MAX, Hello, MAGIC};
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

/// Sends this node's hello. `refusal` is empty unless it rejects the connection.
pub(super) async fn send(
    stream: &mut (impl AsyncWrite + Unpin),
    hello: &Hello,
    refusal: &str,
) -> Result<(), HelloError> {
    stream.write_all(&hello.encode(refusal)).await?;
    Ok(stream.flush().await?)
}

/// Receives the other side's hello.
pub(super) async fn receive(stream: &mut (impl AsyncRead + Unpin)) -> Result<Hello, HelloError> {
    let received = timeout(PEER_HELLO_TIME_MAX, read(stream)).await;
    let bytes = received.map_err(|_elapsed| HelloError::TimedOut(PEER_HELLO_TIME_MAX))??;
    Ok(Hello::decode(&bytes)?)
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
