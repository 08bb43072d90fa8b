//! Reads what a job or Flink has written to a sink, with the source of the sink's connector.

use std::sync::Arc;
use std::time::Duration;

use flow_connect::tables as connectors;
use flow_connector_api::table::{Availability, Context, Emit};
use flow_kafka::table::history::History;
use flow_kafka::table::{ON_GAP, is_kafka};
use flow_model::Need;
use flow_plan::{Sink, Source, Table};
use flow_state::cluster::ClusterConfig;
use flow_state::{Error, LocalStore, MemoryBudget, Result};

use super::stored;
use crate::job::Control;

/// The starts of the options that select a part of a table, or make reading it endless.
const READING_OPTIONS: [&str; 8] = [
    "scan.",
    "source.",
    "streaming",
    "start",
    "end-",
    "snapshot-id",
    "as-of-",
    "tag",
];
/// How long a stop may go unnoticed.
const WAIT_MAX: Duration = Duration::from_millis(100);

pub(crate) fn is_readable(table: &Table) -> bool {
    connectors::capabilities(table).is_some_and(|it| it.can_be_read_back)
}

/// A bounded source of all rows that a sink has now.
pub(crate) fn source_of(sink: &Sink) -> Source {
    let mut table = sink.table.clone();
    let is_for_reading = |key: &str| READING_OPTIONS.iter().any(|it| key.starts_with(it));
    let options = sink.table.options.iter();
    table.options = options.filter(|(key, _)| !is_for_reading(key)).collect();
    if is_kafka(&table) {
        table.options.set("scan.startup.mode", "earliest-offset");
        table.options.set("scan.bounded.mode", "latest-offset");
        table.options.set(ON_GAP, "continue");
        table
            .options
            .set("properties.isolation.level", "read_committed");
    }

    Source {
        needs: vec![Need::All; table.columns.len()],
        table,
        changelog: sink.changelog,
        needs_old_rows: false,
        has_untracked_rows: false,
        has_watermark: false,
        watermark_lags: false,
        watermark_interval_ms: None,
    }
}

/// The sum of the end offsets of a Kafka sink; none for other sinks.
pub(crate) async fn end(sink: &Sink, defaults: &ClusterConfig) -> Result<Option<i64>> {
    if !is_kafka(&sink.table) {
        return Ok(None);
    }
    match History::open(&source_of(sink), defaults).await {
        Ok(history) => Ok(Some(history.extents.iter().map(|it| it.retained.end).sum())),
        // The topic is created with its first record.
        Err(Error::Failed(_) | Error::Denied(_)) => Ok(Some(0)),
        Err(error) => Err(error),
    }
}

/// Emits all rows of a sink. It waits for the transactions that are open in it.
pub(crate) fn read(
    sink: &Sink,
    context: &Context,
    control: &Control,
    emit: &mut Emit<'_>,
) -> Result<()> {
    read_source(&source_of(sink), context, control, emit)
}

/// Emits all rows of a bounded source.
pub(crate) fn read_source(
    source: &Source,
    context: &Context,
    control: &Control,
    emit: &mut Emit<'_>,
) -> Result<()> {
    let store = Arc::new(LocalStore::temporary(MemoryBudget::SCRATCH)?);
    let mut source = connectors::open_source(source, context, stored::checkpoints(&store))?;
    loop {
        control.check_stop()?;
        let (mut is_finished, mut has_read) = (true, false);
        for partition in 0..source.refresh()? {
            is_finished &= source.availability(partition) == Availability::Finished;
            if source.availability(partition) == Availability::Ready {
                source.read(partition, &mut &mut *emit)?;
                has_read = true;
            }
        }

        if is_finished && source.is_bounded() {
            return Ok(());
        } else if !has_read {
            std::thread::park_timeout(WAIT_MAX);
        }
    }
}
