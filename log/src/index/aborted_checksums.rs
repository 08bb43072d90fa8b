//! `.txnsums`: a CRC-32C for each entry of `.txnindex`, whose format has no room for one.
//!
//! The file is optional. It is not synced or copied, and releases before 0.5.0 do not write it. A
//! wrong checksum only causes a rebuild of the index.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use thalweg_model::Offset;

use super::{AbortedTxn, FixedEntry};
use crate::checksum::crc32c;
use crate::disk::DiskFile;
use crate::segment::{FileKind, SegmentId};

const CHECKSUM_BYTES: usize = 4;

/// What an entry's checksum and its own offsets say about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Checked {
    Intact,
    /// The entry is plausible, and has no checksum.
    Unknown,
    Damaged,
}

pub(crate) fn checksums_path(dir: &Path, segment: SegmentId) -> PathBuf {
    segment
        .path(dir, FileKind::Aborted)
        .with_extension("txnsums")
}

fn checksum(txn: &AbortedTxn) -> [u8; CHECKSUM_BYTES] {
    let mut bytes = Vec::with_capacity(AbortedTxn::BYTES as usize);
    txn.encode(&mut bytes);
    crc32c(&bytes).to_be_bytes()
}

fn position(entry: u32) -> u64 {
    u64::from(entry) * CHECKSUM_BYTES as u64
}

/// Writes the checksums of the entries from number `from` on.
pub(crate) fn write_checksums(
    file: &impl DiskFile,
    from: u32,
    entries: &[AbortedTxn],
) -> io::Result<()> {
    let bytes: Vec<_> = entries.iter().flat_map(checksum).collect();
    file.write_all_at(&bytes, position(from))
}

/// Checks the stored entries from number `from` on, of a segment with these offsets.
pub(crate) fn check_aborted(
    checksums: io::Result<impl DiskFile>,
    from: u32,
    entries: &[AbortedTxn],
    offsets: &Range<Offset>,
) -> io::Result<Vec<Checked>> {
    let mut stored = vec![0; entries.len() * CHECKSUM_BYTES];
    match checksums {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        opened => _ = opened?.read_up_to(&mut stored, position(from))?,
    }

    let check = |(txn, stored): (&AbortedTxn, &[u8])| {
        let is_plausible = txn.first < txn.last
            && txn.last_stable.value() - 1 <= txn.last.value()
            && offsets.contains(&txn.last);
        if is_plausible && stored == checksum(txn) {
            Checked::Intact
        } else if is_plausible && stored == [0; CHECKSUM_BYTES] {
            Checked::Unknown
        } else {
            Checked::Damaged
        }
    };
    Ok(entries
        .iter()
        .zip(stored.chunks(CHECKSUM_BYTES))
        .map(check)
        .collect())
}
