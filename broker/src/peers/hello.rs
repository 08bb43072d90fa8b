//! The first words of a connection between nodes, on their way.

use std::time::Duration;

use thalweg_cluster::peer::{self, Addresses, HELLO_BYTES_MAX, Hello, Identity, MAGIC, Purpose};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use crate::limits::PEER_HELLO_TIME_MAX;

/// Why two nodes did not come to talk.
#[derive(Debug, thiserror::Error)]
pub(super) enum HelloError {
    /// The connection failed.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// The other side says nothing.
    #[error("peer handshake timed out after {} s", .0.as_secs())]
    Silent(Duration),
    /// It does not want to talk, or cannot.
    #[error(transparent)]
    Unfit(#[from] peer::HelloError),
}

impl HelloError {
    /// One of the nodes does not want to talk.
    #[expect(
        clippy::needless_pass_by_value,
        reason = "errors are mapped with it, and those are values"
    )]
    pub(super) fn refused(why: impl ToString) -> Self {
        Self::Unfit(peer::HelloError::Refused(why.to_string()))
    }
}

/// Says who this node is, and, in an answer, why it does not want to talk, if so.
pub(super) async fn say(
    stream: &mut (impl AsyncWrite + Unpin),
    identity: &Identity,
    purpose: Purpose,
    refusal: &str,
    addresses: &Addresses,
) -> Result<(), HelloError> {
    let identity = identity.clone();
    let bytes = Hello { identity, purpose }.encode_with(refusal, addresses);
    stream.write_all(&bytes).await?;
    Ok(stream.flush().await?)
}

/// Hears who the other one is.
pub(super) async fn hear(
    stream: &mut (impl AsyncRead + Unpin),
) -> Result<(Hello, Addresses), HelloError> {
    let heard = timeout(PEER_HELLO_TIME_MAX, read(stream)).await;
    let bytes = heard.map_err(|_late| HelloError::Silent(PEER_HELLO_TIME_MAX))??;
    Ok(Hello::decode_with(&bytes)?)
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
