//! `s3-source`: reads each object under a prefix once, line by line or as a whole.

mod object;

use std::collections::BTreeMap;

use async_trait::async_trait;
use flow_connector_api::content::Compression;
use flow_connector_api::lines::Line;
use flow_connector_api::source::{Chunk, Output, Positions, Source, position};
use flow_connector_api::source_host::Host;
use flow_connector_api::values::Span;
use flow_connector_api::{Context, Endpoint, Error, Record, Result};
use reqwest::Response;
use reqwest::header::{IF_MATCH, RANGE};
use serde::{Deserialize, Serialize};

use crate::s3::{Bucket, Object, s3_section};
use object::ObjectReader;

/// The other objects that are tried to tell one denied object from a denied bucket.
const PROBES_MAX: usize = 10;

s3_section!(S3 {
    #[serde(default)]
    format: Format,
    interval: Option<Span>,
});

/// Whether each line or each whole object becomes a record.
#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Format {
    #[default]
    Lines,
    Object,
}

/// Stored under the object's key.
#[derive(Serialize, Deserialize)]
struct Position {
    etag: Option<String>,
    /// The lines that were read; none once all were.
    lines: Option<i64>,
}

impl Endpoint for S3 {
    fn guarantee(&self) -> &'static str {
        "exactly once for each version of an object"
    }

    fn subject(&self) -> Option<String> {
        Some(format!("bucket '{}'", self.bucket.0))
    }

    fn check(&self) -> Result<(), String> {
        self.location().check()
    }
}

#[async_trait(?Send)]
impl Source for S3 {
    async fn read(
        &self,
        _: &dyn Host,
        context: &Context,
        mut positions: Positions,
        output: &Output,
    ) -> Result<()> {
        let bucket = self.location().open(context)?;
        let prefix = match self.prefix.strip_suffix('*') {
            Some(start) => start.trim_start_matches('/').to_owned(),
            None => self.location().key_prefix()?,
        };
        let mut is_first_listing = true;
        loop {
            let mut objects = bucket.list(&prefix).await?;
            objects.retain(|object| object.size > 0);
            if std::mem::take(&mut is_first_listing) && objects.is_empty() {
                warn_of_no_match(context, &bucket, &prefix).await;
            }
            output.set_connected();
            output
                .send(forget_gone(context, &mut positions, &objects)?)
                .await;

            for object in &objects {
                let stored = position::<Position>(&positions, &object.key)?;
                let Some(skipped) = stored.map_or(Some(0), |stored| stored.lines) else {
                    continue;
                };
                let last = match open(&bucket, object, &objects).await? {
                    Opened::Body(body) => self.read_object(object, body, skipped, output).await?,
                    Opened::Unreadable(cause) => unreadable(object, cause),
                    Opened::Gone => {
                        context.log(format_args!(
                            "warning: object '{}' was deleted or replaced before it was read",
                            object.key
                        ));
                        continue;
                    }
                };
                let end = last.positions.iter().cloned();
                positions.extend(end.filter_map(|(key, value)| Some((key, value?))));
                output.send(last).await;
            }
            tokio::time::sleep(Span::or_seconds(self.interval, 30)).await;
        }
    }
}

async fn warn_of_no_match(context: &Context, bucket: &Bucket, prefix: &str) {
    let mut message = format!("warning: no object has a key that starts with '{prefix}' yet");
    // The keys may only be allowed to list the directory.
    if let Some(start) = prefix.strip_suffix('/')
        && let Ok((others, _)) = bucket.page(start, None).await
        && let Some(other) = others.iter().find(|other| other.size > 0)
    {
        message += &format!("; `prefix: {start}*` would read '{}'", other.key);
    }
    context.log(message);
}

/// Removes the positions of objects that were deleted or replaced.
fn forget_gone(context: &Context, positions: &mut Positions, objects: &[Object]) -> Result<Chunk> {
    let listed: BTreeMap<_, _> = objects.iter().map(|it| (&it.key, &it.etag)).collect();
    let mut chunk = Chunk::default();
    for key in positions.keys() {
        let stored = position::<Position>(positions, key)?;
        let Some(gone) = stored.filter(|stored| listed.get(key) != Some(&&stored.etag)) else {
            continue;
        };
        if let Some(lines) = gone.lines {
            context.gap(format_args!(
                "object '{key}' was deleted or replaced when only {lines} of its lines were read"
            ))?;
        }
        chunk.positions.push((key.clone(), None));
    }

    for (key, _) in &chunk.positions {
        positions.remove(key);
    }
    Ok(chunk)
}

/// The outcome of a request for an object.
enum Opened {
    Body(Response),
    /// The listed version no longer exists.
    Gone,
    Unreadable(String),
}

async fn open(bucket: &Bucket, object: &Object, all: &[Object]) -> Result<Opened> {
    if !object.has_url() {
        let cause = "a key with the segment '.' or '..' cannot be requested";
        return Ok(Opened::Unreadable(cause.to_owned()));
    }
    let condition = object.etag.as_deref().map(|etag| (IF_MATCH, etag));
    let refusal = match bucket.get(&object.key, condition).await? {
        Ok(response) => return Ok(Opened::Body(response)),
        Err(refusal) if refusal.status == 412 || refusal.code == "NoSuchKey" => {
            return Ok(Opened::Gone);
        }
        Err(refusal) => refusal,
    };

    let cause = format!("S3 responded with {}", refusal.code);
    if refusal.code == "InvalidObjectState" {
        return Ok(Opened::Unreadable(cause + "; the object is archived"));
    }
    // Skipping every object of a bucket that the keys may not read would lose them all.
    let others = all.iter().filter(|it| it.key != object.key && it.has_url());
    for other in others.step_by(all.len().div_ceil(PROBES_MAX)) {
        if bucket
            .get(&other.key, Some((RANGE, "bytes=0-0")))
            .await?
            .is_ok()
        {
            return Ok(Opened::Unreadable(cause));
        }
    }
    Err(format!(
        "object '{}': {cause}, and no other object is readable",
        object.key
    )
    .into())
}

fn at(chunk: Chunk, object: &Object, lines: Option<i64>) -> Chunk {
    let etag = object.etag.clone();
    chunk.at(&object.key, Position { etag, lines })
}

/// The bad record that stands for an object, or for the rest of it.
fn unreadable(object: &Object, cause: String) -> Chunk {
    let origin = format!("object '{}'", object.key);
    at(
        Chunk::single(origin, object.key.as_bytes(), Err(cause)),
        object,
        None,
    )
}

impl S3 {
    /// Sends the lines after the first `skipped`, and returns the chunk that ends the object.
    async fn read_object(
        &self,
        object: &Object,
        mut body: Response,
        skipped: i64,
        output: &Output,
    ) -> Result<Chunk> {
        let mut bytes = Vec::new();
        while bytes.len() < 4
            && let Some(more) = body.chunk().await.map_err(Error::unavailable("S3"))?
        {
            bytes.extend_from_slice(&more);
        }
        // Kinesis Firehose, among others, compresses objects without saying so.
        let sniffed = Compression::of_head(&bytes).filter(|_| self.format == Format::Lines);
        let reader = Compression::of_headers(body.headers()).and_then(|declared| {
            let compression = sniffed.or(declared).or(Compression::of_name(&object.key));
            ObjectReader::new(compression, self.format)
        });
        let mut reader = match reader {
            Ok(reader) => reader,
            Err(cause) => return Ok(unreadable(object, cause)),
        };

        let mut count = 0;
        let mut number = |lines: Vec<Line>| {
            let mut chunk = Chunk::new(format!("object '{}' line", object.key), Vec::new());
            for line in lines {
                count += 1;
                let record = |value| Record {
                    offset: Some(count),
                    ..Record::new(value)
                };
                match line {
                    _ if count <= skipped => {}
                    Ok(line) if line.trim_ascii().is_empty() => {}
                    Ok(line) => chunk.records.push(record(line)),
                    Err(cause) => chunk.bad.push((record(Vec::new()), cause)),
                }
            }
            (chunk, count)
        };
        loop {
            for piece in bytes.chunks(reader.piece_bytes()) {
                let (chunk, lines) = match reader.push(piece) {
                    Ok(lines) => number(lines),
                    Err(cause) => return Ok(unreadable(object, cause)),
                };
                if !chunk.records.is_empty() || !chunk.bad.is_empty() {
                    output.send(at(chunk, object, Some(lines))).await;
                }
            }
            match body.chunk().await.map_err(Error::unavailable("S3"))? {
                Some(more) => bytes = more.into(),
                None => break,
            }
        }
        Ok(match reader.finish() {
            Ok(lines) => at(number(lines).0, object, None),
            Err(cause) => unreadable(object, cause),
        })
    }
}
