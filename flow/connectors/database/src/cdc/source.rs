//! Runs a table's reader on a thread of its own, and commits its positions with the job's epochs.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::thread::{self, JoinHandle, Thread};

use async_trait::async_trait;
use flow_connector_api::source::Positions;
use flow_connector_api::table::{Availability, Context, Emit, Source};
use flow_model::Row;
use flow_state::epoch::Epoch;
use flow_state::{Checkpoints, Result, to_json};
use tokio::sync::mpsc::error::TryRecvError;
use tokio::sync::mpsc::{Receiver, Sender, channel};

use super::Database;
use super::options::{Capture, CdcTable};
use super::rows::RowMaker;
use crate::capture::{Batch, Consumer, Request};

/// A batch can be a whole chunk of a snapshot, so few of them wait.
const BATCHES_MAX: usize = 1;

/// A batch whose changes have become rows, in the sizes that the engine takes.
struct Delivery {
    slices: Vec<Vec<Row>>,
    batch: Batch,
}

/// The job's side of a CDC table, which receives rows and positions from the reader's thread.
pub(crate) struct CdcSource {
    table: String,
    deliveries: Receiver<flow_connector_api::Result<Delivery>>,
    reader: Option<JoinHandle<()>>,
    next: Option<Delivery>,
    /// Its availability when nothing waits.
    idle: Availability,
    lag: u64,
    checkpoints: Checkpoints,
    /// The changed positions of the batches since the last epoch.
    positions: BTreeMap<String, Option<serde_json::Value>>,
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
        if let Capture::Postgres(capture) = &mut table.capture {
            capture.is_temporary = context.generation.is_none();
        }

        let (sender, deliveries) = channel(BATCHES_MAX);
        let state = context.generation.as_ref().map(|(state, _)| state.clone());
        let reader = Reader {
            job: context.job.clone(),
            state: state.unwrap_or_else(|| fastrand::u64(..).to_string()),
            request: table.request,
            positions: checkpoints.all()?,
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
            thread.spawn(move || runtime.block_on(reader.run(table.capture)))
        });

        Ok(Self {
            table: source.table.name.clone(),
            deliveries,
            reader: Some(thread.map_err(|cause| format!("cannot start a thread: {cause}"))?),
            next: None,
            idle: Availability::Loading,
            lag: 0,
            checkpoints,
            positions: BTreeMap::new(),
            acknowledge: None,
        })
    }

    /// Notes a batch whose rows the engine has.
    fn pass(&mut self, batch: Batch) {
        self.positions.extend(batch.positions);
        self.acknowledge = batch.acknowledge.or(self.acknowledge.take());
        self.lag = batch.lag;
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
                Ok(Ok(delivery)) if delivery.slices.is_empty() => self.pass(delivery.batch),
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

    fn read(&mut self, _: usize, emit: &mut Emit<'_>) -> Result<()> {
        if let Some(Delivery { slices, batch }) = self.next.take() {
            let emitted = slices.into_iter().try_for_each(emit);
            emitted
                .map_err(|error| error.locate(|_| format!("a row of table `{}`", self.table)))?;
            self.pass(batch);
        }
        Ok(())
    }

    fn checkpoint(&mut self, epoch: &mut Epoch) -> Result<()> {
        for (name, value) in std::mem::take(&mut self.positions) {
            epoch
                .checkpoints
                .push((self.checkpoints.key(&name), value.as_ref().map(to_json)));
        }
        epoch.acknowledgements.extend(self.acknowledge.take());
        Ok(())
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

/// The state of the thread that reads the database for a CDC table.
struct Reader {
    job: String,
    state: String,
    request: Request,
    positions: Positions,
    maker: RefCell<RowMaker>,
    slice_rows: usize,
    sender: Sender<flow_connector_api::Result<Delivery>>,
    job_thread: Thread,
}

impl Reader {
    async fn run(self, capture: Capture) {
        let job = self.job.clone();
        let context = flow_connector_api::Context {
            name: self.job.clone(),
            state: self.state.clone(),
            topic: String::new(),
            topic_id: String::new(),
            directory: Default::default(),
            secrets: Default::default(),
            continues_after_gap: false,
            logger: Box::new(move |message| {
                flow_state::log::relay(&format!("job '{job}': {message}"))
            }),
        };

        let (request, positions) = (&self.request, &self.positions);
        let result = match capture {
            Capture::MySql(capture) => capture.read(request, &context, positions, &self).await,
            Capture::Postgres(capture) => capture.read(request, &context, positions, &self).await,
        };
        if let Err(error) = result {
            self.send(Err(error)).await;
        }
    }

    async fn send(&self, delivery: flow_connector_api::Result<Delivery>) {
        // If the job has ended, the reader is about to be cancelled.
        if self.sender.send(delivery).await.is_ok() {
            self.job_thread.unpark();
        }
    }
}

#[async_trait(?Send)]
impl Consumer for Reader {
    async fn take(&self, mut batch: Batch) -> flow_connector_api::Result<()> {
        let (mut slices, mut rows) = (Vec::new(), Vec::new());
        for change in std::mem::take(&mut batch.changes) {
            self.maker.borrow_mut().push(change, &mut rows)?;
            if rows.len() >= self.slice_rows {
                slices.push(std::mem::take(&mut rows));
            }
        }
        slices.extend((!rows.is_empty()).then_some(rows));

        self.send(Ok(Delivery { slices, batch })).await;
        Ok(())
    }

    async fn closed(&self) {
        self.sender.closed().await;
    }
}
