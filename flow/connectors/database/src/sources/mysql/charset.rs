//! Character sets. Those other than Unicode's are decoded with the server's own tables, which
//! differ from the web's and from Java's.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use encoding_rs::{Encoding, GB18030, UTF_16BE, UTF_16LE};
use flow_connector_api::Result;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;

use super::binary::big_endian;
use super::column::BINARY;
use crate::change::join;
use crate::mysql::quote;

/// The values that each byte of a character can have.
type Form = &'static [RangeInclusive<u8>];

const SINGLE: Form = &[0..=0xff];
const DOUBLE: Form = &[0x81..=0xfe, 0x40..=0xfe];
const EUC_TRIPLE: Form = &[0x8f..=0x8f, 0xa1..=0xfe, 0xa1..=0xfe];
/// The four-byte codes of the Basic Multilingual Plane. The other planes follow a formula.
const GB18030_QUADRUPLE: Form = &[0x81..=0x84, 0x30..=0x39, 0x81..=0xfe, 0x30..=0x39];

/// How the bytes of a text column are decoded.
#[derive(Default)]
pub(super) enum Charset {
    Binary,
    #[default]
    Utf8,
    Ucs2,
    Utf16(&'static Encoding),
    Utf32,
    Listed(Characters),
}

/// The server's mapping from the codes of a character set to Unicode.
pub(super) struct Characters {
    /// The characters, by their bytes as a big-endian number.
    by_code: BTreeMap<u32, char>,
    extends_ascii: bool,
    bytes_max: usize,
}

impl Charset {
    pub(super) async fn load(connection: &mut Conn, name: &str) -> Result<Self> {
        Ok(match name {
            BINARY => Self::Binary,
            "utf8" | "utf8mb3" | "utf8mb4" => Self::Utf8,
            "ucs2" => Self::Ucs2,
            "utf16" => Self::Utf16(UTF_16BE),
            "utf16le" => Self::Utf16(UTF_16LE),
            "utf32" => Self::Utf32,
            _ => Self::Listed(Characters::load(connection, name).await?),
        })
    }

    /// Decodes text. Returns `None` if the bytes are invalid in this character set.
    pub(super) fn decode<'a>(&self, bytes: &'a [u8]) -> Option<Cow<'a, str>> {
        let character = |bytes: &[u8]| char::from_u32(big_endian(bytes) as u32);
        match self {
            Self::Binary => None,
            Self::Listed(all) if !(all.extends_ascii && bytes.is_ascii()) => {
                all.decode(bytes).map(Cow::Owned)
            }
            Self::Utf8 | Self::Listed(_) => str::from_utf8(bytes).ok().map(Cow::Borrowed),
            Self::Ucs2 => bytes.chunks(2).map(character).collect(),
            Self::Utf32 => bytes.chunks(4).map(character).collect(),
            Self::Utf16(encoding) => {
                encoding.decode_without_bom_handling_and_without_replacement(bytes)
            }
        }
    }
}

impl Characters {
    async fn load(connection: &mut Conn, name: &str) -> Result<Self> {
        let width =
            "SELECT maxlen FROM information_schema.character_sets WHERE character_set_name = ?";
        let bytes_max: usize = connection.exec_first(width, (name,)).await?.unwrap_or(0);
        let forms: &[Form] = match (bytes_max, name) {
            (1, _) => &[SINGLE],
            (2, _) => &[SINGLE, DOUBLE],
            (3, _) => &[SINGLE, DOUBLE, EUC_TRIPLE],
            (4, "gb18030") => &[SINGLE, DOUBLE, GB18030_QUADRUPLE],
            _ => return Err(format!("the character set {name} is not supported").into()),
        };

        let mut by_code = BTreeMap::new();
        for form in forms {
            let rows: Vec<(Vec<u8>, Vec<u8>)> = connection.query(conversions(name, form)).await?;
            by_code.extend(rows.iter().filter_map(|(bytes, text)| {
                let character: char = str::from_utf8(text).ok()?.parse().ok()?;
                Some((big_endian(bytes) as u32, character))
            }));
        }
        let extends_ascii = ('\0'..='\x7f').all(|it| by_code.get(&u32::from(it)) == Some(&it));
        Ok(Self {
            by_code,
            extends_ascii,
            bytes_max,
        })
    }

    fn decode(&self, mut bytes: &[u8]) -> Option<String> {
        let mut text = String::with_capacity(bytes.len());
        while !bytes.is_empty() {
            let (character, rest) = (1..=self.bytes_max).find_map(|length| {
                let (first, rest) = bytes.split_at_checked(length)?;
                Some((self.find(first)?, rest))
            })?;
            text.push(character);
            bytes = rest;
        }
        Some(text)
    }

    fn find(&self, bytes: &[u8]) -> Option<char> {
        match bytes {
            [ascii @ ..0x80] if self.extends_ascii => Some(char::from(*ascii)),
            [0x90..=0xe3, _, _, _] => GB18030
                .decode_without_bom_handling_and_without_replacement(bytes)?
                .parse()
                .ok(),
            _ => self.by_code.get(&(big_endian(bytes) as u32)).copied(),
        }
    }
}

/// A query for the well-formed sequences of a form, and their text in UTF-8.
fn conversions(charset: &str, form: Form) -> String {
    let tables = join(0..form.len(), ", ", |at| {
        let values: Vec<_> = form[at]
            .clone()
            .map(|it| format!("SELECT {it} AS b{at}"))
            .collect();
        format!("({}) AS t{at}", values.join(" UNION ALL "))
    });
    let bytes = format!("CHAR({})", join(0..form.len(), ", ", |at| format!("b{at}")));

    // MySQL takes a truncated character of eucjpms for well-formed, unless something follows it.
    let (followed, charset) = (format!("CONCAT({bytes}, '  ')"), quote(charset));
    format!(
        "SELECT {bytes}, CONVERT(CONVERT({bytes} USING {charset}) USING utf8mb4) FROM {tables} \
        WHERE HEX(CONVERT({followed} USING {charset})) = HEX({followed})"
    )
}
