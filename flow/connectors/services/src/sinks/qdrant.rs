//! `qdrant-sink`: upserts points over gRPC, and waits until they are applied.

use std::collections::HashMap;
use std::time::Duration;

use async_trait::async_trait;
use flow_connector_api::sink::{Batch, Batching, Sink, Writer};
use flow_connector_api::values::{Text, parse_url};
use flow_connector_api::{Context, Endpoint, Error, Result};
use flow_transforms::json;
use qdrant_client::QdrantError;
use qdrant_client::qdrant::{PointId, PointStruct, UpsertPointsBuilder, Vectors};
use serde::Deserialize;
use serde_json::{Map, Value};

const TIMEOUT: Duration = Duration::from_secs(60);
/// Earlier servers do not know the field in which the client sends a vector.
const VERSION_MIN: [u32; 2] = [1, 13];

/// The section `qdrant` of a `qdrant-sink`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Qdrant {
    url: Text,
    api_key: Option<Text>,
}

fn parse_server(text: &str) -> Result<url::Url, String> {
    parse_url("url", text, &["https", "http"])
}

impl Endpoint for Qdrant {
    fn guarantee(&self) -> &'static str {
        "at least once; a repeated point overwrites itself"
    }

    fn check(&self) -> Result<(), String> {
        self.url.check(parse_server)
    }
}

#[async_trait(?Send)]
impl Sink for Qdrant {
    async fn open<'a>(&'a self, context: &'a Context) -> Result<Box<dyn Writer + 'a>> {
        let url = parse_server(&context.resolve(&self.url)?)?;
        let key = self.api_key.as_ref().map(|key| context.resolve(key));
        let config = qdrant_client::Qdrant::from_url(url.as_str())
            .api_key(key.transpose()?)
            .timeout(TIMEOUT)
            .skip_compatibility_check();
        let client = config.build().map_err(classify)?;

        let version = client.health_check().await.map_err(classify)?.version;
        let numbers = version.split('.').map_while(|part| part.parse().ok());
        if Vec::from_iter(numbers)
            .get(..2)
            .is_some_and(|it: &[u32]| it < &VERSION_MIN[..])
        {
            return Err(
                format!("Qdrant {version} is too old; the sink needs 1.13 or later").into(),
            );
        }
        Ok(Box::new(PointWriter(client)))
    }

    fn batching(&self) -> Batching {
        Batching::at_once(256)
    }
}

/// The JSON form of a point in a record.
#[derive(Deserialize)]
struct Point {
    collection_name: String,
    id: Id,
    vectors: Embedding,
    payload: Option<Map<String, Value>>,
}

/// The id of a point.
#[derive(Deserialize)]
#[serde(untagged, expecting = "`id` must be an unsigned integer or a UUID")]
enum Id {
    Number(u64),
    Uuid(String),
}

/// The vector of a point, or its named vectors.
#[derive(Deserialize)]
#[serde(
    untagged,
    expecting = "`vectors` must be an array of numbers, or an object of such arrays"
)]
enum Embedding {
    Single(Vec<f32>),
    Named(HashMap<String, Vec<f32>>),
}

fn classify(error: QdrantError) -> Error {
    let (QdrantError::ResponseError { status }
    | QdrantError::ResourceExhaustedError { status, .. }) = &error
    else {
        return Error::Failed(format!("Qdrant: {error}"));
    };
    let message = format!("Qdrant: {}", status.message());
    match status.code().into() {
        // INVALID_ARGUMENT and NOT_FOUND.
        3 | 5 => Error::Rejected(message),
        // PERMISSION_DENIED, UNIMPLEMENTED and UNAUTHENTICATED.
        7 | 12 | 16_i32 => Error::Failed(message),
        _ => Error::Unavailable(message),
    }
}

fn parse_point(value: &[u8]) -> Result<(String, PointStruct), String> {
    let point: Point = json::parse(&json::decode(value)?)?;
    let id: PointId = match point.id {
        Id::Number(number) => number.into(),
        Id::Uuid(text) => text.into(),
    };
    let vectors: Vectors = match point.vectors {
        Embedding::Single(vector) => vector.into(),
        Embedding::Named(vectors) => vectors.into(),
    };
    let payload = point.payload.unwrap_or_default();
    Ok((
        point.collection_name,
        PointStruct::new(id, vectors, payload),
    ))
}

struct PointWriter(qdrant_client::Qdrant);

#[async_trait(?Send)]
impl Writer for PointWriter {
    async fn write(&mut self, batch: Batch<'_>) -> Result<()> {
        let mut collections: HashMap<String, Vec<PointStruct>> = HashMap::new();
        for value in batch
            .records
            .iter()
            .filter_map(|record| record.value.as_deref())
        {
            let (collection, point) = parse_point(value).map_err(Error::Rejected)?;
            let points = collections.entry(collection).or_default();
            points.retain(|earlier| earlier.id != point.id);
            points.push(point);
        }
        for (collection, points) in collections {
            self.0
                .upsert_points(UpsertPointsBuilder::new(collection, points).wait(true))
                .await
                .map_err(classify)?;
        }
        Ok(())
    }
}
