//! `POST /api/v1/topics/{topic}/records`.

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::Path;
use axum::http::{HeaderMap, StatusCode, header};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use thalweg_registry::{Codec, Part};
use tokio::time::Instant;
use utoipa::ToSchema;

use super::capped::Capped;
use super::record_json::NewRecord;
use super::writer::{PendingRecord, Written, too_many, write};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::extract::{Query, text};
use crate::limits::{
    BODY_BYTES_MAX, ENCODED_BYTES_MAX, ENCODING_TIME_MAX, ORIGINS_MAX, RECORDS_MAX,
};
use crate::offload::offload_large;
use crate::registry::{Codecs, Encoding, SchemaSelection, Source};

#[derive(Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Defaults {
    /// Store the body as one value, or each line of NDJSON as one, although the content type is
    /// JSON.
    #[serde(default)]
    raw: bool,
    /// The key of records that have none.
    key: Option<String>,
    /// The partition of records that name none.
    partition: Option<i32>,
    /// Encode the values, which are JSON, with a schema: `topic` for the latest of `TOPIC-value`,
    /// an id, `SUBJECT@VERSION`, or `none`. If only keys or only values name a schema, the others
    /// get that of the topic, if it has one.
    value_schema: Option<String>,
    /// The same for keys.
    key_schema: Option<String>,
    /// The Protobuf message of the values; by default the first.
    value_message: Option<String>,
    /// The same for keys.
    key_message: Option<String>,
    /// Whether a missing topic is created, if the brokers create topics at all. It is by default.
    create: Option<bool>,
}

impl Defaults {
    fn schemas(&self) -> ApiResult<Vec<SchemaSelection>> {
        let given = [
            (Part::Key, &self.key_schema, &self.key_message),
            (Part::Value, &self.value_schema, &self.value_message),
        ];
        let selections = given
            .into_iter()
            .filter(|it| (it.1.is_some() || it.2.is_some()) && it.1.as_deref() != Some("none"));
        let selections = selections.map(|(part, schema, message)| {
            let missing =
                || ApiError::invalid(format!("{0}_message needs {0}_schema", part.name()));
            Ok(SchemaSelection {
                part,
                schema: schema.clone().ok_or_else(missing)?,
                message: message.clone(),
            })
        });
        selections.collect()
    }

    /// Returns the parts for which the request chooses nothing.
    fn unnamed(&self) -> Vec<Part> {
        let parts = [Part::Key, Part::Value].into_iter();
        parts
            .filter(|part| part.of(&self.key_schema, &self.value_schema).is_none())
            .collect()
    }

    fn apply_to(&self, mut records: Vec<PendingRecord>) -> ApiResult<Vec<PendingRecord>> {
        let keyless = records.iter().filter(|it| it.key.is_none()).count();
        if keyless.saturating_mul(self.key.as_ref().map_or(0, String::len)) > BODY_BYTES_MAX {
            let reason = format!("the keys of the records exceed {BODY_BYTES_MAX} bytes");
            return Err(ApiError::new(413, reason));
        }
        for record in &mut records {
            record.partition = record.partition.or(self.partition);
            record.key = record
                .key
                .take()
                .or_else(|| self.key.clone().map(String::into_bytes));
        }
        Ok(records)
    }
}

/// Replaces JSON keys and values with their encodings. Null stays null, and an `implied` part stays
/// as it is if it has a schema id. If all parts are implied, only decoded parts are encoded.
pub(super) fn encode(
    mut records: Vec<PendingRecord>,
    codecs: &Codecs,
    implied: &[Part],
    encode: impl Fn(&Codec, Part, &[u8]) -> Result<Vec<u8>, String>,
) -> ApiResult<Vec<PendingRecord>> {
    let (started, mut bytes) = (Instant::now(), 0);
    let is_implied = codecs.chosen.iter().all(|(part, _)| implied.contains(part));
    for (record, number) in records.iter_mut().zip(1..) {
        for part in [Part::Key, Part::Value] {
            let data = part.of(&record.key, &record.value).as_deref();
            let (codec, json) = if let Some((origin, json)) = record.decoded(part) {
                let codec = codecs.of_origins.get(&(part, origin.clone()));
                (codec, Some(json.as_bytes()))
            } else {
                let headers = record.headers.iter();
                let headers = headers.map(|(name, value)| (name.as_bytes(), value.as_deref()));
                let stays = implied.contains(&part)
                    && (is_implied || data.is_none_or(|it| part.split(it, headers).is_ok()));
                let chosen = codecs.chosen.iter().find(|(of, _)| *of == part && !stays);
                (chosen.map(|(_, codec)| codec), data)
            };
            let Some(codec) = codec else {
                continue;
            };
            let encoded = json.map(|json| encode(codec, part, json)).transpose();
            let encoded = encoded.map_err(|reason| {
                let (part, id) = (part.name(), codec.id());
                ApiError::new(
                    422,
                    format!("record {number}: the {part} does not match schema {id}: {reason}"),
                )
            })?;
            bytes += encoded.as_ref().map_or(0, Vec::len);
            *part.of(&mut record.key, &mut record.value) = encoded;
            // Deserializers prefer the header, which a copied record may bring along.
            record
                .headers
                .retain(|(name, _)| name.as_bytes() != part.header());
        }
        if bytes > ENCODED_BYTES_MAX || started.elapsed() > ENCODING_TIME_MAX {
            let reason = format!(
                "encoding exceeds {ENCODED_BYTES_MAX} bytes or {ENCODING_TIME_MAX:?}: send fewer records"
            );
            return Err(ApiError::new(413, reason));
        }
    }
    Ok(records)
}

/// The schemas with which the records were decoded.
fn origins(records: &[PendingRecord]) -> ApiResult<BTreeSet<(Part, Source)>> {
    let of_part = |part| {
        let decoded = records.iter().filter_map(move |it| it.decoded(part));
        decoded.map(move |(origin, _)| (part, origin.clone()))
    };
    let origins = BTreeSet::from_iter(of_part(Part::Key).chain(of_part(Part::Value)));
    if origins.len() > ORIGINS_MAX {
        let reason = format!("the records name over {ORIGINS_MAX} schemas: send fewer records");
        return Err(ApiError::new(413, reason));
    }
    Ok(origins)
}

#[derive(Serialize, ToSchema)]
pub(super) struct Produced {
    /// A result for each record, in order.
    offsets: Vec<Written>,
    /// The first error.
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<String>,
}

/// Produces records, and responds when they are committed. A repeated request stores them again.
///
/// JSON is one record or an array of them, and NDJSON one for each line. Any other body is the
/// value of one record.
#[utoipa::path(post, path = "/topics/{topic}/records", tag = "records", params(("topic" = String, Path), Defaults),
    request_body(content((Vec<NewRecord> = "application/json"), (NewRecord = "application/x-ndjson"), (String = "application/octet-stream"))),
    responses((status = OK, body = Produced), (status = "default", body = Produced, description = "Some records may be stored")))]
pub(super) async fn produce(
    caller: Caller,
    Path(topic): Path<String>,
    Query(defaults): Query<Defaults>,
    headers: HeaderMap,
    body: Bytes,
) -> ApiResult<(StatusCode, Json<Produced>)> {
    let (media_type, selections) = (media_type(&headers), defaults.schemas()?);
    let (size, implied) = (body.len(), defaults.unnamed());
    let client = caller.client();
    if defaults.create == Some(false) {
        client.topic(&topic).await?;
    }

    let prepare = move || defaults.apply_to(parse(&media_type, &body, defaults.raw)?);
    let mut records = offload_large(size, prepare).await?;
    let origins = origins(&records)?;
    if !selections.is_empty() || !origins.is_empty() {
        let encoding = Encoding {
            topic: topic.clone(),
            selections,
            implied: implied.clone(),
            origins,
        };
        records = encoding
            .apply(&caller, move |codecs| {
                encode(records, codecs, &implied, |codec, _, text| {
                    codec.encode(text)
                })
            })
            .await?;
    }

    let offsets = write(&client, &topic, &records).await?;
    let failed = offsets.iter().find(|it| it.error.is_some());
    let status =
        failed.and_then(|it| StatusCode::from_u16(u16::try_from(it.error_code?).ok()?).ok());
    let message = failed.and_then(|it| it.error.clone());
    Ok((
        status.unwrap_or(StatusCode::OK),
        Json(Produced { offsets, message }),
    ))
}

/// The content type without its parameters, in lower case.
pub(super) fn media_type(headers: &HeaderMap) -> String {
    let value = headers
        .get(header::CONTENT_TYPE)
        .and_then(|value| value.to_str().ok());
    let essence = value.and_then(|value| value.split(';').next());
    essence.unwrap_or_default().trim().to_ascii_lowercase()
}

fn parse(media_type: &str, body: &[u8], is_raw: bool) -> ApiResult<Vec<PendingRecord>> {
    let whole = |value: &[u8]| PendingRecord {
        value: Some(value.to_vec()),
        ..PendingRecord::default()
    };
    let is_lines = matches!(
        media_type,
        "application/x-ndjson" | "application/ndjson" | "application/jsonl"
    );
    if !is_lines && (is_raw || media_type != "application/json") {
        return Ok(vec![whole(body)]);
    }

    let text = text(body)?;
    let invalid = |error: serde_json::Error| ApiError::invalid(error.to_string());
    let items: Vec<&str> = if is_lines {
        text.lines()
            .filter(|line| !line.trim().is_empty())
            .take(RECORDS_MAX + 1)
            .collect()
    } else if text.trim_start().starts_with('[') {
        let items: Capped<&RawValue> = serde_json::from_str(&text).map_err(invalid)?;
        items.0?.into_iter().map(RawValue::get).collect()
    } else {
        vec![&text]
    };
    if items.len() > RECORDS_MAX {
        return Err(too_many());
    }

    let records = items.into_iter().zip(1..).map(|(item, number)| {
        if is_raw {
            return Ok(whole(item.as_bytes()));
        }
        NewRecord::parse(item)
            .map_err(|error| ApiError::invalid(format!("record {number}: {}", error.message)))
    });
    records.collect()
}
