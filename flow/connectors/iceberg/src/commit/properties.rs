//! The table properties that a writer obeys.

use std::collections::HashMap;
use std::str::FromStr;

use parquet::basic::Compression;

pub(super) const MAINTENANCE: &str = "thalweg.maintenance.enabled";
const CODEC: &str = "write.parquet.compression-codec";

/// The parsed table properties that control writing and maintenance.
pub(crate) struct Properties {
    pub(crate) compression: Compression,
    pub(crate) file_bytes: usize,
    pub(crate) is_maintained: bool,
    /// Whether the files belong to this table alone.
    pub(crate) owns_files: bool,
    /// Snapshots are kept while they are younger than this,
    pub(crate) snapshot_age_ms: i64,
    /// or among so many of the newest.
    pub(crate) snapshots_min: usize,
}

impl Properties {
    /// The name of the limit on the length of the metadata log.
    pub(crate) const VERSIONS_MAX: &str = "write.metadata.previous-versions-max";
    /// History is limited by count, since each commit rewrites the list of all snapshots.
    pub(crate) const OF_NEW_TABLES: [(&str, &str); 6] = [
        (MAINTENANCE, "true"),
        (CODEC, "zstd"),
        ("history.expire.min-snapshots-to-keep", "200"),
        ("history.expire.max-snapshot-age-ms", "600000"),
        ("write.metadata.delete-after-commit.enabled", "true"),
        (Self::VERSIONS_MAX, "20"),
    ];
    /// A new table gets these if its catalog maintains it.
    pub(crate) const OF_MANAGED_TABLES: [(&str, &str); 2] =
        [(MAINTENANCE, "false"), (CODEC, "zstd")];
    /// Iceberg's default for the age of snapshots.
    pub(crate) const FIVE_DAYS_MS: i64 = 5 * 86_400_000;

    /// Returns the writer's own limits on history among a table's properties. They turn off the
    /// snapshot management of S3 Tables.
    pub(crate) fn own_history_limits(all: &HashMap<String, String>) -> Vec<String> {
        let own = Self::OF_NEW_TABLES.iter().filter(|(key, value)| {
            key.starts_with("history.") && all.get(*key).is_some_and(|it| it == value)
        });
        own.map(|it| it.0.to_owned()).collect()
    }

    pub(crate) fn read(all: &HashMap<String, String>) -> Result<Self, String> {
        let compression = match &*parse(all, CODEC, "zstd".to_owned())? {
            "zstd" => Compression::ZSTD(Default::default()),
            "gzip" => Compression::GZIP(Default::default()),
            "snappy" => Compression::SNAPPY,
            "lz4" | "lz4_raw" => Compression::LZ4_RAW,
            "uncompressed" | "none" => Compression::UNCOMPRESSED,
            other => {
                return Err(format!(
                    "the table property '{CODEC}' is '{other}'; use zstd, gzip, snappy, lz4 or uncompressed"
                ));
            }
        };
        Ok(Self {
            compression,
            file_bytes: parse(all, "write.target-file-size-bytes", 128 << 20)?,
            is_maintained: parse(all, MAINTENANCE, false)?,
            owns_files: parse(all, "gc.enabled", true)?,
            snapshot_age_ms: parse(
                all,
                "history.expire.max-snapshot-age-ms",
                Self::FIVE_DAYS_MS,
            )?,
            snapshots_min: parse(all, "history.expire.min-snapshots-to-keep", 1)?,
        })
    }
}

fn parse<T: FromStr>(all: &HashMap<String, String>, key: &str, default: T) -> Result<T, String> {
    all.get(key).map_or(Ok(default), |text| {
        let parsed = text.trim().to_lowercase().parse();
        parsed.map_err(|_| format!("the table property '{key}' cannot be '{text}'"))
    })
}
