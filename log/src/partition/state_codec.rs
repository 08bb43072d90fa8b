//! The encoding of a [`LogState`]: big-endian, with a count before each list.
//!
//! It has no checksum, because the enclosing record has one.

use bytes::{Buf, BufMut, Bytes};
use thalweg_model::{LeaderEpoch, LogIndex, Offset, Term, Timestamp};

use super::{EntryId, LogState, Mirroring, ObsoleteFile, Pass, ProducerBase, Tier, TierState};
use crate::epochs::EpochStart;
use crate::index::{EntryRecord, FixedEntry};
use crate::old_data::STATE_WITHOUT_PASSES;
use crate::segment::{Compacted, SegmentId, SegmentState};

/// The encoded state is malformed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the state of a log is malformed")]
pub struct LogStateError;

/// Followed by the passes of compaction.
const WITH_PASSES: u8 = 2;
/// Followed by the compaction passes and the tier state.
const WITH_TIER: u8 = 3;
/// Data format 4: followed by [`Mirroring`], and then by a state of one of the other versions.
const MIRRORED: u8 = 4;
/// Replaces the snapshot flag of a compacted segment, and is followed by its folder and digest.
const COMPACTED: u8 = 2;
/// Bytes of a segment that was not compacted.
const SEGMENT_BYTES: usize = 4 * 8 + 4 * 4 + 5 * 8 + 1;

impl LogState {
    /// Appends the state's bytes to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        if let Some(mirroring) = self.mirroring {
            out.put_u8(MIRRORED);
            mirroring.encode(out);
        }
        out.put_u8(if self.tier.is_some() {
            WITH_TIER
        } else {
            WITH_PASSES
        });

        for offset in [self.log_start, self.next_offset] {
            out.put_i64(offset.value());
        }
        for entry in [self.before, self.last] {
            out.put_u64(entry.index.0);
            out.put_u64(entry.term.0);
        }

        put_count(out, self.segments.len());
        for segment in &self.segments {
            put_segment(out, segment);
        }

        put_count(out, self.tail.len());
        for record in &self.tail {
            record.encode(out);
        }

        put_count(out, self.internal.len());
        for (index, payload) in &self.internal {
            out.put_u64(index.0);
            put_bytes(out, payload);
        }
        put_count(out, self.epochs.len());
        for start in &self.epochs {
            out.put_i32(start.epoch.value());
            out.put_i64(start.start.value());
        }

        out.put_i64(self.producers.at.value());
        out.put_u8(u8::from(self.producers.inline.is_some()));
        put_bytes(out, self.producers.inline.as_deref().unwrap_or_default());

        put_count(out, self.doomed.len());
        for obsolete in &self.doomed {
            let (kind, offset, folder) = match obsolete {
                ObsoleteFile::Segment(id) if id.folder > 0 => (2, id.base, Some(id.folder)),
                ObsoleteFile::Segment(id) => (0, id.base, None),
                ObsoleteFile::Snapshot(at) => (1, *at, None),
            };
            out.put_u8(kind);
            out.put_i64(offset.value());
            if let Some(folder) = folder {
                out.put_u32(folder);
            }
        }

        put_count(out, self.passes.len());
        for pass in &self.passes {
            out.put_i64(pass.end.value());
            out.put_i64(pass.at.0);
        }
        if let Some(TierState { tier, local_start }) = &self.tier {
            out.put_i64(local_start.value());
            tier.encode(out);
        }
    }

    /// Decodes a state, which must fill all of `bytes`.
    ///
    /// # Errors
    /// The bytes are malformed.
    pub fn decode(bytes: &Bytes) -> Result<Self, LogStateError> {
        let mut rest = bytes.clone();
        decode(&mut rest)
            .filter(|_| rest.is_empty())
            .ok_or(LogStateError)
    }
}

fn put_count(out: &mut Vec<u8>, count: usize) {
    out.put_u32(u32::try_from(count).expect("lists of a log's state are short"));
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_count(out, bytes.len());
    out.put_slice(bytes);
}

pub(crate) fn put_segment(out: &mut Vec<u8>, segment: &SegmentState) {
    out.put_i64(segment.base.value());
    out.put_u64(segment.bytes);
    out.put_i64(segment.next_offset.value());
    out.put_u64(segment.first_index.0);
    for count in [
        segment.entries,
        segment.offsets,
        segment.times,
        segment.aborted,
    ] {
        out.put_u32(count);
    }
    out.put_i64(segment.max_timestamp.0);
    out.put_i64(segment.max_timestamp_at.value());
    out.put_i64(segment.first_timestamp.0);
    out.put_i64(segment.indexed_timestamp.0);
    out.put_i64(segment.created.0);
    let Some(compacted) = segment.compacted else {
        out.put_u8(u8::from(segment.has_snapshot));
        return;
    };
    out.put_u8(COMPACTED);
    out.put_u32(compacted.folder);
    out.put_u64(compacted.digest);
}

fn get_offset(rest: &mut Bytes) -> Option<Offset> {
    Offset::from_wire(rest.try_get_i64().ok()?)
}

fn get_entry_id(rest: &mut Bytes) -> Option<EntryId> {
    Some(EntryId {
        index: LogIndex(rest.try_get_u64().ok()?),
        term: Term(rest.try_get_u64().ok()?),
    })
}

fn get_bytes(rest: &mut Bytes) -> Option<Bytes> {
    let length = usize::try_from(rest.try_get_u32().ok()?).ok()?;
    (length <= rest.len()).then(|| rest.split_to(length))
}

/// Reads a list whose items take at least `item_bytes_min` bytes each.
fn get_list<T>(
    rest: &mut Bytes,
    item_bytes_min: usize,
    item: impl Fn(&mut Bytes) -> Option<T>,
) -> Option<Vec<T>> {
    let count = usize::try_from(rest.try_get_u32().ok()?).ok()?;
    if count > rest.len() / item_bytes_min {
        return None;
    }
    (0..count).map(|_| item(rest)).collect()
}

pub(crate) fn get_segment(rest: &mut Bytes) -> Option<SegmentState> {
    if rest.len() < SEGMENT_BYTES {
        return None;
    }

    let mut segment = SegmentState {
        base: get_offset(rest)?,
        bytes: rest.get_u64(),
        next_offset: get_offset(rest)?,
        first_index: LogIndex(rest.get_u64()),
        entries: rest.get_u32(),
        offsets: rest.get_u32(),
        times: rest.get_u32(),
        aborted: rest.get_u32(),
        max_timestamp: Timestamp(rest.get_i64()),
        max_timestamp_at: get_offset(rest)?,
        first_timestamp: Timestamp(rest.get_i64()),
        indexed_timestamp: Timestamp(rest.get_i64()),
        created: Timestamp(rest.get_i64()),
        has_snapshot: false,
        compacted: None,
    };

    match rest.get_u8() {
        COMPACTED => {
            segment.compacted = Some(Compacted {
                folder: rest.try_get_u32().ok().filter(|&folder| folder > 0)?,
                digest: rest.try_get_u64().ok()?,
            });
        }
        snapshot => segment.has_snapshot = snapshot != 0,
    }
    Some(segment)
}

fn get_record(rest: &mut Bytes) -> Option<EntryRecord> {
    let size = usize::try_from(EntryRecord::BYTES).ok()?;
    if rest.len() < size {
        return None;
    }
    EntryRecord::decode(&rest.split_to(size)).ok()
}

fn get_obsolete(rest: &mut Bytes) -> Option<ObsoleteFile> {
    let kind = rest.try_get_u8().ok()?;
    let offset = get_offset(rest)?;
    match kind {
        0 => Some(ObsoleteFile::Segment(SegmentId::plain(offset))),
        1 => Some(ObsoleteFile::Snapshot(offset)),
        2 => {
            let folder = rest.try_get_u32().ok().filter(|&folder| folder > 0)?;
            Some(ObsoleteFile::Segment(SegmentId {
                base: offset,
                folder,
            }))
        }
        _unknown => None,
    }
}

fn get_producers(rest: &mut Bytes) -> Option<ProducerBase> {
    let at = get_offset(rest)?;
    let is_inline = rest.try_get_u8().ok()? != 0;
    let bytes = get_bytes(rest)?;
    Some(ProducerBase {
        at,
        inline: is_inline.then_some(bytes),
    })
}

fn decode(rest: &mut Bytes) -> Option<LogState> {
    let (mirroring, version) = match rest.try_get_u8().ok()? {
        MIRRORED => (Some(Mirroring::decode(rest)?), rest.try_get_u8().ok()?),
        version => (None, version),
    };
    if ![STATE_WITHOUT_PASSES, WITH_PASSES, WITH_TIER].contains(&version) {
        return None;
    }

    Some(LogState {
        mirroring,
        log_start: get_offset(rest)?,
        next_offset: get_offset(rest)?,
        before: get_entry_id(rest)?,
        last: get_entry_id(rest)?,
        segments: get_list(rest, SEGMENT_BYTES, get_segment)?,
        tail: get_list(rest, 44, get_record)?,
        internal: get_list(rest, 12, |rest| {
            let index = LogIndex(rest.try_get_u64().ok()?);
            Some((index, get_bytes(rest)?))
        })?,
        epochs: get_list(rest, 12, |rest| {
            let epoch = LeaderEpoch::from_wire(rest.try_get_i32().ok()?)?;
            let start = get_offset(rest)?;
            Some(EpochStart { epoch, start })
        })?,
        producers: get_producers(rest)?,
        doomed: get_list(rest, 9, get_obsolete)?,
        passes: if version >= WITH_PASSES {
            get_list(rest, 16, |rest| {
                let end = get_offset(rest)?;
                let at = Timestamp(rest.try_get_i64().ok()?);
                Some(Pass { end, at })
            })?
        } else {
            Vec::new()
        },
        tier: if version == WITH_TIER {
            Some(TierState {
                local_start: get_offset(rest)?,
                tier: Tier::decode(rest)?,
            })
        } else {
            None
        },
    })
}
