//! Tells a volume snapshot from its original, although their files are identical.
//!
//! Once per task interval, an owner increases a counter in its data directory, and then in the object
//! `claims/DIRECTORY_ID`. A snapshot keeps the count at which it was taken, say 7. If the object has 8 or
//! more, or gets there within two intervals, the original has gone on without it.
//!
//! Two identical directories can start at the same time. The steps are random, so one then falls behind.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::Uuid;
use tokio::time::sleep;

use super::bucket::{Bucket, BucketError};
use super::digest::sha256;
use super::error_log::ErrorLog;
use super::ownership::COUNTER;
use super::threads::Threads;
use super::{TierError, Tiered};
use crate::limits::TIER_CLAIM_MARGIN;
use crate::random::random_uuid;
use crate::storage::small_file;

/// The first step of a new owner, which puts it ahead of a former one that still runs.
const FIRST_STEP: u64 = 1 << 40;

/// Both copies of a directory's count. Its methods block.
#[derive(Debug)]
struct Counts {
    file: PathBuf,
    object: String,
    bucket: Arc<Bucket>,
}

impl Counts {
    fn unusable(&self, error: &io::Error) -> TierError {
        TierError::Marker(format!("{}: {error}", self.file.display()))
    }

    fn in_bucket(&self) -> Result<u64, TierError> {
        match self.bucket.get(&self.object, 0..8) {
            Ok(bytes) => {
                bytes
                    .try_into()
                    .map(u64::from_be_bytes)
                    .map_err(|_short| TierError::Damaged {
                        name: self.object.clone(),
                        reason: "it holds no count".to_owned(),
                    })
            }
            Err(BucketError::Missing(_)) => Ok(0),
            Err(error @ BucketError::Failed { .. }) => Err(error.into()),
        }
    }

    /// `None` for a new owner.
    fn in_file(&self) -> Result<Option<u64>, TierError> {
        let mut bytes = [0; 8];
        match File::open(&self.file).and_then(|mut it| it.read_exact(&mut bytes)) {
            Ok(()) => Ok(Some(u64::from_be_bytes(bytes))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(self.unusable(&error)),
        }
    }

    fn own(&self) -> Result<u64, TierError> {
        self.in_file()?.map_or_else(|| self.in_bucket(), Ok)
    }

    /// Increases the count, unless it is behind that of the bucket. Returns whether it has done so.
    fn increase(&self) -> Result<bool, TierError> {
        let [.., high, low] = *random_uuid().as_bytes();
        // The bucket is read once. Between two reads, a former owner could count and get ahead.
        let (own, step) = match (self.in_file()?, self.in_bucket()?) {
            (None, in_bucket) => (in_bucket, FIRST_STEP),
            (Some(own), in_bucket) if in_bucket > own => return Ok(false),
            (Some(own), _) => (own, 1 + u64::from(u16::from_be_bytes([high, low]))),
        };
        // The file comes first, so that not even a power loss leaves the original behind the bucket.
        let bytes = own.saturating_add(step).to_be_bytes();
        small_file::replace(&self.file, &bytes).map_err(|it| self.unusable(&it))?;
        let content = (&mut &bytes[..] as _, 8, &*sha256(&bytes));
        self.bucket.store(&self.object, content, &bytes)?;
        Ok(true)
    }
}

/// The claim of one data directory.
#[derive(Debug)]
pub(super) struct Claim {
    counts: Arc<Counts>,
    /// Behind long uploads, an owner would count too late.
    thread: Threads,
}

impl Claim {
    pub(super) fn new(data: &Path, directory: Uuid, bucket: Arc<Bucket>) -> Self {
        Self {
            counts: Arc::new(Counts {
                file: data.join(COUNTER),
                object: format!("claims/{directory}"),
                bucket,
            }),
            thread: Threads::new("tiered-claim", 1),
        }
    }

    async fn run<T: Send + 'static>(
        &self,
        step: fn(&Counts) -> Result<T, TierError>,
    ) -> Result<T, TierError> {
        let counts = Arc::clone(&self.counts);
        self.thread.run(move || step(&counts)).await?
    }

    async fn is_newest(&self, interval: Duration) -> Result<bool, TierError> {
        let own = self.run(Counts::own).await?;
        if self.run(Counts::in_bucket).await? > own {
            return Ok(false);
        }
        sleep(interval.saturating_mul(2) + TIER_CLAIM_MARGIN).await;
        Ok(self.run(Counts::in_bucket).await? <= own)
    }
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
        let decided = claim.is_newest(self.config.tier_interval()).await;
        let decided = decided.and_then(|is_newest| {
            if !is_newest {
                return self.ownership.renounce();
            }
            self.ownership.confirm();
            self.claim_errors.recovered();
            Ok(())
        });
        if let Err(error) = decided {
            self.counts.failed_copies.increment();
            self.claim_errors.warn("cannot claim the bucket", &error);
        }
    }
}

/// Keeps the count of an owner ahead of its snapshots.
pub(super) async fn counting_loop(tiered: Rc<Tiered>) {
    let errors = ErrorLog::new("the claim on the bucket is renewed again");
    loop {
        sleep(tiered.config.tier_interval()).await;
        let Some(claim) = tiered
            .claim()
            .filter(|_| tiered.ownership.require().is_ok())
        else {
            continue;
        };
        match claim.run(Counts::increase).await {
            Ok(true) => errors.recovered(),
            Ok(false) => {
                if let Err(error) = tiered.ownership.renounce() {
                    tiered
                        .claim_errors
                        .warn("another node has claimed the bucket", &error);
                }
            }
            Err(error) => errors.warn("cannot renew the claim on the bucket", &error),
        }
    }
}
