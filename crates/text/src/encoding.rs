//! Turns bytes into text. Text is UTF-8, unless its byte order mark or the user names another
//! encoding. Nothing is guessed.

use std::borrow::Cow;
use std::io::{self, BufRead, BufReader, Cursor, Read};

use encoding_rs::{Decoder, DecoderResult};
pub use encoding_rs::{Encoding, UTF_8};

/// Stands for bytes that are no text in the result of [`decode_leniently`].
pub const INVALID: char = '\0';

const MARK: &str = "\u{feff}";
const BUFFER_BYTES: usize = 64 << 10;

/// A line has bytes that are no text in the encoding. A NUL is one of them, because it comes from
/// a binary file or from UTF-16 without a mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not valid {} text; save the file as UTF-8", encoding.name())]
pub struct NotText {
    /// The line, counted from 1.
    pub line: usize,
    /// The encoding in which the bytes were read.
    pub encoding: &'static Encoding,
}

/// Decodes a whole file: as its byte order mark says, and otherwise as UTF-8.
///
/// # Errors
/// The bytes are no text in that encoding.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, NotText> {
    decode_as(bytes, UTF_8)
}

/// Decodes a whole file: as its byte order mark says, and otherwise as `encoding`.
///
/// # Errors
/// The bytes are no text in that encoding.
pub fn decode_as<'a>(
    bytes: &'a [u8],
    encoding: &'static Encoding,
) -> Result<Cow<'a, str>, NotText> {
    let (text, encoding) = decode_leniently(bytes, encoding);
    match text.find(INVALID) {
        None => Ok(text),
        Some(at) => Err(NotText {
            line: line_at(&text, at),
            encoding,
        }),
    }
}

/// Decodes a file whose comments may have any bytes, and returns the encoding that applied. The
/// caller refuses each [`INVALID`] outside of a comment.
#[must_use]
pub fn decode_leniently<'a>(
    bytes: &'a [u8],
    encoding: &'static Encoding,
) -> (Cow<'a, str>, &'static Encoding) {
    match encoding.decode(bytes) {
        (text, used, false) => (text, used),
        (text, used, true) => (text.replace(char::REPLACEMENT_CHARACTER, "\0").into(), used),
    }
}

/// The number of the line that has the byte `at`, counted from 1. A line ends with LF, CR or both.
#[must_use]
pub fn line_at(text: &str, at: usize) -> usize {
    let bytes = text.as_bytes();
    let ends_line = |index: &usize| match bytes[*index] {
        b'\r' => bytes.get(index + 1) != Some(&b'\n'),
        byte => byte == b'\n',
    };
    (0..at.min(bytes.len())).filter(ends_line).count() + 1
}

/// A record without the byte order mark of UTF-8, which it has if it was the first of a file.
#[must_use]
pub fn without_mark(record: &[u8]) -> &[u8] {
    record.strip_prefix(MARK.as_bytes()).unwrap_or(record)
}

/// As [`without_mark`], for text that a client has decoded.
#[must_use]
pub fn text_without_mark(text: &str) -> &str {
    text.trim_start_matches(MARK)
}

/// Converts a stream to UTF-8: from the encoding of its byte order mark, and otherwise from
/// `encoding`. UTF-8 passes unchecked, so that the caller can take raw bytes or name a bad record.
///
/// A read fails at an invalid byte of another encoding, after all text before it has been returned.
/// The crate `encoding_rs_io` would replace such a byte silently, and hold back a short first line.
///
/// # Errors
/// The start of the input cannot be read.
pub fn decode_stream<'a>(
    input: impl Read + 'a,
    encoding: &'static Encoding,
) -> io::Result<Box<dyn BufRead + 'a>> {
    let mut input = BufReader::with_capacity(BUFFER_BYTES, input);
    let mut head = Vec::new();
    // No mark begins with ASCII, so a typed line such as "a\n" need not wait for a third byte.
    if !input.fill_buf()?.first().is_none_or(u8::is_ascii) {
        input.by_ref().take(3).read_to_end(&mut head)?;
    }
    let (encoding, mark_bytes) = Encoding::for_bom(&head).unwrap_or((encoding, 0));
    let input = Cursor::new(head.split_off(mark_bytes)).chain(input);
    if encoding == UTF_8 {
        return Ok(Box::new(input));
    }
    Ok(Box::new(Decoded {
        input,
        decoder: encoding.new_decoder_without_bom_handling(),
        text: String::with_capacity(BUFFER_BYTES),
        consumed: 0,
        is_ended: false,
        is_malformed: false,
    }))
}

/// The decoder writes whole characters, so it needs a buffer that does not depend on the caller's.
struct Decoded<R> {
    input: R,
    decoder: Decoder,
    text: String,
    consumed: usize,
    is_ended: bool,
    is_malformed: bool,
}

impl<R: BufRead> BufRead for Decoded<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.consumed == self.text.len() && (self.is_malformed || !self.is_ended) {
            if self.is_malformed {
                let name = self.decoder.encoding().name();
                let cause = format!("the input is not valid {name} text");
                return Err(io::Error::new(io::ErrorKind::InvalidData, cause));
            }
            let bytes = self.input.fill_buf()?;
            self.text.clear();
            (self.consumed, self.is_ended) = (0, bytes.is_empty());
            let (result, read) = (self.decoder).decode_to_string_without_replacement(
                bytes,
                &mut self.text,
                self.is_ended,
            );
            self.input.consume(read);
            self.is_malformed = matches!(result, DecoderResult::Malformed(..));
        }
        Ok(&self.text.as_bytes()[self.consumed..])
    }

    fn consume(&mut self, bytes: usize) {
        self.consumed += bytes;
    }
}

impl<R: BufRead> Read for Decoded<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.fill_buf()?.read(buffer)?;
        self.consume(read);
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use encoding_rs::{SHIFT_JIS, UTF_16LE, WINDOWS_1252};

    use super::*;

    fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    /// Gives one byte at a time, so that nothing depends on the size of a read. At its end it
    /// fails if `stays_open`, where a terminal would block.
    struct Trickle<'a> {
        bytes: &'a [u8],
        stays_open: bool,
    }

    impl Read for Trickle<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            if self.bytes.is_empty() && self.stays_open {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            self.bytes.read(&mut buffer[..1])
        }
    }

    /// The bytes that a stream gives, and whether it then ends without an error.
    fn stream(bytes: &[u8], encoding: &'static Encoding) -> (Vec<u8>, bool) {
        let stays_open = false;
        let mut input = decode_stream(Trickle { bytes, stays_open }, encoding).unwrap();
        let mut all = Vec::new();
        let is_valid = input.read_to_end(&mut all).is_ok();
        assert_eq!(input.fill_buf().ok(), is_valid.then_some(&[][..]));
        (all, is_valid)
    }

    #[test]
    fn a_byte_order_mark_decides_and_is_removed() {
        let text = "Zoë 😀\r\nx";
        let marked = format!("{MARK}{text}");
        for bytes in [
            marked.clone().into_bytes(),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
        ] {
            for named in [UTF_8, WINDOWS_1252] {
                assert_eq!(decode_as(&bytes, named).as_deref(), Ok(text));
                assert_eq!(stream(&bytes, named), (text.into(), true));
            }
        }
        assert_eq!(without_mark(marked.as_bytes()), text.as_bytes());
        assert_eq!(text_without_mark(&marked), text);
    }

    #[test]
    fn text_without_a_mark_has_the_named_encoding() {
        for (bytes, encoding, text) in [
            (&b""[..], UTF_8, ""),
            ("ë\u{fffd}".as_bytes(), UTF_8, "ë\u{fffd}"),
            (b"Zo\xeb", WINDOWS_1252, "Zoë"),
            (b"\x93\xfa", SHIFT_JIS, "日"),
            (b"a\0b\0", UTF_16LE, "ab"),
        ] {
            assert_eq!(decode_as(bytes, encoding).as_deref(), Ok(text));
            assert_eq!(stream(bytes, encoding), (text.into(), true));
        }
    }

    #[test]
    fn a_file_with_other_bytes_is_refused_with_their_line() {
        for (bytes, line) in [
            (&b"a\nb\r\nZo\xeb"[..], 3),
            (b"a\rZo\xeb", 2),
            (b"a\0b\0", 1),
            (b"\x7fELF\x02\x01\0\0", 1),
        ] {
            let encoding = UTF_8;
            assert_eq!(decode(bytes), Err(NotText { line, encoding }));
        }
    }

    #[test]
    fn a_stream_passes_raw_bytes_but_converts_no_invalid_ones() {
        for raw in [&b"Zo\xeb"[..], b"\0\0\0\x05", b"\xef\xbb"] {
            assert_eq!(stream(raw, UTF_8), (raw.into(), true));
        }
        assert_eq!(stream(b"ok\n\x81 x", SHIFT_JIS), (b"ok\n".into(), false));
        assert_eq!(stream(b"\xff\xfea\0b", UTF_8), (b"a".into(), false));
    }

    #[test]
    fn a_stream_may_be_longer_than_the_buffers() {
        let text = "Zoë 😀 日本\n".repeat(BUFFER_BYTES / 4);
        let bytes = utf16(&text, u16::to_le_bytes);
        let mut all = String::new();
        let mut input = decode_stream(&bytes[..], UTF_16LE).unwrap();
        input.read_to_string(&mut all).unwrap();
        assert!(all == text);
    }

    #[test]
    fn a_short_first_line_does_not_wait_for_more_input() {
        let (bytes, stays_open) = (&b"a\n"[..], true);
        let input = decode_stream(Trickle { bytes, stays_open }, UTF_8).unwrap();
        assert_eq!(input.lines().next().unwrap().unwrap(), "a");
    }
}
