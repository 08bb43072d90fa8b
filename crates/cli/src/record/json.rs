//! Writes and reads records as JSON lines. `produce --json` reads the output of `consume -o json`.

use std::fmt;

use base64ct::{Base64, Encoding};
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use thalweg_model::batch::{Header, Record};

use super::fields::{self, FieldSelection, Layout};
use super::{DecodedWith, Draft, Origin};
use crate::client::exported;
use crate::source::{InputError, shortened};
use crate::time_text::{field_time, record_time};

/// The fields that hold a key as text and as Base64, and the one with the format of the text.
const KEY_FIELDS: [&str; 3] = ["key", "key_base64", "key_format"];
/// The same for the value of a record or a header.
const VALUE_FIELDS: [&str; 3] = ["value", "value_base64", "value_format"];

/// The JSON form of a consumed record. Bytes that are not UTF-8 go to the `_base64` fields.
#[derive(Debug, serde::Serialize)]
pub(crate) struct JsonRecord<'a> {
    topic: &'a str,
    partition: i32,
    offset: i64,
    timestamp: i64,
    key: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    value: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    headers: Vec<JsonHeader<'a>>,
    /// The schema with which the key was decoded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key_schema: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) value_schema: Option<&'a str>,
}

#[derive(Debug, serde::Serialize)]
struct JsonHeader<'a> {
    name: String,
    value: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

impl<'a> JsonRecord<'a> {
    pub(crate) fn of(origin: Origin<'a>, record: &Record<'a>) -> Self {
        let (key, key_base64) = text_or_base64(record.key);
        let (value, value_base64) = text_or_base64(record.value);
        Self {
            topic: origin.topic,
            partition: origin.partition,
            offset: record.offset.value(),
            timestamp: record.timestamp.0,
            key,
            key_base64,
            value,
            value_base64,
            headers: record.headers.map(header).collect(),
            key_schema: None,
            value_schema: None,
        }
    }

    /// Adds the bytes of a decoded key and value beside their JSON.
    pub(crate) fn add_originals(&mut self, originals: [Option<&[u8]>; 2]) {
        let fields = [&mut self.key_base64, &mut self.value_base64];
        for (field, original) in fields.into_iter().zip(originals) {
            *field = original.map(Base64::encode_string).or_else(|| field.take());
        }
    }
}

/// The JSON form of a record that is not yet produced.
#[derive(Debug, serde::Serialize)]
pub(crate) struct JsonDraft<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    timestamp: Option<i64>,
    key: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    value: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    headers: Vec<JsonHeader<'a>>,
}

impl<'a> JsonDraft<'a> {
    pub(crate) fn of(draft: &'a Draft) -> Self {
        let (key, key_base64) = text_or_base64(draft.key.as_deref());
        let (value, value_base64) = text_or_base64(draft.value.as_deref());
        let headers = draft.headers.iter().map(|(key, value)| Header {
            key,
            value: value.as_deref(),
        });
        Self {
            timestamp: draft.timestamp,
            key,
            key_base64,
            value,
            value_base64,
            headers: headers.map(header).collect(),
        }
    }
}

/// A record's headers as a JSON array, or `None` if it has none.
pub(super) fn headers_text(record: &Record<'_>) -> Option<String> {
    let headers: Vec<JsonHeader<'_>> = record.headers.map(header).collect();
    (!headers.is_empty()).then(|| serde_json::to_string(&headers).unwrap_or_default())
}

fn header(header: Header<'_>) -> JsonHeader<'_> {
    let (value, value_base64) = text_or_base64(header.value);
    JsonHeader {
        name: String::from_utf8_lossy(header.key).into_owned(),
        value,
        value_base64,
    }
}

fn text_or_base64(bytes: Option<&[u8]>) -> (Option<&str>, Option<String>) {
    match bytes.map(|bytes| (bytes, std::str::from_utf8(bytes))) {
        None => (None, None),
        Some((_, Ok(text))) => (Some(text), None),
        Some((bytes, Err(_))) => (None, Some(Base64::encode_string(bytes))),
    }
}

/// A JSON object with unparsed values, so numbers keep their digits, and nested objects their order
/// and spaces.
struct Object<'a>(Vec<(String, &'a RawValue)>);

impl<'de: 'a, 'a> Deserialize<'de> for Object<'a> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Fields;
        impl<'de> Visitor<'de> for Fields {
            type Value = Vec<(String, &'de RawValue)>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a JSON object")
            }

            fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<Self::Value, M::Error> {
                let mut fields = Vec::new();
                while let Some(field) = map.next_entry()? {
                    fields.push(field);
                }
                Ok(fields)
            }
        }
        from.deserialize_map(Fields).map(Self)
    }
}

impl<'a> Object<'a> {
    fn names(&self) -> Vec<&str> {
        self.0.iter().map(|(name, _)| name.as_str()).collect()
    }

    /// Looks up a field, ignoring case. Fails if it occurs twice.
    fn get(&self, name: &str) -> Result<Option<&'a RawValue>, InputError> {
        let mut found = self.0.iter().filter(|(known, _)| fields::same(known, name));
        let first = found.next().map(|(_, value)| *value);
        match found.next() {
            None => Ok(first),
            Some(_) => Err(InputError::new(format!("duplicate field '{name}'"))),
        }
    }

    /// Looks up a selected field by name, or by a path such as `customer.id`.
    fn required_field(&self, name: &str) -> Result<&'a RawValue, InputError> {
        let names = self.names();
        if let Some(index) = fields::position(name, &names) {
            // JSON parsers disagree on which duplicate wins.
            if names[index + 1..].contains(&names[index]) {
                return Err(InputError::new(format!(
                    "duplicate field '{}'",
                    names[index]
                )));
            }
            return Ok(self.0[index].1);
        }
        let inner = name.split_once('.').and_then(|(first, rest)| {
            let outer = self.0[fields::position(first, &names)?].1;
            let outer: Object<'a> = serde_json::from_str(outer.get()).ok()?;
            outer.required_field(rest).ok()
        });
        inner.ok_or_else(|| fields::missing(name, &names))
    }
}

/// Converts the JSON values of one input to records, all with the same layout.
#[derive(Debug)]
pub(crate) struct JsonReader {
    selection: FieldSelection,
    layout: Option<Layout>,
}

impl JsonReader {
    /// The layout is inferred from the first object.
    pub(crate) fn new(selection: FieldSelection) -> Self {
        Self {
            selection,
            layout: None,
        }
    }

    /// Reads one record. `topic`, `partition` and `offset` give its origin, not its destination,
    /// and are ignored. An object without record fields becomes the value, byte for byte.
    pub(crate) fn read(&mut self, text: &str) -> Result<Draft, InputError> {
        if self.selection.whole
            && self.selection.key.is_none()
            && self.selection.timestamp.is_none()
        {
            serde_json::from_str::<&RawValue>(text).map_err(|error| invalid_json(text, &error))?;
            return Ok(whole(text));
        }
        let object: Object<'_> =
            serde_json::from_str(text).map_err(|error| invalid_json(text, &error))?;
        let layout = match self.layout {
            Some(layout) => layout,
            None => *self
                .layout
                .insert(Layout::infer(&self.selection, &object.names())?),
        };
        match layout {
            Layout::Record { exact } => record_fields(&object, exact),
            Layout::Whole => self.selected_fields(text, &object),
        }
    }

    fn selected_fields(&self, text: &str, object: &Object<'_>) -> Result<Draft, InputError> {
        let field = |name: &Option<String>| {
            let name = name.as_deref();
            name.map(|name| object.required_field(name)).transpose()
        };

        let mut draft = match field(&self.selection.value)? {
            Some(value) => Draft {
                value: raw_bytes(value)?,
                ..Draft::default()
            },
            None => whole(text),
        };
        draft.key = match field(&self.selection.key)? {
            Some(key) => raw_bytes(key)?,
            None => None,
        };
        draft.timestamp = match field(&self.selection.timestamp)? {
            Some(time) => field_time(&String::from_utf8_lossy(
                &raw_bytes(time)?.unwrap_or_default(),
            ))?,
            None => None,
        };
        Ok(draft)
    }
}

fn whole(text: &str) -> Draft {
    Draft {
        value: Some(in_one_line(text).into_bytes()),
        ..Draft::default()
    }
}

/// Removes the whitespace outside strings from multi-line JSON, and changes nothing else.
fn in_one_line(text: &str) -> String {
    if !text.contains('\n') {
        return text.to_owned();
    }
    let (mut quoted, mut escaped) = (false, false);
    let kept = text.chars().filter(|&c| {
        let was_quoted = quoted;
        quoted ^= c == '"' && !escaped;
        escaped = quoted && c == '\\' && !escaped;
        was_quoted || !c.is_ascii_whitespace()
    });
    kept.collect()
}

fn invalid_json(text: &str, error: &serde_json::Error) -> InputError {
    // Drop serde's line number, which is relative to this text.
    let message = error.to_string();
    let message = message.split(" at line ").next().unwrap_or_default();
    InputError::new(format!(
        "'{}' is not a JSON object: {message}",
        shortened(text)
    ))
    .fix("omit --json and --key-field to produce the lines unchanged")
}

fn record_fields(object: &Object<'_>, exact: bool) -> Result<Draft, InputError> {
    fields::check(&object.names())?;
    let timestamp = object.get("timestamp")?.or(object.get("ts")?);
    let timestamp = timestamp
        .map(|time| timestamp_of(time, exact))
        .transpose()?;
    let mut value = match object.get("payload")? {
        Some(value) => raw_bytes(value)?,
        None => original_bytes_of(object, VALUE_FIELDS)?,
    };
    let mut key = original_bytes_of(object, KEY_FIELDS)?;
    let mut headers = match object.get("headers")? {
        Some(headers) => headers_of(headers.get())?,
        None => Vec::new(),
    };
    let mut schemas = [None, None];
    let parts = [(&mut key, "key"), (&mut value, "value")];
    for ((data, part), schema) in parts.into_iter().zip(&mut schemas) {
        let Some((decoded_with, json)) = decoded_part(object, part)? else {
            continue;
        };
        // The header with its schema no longer applies.
        let header = format!("__{part}_schema_id");
        headers.retain(|(name, _)| name != header.as_bytes());
        (*data, *schema) = (json, Some(decoded_with));
    }
    Ok(Draft {
        key,
        value,
        headers,
        timestamp: timestamp.flatten(),
        is_copy: exact,
        schemas,
    })
}

/// As [`bytes_of`], but a decoded part may have both its JSON and its bytes, which then count.
fn original_bytes_of(
    object: &Object<'_>,
    mut fields: [&str; 3],
) -> Result<Option<Vec<u8>>, InputError> {
    let has = |name: &str| {
        object
            .get(name)
            .map(|it| it.is_some_and(|it| it.get() != "null"))
    };
    if has(&format!("{}_schema", fields[0]))? && has(fields[1])? {
        // No record has a field without a name.
        fields[0] = "";
    }
    bytes_of(object, fields)
}

type DecodedPart = (DecodedWith, Option<Vec<u8>>);

/// The schema and the JSON of the key or the value, if the console, the HTTP API or a consumer has
/// decoded it. Its bytes take precedence, because they are only there if the JSON lacks something.
fn decoded_part(object: &Object<'_>, part: &str) -> Result<Option<DecodedPart>, InputError> {
    let text = |suffix: &str| {
        let member = object.get(&format!("{part}{suffix}"))?;
        member.map_or(Ok(None), raw_bytes)
    };
    let label = |suffix: &str| -> Result<Option<String>, InputError> {
        let label = text(suffix)?.map(|it| String::from_utf8_lossy(&it).into_owned());
        Ok(label.filter(|it| !it.is_empty() && exported::is_schema(it)))
    };
    if text("_base64")?.is_some() {
        return Ok(None);
    }
    let (label, needs_subject, json) = match (label("_format")?, label("_schema")?, text("_json")?)
    {
        (Some(label), _, Some(json)) => (label, false, Some(json)),
        // Here `null` is a value of the schema and no tombstone, and `"5"` differs from `5`.
        (Some(label), _, None) => (label, false, object.get(part)?.map(|it| it.get().into())),
        (None, _, Some(_)) => {
            return Err(InputError::new(format!(
                "'{part}_json' needs the schema in '{part}_format'"
            )));
        }
        (None, Some(label), None) => (label, true, text("")?),
        (None, None, None) => return Ok(None),
    };
    Ok(Some((
        DecodedWith {
            label,
            needs_subject,
        },
        json,
    )))
}

fn timestamp_of(time: &RawValue, exact: bool) -> Result<Option<i64>, InputError> {
    match raw_bytes(time)? {
        None => Ok(None),
        Some(text) => record_time(&String::from_utf8_lossy(&text), exact),
    }
}

fn bytes_of(
    object: &Object<'_>,
    [text, base64_field, format]: [&str; 3],
) -> Result<Option<Vec<u8>>, InputError> {
    let field = |name: &str| object.get(name)?.map_or(Ok(None), raw_bytes);
    let code = match (field(text)?, field(base64_field)?, field(format)?) {
        (Some(value), Some(_), _) if !value.is_empty() => {
            return Err(fields::given_twice(text, base64_field));
        }
        (_, Some(code), _) => code,
        (Some(value), None, Some(format)) => {
            return fields::unformatted(value, &String::from_utf8_lossy(&format)).map(Some);
        }
        (value, None, _) => return Ok(value),
    };
    let bytes = std::str::from_utf8(&code)
        .ok()
        .and_then(|code| Base64::decode_vec(code).ok());
    bytes
        .map(Some)
        .ok_or_else(|| InputError::new(format!("field '{base64_field}' is not valid base64")))
}

/// The content of a JSON string, `None` for null, or the JSON text of any other value.
fn raw_bytes(value: &RawValue) -> Result<Option<Vec<u8>>, InputError> {
    let text = value.get();
    if text == "null" {
        return Ok(None);
    }
    if !text.starts_with('"') {
        return Ok(Some(in_one_line(text).into_bytes()));
    }
    let string: String = serde_json::from_str(text).map_err(|error| {
        InputError::new(format!(
            "{} is not a valid string: {error}",
            shortened(text)
        ))
    })?;
    Ok(Some(string.into_bytes()))
}

type Headers = Vec<(Vec<u8>, Option<Vec<u8>>)>;

/// Parses headers from an array of objects with `name` (or `key`) and `value`, where names may
/// repeat; from one object; or from kcat's array of alternating names and values.
pub(super) fn headers_of(text: &str) -> Result<Headers, InputError> {
    let invalid = || {
        let fix = r#"write them as [{"name":"a","value":"1"}]"#;
        InputError::new(format!("invalid headers: {}", shortened(text))).fix(fix)
    };

    if text == "null" {
        return Ok(Vec::new());
    }
    if text.starts_with('{') {
        let object: Object<'_> = serde_json::from_str(text).ok().ok_or_else(invalid)?;
        let pair = |(name, value): (String, &RawValue)| Ok((name.into_bytes(), raw_bytes(value)?));
        return object.0.into_iter().map(pair).collect();
    }

    let list: Vec<&RawValue> = serde_json::from_str(text).ok().ok_or_else(invalid)?;
    let plain = |item: &&RawValue| item.get().starts_with('"') || item.get() == "null";
    if list.iter().all(plain) && list.len().is_multiple_of(2) {
        let pair = |[name, value]: &[&RawValue; 2]| {
            Ok((raw_bytes(name)?.unwrap_or_default(), raw_bytes(value)?))
        };
        return list.as_chunks::<2>().0.iter().map(pair).collect();
    }

    let header = |item: &RawValue| {
        let object: Object<'_> = serde_json::from_str(item.get()).ok().ok_or_else(invalid)?;
        let name = object
            .get("name")?
            .or(object.get("key")?)
            .ok_or_else(invalid)?;
        let is_value = |name: &str| VALUE_FIELDS.iter().any(|it| fields::same(it, name));
        if object.0.iter().filter(|(name, _)| !is_value(name)).count() > 1 {
            return Err(invalid());
        }
        let name = raw_bytes(name)?.ok_or_else(invalid)?;
        Ok((name, bytes_of(&object, VALUE_FIELDS)?))
    };
    list.into_iter().map(header).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::tests::with_record;

    fn written(draft: &Draft) -> String {
        with_record(draft, |origin, record| {
            serde_json::to_string(&JsonRecord::of(origin, record)).unwrap()
        })
    }

    fn read(line: &str) -> Result<Draft, InputError> {
        JsonReader::new(FieldSelection::default()).read(line)
    }

    #[test]
    fn records_round_trip() {
        let draft = Draft {
            key: Some(b"\xff\x00".to_vec()),
            value: Some("ä\n".into()),
            headers: vec![
                (b"a".to_vec(), Some(b"1".to_vec())),
                (b"a".to_vec(), None),
                (b"b".to_vec(), Some(vec![0xfe])),
            ],
            timestamp: Some(77),
            is_copy: true,
            schemas: [None, None],
        };
        let line = written(&draft);
        assert_eq!(
            line,
            r#"{"topic":"t","partition":3,"offset":0,"timestamp":77,"key":null,"key_base64":"/wA=","value":"ä\n","headers":[{"name":"a","value":"1"},{"name":"a","value":null},{"name":"b","value":null,"value_base64":"/g=="}]}"#
        );
        assert_eq!(read(&line), Ok(draft));
        let tombstone = Draft {
            timestamp: Some(1_700_000_000),
            is_copy: true,
            ..Draft::default()
        };
        assert_eq!(read(&written(&tombstone)), Ok(tombstone));
    }

    #[test]
    fn values_are_preserved_verbatim() {
        let value =
            r#"{"order_id":12345678901234567890123,"price":1.10, "total":1e2,"zeta":1,"alpha":2}"#;
        let line = format!(
            r#"{{"key":1234567890123456789012, "value": {value}, "headers": {{"h": "x"}}}}"#
        );
        let draft = read(&line).unwrap();
        assert_eq!(draft.key.as_deref(), Some(&b"1234567890123456789012"[..]));
        assert_eq!(draft.value.as_deref(), Some(value.as_bytes()));
        assert_eq!(draft.headers, [(b"h".to_vec(), Some(b"x".to_vec()))]);
    }

    #[test]
    fn events_become_values_with_keys_and_timestamps_from_fields() {
        let event = r#"{"id":"u1", "at": 1795343405, "of":{"id":7}}"#;
        let whole = read(event).unwrap();
        assert_eq!((whole.key, whole.value), (None, Some(event.into())));
        let selected_fields = |key: &str, value: Option<&str>| {
            let selection = FieldSelection {
                key: Some(key.to_owned()),
                value: value.map(str::to_owned),
                timestamp: Some("at".to_owned()),
                whole: false,
            };
            JsonReader::new(selection).read(event)
        };
        let keyed = selected_fields("id", None).unwrap();
        assert_eq!(keyed.key.as_deref(), Some(&b"u1"[..]));
        assert_eq!(keyed.value.as_deref(), Some(event.as_bytes()));
        assert_eq!(keyed.timestamp, Some(1_795_343_405_000));
        let inner = selected_fields("of.id", Some("of")).unwrap();
        assert_eq!(inner.key.as_deref(), Some(&b"7"[..]));
        assert_eq!(inner.value.as_deref(), Some(&br#"{"id":7}"#[..]));
        assert_eq!(selected_fields("ID", None).unwrap(), keyed);
        let missing = selected_fields("idd", None).unwrap_err();
        assert!(missing.fix.unwrap().contains("'id'"));
        let by_id = FieldSelection {
            key: Some("id".to_owned()),
            ..FieldSelection::default()
        };
        let twice = JsonReader::new(by_id).read(r#"{"id":1,"id":2}"#);
        assert_eq!(twice.unwrap_err().why, "duplicate field 'id'");
    }

    #[test]
    fn one_input_has_one_layout() {
        let mut reader = JsonReader::new(FieldSelection::default());
        reader.read(r#"{"key":"a","value":"1"}"#).unwrap();
        let other_case = reader.read(r#"{"Key":"a","VALUE":"1"}"#).unwrap();
        assert_eq!(other_case.value.as_deref(), Some(&b"1"[..]));
        for line in [
            r#"{"id":1}"#,
            r#"{"key":"a","val":"1"}"#,
            r#"{"key":"a","value":"1","Value":2}"#,
            r#"{"key":"a"}"#,
        ] {
            assert!(reader.read(line).is_err(), "{line}");
        }
        let mut reader = JsonReader::new(FieldSelection::default());
        reader.read(r#"{"event":"login"}"#).unwrap();
        let line = r#"{"event":"set","value":3}"#;
        assert_eq!(reader.read(line).unwrap().value, Some(line.into()));
    }

    #[test]
    fn multi_line_values_are_joined_into_one_line() {
        let text = "{\n  \"a\": \"x \\\" y\\\\\",\n  \"b\": [1.10, 2]\n}";
        let value = read(text).unwrap().value.unwrap();
        let expected = r#"{"a":"x \" y\\","b":[1.10,2]}"#;
        assert_eq!(String::from_utf8(value).unwrap(), expected);
    }

    #[test]
    fn kcat_output_is_parsed() {
        let line = r#"{"topic":"t","partition":0,"offset":3,"tstype":"create","ts":1795343405123,"broker":1,"headers":["a","1","b","2"],"key":"k","payload":"v"}"#;
        let draft = read(line).unwrap();
        assert_eq!(draft.value.as_deref(), Some(&b"v"[..]));
        assert_eq!(draft.timestamp, Some(1_795_343_405_123));
        assert_eq!(draft.headers.len(), 2);
    }

    #[test]
    fn invalid_lines_are_explained() {
        let explained = |line: &str| read(line).unwrap_err().why;
        for line in ["x", "[1]", "\"text\"", r#"{"value":1"#] {
            assert!(explained(line).contains("JSON"), "{line}");
        }
        assert!(explained(r#"{"value_base64": "!"}"#).contains("value_base64"));
        assert!(explained(r#"{"value":1,"timestamp": "now"}"#).contains("'now'"));
        assert!(explained(r#"{"value":1,"headers": [1]}"#).contains("headers"));
        assert!(explained(r#"{"value":1,"value":2}"#).contains("duplicate field"));
    }
}
