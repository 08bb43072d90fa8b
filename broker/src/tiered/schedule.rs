//! Schedules uploads. Each partition has its own task and backoff, so one that fails or has a
//! backlog does not stop the others.

use std::collections::BTreeMap;
use std::rc::Rc;

use thalweg_log::GroupId;
use thalweg_model::backoff::Backoff;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::{TierError, Tiered, spawn_background};
use crate::limits::{TIER_RETRY_MIN, TIER_UPLOADS_AT_ONCE};

/// Starts a task for every tiered partition that has none, once per interval.
pub(crate) async fn upload_loop(tiered: Rc<Tiered>) {
    let slots = Rc::new(Semaphore::new(TIER_UPLOADS_AT_ONCE));
    let mut tasks: BTreeMap<GroupId, JoinHandle<()>> = BTreeMap::new();
    loop {
        sleep(tiered.config.tier_interval()).await;
        tiered.try_claim().await;
        tasks.retain(|_, task| !task.is_finished());
        if tasks.is_empty() {
            tiered.upload_errors.recovered();
        }
        let mut groups = tiered.partitions.tiered();
        // A topic that was tiered once may still have garbage.
        let image = tiered.cluster.image();
        let recorded = image.tiered_topics().keys();
        for &topic in recorded.filter(|_| tiered.bucket.is_some()) {
            if let Some(route) = tiered.cluster.route_by_id(topic) {
                groups.extend(
                    route
                        .locations
                        .iter()
                        .filter_map(|location| location.local_group()),
                );
            }
        }
        tiered.uploaders.borrow_mut().retain(|&group, uploader| {
            let status = tiered.partitions.tier(group);
            status.is_some_and(|status| status.leads_in == Some(uploader.epoch()))
        });
        groups.extend(tiered.uploaders.borrow().keys());
        for group in groups {
            let start = || spawn_background(catch_up(Rc::clone(&tiered), group, Rc::clone(&slots)));
            tasks.entry(group).or_insert_with(start);
        }
    }
}

/// Runs until the partition has nothing left to upload. It queues for a slot again after each
/// segment.
async fn catch_up(tiered: Rc<Tiered>, group: GroupId, slots: Rc<Semaphore>) {
    let interval = tiered.config.tier_interval();
    let first_backoff = TIER_RETRY_MIN.min(interval);
    let mut backoff = first_backoff;
    loop {
        let slot = slots.acquire().await;
        let uploaded = tiered.run_uploader(group).await;
        drop(slot);
        match uploaded {
            Ok(true) => backoff = first_backoff,
            Ok(false) | Err(TierError::NotLeader) => return,
            Err(error) => {
                tiered.report_upload_failure(group, &error);
                sleep(backoff).await;
                backoff = Backoff::new(first_backoff, interval).after(backoff);
            }
        }
    }
}
