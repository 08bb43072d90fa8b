//! Opens the manifest and commits changes to it.

use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::change::Record;
use super::state::Records;
use super::write::{self, ManifestWrite, ManifestWritten, RecoverySync, Target, WriteFailure};
use super::{ManifestChange, ManifestError, ManifestState, frame};
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::journal::BlockSequence;
use crate::limits::{MANIFEST_BYTES_MIN, MANIFEST_SLACK};

/// The manifest of one shard: a file of commits, written anew when it has grown.
#[derive(Debug)]
pub struct Manifest<D: Disk> {
    disk: D,
    dir: PathBuf,
    file: D::File,
    /// Where the next commit goes.
    end: u64,
    /// Number of the last commit.
    sequence: u64,
    records: Records,
    phase: Phase,
    /// Set while the recovered contents may be only in the page cache.
    unsynced: Option<Unsynced>,
    /// Size below which the file is only appended to.
    bytes_min: u64,
}

/// A manifest left by a crashed process.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unsynced {
    /// File size. An incomplete commit may follow the last complete one.
    file_bytes: u64,
    /// The checkpoint of the second-to-last commit, which is known to be synced.
    checkpoint: BlockSequence,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Idle,
    Writing,
    /// A sync failed: what is durable is unknown, and nothing may be built on it.
    Failed,
}

/// A manifest file as it was read.
pub(super) struct Loaded {
    records: Records,
    pub(super) state: ManifestState,
    pub(super) sequence: u64,
    /// Where the last whole commit ends.
    end: u64,
    /// The checkpoint of the second-to-last commit.
    previous_checkpoint: BlockSequence,
}

impl<D: Disk> Manifest<D> {
    /// Opens the manifest in `dir`, creating both if needed. The directory's parent must be
    /// durable.
    ///
    /// An interrupted commit is either dropped or kept in full. After a crash the manifest is only
    /// read: data left in the page cache becomes durable with the next commit or with
    /// [`Self::settle`].
    ///
    /// # Errors
    /// See [`ManifestError`].
    pub fn open(disk: &D, dir: &Path) -> Result<(Self, ManifestState), ManifestError> {
        let io_error = |source| ManifestError::Io {
            path: dir.to_path_buf(),
            source,
        };
        disk.create_dir_all(dir).map_err(io_error)?;
        let path = write::path(dir);
        match disk.open(&path, OpenMode::Write) {
            Ok(file) => Self::reopen(disk, dir, file),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                if let Some(parent) = dir.parent() {
                    disk.sync_dir(parent).map_err(io_error)?;
                }
                let manifest = Self::create(disk, dir).map_err(io_error)?;
                Ok((manifest, ManifestState::default()))
            }
            Err(error) => Err(io_error(error)),
        }
    }

    fn create(disk: &D, dir: &Path) -> io::Result<Self> {
        let records = Records::default();
        let write: ManifestWrite<D> = ManifestWrite {
            target: Target::Rewrite {
                disk: disk.clone(),
                dir: dir.to_path_buf(),
            },
            frame: frame::encode(1, &records.encode()),
            records: Vec::new(),
        };

        let written = write.perform().result.map_err(WriteFailure::into_error)?;
        Ok(Self {
            disk: disk.clone(),
            dir: dir.to_path_buf(),
            file: written.file,
            end: written.end,
            sequence: 1,
            records,
            phase: Phase::Idle,
            unsynced: None,
            bytes_min: MANIFEST_BYTES_MIN,
        })
    }

    fn reopen(disk: &D, dir: &Path, file: D::File) -> Result<(Self, ManifestState), ManifestError> {
        let path = write::path(dir);
        let io_error = |source| ManifestError::Io {
            path: path.clone(),
            source,
        };

        let bytes = read(&file).map_err(io_error)?;
        let loaded = load(&bytes, &path)?;
        let mut manifest = Self {
            disk: disk.clone(),
            dir: dir.to_path_buf(),
            file,
            end: loaded.end,
            sequence: loaded.sequence,
            records: loaded.records,
            phase: Phase::Idle,
            unsynced: Some(Unsynced {
                file_bytes: file_position(bytes.len()),
                checkpoint: loaded.previous_checkpoint,
            }),
            bytes_min: MANIFEST_BYTES_MIN,
        };

        if manifest.records.clean_shutdown {
            // Clear the clean-shutdown flag, so that a later crash is detected.
            let write = manifest.start(vec![Record::Opened]);
            manifest.committed(write.perform()).map_err(io_error)?;
        }
        Ok((manifest, loaded.state))
    }

    /// Syncs the recovered contents, unless a commit already has.
    ///
    /// # Errors
    /// An I/O error. The recovered contents must not be relied on then.
    pub fn settle(&mut self) -> io::Result<()> {
        if let Some(recovery_sync) = self.recovery_sync() {
            recovery_sync.perform(&self.file)?;
            self.unsynced = None;
        }
        Ok(())
    }

    fn recovery_sync(&self) -> Option<RecoverySync<D>> {
        self.unsynced.map(|unsynced| RecoverySync {
            disk: self.disk.clone(),
            dir: self.dir.clone(),
            truncate_to: (unsynced.file_bytes > self.end).then_some(self.end),
        })
    }

    /// The last journal block covered by a commit that is known to be durable.
    #[must_use]
    pub fn settled_checkpoint(&self) -> BlockSequence {
        match self.unsynced {
            Some(unsynced) => unsynced.checkpoint,
            None => self.records.checkpoint,
        }
    }

    /// Changes the size below which the file is only appended to.
    pub fn set_bytes_min(&mut self, bytes: u64) {
        self.bytes_min = bytes;
    }

    /// Makes changes durable, all or none; blocks until they are.
    ///
    /// # Errors
    /// As [`Self::committed`].
    ///
    /// # Panics
    /// As [`Self::prepare`].
    pub fn commit(&mut self, changes: &[ManifestChange]) -> io::Result<()> {
        let write = self.prepare(changes, self.has_cache_mark());
        self.committed(write.perform())
    }

    /// Prepares a commit for an I/O thread. It also sets or removes the mark which says that the
    /// write cache may have the only copy of acknowledged entries.
    ///
    /// # Panics
    /// If another one is not [committed](Self::committed) yet, or the manifest has failed.
    pub fn prepare(&mut self, changes: &[ManifestChange], is_marked: bool) -> ManifestWrite<D> {
        let mark = (is_marked != self.has_cache_mark()).then_some(Record::CacheInUse(is_marked));
        let records = mark.into_iter().chain(changes.iter().map(Record::from));
        self.start(records.collect())
    }

    /// Whether the last commit has left that mark. After a crash, only the next commit makes sure
    /// that it is durable.
    #[must_use]
    pub fn has_cache_mark(&self) -> bool {
        self.records.is_cache_in_use
    }

    fn start(&mut self, records: Vec<Record>) -> ManifestWrite<D> {
        assert_eq!(self.phase, Phase::Idle, "only one commit is in flight");
        self.phase = Phase::Writing;

        let sequence = self.sequence + 1;
        let mut body = Vec::new();
        for record in &records {
            record.encode(&mut body);
        }
        // Every commit is stored twice.
        let content = u64::try_from(2 * self.records.bytes()).expect("a length fits 64 bits");
        if self.end > self.bytes_min.max(MANIFEST_SLACK * content) {
            let mut all = self.records.clone();
            for record in &records {
                all.apply(record.clone());
            }
            return ManifestWrite {
                target: Target::Rewrite {
                    disk: self.disk.clone(),
                    dir: self.dir.clone(),
                },
                frame: frame::encode(sequence, &all.encode()),
                records,
            };
        }

        ManifestWrite {
            target: Target::Append {
                file: self.file.clone(),
                position: self.end,
                recovery_sync: self.recovery_sync(),
            },
            frame: frame::encode(sequence, &body),
            records,
        }
    }

    /// Handles the result of a write.
    ///
    /// # Errors
    /// The write's error. If durable data was untouched, as on a full disk, another commit may
    /// follow. Otherwise [`Self::has_failed`] is true and the directory must not be used again.
    pub fn committed(&mut self, written: ManifestWritten<D>) -> io::Result<()> {
        match written.result {
            Ok(done) => {
                self.file = done.file;
                self.end = done.end;
                self.unsynced = None;
                self.sequence += 1;
                for record in written.records {
                    self.records.apply(record);
                }
                self.phase = Phase::Idle;
                Ok(())
            }
            Err(failure) => {
                self.phase = match failure {
                    WriteFailure::Untouched(_) => Phase::Idle,
                    WriteFailure::Unknown(_) => Phase::Failed,
                };
                Err(failure.into_error())
            }
        }
    }

    /// Whether a commit failed unrecoverably.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.phase == Phase::Failed
    }

    /// Whether a prepared commit is not committed yet.
    #[must_use]
    pub fn is_writing(&self) -> bool {
        self.phase == Phase::Writing
    }
}

pub(super) fn read<F: DiskFile>(file: &F) -> io::Result<Bytes> {
    let len = usize::try_from(file.len()?).map_err(io::Error::other)?;
    let mut bytes = vec![0; len];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes.into())
}

/// Reads all commits of the manifest at `path`.
pub(super) fn load(file: &Bytes, path: &Path) -> Result<Loaded, ManifestError> {
    let corrupt = |at| ManifestError::Corrupt {
        file: path.to_path_buf(),
        position: file_position(at),
    };
    let unsupported = || ManifestError::Unsupported {
        file: path.to_path_buf(),
    };

    let mut records = Records::default();
    let mut last = None;
    let mut at = 0;
    let mut previous_checkpoint = BlockSequence::START;
    while at < file.len() {
        // The next commit's sequence must not overflow.
        let frame = frame::find(&file[at..], last).filter(|frame| frame.sequence < u64::MAX);
        let Some(frame) = frame else {
            let last = last.ok_or_else(|| corrupt(at))?;
            if frame::has_later_frame(&file[at..], last) {
                return Err(corrupt(at));
            }
            break;
        };
        previous_checkpoint = records.checkpoint;
        for record in Record::decode_all(frame.body, file).ok_or_else(unsupported)? {
            records.apply(record);
        }
        last = Some(frame.sequence);
        at += frame.total_bytes;
    }
    // A new file is renamed into place only after its first commit, so it cannot be empty.
    let sequence = last.ok_or_else(|| corrupt(0))?;
    // A slice would keep the whole file in memory, which is up to eight times as large.
    for group in records.groups.values_mut() {
        *group = Bytes::copy_from_slice(group);
    }
    let state = records.state().ok_or_else(unsupported)?;
    Ok(Loaded {
        records,
        state,
        sequence,
        end: file_position(at),
        previous_checkpoint,
    })
}

fn file_position(at: usize) -> u64 {
    u64::try_from(at).expect("a length fits 64 bits")
}
