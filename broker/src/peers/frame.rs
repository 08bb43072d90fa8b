//! Splits the byte stream of a peer connection into frames.

use std::io;

use bytes::BytesMut;
use thalweg_cluster::peer::Incoming;
use tokio::io::{AsyncRead, AsyncReadExt};

use crate::limits::{PEER_READ_BYTES, PEER_TRUSTED_FRAME_BYTES_MAX};

#[derive(Debug)]
pub(super) struct Frames<S> {
    stream: S,
    buffer: BytesMut,
    bytes_max: usize,
}

impl<S: AsyncRead + Unpin> Frames<S> {
    pub(super) fn new(stream: S, bytes_max: usize) -> Self {
        Self {
            stream,
            buffer: BytesMut::new(),
            bytes_max,
        }
    }

    /// Takes the next frame if it has arrived, or else returns how many bytes are missing.
    pub(super) fn next_buffered(&mut self) -> io::Result<Result<Incoming, usize>> {
        Incoming::take(&mut self.buffer, self.bytes_max).map_err(damaged)
    }

    /// Reads the next frame. It is safe to cancel.
    pub(super) async fn next(&mut self) -> io::Result<Incoming> {
        loop {
            let missing = match self.next_buffered()? {
                Ok(frame) => return Ok(frame),
                Err(missing) => missing,
            };
            if self.buffer.capacity() - self.buffer.len() < missing.min(PEER_READ_BYTES) {
                // The buffer for a large frame grows with the received bytes, not with the
                // announced length.
                let reserve_max = PEER_TRUSTED_FRAME_BYTES_MAX.max(self.buffer.len());
                self.buffer
                    .reserve(missing.clamp(PEER_READ_BYTES, reserve_max));
            }
            if self.stream.read_buf(&mut self.buffer).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

/// The error that closes a connection after a corrupt message.
pub(super) fn damaged(cause: impl std::fmt::Display) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("a message of a peer is damaged: {cause}"),
    )
}

#[cfg(test)]
mod tests {
    use thalweg_cluster::peer::{Outgoing, Subject};

    use super::*;

    const BYTES_MAX: usize = 1 << 20;

    fn stream() -> (Vec<Incoming>, Vec<u8>) {
        let payloads = [0, 5, 40_000, 300_000].map(|length| bytes::Bytes::from(vec![7; length]));
        let mut frames = Vec::new();
        let mut bytes = Vec::new();
        for payload in payloads {
            for outgoing in [
                Outgoing::notification(Subject(3), payload.clone()),
                Outgoing::request(Subject(3), 9, payload.clone()),
                Outgoing::response(9, Some(payload.clone())),
            ] {
                let whole = outgoing.pieces.concat();
                assert_eq!(whole.len(), outgoing.bytes);
                let frame = Incoming::take(&mut BytesMut::from(&whole[..]), BYTES_MAX);
                frames.push(frame.unwrap().unwrap());
                bytes.extend(whole);
            }
        }
        (frames, bytes)
    }

    #[tokio::test]
    async fn frames_are_reassembled_from_partial_reads() {
        let (expected, bytes) = stream();
        let (mut writer, reader) = tokio::io::duplex(3_001);
        let write = async move {
            tokio::io::AsyncWriteExt::write_all(&mut writer, &bytes)
                .await
                .unwrap();
        };
        let read = async move {
            let mut frames = Frames::new(reader, BYTES_MAX);
            let mut received = Vec::new();
            while let Ok(frame) = frames.next().await {
                received.push(frame);
            }
            received
        };
        let ((), received) = tokio::join!(write, read);
        assert!(received == expected, "{} frames received", received.len());
    }

    #[tokio::test]
    async fn corrupt_or_oversized_frame_ends_the_stream() {
        let good = Outgoing::notification(Subject(3), bytes::Bytes::from_static(b"payload"));
        let good = good.pieces.concat();
        for at in 0..good.len() {
            let mut bad = good.clone();
            bad[at] ^= 0x40;
            let received = Frames::new(&bad[..], BYTES_MAX).next().await;
            assert!(received.is_err(), "byte {at}");
        }
        let received = Frames::new(&good[..], good.len() - 1).next().await;
        assert_eq!(received.unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}
