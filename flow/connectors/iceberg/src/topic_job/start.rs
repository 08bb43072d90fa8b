//! Chooses where a table's connector starts to read, and notices records that the topic has lost
//! while the connector was stopped.

use std::sync::Arc;

use flow_connector_api::table_sink::TableSink;
use flow_connector_api::{Context, Result};
use flow_kafka::client::{Start, TOPIC_ID};
use flow_kafka::table::registry;

use super::Runtime;
use crate::commit::Offsets;
use crate::topic::TopicSink;

pub(super) async fn open_sink<'a, 'b: 'a>(
    runtime: &Runtime<'b>,
    section: &'a TableSink,
    memory_bytes: usize,
) -> Result<TopicSink<'a>> {
    let registry = registry::of_process(runtime.job.cluster(), None)?;
    TopicSink::open(section, runtime.context, Arc::new(registry), memory_bytes).await
}

/// How far other jobs have written the partitions of `starts` to the table. At a first start, one
/// of them may be this connector under an earlier name.
pub(super) fn offsets_of_other_jobs(
    runtime: &Runtime<'_>,
    section: &TableSink,
    sink: &mut TopicSink<'_>,
    starts: &Offsets,
) -> Result<Offsets> {
    let has_key = !section.key().is_empty()
        || sink
            .writer()
            .is_some_and(|it| it.schema().identifier_field_ids().len() > 0);
    // Two jobs can take different rows from one topic, or the user may know where the other has ended.
    let is_chosen = section.names_start
        && (runtime.job.has_transforms()
            || section.source_table.is_some()
            || runtime.reader_options.start != Start::FromBeginning(0));
    let may_repeat = has_key
        || is_chosen
        || sink.replaces_rows()
        || runtime.job.positions().contains_key(TOPIC_ID);

    let mut furthest = Offsets::new();
    for (job, mut offsets) in sink.jobs(runtime.context)? {
        offsets.retain(|partition, _| starts.contains_key(partition));
        if !offsets.is_empty() && !may_repeat {
            return Err(format!(
                "job '{job}' has written topic '{}' to table {}, so this job would repeat its rows; give it that name to continue, \
                 or choose another `table`. A job whose transforms take other rows needs `meta.consumer.offset.start`",
                runtime.context.topic, section.table
            )
            .into());
        } else if !offsets.is_empty() {
            runtime.context.log(format_args!(
                "warning: job '{job}' has written the same topic to the table; this job has its own \
                 offsets, and writes those records again"
            ));
        }
        for (partition, offset) in offsets {
            let known = furthest.entry(partition).or_default();
            *known = offset.max(*known);
        }
    }
    Ok(furthest)
}

/// Where each partition is read from. Reports a gap if that is behind what the table has.
pub(super) fn first_offsets(
    runtime: &Runtime<'_>,
    starts: &Offsets,
    log_starts: &Offsets,
    stored: &Offsets,
    of_other_jobs: &Offsets,
) -> Result<Offsets> {
    let has_begun = !stored.is_empty() || runtime.job.positions().contains_key(TOPIC_ID);
    let mut offsets = Offsets::new();
    for (&partition, &start) in starts {
        let is_added = has_begun && !runtime.job.positions().contains_key(&partition.to_string());
        let first = start.max(log_starts[&partition]);
        let inherited = of_other_jobs.get(&partition).copied().unwrap_or(0);
        let needed = match stored.get(&partition) {
            Some(offset) => *offset,
            None if is_added => 0,
            None if has_begun => start,
            None if !of_other_jobs.is_empty() && inherited < log_starts[&partition] => inherited,
            None => first,
        };
        if needed < first {
            runtime.context.gap(format_args!(
                "partition {partition} of topic '{}' starts at offset {first}, but the table ends \
                 at {needed}",
                runtime.context.topic
            ))?;
        }
        offsets.insert(partition, needed.max(first));
    }
    Ok(offsets)
}

/// A first start takes the topic as it is, although upserts need all of its history.
pub(super) fn warn_of_deleted_records(context: &Context, log_starts: &Offsets) {
    if let Some((partition, start)) = log_starts.iter().find(|(_, start)| **start > 0) {
        context.log(format_args!(
            "warning: partition {partition} of topic '{}' starts at offset {start}, so the table \
             will lack the changes before it",
            context.topic
        ));
    }
}
