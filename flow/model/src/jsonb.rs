//! The equality of PostgreSQL's `jsonb`.

use std::collections::BTreeMap;

use serde_json::value::RawValue;

/// The depth to which a value is read.
pub const DEPTH_MAX: usize = 200;

/// Returns a text that two values share exactly if they are equal. Neither blanks, nor the order of
/// members, nor the spelling of strings and numbers count.
pub fn key(json: &str) -> Result<String, String> {
    let value = serde_json::from_str(json).ok();
    let key = value.and_then(|it| key_of(it, DEPTH_MAX));
    key.ok_or_else(|| format!("'{json:.100}' is not a jsonb of at most {DEPTH_MAX} levels"))
}

fn key_of(value: &RawValue, levels: usize) -> Option<String> {
    let (text, inner) = (value.get(), |it: &RawValue| {
        key_of(it, levels.checked_sub(1)?)
    });
    let string = |text: String| format!("\"{}:{text}", text.len());
    Some(match text.as_bytes()[0] {
        b'{' => {
            let members: BTreeMap<String, &RawValue> = serde_json::from_str(text).ok()?;
            let keys = members
                .into_iter()
                .map(|(name, it)| Some(string(name) + &inner(it)?));
            format!("{{{}}}", keys.collect::<Option<Vec<_>>>()?.join(","))
        }
        b'[' => {
            let elements: Vec<&RawValue> = serde_json::from_str(text).ok()?;
            let keys: Option<Vec<_>> = elements.into_iter().map(inner).collect();
            format!("[{}]", keys?.join(","))
        }
        b'"' => string(serde_json::from_str(text).ok()?),
        b'-' | b'0'..=b'9' => number_key(text)?,
        _ => text.to_owned(),
    })
}

fn number_key(text: &str) -> Option<String> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = [whole, fraction].concat();
    let digits = all.trim_start_matches(['-', '0']);
    let exponent =
        i64::from(exponent.parse::<i32>().ok()?) + digits.len() as i64 - fraction.len() as i64;
    let sign = if text.starts_with('-') { "-" } else { "" };
    Some(match digits.trim_end_matches('0') {
        "" => "0".to_owned(),
        digits => format!("{sign}.{digits}e{exponent}"),
    })
}
