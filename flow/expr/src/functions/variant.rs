//! `PARSE_JSON`, whose result is the STRING that Flink prints for its VARIANT.

use std::fmt;

use flow_format::json::write_string;
use flow_model::{DataType as T, Value, number};
use serde::de::{Deserializer as _, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::Engines::Streams;
use super::Family;
use crate::call::Call;
use crate::call::Param::{Bool, Text};
use crate::json_path::items;
use crate::text_form::utf8;
use crate::{Expr, Result};

const DEPTH_MAX: usize = 128;
const DECIMAL_DIGITS_MAX: usize = 38;

pub(super) const FUNCTIONS: Family = &[(&["PARSE_JSON", "TRY_PARSE_JSON"], Streams, parse)];

fn parse(call: Call) -> Result<Expr> {
    let or_null = call.name == "TRY_PARSE_JSON";
    let call = call.takes_optional(&[Text], &[Bool])?;
    call.fallible(T::String, move |args, _| {
        let (text, mut out) = (args[0].as_str(), Vec::new());
        let allows_duplicates = args.get(1).is_some_and(Value::is_true);
        let written = serde_json::from_str::<&RawValue>(text)
            .map_err(|cause| cause.to_string())
            .and_then(|json| write(&mut out, json.get(), allows_duplicates, 0));
        match written {
            Ok(()) => Ok(utf8(&out)),
            Err(_) if or_null => Ok(Value::Null),
            Err(cause) => Err(format!(
                "cannot parse '{text:.100}': {cause}; TRY_PARSE_JSON gives NULL instead"
            )),
        }
    })
}

/// Reads the members of an object, with those whose name is repeated.
struct Members;

impl<'de> Visitor<'de> for Members {
    type Value = Vec<(String, &'de RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}

fn write(out: &mut Vec<u8>, json: &str, allows_duplicates: bool, depth: usize) -> Result<()> {
    match json.as_bytes()[0] {
        _ if depth > DEPTH_MAX => return Err(format!("it nests deeper than {DEPTH_MAX} levels")),
        b'{' => {
            let members = serde_json::Deserializer::from_str(json).deserialize_map(Members);
            let mut members = members.map_err(|cause| cause.to_string())?;
            let count = members.len();
            // The last of equal names counts, and Java orders names by UTF-16.
            members.reverse();
            members.sort_by(|a, b| a.0.encode_utf16().cmp(b.0.encode_utf16()));
            members.dedup_by(|a, b| a.0 == b.0);
            if members.len() < count && !allows_duplicates {
                return Err("an object has the same key twice".to_owned());
            }

            out.push(b'{');
            for (index, (name, value)) in members.iter().enumerate() {
                out.extend((index > 0).then_some(b','));
                write_string(out, name);
                out.push(b':');
                write(out, value.get(), allows_duplicates, depth + 1)?;
            }
            out.push(b'}');
        }
        b'[' => {
            out.push(b'[');
            for (index, item) in items(json).iter().enumerate() {
                out.extend((index > 0).then_some(b','));
                write(out, item.get(), allows_duplicates, depth + 1)?;
            }
            out.push(b']');
        }
        b'"' => {
            let text: String = serde_json::from_str(json).map_err(|cause| cause.to_string())?;
            write_string(out, &text);
        }
        b't' | b'f' | b'n' => out.extend_from_slice(json.as_bytes()),
        _ => write_number(out, json)?,
    }
    Ok(())
}

/// A number that fits a DECIMAL keeps its digits, and any other becomes a DOUBLE.
fn write_number(out: &mut Vec<u8>, text: &str) -> Result<()> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let digits = whole.trim_start_matches(['-', '0']).len() + fraction.len();
    if text.contains(['e', 'E']) || digits > DECIMAL_DIGITS_MAX {
        let value = text.parse::<f64>().map_err(|cause| cause.to_string())?;
        number::write_double(out, value, &T::Double);
        return Ok(());
    }

    let fraction = fraction.trim_end_matches('0');
    match (whole, fraction) {
        ("-0", "") => out.push(b'0'),
        (_, "") => out.extend_from_slice(whole.as_bytes()),
        _ => out.extend(format!("{whole}.{fraction}").bytes()),
    }
    Ok(())
}
