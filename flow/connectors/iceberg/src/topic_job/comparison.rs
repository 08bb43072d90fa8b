//! Repairs a table by its topic's keys, after compaction has removed unread records.
//!
//! Compaction keeps the last record of each key, unless that is a tombstone and has expired. So a
//! row is current if the topic still has a record that the connector has applied to it.

use std::collections::BTreeSet;

use flow_connector_api::Result;
use flow_connector_api::source::Positions;
use flow_connector_api::table_sink::{RecordFormat, TableSink};
use flow_kafka::client::{TopicReader, list_offsets};
use flow_kafka::reconcile::{Consumer, Evidence, Obstacle, Survey};
use thalweg_client::OffsetAt;

use super::Runtime;
use super::compaction::Holes;
use super::recall::recall_keys;
use super::start::open_sink;
use crate::commit::Offsets;
use crate::write::TableWriter;

/// Deletes the rows for which the partitions in `complete` have no record left, or reports a gap if
/// that does not show that they were deleted. The writer must have nothing staged.
///
/// The connector has read every record before those offsets, or has already compared the result.
/// Returns the warning for a loss that stays.
pub(super) async fn compare_keys(
    runtime: &Runtime<'_>,
    section: &TableSink,
    complete: &Offsets,
    holes: &Holes,
    may_leave_out: bool,
    writer: &mut TableWriter,
) -> Result<Option<String>> {
    let (context, client) = (runtime.context, runtime.job.client());
    let topic = &context.topic;
    context.log("unread records were compacted; comparing the table's keys with the topic's");
    // This sink never commits, so the records ahead of the table add no columns out of turn.
    let memory_bytes = runtime.job.memory_bytes() / 2;
    let mut sink = open_sink(runtime, section, memory_bytes).await?;
    if sink.writer().is_none() {
        return Err(format!("table {} was dropped", section.table).into());
    }

    let options = runtime.reader_options.clone();
    let mut reader = TopicReader::open(
        client,
        topic,
        &options,
        &Positions::new(),
        Default::default(),
    )
    .await?;
    let mut starts = list_offsets(client, topic, complete, OffsetAt::Earliest).await?;
    let ends = list_offsets(client, topic, complete, OffsetAt::LastStable).await?;
    starts.retain(|partition, start| *start < ends[partition]);

    // A record that is compacted meanwhile has a successor behind those ends, so the reading has no
    // fixed end. A record that is left out proves a row only if it has replaced no unread change.
    let has_json_values = section.format == RecordFormat::Json;
    let mut survey = Survey::new(topic, reader.partition_count(), &ends, has_json_values);
    if section.source_table.is_some() {
        survey.include_tables(client, &ends).await?;
    }
    let (from, to, noted) = (&starts, &Offsets::new(), Some(&mut survey));
    recall_keys(runtime, &mut sink, &mut reader, from, to, complete, noted).await?;

    let count = match sink.writer() {
        Some(witness) => witness.count_rows_without_arrival().await?,
        None => None,
    };
    let starts = list_offsets(client, topic, complete, OffsetAt::Earliest).await?;
    let is_displaced = section
        .source_table
        .as_ref()
        .is_some_and(|it| survey.has_only_others(it));
    let other_origin = if survey.has_shared_keys() {
        Some(Obstacle::SharedKeys)
    } else if count == Some(0) {
        None
    } else if is_displaced {
        Some(Obstacle::SharedKeys)
    } else if holes.has_other_rows || sink.has_other_writers() {
        Some(Obstacle::OtherWriter)
    } else if sink.has_recalled_other_key() || count.is_none() {
        Some(Obstacle::OtherKey)
    } else {
        starts
            .values()
            .any(|it| *it > 0)
            .then_some(Obstacle::Retention)
    };
    // If no tombstone is lost and no record is left out, those rows were not deleted.
    let lossy = &BTreeSet::from_iter(holes.uncompared.keys().copied()) - &holes.replaced;
    let may_be_deleted = !lossy.is_empty() || may_leave_out;
    let obstacle = other_origin
        .clone()
        .filter(|_| may_be_deleted)
        .or(survey.obstacle(&lossy)?);
    let evidence = Evidence::proven_if(may_leave_out || !holes.is_suspected);
    let warning = obstacle.map_or(Ok(None), |it| {
        Consumer::Iceberg.report(context, evidence, &it)
    })?;

    let deleted = count.filter(|it| *it > 0 && other_origin.is_none());
    if let Some((count, witness)) = deleted.zip(sink.writer()) {
        writer.delete_rows_without_arrival(witness).await?;
        context.log(format_args!("warning: deleted {count} of the table's rows, for which the topic has no usable record left"));
    } else if warning.is_none() {
        context.log(match other_origin {
            None => "the table's keys agree with the topic's",
            Some(_) => "some rows have no record, but no deletion is missing",
        });
    }
    Ok(warning)
}
