//! Recognizes ASCII, which needs no validation as UTF-8.

/// The bytes as text, if they are all ASCII.
#[inline]
#[expect(unsafe_code, reason = "ASCII needs no second validation")]
pub fn ascii(bytes: &[u8]) -> Option<&str> {
    let is_ascii = match bytes.last_chunk::<32>() {
        Some(last) => {
            // Whole blocks, of which the last overlaps, leave the compiler no bytes for a scalar loop.
            let bits = |bytes: &[u8]| bytes.iter().fold(0, |all, byte| all | byte);
            (bits(&bytes[..bytes.len() & !31]) | bits(last)).is_ascii()
        }
        None => bytes.is_ascii(),
    };
    // SAFETY: ASCII is UTF-8.
    is_ascii.then(|| unsafe { str::from_utf8_unchecked(bytes) })
}
