//! Questions and their answers.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use thalweg_cluster::peer::{Frame, Identity, Outgoing, Purpose, Said};
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

use super::frame::{Frames, damaged};
use super::hello::{self, HelloError};
use super::{Peers, Subject};

/// Why there is no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum AskError {
    /// The question did not leave: nothing happened.
    #[error("the node cannot be reached")]
    NotSent,
    /// The node does not talk to this one; it says why. Nothing happened.
    #[error("{0}")]
    Refused(String),
    /// The node does not know what is asked, or is asked too much. Nothing happened.
    #[error("the node does not support the request: its release may be older")]
    NotAnswered,
    /// The question left, and no answer came: what was asked for may have happened.
    #[error("no response; the request may have been applied")]
    Lost,
}

/// What an answer says; none if the node does not answer such questions. An error if it is no answer.
pub(super) fn read_answer(frame: Frame) -> io::Result<(u64, Option<Bytes>)> {
    match frame.read().map_err(damaged)? {
        Said::Answer(id, answer) => Ok((id, answer)),
        Said::Replica(..) | Said::Tell(..) | Said::Ask(..) => {
            Err(damaged("expected a response frame"))
        }
    }
}

/// Asks whoever listens at an address.
pub(super) async fn ask_address(
    peers: &Peers,
    address: &str,
    question: (Subject, Bytes),
    patience: Duration,
) -> Result<(Identity, Bytes), AskError> {
    let mut is_sent = false;
    let asked = timeout(patience, exchange(peers, address, question, &mut is_sent)).await;
    let lost = if is_sent {
        AskError::Lost
    } else {
        AskError::NotSent
    };
    match asked {
        Ok(Ok((identity, Some(answer)))) => Ok((identity, answer)),
        Ok(Ok((_, None))) => Err(AskError::NotAnswered),
        // TLS or SASL failed: a retry fails in the same way, so the operator must hear of it.
        Ok(Err(HelloError::Io(error)))
            if !is_sent
                && matches!(
                    error.kind(),
                    io::ErrorKind::InvalidData | io::ErrorKind::PermissionDenied
                ) =>
        {
            Err(AskError::Refused(format!("{address}: {error}")))
        }
        Ok(Err(HelloError::Io(_) | HelloError::Silent(_))) | Err(_) => Err(lost),
        Ok(Err(HelloError::Unfit(refused))) => {
            Err(AskError::Refused(format!("{address}: {refused}")))
        }
    }
}

async fn exchange(
    peers: &Peers,
    address: &str,
    (subject, payload): (Subject, Bytes),
    is_sent: &mut bool,
) -> Result<(Identity, Option<Bytes>), HelloError> {
    let own = peers.identity();
    let (mut stream, _) = peers.transport.dial(address).await?;
    hello::say(&mut stream, &own, Purpose::Question, "", &peers.announced()).await?;
    let (heard, _) = hello::hear(&mut stream).await?;
    let may_talk = own.may_talk_to(&heard.identity);
    may_talk.map_err(HelloError::refused)?;
    *is_sent = true;
    for mut piece in Outgoing::asking(subject, 0, payload).pieces {
        stream.write_all_buf(&mut piece).await?;
    }
    stream.flush().await?;
    let frame = Frames::new(stream, peers.frame_bytes_max).next().await?;
    let (_, answer) = read_answer(frame)?;
    Ok((heard.identity, answer))
}
