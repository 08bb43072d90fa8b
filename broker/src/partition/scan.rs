//! Scans a whole local partition, to rebuild state from its log.

use bytes::Bytes;
use thalweg_log::GroupId;
use thalweg_log::disk::{DiskFile, RealDisk, RealFile};
use thalweg_log::partition::{Damage, Extent};
use thalweg_model::batch::{StoredBatch, StoredBatchError};
use thalweg_model::{ErrorCode, Offset};
use thalweg_replica::{AccessError, Isolation, Piece, ReadRequest};
use tokio::task::{spawn_blocking, yield_now};

use super::Partitions;
use super::lookups::look_up;

/// Bytes read between two yields: a few thousand records, about a millisecond.
const STEP_BYTES: usize = 128 << 10;

/// Why a scan stopped.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ScanError {
    #[error(transparent)]
    Access(#[from] AccessError),
    #[error("a segment file cannot be read: {0}")]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Batch(#[from] StoredBatchError),
    #[error(transparent)]
    Damaged(#[from] Damage),
    #[error("the records of a batch cannot be read")]
    Unreadable,
    #[error("this node has no replica of the partition")]
    Refused(ErrorCode),
}

impl Partitions {
    /// Calls `visit` for every committed batch of a partition, in order. It yields between short
    /// steps, and reads files on a blocking thread.
    pub(crate) async fn scan_by_steps(
        &self,
        group: GroupId,
        mut visit: impl FnMut(&StoredBatch),
    ) -> Result<(), ScanError> {
        let mut from = self.with_shard(|shard| shard.marks(group, None))?.log_start;
        loop {
            let mut last = None;
            for piece in look_up(|| self.pieces_from(group, from)).await? {
                let bytes = match piece {
                    Piece::Bytes(bytes) => bytes,
                    Piece::Extent(extent) => {
                        let read = spawn_blocking(move || read(&extent)).await;
                        let read = read.map_err(std::io::Error::other)?;
                        read.inspect_err(|error| self.note_scan_error(group, error))?
                    }
                };
                for batch in split(bytes)? {
                    visit(&batch);
                    last = Some(batch.header().next_offset());
                }
            }
            let Some(next) = last else {
                return Ok(());
            };
            from = next;
            yield_now().await;
        }
    }

    /// Marks the replica if the error shows damage.
    pub(crate) fn note_scan_error(&self, group: GroupId, error: &ScanError) {
        if let ScanError::Damaged(damage) = error {
            self.mark_corrupt(group, damage);
        }
    }

    /// The buffers and file extents with the batches from an offset on: at least one batch, if any
    /// exists.
    pub(crate) fn pieces_from(
        &self,
        group: GroupId,
        from: Offset,
    ) -> Result<Vec<Piece<RealDisk>>, ScanError> {
        let request = ReadRequest {
            group,
            from,
            bytes_max: STEP_BYTES,
            at_least_one: true,
            isolation: Isolation::Uncommitted,
            epoch: None,
            from_files: false,
        };
        let read = self.with_shard(|shard| shard.read(&request))?;
        Ok(read.pieces)
    }
}

/// Loads and splits the batches of a read. Blocks on the disk.
pub(crate) fn batches_of(pieces: Vec<Piece<RealDisk>>) -> Result<Vec<StoredBatch>, ScanError> {
    let mut batches = Vec::new();
    for piece in pieces {
        batches.extend(split(match piece {
            Piece::Bytes(bytes) => bytes,
            Piece::Extent(extent) => read(&extent)?,
        })?);
    }
    Ok(batches)
}

/// Reads a byte range of a segment. Blocks on the disk.
fn read(extent: &Extent<RealFile>) -> Result<Bytes, ScanError> {
    extent.verify()?;
    let length = usize::try_from(extent.length).unwrap_or(usize::MAX);
    let mut buffer = vec![0; length];
    extent.file.read_exact_at(&mut buffer, extent.position)?;
    Ok(Bytes::from(buffer))
}

fn split(mut bytes: Bytes) -> Result<Vec<StoredBatch>, StoredBatchError> {
    let mut batches = Vec::new();
    while !bytes.is_empty() {
        batches.push(StoredBatch::split_first(&mut bytes)?);
    }
    Ok(batches)
}
