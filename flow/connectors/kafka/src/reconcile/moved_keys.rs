//! Checks the [merge](super::Merge) of a connector's backlog for keys that are in two partitions.
//! Added partitions restart a connector, so the keys that they move are in such a backlog.

use std::sync::Arc;

use flow_connector_api::{Context, Record, Result};
use thalweg_client::{Client, OffsetAt};

use super::{Consumer, KeySigns, Survey, WholeTopic};
use crate::client::{Offsets, list_offsets};

/// The keys of the records that a topic had when its connector started.
pub struct MovedKeys {
    consumer: Consumer,
    client: Arc<Client>,
    ends: Offsets,
    signs: KeySigns,
    /// All keys of the topic, from the first record that needs them.
    survey: Option<Survey>,
    has_warned: bool,
}

impl MovedKeys {
    /// Starts to check the partitions in `offsets`, of a topic that has `partitions` in all.
    pub async fn open(
        consumer: Consumer,
        client: &Arc<Client>,
        topic: &str,
        partitions: usize,
        offsets: &Offsets,
    ) -> Result<Self> {
        let ends = list_offsets(client, topic, offsets, OffsetAt::Latest).await?;
        Ok(Self {
            consumer,
            client: Arc::clone(client),
            signs: KeySigns::new(partitions, &ends, true),
            ends,
            survey: None,
            has_warned: false,
        })
    }

    /// Returns whether a record that `is_late` in the merge has a newer one in another partition.
    /// Fails if nothing tells which of them is current.
    pub async fn is_superseded(
        &mut self,
        context: &Context,
        partition: i32,
        record: &Record,
        is_late: bool,
    ) -> Result<bool> {
        let Some(key) = record.key.as_deref() else {
            return Ok(false);
        };
        self.signs.note(partition, key);
        let is_backlog = record.offset < self.ends.get(&partition).copied();
        let is_left_behind = is_backlog && self.signs.is_left_behind(partition, key);
        if !(is_left_behind || (is_late && self.signs.have_moved())) {
            return Ok(false);
        }

        let survey = match &mut self.survey {
            Some(survey) => survey,
            none => {
                let mut whole =
                    Box::pin(WholeTopic::open(&self.client, &context.topic, true)).await?;
                Box::pin(whole.finish()).await?;
                none.insert(whole.survey)
            }
        };
        let Some((newest, obstacle)) = survey.newest(key)? else {
            return Ok(false);
        };
        let is_own = newest.partition == partition as usize;
        if let Some(obstacle) = obstacle.filter(|_| is_own && is_backlog && !self.has_warned) {
            self.consumer.report_proven(context, &obstacle)?;
            self.has_warned = true;
        }
        Ok(is_late && !is_own && Some(newest.timestamp) > record.timestamp)
    }
}
