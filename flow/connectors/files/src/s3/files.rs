//! Objects as whole files, for the `filesystem` tables of SQL jobs.

use std::fs::File;
use std::io::{Read, Seek, Write};
use std::time::Duration;

use flow_connector_api::{Error, Result};
use futures::future::LocalBoxFuture;
use object_store::aws::AmazonS3;
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectStoreExt, PutPayload};

use super::{Bucket, Object, Store};

/// A larger file is uploaded in parts. S3 takes 10,000 of them.
const PART_BYTES: u64 = 8 << 20;
const PARTS_MAX: u64 = 10_000;
/// A job without a broker cannot restart, so short outages are bridged here.
const RETRY_PAUSES_MS: [u64; 3] = [100, 500, 2500];

/// The objects of a bucket.
pub struct Files(Bucket, Store);

async fn with_retries<'a, T>(attempt: &dyn Fn() -> LocalBoxFuture<'a, Result<T>>) -> Result<T> {
    for pause in RETRY_PAUSES_MS {
        match attempt().await {
            Err(Error::Unavailable(_) | Error::Throttled(..)) => {
                tokio::time::sleep(Duration::from_millis(pause)).await
            }
            result => return result,
        }
    }
    attempt().await
}

fn of_file(cause: std::io::Error) -> Error {
    format!("cannot use a temporary file: {cause}").into()
}

impl Files {
    pub(crate) fn of(bucket: Bucket) -> Result<Self> {
        Store::new(&bucket).map(|store| Self(bucket, store))
    }

    /// Fails if the bucket is missing, or if it may not be listed.
    pub async fn check(&self, prefix: &str) -> Result<()> {
        self.0.page(prefix, None).await.map(drop)
    }

    /// The objects whose keys start with `prefix`.
    pub async fn list(&self, prefix: &str) -> Result<Vec<Object>> {
        with_retries(&|| Box::pin(self.0.list(prefix))).await
    }

    /// Copies an object to a temporary file.
    pub async fn download(&self, key: &str) -> Result<File> {
        let attempt = async || {
            let mut response = self.0.get(key, None).await??;
            let mut file = tempfile::tempfile().map_err(of_file)?;
            while let Some(bytes) = response.chunk().await.map_err(Error::unavailable("S3"))? {
                file.write_all(&bytes).map_err(of_file)?;
            }
            file.rewind().map_err(of_file)?;
            Ok(file)
        };
        with_retries(&|| Box::pin(attempt())).await
    }

    /// Creates or replaces an object, which appears whole or not at all.
    pub async fn upload(&self, key: &str, file: &File) -> Result<()> {
        let path = Path::parse(key).map_err(|cause| cause.to_string())?;
        with_retries(&|| Box::pin(self.1.upload(|client| upload(client, &path, file)))).await
    }
}

async fn upload(store: &AmazonS3, path: &Path, mut file: &File) -> Result<()> {
    file.rewind().map_err(of_file)?;
    let bytes = file.metadata().map_err(of_file)?.len();
    if bytes <= PART_BYTES {
        store.put(path, read_part(file, bytes)?).await?;
        return Ok(());
    }

    let mut upload = store.put_multipart(path).await?;
    let result = upload_parts(&mut *upload, file, bytes).await;
    if result.is_err() {
        // If this fails too, the parts stay invisible.
        let _ = upload.abort().await;
    }
    result
}

async fn upload_parts(upload: &mut dyn MultipartUpload, file: &File, bytes: u64) -> Result<()> {
    let part_bytes = PART_BYTES.max(bytes.div_ceil(PARTS_MAX));
    for _ in 0..bytes.div_ceil(part_bytes) {
        upload.put_part(read_part(file, part_bytes)?).await?;
    }
    upload.complete().await?;
    Ok(())
}

fn read_part(file: &File, bytes: u64) -> Result<PutPayload> {
    let mut part = Vec::with_capacity(bytes as usize);
    file.take(bytes).read_to_end(&mut part).map_err(of_file)?;
    Ok(part.into())
}
