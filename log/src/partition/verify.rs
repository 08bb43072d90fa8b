//! Looking at stored batches before they are served for the first time since the log was opened.
//!
//! What this process wrote, or compared with the journal when it started, is believed. All else was on
//! a disk that may have changed it: a checksum does not cover a batch's first offset and leader epoch,
//! and `sendfile` looks at nothing. Each stretch is read once; then it is as cheap as before.

use std::path::PathBuf;

use bytes::Bytes;
use thalweg_model::Offset;
use thalweg_model::batch::{BatchHeader, StoredBatch};

use super::Extent;
use crate::checksum::crc32c;
use crate::disk::DiskFile;
use crate::epochs::LeaderEpochs;
use crate::index::EntryRecord;
use crate::limits::VERIFY_WINDOW_BYTES;
use crate::segment::Verified;

/// What an extent has to be when it is looked at.
#[derive(Clone, Debug)]
pub(super) struct Unverified {
    pub(super) verified: Verified,
    pub(super) path: PathBuf,
    /// First offset of its first batch.
    pub(super) first: Offset,
    /// Offset after its last batch.
    pub(super) next: Offset,
    pub(super) epochs: LeaderEpochs,
    /// Of a compacted or mirrored segment: what has a checksum of its own, as batches there do not follow each other.
    pub(super) stretches: Option<Vec<EntryRecord>>,
}

/// Stored bytes that are not what was written, or cannot be read.
#[derive(Debug, thiserror::Error)]
#[error("{path} is damaged at {position}: {what}")]
pub struct Damage {
    /// The file.
    pub path: PathBuf,
    /// Where the batch begins that is not as it was.
    pub position: u64,
    /// What is wrong with it.
    pub what: String,
    /// Whether it was not told before.
    pub is_news: bool,
}

impl<F: DiskFile> Extent<F> {
    /// Whether it was not looked at since the log was opened.
    #[must_use]
    pub fn is_unverified(&self) -> bool {
        self.unverified.is_some()
    }

    /// Reads it, if that is still to be done: every checksum has to be right, and the batches have to
    /// be those that the log has there. Waits for the disk.
    ///
    /// # Errors
    /// It may not be served.
    pub fn verify(&self) -> Result<(), Damage> {
        let Some(unverified) = &self.unverified else {
            return Ok(());
        };
        let end = self.position + self.length;
        let looked_at = match &unverified.stretches {
            Some(stretches) => unverified.sum(&self.file, stretches),
            None => unverified
                .walk(&self.file, self.position, end)
                .map(|()| (self.position, end)),
        };
        match looked_at {
            Ok((from, to)) => {
                unverified.verified.add(from, to);
                Ok(())
            }
            Err((position, what)) => Err(Damage {
                path: unverified.path.clone(),
                position,
                what,
                is_news: unverified.verified.add_damage(position),
            }),
        }
    }
}

impl Unverified {
    /// Looks at whole stretches, one behind the other; where they begin and end.
    fn sum<F: DiskFile>(
        &self,
        file: &F,
        stretches: &[EntryRecord],
    ) -> Result<(u64, u64), (u64, String)> {
        let first = stretches.first().map_or(0, |first| first.position.into());
        let mut end = first;
        for stretch in stretches {
            let position = u64::from(stretch.position);
            let mut bytes = vec![0; usize::try_from(stretch.length).expect("it fits")];
            file.read_exact_at(&mut bytes, position)
                .map_err(|error| (position, error.to_string()))?;
            if position != end || crc32c(&bytes) != stretch.checksum {
                return Err((position, "its checksum is wrong".to_owned()));
            }
            end = stretch.end();
        }
        Ok((first, end))
    }

    /// Looks at all batches; where one is not as it should be, and why.
    fn walk<F: DiskFile>(&self, file: &F, from: u64, end: u64) -> Result<(), (u64, String)> {
        let (mut at, mut expected, mut wanted) = (from, self.first, 0);
        while at < end {
            let left = usize::try_from(end - at).unwrap_or(usize::MAX);
            let mut window = vec![0; left.min(VERIFY_WINDOW_BYTES.max(wanted))];
            file.read_exact_at(&mut window, at)
                .map_err(|error| (at, error.to_string()))?;
            let is_all = window.len() == left;
            let mut bytes = Bytes::from(window);
            let begin = at;
            while let Some(header) = BatchHeader::decode(&bytes)
                && (header.batch_bytes <= bytes.len() || is_all)
            {
                let batch = StoredBatch::split_first(&mut bytes);
                let batch = batch.map_err(|error| (at, error.to_string()))?;
                self.check(batch.header(), expected)
                    .map_err(|what| (at, what))?;
                expected = batch.header().next_offset();
                at += u64::try_from(header.batch_bytes).expect("a length fits 64 bits");
            }
            wanted = BatchHeader::decode(&bytes).map_or(0, |header| header.batch_bytes);
            if at == begin && (is_all || wanted <= VERIFY_WINDOW_BYTES) {
                return Err((at, "no whole batch begins here".to_owned()));
            }
        }
        if expected == self.next {
            Ok(())
        } else {
            let what = format!("the batches before end at offset {expected}");
            Err((end, format!("{what} instead of {}", self.next)))
        }
    }

    fn check(&self, header: &BatchHeader, expected: Offset) -> Result<(), String> {
        if header.first_offset() != expected {
            let found = header.first_offset();
            return Err(format!("it has offset {found}, expected {expected}"));
        }
        match self.epochs.at(expected) {
            Some(epoch) if epoch.value() != header.leader_epoch => Err(format!(
                "it has leader epoch {}, expected {epoch}",
                header.leader_epoch
            )),
            Some(_) | None => Ok(()),
        }
    }
}
