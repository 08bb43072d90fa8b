//! Snapshots of the metadata log: one batch with a marker and the whole image (ADR 0022).

use bytes::Bytes;
use thalweg_log::disk::Disk;
use thalweg_metadata::record::FeatureLevelSet;
use thalweg_metadata::{MetadataImage, MetadataRecord};
use thalweg_model::batch::StoredBatch;
use thalweg_replica::Shard;

use crate::{FollowError, committed, metadata_log};

/// The format of the snapshots that this release reads and writes.
const FORMAT: i16 = 1;

fn marker() -> MetadataRecord {
    MetadataRecord::FeatureLevelSet(FeatureLevelSet {
        name: "thalweg.metadata.snapshot".into(),
        level: FORMAT,
    })
}

/// The batch that makes all earlier ones unnecessary.
#[must_use]
pub fn of(image: &MetadataImage) -> Vec<MetadataRecord> {
    std::iter::once(marker())
        .chain(image.to_records())
        .collect()
}

/// The records of the image, if the batch is a snapshot.
#[must_use]
pub fn content(batch: &[MetadataRecord]) -> Option<&[MetadataRecord]> {
    batch.strip_prefix(&[marker()])
}

/// Whether the batch is a snapshot. This decodes only its first record.
pub(crate) fn has_marker(batch: &StoredBatch) -> bool {
    batch.unpack().is_ok_and(|unpacked| {
        let first = unpacked.records().next().and_then(|it| it.ok()?.value);
        let first = first.and_then(|it| MetadataRecord::decode(&Bytes::copy_from_slice(it)).ok());
        first == Some(marker())
    })
}

/// Checks that the metadata log, if there is one, starts at offset 0 or has a snapshot.
///
/// # Errors
/// It does not, or cannot be read.
pub fn check_start<D: Disk>(shard: &mut Shard<D>) -> Result<(), FollowError> {
    let Some((group, spec)) = metadata_log::find(shard) else {
        return Ok(());
    };
    if shard
        .replica_gauges(group)
        .is_none_or(|log| log.log_start == 0)
    {
        return Ok(());
    }

    // A log that was copied into a directory of its own may still be catching up; the follower
    // checks it.
    let is_copy = shard
        .log_dir(group)
        .is_some_and(|dir| !dir.ends_with(spec.directory()));
    if is_copy && shard.members(group) != [spec.replica] {
        return Ok(());
    }

    let mut next = thalweg_model::Offset::ZERO;
    loop {
        let batches = committed::next(shard, group, next)?;
        next = batches
            .last()
            .ok_or(FollowError::BeginningLost)?
            .header()
            .next_offset();
        for batch in &batches {
            if content(&MetadataRecord::from_batch(batch)?).is_some() {
                return Ok(());
            }
        }
    }
}
