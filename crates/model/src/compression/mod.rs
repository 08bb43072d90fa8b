//! Kafka's four codecs, bounded: no input grows beyond the limit its caller sets.

mod gzip;
mod lz4;
mod snappy;
mod zstd_reader;

use std::io::{self, BufRead, BufReader, Read, Write};

/// Codec of a batch's records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Compression {
    /// Uncompressed.
    #[default]
    None,
    /// RFC 1952.
    Gzip,
    /// Snappy in the framing of snappy-java.
    Snappy,
    /// The LZ4 frame format.
    Lz4,
    /// Zstandard frames.
    Zstd,
}

/// A compression level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Level {
    /// Kafka's defaults: gzip 6, lz4 9 (for which the fast method is used), zstd 3.
    #[default]
    Default,
    /// A level on the codec's own scale.
    Exact(i32),
}

/// Why data could not be compressed or decompressed.
#[derive(Debug, thiserror::Error)]
pub enum CompressionError {
    /// The compressed data is damaged.
    #[error("{codec:?} data is damaged: {cause}")]
    Damaged {
        /// Which codec.
        codec: Compression,
        /// The codec's error.
        #[source]
        cause: io::Error,
    },
    /// The uncompressed data exceeds the limit.
    #[error("{codec:?} data grows beyond {limit} bytes")]
    TooLarge {
        /// Which codec.
        codec: Compression,
        /// The limit.
        limit: usize,
    },
    /// The codec could not compress.
    #[error("{codec:?} compression failed: {cause}")]
    Failed {
        /// Which codec.
        codec: Compression,
        /// The codec's error.
        #[source]
        cause: io::Error,
    },
}

/// Implements `Read::read` in terms of `BufRead`.
fn read_buffered(reader: &mut impl BufRead, out: &mut [u8]) -> io::Result<usize> {
    let available = reader.fill_buf()?;
    let length = available.len().min(out.len());
    out[..length].copy_from_slice(&available[..length]);
    reader.consume(length);
    Ok(length)
}

impl Compression {
    /// Every codec.
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// The codec with this number in a batch's attributes.
    #[must_use]
    pub fn from_id(id: i16) -> Option<Self> {
        Self::ALL.into_iter().find(|codec| codec.id() == id)
    }

    /// Its number in a batch's attributes.
    #[must_use]
    pub fn id(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Gzip => 1,
            Self::Snappy => 2,
            Self::Lz4 => 3,
            Self::Zstd => 4,
        }
    }

    /// The codec's name in `compression.type`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }

    /// A decompressing reader that buffers at most one block or window.
    ///
    /// # Errors
    /// The data does not start with a valid header for the codec.
    pub fn reader<'a>(self, data: &'a [u8]) -> io::Result<Box<dyn BufRead + 'a>> {
        const BUFFER_BYTES: usize = 8 << 10;
        Ok(match self {
            Self::None => Box::new(data),
            Self::Gzip => {
                let decoder = gzip::Reader::new(data);
                Box::new(BufReader::with_capacity(BUFFER_BYTES, decoder))
            }
            Self::Snappy => Box::new(snappy::Reader::new(data)),
            Self::Lz4 => Box::new(lz4::Reader::new(data)?),
            Self::Zstd => Box::new(zstd_reader::reader(data, BUFFER_BYTES)?),
        })
    }

    /// Decompresses `data`.
    ///
    /// # Errors
    /// The data is corrupt or expands beyond `limit` bytes.
    pub fn decompress(self, data: &[u8], limit: usize) -> Result<Vec<u8>, CompressionError> {
        let damaged = |cause| CompressionError::Damaged { codec: self, cause };
        let allowed = u64::try_from(limit).unwrap_or(u64::MAX).saturating_add(1);
        let mut uncompressed = Vec::new();
        let mut reader = self.reader(data).map_err(damaged)?.take(allowed);
        reader.read_to_end(&mut uncompressed).map_err(damaged)?;
        if uncompressed.len() > limit {
            return Err(CompressionError::TooLarge { codec: self, limit });
        }
        Ok(uncompressed)
    }

    /// Compresses data with the Java client's framing.
    ///
    /// # Errors
    /// The codec failed.
    pub fn compress(self, uncompressed: &[u8], level: Level) -> Result<Vec<u8>, CompressionError> {
        let bytes = u64::try_from(uncompressed.len()).unwrap_or(u64::MAX);
        let mut out = Vec::new();
        self.compress_stream((&mut &*uncompressed, bytes), level, &mut out)
            .map_err(|cause| CompressionError::Failed { codec: self, cause })?;
        Ok(out)
    }

    /// Compresses a stream of `bytes` bytes into `out`, buffering at most one window.
    ///
    /// # Errors
    /// Reading, writing or the codec failed.
    pub fn compress_stream(
        self,
        (uncompressed, bytes): (&mut dyn Read, u64),
        level: Level,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        match self {
            Self::None => io::copy(uncompressed, out).map(drop),
            Self::Gzip => gzip::compress(uncompressed, level, out),
            Self::Snappy => snappy::compress(uncompressed, out),
            Self::Lz4 => lz4::compress(uncompressed, out),
            Self::Zstd => {
                let level = match level {
                    Level::Default => 3,
                    Level::Exact(level) => level,
                };
                let mut encoder = zstd::stream::write::Encoder::new(out, level)?;
                // This caps the window at the data's size. Level 22 would otherwise take a gigabyte
                // per batch.
                encoder.set_pledged_src_size(Some(bytes))?;
                io::copy(uncompressed, &mut encoder)?;
                encoder.finish().map(drop)
            }
        }
    }

    /// Estimates the uncompressed size from the codec's framing; 0 if the data is not compressed.
    #[must_use]
    pub fn uncompressed_size_hint(self, data: &[u8]) -> u64 {
        match self {
            Self::None => 0,
            Self::Gzip => gzip::uncompressed_size_hint(data),
            Self::Snappy => snappy::uncompressed_size_hint(data),
            Self::Lz4 => lz4::uncompressed_size_hint(data),
            Self::Zstd => zstd_reader::uncompressed_size_hint(data),
        }
    }

    /// The reason why Apache Kafka's clients cannot read the data although [`Self::reader`] can, if
    /// any.
    #[must_use]
    pub fn client_incompatibility(self, data: &[u8]) -> Option<&'static str> {
        (self == Self::Lz4 && lz4::has_linked_blocks(data)).then_some(
            "its LZ4 blocks refer to each other, which Java consumers cannot read: the producer has to write independent \
             blocks",
        )
    }
}
