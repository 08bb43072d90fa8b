//! Values as Debezium encodes them with Kafka Connect's JSON converter.
//!
//! A record that has its schema says what each value means. Without one, only the type of the
//! destination's column is known, and a value that could mean two things is refused.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE, Engine};
use chrono::{DateTime, Datelike};
use num_bigint::BigInt;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::{Type, UNAVAILABLE_VALUE, Value, parse_bytes};

const SECOND_NS: i128 = 1_000_000_000;
const MILLISECOND_NS: i128 = 1_000_000;
const MICROSECOND_NS: i128 = 1_000;
const DAY_NS: i128 = 86_400 * SECOND_NS;
/// The start of the year 10000.
const YEAR_10000_MS: i128 = 253_402_300_800_000;
/// The counts that stand for an infinite timestamp, in microseconds and in milliseconds.
const INFINITE_TIMESTAMPS: [(i64, &str); 4] = [
    (9_223_372_036_825_200_000, "infinity"),
    (-9_223_372_036_832_400_000, "-infinity"),
    (9_223_372_036_825_200, "infinity"),
    (-9_223_372_036_832_400, "-infinity"),
];
/// The days that stand for an infinite date, in a change and in a snapshot.
const INFINITE_DATES: [(i64, &str); 4] = [
    (-2_147_472_692, "infinity"),
    (-2_147_472_691, "-infinity"),
    (-622_191_234, "infinity"),
    (-625_821_272, "-infinity"),
];
/// PostgreSQL's limit for the digits after the point.
const SCALE_MAX: u32 = 16_383;
/// The Base64 of a decimal with up to 36 digits. Longer ones are more often hashes and tokens.
const DECIMAL_CHARS_MAX: usize = 20;
/// PostgreSQL's limit for the length of `bit`.
const BITS_MAX: i32 = 83_886_080;
const LOST_ZEROS: &str = "Debezium drops the leading zeros of a bit string of varying length";
const LOST_MONTHS: &str =
    "an interval in microseconds has lost its months and days; set `interval.handling.mode=string`";
const NEEDS_SCHEMA: &str = "set `value.converter.schemas.enable=true` and the same for the key";

/// Debezium's `decimal.handling.mode`, for records without a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DecimalMode {
    /// Base64 of the digits, which are taken to have the scale of the destination's column.
    Precise,
    /// Decimal text.
    String,
}

/// Debezium's `binary.handling.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum BinaryMode {
    /// Base64, which is also how the JSON converter writes `bytes`.
    #[serde(alias = "bytes")]
    Base64,
    /// Base64 with `-` and `_`.
    Base64UrlSafe,
    /// Two digits for each byte.
    Hex,
}

/// The settings of Debezium that are known.
#[derive(Clone, Copy, Debug, Default)]
pub struct Modes {
    /// How it writes decimals.
    pub decimals: Option<DecimalMode>,
    /// How it writes binary strings.
    pub bytes: Option<BinaryMode>,
}

/// A schema of Kafka Connect.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Schema {
    r#type: String,
    name: Option<String>,
    field: Option<String>,
    parameters: Option<Parameters>,
    items: Option<Box<Schema>>,
    values: Option<Box<Schema>>,
    fields: Vec<Schema>,
}

/// The parameters of a logical type in a Kafka Connect schema.
#[derive(Clone, Debug, Deserialize)]
struct Parameters {
    scale: Option<String>,
    length: Option<String>,
}

impl Schema {
    /// The schema of a member of this struct.
    pub fn field(&self, name: &str) -> Option<&Self> {
        let mut fields = self.fields.iter();
        fields.find(|schema| schema.field.as_deref() == Some(name))
    }

    /// Returns the schema of the items of this array, or of the values of this map.
    pub fn element(&self) -> Option<&Self> {
        self.items.as_deref().or(self.values.as_deref())
    }

    /// Whether its values are decimals, with a fixed or a variable scale.
    pub fn is_decimal(&self) -> bool {
        self.name.as_ref().is_some_and(|it| it.ends_with("Decimal"))
    }

    /// Whether its values are not what they mean, as the number of a date is not.
    pub fn is_encoded(&self) -> bool {
        let name = self.name.as_deref().unwrap_or_default();
        self.r#type == "bytes" || (!name.is_empty() && self.r#type != "string")
    }
}

/// Whether a value is the placeholder for an unchanged large value, in the form of any type.
pub fn is_unavailable(json: &RawValue) -> bool {
    const BASE64: &str = "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==";
    const UUID: &str = "b68a35a7-17ad-35b3-af2a-ae46edb4545a";
    const HSTORE: &str = r#"{\"__debezium_unavailable_value\":\"__debezium_unavailable_value\"}"#;

    let text = json.get();
    match text.as_bytes().first() {
        Some(b'"') => [UNAVAILABLE_VALUE, BASE64, HSTORE].contains(&&text[1..text.len() - 1]),
        Some(b'[') => {
            serde_json::from_str::<[&str; 1]>(text)
                .is_ok_and(|[only]| [UNAVAILABLE_VALUE, BASE64, UUID].contains(&only))
                || serde_json::from_str::<Vec<u8>>(text)
                    .is_ok_and(|bytes| bytes == UNAVAILABLE_VALUE.as_bytes())
        }
        _ => false,
    }
}

/// Reads a value that has no encoding of its own: a JSON array or object stays JSON text.
pub fn read_plain(json: &RawValue) -> Result<Value<'_>, String> {
    #[derive(Deserialize)]
    struct Text<'a>(#[serde(borrow)] std::borrow::Cow<'a, str>);

    let text = json.get();
    Ok(match text.as_bytes().first() {
        Some(b'n') => Value::Null,
        Some(b't' | b'f') => Value::Boolean(text == "true"),
        Some(b'"') => Value::Text(parse::<Text<'_>>(json)?.0),
        Some(b'[' | b'{') => Value::Text(text.into()),
        _ => Value::Number(text.into()),
    })
}

/// Refuses a value without a schema that a text column would keep in an encoded form. A string can
/// be told from a decimal only by the padding of its Base64.
pub fn check_text(json: &RawValue, column: &Type, modes: Modes) -> Result<(), String> {
    if *column != Type::Text {
        return Ok(());
    }
    let meaning = match read_plain(json)? {
        Value::Number(digits) if digits.parse::<i64>().is_ok() => "a date or a time",
        Value::Text(_) if json.get().starts_with('{') && variable_decimal(json).is_ok() => {
            "a decimal"
        }
        Value::Text(text)
            if modes.decimals != Some(DecimalMode::String)
                && text.len() <= DECIMAL_CHARS_MAX
                && text.ends_with('=')
                && base64(&text).is_ok() =>
        {
            "a decimal or bytes"
        }
        _ => return Ok(()),
    };
    Err(format!(
        "it is text here, but {} can stand for {meaning}; {NEEDS_SCHEMA}, or give the sink the column's type in `source-types`",
        json.get()
    ))
}

/// Whether a value that [`check_text`] accepts can still be an encoded one, or an array of such.
pub fn may_be_encoded(json: &RawValue) -> bool {
    let is_base64 = |text: &str| !text.is_empty() && base64(text).is_ok();
    json.get().starts_with('[') || parse::<&str>(json).is_ok_and(is_base64)
}

/// Reads the value for a column of the destination.
pub fn read<'a>(
    json: &'a RawValue,
    schema: Option<&Schema>,
    column: &Type,
    modes: Modes,
) -> Result<Value<'a>, String> {
    let items_schema = schema.and_then(|schema| schema.items.as_deref());
    let element = match column {
        Type::List(element) => Some(&**element),
        _ => items_schema
            .is_some_and(Schema::is_encoded)
            .then_some(column),
    };
    if let Some(element) = element.filter(|_| json.get().starts_with('[')) {
        let items = parse::<Vec<&RawValue>>(json)?.into_iter();
        let items = items.map(|item| read(item, items_schema, element, modes));
        return items.collect::<Result<_, _>>().map(Value::List);
    }

    match (read_plain(json)?, column, schema) {
        (Value::Null, ..) => Ok(Value::Null),
        (Value::Boolean(bit), Type::Bits { .. }, _) => Ok(text(u8::from(bit).to_string())),
        (_, Type::Bits { is_varying: true }, _) => Err(LOST_ZEROS.to_owned()),
        (Value::Text(pairs), Type::Hstore, _) if pairs.starts_with('{') => hstore(&pairs),
        (_, Type::Point, _) if json.get().starts_with('{') => point(json),
        (Value::Number(_), Type::Interval, _) => Err(LOST_MONTHS.to_owned()),
        (Value::Text(name), Type::Decimal { .. } | Type::Number, _)
            if let Some(special) = special_number(&name) =>
        {
            Ok(Value::Text(special.into()))
        }
        (value, _, Some(schema)) => read_with_schema(json, value, schema, column, modes),
        (value, _, None) => read_without_schema(json, value, column, modes),
    }
}

fn read_with_schema<'a>(
    json: &RawValue,
    value: Value<'a>,
    schema: &Schema,
    column: &Type,
    modes: Modes,
) -> Result<Value<'a>, String> {
    let name = schema.name.as_deref().unwrap_or_default();
    let name = name
        .trim_start_matches("org.apache.kafka.connect.data.")
        .trim_start_matches("io.debezium.time.")
        .trim_start_matches("io.debezium.data.");
    let parameter = |get: fn(&Parameters) -> &Option<String>| {
        let text = schema.parameters.as_ref().and_then(|all| get(all).as_ref());
        let number = text.and_then(|text| text.parse::<i32>().ok());
        number.ok_or_else(|| format!("the schema of {name} lacks a parameter"))
    };

    match (name, value) {
        ("Date", _) => date(parse(json)?),
        ("Time", _) => time(parse(json)?, MILLISECOND_NS),
        ("MicroTime", _) => time(parse(json)?, MICROSECOND_NS),
        ("NanoTime", _) => time(parse(json)?, 1),
        ("Timestamp", _) => timestamp(parse(json)?, MILLISECOND_NS),
        ("MicroTimestamp", _) => timestamp(parse(json)?, MICROSECOND_NS),
        ("NanoTimestamp", _) => timestamp(parse(json)?, 1),
        ("MicroDuration", _) if *column == Type::Text => Err(LOST_MONTHS.to_owned()),
        ("VariableScaleDecimal", _) => variable_decimal(json),
        ("Decimal", Value::Text(digits)) => decimal(&digits, parameter(|all| &all.scale)?),
        ("Bits", Value::Text(bytes)) => bits(&base64(&bytes)?, parameter(|all| &all.length)?),
        (_, Value::Text(bytes)) if schema.r#type == "bytes" => base64(&bytes).map(Value::Bytes),
        (_, Value::Text(text)) if *column == Type::Bytes && modes.bytes.is_some() => {
            bytes(&text, modes.bytes).map(Value::Bytes)
        }
        (_, _) if *column == Type::Bytes => Err(
            "the schema does not say how the bytes are encoded; give the sink Debezium's `binary-handling-mode`"
                .to_owned(),
        ),
        (_, value) => Ok(value),
    }
}

fn read_without_schema<'a>(
    json: &RawValue,
    value: Value<'a>,
    column: &Type,
    modes: Modes,
) -> Result<Value<'a>, String> {
    let decimals = modes.decimals;
    match (column, value) {
        (Type::Bytes, Value::Text(text)) => bytes(&text, modes.bytes).map(Value::Bytes),
        (Type::Date, Value::Number(_)) => date(parse(json)?),
        (Type::Time, Value::Number(_)) => {
            let count: i64 = parse(json)?;
            // Each of these could also be a time in milliseconds.
            if (1..=DAY_NS / MILLISECOND_NS).contains(&count.into()) {
                return Err(unknown_unit(count));
            }
            time(count, MICROSECOND_NS)
        }
        (Type::Timestamp { precision, .. }, Value::Number(_)) => {
            timestamp_without_schema(parse(json)?, *precision)
        }
        (Type::Decimal { .. } | Type::Number, _) if json.get().starts_with('{') => {
            variable_decimal(json)
        }
        (Type::Decimal { scale }, Value::Text(text)) => match (decimals, scale) {
            (Some(DecimalMode::String), _) => Ok(Value::Text(text)),
            _ if base64(&text).is_err() => Ok(Value::Text(text)),
            (Some(DecimalMode::Precise), Some(scale)) => decimal(&text, *scale),
            _ => Err(format!(
                "{text:?} can be the Base64 of a decimal, whose scale the record lacks; {NEEDS_SCHEMA}, or give the sink a `decimal-handling-mode`, and `source-types` for a column without a scale"
            )),
        },
        (Type::Number, Value::Text(text)) if text.parse::<f64>().is_err() => {
            Err(format!("{text:?} is not a number; {NEEDS_SCHEMA}"))
        }
        (Type::Number, Value::Text(text))
            if decimals != Some(DecimalMode::String) && base64(&text).is_ok() =>
        {
            Err(format!(
                "{text:?} can be the Base64 of a decimal; {NEEDS_SCHEMA}, or give the sink a `decimal-handling-mode` and `source-types`"
            ))
        }
        (Type::Bits { .. }, Value::Text(text)) if text.contains(|c| c != '0' && c != '1') => Err(
            format!("the record lacks the number of bits; {NEEDS_SCHEMA}"),
        ),
        (_, value) => Ok(value),
    }
}

fn bytes(text: &str, mode: Option<BinaryMode>) -> Result<Vec<u8>, String> {
    let is_hex_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let invalid = || "the bytes are not encoded as `binary-handling-mode` says".to_owned();
    match mode {
        Some(BinaryMode::Base64) => base64(text),
        Some(BinaryMode::Base64UrlSafe) => BASE64_URL_SAFE.decode(text).map_err(|_| invalid()),
        Some(BinaryMode::Hex) => parse_bytes(&format!("\\x{text}")).ok_or_else(invalid),
        None if !text.is_empty() && text.bytes().all(is_hex_digit) => Err(
            "the bytes can be in hexadecimal or in Base64; give the sink Debezium's `binary-handling-mode`"
                .to_owned(),
        ),
        // Base64 has no backslash.
        None => parse_bytes(text).map_or_else(|| base64(text), Ok),
    }
}

/// Debezium writes milliseconds for a column with up to three digits, and microseconds otherwise.
/// The copy's column is at least as precise as the source's, so a finer one can get either.
fn timestamp_without_schema(count: i64, precision: i32) -> Result<Value<'static>, String> {
    let size = i128::from(count).abs();
    let unit_ns = match size {
        _ if count == 0 || infinity(count, INFINITE_TIMESTAMPS).is_some() => 1,
        _ if size < YEAR_10000_MS && precision <= 3 => MILLISECOND_NS,
        _ if (YEAR_10000_MS..YEAR_10000_MS * 1000).contains(&size) && precision > 3 => {
            MICROSECOND_NS
        }
        _ => return Err(unknown_unit(count)),
    };
    timestamp(count, unit_ns)
}

fn unknown_unit(count: i64) -> String {
    format!("the record does not say which unit of time {count} has; {NEEDS_SCHEMA}")
}

fn parse<'a, T: Deserialize<'a>>(json: &'a RawValue) -> Result<T, String> {
    serde_json::from_str(json.get()).map_err(|cause| cause.to_string())
}

fn text(text: String) -> Value<'static> {
    Value::Text(text.into())
}

fn base64(text: &str) -> Result<Vec<u8>, String> {
    let bytes = BASE64_STANDARD.decode(text);
    bytes.map_err(|_| "the value is not in Base64".to_owned())
}

fn special_number(name: &str) -> Option<&'static str> {
    match name {
        "NaN" | "NAN" => Some("NaN"),
        "Infinity" | "POSITIVE_INFINITY" => Some("Infinity"),
        "-Infinity" | "NEGATIVE_INFINITY" => Some("-Infinity"),
        _ => None,
    }
}

/// `unscaled` is the Base64 of a big-endian integer in two's complement.
fn decimal(unscaled: &str, scale: i32) -> Result<Value<'static>, String> {
    let bytes = base64(unscaled)?;
    if bytes.is_empty() || scale.unsigned_abs() > SCALE_MAX {
        return Err(format!("{unscaled:?} with scale {scale} is not a decimal"));
    }

    let integer = BigInt::from_signed_bytes_be(&bytes).to_string();
    let (sign, digits) = integer.split_at(usize::from(integer.starts_with('-')));
    let places = scale.unsigned_abs() as usize;
    if scale <= 0 {
        return Ok(text(format!("{integer}{}", "0".repeat(places))));
    }
    let digits = format!("{digits:0>width$}", width = places + 1);
    let (whole, fraction) = digits.split_at(digits.len() - places);
    Ok(text(format!("{sign}{whole}.{fraction}")))
}

fn variable_decimal(json: &RawValue) -> Result<Value<'static>, String> {
    #[derive(Deserialize)]
    struct Parts {
        scale: i32,
        value: String,
    }

    let Parts { scale, value } = parse(json)?;
    decimal(&value, scale)
}

/// `pairs` is a JSON object.
fn hstore(pairs: &str) -> Result<Value<'static>, String> {
    let pairs: BTreeMap<String, Option<String>> =
        serde_json::from_str(pairs).map_err(|cause| cause.to_string())?;
    let quoted = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    let pairs = pairs.iter().map(|(key, value)| {
        let value = value.as_deref().map_or("NULL".to_owned(), quoted);
        format!("{}=>{value}", quoted(key))
    });
    Ok(text(pairs.collect::<Vec<_>>().join(", ")))
}

fn point(json: &RawValue) -> Result<Value<'static>, String> {
    #[derive(Deserialize)]
    struct Point<'a> {
        #[serde(borrow)]
        x: &'a RawValue,
        #[serde(borrow)]
        y: &'a RawValue,
    }

    let Point { x, y } = parse(json)?;
    Ok(text(format!("({x},{y})")))
}

/// The bytes are little-endian, and lack leading zeros.
fn bits(bytes: &[u8], length: i32) -> Result<Value<'static>, String> {
    // `bit varying` without a limit has a length beyond this.
    if length > BITS_MAX {
        return Err(LOST_ZEROS.to_owned());
    }
    let bit = |at: usize| match bytes.get(at / 8).map_or(0, |byte| byte >> (at % 8) & 1) {
        0 => '0',
        _ => '1',
    };
    Ok(text((0..length.max(0) as usize).rev().map(bit).collect()))
}

fn infinity(count: i64, known: [(i64, &'static str); 4]) -> Option<Value<'static>> {
    let found = known.into_iter().find(|(number, _)| *number == count);
    found.map(|(_, name)| Value::Text(name.into()))
}

fn date(days: i64) -> Result<Value<'static>, String> {
    infinity(days, INFINITE_DATES).map_or_else(|| day_with(days.into(), ""), Ok)
}

fn timestamp(count: i64, unit_ns: i128) -> Result<Value<'static>, String> {
    let nanoseconds = i128::from(count) * unit_ns;
    let time = format!(" {}", clock(nanoseconds.rem_euclid(DAY_NS)));
    let finite = || day_with(nanoseconds.div_euclid(DAY_NS), &time);
    infinity(count, INFINITE_TIMESTAMPS).map_or_else(finite, Ok)
}

/// A day since 1970, followed by `time` and then by its era.
fn day_with(days: i128, time: &str) -> Result<Value<'static>, String> {
    let seconds = i64::try_from(days * 86_400).ok();
    let date = seconds.and_then(|seconds| DateTime::from_timestamp(seconds, 0));
    let date = date.ok_or_else(|| format!("day {days} since 1970 is out of range"))?;

    let ((is_common_era, year), month, day) = (date.year_ce(), date.month(), date.day());
    let era = if is_common_era { "" } else { " BC" };
    Ok(text(format!("{year:04}-{month:02}-{day:02}{time}{era}")))
}

fn time(count: i64, unit_ns: i128) -> Result<Value<'static>, String> {
    match i128::from(count) * unit_ns {
        nanoseconds @ 0..=DAY_NS => Ok(text(clock(nanoseconds))),
        _ => Err(format!("{count} is not a time of day")),
    }
}

fn clock(nanoseconds: i128) -> String {
    let seconds = nanoseconds / SECOND_NS;
    let (hours, minutes) = (seconds / 3600, seconds / 60 % 60);
    let fraction = format!(".{:09}", nanoseconds % SECOND_NS);
    let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
    format!("{hours:02}:{minutes:02}:{:02}{fraction}", seconds % 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_as(json: &str, schema: &str, column: &str, modes: Modes) -> String {
        let schema: Option<Schema> = serde_json::from_str(schema).unwrap();
        let json = serde_json::from_str(json).unwrap();
        match read(json, schema.as_ref(), &Type::parse(column), modes) {
            Ok(value) => value.into_postgres().unwrap_or_default().into_owned(),
            Err(cause) => format!("refused: {cause}"),
        }
    }

    #[test]
    fn without_a_schema_only_values_with_one_meaning_are_read() {
        for (json, column, expected) in [
            (r#""aGk=""#, "bytea", r"\x6869"),
            (r#""\\x6869""#, "bytea", r"\x6869"),
            ("19783", "date", "2024-03-01"),
            ("-735160", "date", "0044-03-15 BC"),
            ("[19783,null]", "date[]", r#"{"2024-03-01",NULL}"#),
            ("[1,2]", "jsonb", "[1,2]"),
            (r#"{"x":1.5,"y":-2.0,"srid":null}"#, "point", "(1.5,-2.0)"),
            (
                r#""{\"a\":\"\\\"\",\"b\":null}""#,
                "hstore",
                r#""a"=>"\"", "b"=>NULL"#,
            ),
            ("45296000001", "time", "12:34:56.000001"),
            (
                "1709294400000001",
                "timestamp",
                "2024-03-01 12:00:00.000001",
            ),
            ("-1", "timestamp(3)", "1969-12-31 23:59:59.999"),
            ("9223372036825200000", "timestamp", "infinity"),
            ("-9223372036832400", "timestamp(3)", "-infinity"),
            ("-622191234", "date", "infinity"),
            (r#"{"scale":3,"value":"/w=="}"#, "numeric", "-0.001"),
            (r#""12.34""#, "numeric(9,2)", "12.34"),
            (r#""Infinity""#, "numeric", "Infinity"),
        ] {
            assert_eq!(read_as(json, "null", column, Modes::default()), expected);
        }

        for (json, column) in [
            (r#""MDk=""#, "numeric(9,2)"),
            (r#""1234""#, "numeric(9,2)"),
            (r#""MDk=""#, "real"),
            (r#""1234""#, "bigint"),
            (r#""6869""#, "bytea"),
            (r#""00ff00ff00ff00ff""#, "bytea"),
            ("1709294400000", "timestamp"),
            ("1709294400000001", "timestamp(3)"),
            ("45296000", "time"),
            ("86400000000", "interval"),
        ] {
            let result = read_as(json, "null", column, Modes::default());
            assert!(result.starts_with("refused: "), "{json}: {result}");
        }
    }

    #[test]
    fn the_decimal_mode_decides_between_digits_and_base64() {
        let read = |mode| {
            let modes = Modes {
                decimals: Some(mode),
                bytes: None,
            };
            read_as(r#""1234""#, "null", "numeric(9,2)", modes)
        };
        assert_eq!(read(DecimalMode::Precise), "-26588.24");
        assert_eq!(read(DecimalMode::String), "1234");
    }

    #[test]
    fn the_binary_mode_decides_between_digits_and_base64() {
        for (json, mode, expected) in [
            (r#""6869""#, BinaryMode::Hex, r"\x6869"),
            (r#""6869""#, BinaryMode::Base64, r"\xebcebd"),
            (r#""-_8=""#, BinaryMode::Base64UrlSafe, r"\xfbff"),
        ] {
            let modes = Modes {
                decimals: None,
                bytes: Some(mode),
            };
            for schema in ["null", r#"{"type":"string"}"#] {
                assert_eq!(read_as(json, schema, "bytea", modes), expected);
            }
        }
    }

    #[test]
    fn a_text_column_gets_no_encoded_value() {
        let check = |json| {
            check_text(
                serde_json::from_str(json).unwrap(),
                &Type::Text,
                Modes::default(),
            )
        };
        for json in ["19783", r#""MDk=""#, r#"{"scale":3,"value":"/w=="}"#] {
            assert!(check(json).unwrap_err().contains("source-types"), "{json}");
        }
        for json in ["null", "true", "0.5", r#""John""#, r#""a=""#, r#""19783""#] {
            assert_eq!(check(json), Ok(()), "{json}");
        }

        let dates = r#"{"type":"array","items":{"type":"int32","name":"io.debezium.time.Date"}}"#;
        assert_eq!(
            read_as("[19783]", dates, "text", Modes::default()),
            r#"{"2024-03-01"}"#
        );
    }

    #[test]
    fn a_schema_gives_the_unit_and_the_scale() {
        for (json, name, expected) in [
            (
                r#""MDk=""#,
                "org.apache.kafka.connect.data.Decimal",
                "1.2345",
            ),
            ("1000", "io.debezium.time.Timestamp", "1970-01-01 00:00:01"),
            ("1000", "io.debezium.time.MicroTime", "00:00:00.001"),
            (r#""BQE=""#, "io.debezium.data.Bits", "0100000101"),
        ] {
            let schema =
                format!(r#"{{"name":"{name}","parameters":{{"scale":"4","length":"10"}}}}"#);
            assert_eq!(read_as(json, &schema, "text", Modes::default()), expected);
        }
    }
}
