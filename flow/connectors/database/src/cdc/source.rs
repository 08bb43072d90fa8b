//! Runs a table's reader on a thread of its own, and commits its positions with the job's epochs.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::thread::{self, JoinHandle};

use flow_connector_api::source_host::Writes;
use flow_connector_api::table::{Availability, Context, Intake, Source, Unfinished};
use flow_state::epoch::Epoch;
use flow_state::{Checkpoints, Result, to_json};
use tokio::sync::mpsc::error::TryRecvError;
use tokio::sync::mpsc::{Receiver, channel};

use super::Database;
use super::options::{Capture, CdcTable};
use super::reader::{Delivery, Reader};
use super::rows::RowMaker;
use super::sent_rows::RowCodec;
use crate::capture::Batch;
use crate::mirror::Rows;

/// A batch can be a whole chunk of a snapshot, so few of them wait.
const BATCHES_MAX: usize = 1;

/// The job's side of a CDC table, which receives rows and positions from the reader's thread.
pub(crate) struct CdcSource {
    table: String,
    deliveries: Receiver<flow_connector_api::Result<Delivery>>,
    reader: Option<JoinHandle<()>>,
    next: Option<Delivery>,
    /// Its availability when nothing waits.
    idle: Availability,
    lag: u64,
    has_caught_up: bool,
    checkpoints: Checkpoints,
    /// The changed positions of the batches since the last epoch.
    positions: BTreeMap<String, Option<serde_json::Value>>,
    /// The changes of the mirror since the last epoch.
    writes: Writes,
    acknowledge: Option<Box<dyn FnOnce() + Send + Sync>>,
}

impl CdcSource {
    pub(super) fn open(
        source: &flow_plan::Source,
        database: Database,
        context: &Context,
        checkpoints: Checkpoints,
    ) -> Result<Self> {
        let mut table = CdcTable::parse(&source.table, database)?;
        let maker = RowMaker::new(source, database, &table)?;
        table.request.id = String::from_utf8_lossy(&checkpoints.key("")).into_owned();
        table.request.columns = Some(maker.columns());
        if let Capture::Postgres(capture, _) = &mut table.capture {
            capture.is_temporary = context.generation.is_none();
        }

        let (sender, deliveries) = channel(BATCHES_MAX);
        let state = context.generation.as_ref().map(|(state, _)| state.clone());
        let state = state.unwrap_or_else(|| fastrand::u64(..).to_string());
        let (job, positions) = (context.job.clone(), checkpoints.all()?);
        let reader = Reader {
            request: table.request,
            codec: RowCodec::new(&maker),
            sent: RefCell::new(Rows::new(checkpoints.clone())),
            staged: RefCell::default(),
            shards: RefCell::default(),
            lag: 0.into(),
            is_in_snapshot: false.into(),
            maker: RefCell::new(maker),
            slice_rows: context.chunk_rows(),
            sender,
            job_thread: thread::current(),
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        let thread = runtime.and_then(|runtime| {
            let thread = thread::Builder::new().name("cdc".to_owned());
            thread.spawn(move || runtime.block_on(reader.run(table.capture, job, state, positions)))
        });

        Ok(Self {
            table: source.table.name.clone(),
            deliveries,
            reader: Some(thread.map_err(|cause| format!("cannot start a thread: {cause}"))?),
            next: None,
            idle: Availability::Loading,
            lag: 0,
            has_caught_up: false,
            checkpoints,
            positions: BTreeMap::new(),
            writes: Writes::default(),
            acknowledge: None,
        })
    }

    /// Notes a batch whose rows the engine has.
    fn pass(&mut self, batch: Batch, is_in_snapshot: bool) {
        self.positions.extend(batch.positions);
        self.acknowledge = batch.acknowledge.or(self.acknowledge.take());
        self.lag = batch.lag;
        self.has_caught_up |= batch.is_last || !batch.is_behind;
        self.has_caught_up &= !is_in_snapshot;
        self.idle = match (batch.is_last, batch.is_behind) {
            (true, _) => Availability::Finished,
            (false, true) => Availability::Loading,
            (false, false) => Availability::CaughtUp,
        };
    }
}

impl Source for CdcSource {
    fn refresh(&mut self) -> Result<usize> {
        while self.next.is_none() && self.idle != Availability::Finished {
            match self.deliveries.try_recv() {
                // A position alone must not keep the table from becoming idle.
                Ok(Ok(delivery))
                    if delivery.slices.is_empty() && delivery.writes.entries.is_empty() =>
                {
                    self.pass(delivery.batch, delivery.is_in_snapshot)
                }
                Ok(delivery) => self.next = Some(delivery?),
                Err(TryRecvError::Empty) => break,
                Err(TryRecvError::Disconnected) => {
                    return Err("internal error: the reader panicked".to_owned().into());
                }
            }
        }
        Ok(1)
    }

    fn partition_name(&self, _: usize) -> &str {
        "log"
    }

    fn availability(&self, _: usize) -> Availability {
        self.next
            .as_ref()
            .map_or(self.idle, |_| Availability::Ready)
    }

    fn read(&mut self, _: usize, intake: &mut dyn Intake) -> Result<()> {
        if let Some(Delivery {
            slices,
            batch,
            writes,
            is_in_snapshot,
        }) = self.next.take()
        {
            let emitted = slices.into_iter().try_for_each(|rows| intake.push(rows));
            emitted
                .map_err(|error| error.locate(|_| format!("a row of table `{}`", self.table)))?;
            self.writes.append(writes);
            self.pass(batch, is_in_snapshot);
        }
        Ok(())
    }

    fn checkpoint(&mut self, epoch: &mut Epoch) -> Result<()> {
        for (name, value) in std::mem::take(&mut self.positions) {
            epoch
                .checkpoints
                .push((self.checkpoints.key(&name), value.as_ref().map(to_json)));
        }
        let writes = std::mem::take(&mut self.writes);
        epoch.checkpoints.extend(writes.entries);
        epoch.acknowledgements.extend(writes.on_stored);
        epoch.acknowledgements.extend(self.acknowledge.take());
        Ok(())
    }

    fn incomplete(&self) -> Option<Unfinished> {
        (!self.has_caught_up).then_some(Unfinished::Backlog)
    }

    fn buffered_bytes(&self) -> usize {
        self.writes.bytes
    }

    fn lag(&self) -> u64 {
        self.lag
    }
}

impl Drop for CdcSource {
    /// The next reader of this table needs the slot that this one holds.
    fn drop(&mut self) {
        self.deliveries.close();
        drop(self.reader.take().map(JoinHandle::join));
    }
}
