//! Tells a volume snapshot from its running original, although their files are identical.
//!
//! A node that starts puts the object `claims/DIRECTORY_ID` into the bucket, and waits for two task
//! intervals. An owner deletes its directory's claim once per interval. So a claim that survives
//! makes the node the owner, and one that vanishes shows that the original is running.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::Uuid;
use tokio::time::sleep;

use super::bucket::{Bucket, BucketError};
use super::digest::sha256;
use super::threads::Threads;
use super::{TierError, Tiered};
use crate::limits::TIER_CLAIM_MARGIN;

const CONTENT: &[u8] = b"claim";

/// The claim of one data directory.
#[derive(Debug)]
pub(super) struct Claim {
    name: String,
    bucket: Arc<Bucket>,
    /// Behind long uploads, an owner would object too late.
    thread: Threads,
}

impl Claim {
    pub(super) fn new(directory: Uuid, bucket: Arc<Bucket>) -> Self {
        Self {
            name: format!("claims/{directory}"),
            bucket,
            thread: Threads::new("tiered-claim", 1),
        }
    }

    /// Runs requests about the claim, and returns whether they have found it.
    async fn finds(
        &self,
        requests: fn(&Bucket, &str) -> Result<(), BucketError>,
    ) -> Result<bool, TierError> {
        let (bucket, name) = (Arc::clone(&self.bucket), self.name.clone());
        match self.thread.run(move || requests(&bucket, &name)).await? {
            Ok(()) => Ok(true),
            Err(BucketError::Missing(_)) => Ok(false),
            Err(error @ BucketError::Failed { .. }) => Err(error.into()),
        }
    }

    async fn survives(&self, interval: Duration) -> Result<bool, TierError> {
        if !self.finds(put).await? {
            return Ok(false);
        }
        sleep(interval.saturating_mul(2) + TIER_CLAIM_MARGIN).await;
        self.finds(take).await
    }
}

fn put(bucket: &Bucket, name: &str) -> Result<(), BucketError> {
    let content = (&mut &*CONTENT as _, CONTENT.len() as u64, &*sha256(CONTENT));
    bucket.store(name, content, CONTENT)
}

fn take(bucket: &Bucket, name: &str) -> Result<(), BucketError> {
    bucket.get(name, 0..1)?;
    bucket.remove(name)
}

impl Tiered {
    /// `None` while no topic has objects, so that a node sends no requests to an unused bucket.
    fn claim(&self) -> Option<&Claim> {
        let is_used = !self.cluster.image().tiered_topics().is_empty();
        self.claim.as_ref().filter(|_| is_used)
    }

    /// Decides whether this directory is the original, if that is open. The node only reads the
    /// bucket until then.
    pub(super) async fn try_claim(&self) {
        let Some(claim) = self.claim().filter(|_| self.ownership.needs_claim()) else {
            return;
        };
        let interval = self.config.tier_interval();
        let decided = async {
            // One claim may fall to a late request of this node's previous process.
            if claim.survives(interval).await? || claim.survives(interval).await? {
                self.ownership.confirm();
                self.claim_errors.recovered();
                return Ok(());
            }
            self.ownership.renounce()
        };
        if let Err(error) = decided.await {
            self.counts.failed_copies.increment();
            self.claim_errors.warn("cannot claim the bucket", &error);
        }
    }
}

/// Refuses the claims of snapshots while this node is the owner.
pub(super) async fn objection_loop(tiered: Rc<Tiered>) {
    loop {
        sleep(tiered.config.tier_interval()).await;
        // Uploads and deletions report an outage of the bucket.
        if let Some(claim) = tiered.claim()
            && tiered.ownership.require().is_ok()
            && claim.finds(take).await.is_ok_and(|is_found| is_found)
        {
            tracing::info!("a snapshot of this data directory runs, and only reads the bucket");
        }
    }
}
