//! The storage as the `iceberg` crate uses it.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use flow_connector_api::Error;
use futures::StreamExt;
use futures::stream::BoxStream;
use iceberg::io::{
    self, FileIO, FileIOBuilder, FileMetadata, FileRead, FileWrite, InputFile, OutputFile,
    StorageConfig, StorageFactory,
};
use iceberg::{ErrorKind, Result};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Storage, Target, local, s3};

const NOT_SERIALIZABLE: &str = "a storage holds credentials and stays in its process";
/// Marks a failure that may pass. Libraries in between keep only the text of some errors.
const UNAVAILABLE: &str = "the storage is unavailable";

/// Sorts an error of the `iceberg` crate by whether trying again can help.
pub fn failure(error: iceberg::Error) -> Error {
    let first: &(dyn std::error::Error + 'static) = &error;
    let mut causes = std::iter::successors(Some(first), |it| it.source());
    let text = error.to_string();
    let message = causes
        .find(|it| it.is::<Error>())
        .map_or(text.clone(), ToString::to_string);
    match text.contains(UNAVAILABLE) {
        true => Error::Unavailable(message),
        false => Error::Failed(message),
    }
}

fn wrap(error: Error) -> iceberg::Error {
    let message = match error {
        Error::Unavailable(_) | Error::Throttled(..) => UNAVAILABLE,
        Error::Rejected(_) | Error::Failed(_) => "the storage failed",
    };
    iceberg::Error::new(ErrorKind::Unexpected, message).with_source(error)
}

fn found<T>(result: flow_connector_api::Result<Option<T>>, location: &str) -> Result<T> {
    let missing = || wrap(format!("the file {location} does not exist").into());
    result.map_err(wrap)?.ok_or_else(missing)
}

impl Storage {
    pub(crate) fn file_io(&self) -> FileIO {
        FileIOBuilder::new(Arc::new(Adapter(self.clone()))).build()
    }
}

/// Implements the storage traits of the `iceberg` crate.
#[derive(Clone, Debug)]
struct Adapter(Storage);

impl Serialize for Adapter {
    fn serialize<S: Serializer>(&self, _: S) -> std::result::Result<S::Ok, S::Error> {
        Err(serde::ser::Error::custom(NOT_SERIALIZABLE))
    }
}

impl<'de> Deserialize<'de> for Adapter {
    fn deserialize<D: Deserializer<'de>>(_: D) -> std::result::Result<Self, D::Error> {
        Err(serde::de::Error::custom(NOT_SERIALIZABLE))
    }
}

#[typetag::serde]
impl StorageFactory for Adapter {
    fn build(&self, _: &StorageConfig) -> Result<Arc<dyn io::Storage>> {
        Ok(Arc::new(self.clone()))
    }
}

#[async_trait]
#[typetag::serde]
impl io::Storage for Adapter {
    async fn exists(&self, path: &str) -> Result<bool> {
        Ok(self.0.size(path).await.map_err(wrap)?.is_some())
    }

    async fn metadata(&self, path: &str) -> Result<FileMetadata> {
        found(self.0.size(path).await, path).map(|size| FileMetadata { size })
    }

    async fn read(&self, path: &str) -> Result<Bytes> {
        found(self.0.read(path, None).await, path)
    }

    async fn reader(&self, path: &str) -> Result<Box<dyn FileRead>> {
        Ok(Box::new(Reader {
            storage: self.0.clone(),
            location: path.to_owned(),
        }))
    }

    async fn write(&self, path: &str, content: Bytes) -> Result<()> {
        self.0.write(path, content).await.map_err(wrap)
    }

    async fn writer(&self, path: &str) -> Result<Box<dyn FileWrite>> {
        match self.0.target(path).await.map_err(wrap)? {
            Target::Local(file) => Ok(Box::new(file.writer().map_err(wrap)?)),
            Target::S3(object) => Ok(Box::new(object.writer())),
        }
    }

    async fn delete(&self, path: &str) -> Result<()> {
        self.0.delete(path).await.map_err(wrap)
    }

    async fn delete_prefix(&self, path: &str) -> Result<()> {
        self.0.delete_all(path).await.map_err(wrap)
    }

    async fn delete_stream(&self, mut paths: BoxStream<'static, String>) -> Result<()> {
        while let Some(path) = paths.next().await {
            self.delete(&path).await?;
        }
        Ok(())
    }

    fn new_input(&self, path: &str) -> Result<InputFile> {
        Ok(InputFile::new(Arc::new(self.clone()), path.to_owned()))
    }

    fn new_output(&self, path: &str) -> Result<OutputFile> {
        Ok(OutputFile::new(Arc::new(self.clone()), path.to_owned()))
    }
}

/// Reads byte ranges of one file for the `iceberg` crate.
struct Reader {
    storage: Storage,
    location: String,
}

#[async_trait]
impl FileRead for Reader {
    async fn read(&self, range: Range<u64>) -> Result<Bytes> {
        found(
            self.storage.read(&self.location, Some(range)).await,
            &self.location,
        )
    }
}

#[async_trait]
impl FileWrite for local::Writer {
    async fn write(&mut self, piece: Bytes) -> Result<()> {
        local::Writer::write(self, &piece).map_err(wrap)
    }

    async fn close(&mut self) -> Result<FileMetadata> {
        let size = self.finish().map_err(wrap)?;
        Ok(FileMetadata { size })
    }
}

#[async_trait]
impl FileWrite for s3::Writer {
    async fn write(&mut self, piece: Bytes) -> Result<()> {
        s3::Writer::write(self, piece).await.map_err(wrap)
    }

    async fn close(&mut self) -> Result<FileMetadata> {
        let size = self.finish().await.map_err(wrap)?;
        Ok(FileMetadata { size })
    }
}
