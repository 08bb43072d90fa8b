//! The `filesystem` connector, for local files and S3.

mod commit;
mod connector;
mod hidden;
mod listing;
mod partition;
mod parts;
mod records;
mod s3;
mod sink;
mod source;
mod staged;

use std::path::PathBuf;
use std::time::Duration;

use fancy_regex::Regex;
use flow_connector_api::table::{
    CHECKPOINT_INTERVAL, TypedOptions, machine_zone, metadata_columns, physical_columns,
};
use flow_format::{CsvHeader, Format};
use flow_model::{Changelog, DataType};
use flow_plan::Table;
use flow_state::size::parse_bytes;
use tokio::runtime::Handle;

pub use connector::FilesystemConnector;

use commit::CommitPolicy;
use partition::Partitioning;
use records::Framing;
use s3::{S3Directory, S3Path};

pub(crate) const UPDATE_ADVICE: &str =
    "use 'filesystem' with the format 'debezium-json', or batch mode";

/// A metadata column of a `filesystem` table.
#[derive(Clone, Copy)]
pub(super) enum Metadata {
    Path,
    Name,
    Size,
    ModificationTime,
}

impl Metadata {
    pub(super) fn parse(key: &str) -> Result<Self, String> {
        match key {
            "file.path" => Ok(Self::Path),
            "file.name" => Ok(Self::Name),
            "file.size" => Ok(Self::Size),
            "file.modification-time" => Ok(Self::ModificationTime),
            _ => Err(format!(
                "metadata key '{key}' is not supported; use one of: file.path, file.name, file.size, file.modification-time"
            )),
        }
    }

    pub(super) fn data_type(self, write: bool) -> Result<DataType, String> {
        match self {
            _ if write => {
                Err("file metadata cannot be written; declare the column VIRTUAL".to_owned())
            }
            Self::Path | Self::Name => Ok(DataType::String),
            Self::Size => Ok(DataType::BigInt),
            Self::ModificationTime => Ok(DataType::TimestampLtz(3)),
        }
    }
}

/// The options of a table, for reading and for writing.
pub(super) struct FileTable {
    path: PathBuf,
    s3: Option<S3Path>,
    format: Format,
    framing: Framing,
    header: CsvHeader,
    continues_after_gap: bool,
    /// The columns that are stored inside the files.
    columns: Vec<usize>,
    partitioning: Partitioning,
    commit: Option<CommitPolicy>,
    metadata: Vec<(usize, Metadata)>,
    width: usize,
    monitor_interval: Option<Duration>,
    path_pattern: Option<Regex>,
    file_bytes_max: u64,
    rollover_interval: Duration,
    inactivity_interval: Duration,
}

impl FileTable {
    pub(super) fn parse(table: &Table) -> Result<Self, String> {
        let options = &table.options;
        options.accept(&[
            // An option of the connector that Flink 2 has removed. It has no effect there either.
            "csv.ignore-first-line",
            "source.report-statistics",
            "sink.shuffle-by-partition.enable",
            "sink.rolling-policy.check-interval",
            "auto-compaction",
            "compaction.file-size",
        ]);
        let columns: Vec<usize> = physical_columns(table)
            .filter(|column| !table.partition_keys.contains(column))
            .collect();
        let name = options.required("format")?;
        if name == "protobuf" {
            return Err(
                "format 'protobuf' does not mark the end of a record, so files cannot have it"
                    .to_owned(),
            );
        }
        let fields = columns
            .iter()
            .map(|column| table.columns[*column].field())
            .collect();
        let format = match name {
            "parquet" => Format::of_parquet_files(options, fields, machine_zone(options)),
            _ => Format::new(name, "", options, fields),
        }?
        .with_primary_key(
            table
                .primary_key
                .iter()
                .map(|at| table.columns[*at].name.clone()),
        )
        .for_files();
        let header = match format
            .csv()
            .map(|_| options.choice("csv.header", &["auto", "true", "false"]))
            .transpose()?
        {
            Some("auto") => CsvHeader::Detect,
            Some("true") => CsvHeader::Present,
            _ => CsvHeader::Absent,
        };
        let rolling =
            |key| Ok::<_, String>(options.duration(key)?.unwrap_or(Duration::from_mins(30)));
        let mut rollover_interval = rolling("sink.rolling-policy.rollover-interval")?;
        // Flink closes a Parquet file at each checkpoint.
        if name == "parquet"
            && let Some(interval) = options.duration(CHECKPOINT_INTERVAL)?
            && !interval.is_zero()
        {
            rollover_interval = rollover_interval.min(interval);
        }

        let s3 = S3Path::parse(options)?;
        Ok(Self {
            path: match &s3 {
                Some(s3) => s3.path(),
                None => local_path(options.required("path")?)?,
            },
            s3,
            framing: Framing::new(name, &format, options),
            header,
            continues_after_gap: options.choice("source.on-gap", &["stop", "continue"])?
                == "continue",
            format,
            columns,
            partitioning: Partitioning::parse(table)?,
            commit: CommitPolicy::parse(options)?.filter(|_| !table.partition_keys.is_empty()),
            metadata: metadata_columns(table, Metadata::parse)?,
            width: table.columns.len(),
            monitor_interval: options.duration("source.monitor-interval")?,
            path_pattern: options.parsed("source.path.regex-pattern", |text| {
                Regex::new(&format!("^(?:{text})$")).map_err(|cause| cause.to_string())
            })?,
            file_bytes_max: options
                .parsed("sink.rolling-policy.file-size", parse_bytes)?
                .unwrap_or(128 << 20) as u64,
            rollover_interval,
            inactivity_interval: rolling("sink.rolling-policy.inactivity-interval")?,
        })
    }

    /// Opens the table's directory in S3. Returns `None` for local files.
    fn open_s3(&self, runtime: &Handle) -> flow_state::Result<Option<S3Directory>> {
        self.s3.as_ref().map(|s3| s3.open(runtime)).transpose()
    }

    pub(super) fn misses_writes(&self, sink: &Self) -> bool {
        self.monitor_interval.is_none()
            && (sink.path.starts_with(&self.path) || self.path.starts_with(&sink.path))
    }

    pub(super) fn changelog(&self) -> Changelog {
        self.format.changelog()
    }
}

pub(crate) fn local_path(text: &str) -> Result<PathBuf, String> {
    let path = match text.split_once("://") {
        Some(("file", path)) => path,
        Some((scheme, _)) => {
            return Err(format!(
                "option 'path': only local files and s3:// are supported, not {scheme}://"
            ));
        }
        None => text.strip_prefix("file:").unwrap_or(text),
    };
    std::path::absolute(path).map_err(|cause| format!("option 'path': {cause}"))
}
