//! A log that is, or was, a copy of another cluster's partition (ADR 0042).
//!
//! Two Raft entries, which take no offsets, start and end the mirroring. Between them, a batch may
//! leave a gap after the log end offset. The gap counts as part of that batch's entry.

use std::io;

use bytes::{Buf, BufMut};
use thalweg_model::batch::BatchHeader;
use thalweg_model::{LogIndex, Offset};

use super::PartitionLog;
use crate::disk::Disk;

/// The entries that began and ended mirroring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mirroring {
    /// The entry that made the log a mirror.
    pub opened: LogIndex,
    /// Set once it is an ordinary log.
    pub promotion: Option<Promotion>,
}

/// The end of mirroring. The producers of all earlier batches are forgotten: their ids are those of
/// another cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Promotion {
    /// Its entry.
    pub index: LogIndex,
    /// The log end offset at that entry.
    pub offset: Offset,
}

impl Mirroring {
    /// Whether a segment with this base offset may have gaps.
    pub(crate) fn covers(self, base: Offset) -> bool {
        self.promotion
            .is_none_or(|promotion| base < promotion.offset)
    }

    /// The state after truncating the log to entry `last`.
    pub(super) fn up_to(self, last: LogIndex) -> Option<Self> {
        (self.opened <= last).then_some(Self {
            promotion: self.promotion.filter(|promotion| promotion.index <= last),
            ..self
        })
    }

    pub(super) fn encode(self, out: &mut impl BufMut) {
        out.put_u64(self.opened.0);
        out.put_u8(u8::from(self.promotion.is_some()));
        if let Some(Promotion { index, offset }) = self.promotion {
            out.put_u64(index.0);
            out.put_i64(offset.value());
        }
    }

    pub(super) fn decode(bytes: &mut impl Buf) -> Option<Self> {
        let opened = LogIndex(bytes.try_get_u64().ok()?);
        let promotion = match bytes.try_get_u8().ok()? {
            0 => None,
            1 => Some(Promotion {
                index: LogIndex(bytes.try_get_u64().ok()?),
                offset: Offset::from_wire(bytes.try_get_i64().ok()?)?,
            }),
            _ => return None,
        };
        Some(Self { opened, promotion })
    }
}

impl<D: Disk> PartitionLog<D> {
    /// When the log was a mirror, if it ever was.
    #[must_use]
    pub fn mirroring(&self) -> Option<Mirroring> {
        self.mirroring
    }

    /// Records that the last entry makes the log a mirror.
    pub fn open_mirror(&mut self) {
        self.mirroring.get_or_insert(Mirroring {
            opened: self.last.index,
            promotion: None,
        });
        self.changed = true;
    }

    /// Records that the last entry ends mirroring. Only the first such entry counts.
    pub fn promote(&mut self) {
        let Some(Mirroring {
            promotion: promotion @ None,
            ..
        }) = &mut self.mirroring
        else {
            return;
        };
        *promotion = Some(Promotion {
            index: self.last.index,
            offset: self.next_offset,
        });
        self.producers.forget_all();
        self.changed = true;
    }

    pub(super) fn promoted_at(&self) -> Option<Offset> {
        Some(self.mirroring?.promotion?.offset)
    }

    /// The header of the last batch, unless the log has none above its start.
    ///
    /// # Errors
    /// The disk failed.
    pub fn last_batch(&mut self) -> io::Result<Option<BatchHeader>> {
        if self.next_offset <= self.local_start {
            return Ok(None);
        }
        self.write_out()?;
        let last = Offset::new(self.next_offset.value() - 1);
        let Some(at) = self.segment_of(last) else {
            return Ok(None);
        };
        let segment = &self.segments[at];
        let found = segment.find(&self.files, last)?;
        let scanned = segment.scan(&self.files, found.position)?.next()?;
        Ok(scanned.map(|scanned| scanned.header))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::LogState;

    #[test]
    fn only_mirrored_logs_use_state_format_4() {
        let encode = |mirroring| {
            let (state, mut bytes) = (
                LogState {
                    mirroring,
                    ..LogState::default()
                },
                Vec::new(),
            );
            state.encode(&mut bytes);
            assert_eq!(LogState::decode(&bytes.clone().into()), Ok(state));
            bytes
        };
        let plain = encode(None);
        assert_eq!(plain[0], 2);
        let promoted = Promotion {
            index: LogIndex(9),
            offset: Offset::new(1 << 40),
        };
        for promotion in [None, Some(promoted)] {
            let mirrored = encode(Some(Mirroring {
                opened: LogIndex(2),
                promotion,
            }));
            assert!(mirrored[0] == 4 && mirrored.ends_with(&plain));
        }
    }
}
