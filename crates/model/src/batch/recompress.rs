//! A batch in another codec: its records pass through as a stream.

use std::io::{self, Write};

use bytes::BytesMut;

use super::CheckedBatch;
use super::header::{
    ATTRIBUTES_AT, CRC_AT, HEADER_BYTES, LENGTH_AT, LENGTH_PREFIX_BYTES, checksum,
};
use crate::compression::{Compression, Level};

/// Why a batch was not written anew.
#[derive(Debug, thiserror::Error)]
pub enum RecompressError {
    /// The new batch is larger than it may be.
    #[error("the batch has more than {limit} bytes after recompression")]
    TooLarge {
        /// The limit.
        limit: usize,
    },
    /// Either codec failed.
    #[error("cannot recompress the records: {0}")]
    Codec(#[source] io::Error),
}

/// Bytes up to a limit.
struct Bounded {
    bytes: BytesMut,
    limit: usize,
    is_full: bool,
}

impl Write for Bounded {
    fn write(&mut self, more: &[u8]) -> io::Result<usize> {
        if self.bytes.len() + more.len() > self.limit {
            self.is_full = true;
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.bytes.extend_from_slice(more);
        Ok(more.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl CheckedBatch {
    /// The same records in another codec. `plain_bytes` is what they have in plain form, as [`Self::walk`] says.
    ///
    /// # Errors
    /// The new batch would have more than `limit` bytes, or a codec failed.
    ///
    /// # Panics
    /// Never: a header has a place for each of its fields.
    pub fn recompressed(
        &self,
        (target, level): (Compression, Level),
        plain_bytes: u64,
        limit: usize,
    ) -> Result<Self, RecompressError> {
        let mut out = Bounded {
            bytes: BytesMut::from(&self.bytes()[..HEADER_BYTES]),
            limit: limit.min(usize::try_from(i32::MAX).unwrap_or(usize::MAX)),
            is_full: false,
        };
        let compressed = self
            .compression()
            .reader(self.payload())
            .and_then(|mut plain| {
                target.compress_stream((&mut plain, plain_bytes), level, &mut out)
            });
        match compressed {
            Err(_) if out.is_full => return Err(RecompressError::TooLarge { limit }),
            compressed => compressed.map_err(RecompressError::Codec)?,
        }
        let mut bytes = out.bytes;
        let length = i32::try_from(bytes.len() - LENGTH_PREFIX_BYTES).expect("it is limited");
        bytes[LENGTH_AT..LENGTH_AT + 4].copy_from_slice(&length.to_be_bytes());
        let attributes = self.header().attributes.with_compression(target);
        bytes[ATTRIBUTES_AT..ATTRIBUTES_AT + 2].copy_from_slice(&attributes.0.to_be_bytes());
        let crc = checksum(&bytes);
        bytes[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
        Ok(Self::trusted(bytes))
    }
}
