//! The header that names the commit in which a database source has written a record.
//!
//! Each commit is one Kafka transaction, and has whole transactions of the database. A batch belongs
//! to one Kafka transaction, so a reader looks only at its first record. Every record has the header,
//! because compaction can leave any of them.

use serde::{Deserialize, Serialize};
use thalweg_model::batch::{Record, StoredBatch};

const HEADER: &[u8] = b"thalweg.commit";
const SNAPSHOT_SUFFIX: &str = "s";

/// One commit of one database source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitStamp {
    /// A hash of the connector's name.
    pub source: u64,
    /// A number that is greater than those of the connector's earlier commits.
    pub number: u64,
    /// Whether the source had yet to read a table, so that its topics may have had a state that the
    /// database never had.
    #[serde(skip)]
    pub is_in_snapshot: bool,
}

impl CommitStamp {
    /// The most that the header adds to the size of a record: two numbers, a dash, the suffix and two lengths.
    pub const BYTES_MAX: usize = HEADER.len() + 2 * 16 + 1 + SNAPSHOT_SUFFIX.len() + 10;

    /// Returns the name and the value of the header.
    pub fn header(self) -> (Vec<u8>, Option<Vec<u8>>) {
        let mut value = format!("{:x}-{:x}", self.source, self.number);
        value.extend(self.is_in_snapshot.then_some(SNAPSHOT_SUFFIX));
        (HEADER.to_vec(), Some(value.into_bytes()))
    }

    /// Returns the stamp of a batch. A corrupt batch has none, and fails when it is decoded.
    pub(crate) fn of(batch: &StoredBatch) -> Option<Self> {
        if !batch.header().attributes.is_transactional() {
            return None;
        }
        let unpacked = batch.unpack().ok()?;
        Self::of_record(&unpacked.records().next()?.ok()?)
    }

    pub(crate) fn of_record(record: &Record<'_>) -> Option<Self> {
        let mut headers = record.headers;
        let value = headers.find(|it| it.key == HEADER)?.value?;
        let (source, number) = str::from_utf8(value).ok()?.split_once('-')?;
        Some(Self {
            source: u64::from_str_radix(source, 16).ok()?,
            number: u64::from_str_radix(number.trim_end_matches(SNAPSHOT_SUFFIX), 16).ok()?,
            is_in_snapshot: number.ends_with(SNAPSHOT_SUFFIX),
        })
    }
}
