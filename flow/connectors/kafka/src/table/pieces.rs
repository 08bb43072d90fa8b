//! Cuts the record batches of one read into pieces that threads decompress and decode.

use std::ops::Range;

use flow_connector_api::Record;
use flow_engine::CHUNK_ROWS;
use flow_format::Outcome;
use flow_model::Row;
use flow_state::Result;
use thalweg_client::{FetchError, TopicPartition};
use thalweg_model::batch::{RecordError, StoredBatch, Unpacked};

use super::decoder::{Entry, RecordDecoder};
use super::prefetch;

/// With several pieces for each thread, the threads finish at about the same time.
const PIECES_PER_THREAD: usize = 4;

/// Consecutive records of one partition.
pub(super) enum Piece<'a> {
    Batches(&'a [StoredBatch]),
    /// The records at these positions in a batch that is too large for one thread.
    Part(&'a StoredBatch, Unpacked, Range<usize>),
}

/// What the source has to know of a piece, besides its rows.
#[derive(Default)]
pub(super) struct Notes {
    /// The offset of each row.
    pub(super) offsets: Vec<i64>,
    pub(super) rejected: Vec<(Record, String)>,
    pub(super) tolerated: Vec<(i64, Outcome)>,
}

pub(super) fn corrupt(
    partition: &TopicPartition,
    batch: &StoredBatch,
    cause: &RecordError,
) -> FetchError {
    let offset = batch.header().base_offset;
    FetchError::Corrupt(partition.clone(), offset, cause.to_string())
}

pub(super) fn cut<'a>(
    partition: &TopicPartition,
    batches: &'a [StoredBatch],
    threads: usize,
) -> Result<Vec<Piece<'a>>> {
    let count = |batch: &StoredBatch| batch.header().record_count as usize;
    let total: usize = batches.iter().map(count).sum();
    let size = (total / (PIECES_PER_THREAD * threads)).max(CHUNK_ROWS);
    // Each part of a batch costs a pass over the records before it, so there are few.
    let part = size.max(total.div_ceil(threads));
    let (mut pieces, mut start, mut records) = (Vec::new(), 0, 0);
    for (index, batch) in batches.iter().enumerate() {
        if count(batch) > part {
            pieces.extend((start < index).then(|| Piece::Batches(&batches[start..index])));
            let unpacked = batch.unpack();
            let unpacked = unpacked.map_err(|cause| corrupt(partition, batch, &cause))?;
            let firsts = (0..count(batch)).step_by(part);
            pieces.extend(firsts.map(|at| Piece::Part(batch, unpacked.clone(), at..at + part)));
            (start, records) = (index + 1, 0);
            continue;
        }
        records += count(batch);
        if records >= size || index + 1 == batches.len() {
            pieces.push(Piece::Batches(&batches[start..=index]));
            (start, records) = (index + 1, 0);
        }
    }
    Ok(pieces)
}

impl Piece<'_> {
    /// Emits the rows of the records at the `wanted` offsets, in chunks.
    pub(super) fn decode(
        self,
        decoder: &mut RecordDecoder,
        partition: &TopicPartition,
        wanted: &Range<i64>,
        emit: &mut dyn FnMut(Vec<Row>),
    ) -> Result<Notes> {
        let mut parts = Vec::new();
        match self {
            Self::Part(batch, unpacked, positions) => parts.push((batch, unpacked, positions)),
            Self::Batches(batches) => {
                for batch in batches {
                    let unpacked = batch.unpack();
                    let unpacked = unpacked.map_err(|cause| corrupt(partition, batch, &cause))?;
                    parts.push((batch, unpacked, 0..usize::MAX));
                }
            }
        }

        let (mut notes, mut entries) = (Notes::default(), Vec::with_capacity(CHUNK_ROWS));
        for (batch, unpacked, positions) in &parts {
            prefetch::start_of(unpacked.uncompressed());
            for (position, record) in unpacked.records().take(positions.end).enumerate() {
                let record = record.map_err(|cause| corrupt(partition, batch, &cause))?;
                if position >= positions.start && wanted.contains(&record.offset.value()) {
                    entries.push((record, batch.header()));
                }
                if entries.len() == CHUNK_ROWS {
                    emit(notes.decode(decoder, partition, &entries)?);
                    entries.clear();
                }
            }
        }
        emit(notes.decode(decoder, partition, &entries)?);
        Ok(notes)
    }
}

impl Notes {
    fn decode(
        &mut self,
        decoder: &mut RecordDecoder,
        partition: &TopicPartition,
        entries: &[Entry<'_>],
    ) -> Result<Vec<Row>> {
        let decoded = decoder.decode(partition, entries)?;
        assert!(
            decoded.truncations.is_empty(),
            "only a table of changes has truncations"
        );
        self.offsets.extend(decoded.offsets);
        self.tolerated.extend(decoded.tolerated);
        for (offset, cause) in decoded.rejected {
            let at = entries.partition_point(|(record, _)| record.offset.value() < offset);
            self.rejected.push((entries[at].0.into(), cause));
        }
        Ok(decoded.rows)
    }
}
