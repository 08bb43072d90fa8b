//! Reads records of a topic only for the keys that they have in its table.

use flow_connector_api::source::Positions;
use flow_connector_api::{Error, Record, Result};
use flow_kafka::client::TopicReader;
use flow_kafka::reconcile::Survey;

use super::Runtime;
use crate::commit::Offsets;
use crate::topic::{Origin, TopicSink};

/// Shows the writer the keys of each partition from its start to its end, or without one to the end
/// of the log. It moves the reader. `survey` sees each record before the transforms.
///
/// Before the offsets in `passed`, a bad or filtered record shows the key that its tombstone would.
pub(super) async fn recall_keys(
    runtime: &Runtime<'_>,
    sink: &mut TopicSink<'_>,
    reader: &mut TopicReader,
    starts: &Offsets,
    ends: &Offsets,
    passed: &Offsets,
    mut survey: Option<&mut Survey>,
) -> Result<()> {
    let end_of = |partition: i32| ends.get(&partition).copied().unwrap_or(i64::MAX);
    let mut unread = starts.clone();
    unread.retain(|partition, start| *start < end_of(*partition));
    if unread.is_empty() {
        return Ok(());
    }

    let mut chain = runtime.job.load_transforms(&as_positions(starts)).await?;
    for (partition, start) in &unread {
        reader.seek(*partition, *start);
    }
    while !unread.is_empty() {
        for polled in reader.poll().await? {
            let (partition, end) = (polled.partition, end_of(polled.partition));
            if let Some(survey) = &mut survey {
                survey.note(partition, &polled.records)?;
            }
            for record in polled.records.iter().filter(|it| it.offset < Some(end)) {
                let outputs = chain.apply(record, &mut |_, _, _| {})?;
                let mut is_change = false;
                for output in outputs.unwrap_or_default() {
                    is_change |= recall(sink, partition, &output).await?;
                }
                if !is_change && record.offset < passed.get(&partition).copied() {
                    recall(sink, partition, &record.with_value(None)).await?;
                }
            }
            if polled.next_offset >= end || !reader.is_behind(partition) {
                reader.set_paused(partition, true);
                unread.remove(&partition);
            }
        }
    }
    for partition in starts.keys() {
        reader.set_paused(*partition, false);
    }
    Ok(())
}

/// Names each offset as a checkpoint does.
pub(super) fn as_positions(offsets: &Offsets) -> Positions {
    Positions::from_iter(
        offsets
            .iter()
            .map(|(at, it)| (at.to_string(), (*it).into())),
    )
}

/// Returns whether it is a change.
async fn recall(sink: &mut TopicSink<'_>, partition: i32, record: &Record) -> Result<bool> {
    let origin = Origin {
        partition,
        is_only_partition: false,
        may_replace_unread: true,
        is_in_backfill: false,
        is_recalled: true,
        later: &[],
    };
    match sink.stage(record, origin).await {
        Err(Error::Rejected(_)) => Ok(false),
        other => other,
    }
}
