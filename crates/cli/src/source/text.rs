//! Opens the input of `produce` as text in the encoding of `--encoding`.

use std::io::{BufRead, BufReader, Read};
use std::str::FromStr;

use thalweg_text::encoding::{self, UTF_8};

use super::InputError;

/// The encoding of the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    /// The bytes pass through unchanged, including any byte order mark.
    Bytes,
    /// This encoding, unless a byte order mark overrides it.
    Named(&'static encoding::Encoding),
}

impl Default for Encoding {
    fn default() -> Self {
        Self::Named(UTF_8)
    }
}

impl FromStr for Encoding {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let name = text.trim().to_ascii_lowercase();
        // The library lacks the numbers that Windows gives these code pages.
        let label = match name.as_str() {
            "bytes" | "binary" => return Ok(Self::Bytes),
            "cp932" => "shift_jis",
            "cp936" => "gbk",
            "cp949" => "euc-kr",
            "cp950" => "big5",
            "utf16" => "utf-16le",
            label => label,
        };
        encoding::Encoding::for_label(label.as_bytes())
            .map(Self::Named)
            .ok_or_else(|| {
                format!(
                    "unknown encoding '{text}'; use utf-8, utf-16le, windows-1252, iso-8859-2, shift_jis, gbk, \
                     big5, euc-kr and the other WHATWG encodings, and bytes for no encoding"
                )
            })
    }
}

/// The first bytes, the name and the remedy of files whose "lines" would be meaningless records.
const UNSUPPORTED: [(&[u8], &str, &str); 5] = [
    (b"\xff\xfe\0\0", "UTF-32", "save it as UTF-8"),
    (b"\0\0\xfe\xff", "UTF-32", "save it as UTF-8"),
    (
        b"\x1f\x8b\x08",
        "compressed by gzip",
        "unpack it: gunzip -c FILE | thalweg produce …",
    ),
    (
        b"\x28\xb5\x2f\xfd",
        "compressed by zstd",
        "unpack it: zstd -dc FILE | thalweg produce …",
    ),
    (
        b"PK\x03\x04",
        "a ZIP archive or an Excel workbook",
        "unpack it, or save the sheet as CSV and pass --csv",
    ),
];

impl Encoding {
    /// Returns the input as UTF-8, or as it is if it needs no conversion.
    pub(crate) fn open<'a>(
        self,
        input: impl Read + 'a,
    ) -> Result<Box<dyn BufRead + 'a>, InputError> {
        let Self::Named(named) = self else {
            return Ok(Box::new(BufReader::new(input)));
        };
        let mut input = BufReader::new(input);
        let head = input.fill_buf()?;
        match UNSUPPORTED
            .iter()
            .find(|(start, ..)| head.starts_with(start))
        {
            Some((_, kind, fix)) => {
                Err(InputError::new(format!("the input is not text: it is {kind}")).fix(*fix))
            }
            None => Ok(encoding::decode_stream(input, named)?),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8], encoding: &str) -> Result<Vec<u8>, InputError> {
        let mut all = Vec::new();
        let encoding: Encoding = encoding.parse().unwrap();
        encoding.open(bytes)?.read_to_end(&mut all)?;
        Ok(all)
    }

    #[test]
    fn encodings_have_the_names_that_people_know() {
        assert_eq!(read(b"Zo\xeb", "Latin1").unwrap(), "Zoë".as_bytes());
        assert_eq!(read(b"\x93\xfa", "cp932").unwrap(), "日".as_bytes());
        assert_eq!(read(b"\xef\xbb\xbfa", "utf8").unwrap(), b"a");
        assert_eq!(read(b"\xef\xbb\xbfa", "bytes").unwrap(), b"\xef\xbb\xbfa");
        assert!("cp850".parse::<Encoding>().is_err());
    }

    #[test]
    fn unsupported_files_are_named_in_the_error() {
        let reason = |bytes: &[u8]| read(bytes, "utf-8").unwrap_err().why;
        assert!(reason(b"\x1f\x8b\x08\0").contains("gzip"));
        assert!(reason(b"PK\x03\x04more").contains("workbook"));
        assert!(reason(b"\xff\xfe\0\0a\0\0\0").contains("UTF-32"));
        assert_eq!(read(b"PK\x03\x04", "bytes").unwrap(), b"PK\x03\x04");
    }
}
