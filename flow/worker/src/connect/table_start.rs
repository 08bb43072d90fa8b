//! Chooses where a table's connector starts to read, and notices records that the topic has lost
//! while the connector was stopped.

use std::sync::Arc;

use flow_connect::Result;
use flow_connect::kafka::{Start, TOPIC_ID, TopicReader};
use flow_connect::source::Positions;
use flow_connect::table::TableSink;
use flow_iceberg::topic::TopicSink;
use flow_iceberg::write::Offsets;
use thalweg_client::OffsetAt;

use super::offsets::list_offsets;
use super::recall::recall_keys;
use super::runtime::Runtime;
use crate::connectors::kafka::registry;

pub(super) async fn open_sink<'a>(
    runtime: &Runtime<'a>,
    section: &'a TableSink,
    memory_bytes: usize,
) -> Result<TopicSink<'a>> {
    let registry = registry::of_process(&runtime.environment.cluster, None)?;
    TopicSink::open(section, runtime.context, Arc::new(registry), memory_bytes).await
}

/// How far other jobs have written the partitions of `starts` to the table. At a first start, one
/// of them may be this connector under an earlier name.
pub(super) fn offsets_of_other_jobs(
    runtime: &Runtime<'_>,
    sink: &TopicSink<'_>,
    starts: &Offsets,
) -> Result<Offsets> {
    let mut furthest = Offsets::new();
    for (job, mut offsets) in sink.jobs(runtime.context)? {
        offsets.retain(|partition, _| starts.contains_key(partition));
        if !offsets.is_empty() {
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
    let has_begun = !stored.is_empty() || runtime.positions.contains_key(TOPIC_ID);
    let mut offsets = Offsets::new();
    for (&partition, &start) in starts {
        let is_added = has_begun && !runtime.positions.contains_key(&partition.to_string());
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

/// Reports a gap if the table has a row of whose key the partitions in `read` have no record left.
/// Compaction keeps the last record of each key, unless that is a tombstone and has expired.
pub(super) async fn check_rows_have_records(
    runtime: &mut Runtime<'_>,
    section: &TableSink,
    read: &Offsets,
) -> Result<()> {
    let (context, client) = (runtime.context, Arc::clone(&runtime.claim.client));
    context.log("unread records were compacted; comparing the table's keys with the topic's");
    // This sink never commits, so the records ahead of the table add no columns out of turn.
    let mut sink = open_sink(
        runtime,
        section,
        runtime.environment.memory.table_writer() / 2,
    )
    .await?;
    let options = runtime
        .file
        .meta
        .reader_options_from(Start::FromBeginning(0));
    let mut reader =
        TopicReader::open(&client, &context.topic, &options, &Positions::new()).await?;
    let mut starts = list_offsets(&client, &context.topic, read, OffsetAt::Earliest).await?;
    let ends = list_offsets(&client, &context.topic, read, OffsetAt::LastStable).await?;
    starts.retain(|partition, start| *start < ends[partition]);
    // A bad or filtered record that the table has passed proves that no later tombstone has
    // expired. An unread one may itself have replaced a tombstone.
    let passed = sink
        .writer()
        .map(|it| it.offsets().clone())
        .unwrap_or_default();
    // A record that is compacted meanwhile has a successor behind those ends.
    recall_keys(
        runtime,
        &mut sink,
        &mut reader,
        &starts,
        &Offsets::new(),
        &passed,
    )
    .await?;

    let count = match sink.writer() {
        Some(writer) => writer.count_rows_without_arrival().await?,
        None => None,
    };
    if count == Some(0) {
        return Ok(());
    }
    context.gap(format_args!(
        "compaction has removed unread records from topic '{}', which has no record left for {} of \
         the table's rows, so their deletions may be lost; drop the table and use --reset to write \
         it again",
        context.topic,
        count.map_or("some".to_owned(), |it| it.to_string())
    ))
}
