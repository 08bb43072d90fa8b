//! Text of a settings file, however an editor or a shell saved it.

/// The bytes are no text in any encoding that settings come in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it is not a text file: byte {at} is zero; expected a Java properties file")]
pub struct NoText {
    /// Where the first zero is, counted from 1, once the text is read.
    pub at: usize,
}

/// Reads UTF-8, UTF-16 as PowerShell writes it, and for all else Latin-1, which is what Java takes properties for. A mark at
/// the beginning says which, and is no part of the text.
///
/// # Errors
/// There are zeros in it: a picture, an archive, a database.
pub fn decode(bytes: &[u8]) -> Result<String, NoText> {
    let text = match bytes {
        [0xEF, 0xBB, 0xBF, rest @ ..] => narrow(rest),
        [0xFF, 0xFE, rest @ ..] => wide(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => wide(rest, u16::from_be_bytes),
        // Latin letters of UTF-16 have a zero beside each.
        [first, 0, ..] if *first != 0 => wide(bytes, u16::from_le_bytes),
        [0, second, ..] if *second != 0 => wide(bytes, u16::from_be_bytes),
        _ => narrow(bytes),
    };
    match text.find('\0') {
        Some(at) => Err(NoText { at: at + 1 }),
        None => Ok(text),
    }
}

fn narrow(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) => text.to_owned(),
        Err(_) => bytes.iter().copied().map(char::from).collect(),
    }
}

/// Half a unit at the end is left out: nothing can be said by it.
fn wide(bytes: &[u8], unit: impl Fn([u8; 2]) -> u16) -> String {
    let (pairs, _half) = bytes.as_chunks::<2>();
    let units = pairs.iter().map(|pair| unit(*pair));
    char::decode_utf16(units)
        .map(|letter| letter.unwrap_or(char::REPLACEMENT_CHARACTER))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_usual_encoding_says_the_same() {
        let text = "# für Köln\nbroker.rack=süd\n";
        let units = |bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
            text.encode_utf16().flat_map(bytes).collect()
        };
        let (little, big) = (units(u16::to_le_bytes), units(u16::to_be_bytes));
        let latin: Vec<u8> = text.chars().map(|c| u8::try_from(c).unwrap()).collect();
        for (what, bytes) in [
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
            assert_eq!(decode(&bytes).as_deref(), Ok(text), "{what}");
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }

    #[test]
    fn what_is_no_text_is_refused() {
        assert_eq!(decode(b"\x7fELF\x02\x01\0\0"), Err(NoText { at: 7 }));
        assert_eq!(decode(b"\0\0\0\0"), Err(NoText { at: 1 }));
    }
}
