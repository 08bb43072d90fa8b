//! The text that a STRING column gets for an array or an object. Flink parses such a value into a
//! tree and prints that, so it differs from the text in the record.

use std::borrow::Cow;
use std::ops::Range;

use flow_model::{DataType, number};

use super::scan::{DEPTH_MAX, Scanner};
use super::write::{write_label, write_string};

/// A member's name, and where the whole member is in the output.
type Member<'a> = (Cow<'a, str>, Range<usize>);

/// Reads the value at the cursor. Returns `None` if it is malformed.
pub(super) fn compact(scanner: &mut Scanner<'_>) -> Option<String> {
    let mut out = Vec::new();
    value(scanner, &mut out, 0)?;
    String::from_utf8(out).ok()
}

fn value(scanner: &mut Scanner<'_>, out: &mut Vec<u8>, depth: usize) -> Option<()> {
    let content_start = out.len() + 1;
    let separate = |out: &mut Vec<u8>| out.extend((out.len() > content_start).then_some(b','));
    match scanner.peek()? {
        b'"' => write_string(out, &scanner.string()?),
        b'[' if depth < DEPTH_MAX => {
            out.push(b'[');
            scanner.members(b']', |scanner| {
                separate(out);
                value(scanner, out, depth + 1)
            })?;
            out.push(b']');
        }
        b'{' if depth < DEPTH_MAX => {
            let mut members = Vec::new();
            out.push(b'{');
            scanner.members(b'}', |scanner| {
                separate(out);
                let (name, start) = (scanner.name()?, out.len());
                write_label(out, &name);
                value(scanner, out, depth + 1).map(|()| members.push((name, start..out.len())))
            })?;
            if let Some(content) = without_repeats(out, members) {
                out.truncate(content_start);
                out.extend(content);
            }
            out.push(b'}');
        }
        b'-' | b'0'..=b'9' => write_number(out, scanner.bare()?)?,
        _ => out.extend_from_slice(scanner.bare()?.as_bytes()),
    }
    Some(())
}

fn write_number(out: &mut Vec<u8>, text: &str) -> Option<()> {
    if text.contains(['.', 'e', 'E']) {
        let value: f64 = text.parse().ok()?;
        let quote = value.is_infinite().then_some(b'"');
        out.extend(quote);
        number::write_double(out, value, &DataType::Double);
        out.extend(quote);
    } else {
        out.extend_from_slice(if text == "-0" { "0" } else { text }.as_bytes());
    }
    Some(())
}

/// If a name is repeated, the members with each name in its first position and with its last value.
fn without_repeats(out: &[u8], mut members: Vec<Member<'_>>) -> Option<Vec<u8>> {
    // Most names differ in length, which is cheaper to compare.
    members.sort_by(|(a, _), (b, _)| (a.len(), a).cmp(&(b.len(), b)));
    let names = || members.chunk_by(|(a, _), (b, _)| a == b);
    if names().count() == members.len() {
        return None;
    }

    let mut kept = Vec::from_iter(names().map(|same| (same[0].1.start, &same[same.len() - 1].1)));
    kept.sort_unstable_by_key(|(first, _)| *first);
    let texts = Vec::from_iter(kept.into_iter().map(|(_, last)| &out[last.clone()]));
    Some(texts.join(&b','))
}
