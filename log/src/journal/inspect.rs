//! Read-only inspection of a journal, safe while another process writes to it.

use std::path::{Path, PathBuf};

use super::chunk::ChunkId;
use super::format::{Header, PAGE_BYTES};
use super::replay::ReplayedEntry;
use super::scan::{Block, ChunkReader};
use super::{BlockSequence, JournalError, ShardId};
use crate::disk::{Disk, DiskFile, OpenMode};

/// A block as it was found.
#[derive(Clone, Debug)]
pub struct FoundBlock {
    /// Name of its file.
    pub file: String,
    /// Where it is in the file.
    pub position: u64,
    /// Its number.
    pub sequence: BlockSequence,
    /// The incarnation that wrote it, which grows each time the journal is opened.
    pub incarnation: u64,
    /// All blocks up to this one were durable when it was planned.
    pub complete: BlockSequence,
    /// Bytes that it takes.
    pub bytes: u32,
    /// Its checksum, which covers its header and its table.
    pub checksum: u64,
    /// Whether it continues the block listed before it.
    pub follows: bool,
    /// Whether its payloads match their checksums.
    pub is_whole: bool,
    /// Its entries.
    pub entries: Vec<ReplayedEntry>,
}

/// Reads the block chain of every chunk in `dir`, sorted by sequence. Stale blocks from earlier
/// laps of the ring, after the end of a chunk's chain, are omitted, and so are erased chunks.
///
/// # Errors
/// An I/O error.
pub fn inspect<D: Disk>(disk: &D, dir: &Path) -> Result<Vec<FoundBlock>, JournalError> {
    let (mut found, mut blank) = (Vec::new(), Vec::new());
    for name in disk.list(dir).map_err(io_at(dir))? {
        let Some(id) = ChunkId::from_name(&name) else {
            continue;
        };
        let path = dir.join(&name);
        let file = disk.open(&path, OpenMode::Read).map_err(io_at(&path))?;
        let Some(shard) = read_shard_id(&file, &path)? else {
            continue;
        };
        let mut reader = ChunkReader::new(id, path, file, shard)?;
        let chain = read_chain(&mut reader, &name.to_string_lossy())?;
        if let [(head, _)] = &chain[..]
            && reader.is_blank_after(head)?
        {
            blank.push(head.header.sequence);
        }
        found.extend(chain);
    }

    found.sort_by_key(|(block, _)| block.header.sequence);
    // The newest block may be an empty one in a new chunk, which looks like an erased chunk.
    let newest = found.pop();
    found.retain(|(block, _)| !blank.contains(&block.header.sequence));
    found.extend(newest);
    let mut previous: Option<Block> = None;
    let blocks = found.into_iter().map(|(block, mut info)| {
        info.follows = previous
            .as_ref()
            .is_some_and(|previous| block.follows(previous));
        previous = Some(block);
        info
    });
    Ok(blocks.collect())
}

fn io_at(path: &Path) -> impl FnOnce(std::io::Error) -> JournalError {
    let path: PathBuf = path.to_path_buf();
    move |source| JournalError::Io { path, source }
}

/// The shard ID in the chunk's first block.
fn read_shard_id<F: DiskFile>(file: &F, path: &Path) -> Result<Option<ShardId>, JournalError> {
    let page_bytes = u64::try_from(PAGE_BYTES).expect("a page is small");
    if file.len().map_err(io_at(path))? < page_bytes {
        return Ok(None);
    }
    let mut page = vec![0; PAGE_BYTES];
    file.read_exact_at(&mut page, 0).map_err(io_at(path))?;
    Ok(Header::peek(&page).map(|header| header.shard))
}

fn read_chain<F: DiskFile>(
    reader: &mut ChunkReader<F>,
    file: &str,
) -> Result<Vec<(Block, FoundBlock)>, JournalError> {
    let mut found: Vec<(Block, FoundBlock)> = Vec::new();
    let mut next = reader.head()?;

    while let Some(block) = next {
        if let Some((previous, _)) = found.last()
            && !block.follows(previous)
        {
            break;
        }
        let info = FoundBlock {
            file: file.to_owned(),
            position: block.position,
            sequence: block.header.sequence,
            incarnation: block.header.incarnation,
            complete: block.header.durable_up_to,
            bytes: block.header.block_bytes,
            checksum: block.checksum,
            follows: false,
            is_whole: reader.payloads_are_intact(&block)?,
            entries: block
                .payloads()
                .map(|(row, at)| ReplayedEntry::new(block.header.sequence, row, reader.id, at))
                .collect(),
        };
        next = reader.after(&block)?;
        found.push((block, info));
    }
    Ok(found)
}
