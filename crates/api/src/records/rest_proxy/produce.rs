//! Producing to a topic or a partition, in the five formats.

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::Path;
use axum::http::HeaderMap;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use thalweg_registry::{Code, Part, proxy_json_key};

use super::{NOT_AUTHORIZED, PARTITION_NOT_FOUND, topic_error};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::extract::Body;
use crate::offload::offload;
use crate::records::capped::Capped;
use crate::records::produce::{encode, media_type};
use crate::records::record_json::from_base64;
use crate::records::writer::{PendingRecord, Written, write};
use crate::registry::{Encoding, SchemaSelection, id_of_text};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Request {
    records: Capped<Record>,
    key_schema: Option<String>,
    key_schema_id: Option<i32>,
    value_schema: Option<String>,
    value_schema_id: Option<i32>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Record {
    key: Option<Box<RawValue>>,
    value: Option<Box<RawValue>>,
    partition: Option<i32>,
}

#[derive(Serialize)]
pub(super) struct Response {
    offsets: Vec<Written>,
    key_schema_id: Option<i32>,
    value_schema_id: Option<i32>,
}

#[derive(Clone, Copy)]
enum Format {
    Binary,
    Json,
    /// With its `schemaType`.
    Schema(&'static str),
}

const KEY_SCHEMA_MISSING: u32 = 42_201;
const VALUE_SCHEMA_MISSING: u32 = 42_202;
const INVALID_SCHEMA: u32 = 42_205;

/// The proxy's codes for a record that failed permanently, and for one that may be retried.
const FATAL: u32 = 50_002;
const RETRIABLE: u32 = 50_003;

impl Format {
    fn of(headers: &HeaderMap) -> ApiResult<Self> {
        let media_type = media_type(headers);
        let name = media_type.strip_prefix("application/vnd.kafka.");
        Ok(match name.and_then(|it| it.strip_suffix("v2+json")) {
            Some("binary." | "") => Self::Binary,
            Some("json.") => Self::Json,
            Some("avro.") => Self::Schema("AVRO"),
            Some("jsonschema.") => Self::Schema("JSON"),
            Some("protobuf.") => Self::Schema("PROTOBUF"),
            _ => {
                let reason = "send application/vnd.kafka.FORMAT.v2+json with the format binary, json, avro, jsonschema or protobuf";
                return Err(ApiError::new(415, reason));
            }
        })
    }

    /// The bytes to store, or the JSON to encode with a schema.
    fn bytes(self, part: Part, json: &RawValue) -> ApiResult<Vec<u8>> {
        match (self, part) {
            (Self::Binary, _) => {
                let text = serde_json::from_str::<String>(json.get());
                from_base64(&text.map_err(|_other| {
                    ApiError::new(422, "binary keys and values are Base64 strings")
                })?)
            }
            (Self::Json, Part::Key) => proxy_json_key(json.get())
                .map_err(|reason| ApiError::invalid(format!("a key is invalid: {reason}"))),
            (Self::Json | Self::Schema(_), _) => Ok(json.get().as_bytes().to_vec()),
        }
    }
}

pub(super) async fn to_topic(
    caller: Caller,
    Path(topic): Path<String>,
    headers: HeaderMap,
    Body(request): Body<Request, true>,
) -> ApiResult<Json<Response>> {
    produce(&caller, &topic, None, Format::of(&headers)?, request).await
}

pub(super) async fn to_partition(
    caller: Caller,
    Path((topic, partition)): Path<(String, i32)>,
    headers: HeaderMap,
    Body(request): Body<Request, true>,
) -> ApiResult<Json<Response>> {
    produce(
        &caller,
        &topic,
        Some(partition),
        Format::of(&headers)?,
        request,
    )
    .await
}

async fn produce(
    caller: &Caller,
    topic: &str,
    partition: Option<i32>,
    format: Format,
    request: Request,
) -> ApiResult<Json<Response>> {
    let records = request.records.0?.into_iter().map(move |record| {
        let bytes =
            |part, json: Option<Box<RawValue>>| json.map(|it| format.bytes(part, &it)).transpose();
        Ok(PendingRecord {
            key: bytes(Part::Key, record.key)?,
            value: bytes(Part::Value, record.value)?,
            partition: record.partition.or(partition),
            ..PendingRecord::default()
        })
    });
    let mut records = offload(|| records.collect::<ApiResult<Vec<_>>>()).await?;
    let mut ids = [None; 2];
    if let Format::Schema(schema_type) = format {
        let given = [
            (Part::Key, request.key_schema_id, request.key_schema),
            (Part::Value, request.value_schema_id, request.value_schema),
        ];
        for (part, id, text) in &given {
            check_schema(&records, *part, [id.is_some(), text.is_some()])?;
        }
        for (found, (part, id, text)) in ids.iter_mut().zip(given) {
            *found = match text {
                Some(text) => {
                    let id = id_of_text(caller, &part.subject(topic), schema_type, text).await;
                    Some(id.map_err(schema_error)?)
                }
                None => id,
            };
        }
        records = encode_records(caller, topic, schema_type, ids, records).await?;
    }

    let client = caller.client();
    let mut offsets = match write(&client, topic, &records).await {
        Err(error) if error.error_code == 404 => {
            client.topic(topic).await.map_err(topic_error)?;
            return Err(ApiError::new(PARTITION_NOT_FOUND, error.message));
        }
        written => written.map_err(topic_error)?,
    };
    if let Some(denied) = offsets.iter().find(|of| of.error_code == Some(403)) {
        let reason = denied.error.clone().unwrap_or_default();
        return Err(ApiError::new(NOT_AUTHORIZED, reason));
    }
    for code in offsets.iter_mut().filter_map(|of| of.error_code.as_mut()) {
        *code = if *code == 503 { RETRIABLE } else { FATAL };
    }
    Ok(Json(Response {
        offsets,
        key_schema_id: ids[0],
        value_schema_id: ids[1],
    }))
}

/// Keys and values that are not null need either the id of a schema or its text.
fn check_schema(
    records: &[PendingRecord],
    part: Part,
    [has_id, has_text]: [bool; 2],
) -> ApiResult<()> {
    let name = part.name();
    let is_needed = records
        .iter()
        .any(|it| part.of(&it.key, &it.value).is_some());
    if has_id && has_text {
        Err(ApiError::invalid(format!(
            "send {name}_schema or {name}_schema_id, not both"
        )))
    } else if is_needed && !has_id && !has_text {
        let code = part.of(KEY_SCHEMA_MISSING, VALUE_SCHEMA_MISSING);
        Err(ApiError::new(
            code,
            format!("the {name}s need {name}_schema or {name}_schema_id"),
        ))
    } else {
        Ok(())
    }
}

/// Remaps the registry's code for an invalid schema, which in the REST Proxy means a missing
/// schema.
fn schema_error(error: ApiError) -> ApiError {
    match error.error_code == Code::InvalidSchema as u32 {
        true => ApiError::new(INVALID_SCHEMA, error.message),
        false => error,
    }
}

async fn encode_records(
    caller: &Caller,
    topic: &str,
    schema_type: &'static str,
    ids: [Option<i32>; 2],
    records: Vec<PendingRecord>,
) -> ApiResult<Vec<PendingRecord>> {
    let wanted = [Part::Key, Part::Value]
        .into_iter()
        .zip(ids)
        .filter_map(|(part, id)| {
            Some(SchemaSelection {
                part,
                schema: id?.to_string(),
                message: None,
            })
        });
    let encoding = Encoding {
        topic: topic.to_owned(),
        selections: wanted.collect(),
        implied: Vec::new(),
        origins: BTreeSet::new(),
    };

    let encoded = encoding.apply(caller, move |codecs| {
        if let Some((_, other)) = codecs.chosen.iter().find(|it| it.1.format() != schema_type) {
            let reason = format!(
                "schema {} is {}, and not {schema_type}",
                other.id(),
                other.format()
            );
            return Err(ApiError::new(INVALID_SCHEMA, reason));
        }
        let encoded = encode(records, codecs, &[], |codec, part, text| {
            codec.encode_for_proxy(part, text)
        });
        encoded.map_err(|error| match error.error_code {
            422 => ApiError::invalid(error.message),
            _ => error,
        })
    });
    encoded.await.map_err(schema_error)
}
