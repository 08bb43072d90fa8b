//! Reads a file, or the files under a directory in the order of their names.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Instant;

use flate2::Crc;
use flow_connector_api::table::{Availability, Context, Intake, Source, spread};
use flow_format::{CsvFile, Decoder, Outcome};
use flow_model::{Need, Value};
use flow_state::epoch::Epoch;
use flow_state::{Checkpoints, Error, Result, allowed_paths, clock};
use serde::{Deserialize, Serialize};

use super::listing::{Listed, local_files};
use super::records::Records;
use super::s3::S3Directory;
use super::{FileTable, Metadata};

/// A chunk ends early once its records have this size.
const CHUNK_BYTES: usize = 1 << 20;
/// The number of warnings after which only every thousandth is logged.
const WARNINGS_MAX: u64 = 100;

/// The checkpoint of a file.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Position {
    file_bytes: u64,
    records: u64,
    /// See [`Records::checksum`].
    #[serde(default)]
    checksum: Option<u32>,
    is_complete: bool,
}

/// The file that is being read, with the position in it.
struct OpenFile {
    path: PathBuf,
    name: String,
    records: Records,
    csv: Option<CsvFile>,
    checksum: Crc,
    /// Whether the log knows of a skipped record, and of a value that was replaced by NULL.
    has_warned: [bool; 2],
    position: Position,
    /// Partition and metadata columns.
    constants: Vec<(usize, Value)>,
}

/// The source of a `filesystem` table.
pub(crate) struct FileSource {
    table: FileTable,
    s3: Option<S3Directory>,
    decoder: Decoder,
    need: Need,
    chunk_rows: usize,
    checkpoints: Checkpoints,
    /// The files that were listed, each with its size once it has been read.
    known: BTreeMap<PathBuf, Option<u64>>,
    queue: VecDeque<Listed>,
    listed: Instant,
    current: Option<OpenFile>,
    /// Files that were read since the last checkpoint.
    advanced: Vec<(String, Position)>,
    skipped: u64,
    warnings: u64,
}

impl FileSource {
    pub(crate) fn open(
        planned: &flow_plan::Source,
        context: &Context,
        checkpoints: Checkpoints,
    ) -> Result<Self> {
        let table = FileTable::parse(&planned.table)?;
        let needs = Vec::from_iter(
            table
                .columns
                .iter()
                .map(|column| planned.needs[*column].clone()),
        );
        let decoder = table.format.decoder(needs.clone());
        let mut source = Self {
            s3: table.open_s3(&context.runtime)?,
            need: Need::Fields(needs),
            table,
            decoder,
            chunk_rows: context.chunk_rows(),
            checkpoints,
            known: BTreeMap::new(),
            queue: VecDeque::new(),
            listed: clock::now(),
            current: None,
            advanced: Vec::new(),
            skipped: 0,
            warnings: 0,
        };
        source.list()?;
        source.check_unfinished()?;
        Ok(source)
    }

    /// Finds the files that were removed when only a part of them had been read.
    fn check_unfinished(&mut self) -> Result<()> {
        let listed = BTreeSet::from_iter(self.known.keys().map(|path| self.name_of(path)));
        for (name, mut position) in self.checkpoints.all::<Position>()? {
            if !position.is_complete && !listed.contains(&name) {
                let path = self.table.path.join(name.trim_start_matches('/'));
                self.gap(
                    &path,
                    "it was removed when the job had read only a part of it",
                )?;
                position.is_complete = true;
                self.advanced.push((name, position));
            }
        }
        Ok(())
    }

    fn gap(&self, path: &Path, cause: &str) -> Result<()> {
        if !self.table.continues_after_gap {
            let advice = "--reset starts over, and 'source.on-gap' = 'continue' accepts the loss";
            return Err(Error::file("resume", path)(format!("{cause}; {advice}")));
        }
        tracing::warn!("{}: {cause}", path.display());
        Ok(())
    }

    /// The name of a file's checkpoint.
    fn name_of(&self, path: &Path) -> String {
        format!(
            "/{}",
            path.strip_prefix(&self.table.path)
                .unwrap_or(path)
                .display()
        )
    }

    /// Queues new files.
    fn list(&mut self) -> Result<()> {
        let files = match self.s3.as_ref().map(S3Directory::list).transpose()? {
            None => local_files(&self.table.path)?,
            Some(None) if self.is_bounded() => {
                return Err(Error::file("read", &self.table.path)(
                    "there is no such object or directory",
                ));
            }
            // A directory of S3 comes and goes with its objects.
            Some(objects) => objects.unwrap_or_default(),
        };
        for file in files {
            let mut patterns = self.table.path_pattern.iter();
            if !patterns.all(|pattern| pattern.is_match(&file.plain_path()).unwrap_or(false)) {
                continue;
            }

            let Some(read_bytes) = self.known.get_mut(&file.path) else {
                self.known.insert(file.path.clone(), None);
                self.queue.push_back(file);
                continue;
            };
            let has_changed =
                |bytes: &mut u64| file.attributes().is_ok_and(|it| it.bytes != *bytes);
            if read_bytes.take_if(has_changed).is_some() {
                warn_of_change(&file.path);
            }
        }
        self.listed = clock::now();
        Ok(())
    }

    /// Opens a file at its checkpoint, unless it is complete.
    fn open_file(&mut self, listed: &Listed) -> Result<Option<OpenFile>> {
        let (path, attributes) = (&listed.path, listed.attributes()?);
        let name = self.name_of(path);
        let mut position = self.checkpoints.get(&name)?.unwrap_or(Position {
            file_bytes: attributes.bytes,
            records: 0,
            checksum: None,
            is_complete: false,
        });
        if position.is_complete {
            if position.file_bytes == attributes.bytes {
                self.known.insert(path.to_owned(), Some(attributes.bytes));
            } else {
                warn_of_change(path);
            }
            return Ok(None);
        }
        let has_shrunk = attributes.bytes < position.file_bytes;
        position.file_bytes = attributes.bytes;
        let file = match &self.s3 {
            Some(s3) => s3.download(path)?,
            None => allowed_paths::check(path)
                .and_then(|()| File::open(path))
                .map_err(Error::file("read", path))?,
        };
        let mut records = Records::open(file, path, &self.table.framing, &self.need)
            .map_err(Error::file("read", path))?;
        let complete = Position {
            is_complete: true,
            ..position
        };
        if let Some(kind) = records.binary_kind() {
            let cause = format!("it is {kind}, not text");
            if !self.decoder.skips_bad_records() {
                return Err(Error::file("read", path)(cause));
            }
            warn(
                &mut self.warnings,
                format_args!("skipped {}: {cause}", path.display()),
            );
            self.skipped += 1;
            self.advanced.push((name, complete));
            return Ok(None);
        }

        let mut csv = (self.table.format.csv()).map(|csv| CsvFile::new(csv, self.table.header));
        let (mut record, mut checksum) = (Vec::new(), Crc::new());
        let mut replayed = 0;
        while replayed < position.records {
            let next = records
                .next(&mut record)
                .map_err(Error::file("read", path))?;
            if next.is_none() || has_shrunk {
                self.gap(
                    path,
                    "it has become shorter since the job read a part of it",
                )?;
                self.advanced.push((name, complete));
                return Ok(None);
            }
            // Releases without the checksum did not count the empty lines of a single column.
            let was_left_out = csv.is_some() && position.checksum.is_none() && record.is_empty();
            position.records += u64::from(was_left_out);
            replayed += 1;
            checksum.update(&record);
            if let Some(csv) = &mut csv {
                csv.skip(&record);
            }
        }

        if position.checksum.is_some() && position.checksum != records.checksum(&checksum) {
            self.gap(path, "it has been replaced since the job read a part of it")?;
            self.advanced.push((name, complete));
            return Ok(None);
        }

        let mut constants = self
            .table
            .partitioning
            .values(path)
            .map_err(Error::file("read", path))?;
        for &(column, metadata) in &self.table.metadata {
            let value = match metadata {
                Metadata::Path => Value::string(listed.plain_path()),
                Metadata::Name => {
                    Value::string(path.file_name().unwrap_or_default().to_string_lossy())
                }
                Metadata::Size => Value::Int(attributes.bytes as i64),
                Metadata::ModificationTime => attributes.modified_ms.map(Value::millis).into(),
            };
            constants.push((column, value));
        }
        Ok(Some(OpenFile {
            path: path.to_owned(),
            name,
            records,
            csv,
            checksum,
            has_warned: [false; 2],
            position,
            constants,
        }))
    }
}

fn warn_of_change(path: &Path) {
    tracing::warn!(
        "{} has changed since the job read it, and is not read again; --reset starts over",
        path.display()
    );
}

/// Logs the first fault of its kind in a file.
fn warn(count: &mut u64, message: std::fmt::Arguments<'_>) {
    *count += 1;
    if *count <= WARNINGS_MAX || count.is_multiple_of(1000) {
        tracing::warn!("{message}");
    }
}

impl Source for FileSource {
    fn refresh(&mut self) -> Result<usize> {
        if self.queue.is_empty()
            && self
                .table
                .monitor_interval
                .is_some_and(|interval| self.listed.elapsed() >= interval)
        {
            self.list()?;
        }
        Ok(1)
    }

    fn partition_name(&self, _: usize) -> &str {
        "files"
    }

    fn availability(&self, _: usize) -> Availability {
        if self.current.is_some() || !self.queue.is_empty() {
            Availability::Ready
        } else if self.is_bounded() {
            Availability::Finished
        } else {
            Availability::CaughtUp
        }
    }

    fn read(&mut self, _: usize, intake: &mut dyn Intake) -> Result<()> {
        if self.current.is_none()
            && let Some(listed) = self.queue.pop_front()
        {
            self.current = self.open_file(&listed)?;
        }
        let Some(file) = &mut self.current else {
            return Ok(());
        };
        let origin = |number| {
            format!(
                "{} {} {number}",
                file.path.display(),
                self.table.framing.unit()
            )
        };
        let (mut rows, mut numbers, mut record, mut bytes) =
            (Vec::new(), Vec::new(), Vec::new(), 0);
        while rows.len() < self.chunk_rows && bytes < CHUNK_BYTES {
            let Some(number) = file
                .records
                .next(&mut record)
                .map_err(Error::file("read", &file.path))?
            else {
                file.position.is_complete = true;
                break;
            };
            let outcome = match &mut file.csv {
                Some(csv) => csv.decode(&record, &mut rows),
                None => self.decoder.read(&record, &mut rows),
            };
            let fault = match outcome.map_err(|cause| format!("{}: {cause}", origin(number)))? {
                Outcome::Read => None,
                Outcome::Skipped(cause) => {
                    self.skipped += 1;
                    Some((&mut file.has_warned[0], "skipped", cause))
                }
                Outcome::Incomplete(cause) => {
                    Some((&mut file.has_warned[1], "read NULL in", cause))
                }
            };
            if let Some((has_warned, action, cause)) = fault
                && !std::mem::replace(has_warned, true)
            {
                warn(
                    &mut self.warnings,
                    format_args!("{action} {}: {cause}", origin(number)),
                );
            }
            numbers.resize(rows.len(), number);
            file.position.records += 1;
            file.checksum.update(&record);
            bytes += record.len();
        }
        for row in &mut rows {
            spread(row, &self.table.columns, self.table.width);
            for (column, value) in &file.constants {
                row.values[*column] = value.clone();
            }
        }
        intake
            .push(rows)
            .map_err(|error| error.locate(|row| origin(numbers[row])))?;

        file.position.checksum = file.records.checksum(&file.checksum);
        self.advanced.pop_if(|(name, _)| *name == file.name);
        self.advanced.push((file.name.clone(), file.position));
        if let Some(file) = self.current.take_if(|file| file.position.is_complete) {
            self.known.insert(file.path, Some(file.position.file_bytes));
        }
        Ok(())
    }

    fn checkpoint(&mut self, epoch: &mut Epoch) -> Result<()> {
        for (name, position) in self.advanced.drain(..) {
            epoch.checkpoint(self.checkpoints.key(&name), &position);
        }
        Ok(())
    }

    fn skipped(&self) -> u64 {
        self.skipped
    }

    fn is_bounded(&self) -> bool {
        self.table.monitor_interval.is_none()
    }
}
