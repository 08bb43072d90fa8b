//! Reads a table ahead of the job, which stores the position behind each chunk that it takes.

use std::thread::{self, Thread};
use std::time::Duration;

use flow_connector_api::table::{Availability, Context, Intake, Source, spread};
use flow_model::{Row, Value};
use flow_state::epoch::Epoch;
use flow_state::{Checkpoints, Error, Result};
use tokio::sync::mpsc::{Receiver, Sender, channel};

use super::table::IcebergTable;
use super::task::Task;
use crate::catalog::Catalog;
use crate::read::{Position, Request, TableReader};

const POSITION: &str = "position";

/// Rows from the reader's thread, with the position after them.
struct Chunk {
    rows: Vec<Vec<Value>>,
    end: Position,
    /// The availability of the source after these rows.
    availability: Availability,
}

/// The side of a source that reads the table on its own thread.
struct Producer {
    chunks: Sender<Chunk>,
    job: Thread,
    /// How often to check for new snapshots; `None` for a bounded read.
    monitor_interval: Option<Duration>,
}

impl Producer {
    async fn run(&self, mut reader: TableReader) -> Result<()> {
        loop {
            while let Some(rows) = reader.next().await? {
                self.send(rows, &reader, Availability::Loading).await?;
            }
            let Some(interval) = self.monitor_interval else {
                return self.send(Vec::new(), &reader, Availability::Finished).await;
            };

            self.send(Vec::new(), &reader, Availability::CaughtUp)
                .await?;
            while reader.is_at_last_snapshot() {
                tokio::time::sleep(interval).await;
                reader.refresh().await?;
            }
        }
    }

    async fn send(
        &self,
        rows: Vec<Vec<Value>>,
        reader: &TableReader,
        availability: Availability,
    ) -> Result<()> {
        let end = reader.position().clone();
        let sent = self
            .chunks
            .send(Chunk {
                rows,
                end,
                availability,
            })
            .await;
        self.job.unpark();
        sent.map_err(|_| Error::Stopped)
    }
}

/// The job's side of a source, which receives chunks and checkpoints their positions.
struct IcebergSource {
    name: String,
    task: Task,
    chunks: Receiver<Chunk>,
    next: Option<Chunk>,
    availability: Availability,
    is_bounded: bool,
    /// The columns that the job uses.
    columns: Vec<usize>,
    width: usize,
    /// The position, if it has moved since the last checkpoint.
    advanced: Option<Position>,
    checkpoint_key: Vec<u8>,
}

pub(crate) fn open_source(
    source: &flow_plan::Source,
    context: &Context,
    checkpoints: &Checkpoints,
) -> Result<Box<dyn Source>> {
    let (table, width) = (
        IcebergTable::parse(&source.table)?,
        source.table.columns.len(),
    );
    let columns = Vec::from_iter((0..width).filter(|at| source.needs[*at].any()));
    let is_bounded = table.selection.is_bounded();

    let catalog = Catalog::new(&table.config.for_reading())?;
    let request = Request {
        ident: table.ident,
        selection: table.selection,
        fields: columns
            .iter()
            .map(|at| table.definition.fields[*at].clone())
            .collect(),
        memory_bytes: context.table_bytes(),
    };
    let reader = context.runtime.block_on(TableReader::open(
        catalog,
        request,
        checkpoints.get(POSITION)?,
    ))?;

    let (sender, chunks) = channel(1);
    let producer = Producer {
        chunks: sender,
        job: thread::current(),
        monitor_interval: (!is_bounded).then_some(table.monitor_interval),
    };
    Ok(Box::new(IcebergSource {
        name: source.table.name.clone(),
        // The choice of the snapshot is committed before the job can have added to the table.
        advanced: Some(reader.position().clone()),
        task: Task::spawn(&context.runtime, async move || producer.run(reader).await)?,
        chunks,
        next: None,
        availability: Availability::Loading,
        is_bounded,
        columns,
        width,
        checkpoint_key: checkpoints.key(POSITION),
    }))
}

impl Source for IcebergSource {
    fn refresh(&mut self) -> Result<usize> {
        self.next = self.next.take().or_else(|| self.chunks.try_recv().ok());
        if self.next.is_none() {
            self.task
                .check()
                .map_err(|error| error.in_table(&self.name))?;
        }
        Ok(1)
    }

    fn partition_name(&self, _: usize) -> &str {
        "rows"
    }

    fn availability(&self, _: usize) -> Availability {
        self.next
            .as_ref()
            .map_or(self.availability, |_| Availability::Ready)
    }

    fn read(&mut self, _: usize, intake: &mut dyn Intake) -> Result<()> {
        let Some(chunk) = self.next.take() else {
            return Ok(());
        };
        let mut rows = Vec::from_iter(chunk.rows.into_iter().map(Row::insert));
        for row in &mut rows {
            spread(row, &self.columns, self.width);
        }
        intake
            .push(rows)
            .map_err(|error| error.locate(|_| format!("a row of table `{}`", self.name)))?;

        self.availability = chunk.availability;
        self.advanced = Some(chunk.end);
        Ok(())
    }

    fn checkpoint(&mut self, epoch: &mut Epoch) -> Result<()> {
        if let Some(position) = self.advanced.take() {
            epoch.checkpoint(self.checkpoint_key.clone(), &position);
        }
        Ok(())
    }

    fn is_bounded(&self) -> bool {
        self.is_bounded
    }
}
