//! The rows of the next commit by partition, in memory or in a temporary file.
//!
//! No Parquet file is open while rows arrive. So memory does not grow with the number of
//! partitions, and a commit still writes one file for each. All rows go to one buffer, which is
//! used again, and are sorted by partition when it is spilled.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;

use flow_connector_api::{Error, Result};
use flow_model::Value;
use foldhash::fast::RandomState;

use crate::files::RollingWriter;
use crate::files::packed::pack;

/// Limits the temporary file, and the work that a crash repeats.
const SPILLED_BYTES_MAX: u64 = 1 << 30;
/// A small buffer stays in the processor's cache. With many partitions it has this much for each,
/// since a partition's rows are read back with one call for each spill.
const PARTITION_BYTES: usize = 8 << 10;
/// About so much is written or read at a time, and the buffer takes no less.
const RUN_BYTES: usize = 256 << 10;
/// Each becomes a file.
const PARTITIONS_MAX: usize = 10_000;

/// Buffers packed rows by partition, and spills them to a temporary file.
#[derive(Default)]
pub(super) struct Spool {
    /// The index in `partitions`, by encoded partition values.
    indexes: HashMap<Vec<u8>, usize, RandomState>,
    partitions: Vec<Rows>,
    /// The index of the latest row's partition.
    latest: usize,
    /// Packed rows in the order of their arrival.
    buffer: Vec<u8>,
    /// The number of ranges in it.
    pieces: usize,
    memory_bytes_max: usize,
    file: Option<File>,
    spilled_bytes: u64,
    /// The number of ranges in the file.
    runs: usize,
}

/// Where the rows of a partition are.
#[derive(Default)]
pub(super) struct Rows {
    pub(super) partition: Vec<u8>,
    spilled: Vec<Range<u64>>,
    buffered: Vec<Range<u32>>,
}

fn unavailable(cause: io::Error) -> Error {
    Error::Unavailable(format!("cannot keep rows in a temporary file: {cause}"))
}

impl Spool {
    pub(super) fn new(memory_bytes_max: usize) -> Self {
        Self {
            memory_bytes_max,
            ..Self::default()
        }
    }

    pub(super) fn clear(&mut self) {
        *self = Self::new(self.memory_bytes_max);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.spilled_bytes >= SPILLED_BYTES_MAX
            || self.partitions.len() >= PARTITIONS_MAX
            || self.runs * size_of::<Range<u64>>() >= self.memory_bytes_max / 2
    }

    pub(super) fn push(&mut self, partition: &[u8], row: &[Value]) -> Result<()> {
        let start = self.buffer.len() as u32;
        pack(&mut self.buffer, row);
        self.assign(start, partition)
    }

    pub(super) fn push_packed(&mut self, partition: &[u8], row: &[u8]) -> Result<()> {
        let start = self.buffer.len() as u32;
        self.buffer.extend_from_slice(row);
        self.assign(start, partition)
    }

    /// Gives the end of the buffer to a partition.
    fn assign(&mut self, start: u32, partition: &[u8]) -> Result<()> {
        let end = u32::try_from(self.buffer.len()).map_err(|_| "a row is too large")?;

        self.latest = self.index_of(partition);
        let buffered = &mut self.partitions[self.latest].buffered;
        match buffered.last_mut() {
            Some(last) if last.end == start && last.len() < RUN_BYTES => last.end = end,
            _ => {
                buffered.push(start..end);
                self.pieces += 1;
            }
        }

        let bytes = self.buffer.len() + self.pieces * size_of::<Range<u32>>();
        let wanted = RUN_BYTES.max(self.partitions.len() * PARTITION_BYTES);
        if bytes >= wanted.min(self.memory_bytes_max) {
            self.spill().map_err(unavailable)?;
        }
        Ok(())
    }

    fn index_of(&mut self, partition: &[u8]) -> usize {
        if self
            .partitions
            .get(self.latest)
            .is_some_and(|it| it.partition == partition)
        {
            return self.latest;
        }
        self.indexes.get(partition).copied().unwrap_or_else(|| {
            let index = self.partitions.len();
            self.indexes.insert(partition.to_vec(), index);
            self.partitions.push(Rows {
                partition: partition.to_vec(),
                ..Rows::default()
            });
            index
        })
    }

    fn spill(&mut self) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(tempfile::tempfile()?),
        };
        let mut output = BufWriter::with_capacity(RUN_BYTES / 2, file);
        for rows in &mut self.partitions {
            for piece in std::mem::take(&mut rows.buffered) {
                output.write_all(&self.buffer[piece.start as usize..piece.end as usize])?;
                let start = self.spilled_bytes;
                self.spilled_bytes += piece.len() as u64;
                match rows.spilled.last_mut() {
                    Some(run)
                        if run.end == start
                            && self.spilled_bytes - run.start <= RUN_BYTES as u64 =>
                    {
                        run.end = self.spilled_bytes;
                    }
                    _ => {
                        rows.spilled.push(start..self.spilled_bytes);
                        self.runs += 1;
                    }
                }
            }
        }
        self.buffer.clear();
        self.pieces = 0;
        output.flush()
    }

    /// In the order of their values, which keeps the bounds of a manifest narrow.
    pub(super) fn partitions(&self) -> Vec<&Rows> {
        let mut all = Vec::from_iter(&self.partitions);
        all.sort_by_key(|rows| &rows.partition);
        all
    }

    /// Writes rows in the order in which they arrived.
    pub(super) async fn replay(&self, rows: &Rows, writer: &mut RollingWriter<'_>) -> Result<()> {
        let mut run = Vec::new();
        for range in &rows.spilled {
            let file = self.file.as_ref().expect("rows were spilled to it");
            run.resize((range.end - range.start) as usize, 0);
            file.read_exact_at(&mut run, range.start)
                .map_err(unavailable)?;
            writer.push_packed(&run).await?;
        }
        for piece in &rows.buffered {
            let packed = &self.buffer[piece.start as usize..piece.end as usize];
            writer.push_packed(packed).await?;
        }
        Ok(())
    }
}
