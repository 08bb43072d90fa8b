//! What goes from the bucket: records that are too old or too many, and what no list names.

use std::collections::BTreeSet;
use std::rc::Rc;

use thalweg_log::GroupId;
use thalweg_metadata::config::TopicConfig;
use thalweg_model::{LeaderEpoch, Offset};
use thalweg_replica::{TierChange, TierStatus};

use super::{TierError, Tiered, names};

impl Tiered {
    /// The settings of a partition's topic, never defaults. Found by id: after a repair the name on disk can belong to another topic.
    pub(super) fn committed_config(&self, status: &TierStatus) -> Result<TopicConfig, TierError> {
        let image = self.cluster.image();
        let topic = image.topic_by_id(status.partition.topic);
        let topic = topic.ok_or(TierError::NotLed)?;
        Ok(self.config.topic(&image, &topic.name))
    }

    /// The names of a partition's committed list and of its segments.
    pub(super) async fn live_objects(
        self: &Rc<Self>,
        group: GroupId,
    ) -> Result<BTreeSet<String>, TierError> {
        let list = self.listed(group).await?;
        let (status, _) = self.tier_led(group)?;
        let folder = names::folder(&status.topic_name, status.partition);
        let segments = list.objects.iter();
        let segments = segments.map(|object| names::segment(&folder, object.first, object.id));
        let own = status.tier.map(|tier| names::list(&folder, tier.list));
        Ok(segments.chain(own).collect())
    }

    /// Removes what earlier leaders left and no list names: theirs ended when this one began, and nobody can agree on it any more.
    pub(super) async fn sweep(
        self: &Rc<Self>,
        group: GroupId,
        epoch: LeaderEpoch,
    ) -> Result<(), TierError> {
        let end = match self.led.borrow().get(&group) {
            Some(led) if !led.is_swept => led.initial_end,
            Some(_) | None => return Ok(()),
        };
        let (status, _) = self.tier_led(group)?;
        let folder = names::folder(&status.topic_name, status.partition);
        let named = self.live_objects(group).await?;
        let (bucket, begin) = (self.bucket()?, folder.clone());
        let found = self.copiers.run(move || bucket.list(&begin)).await??;
        // Another copy of this directory wrote a segment beyond this log's end, or replaced the committed list.
        let own = status.tier.map(|tier| tier.list);
        let replaced = own.filter(|list| !found.contains(&names::list(&folder, *list)));
        let is_ahead = |name: &&String| {
            names::first_offset(name).is_some_and(|first| first >= end)
                || replaced.is_some_and(|list| names::id(name) > Some(list))
        };
        if let Some(name) = found.iter().find(is_ahead) {
            return Err(TierError::BucketAhead(name.clone()));
        }
        let left = found.into_iter().filter(|name| {
            let is_over = names::id(name).is_some_and(|id| id.epoch < epoch);
            is_over && !named.contains(name)
        });
        self.note_obsolete(group, left.collect());
        if let Some(led) = self.led.borrow_mut().get_mut(&group) {
            led.is_swept = true;
        }
        Ok(())
    }

    /// Removes what is noted to be obsolete.
    pub(super) async fn remove_obsolete(self: &Rc<Self>, group: GroupId) -> Result<(), TierError> {
        loop {
            let next = {
                let led = self.led.borrow();
                let led = led.get(&group);
                led.and_then(|led| led.obsolete.last().cloned())
            };
            let Some(name) = next else {
                return Ok(());
            };
            let (bucket, object) = (self.bucket()?, name.clone());
            let removed = self.copiers.run(move || bucket.remove(&object));
            if let Err(error) = removed.await? {
                // One object that cannot be deleted must not keep the others.
                if let Some(led) = self.led.borrow_mut().get_mut(&group) {
                    led.obsolete.retain(|of| *of != name);
                    led.obsolete.insert(0, name);
                }
                return Err(error.into());
            }
            self.removal_trouble.end();
            if let Some(led) = self.led.borrow_mut().get_mut(&group) {
                // Others may have been noted meanwhile; the last one is found at once.
                let at = led.obsolete.iter().rposition(|of| *of == name);
                at.map(|at| led.obsolete.swap_remove(at));
                if let Some(at) = led.late.iter().position(|of| *of == name) {
                    let late = led.late.swap_remove(at);
                    led.again.push(late);
                }
            }
        }
    }

    /// Moves the log's start behind records in the bucket that are too old or too many, and forgets those before it.
    pub(super) async fn expire(
        self: &Rc<Self>,
        group: GroupId,
        epoch: LeaderEpoch,
    ) -> Result<(), TierError> {
        let (status, _) = self.tier_led(group)?;
        if status.tier.is_none() {
            return Ok(());
        }
        let mut list = self.listed(group).await?;
        let config = self.committed_config(&status)?;
        let now = self.clock.now().wall;
        let mut size = list.bytes() + status.waiting_bytes;
        let mut start = status.marks.log_start;
        let goes = list.objects.iter().take_while(|object| {
            let age = u64::try_from(now.0.saturating_sub(object.youngest().0)).unwrap_or(0);
            let too_old = config.retention_ms.is_some_and(|most| age > most);
            let too_many = config
                .retention_bytes
                .is_some_and(|most| size.saturating_sub(object.bytes) >= most);
            let goes = object.next <= start || (config.cleanup.delete && (too_old || too_many));
            if goes {
                size -= object.bytes;
                start = start.max(object.next);
            }
            goes
        });
        let count = goes.count();
        if count == 0 {
            return Ok(());
        }
        let folder = names::folder(&status.topic_name, status.partition);
        let gone: Vec<String> = list
            .objects
            .drain(..count)
            .map(|object| names::segment(&folder, object.first, object.id))
            .collect();
        self.agree_on(group, epoch, (list, start)).await?;
        tracing::info!(topic = %status.topic_name, partition = %status.partition.partition,
            "retention deletes {count} segments from tiered storage; the log start offset is {start}");
        self.note_obsolete(group, gone);
        Ok(())
    }

    /// The topic is no longer tiered: its log begins with what is here, and nothing stays in the bucket.
    pub(super) async fn end_tier(
        self: &Rc<Self>,
        group: GroupId,
        epoch: LeaderEpoch,
    ) -> Result<(), TierError> {
        let (status, _) = self.tier_led(group)?;
        let Some(tier) = status.tier else {
            return Ok(());
        };
        // Remembered first: nothing else knows of the objects afterwards. A new id covers failed uploads too.
        self.forget_tier_until(&status, self.tier_id(epoch));
        let change = TierChange::Ended(tier.list);
        self.propose_tier(group, epoch, (change, Offset::ZERO))
            .await?;
        self.removals.notify_one();
        Ok(())
    }
}
