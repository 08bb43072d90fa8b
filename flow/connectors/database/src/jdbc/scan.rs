//! Reads a whole table with one query, on a thread of its own.
//!
//! After a restart it continues behind the last primary key. Without one, it reads the committed
//! rows again, and goes on only if they are the same.

use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, sync_channel};
use std::thread::{self, Thread};

use flate2::Crc;
use flow_connector_api::table::{Availability, Context, Intake, Source, spread};
use flow_model::{Row, codec};
use flow_state::epoch::Epoch;
use flow_state::{Checkpoints, Result};
use serde::{Deserialize, Serialize};

use super::JdbcTable;
use super::database::{Scan, Scanned};

const POSITION: &str = "position";
/// A chunk ends early once its rows have this size.
const CHUNK_BYTES: usize = 1 << 20;
const CHANGED: &str = "the rows have changed since the job read a part of them, and there is no primary key to continue from; --reset starts over";

/// The checkpoint of a scan.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Position {
    /// The primary key of the last row. If it is empty, the number of rows and their CRC count.
    key: Vec<String>,
    rows: u64,
    checksum: u32,
    is_complete: bool,
}

/// Rows from the scan's thread, with the position after them.
struct Chunk {
    rows: Vec<Row>,
    end: Position,
}

/// The bounded source that reads a `jdbc` table.
pub(crate) struct JdbcScan {
    name: String,
    chunks: Receiver<Result<Chunk>>,
    next: Option<Chunk>,
    /// The columns that the job uses.
    columns: Vec<usize>,
    width: usize,
    is_complete: bool,
    /// The position, if it has moved since the last checkpoint.
    advanced: Option<Position>,
    checkpoint_key: Vec<u8>,
}

impl JdbcScan {
    pub(crate) fn open(
        source: &flow_plan::Source,
        context: &Context,
        checkpoints: &Checkpoints,
    ) -> Result<Self> {
        let (table, width) = (&source.table, source.table.columns.len());
        let JdbcTable {
            database, bounds, ..
        } = JdbcTable::parse(table)?;
        let start: Position = checkpoints.get(POSITION)?.unwrap_or_default();
        let columns = Vec::from_iter((0..width).filter(|at| source.needs[*at].any()));
        let scan = Scan {
            columns: columns
                .iter()
                .map(|at| table.columns[*at].clone())
                .collect(),
            bounds,
            after: start.key.clone(),
        };

        let (sender, chunks) = sync_channel(1);
        let (runtime, is_complete) = (context.runtime.clone(), start.is_complete);
        let mut collector = Collector {
            sender,
            job: thread::current(),
            rows_max: context.chunk_rows(),
            rows: Vec::new(),
            encoded: Vec::new(),
            checksum: Crc::new(),
            position: Position::default(),
            replayed: Some(start).filter(|start| start.key.is_empty() && start.rows > 0),
        };
        let work = move || {
            let result = runtime.block_on(database.scan(&scan, &mut |row| collector.take(row)));
            collector.finish(result);
        };
        if !is_complete {
            let started = thread::Builder::new().name("scan".to_owned()).spawn(work);
            started.map_err(|cause| format!("cannot start a thread: {cause}"))?;
        }

        Ok(Self {
            name: table.name.clone(),
            chunks,
            next: None,
            columns,
            width,
            is_complete,
            advanced: None,
            checkpoint_key: checkpoints.key(POSITION),
        })
    }
}

/// Gathers the rows of the query into chunks.
struct Collector {
    sender: SyncSender<Result<Chunk>>,
    job: Thread,
    rows_max: usize,
    rows: Vec<Row>,
    /// The rows that are not yet part of the checksum.
    encoded: Vec<u8>,
    checksum: Crc,
    position: Position,
    /// The position up to which rows are only compared.
    replayed: Option<Position>,
}

impl Collector {
    /// Returns whether to go on.
    fn take(&mut self, row: Scanned) -> bool {
        codec::put_all(&mut self.encoded, &row.values);
        self.position.rows += 1;
        self.position.key = row.key;

        if self.replayed.is_some() {
            self.update_checksum();
            let Position { rows, checksum, .. } = self.position;
            self.replayed
                .take_if(|end| end.rows == rows && end.checksum == checksum);
            return self.replayed.as_ref().is_none_or(|end| rows < end.rows);
        }

        self.rows.push(Row::insert(row.values));
        let is_full = self.rows.len() >= self.rows_max || self.encoded.len() >= CHUNK_BYTES;
        !is_full || self.send(Ok(()))
    }

    fn finish(mut self, result: flow_connector_api::Result<()>) {
        self.position.is_complete = true;
        self.send(match result {
            Ok(()) if self.replayed.is_some() => Err(CHANGED.to_owned().into()),
            result => result.map_err(Into::into),
        });
    }

    fn update_checksum(&mut self) {
        self.checksum.update(&self.encoded);
        self.encoded.clear();
        self.position.checksum = self.checksum.sum();
    }

    /// Sends the gathered rows, or an error. Returns whether the job still reads.
    fn send(&mut self, result: Result<()>) -> bool {
        self.update_checksum();
        let chunk = Chunk {
            rows: std::mem::take(&mut self.rows),
            end: self.position.clone(),
        };
        let sent = self.sender.send(result.map(|()| chunk));
        self.job.unpark();
        sent.is_ok()
    }
}

impl Source for JdbcScan {
    fn refresh(&mut self) -> Result<usize> {
        if self.next.is_none() && !self.is_complete {
            match self.chunks.try_recv() {
                Ok(chunk) => self.next = Some(chunk?),
                Err(TryRecvError::Empty) => {}
                Err(TryRecvError::Disconnected) => {
                    return Err("internal error: the scan panicked".to_owned().into());
                }
            }
        }
        Ok(1)
    }

    fn partition_name(&self, _: usize) -> &str {
        "rows"
    }

    fn availability(&self, _: usize) -> Availability {
        match self.next {
            Some(_) => Availability::Ready,
            None if self.is_complete => Availability::Finished,
            None => Availability::Loading,
        }
    }

    fn read(&mut self, _: usize, intake: &mut dyn Intake) -> Result<()> {
        let Some(Chunk { mut rows, end }) = self.next.take() else {
            return Ok(());
        };
        for row in &mut rows {
            spread(row, &self.columns, self.width);
        }
        intake
            .push(rows)
            .map_err(|error| error.locate(|_| format!("a row of table `{}`", self.name)))?;

        self.is_complete = end.is_complete;
        self.advanced = Some(end);
        Ok(())
    }

    fn checkpoint(&mut self, epoch: &mut Epoch) -> Result<()> {
        if let Some(position) = self.advanced.take() {
            epoch.checkpoint(self.checkpoint_key.clone(), &position);
        }
        Ok(())
    }
}
