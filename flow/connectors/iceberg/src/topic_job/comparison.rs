//! Compares a table's keys with its topic's, after compaction has removed unread records.
//!
//! Compaction keeps the last record of each key, unless that is a tombstone and has expired. So a
//! row is current if the topic still has a record that the connector has applied to it.

use flow_connector_api::Result;
use flow_connector_api::source::Positions;
use flow_connector_api::table_sink::TableSink;
use flow_kafka::client::TopicReader;
use thalweg_client::OffsetAt;

use super::Runtime;
use super::offsets::list_offsets;
use super::placement::Placement;
use super::recall::recall_keys;
use super::start::open_sink;
use crate::commit::Offsets;

/// Reports a gap unless the partitions in `complete` show that each row of the table is current.
/// The connector has read every record before those offsets, or has already compared the result.
pub(super) async fn compare_keys(
    runtime: &Runtime<'_>,
    section: &TableSink,
    complete: &Offsets,
) -> Result<()> {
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
    let mut reader = TopicReader::open(client, topic, &options, &Positions::new()).await?;
    let mut starts = list_offsets(client, topic, complete, OffsetAt::Earliest).await?;
    let ends = list_offsets(client, topic, complete, OffsetAt::LastStable).await?;
    starts.retain(|partition, start| *start < ends[partition]);

    // A record that is compacted meanwhile has a successor behind those ends, so the reading has no
    // fixed end. A bad or filtered record proves a row only if it has replaced no unread change.
    let partitions = client.topic(topic).await?.partitions.len();
    let mut placement = Placement::new(partitions, section.format);
    recall_keys(
        runtime,
        &mut sink,
        &mut reader,
        &starts,
        &Offsets::new(),
        complete,
        |partition, record| placement.note(partition, record.key.as_deref()),
    )
    .await?;

    let count = match sink.writer() {
        Some(writer) => writer.count_rows_without_arrival().await?,
        None => None,
    };
    if count != Some(0) {
        return context.gap(format_args!(
            "compaction has removed unread records from topic '{topic}', which has no record left \
             for {} of the table's rows, so their deletions or last changes may be lost; drop the \
             table and use --reset to write it again",
            count.map_or("some".to_owned(), |it| it.to_string())
        ));
    }
    if placement.has_respelled_keys() {
        return context.gap(format_args!(
            "compaction has removed unread records from topic '{topic}', whose keys have more than \
             one schema; a tombstone does not compact the records with another one, so the table \
             may have deleted rows, and must be written from a new topic"
        ));
    }
    let used_partitions = ends.values().filter(|end| **end > 0).count();
    if used_partitions > 1 && placement.may_have_moved_keys() {
        return context.gap(format_args!(
            "compaction has removed unread records from topic '{topic}', whose keys may have \
             changed partitions, as when partitions are added or a producer has its own \
             partitioner; the table then has old rows of keys whose tombstones have expired, and \
             must be written from a new topic"
        ));
    }
    context.log("the table's keys agree with the topic's");
    Ok(())
}
