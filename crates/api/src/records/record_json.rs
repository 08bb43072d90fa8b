//! Records as JSON, in the form of `thalweg consume -o json`.

use std::borrow::Cow;
use std::fmt;

use base64ct::{Base64, Encoding};
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;
use thalweg_client::exported;
use thalweg_model::batch::{Headers, Record};
use thalweg_registry::Origin;
use utoipa::ToSchema;

use super::writer::PendingRecord;
use crate::error::{ApiError, ApiResult};
use crate::registry::{Decoded, Source};

/// A stored record. Bytes that are not UTF-8 are in the fields that end in `_base64`.
#[derive(Serialize, ToSchema)]
pub(super) struct StoredRecord<'a> {
    partition: i32,
    offset: i64,
    /// Milliseconds since 1970.
    timestamp: i64,
    key: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    key_base64: Option<AsBase64<'a>>,
    /// In place of a key that `decode` has decoded: the text of its JSON. If that lacks Protobuf
    /// fields that the schema does not have, `key_base64` has the bytes too.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_json: Option<&'a str>,
    /// Its format, its Protobuf message unless that is the first, and its schema id: `Avro 7`.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_format: Option<&'a str>,
    /// Why `decode` has left a key with a schema id as it is.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_error: Option<&'a str>,
    value: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    value_base64: Option<AsBase64<'a>>,
    /// This and the next two are as for the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    value_json: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_format: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_error: Option<&'a str>,
    #[serde(serialize_with = "serialize_headers")]
    #[schema(value_type = Vec<Header>)]
    headers: Headers<'a>,
    /// The full size of a value that `truncate` has cut.
    #[serde(skip_serializing_if = "Option::is_none")]
    value_bytes: Option<usize>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Header {
    #[serde(alias = "key")]
    name: String,
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    /// In an export of the console: how `value` shows the bytes.
    value_format: Option<String>,
}

/// Bytes that are encoded while they are written, so that a large value is not copied.
struct AsBase64<'a>(&'a [u8]);

impl fmt::Display for AsBase64<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut groups = self.0.chunks(3 << 10);
        groups.try_for_each(|group| f.write_str(&Base64::encode_string(group)))
    }
}

impl Serialize for AsBase64<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

/// Returns the first `limit` bytes as text, or as Base64 if the input is not UTF-8.
fn text_or_base64(bytes: Option<&[u8]>, limit: usize) -> (Option<&str>, Option<AsBase64<'_>>) {
    match bytes.map(|bytes| (bytes, str::from_utf8(bytes))) {
        None => (None, None),
        Some((_, Ok(text))) => (Some(&text[..text.floor_char_boundary(limit)]), None),
        Some((bytes, Err(_))) => (None, Some(AsBase64(&bytes[..limit.min(bytes.len())]))),
    }
}

fn serialize_headers<S: Serializer>(headers: &Headers<'_>, to: S) -> Result<S::Ok, S::Error> {
    /// A [`Header`] that borrows its bytes.
    #[derive(Serialize)]
    struct Borrowed<'a> {
        name: Cow<'a, str>,
        value: Option<&'a str>,
        #[serde(skip_serializing_if = "Option::is_none")]
        value_base64: Option<AsBase64<'a>>,
    }

    to.collect_seq(headers.map(|header| {
        let (value, value_base64) = text_or_base64(header.value, usize::MAX);
        let name = String::from_utf8_lossy(header.key);
        Borrowed {
            name,
            value,
            value_base64,
        }
    }))
}

/// The members that show a key or a value.
#[derive(Default)]
struct Shown<'a> {
    text: Option<&'a str>,
    base64: Option<AsBase64<'a>>,
    json: Option<&'a str>,
    format: Option<&'a str>,
    error: Option<&'a str>,
    /// The size before it was cut.
    bytes: usize,
}

impl<'a> Shown<'a> {
    fn of(data: Option<&'a [u8]>, decoded: &'a Decoded, limit: usize) -> Self {
        let error = match decoded {
            Decoded::Json {
                format,
                json,
                is_partial,
            } => {
                let whole = data.filter(|_| *is_partial);
                return Self {
                    base64: whole.map(|it| AsBase64(&it[..limit.min(it.len())])),
                    json: Some(&json[..json.floor_char_boundary(limit)]),
                    format: Some(format),
                    bytes: json.len().max(whole.map_or(0, <[u8]>::len)),
                    ..Self::default()
                };
            }
            Decoded::Failed(reason) => Some(reason.as_str()),
            Decoded::Plain => None,
        };
        let (text, base64) = text_or_base64(data, limit);
        Self {
            text,
            base64,
            error,
            bytes: data.map_or(0, <[u8]>::len),
            ..Self::default()
        }
    }
}

impl<'a> StoredRecord<'a> {
    pub(super) fn of(
        partition: i32,
        record: &Record<'a>,
        [key, value]: &'a [Decoded; 2],
        limit: usize,
    ) -> Self {
        let key = Shown::of(record.key, key, usize::MAX);
        let value = Shown::of(record.value, value, limit);
        Self {
            partition,
            offset: record.offset.value(),
            timestamp: record.timestamp.0,
            key: key.text,
            key_base64: key.base64,
            key_json: key.json,
            key_format: key.format,
            key_error: key.error,
            value: value.text,
            value_base64: value.base64,
            value_json: value.json,
            value_format: value.format,
            value_error: value.error,
            headers: record.headers,
            value_bytes: (value.bytes > limit).then_some(value.bytes),
        }
    }
}

/// A record to produce. A string is stored as its text, and any other JSON as it is written. A null
/// value is a tombstone.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewRecord {
    #[schema(value_type = Option<Value>)]
    key: Option<Box<RawValue>>,
    key_base64: Option<String>,
    #[serde(default, deserialize_with = "present")]
    #[schema(value_type = Option<Value>)]
    value: Option<Box<RawValue>>,
    value_base64: Option<String>,
    #[serde(default)]
    headers: Vec<Header>,
    /// By default the key's hash decides, as in the Java client.
    partition: Option<i32>,
    /// Milliseconds since 1970; by default now.
    timestamp: Option<i64>,
    /// Where a consumed record was read. It needs `partition`, and is not stored.
    offset: Option<i64>,
    /// The topic of a consumed record. It needs `offset`, and is not stored.
    topic: Option<String>,
    /// In an export or a decoded read: how the key shows its bytes. It needs `offset`.
    key_format: Option<String>,
    /// The same for the value.
    value_format: Option<String>,
    /// In a decoded read: the text of the key's JSON. It needs `key_format`.
    key_json: Option<String>,
    /// The same for the value.
    value_json: Option<String>,
    /// From `thalweg consume --decode`: the schema whose JSON is the text of the key. It needs `offset`.
    key_schema: Option<String>,
    /// The same for the value.
    value_schema: Option<String>,
    /// In a decoded read: why the key is not decoded. It needs `offset`, and is not stored.
    key_error: Option<String>,
    /// The same for the value.
    value_error: Option<String>,
}

/// Keeps a null, which would otherwise look like a missing field.
fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Box::deserialize(from).map(Some)
}

pub(super) fn from_base64(text: &str) -> ApiResult<Vec<u8>> {
    Base64::decode_vec(text).map_err(|error| ApiError::invalid(format!("invalid Base64: {error}")))
}

/// Returns the text of a string, and any other JSON as it is written.
fn text_of(json: Option<&RawValue>) -> ApiResult<Option<String>> {
    match json.map(RawValue::get).filter(|text| *text != "null") {
        Some(text) if text.starts_with('"') => {
            serde_json::from_str(text).map_err(|error| ApiError::invalid(error.to_string()))
        }
        other => Ok(other.map(str::to_owned)),
    }
}

/// Returns the bytes of a text, of Base64, or of a text in a format such as `hex`.
fn bytes(
    text: Option<String>,
    base64: Option<String>,
    format: Option<String>,
) -> ApiResult<Option<Vec<u8>>> {
    match (text.map(String::into_bytes), base64, format) {
        (Some(_), Some(_), _) => Err(ApiError::invalid(
            "a field is given both as JSON and as Base64",
        )),
        (None, base64, _) => base64.as_deref().map(from_base64).transpose(),
        (text, None, None) => Ok(text),
        (Some(text), None, Some(format)) => {
            let exact = exported::bytes(&format, &text).map_err(ApiError::invalid)?;
            let unknown = || ApiError::invalid(format!("the format '{format:.60}' is unknown"));
            exact.ok_or_else(unknown).map(Some)
        }
    }
}

/// A key or a value to produce.
struct NewPart {
    /// What is stored if no schema encodes it.
    bytes: Option<Vec<u8>>,
    decoded: Option<(Source, String)>,
}

impl NewPart {
    fn of(
        inline: Option<&RawValue>,
        base64: Option<String>,
        json: Option<String>,
        format: Option<String>,
        schema: Option<&str>,
    ) -> ApiResult<Self> {
        let (text, origin) = (text_of(inline)?, format.as_deref().and_then(Origin::parse));
        // The bytes are only there if the JSON lacks something.
        let text = text.filter(|_| schema.is_none() || base64.is_none());
        if let (Some(schema), Some(text)) = (schema.and_then(Origin::parse), &text) {
            return Ok(Self {
                bytes: Some(text.clone().into_bytes()),
                decoded: Some((
                    Source {
                        origin: schema,
                        needs_subject: true,
                    },
                    text.clone(),
                )),
            });
        }
        if json.is_some() && (text.is_some() || origin.is_none()) {
            return Err(ApiError::invalid(
                "key_json and value_json need the format of a schema, and no text of that part",
            ));
        }
        let Some(origin) = origin.filter(|_| base64.is_none()) else {
            return Ok(Self {
                bytes: bytes(text, base64, format)?,
                decoded: None,
            });
        };
        // Here `null` is a value of the schema and no tombstone, and `"5"` differs from `5`.
        let json = json.unwrap_or_else(|| inline.map_or("null", RawValue::get).to_owned());
        Ok(Self {
            bytes: Some(text.unwrap_or_else(|| json.clone()).into_bytes()),
            decoded: Some((
                Source {
                    origin,
                    needs_subject: false,
                },
                json,
            )),
        })
    }
}

fn not_a_record(cause: &str) -> ApiError {
    ApiError::invalid(format!(
        "{cause}: send {{\"value\": ...}}, or add ?raw=true to store the whole body"
    ))
}

/// Says why a text is not a record.
fn explain(text: &str, error: &serde_json::Error) -> ApiError {
    #[derive(Deserialize)]
    struct Values {
        #[serde(default, deserialize_with = "present")]
        value: Option<Box<RawValue>>,
        value_base64: Option<IgnoredAny>,
        value_bytes: Option<IgnoredAny>,
    }

    let message = error.to_string();
    match (
        serde_json::from_str::<Values>(text),
        message.split_once(", expected"),
    ) {
        (Ok(it), _) if it.value.is_none() && it.value_base64.is_none() => {
            not_a_record("it has no value")
        }
        (Ok(it), _) if it.value_bytes.is_some() => {
            ApiError::invalid("its value was cut when it was read: read it without ?truncate")
        }
        (_, Some((unknown, _))) if unknown.starts_with("unknown field") => {
            not_a_record(&format!("the {unknown:.200} would be lost"))
        }
        _ => ApiError::invalid(message),
    }
}

impl NewRecord {
    /// Reads a record, and refuses it if any of its members would be lost.
    pub(super) fn parse(text: &str) -> ApiResult<PendingRecord> {
        let record: Self = serde_json::from_str(text).map_err(|error| explain(text, &error))?;
        if record.value.is_none() && record.value_base64.is_none() {
            return Err(not_a_record("it has no value"));
        }
        // Every consumer prints both. Without them, the members below are the sender's own data.
        let is_consumed = record.partition.is_some() && record.offset.is_some();
        let of_consumer = [
            ("offset", record.offset.is_some()),
            ("topic", record.topic.is_some()),
            ("key_format", record.key_format.is_some()),
            ("value_format", record.value_format.is_some()),
            ("key_schema", record.key_schema.is_some()),
            ("value_schema", record.value_schema.is_some()),
            ("key_error", record.key_error.is_some()),
            ("value_error", record.value_error.is_some()),
        ];
        if let Some((name, _)) = of_consumer.iter().find(|it| it.1 && !is_consumed) {
            return Err(not_a_record(&format!("the field `{name}` would be lost")));
        }

        let key = NewPart::of(
            record.key.as_deref(),
            record.key_base64,
            record.key_json,
            record.key_format,
            record.key_schema.as_deref(),
        )?;
        let value = NewPart::of(
            record.value.as_deref(),
            record.value_base64,
            record.value_json,
            record.value_format,
            record.value_schema.as_deref(),
        )?;
        let (is_key_decoded, is_value_decoded) = (key.decoded.is_some(), value.decoded.is_some());
        let header = |of: Header| Ok((of.name, bytes(of.value, of.value_base64, of.value_format)?));
        // Readers would take the JSON for data that is encoded with the schema in this header.
        let is_outdated = |of: &Header| match of.name.as_str() {
            "__key_schema_id" => is_key_decoded,
            "__value_schema_id" => is_value_decoded,
            _ => false,
        };
        Ok(PendingRecord {
            key: key.bytes,
            value: value.bytes,
            headers: record
                .headers
                .into_iter()
                .filter(|it| !is_outdated(it))
                .map(header)
                .collect::<ApiResult<_>>()?,
            partition: record.partition,
            timestamp: record.timestamp,
            decoded: [key.decoded, value.decoded],
        })
    }
}
