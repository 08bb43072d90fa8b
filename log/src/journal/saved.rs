//! Journal entries of a damaged replica, copied to a file of their own so that the journal can be
//! released.
//!
//! The file is `journal.saved/GROUP`. Its entries continue one state of the group in the manifest,
//! and are void once that has changed.
//!
//! ```text
//! header (20): magic u64 | version u32 | table bytes u32 | table CRC-32C u32
//! table:       state bytes u32 | the manifest's record of the group | for each entry: block u64, row as in a block
//! payloads
//! ```

use std::io;
use std::path::{Path, PathBuf};

use super::format::{ROW_BYTES, Row};
use super::replay::Source;
use super::{BlockSequence, Payloads, ReplayedEntry};
use crate::GroupId;
use crate::checksum::crc32c;
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::fields::{Fields, PutFields};
use crate::manifest::GroupManifest;

const MAGIC: u64 = u64::from_le_bytes(*b"thalwegS");
const VERSION: u32 = 1;
const HEADER_BYTES: u32 = 20;

pub(super) fn path(journal: &Path, group: GroupId) -> PathBuf {
    folder(journal).join(group.0.to_string())
}

fn folder(journal: &Path) -> PathBuf {
    journal.with_extension("saved")
}

/// The saved entries beside one journal.
#[derive(Debug)]
pub struct Saved<D: Disk> {
    disk: D,
    journal: PathBuf,
}

impl<D: Disk> Saved<D> {
    /// For the journal in this directory.
    pub fn new(disk: D, journal: PathBuf) -> Self {
        Self { disk, journal }
    }

    /// The groups that have a file.
    ///
    /// # Errors
    /// The disk failed.
    pub fn groups(&self) -> io::Result<Vec<GroupId>> {
        let names = match self.disk.list(&folder(&self.journal)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            names => names?,
        };
        let ids = names.iter().filter_map(|name| name.to_str()?.parse().ok());
        Ok(ids.map(GroupId).collect())
    }

    /// Reads a group's entries; `None` if they were saved for a different manifest state.
    /// [`Payloads`] reads their payloads.
    ///
    /// # Errors
    /// `InvalidData` or `UnexpectedEof` if the file is corrupt, or an I/O error.
    pub fn read(
        &self,
        group: GroupId,
        state: &GroupManifest,
    ) -> io::Result<Option<Vec<ReplayedEntry>>> {
        let path = path(&self.journal, group);
        let corrupt = || {
            let message = format!("{} is damaged or of a later version", path.display());
            io::Error::new(io::ErrorKind::InvalidData, message)
        };

        let file = self.disk.open(&path, OpenMode::Read)?;
        let table = read_table(&file)?.ok_or_else(corrupt)?;
        let mut fields = Fields(&table);
        let length = fields.u32().ok_or_else(corrupt)?;
        if fields.take(size(length)) != Some(&state.encode()) {
            return Ok(None);
        }

        let mut position =
            u64::from(HEADER_BYTES) + u64::try_from(table.len()).map_err(io::Error::other)?;
        let entries = fields.0.chunks(8 + ROW_BYTES).map(|bytes| {
            let mut fields = Fields(bytes);
            let sequence = BlockSequence(fields.u64()?);
            let row = Row::decode(fields)?;
            let entry = ReplayedEntry::at(sequence, &row, Source::Saved(group), position);
            position += u64::from(row.inline_bytes());
            Some(entry)
        });
        entries.collect::<Option<_>>().ok_or_else(corrupt).map(Some)
    }

    /// A reader for the payloads of saved entries, and of those that the journal still holds.
    pub fn payloads(&self) -> Payloads<'_, D> {
        Payloads::new(&self.disk, &self.journal)
    }

    /// Makes these the group's saved entries, durably.
    ///
    /// # Errors
    /// A payload is unreadable, or the disk failed. The former file is then unchanged.
    pub fn write(
        &self,
        group: GroupId,
        state: &GroupManifest,
        entries: &[&ReplayedEntry],
    ) -> io::Result<()> {
        let (path, folder) = (path(&self.journal, group), folder(&self.journal));
        self.disk.create_dir_all(&folder)?;
        let temp = path.with_extension("tmp");
        if let Err(error) = self.write_file(&temp, &encode_head(state, entries)?, entries) {
            // The partial file may be what fills the disk.
            let _absent = self.disk.remove_file(&temp);
            return Err(error);
        }
        self.disk.rename(&temp, &path)?;
        self.disk.sync_dir(&folder)?;
        folder
            .parent()
            .map_or(Ok(()), |data| self.disk.sync_dir(data))
    }

    fn write_file(&self, path: &Path, head: &[u8], entries: &[&ReplayedEntry]) -> io::Result<()> {
        let file = self.disk.open(path, OpenMode::Create)?;
        file.write_all_at(head, 0)?;
        let mut position = u64::try_from(head.len()).expect("a length fits");
        let mut payloads = Payloads::new(&self.disk, &self.journal);
        for location in entries.iter().filter_map(|entry| entry.location) {
            file.write_all_at(&payloads.read(&location)?, position)?;
            position += u64::from(location.bytes);
        }
        file.set_len(position)?;
        file.sync_data()
    }

    /// Deletes a group's file.
    ///
    /// # Errors
    /// The disk failed.
    pub fn remove(&self, group: GroupId) -> io::Result<()> {
        self.disk.remove_file(&path(&self.journal, group))
    }
}

fn size(bytes: u32) -> usize {
    usize::try_from(bytes).expect("at least 32 bits")
}

/// The header and the table.
fn encode_head(state: &GroupManifest, entries: &[&ReplayedEntry]) -> io::Result<Vec<u8>> {
    let length = |bytes: &[u8]| u32::try_from(bytes.len()).map_err(io::Error::other);
    let (state, mut table) = (state.encode(), Vec::new());
    table.put_u32(length(&state)?);
    table.extend(state);
    for entry in entries {
        table.put_u64(entry.sequence.0);
        entry.row().encode(&mut table);
    }
    let mut head = Vec::new();
    head.put_u64(MAGIC);
    head.put_u32(VERSION);
    head.put_u32(length(&table)?);
    head.put_u32(crc32c(&table));
    head.extend(table);
    Ok(head)
}

/// None if the header or the checksum is wrong.
fn read_table(file: &impl DiskFile) -> io::Result<Option<Vec<u8>>> {
    let mut header = vec![0; size(HEADER_BYTES)];
    file.read_exact_at(&mut header, 0)?;
    let mut fields = Fields(&header);
    let (Some(MAGIC), Some(VERSION), Some(length), Some(crc)) =
        (fields.u64(), fields.u32(), fields.u32(), fields.u32())
    else {
        return Ok(None);
    };
    if u64::from(length) > file.len()? {
        return Ok(None);
    }
    let mut table = vec![0; size(length)];
    file.read_exact_at(&mut table, u64::from(HEADER_BYTES))?;
    Ok((crc32c(&table) == crc).then_some(table))
}
