//! The frame of one atomic commit in the manifest file.
//!
//! ```text
//! magic u32, checksum u32 (CRC-32C of all that follows) | sequence u64 | body bytes u32, 0 u32 |
//! body | zeros up to a multiple of 4096
//! ```
//! Each commit is written twice, in separate pages, and both copies are synced before the next
//! commit. Corruption in one place therefore loses no commit. If neither copy is readable, the file
//! is corrupt if a readable commit follows; otherwise the commit never completed.

use crate::checksum::crc32c;
use crate::fields::{Fields, PutFields};
use crate::old_data::{SINGLE_COPY_ALIGNMENT, SINGLE_COPY_MAGIC};

pub(super) const HEADER_BYTES: usize = 24;

/// Each copy is padded to a multiple of this size, so that one lost page cannot affect both.
const COPY_ALIGNMENT: usize = 4096;
const MAGIC: u32 = u32::from_le_bytes(*b"thM2");

/// A frame found in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Frame<'a> {
    pub(super) sequence: u64,
    pub(super) body: &'a [u8],
    /// Bytes of one copy.
    bytes: usize,
    /// Bytes of all copies.
    pub(super) total_bytes: usize,
}

/// Encodes both copies of a commit.
pub(super) fn encode(sequence: u64, body: &[u8]) -> Vec<u8> {
    let mut bytes = encode_copy(sequence, body);
    bytes.extend_from_within(..);
    bytes
}

fn encode_copy(sequence: u64, body: &[u8]) -> Vec<u8> {
    let copy_bytes = (HEADER_BYTES + body.len()).next_multiple_of(COPY_ALIGNMENT);
    let mut bytes = Vec::with_capacity(2 * copy_bytes);
    bytes.put_u32(MAGIC);
    bytes.put_u32(0);
    bytes.put_u64(sequence);
    bytes.put_u32(u32::try_from(body.len()).expect("a manifest is far below 4 GiB"));
    bytes.put_u32(0);
    bytes.extend_from_slice(body);
    let checksum = crc32c(&bytes[8..]);
    bytes[4..8].copy_from_slice(&checksum.to_le_bytes());
    bytes.resize(copy_bytes, 0);
    bytes
}

/// The frame at the front of `bytes`, if it is intact.
pub(super) fn decode(bytes: &[u8]) -> Option<Frame<'_>> {
    let mut fields = Fields(bytes);
    let (alignment, copies) = match fields.u32()? {
        MAGIC => (COPY_ALIGNMENT, 2),
        SINGLE_COPY_MAGIC => (SINGLE_COPY_ALIGNMENT, 1),
        _ => return None,
    };

    let checksum = fields.u32()?;
    let sequence = fields.u64()?;
    let len = usize::try_from(fields.u32()?).ok()?;
    let _padding = fields.u32()?;
    let body = fields.take(len)?;
    let end = HEADER_BYTES + len;

    let copy_bytes = end.next_multiple_of(alignment);
    (crc32c(&bytes[8..end]) == checksum).then_some(Frame {
        sequence,
        body,
        bytes: copy_bytes,
        total_bytes: copies * copy_bytes,
    })
}

/// Decodes the commit at the front of `bytes` from either copy. If `last` is given, the commit must
/// be its successor.
pub(super) fn find(bytes: &[u8], last: Option<u64>) -> Option<Frame<'_>> {
    let is_next =
        |frame: &Frame<'_>| last.is_none_or(|last| last.checked_add(1) == Some(frame.sequence));
    if let Some(frame) = decode(bytes).filter(is_next) {
        return Some(frame);
    }
    // The second copy starts one copy length after the first.
    (COPY_ALIGNMENT..bytes.len())
        .step_by(COPY_ALIGNMENT)
        .find_map(|at| {
            decode(&bytes[at..])
                .filter(|frame| frame.bytes == at && frame.total_bytes == 2 * at && is_next(frame))
        })
}

/// Whether a whole frame after `sequence` begins anywhere in `bytes`.
pub(super) fn has_later_frame(bytes: &[u8], sequence: u64) -> bool {
    (0..bytes.len())
        .step_by(SINGLE_COPY_ALIGNMENT)
        .any(|at| decode(&bytes[at..]).is_some_and(|frame| frame.sequence > sequence))
}
