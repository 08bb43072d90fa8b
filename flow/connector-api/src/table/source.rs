//! The trait through which a job reads a table.

use std::collections::BTreeMap;

use flow_engine::{Engine, Prepared};
use flow_model::Row;
use flow_state::Result;
use flow_state::epoch::Epoch;

/// Whether a partition has rows to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Availability {
    /// The partition has rows to read.
    Ready,
    /// Rows exist and are being fetched.
    Loading,
    /// There are none at present.
    CaughtUp,
    /// The partition may have rows, but [waits at an offset](Source::hold_at).
    Held,
    /// The partition has reached its bound.
    Finished,
}

/// An offset for each partition, by its name.
pub type PartitionOffsets = BTreeMap<String, i64>;

/// Receives a chunk of rows.
pub type Emit<'a> = dyn FnMut(Vec<Row>) -> Result<()> + 'a;

/// Why a source has yet to reach the present state of its table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unfinished {
    /// It reads the rows that the table had.
    Backfill,
    /// It reads records that later ones may replace.
    History,
    /// The records have another definition than the one with which the job was planned.
    AlteredInput,
    /// It is behind.
    Backlog,
}

impl Unfinished {
    /// Says what the job is doing. The table's name follows.
    pub fn activity(self) -> &'static str {
        match self {
            Self::Backfill => "still reading the existing rows of",
            Self::History => "reading the compacted or reordered history of",
            Self::AlteredInput => "using a column or a key that was altered in",
            Self::Backlog => "catching up with",
        }
    }
}

/// Takes the rows of one read, and lends the job's threads to the source.
pub trait Intake {
    /// Returns the job's engine, with the source's index and the time for [`Engine::prepare`].
    fn engine(&mut self) -> Option<(&mut Engine, (usize, i64))>;
    /// Takes a chunk of rows.
    fn push(&mut self, rows: Vec<Row>) -> Result<()>;
    /// Takes the chunks that the engine has just prepared, and returns the number of rows taken. If
    /// it becomes full, it stops between two records. `offsets` names the record of each row.
    fn push_prepared(&mut self, chunks: Vec<Prepared>, offsets: &[i64]) -> Result<usize>;
    /// Whether the rows of this read have filled the job's memory. A source that can end its read
    /// early should do so, because the job commits and frees memory only between reads.
    fn is_full(&self) -> bool;
}

/// A plain receiver lends no threads.
impl Intake for &mut Emit<'_> {
    fn engine(&mut self) -> Option<(&mut Engine, (usize, i64))> {
        None
    }

    fn push(&mut self, rows: Vec<Row>) -> Result<()> {
        self(rows)
    }

    fn push_prepared(&mut self, _: Vec<Prepared>, _: &[i64]) -> Result<usize> {
        unreachable!("only an engine prepares rows")
    }

    fn is_full(&self) -> bool {
        false
    }
}

/// What a source needs of its job to repair the rows that it has emitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairStep {
    /// The job calls [`Source::compare`].
    Compare,
    /// The job has stored no keys, so it corrects its sinks by a replay, and then calls
    /// [`Source::on_replayed`].
    Replay,
}

/// The keys of a source for which the job's state has a row.
pub struct StoredKeys<'a> {
    /// The columns of the source that make up a key.
    pub columns: Vec<usize>,
    /// Whether some may be from a source that the job no longer reads.
    pub has_other_rows: bool,
    /// Whether each row passes that state on its way to a sink.
    pub covers_sinks: bool,
    /// The encoded keys, which can repeat.
    pub keys: Box<dyn Iterator<Item = Result<Vec<u8>>> + 'a>,
}

/// A commit number for each database source, by the id of that source.
pub type CommitNumbers = BTreeMap<u64, u64>;

/// What the rows that a source has emitted amount to. A job goes by the greatest of its sources.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cut {
    /// They are a state that the table has had, as far as the source can tell.
    #[default]
    Whole,
    /// They end within a transaction, or within the compacted history of transactions.
    InTransaction,
    /// They are some of the rows that the table had at the job's first start.
    Backfill,
    /// They are some of those rows, and a replay up to the same offsets would give other ones.
    AtomicBackfill,
}

/// A source whose records can name the commit of the database source that wrote them.
///
/// The job reads in rounds. It admits the same commits in all its sources, and reads until none of
/// them is in the round any more.
pub trait Transactional {
    /// Returns the source id and the number of the last commit that was read in each partition.
    fn last_commits(&self) -> Vec<(u64, u64)>;

    /// Returns the last fetched commit of each partition that waits to be admitted.
    fn waiting_commits(&self) -> Vec<(u64, u64)>;

    /// Begins a round up to these commits, of each of which the job has seen a committed record.
    /// The limits for other database sources stay. Before the first call, no record waits.
    fn admit(&mut self, commits: &CommitNumbers) -> Result<()>;

    /// Whether the last record that was read of a partition is from a snapshot whose end is unknown.
    fn has_met_snapshot(&self, partition: usize) -> bool;

    /// Makes the table incomplete until its database source has read all its tables, and the job has
    /// caught up with that moment.
    fn await_snapshot(&mut self);

    /// Whether a record of an admitted commit may still be unread.
    fn is_in_round(&self) -> bool;
}

/// Reads a table. It never waits for records; the thread that opened it is unparked when some
/// arrive.
pub trait Source {
    /// Takes in what has arrived, and returns the number of partitions, which never shrinks.
    fn refresh(&mut self) -> Result<usize>;
    /// A name that is the same after a restart.
    fn partition_name(&self, partition: usize) -> &str;
    /// Whether [`Self::read`] would make progress.
    fn availability(&self, partition: usize) -> Availability;
    /// Emits the next rows of a partition that is ready. It may decode on the job's threads.
    fn read(&mut self, partition: usize, intake: &mut dyn Intake) -> Result<()>;
    /// Emits the next rows that the job has [read before](flow_plan::Source::has_untracked_rows),
    /// and that precede those of [`Self::read`]. Returns whether the partition has been read for
    /// now.
    fn recall(&mut self, _partition: usize, _emit: &mut Emit<'_>) -> Result<bool> {
        Ok(false)
    }
    /// Reads only up to these offsets, without any effect outside the job; with `None`, goes on.
    fn hold_at(&mut self, _offsets: Option<PartitionOffsets>) {}

    /// Returns the offset of a row of the last [read](Self::read), counted over all its chunks.
    fn offset_of(&self, _row: usize) -> Option<i64> {
        None
    }

    /// Returns what the job must do before it reads on.
    fn due_repair(&self) -> Option<RepairStep> {
        None
    }

    /// Starts to compare the job's rows with the table. The next reads emit the difference.
    fn compare(&mut self, _stored: Option<StoredKeys<'_>>) -> Result<()> {
        Ok(())
    }

    /// Learns that a replay has corrected the job's sinks, or why it could not.
    fn on_replayed(&mut self, _outcome: Result<(), String>) -> Result<()> {
        Ok(())
    }

    /// Returns the source if its records can name their commits.
    fn transactional(&mut self) -> Option<&mut dyn Transactional> {
        None
    }

    /// Lets a new source leave out the changes that later ones supersede. It precedes all reads.
    /// Unless the job needs old rows, the source may also leave those out of all further changes.
    fn start_from_current_rows(&mut self, _needs_old_rows: bool) {}

    /// Returns what the rows so far amount to.
    fn cut(&self) -> Cut {
        Cut::Whole
    }

    /// Finds out whether the columns still have these source types, with which a view was planned.
    /// It precedes each commit, and [`Self::incomplete`] tells the result.
    fn check_definition(&mut self, _planned: &[(String, String)]) -> Result<()> {
        Ok(())
    }

    /// Says why the job's results are incomplete, if they are.
    fn incomplete(&self) -> Option<Unfinished> {
        None
    }

    /// Returns the losses by compaction that could be neither repaired nor ruled out.
    fn suspected_losses(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the offset of the record that the last read has failed to decode.
    fn bad_offset(&self) -> Option<i64> {
        None
    }

    /// Asks it to emit at most so many rows at once.
    fn limit_chunks(&mut self, _rows: usize) {}
    /// Whether all partitions have reached those offsets.
    fn is_held(&self) -> bool {
        false
    }
    /// Adds the positions behind the emitted rows to an epoch.
    fn checkpoint(&mut self, epoch: &mut Epoch) -> Result<()>;
    /// Whether it ends when its present partitions have finished.
    fn is_bounded(&self) -> bool {
        true
    }
    /// Offsets not yet read.
    fn lag(&self) -> u64 {
        0
    }
    /// Records sent to the dead-letter topic.
    fn dead_letters(&self) -> u64 {
        0
    }
    /// Records that `ignore-parse-errors` has left out.
    fn skipped(&self) -> u64 {
        0
    }
    /// The size of the dead letters that wait for the next checkpoint.
    fn buffered_bytes(&self) -> usize {
        0
    }
}
