//! Refuses to read a compacted topic as a table if it may show rows that were deleted.

use std::collections::BTreeSet;

use flow_kafka::client::{CleanupPolicy, Removals, WholeTopic};
use flow_runtime::catalog::records::Records;
use flow_state::Result;
use thalweg_client::TopicPartition;

/// Fails if compaction has removed changes of a table that has since lost its key.
pub(super) async fn check_lost_key(records: &Records, topic: &str) -> Result<()> {
    match Removals::is_rewritten(&records.client, topic).await? {
        Some(true) => Err(format!(
            "topic '{topic}' was compacted by a key that its table no longer has, so its rows are unknown until \
             its source has written a TRUNCATE and all of them"
        ).into()),
        Some(false) | None => Ok(()),
    }
}

/// Reads a topic whose keys have changed partitions or schemas, and fails if the record of a current
/// row may have outlived its tombstone.
pub(super) async fn check_outdated_rows(records: &Records, topic: &str) -> Result<()> {
    let policy = CleanupPolicy::read(&records.client, topic).await?;
    // The holes of a view are its filter's.
    if policy.source.is_some() && policy.is_compacted == Some(false) {
        return Ok(());
    }
    let described = records.client.topic(topic).await?;
    let names = described
        .partitions
        .iter()
        .map(|it| TopicPartition::new(topic, it.index));
    let (names, mut lossy) = (Vec::from_iter(names), BTreeSet::new());
    let mut removals = Removals::open(&records.client, names.clone()).await;
    for name in &names {
        let removed = removals.look_up(name).await?.since(0);
        lossy.extend((!removed.is_replaced()).then_some(name.partition));
    }
    if lossy.is_empty() {
        return Ok(());
    }
    let mut whole = WholeTopic::open(&records.client, topic, true).await?;
    while whole.read().await?.is_some() {}
    match whole.survey.doubt(&(&whole.holes & &lossy))? {
        None => Ok(()),
        Some(cause) => Err(format!(
            "compaction has removed records from topic '{topic}', and {cause}, so the old record of a deleted \
             key can look current; write the table to a new topic. This reads the records as they are: \
             SELECT * FROM topics.\"{topic}\""
        )
        .into()),
    }
}
