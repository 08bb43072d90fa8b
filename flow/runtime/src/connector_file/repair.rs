//! Compares the keys that a sink has written with those of its topic, and deletes the rows whose
//! tombstones have expired unread.

use std::collections::BTreeSet;

use flow_connector_api::sink::{Batch, Deletions, Tombstone, Writer};
use flow_connector_api::table_job::{Interruption, Transforms};
use flow_connector_api::{Error, Record};
use flow_kafka::client::{Offsets, list_offsets};
use flow_kafka::reconcile::{Consumer, Evidence, Obstacle, SUSPECTED_LOSS, Survey, WholeTopic};
use serde::{Deserialize, Serialize};
use thalweg_client::OffsetAt;

use super::Runtime;
use super::chain::Chain;
use super::written_keys::{Entry, WrittenKeys};

/// The unread records that no comparison has covered yet.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Doubt {
    /// The partitions that may lack a tombstone.
    pub(super) holes: BTreeSet<i32>,
    /// Whether the sink may have a row that one of them deleted. That is not so in a backfill.
    pub(super) lacks_deletions: bool,
    /// The sink reads up to here first, so that one comparison covers all compacted records.
    pub(super) until: Offsets,
    /// Whether the loss is only [suspected](Evidence::Suspected) in all those partitions.
    #[serde(default)]
    pub(super) is_suspected: bool,
}

/// A sink that has written all records before its offsets, and waits.
pub(super) struct Repair<'a, 'b> {
    pub(super) runtime: &'a mut Runtime<'b>,
    pub(super) writer: &'a mut dyn Writer,
    pub(super) chain: &'a mut Chain,
    pub(super) offsets: &'a Offsets,
    pub(super) records_max: usize,
}

/// Returns the deletions that the transforms, which can drop or redirect one, make of an event.
pub(super) fn transformed(
    chain: &mut Chain,
    format: &dyn Deletions,
    event: &Record,
) -> Result<Vec<Record>, Error> {
    let mut outputs = chain.apply(event, &mut |_, _, _| {})?.unwrap_or_default();
    outputs.retain(|it| chain.conversion.is_some() || format.is_deletion(it));
    Ok(outputs)
}

fn tombstone(key: &[u8]) -> Record {
    Record {
        key: Some(key.to_vec()),
        ..Record::default()
    }
}

/// Whether a sink can have several rows for one key, each in its own table. One that applies each
/// tombstone as it is cannot.
pub(super) fn has_tables(format: &dyn Deletions) -> bool {
    !format.is_deletion(&tombstone(&[]))
}

/// Stops the sink at an obstacle, or keeps a warning in its status.
pub(super) fn report(
    runtime: &mut Runtime<'_>,
    evidence: Evidence,
    obstacle: &Obstacle,
) -> Result<(), Error> {
    if let Some(warning) = Consumer::Sink.report(runtime.context, evidence, obstacle)? {
        runtime.set_position(SUSPECTED_LOSS.to_owned(), Some(warning.into()));
    }
    Ok(())
}

/// Returns the entries of a page whose keys have no record.
fn missing<'a>(page: &'a [Entry], survey: &mut Survey) -> Result<Vec<&'a Entry>, Error> {
    let mut found = Vec::new();
    for entry in page {
        found.extend((!survey.has_key(&entry.0)?).then_some(entry));
    }
    Ok(found)
}

impl Repair<'_, '_> {
    pub(super) async fn open_topic(&self) -> Result<WholeTopic, Error> {
        let (client, topic) = (&self.runtime.claim.client, &self.runtime.context.topic);
        WholeTopic::open(client, topic, true).await
    }

    /// Stores the keys of the records that the sink has passed without storing them.
    pub(super) async fn recall(
        &mut self,
        format: &dyn Deletions,
        keys: &mut WrittenKeys,
    ) -> Result<(), Interruption> {
        let mut whole = self.open_topic().await?;
        while let Some(responses) = whole.read().await? {
            for polled in responses {
                let end = self.offsets.get(&polled.partition).copied();
                let passed = polled.records.iter().filter(|it| it.offset < end);
                let (epoch, _) = keys.plan(format, passed)?;
                self.runtime.commit(Vec::new(), epoch).await?;
            }
        }
        Ok(())
    }

    /// Deletes the rows whose keys have no record left. Reports a gap if that does not show that they
    /// were deleted, or if a deleted key can still have one.
    pub(super) async fn compare(
        mut self,
        format: &mut dyn Deletions,
        keys: &mut WrittenKeys,
        doubt: &Doubt,
    ) -> Result<(), Interruption> {
        let (context, mut whole) = (self.runtime.context, self.open_topic().await?);
        context.log("unread records were compacted; comparing the sink's keys with the topic's");
        let has_tables = has_tables(format);
        if has_tables {
            whole.include_tables(&self.runtime.claim.client).await?;
        }
        while let Some(responses) = whole.read().await? {
            let records = responses.iter().flat_map(|it| &it.records);
            records
                .filter(|_| has_tables && doubt.lacks_deletions)
                .for_each(|it| format.learn(it));
        }
        if whole.survey.has_shared_keys() {
            report(self.runtime, Evidence::Proven, &Obstacle::SharedKeys)?;
        }

        let (mut page, mut count, mut cause) = (keys.page(&[])?, 0, None);
        while doubt.lacks_deletions && !page.is_empty() {
            for (key, _) in missing(&page, &mut whole.survey)? {
                count += 1;
                whole.survey.note_former(key);
                if let Some(Tombstone::Ambiguous) = format.restore(&tombstone(key), None, true) {
                    cause = Some(Obstacle::AmbiguousTombstone);
                }
            }
            page = keys.page(&page)?;
        }
        let (client, topic) = (&self.runtime.claim.client, &context.topic);
        let starts = list_offsets(client, topic, self.offsets, OffsetAt::Earliest).await?;
        if count > 0 && starts.values().any(|it| *it > 0) {
            cause = Some(Obstacle::Retention);
        }
        if let Some(cause) = cause.or(whole.survey.obstacle(&doubt.holes)?) {
            // Without retention, a key that has no record left proves that its tombstone has expired.
            let is_proven = !doubt.is_suspected || (count > 0 && cause != Obstacle::Retention);
            return Ok(report(
                self.runtime,
                Evidence::proven_if(is_proven),
                &cause,
            )?);
        } else if count == 0 {
            context.log("the sink's keys agree with the topic's");
            return Ok(());
        }

        let (mut page, mut deleted) = (keys.page(&[])?, 0);
        while !page.is_empty() {
            let gone = missing(&page, &mut whole.survey)?;
            deleted += self.delete(format, &gone).await?;
            keys.remove(gone.into_iter().map(|it| it.0.clone()));
            self.runtime
                .commit(Vec::new(), keys.take_removals())
                .await?;
            page = keys.page(&page)?;
        }
        context.log(format_args!(
            "warning: the tombstones of {count} keys have expired unread; deleted {deleted} of the destination's rows"
        ));
        Ok(())
    }

    /// Returns how many of the deletions have passed the transforms.
    async fn delete(&mut self, format: &dyn Deletions, gone: &[&Entry]) -> Result<usize, Error> {
        let mut deletions = Vec::new();
        for (key, table) in gone {
            let event = format.deletion(&tombstone(key), table);
            deletions.extend(transformed(self.chain, format, &event)?);
        }
        match self.write(&deletions).await {
            Err(Error::Rejected(cause)) => self.runtime.context.gap(format_args!(
                "the destination refuses to delete the rows of expired tombstones: {}",
                flow_state::quoting::mark(&cause)
            ))?,
            written => written?,
        }
        Ok(deletions.len())
    }

    /// Writes records without moving the offsets.
    pub(super) async fn write(&mut self, records: &[Record]) -> Result<(), Error> {
        let (&partition, &offset) = self
            .offsets
            .first_key_value()
            .ok_or("the sink reads no partition")?;
        for records in records.chunks(self.records_max) {
            let batch = Batch {
                partition,
                from: offset,
                to: offset,
                records,
            };
            self.writer.write(batch).await?;
            self.runtime.rows_out += records.len() as u64;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The JSON was serialized from the types of that release. Never change it.
    #[test]
    fn a_position_of_release_0_5_0_keeps_its_repair_pending() {
        let stored = r#"{"holes":[1],"lacks_deletions":true,"until":{"0":7,"1":9}}"#;
        let doubt: Doubt = serde_json::from_str(stored).unwrap();
        assert_eq!(doubt.holes, BTreeSet::from([1]));
        assert!(doubt.lacks_deletions);
        assert_eq!(doubt.until, Offsets::from([(0, 7), (1, 9)]));
    }
}
