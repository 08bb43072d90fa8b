//! Detects binary content, and decompresses files and bodies.

use std::io::{self, Write};

use flate2::write::MultiGzDecoder;
use flate2::{Decompress, FlushDecompress, Status};
use reqwest::header::{CONTENT_ENCODING, HeaderMap};
use zstd::stream::{raw, zio};

/// How much of the start of a file [`binary_kind`] should see.
pub const HEAD_BYTES: usize = 4 << 10;

const GZIP_MAGIC: &[u8] = b"\x1f\x8b";
const ZSTD_MAGIC: &[u8] = b"\x28\xb5\x2f\xfd";
const MAGICS: [(&[u8], &str); 11] = [
    (GZIP_MAGIC, "compressed with gzip"),
    (ZSTD_MAGIC, "compressed with Zstandard"),
    (b"\xfd7zXZ\0", "compressed with xz"),
    (b"\x04\x22\x4d\x18", "compressed with LZ4"),
    (b"\xff\x06\0\0sNaPpY", "compressed with Snappy"),
    (b"PAR1\x15", "a Parquet file"),
    (b"Obj\x01", "an Avro file"),
    (b"PK\x03\x04", "a ZIP archive or a spreadsheet"),
    (b"\xd0\xcf\x11\xe0", "an Office document"),
    (b"%PDF-", "a PDF document"),
    (b"ARROW1\0", "an Arrow file"),
];

/// What a file with this start is, unless it is text in UTF-8 or in a single-byte encoding.
pub fn binary_kind(head: &[u8]) -> Option<&'static str> {
    let head = &head[..head.len().min(HEAD_BYTES)];
    if let Some((_, kind)) = MAGICS.iter().find(|(magic, _)| head.starts_with(magic)) {
        return Some(kind);
    }
    if head.starts_with(b"BZh") && head.get(4..10) == Some(b"1AY&SY") {
        return Some("compressed with bzip2");
    }

    let zeros = head.iter().filter(|byte| **byte == 0).count();
    if zeros * 10 > head.len() {
        return Some("binary data, or UTF-16 without a byte order mark");
    }

    // A tenth of random bytes are control characters. Text has them only as delimiters.
    let is_control = |byte: &&u8| **byte < b' ' && !b"\x01\t\n\x0c\r\x1b".contains(byte);
    let is_invalid = str::from_utf8(head).is_err_and(|error| error.error_len().is_some());
    (is_invalid && head.iter().filter(is_control).count() * 50 > head.len())
        .then_some("binary data")
}

/// A compression format.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    /// RFC 1952.
    Gzip,
    /// RFC 1950, which HTTP and Hadoop call `deflate`.
    Zlib,
    /// RFC 8878.
    Zstd,
}

impl Compression {
    /// The format that the extension of a file name stands for.
    pub fn of_name(name: &str) -> Option<Self> {
        match name.rsplit_once('.')?.1.to_ascii_lowercase().as_str() {
            "gz" | "gzip" => Some(Self::Gzip),
            "deflate" => Some(Self::Zlib),
            "zst" | "zstd" => Some(Self::Zstd),
            _ => None,
        }
    }

    /// The format whose magic number starts the data.
    pub fn of_head(head: &[u8]) -> Option<Self> {
        let formats = [(GZIP_MAGIC, Self::Gzip), (ZSTD_MAGIC, Self::Zstd)];
        let found = formats.iter().find(|(magic, _)| head.starts_with(magic));
        found.map(|(_, format)| *format)
    }

    /// The format in `Content-Encoding`. Fails if it is one that cannot be decoded.
    pub fn of_headers(headers: &HeaderMap) -> Result<Option<Self>, String> {
        let mut found = None;
        for value in headers.get_all(CONTENT_ENCODING) {
            let names = String::from_utf8_lossy(value.as_bytes()).to_ascii_lowercase();
            for name in names.split(',').map(str::trim) {
                found = Some(match (name, found) {
                    ("gzip" | "x-gzip", None) => Self::Gzip,
                    ("deflate", None) => Self::Zlib,
                    ("zstd", None) => Self::Zstd,
                    // S3 keeps the transfer coding of an upload, and some servers name a charset.
                    ("" | "identity" | "none" | "aws-chunked", _) => continue,
                    _ if encoding_rs::Encoding::for_label(name.as_bytes()).is_some() => continue,
                    _ => {
                        return Err(format!(
                            "Content-Encoding '{names}' is not supported, only one of gzip, \
                             deflate and zstd"
                        ));
                    }
                });
            }
        }
        Ok(found)
    }
}

/// Decompresses data as it arrives.
pub enum Decompressor {
    /// The input is not compressed.
    None,
    /// The input has one or more gzip members.
    Gzip(Box<MultiGzDecoder<Vec<u8>>>),
    /// The input is a zlib stream.
    Zlib {
        /// The state of the decoder.
        state: Decompress,
        /// Whether the end of the stream was read.
        has_ended: bool,
    },
    /// The input has Zstandard frames.
    Zstd(Box<zio::Writer<Vec<u8>, raw::Decoder<'static>>>),
}

impl Decompressor {
    /// Creates a decompressor for a format; with `None`, it passes its input on.
    pub fn new(format: Option<Compression>) -> Result<Self, String> {
        Ok(match format {
            None => Self::None,
            Some(Compression::Gzip) => Self::Gzip(Box::new(MultiGzDecoder::new(Vec::new()))),
            Some(Compression::Zlib) => Self::Zlib {
                state: Decompress::new(true),
                has_ended: false,
            },
            Some(Compression::Zstd) => {
                let decoder = raw::Decoder::new().map_err(|cause| format!("zstd: {cause}"))?;
                Self::Zstd(Box::new(zio::Writer::new(Vec::new(), decoder)))
            }
        })
    }

    /// The most input for one call of [`Self::push`]. It expands to at most 16 MiB.
    pub fn piece_bytes(&self) -> usize {
        match self {
            Self::Zstd(_) => 512,
            Self::None | Self::Gzip(_) | Self::Zlib { .. } => 16 << 10,
        }
    }

    /// Appends what `piece` expands to.
    pub fn push(&mut self, mut piece: &[u8], out: &mut Vec<u8>) -> Result<(), String> {
        match self {
            Self::None => out.extend_from_slice(piece),
            Self::Gzip(gzip) => {
                let written = gzip.write_all(piece).and_then(|()| gzip.flush());
                written.map_err(failure("gzip"))?;
                out.append(gzip.get_mut());
            }
            Self::Zstd(zstd) => {
                let written = zstd.write_all(piece).and_then(|()| zstd.flush());
                written.map_err(failure("zstd"))?;
                out.append(zstd.writer_mut());
            }
            Self::Zlib { state, has_ended } => {
                while !*has_ended {
                    out.reserve(64 << 10);
                    let before = state.total_in();
                    let status = state.decompress_vec(piece, out, FlushDecompress::None);
                    *has_ended =
                        status.map_err(|cause| format!("deflate: {cause}"))? == Status::StreamEnd;
                    piece = &piece[(state.total_in() - before) as usize..];
                    if piece.is_empty() && out.len() < out.capacity() {
                        break;
                    }
                }
                if !piece.is_empty() {
                    return Err("deflate: data follows the end of the stream".to_owned());
                }
            }
        }
        Ok(())
    }

    /// Appends the rest. Fails if the data was cut short.
    pub fn finish(&mut self, out: &mut Vec<u8>) -> Result<(), String> {
        match self {
            Self::None => {}
            Self::Gzip(gzip) => {
                gzip.try_finish().map_err(failure("gzip"))?;
                out.append(gzip.get_mut());
            }
            Self::Zstd(zstd) => {
                zstd.finish().map_err(failure("zstd"))?;
                out.append(zstd.writer_mut());
            }
            Self::Zlib { has_ended, .. } if *has_ended => {}
            Self::Zlib { .. } => return Err("deflate: the stream is incomplete".to_owned()),
        }
        Ok(())
    }
}

fn failure(format: &str) -> impl FnOnce(io::Error) -> String {
    move |cause| format!("{format}: {cause}")
}

/// The body of an HTTP message without its `Content-Encoding`.
pub fn decode_body(headers: &HeaderMap, body: &[u8], bytes_max: usize) -> Result<Vec<u8>, String> {
    let format = Compression::of_headers(headers)?.filter(|_| !body.is_empty());
    let (mut decompressor, mut decoded) = (Decompressor::new(format)?, Vec::new());
    for piece in body.chunks(decompressor.piece_bytes()) {
        decompressor.push(piece, &mut decoded)?;
        if decoded.len() > bytes_max {
            return Err(format!("the body is larger than {} MiB", bytes_max >> 20));
        }
    }
    decompressor.finish(&mut decoded)?;
    Ok(decoded)
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    fn decode(encoding: &str, body: &[u8]) -> Result<Vec<u8>, String> {
        let headers = HeaderMap::from_iter([(CONTENT_ENCODING, encoding.parse().unwrap())]);
        decode_body(&headers, body, 1 << 20)
    }

    fn compressed(text: &[u8]) -> [(&'static str, Vec<u8>); 3] {
        let (level, mut gzip, mut zlib) = (flate2::Compression::fast(), Vec::new(), Vec::new());
        let mut encoder = flate2::read::GzEncoder::new(text, level);
        encoder.read_to_end(&mut gzip).unwrap();
        let mut encoder = flate2::read::ZlibEncoder::new(text, level);
        encoder.read_to_end(&mut zlib).unwrap();
        let zstd = zstd::encode_all(text, 1).unwrap();
        [("gzip", gzip), ("deflate", zlib), ("zstd", zstd)]
    }

    #[test]
    fn a_body_is_decoded_whole_or_refused() {
        let text: String = (0..50_000).map(|n| format!("{n}\n")).collect();
        for (encoding, body) in compressed(text.as_bytes()) {
            assert!(decode(encoding, &body).unwrap() == text.as_bytes());
            assert!(decode(encoding, &body[..body.len() - 5]).is_err());
            assert!(binary_kind(&body).is_some(), "{encoding}");
        }
        for (encoding, body) in compressed(&vec![0; 2 << 20]) {
            let error = decode(encoding, &body).unwrap_err();
            assert_eq!(error, "the body is larger than 1 MiB");
        }
        assert!(decode("br", b"x").unwrap_err().contains("'br'"));
        assert_eq!(decode("UTF-8", b"x").unwrap(), b"x");
    }

    #[test]
    fn text_in_other_encodings_and_with_control_delimiters_is_not_binary() {
        for text in [&b"caf\xe9;1\r\n"[..], b"a\x01b\x02c\n", b"PAR1,x", b""] {
            assert_eq!(binary_kind(text), None);
        }
        assert!(binary_kind(b"a\0,\0b\0\n\0").unwrap().contains("UTF-16"));
    }
}
