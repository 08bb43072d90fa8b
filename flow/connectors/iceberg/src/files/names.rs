//! The names of a writer's files, which are never used twice.

use std::time::{SystemTime, UNIX_EPOCH};

use iceberg::spec::TableMetadata;
use uuid::Uuid;

/// Names hold no partition values, so no text of a record becomes part of a path.
pub(crate) struct FileNames {
    pub(crate) data_directory: String,
    pub(crate) metadata_directory: String,
    /// Tells these files from those of other engines, and of other tables in the same directory.
    pub(crate) prefix: String,
}

#[expect(clippy::disallowed_methods, reason = "this is the clock of the crate")]
pub(crate) fn now_ms() -> i64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |time| time.as_millis() as i64)
}

impl FileNames {
    pub(crate) fn new(metadata: &TableMetadata) -> Self {
        let directory = |kind| match metadata.properties().get(&format!("write.{kind}.path")) {
            Some(path) => path.trim_end_matches('/').to_owned(),
            None => format!("{}/{kind}", metadata.location().trim_end_matches('/')),
        };
        Self {
            data_directory: directory("data"),
            metadata_directory: directory("metadata"),
            prefix: format!("thalweg-{:016x}-", metadata.uuid().as_u64_pair().1),
        }
    }

    pub(crate) fn data_file(&self) -> String {
        self.unique(&self.data_directory, ".parquet")
    }

    pub(crate) fn manifest(&self) -> String {
        self.unique(&self.metadata_directory, "-manifest.avro")
    }

    pub(crate) fn manifest_list(&self) -> String {
        self.unique(&self.metadata_directory, "-snapshot.avro")
    }

    fn unique(&self, directory: &str, suffix: &str) -> String {
        format!(
            "{directory}/{}{}{suffix}",
            self.prefix,
            Uuid::now_v7().simple()
        )
    }
}
