//! Erases the records in a free chunk, so that they do not outlive their topic.
//!
//! The header and the table of the first block stay. They hold no record, and recovery orders the
//! chunks by them. A crash in between leaves the same state as one during the chunk's reuse.

use std::io;
use std::path::Path;

use super::ShardId;
use super::format::{Header, PAGE_BYTES};
use crate::aligned::AlignedBuf;
use crate::disk::{Disk, DiskFile, OpenMode};

/// Writes zeros up to the last page that has data, so a chunk that was hardly used costs little.
pub(super) fn erase<D: Disk>(disk: &D, path: &Path, shard: ShardId) -> io::Result<()> {
    // Opening for direct writes would create a chunk that has vanished.
    let len = disk.open(path, OpenMode::Read)?.len()?;
    let len = usize::try_from(len).map_err(io::Error::other)?;
    let file = disk.open(path, OpenMode::Direct)?;
    let mut bytes = AlignedBuf::with_capacity(len);
    bytes.resize(len);

    let (kept, used) = if file.read_exact_at(&mut bytes, 0).is_ok() {
        let head = Header::peek(&bytes).filter(|head| head.verify(&bytes, shard).is_ok());
        let kept = head.map_or(0, |head| head.table_end());
        (kept, used_bytes(&bytes[kept..]))
    } else {
        // Nothing here is needed any more, so an unreadable sector is no reason to stop.
        (0, len)
    };
    if used == 0 {
        return Ok(());
    }

    bytes[kept..].fill(0);
    file.write_all_at(&bytes[..(kept + used).next_multiple_of(PAGE_BYTES)], 0)?;
    file.sync_data()
}

/// The length of `bytes` without the pages of zeros at their end.
pub(super) fn used_bytes(bytes: &[u8]) -> usize {
    const ZEROS: &[u8] = &[0; PAGE_BYTES];
    let pages = bytes.rchunks(PAGE_BYTES);
    let used = pages.skip_while(|page| ZEROS.starts_with(page));
    used.map(<[u8]>::len).sum()
}
