//! The leader copies what nothing is appended to any more: the records first, then a new list, and then the partition's replicas agree on
//! that list. Until they have, all stays as it was, whatever is in the bucket.

use std::rc::Rc;

use thalweg_log::GroupId;
use thalweg_log::partition::{Tier, TierList};
use thalweg_model::{LeaderEpoch, Offset};
use thalweg_replica::{TierChange, TierStatus};
use tokio::time::sleep;

use super::cache::{Kept, Key};
use super::digest::sha256;
use super::list::{List, Object};
use super::pack::{Packed, pack};
use super::read::checksum;
use super::{TierError, Tiered, names};
use crate::limits::TIER_AGREEMENT_LOOK;

/// What a leader remembers of a partition in its epoch.
#[derive(Debug)]
pub(super) struct Led {
    pub(super) epoch: LeaderEpoch,
    /// The high watermark before this leader's first upload.
    pub(super) initial_end: Offset,
    /// What earlier leaders left behind is gone.
    pub(super) is_swept: bool,
    /// Objects that no list names any more.
    pub(super) obsolete: Vec<String>,
    /// Those of them that the server may still store: it did not say in time whether it did.
    pub(super) late: Vec<String>,
    /// Removed, and to be removed once more at the next look.
    pub(super) again: Vec<String>,
}

impl Tiered {
    pub(super) fn note_not_copied(&self, group: GroupId, error: &TierError) {
        let status = self.partitions.tier(group);
        let Some(status) = status else {
            return;
        };
        self.counts.failed_copies.count();
        let waiting = self.partitions.bytes_to_tier();
        let what = format!(
            "tiered storage upload of {} failed, so its segments stay on the local disk ({} MB pending for all topics)",
            status.topic_name,
            waiting / 1_000_000
        );
        self.copy_trouble.say(&what, &error);
    }

    /// What a partition's leader has to know, if this node leads it.
    pub(super) fn tier_led(&self, group: GroupId) -> Result<(TierStatus, LeaderEpoch), TierError> {
        let status = self.partitions.tier(group);
        let status = status.ok_or(TierError::NotLed)?;
        let epoch = status.leads_in.ok_or(TierError::NotLed)?;
        Ok((status, epoch))
    }

    /// Deletes what has expired of a partition and uploads its next segment; whether there was one.
    pub(super) async fn tend(self: &Rc<Self>, group: GroupId) -> Result<bool, TierError> {
        let (status, epoch) = self.tier_led(group)?;
        let topic = names::topic_folder(&status.topic_name, status.partition.topic);
        self.tended.borrow_mut().push(topic.clone());
        let tended = self.tend_led(group, (&status, epoch)).await;
        let mut all = self.tended.borrow_mut();
        if let Some(at) = all.iter().position(|of| *of == topic) {
            all.swap_remove(at);
        }
        tended
    }

    async fn tend_led(
        self: &Rc<Self>,
        group: GroupId,
        (status, epoch): (&TierStatus, LeaderEpoch),
    ) -> Result<bool, TierError> {
        self.begin_to_lead(group, epoch, status.marks.high_watermark);
        if self.committed_config(status)?.tiering.is_none() {
            self.end_tier(group, epoch).await?;
            return Ok(false);
        }
        self.ownership.require()?;
        self.sweep(group, epoch).await?;
        let expired = self.expire(group, epoch).await;
        // Uploads free the disk, so they go on while deletes fail.
        if let Err(error) = self.remove_obsolete(group).await {
            self.note_not_removed(&error);
        }
        expired?;
        self.copy_next(group, epoch).await
    }

    fn begin_to_lead(&self, group: GroupId, epoch: LeaderEpoch, initial_end: Offset) {
        let mut led = self.led.borrow_mut();
        if led.get(&group).is_none_or(|led| led.epoch != epoch) {
            let begun = Led {
                epoch,
                initial_end,
                is_swept: false,
                obsolete: Vec::new(),
                late: Vec::new(),
                again: Vec::new(),
            };
            led.insert(group, begun);
        }
    }

    /// Notes objects that go when there is time.
    pub(super) fn note_obsolete(&self, group: GroupId, names: Vec<String>) {
        if let Some(led) = self.led.borrow_mut().get_mut(&group) {
            led.obsolete.extend(names);
        }
    }

    fn note_late(&self, group: GroupId, name: &str) {
        if let Some(led) = self.led.borrow_mut().get_mut(&group) {
            led.late.push(name.to_owned());
        }
    }

    /// A name that nobody else gives.
    pub(super) fn tier_id(&self, epoch: LeaderEpoch) -> TierList {
        let number = self.next_number.get();
        self.next_number.set(number.wrapping_add(1));
        TierList { epoch, number }
    }

    /// Copies the next segment, if there is one.
    async fn copy_next(
        self: &Rc<Self>,
        group: GroupId,
        epoch: LeaderEpoch,
    ) -> Result<bool, TierError> {
        let copy = self.partitions.next_to_tier(group, epoch)?;
        let Some(copy) = copy else {
            return Ok(false);
        };
        let (status, _) = self.tier_led(group)?;
        let folder = names::folder(&status.topic_name, status.partition);
        let id = self.tier_id(epoch);
        let name = names::segment(&folder, copy.read.first, id);
        // Should this not be listed in the end, it is not to stay.
        self.note_obsolete(group, vec![name.clone()]);
        let (bucket, object) = (self.bucket()?, name.clone());
        let work = move || -> Result<Packed, TierError> {
            let packed = pack(copy)?;
            let body = (
                &mut packed.reader() as &mut dyn std::io::Read,
                packed.len(),
                &*packed.checksum,
            );
            bucket.store(&object, body, &packed.tail)?;
            Ok(packed)
        };
        let packed = self.copiers.run(work).await?;
        let packed = packed.inspect_err(|_| self.note_late(group, &name))?;
        self.counts.copied_bytes.add(packed.len());
        let mut list = self.listed(group).await?;
        let mut gone = Vec::new();
        // What a deletion of records jumped over is no part of the log any more.
        if list
            .objects
            .last()
            .is_some_and(|last| last.next != packed.first)
        {
            let objects = list.objects.drain(..);
            gone.extend(objects.map(|of| names::segment(&folder, of.first, of.id)));
        }
        list.objects.push(Object {
            first: packed.first,
            next: packed.next,
            bytes: packed.bytes,
            index_bytes: packed.index_bytes,
            max_timestamp: packed.max_timestamp,
            copied: self.clock.now().wall,
            id,
        });
        self.agree_on(group, epoch, (list, Offset::ZERO)).await?;
        self.note_obsolete(group, gone);
        Ok(true)
    }

    /// What the bucket has of a partition; nothing if it never had anything.
    pub(super) async fn listed(self: &Rc<Self>, group: GroupId) -> Result<List, TierError> {
        let (status, _) = self.tier_led(group)?;
        if status.tier.is_none() {
            return Ok(List::default());
        }
        let (_, list) = self.tier_list(group).await?;
        Ok((*list).clone())
    }

    /// Writes a list, and has the partition's replicas agree on it and on where the log begins with it.
    pub(super) async fn agree_on(
        self: &Rc<Self>,
        group: GroupId,
        epoch: LeaderEpoch,
        (list, start): (List, Offset),
    ) -> Result<(), TierError> {
        let (status, _) = self.tier_led(group)?;
        let folder = names::folder(&status.topic_name, status.partition);
        let id = self.tier_id(epoch);
        let name = names::list(&folder, id);
        let bytes = list.encode();
        let tier = Tier {
            list: id,
            checksum: checksum(&bytes),
            end: match list.objects.last() {
                Some(last) => last.next,
                None => status.tier.map_or(Offset::ZERO, |tier| tier.end),
            },
            bytes: list.bytes(),
        };
        let bucket = self.bucket()?;
        let object = name.clone();
        let work = move || {
            let length = u64::try_from(bytes.len()).unwrap_or(u64::MAX);
            let payload = sha256(&bytes);
            bucket.store(&object, (&mut &bytes[..], length, &payload), &bytes)
        };
        self.note_obsolete(group, vec![name.clone()]);
        let stored = self.copiers.run(work).await?;
        stored.inspect_err(|_| self.note_late(group, &name))?;
        // A proposal may commit even if waiting for it fails. If it does not, the next leader's sweep deletes these two.
        let newest = list.objects.last();
        let newest = newest.map(|of| names::segment(&folder, of.first, of.id));
        if let Some(led) = self.led.borrow_mut().get_mut(&group) {
            led.obsolete
                .retain(|of| *of != name && Some(of) != newest.as_ref());
        }
        let kept = Kept::List(Rc::new(list));
        self.cache.borrow_mut().put(Key::List(group, id), kept);
        let before = status.tier.map(|tier| names::list(&folder, tier.list));
        self.propose_tier(group, epoch, (TierChange::Is(tier), start))
            .await?;
        if let Some(led) = self.led.borrow_mut().get_mut(&group) {
            led.obsolete.extend(before);
        }
        Ok(())
    }

    /// Has a partition's replicas agree on something, and waits until they have.
    pub(super) async fn propose_tier(
        &self,
        group: GroupId,
        epoch: LeaderEpoch,
        (change, start): (TierChange, Offset),
    ) -> Result<(), TierError> {
        let start = start.max(self.tier_led(group)?.0.marks.log_start);
        self.partitions.change_tier(group, epoch, (change, start))?;
        loop {
            let (status, now) = self.tier_led(group)?;
            let is_there = match change {
                TierChange::Is(tier) => status.tier == Some(tier),
                TierChange::Ended(_) => status.tier.is_none(),
            };
            if is_there {
                return Ok(());
            }
            if now != epoch {
                return Err(TierError::NotLed);
            }
            sleep(TIER_AGREEMENT_LOOK).await;
        }
    }
}
