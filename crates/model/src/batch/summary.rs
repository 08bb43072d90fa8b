//! The costly half of validation, which needs no topic state: the checksum and the walk over the
//! records.

use std::ops::ControlFlow;

use super::RecordShape;
use super::checked::{validate_header, walk_batch};
use super::header::{HEADER_BYTES, checksum};
use crate::Timestamp;
use crate::compression::Compression;

/// The precomputed validation results of a batch that passes [`super::RawBatch::check`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchSummary {
    pub(super) checksum: u32,
    records: Option<RecordsSummary>,
}

/// A summary of well-formed records with consecutive offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordsSummary {
    /// The oldest and the newest timestamp of the records that have one.
    pub timestamps: Option<(Timestamp, Timestamp)>,
    /// Whether every record has a key.
    pub has_all_keys: bool,
    /// Their size when they are decompressed.
    pub plain_bytes: u64,
    /// The size limit that was enforced on each record of a compressed batch.
    pub record_bytes_max: u64,
}

impl BatchSummary {
    /// None if the batch is damaged. Compressed records are read only if `decompresses` is set.
    #[must_use]
    pub fn compute(batch: &[u8], decompresses: bool, record_bytes_max: u64) -> Option<Self> {
        let (header, codec) = validate_header(batch, checksum).ok()?;
        let read = || {
            let payload = &batch[HEADER_BYTES..];
            let count = u32::try_from(header.record_count).ok()?;
            if codec.client_incompatibility(payload).is_some() {
                return None;
            }
            let (mut timestamps, mut has_all_keys, mut is_in_order) = (None, true, true);
            let visit = |shape: RecordShape| {
                is_in_order &= i64::from(shape.offset_delta) == i64::from(shape.index);
                has_all_keys &= shape.has_key;
                let at = Timestamp(
                    header
                        .base_timestamp
                        .0
                        .saturating_add(shape.timestamp_delta),
                );
                if at != Timestamp::NONE {
                    let (oldest, newest) = timestamps.unwrap_or((at, at));
                    timestamps = Some((at.min(oldest), at.max(newest)));
                }
                ControlFlow::Continue(())
            };
            let plain_bytes = walk_batch(codec, payload, count, record_bytes_max, visit).ok()?;
            is_in_order.then_some(RecordsSummary {
                timestamps,
                has_all_keys,
                plain_bytes,
                record_bytes_max,
            })
        };

        let is_read = decompresses || codec == Compression::None;
        Some(Self {
            checksum: header.crc,
            records: is_read.then(read).flatten(),
        })
    }

    /// `None` if the records were not read or one of them is invalid.
    #[must_use]
    pub fn records(&self) -> Option<&RecordsSummary> {
        self.records.as_ref()
    }
}

impl RecordsSummary {
    /// The `max_timestamp` that the batch's header must have.
    #[must_use]
    pub fn max_timestamp(&self) -> Timestamp {
        let newest = self.timestamps.map(|(_, newest)| newest);
        newest.map_or(Timestamp::NONE, |it| it.max(Timestamp::NONE))
    }
}
