//! Records as JSON lines: what `consume -o json` writes, `produce --json` reads.

use std::fmt;

use base64ct::{Base64, Encoding};
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use thalweg_model::batch::{Header, Record};

use super::fields::{self, Layout, Wanted};
use super::{Draft, Place};
use crate::source::{Misread, shortened};
use crate::time_text::{field_time, record_time};

/// A record as it is written; bytes that are no UTF-8 go to the fields ending in `_base64`.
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
}

#[derive(Debug, serde::Serialize)]
struct JsonHeader<'a> {
    name: String,
    value: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

impl<'a> JsonRecord<'a> {
    /// The record and where it stands.
    pub(crate) fn of(place: Place<'a>, record: &Record<'a>) -> Self {
        let (key, key_base64) = text_or_base64(record.key);
        let (value, value_base64) = text_or_base64(record.value);
        Self {
            topic: place.topic,
            partition: place.partition,
            offset: record.offset.value(),
            timestamp: record.timestamp.0,
            key,
            key_base64,
            value,
            value_base64,
            headers: record.headers.map(header).collect(),
        }
    }
}

/// A record that is to be written, in the same form.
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
    /// The record.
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

/// The headers of a record as one JSON list; none without any.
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

/// An object whose values stand as they stood: numbers keep their digits, objects their order and spaces.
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

    /// The record's own field of this name; none if there is no such field.
    fn get(&self, name: &str) -> Result<Option<&'a RawValue>, Misread> {
        let mut found = self.0.iter().filter(|(known, _)| fields::same(known, name));
        let first = found.next().map(|(_, value)| *value);
        match found.next() {
            None => Ok(first),
            Some(_) => Err(Misread::new(format!("duplicate field '{name}'"))),
        }
    }

    /// A field that was asked for by name, or by a path such as `customer.id`.
    fn wanted(&self, name: &str) -> Result<&'a RawValue, Misread> {
        let names = self.names();
        if let Some(at) = fields::position(name, &names) {
            // Readers of JSON differ in which one counts.
            if names[at + 1..].contains(&names[at]) {
                return Err(Misread::new(format!("duplicate field '{}'", names[at])));
            }
            return Ok(self.0[at].1);
        }
        let inner = name.split_once('.').and_then(|(first, rest)| {
            let outer = self.0[fields::position(first, &names)?].1;
            let outer: Object<'a> = serde_json::from_str(outer.get()).ok()?;
            outer.wanted(rest).ok()
        });
        inner.ok_or_else(|| fields::missing(name, &names))
    }
}

/// Reads records out of JSON values, all of one file in the same way.
#[derive(Debug)]
pub(crate) struct JsonReader {
    wanted: Wanted,
    layout: Option<Layout>,
}

impl JsonReader {
    /// Takes what was asked for; the rest follows from the first object.
    pub(crate) fn new(wanted: Wanted) -> Self {
        Self {
            wanted,
            layout: None,
        }
    }

    /// Reads one record. `topic`, `partition` and `offset` say where it was, not where it goes, and are left aside. Where an
    /// object has none of a record's fields, all of it is the value, byte for byte.
    pub(crate) fn read(&mut self, text: &str) -> Result<Draft, Misread> {
        if self.wanted.whole && self.wanted.key.is_none() && self.wanted.timestamp.is_none() {
            serde_json::from_str::<&RawValue>(text).map_err(|wrong| no_json(text, &wrong))?;
            return Ok(whole(text));
        }
        let object: Object<'_> =
            serde_json::from_str(text).map_err(|wrong| no_json(text, &wrong))?;
        let layout = match self.layout {
            Some(layout) => layout,
            None => *self
                .layout
                .insert(Layout::of(&self.wanted, &object.names())?),
        };
        match layout {
            Layout::Record { exact } => own_fields(&object, exact),
            Layout::Whole => self.picked(text, &object),
        }
    }

    fn picked(&self, text: &str, object: &Object<'_>) -> Result<Draft, Misread> {
        let field = |name: &Option<String>| {
            let name = name.as_deref();
            name.map(|name| object.wanted(name)).transpose()
        };
        let mut draft = match field(&self.wanted.value)? {
            Some(value) => Draft {
                value: plain_bytes(value)?,
                ..Draft::default()
            },
            None => whole(text),
        };
        draft.key = match field(&self.wanted.key)? {
            Some(key) => plain_bytes(key)?,
            None => None,
        };
        draft.timestamp = match field(&self.wanted.timestamp)? {
            Some(time) => field_time(&String::from_utf8_lossy(
                &plain_bytes(time)?.unwrap_or_default(),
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

/// JSON over several lines without its line ends and indentation; all else stands as it stood.
fn in_one_line(text: &str) -> String {
    if !text.contains('\n') {
        return text.to_owned();
    }
    let (mut quoted, mut escaped) = (false, false);
    let kept = text.chars().filter(|&letter| {
        let was_quoted = quoted;
        quoted ^= letter == '"' && !escaped;
        escaped = quoted && letter == '\\' && !escaped;
        was_quoted || !letter.is_ascii_whitespace()
    });
    kept.collect()
}

fn no_json(text: &str, wrong: &serde_json::Error) -> Misread {
    // The library counts the lines of this text alone.
    let said = wrong.to_string();
    let said = said.split(" at line ").next().unwrap_or_default();
    Misread::new(format!(
        "'{}' is not a JSON object: {said}",
        shortened(text)
    ))
    .fix("omit --json and --key-field to produce the lines unchanged")
}

fn own_fields(object: &Object<'_>, exact: bool) -> Result<Draft, Misread> {
    fields::check(&object.names())?;
    let timestamp = object.get("timestamp")?.or(object.get("ts")?);
    let timestamp = timestamp
        .map(|time| timestamp_of(time, exact))
        .transpose()?;
    let value = match object.get("payload")? {
        Some(value) => plain_bytes(value)?,
        None => bytes_of(object, "value", "value_base64")?,
    };
    Ok(Draft {
        key: bytes_of(object, "key", "key_base64")?,
        value,
        headers: match object.get("headers")? {
            Some(headers) => headers_of(headers.get())?,
            None => Vec::new(),
        },
        timestamp: timestamp.flatten(),
    })
}

fn timestamp_of(time: &RawValue, exact: bool) -> Result<Option<i64>, Misread> {
    match plain_bytes(time)? {
        None => Ok(None),
        Some(text) => record_time(&String::from_utf8_lossy(&text), exact),
    }
}

fn bytes_of(object: &Object<'_>, text: &str, coded: &str) -> Result<Option<Vec<u8>>, Misread> {
    let value = object.get(text)?.map(plain_bytes).transpose()?.flatten();
    let Some(code) = object.get(coded)?.map(plain_bytes).transpose()?.flatten() else {
        return Ok(value);
    };
    let bytes = std::str::from_utf8(&code)
        .ok()
        .and_then(|code| Base64::decode_vec(code).ok());
    bytes
        .map(Some)
        .ok_or_else(|| Misread::new(format!("field '{coded}' is not valid base64")))
}

/// The text of a string; anything else as it stands.
fn plain_bytes(value: &RawValue) -> Result<Option<Vec<u8>>, Misread> {
    let text = value.get();
    if text == "null" {
        return Ok(None);
    }
    if !text.starts_with('"') {
        return Ok(Some(in_one_line(text).into_bytes()));
    }
    let string: String = serde_json::from_str(text).map_err(|wrong| {
        Misread::new(format!(
            "{} is not a valid string: {wrong}",
            shortened(text)
        ))
    })?;
    Ok(Some(string.into_bytes()))
}

type Headers = Vec<(Vec<u8>, Option<Vec<u8>>)>;

/// Either a list of objects with `name` (or `key`) and `value`, in which names may repeat, or one object, or, as kcat
/// writes them, names and values in turn.
pub(super) fn headers_of(text: &str) -> Result<Headers, Misread> {
    let wrong = || {
        let fix = r#"write them as [{"name":"a","value":"1"}]"#;
        Misread::new(format!("invalid headers: {}", shortened(text))).fix(fix)
    };
    if text == "null" {
        return Ok(Vec::new());
    }
    if text.starts_with('{') {
        let object: Object<'_> = serde_json::from_str(text).ok().ok_or_else(wrong)?;
        let pair =
            |(name, value): (String, &RawValue)| Ok((name.into_bytes(), plain_bytes(value)?));
        return object.0.into_iter().map(pair).collect();
    }
    let list: Vec<&RawValue> = serde_json::from_str(text).ok().ok_or_else(wrong)?;
    let plain = |item: &&RawValue| item.get().starts_with('"') || item.get() == "null";
    if list.iter().all(plain) && list.len().is_multiple_of(2) {
        let pair = |[name, value]: &[&RawValue; 2]| {
            Ok((plain_bytes(name)?.unwrap_or_default(), plain_bytes(value)?))
        };
        return list.as_chunks::<2>().0.iter().map(pair).collect();
    }
    let header = |item: &RawValue| {
        let object: Object<'_> = serde_json::from_str(item.get()).ok().ok_or_else(wrong)?;
        let name = object
            .get("name")?
            .or(object.get("key")?)
            .ok_or_else(wrong)?;
        let name = plain_bytes(name)?.ok_or_else(wrong)?;
        Ok((name, bytes_of(&object, "value", "value_base64")?))
    };
    list.into_iter().map(header).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::tests::with_record;

    fn written(draft: &Draft) -> String {
        with_record(draft, |place, record| {
            serde_json::to_string(&JsonRecord::of(place, record)).unwrap()
        })
    }

    fn read(line: &str) -> Result<Draft, Misread> {
        JsonReader::new(Wanted::default()).read(line)
    }

    #[test]
    fn what_is_written_is_read_back() {
        let draft = Draft {
            key: Some(b"\xff\x00".to_vec()),
            value: Some("ä\n".into()),
            headers: vec![
                (b"a".to_vec(), Some(b"1".to_vec())),
                (b"a".to_vec(), None),
                (b"b".to_vec(), Some(vec![0xfe])),
            ],
            timestamp: Some(77),
        };
        let line = written(&draft);
        assert_eq!(
            line,
            r#"{"topic":"t","partition":3,"offset":0,"timestamp":77,"key":null,"key_base64":"/wA=","value":"ä\n","headers":[{"name":"a","value":"1"},{"name":"a","value":null},{"name":"b","value":null,"value_base64":"/g=="}]}"#
        );
        assert_eq!(read(&line), Ok(draft));
        let tombstone = Draft {
            timestamp: Some(1_700_000_000),
            ..Draft::default()
        };
        assert_eq!(read(&written(&tombstone)), Ok(tombstone));
    }

    #[test]
    fn values_stand_as_they_stood() {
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
    fn events_are_values_and_their_fields_keys_and_times() {
        let event = r#"{"id":"u1", "at": 1795343405, "of":{"id":7}}"#;
        let whole = read(event).unwrap();
        assert_eq!((whole.key, whole.value), (None, Some(event.into())));
        let picked = |key: &str, value: Option<&str>| {
            let wanted = Wanted {
                key: Some(key.to_owned()),
                value: value.map(str::to_owned),
                timestamp: Some("at".to_owned()),
                whole: false,
            };
            JsonReader::new(wanted).read(event)
        };
        let keyed = picked("id", None).unwrap();
        assert_eq!(keyed.key.as_deref(), Some(&b"u1"[..]));
        assert_eq!(keyed.value.as_deref(), Some(event.as_bytes()));
        assert_eq!(keyed.timestamp, Some(1_795_343_405_000));
        let inner = picked("of.id", Some("of")).unwrap();
        assert_eq!(inner.key.as_deref(), Some(&b"7"[..]));
        assert_eq!(inner.value.as_deref(), Some(&br#"{"id":7}"#[..]));
        assert_eq!(picked("ID", None).unwrap(), keyed);
        let missing = picked("idd", None).unwrap_err();
        assert!(missing.fix.unwrap().contains("'id'"));
        let by_id = Wanted {
            key: Some("id".to_owned()),
            ..Wanted::default()
        };
        let twice = JsonReader::new(by_id).read(r#"{"id":1,"id":2}"#);
        assert_eq!(twice.unwrap_err().why, "duplicate field 'id'");
    }

    #[test]
    fn one_file_is_read_in_one_way() {
        let mut reader = JsonReader::new(Wanted::default());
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
        let mut reader = JsonReader::new(Wanted::default());
        reader.read(r#"{"event":"login"}"#).unwrap();
        let line = r#"{"event":"set","value":3}"#;
        assert_eq!(reader.read(line).unwrap().value, Some(line.into()));
    }

    #[test]
    fn values_over_several_lines_are_put_into_one() {
        let text = "{\n  \"a\": \"x \\\" y\\\\\",\n  \"b\": [1.10, 2]\n}";
        let value = read(text).unwrap().value.unwrap();
        let expected = r#"{"a":"x \" y\\","b":[1.10,2]}"#;
        assert_eq!(String::from_utf8(value).unwrap(), expected);
    }

    #[test]
    fn records_of_kcat_are_understood() {
        let line = r#"{"topic":"t","partition":0,"offset":3,"tstype":"create","ts":1795343405123,"broker":1,"headers":["a","1","b","2"],"key":"k","payload":"v"}"#;
        let draft = read(line).unwrap();
        assert_eq!(draft.value.as_deref(), Some(&b"v"[..]));
        assert_eq!(draft.timestamp, Some(1_795_343_405_123));
        assert_eq!(draft.headers.len(), 2);
    }

    #[test]
    fn wrong_lines_are_explained() {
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
