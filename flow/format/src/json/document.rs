//! The text that PostgreSQL shows for a value of the type `jsonb`.

use std::collections::BTreeMap;

use super::scan::{DEPTH_MAX, Scanner};
use super::write::{write_label, write_string};

/// Reads the value at the cursor. Returns `None` if it is malformed.
///
/// Shorter names come first, the last of equal names counts, and numbers keep their digits, so
/// `{"ab":1.50,"c":1,"c":2}` becomes `{"c": 2, "ab": 1.50}`.
pub(super) fn document(scanner: &mut Scanner<'_>) -> Option<String> {
    let mut out = Vec::new();
    value(scanner, &mut out, 0)?;
    String::from_utf8(out).ok()
}

fn value(scanner: &mut Scanner<'_>, out: &mut Vec<u8>, depth: usize) -> Option<()> {
    let content_start = out.len() + 1;
    let separate = |out: &mut Vec<u8>| {
        if out.len() > content_start {
            out.extend_from_slice(b", ");
        }
    };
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
            let mut members = BTreeMap::new();
            scanner.members(b'}', |scanner| {
                let (name, mut text) = (scanner.name()?, Vec::new());
                value(scanner, &mut text, depth + 1)?;
                members.insert((name.len(), name), text);
                Some(())
            })?;
            out.push(b'{');
            for ((_, name), text) in members {
                separate(out);
                write_label(out, &name);
                out.push(b' ');
                out.extend(text);
            }
            out.push(b'}');
        }
        _ => match scanner.bare()? {
            // As `to_jsonb` writes them.
            text @ ("NaN" | "Infinity" | "-Infinity") => write_string(out, text),
            text => out.extend_from_slice(text.as_bytes()),
        },
    }
    Some(())
}
