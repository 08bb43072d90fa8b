//! Keeps integers beyond 2⁵³ exact between JSON and JavaScript, whose parser would round them.
//!
//! They pass as strings that start with [`MARK`], which `driver.js` converts from and to `BigInt`.

use std::borrow::Cow;
use std::ops::Range;

/// The prefix of a large integer as it is written in JSON: a NUL, and a word.
const MARK: &str = r"\u0000thalweg-bigint:";
const SAFE_MAX: u64 = (1 << 53) - 1;
/// The digits of [`SAFE_MAX`].
const DIGITS_MIN: usize = 16;

/// The integers of a JSON text that a double may not hold.
fn unsafe_integers(json: &[u8]) -> Vec<Range<usize>> {
    let (mut found, mut at) = (Vec::new(), 0);
    while let Some(byte) = json.get(at) {
        let start = at;
        at += 1;
        if *byte == b'"' {
            while let Some(byte) = json.get(at).filter(|byte| **byte != b'"') {
                at += 1 + usize::from(*byte == b'\\');
            }
            at += 1;
        } else if matches!(byte, b'-' | b'0'..=b'9') {
            let is_numeric =
                |byte: &&u8| matches!(byte, b'0'..=b'9' | b'.' | b'e' | b'E' | b'+' | b'-');
            at += json[at..].iter().take_while(is_numeric).count();
            let digits = &json[start + usize::from(*byte == b'-')..at];
            if digits.len() >= DIGITS_MIN
                && digits.iter().all(u8::is_ascii_digit)
                && !String::from_utf8_lossy(digits)
                    .parse()
                    .is_ok_and(|it: u64| it <= SAFE_MAX)
            {
                found.push(start..at);
            }
        }
    }
    found
}

fn surround<'a>(json: &'a [u8], before: &str, after: &str) -> Cow<'a, [u8]> {
    let (integers, mut out, mut end) = (unsafe_integers(json), Vec::new(), 0);
    if integers.is_empty() {
        return json.into();
    }
    for integer in integers {
        let parts = [
            &json[end..integer.start],
            before.as_bytes(),
            &json[integer.clone()],
            after.as_bytes(),
        ];
        out.extend(parts.concat());
        end = integer.end;
    }
    out.extend_from_slice(&json[end..]);
    out.into()
}

/// JSON for the guest. It is borrowed if nothing had to be marked.
pub(crate) fn mark(json: &[u8]) -> Cow<'_, [u8]> {
    surround(json, &format!("\"{MARK}"), "\"")
}

/// The guest's JSON for the host. A `Number` beyond 2⁵³ may have been rounded, so it gets a
/// fraction, with which no integer type accepts it.
pub(crate) fn unmark(json: &str) -> Cow<'_, [u8]> {
    let json_with_fractions = surround(json.as_bytes(), "", ".0");
    if !json.contains(MARK) {
        return json_with_fractions;
    }
    let (text, opening) = (
        String::from_utf8_lossy(&json_with_fractions),
        format!("\"{MARK}"),
    );
    let mut parts = text.split(&opening);
    let first = parts.next().unwrap_or_default().to_owned();
    let joined = parts.fold(first, |all, part| all + &part.replacen('"', "", 1));
    joined.into_bytes().into()
}
