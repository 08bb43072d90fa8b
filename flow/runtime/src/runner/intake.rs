//! Pushes the rows of one read of a partition into the engine.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use flow_connector_api::table::Intake;
use flow_engine::{CHUNK_ROWS, Engine, EngineError, Prepared};
use flow_model::{Kind, Row};
use flow_state::{Error, Result, clock};

/// The part of a job that takes the results of a read.
pub(super) trait Downstream {
    /// Takes the results of so many rows, and returns whether the job's memory is full.
    fn on_pushed(&mut self, engine: &mut Engine, rows: usize) -> Result<bool>;

    /// Whether a chunk is to be pushed in pieces, between which the job [spills](Self::spill).
    fn splits_chunks(&self) -> bool;

    /// Frees the job's memory without a commit, for a source that cannot end its read here.
    fn spill(&mut self, engine: &mut Engine) -> Result<()>;
}

/// The receiver of one read, and what it has seen.
pub(super) struct EngineIntake<'a> {
    engine: &'a mut Engine,
    source: usize,
    partition: &'a str,
    job: &'a mut dyn Downstream,
    is_full: bool,
    /// When the source has last borrowed the engine, and the wall clock of that moment.
    lent_at: Option<(Instant, i64)>,
    pub(super) rows: usize,
    /// The last row that has advanced the partition's watermark.
    pub(super) leading_row: Option<usize>,
    /// The time that the engine and the sinks have counted as theirs.
    pub(super) downstream: Duration,
}

impl<'a> EngineIntake<'a> {
    pub(super) fn new(
        engine: &'a mut Engine,
        (source, partition): (usize, &'a str),
        job: &'a mut dyn Downstream,
    ) -> Self {
        Self {
            engine,
            source,
            partition,
            job,
            is_full: false,
            lent_at: None,
            rows: 0,
            leading_row: None,
            downstream: Duration::ZERO,
        }
    }

    fn finish_push(&mut self, count: usize, started: Instant) -> Result<()> {
        let leading_row = self.engine.leading_row(self.source);
        self.leading_row = leading_row.map(|row| self.rows + row).or(self.leading_row);
        self.rows += count;
        self.is_full = self.job.on_pushed(self.engine, count)?;
        self.downstream += started.elapsed();
        Ok(())
    }

    fn push_chunk(&mut self, rows: Vec<Row>) -> Result<()> {
        let (count, started) = (rows.len(), clock::now());
        if count == 0 {
            return Ok(());
        } else if self.engine.crew().size() > 1 {
            let chunks = VecDeque::from_iter(Prepared::waiting(rows));
            let pushed = self.push_in_rounds(chunks, (started, clock::now_ms()), None);
            return pushed.map(drop);
        }
        (self.engine).push(self.source, self.partition, rows, clock::now_ms())?;
        self.finish_push(count, started)
    }

    /// The sinks take the output of each round before the next one makes more. Returns the number of
    /// rows taken. With the `offsets` of the rows, a full job stops at the end of a record.
    fn push_in_rounds(
        &mut self,
        mut chunks: VecDeque<Prepared>,
        (mut started, now_ms): (Instant, i64),
        offsets: Option<&[i64]>,
    ) -> Result<usize> {
        let mut done = 0;
        while !chunks.is_empty() {
            let pushed =
                (self.engine).push_prepared((self.source, now_ms), self.partition, &mut chunks);
            let count = pushed.map_err(|error| EngineError {
                row: error.row.map(|row| done + row),
                ..error
            })?;
            self.finish_push(count, started)?;
            (done, started) = (done + count, clock::now());
            if let Some(offsets) = offsets.filter(|_| self.is_full) {
                match offsets[done..].partition_point(|it| *it == offsets[done - 1]) {
                    0 => break,
                    rest_of_record => self.engine.shorten_round(self.source, rest_of_record),
                }
            }
        }
        Ok(done)
    }
}

impl Intake for EngineIntake<'_> {
    fn engine(&mut self) -> Option<(&mut Engine, (usize, i64))> {
        if self.engine.crew().size() == 1 {
            return None;
        }
        let (_, now_ms) = *self.lent_at.insert((clock::now(), clock::now_ms()));
        Some((self.engine, (self.source, now_ms)))
    }

    fn push(&mut self, rows: Vec<Row>) -> Result<()> {
        if !self.job.splits_chunks() {
            return self.push_chunk(rows);
        }

        let (count, mut rows) = (rows.len(), rows.into_iter());
        while let done = count - rows.len()
            && done < count
        {
            if std::mem::take(&mut self.is_full) {
                let started = clock::now();
                self.job.spill(self.engine)?;
                self.downstream += started.elapsed();
            }
            let size = match self.engine.crew().size() {
                1 => CHUNK_ROWS,
                _ => self.engine.round_rows(self.source).max(1),
            };
            // A record can have several rows, so a chunk of `size` records mostly stays whole.
            let size = if rows.len() <= 2 * size {
                rows.len()
            } else {
                size
            };
            let mut piece = Vec::from_iter(rows.by_ref().take(size));
            if piece.last().is_some_and(|it| it.kind == Kind::UpdateBefore) {
                piece.extend(rows.next());
            }
            self.push_chunk(piece).map_err(|error| match error {
                Error::Row(row, message) => Error::Row(done + row, message),
                other => other,
            })?;
        }
        Ok(())
    }

    fn push_prepared(&mut self, chunks: Vec<Prepared>, offsets: &[i64]) -> Result<usize> {
        let lent_at = self.lent_at.expect("the engine has prepared them");
        self.push_in_rounds(chunks.into(), lent_at, Some(offsets))
    }

    fn is_full(&self) -> bool {
        self.is_full
    }
}
