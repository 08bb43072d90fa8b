//! One partition: which of Kafka's files are needed, and how they become a log.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use thalweg_log::adopted::{AdoptError, Adoption, ForeignSegment};
use thalweg_log::disk::RealDisk;
use thalweg_log::epochs::LeaderEpochs;
use thalweg_log::partition::LogState;
use thalweg_log::producers::ProducerStates;
use thalweg_model::{LeaderEpoch, Offset, Timestamp, Uuid};

use super::copy::copy;
use super::source::Folder;

/// A segment of Kafka's.
#[derive(Clone, Debug)]
struct File {
    base: Offset,
    bytes: u64,
    written: Timestamp,
}

/// The files of a partition that are needed.
#[derive(Debug)]
pub(super) struct Files {
    folder: Folder,
    segments: Vec<File>,
    /// Offsets of the snapshots of its producers.
    snapshots: Vec<Offset>,
}

/// Why a partition cannot be taken.
#[derive(Debug, thiserror::Error)]
pub(super) enum PartitionError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("{file}: {cause}")]
    Segment { file: String, cause: AdoptError },
    #[error("Kafka stopped while replacing {0}: start it again and shut it down cleanly")]
    Replacing(String),
}

impl PartitionError {
    /// Whether the fault is the data's: another topic may be taken.
    pub(super) fn is_of_data(&self) -> bool {
        match self {
            Self::Segment { cause, .. } => !matches!(cause, AdoptError::Io(_)),
            Self::Replacing(_) => true,
            Self::Io(_) => false,
        }
    }
}

/// What became of a partition.
#[derive(Debug)]
pub(super) struct Taken {
    pub(super) log: LogState,
    /// Bytes that a crash left behind the last whole batch, and what was wrong with them.
    pub(super) torn: Option<(u64, String)>,
}

impl Files {
    pub(super) fn list(folder: Folder) -> Result<Self, PartitionError> {
        let mut segments = Vec::new();
        let mut snapshots = Vec::new();
        for entry in fs::read_dir(&folder.path)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let Some((stem, end)) = name.split_once('.') else {
                continue;
            };
            if end.ends_with("swap") {
                return Err(PartitionError::Replacing(name));
            }
            let base = stem.parse().ok().and_then(Offset::from_wire);
            let Some(base) = base.filter(|_| stem.len() == 20) else {
                continue;
            };
            match end {
                "log" => {
                    let meta = entry.metadata()?;
                    let written = meta.modified()?.duration_since(UNIX_EPOCH);
                    let written = written.unwrap_or_default().as_millis();
                    segments.push(File {
                        base,
                        bytes: meta.len(),
                        written: Timestamp(i64::try_from(written).unwrap_or(i64::MAX)),
                    });
                }
                "snapshot" => snapshots.push(base),
                _ => {}
            }
        }
        segments.sort_by_key(|segment| segment.base);
        snapshots.sort_unstable();
        // Segments that end below the log's start hold deleted records only.
        let below = segments
            .iter()
            .skip(1)
            .take_while(|next| next.base <= folder.log_start)
            .count();
        segments.drain(..below);
        Ok(Self {
            folder,
            segments,
            snapshots,
        })
    }

    /// Bytes of the batches.
    pub(super) fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.bytes).sum()
    }

    /// The format of the first message of a segment that is older than batches, without reading the rest.
    pub(super) fn old_format(&self) -> io::Result<Option<u8>> {
        for segment in &self.segments {
            let format = thalweg_log::adopted::old_format(
                &RealDisk::default(),
                &self.log_path(segment.base),
            )?;
            if format.is_some() {
                return Ok(format);
            }
        }
        Ok(None)
    }

    /// Any of the files with batches.
    pub(super) fn any_file(&self) -> Option<PathBuf> {
        let filled = self.segments.iter().find(|segment| segment.bytes > 0);
        filled.map(|segment| self.log_path(segment.base))
    }

    fn log_path(&self, base: Offset) -> PathBuf {
        self.path(base, "log")
    }

    fn path(&self, base: Offset, end: &str) -> PathBuf {
        let name = format!("{:020}.{end}", base.value());
        self.folder.path.join(name)
    }

    /// The newest state of the producers that can be read; after a crash one from before what is unsure.
    fn producers(&self) -> Option<(Offset, ProducerStates)> {
        let last = self.segments.last().map_or(Offset::ZERO, |last| last.base);
        let is_sure = |at: &&Offset| self.folder.unsure_from.is_none() || **at <= last;
        let mut newest = self.snapshots.iter().rev().filter(is_sure);
        newest.find_map(|&at| {
            let bytes = fs::read(self.path(at, "snapshot")).ok()?;
            Some((at, ProducerStates::from_snapshot(&bytes).ok()?))
        })
    }

    /// Copies the partition into `dir` and makes a log of it, whose next leader comes after `epoch`.
    pub(super) fn take(
        &self,
        (dir, topic): (&Path, Uuid),
        epoch: LeaderEpoch,
        pace: &mut dyn FnMut(u64),
    ) -> Result<Taken, PartitionError> {
        let noted = fs::read_to_string(self.folder.path.join("leader-epoch-checkpoint")).ok();
        let noted = noted.and_then(|text| LeaderEpochs::from_text(&text));
        let place = (dir.to_path_buf(), topic);
        let mut adoption = Adoption::begin(RealDisk::default(), place, noted, self.producers())?;
        let mut torn = None;
        for segment in &self.segments {
            let from = self.log_path(segment.base);
            copy(&from, &adoption.log_path(segment.base))?;
            let aborted = Some(self.path(segment.base, "txnindex")).filter(|path| path.exists());
            let foreign = ForeignSegment {
                base: segment.base,
                written: segment.written,
                aborted,
            };
            let taken = adoption.take(&foreign, self.folder.unsure_from, pace);
            torn = taken.map_err(|cause| PartitionError::Segment {
                file: from.display().to_string(),
                cause,
            })?;
            if torn.is_some() {
                break; // As Kafka does: what is behind was written later.
            }
        }
        let log = adoption.finish(self.folder.log_start, epoch)?;
        Ok(Taken { log, torn })
    }
}
