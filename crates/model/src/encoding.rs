//! Detects and decodes the text encoding of a settings file.

/// The bytes are not text in any supported encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it is not a text file: byte {at} is zero; expected a Java properties file")]
pub struct NotTextError {
    /// The position of the first NUL in the decoded text, counted from 1.
    pub at: usize,
}

/// Decodes UTF-8, UTF-16 as PowerShell writes it, or else Latin-1, which Java assumes for
/// properties. A byte order mark selects the encoding and is stripped.
///
/// # Errors
/// The text contains NULs, as binary files do.
pub fn decode(bytes: &[u8]) -> Result<String, NotTextError> {
    let text = match bytes {
        [0xEF, 0xBB, 0xBF, rest @ ..] => decode_utf8_or_latin1(rest),
        [0xFF, 0xFE, rest @ ..] => decode_utf16(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => decode_utf16(rest, u16::from_be_bytes),
        // In UTF-16, one byte of each Latin character is zero.
        [first, 0, ..] if *first != 0 => decode_utf16(bytes, u16::from_le_bytes),
        [0, second, ..] if *second != 0 => decode_utf16(bytes, u16::from_be_bytes),
        _ => decode_utf8_or_latin1(bytes),
    };
    match text.find('\0') {
        Some(at) => Err(NotTextError { at: at + 1 }),
        None => Ok(text),
    }
}

fn decode_utf8_or_latin1(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) => text.to_owned(),
        Err(_) => bytes.iter().copied().map(char::from).collect(),
    }
}

/// A trailing odd byte is ignored, because it cannot form a code unit.
fn decode_utf16(bytes: &[u8], unit: impl Fn([u8; 2]) -> u16) -> String {
    let (pairs, _half) = bytes.as_chunks::<2>();
    let units = pairs.iter().map(|pair| unit(*pair));
    char::decode_utf16(units)
        .map(|decoded| decoded.unwrap_or(char::REPLACEMENT_CHARACTER))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_supported_encodings_decode_to_the_same_text() {
        let text = "# für Köln\nbroker.rack=süd\n";
        let units = |bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
            text.encode_utf16().flat_map(bytes).collect()
        };
        let (little, big) = (units(u16::to_le_bytes), units(u16::to_be_bytes));
        let latin: Vec<u8> = text.chars().map(|c| u8::try_from(c).unwrap()).collect();
        for (encoding, bytes) in [
            ("UTF-8", text.as_bytes().to_vec()),
            (
                "UTF-8 with a mark",
                [b"\xEF\xBB\xBF", text.as_bytes()].concat(),
            ),
            ("UTF-16LE", [b"\xFF\xFE".to_vec(), little.clone()].concat()),
            ("UTF-16BE", [b"\xFE\xFF".to_vec(), big.clone()].concat()),
            ("UTF-16LE without a mark", little),
            ("UTF-16BE without a mark", big),
            ("Latin-1", latin),
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(text), "{encoding}");
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }

    #[test]
    fn binary_data_is_rejected() {
        assert_eq!(decode(b"\x7fELF\x02\x01\0\0"), Err(NotTextError { at: 7 }));
        assert_eq!(decode(b"\0\0\0\0"), Err(NotTextError { at: 1 }));
    }
}
