//! Gzip as Java reads it: members one behind the other, and whatever is none ends the data.

use std::io::{self, Read, Write};

use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;

use super::Level;

/// Reads the members.
pub(super) struct Reader<'a>(Option<GzDecoder<&'a [u8]>>);

impl<'a> Reader<'a> {
    pub(super) fn new(data: &'a [u8]) -> Self {
        Self(Some(GzDecoder::new(data)))
    }
}

impl Read for Reader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while let Some(member) = &mut self.0 {
            let length = member.read(out)?;
            if length > 0 || out.is_empty() {
                return Ok(length);
            }
            let rest = self.0.take().map(GzDecoder::into_inner).unwrap_or_default();
            let next = GzDecoder::new(rest);
            self.0 = next.header().is_some().then_some(next);
        }
        Ok(0)
    }
}

/// What the last four bytes say, unless so little data cannot hold much.
pub(super) fn plain_bytes_about(data: &[u8]) -> u64 {
    const EXPANSION_MAX: u64 = 1032;
    let most = u64::try_from(data.len()).unwrap_or(0) * EXPANSION_MAX;
    let said = data.last_chunk().copied().map_or(0, u32::from_le_bytes);
    u64::from(said).min(most)
}

pub(super) fn compress(plain: &mut dyn Read, level: Level, out: &mut dyn Write) -> io::Result<()> {
    let level = match level {
        Level::Default => flate2::Compression::default(),
        Level::Exact(level) => flate2::Compression::new(u32::try_from(level).unwrap_or(6).min(9)),
    };
    let mut encoder = GzEncoder::new(out, level);
    io::copy(plain, &mut encoder)?;
    encoder.finish().map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(text: &str) -> Vec<u8> {
        let mut out = Vec::new();
        compress(&mut text.as_bytes(), Level::Default, &mut out).unwrap();
        out
    }

    fn read(data: &[u8]) -> io::Result<String> {
        let mut text = String::new();
        Reader::new(data).read_to_string(&mut text)?;
        Ok(text)
    }

    #[test]
    fn members_follow_each_other_and_what_is_none_is_ignored() {
        let two = [member("one"), member("two")].concat();
        assert_eq!(read(&two).unwrap(), "onetwo");
        for rest in [&b"\0"[..], b"\0\0\0\0", b"\x1f\x8b", b"anything at all"] {
            assert_eq!(read(&[&two, rest].concat()).unwrap(), "onetwo");
        }
        assert!(
            read(&two[..two.len() - 1]).is_err(),
            "the second is cut off"
        );
        assert!(read(b"no gzip").is_err());
    }
}
