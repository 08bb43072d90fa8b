//! Classifies the errors of Qdrant, and writes points with its client. Release 0.4.0 implemented
//! [`Writer`] for that client, which Rust allows only in the crate of the trait.

use std::collections::HashMap;

use async_trait::async_trait;
use flow_transforms::json;
use qdrant_client::QdrantError;
use qdrant_client::qdrant::{PointId, PointStruct, UpsertPointsBuilder, Vectors};
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::sink::{Batch, Writer};
use crate::{Error, Result};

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

impl From<QdrantError> for Error {
    fn from(error: QdrantError) -> Self {
        let (QdrantError::ResponseError { status }
        | QdrantError::ResourceExhaustedError { status, .. }) = &error
        else {
            return Self::Failed(format!("Qdrant: {error}"));
        };
        let message = format!("Qdrant: {}", status.message());
        match status.code().into() {
            // INVALID_ARGUMENT and NOT_FOUND.
            3 | 5 => Self::Rejected(message),
            // PERMISSION_DENIED, UNIMPLEMENTED and UNAUTHENTICATED.
            7 | 12 | 16_i32 => Self::Failed(message),
            _ => Self::Unavailable(message),
        }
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

#[async_trait(?Send)]
impl Writer for qdrant_client::Qdrant {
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
            self.upsert_points(UpsertPointsBuilder::new(collection, points).wait(true))
                .await?;
        }
        Ok(())
    }
}
