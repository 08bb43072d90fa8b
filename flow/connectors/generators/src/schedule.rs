//! The `schedule` of a dataflow: a record at each time that a cron expression names.

use flow_connector_api::table::{
    Availability, Capabilities, ConsoleAccess, Context, Intake, Output, Source, TableConnector,
};
use flow_dataflow::Schedule;
use flow_model::{Changelog, Options, Row, Value};
use flow_plan::Table;
use flow_state::epoch::Epoch;
use flow_state::{Checkpoints, Result, clock};

const PARTITION: &str = "schedule";

/// The source that emits a record whenever its schedule is due.
pub(super) struct ScheduleSource {
    schedule: Schedule,
    next_ms: Option<i64>,
    key: Vec<u8>,
    /// The time up to which records were emitted, until it is in an epoch.
    unsaved_ms: Option<i64>,
}

impl ScheduleSource {
    pub(super) fn open(table: &Table, checkpoints: &Checkpoints) -> Result<Self> {
        let schedule = Schedule::parse(table.options.required("cron")?)?;
        let done_ms = checkpoints.get(PARTITION)?.unwrap_or_else(clock::now_ms);
        Ok(Self {
            next_ms: schedule.next_after(done_ms),
            schedule,
            key: checkpoints.key(PARTITION),
            unsaved_ms: Some(done_ms),
        })
    }
}

impl Source for ScheduleSource {
    fn refresh(&mut self) -> Result<usize> {
        Ok(1)
    }

    fn partition_name(&self, _: usize) -> &str {
        PARTITION
    }

    fn availability(&self, _: usize) -> Availability {
        match self.next_ms {
            Some(time) if time <= clock::now_ms() => Availability::Ready,
            _ => Availability::CaughtUp,
        }
    }

    /// Of the times that the job has missed, only the first gives a record.
    fn read(&mut self, _: usize, intake: &mut dyn Intake) -> Result<()> {
        let Some(time) = self.next_ms else {
            return Ok(());
        };
        let done_ms = time.max(clock::now_ms());
        (self.next_ms, self.unsaved_ms) = (self.schedule.next_after(done_ms), Some(done_ms));
        let value = Value::Bytes(time.to_string().as_bytes().into());
        intake
            .push(vec![Row::insert(vec![
                Value::Null,
                value,
                Value::millis(time),
            ])])
            .map_err(|error| error.locate(|_| format!("schedule at {}", clock::format_ms(time))))
    }

    fn checkpoint(&mut self, epoch: &mut Epoch) -> Result<()> {
        if let Some(time) = self.unsaved_ms.take() {
            epoch.checkpoint(self.key.clone(), &time);
        }
        Ok(())
    }

    fn is_bounded(&self) -> bool {
        false
    }
}

/// Produces the records of a schedule. Only the plans of dataflows have such tables.
pub struct ScheduleConnector;

impl TableConnector for ScheduleConnector {
    fn names(&self) -> &'static [&'static str] {
        &["schedule"]
    }

    fn capabilities(&self, _: &Options) -> Capabilities {
        Capabilities {
            output: Output::Refused,
            has_lookups: false,
            has_periodic_watermark: false,
            can_be_read_back: false,
            takes_job_settings: false,
            is_in_catalog: false,
            console: ConsoleAccess::Refused,
        }
    }

    fn check_source(&self, table: &Table) -> Result<Changelog, String> {
        Schedule::parse(table.options.required("cron")?).map(|_| Changelog::Append)
    }

    fn check_sink(&self, _: &Table) -> Result<Changelog, String> {
        Err("a schedule cannot be written".to_owned())
    }

    fn open_source(
        &self,
        source: &flow_plan::Source,
        _: &Context,
        checkpoints: Checkpoints,
    ) -> Result<Box<dyn Source>> {
        Ok(Box::new(ScheduleSource::open(&source.table, &checkpoints)?))
    }
}
