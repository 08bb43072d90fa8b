//! Finds offsets at which each transaction is in all partitions of a topic or in none.
//!
//! The markers of a commit reach its partitions one by one. None is on its way if no partition has an
//! open transaction. Otherwise the stable offsets must be the same before and after a moment at which
//! all partitions have one, or at which the writer's coordinator is not committing.

use std::sync::Arc;
use std::time::Duration;

use flow_runtime::catalog::records::{Extent, Records};
use flow_state::names::client_id;
use flow_state::{Result, clock};
use thalweg_client::{Client, OffsetAt};
use tokio::time::{sleep, timeout};

/// The search for a job's commit takes at least this time and this many attempts before it gives up.
const WAIT: Duration = Duration::from_secs(1);
const ATTEMPTS: usize = 20;
const PAUSE: Duration = Duration::from_millis(5);

/// The job that writes a topic.
pub(super) struct Committer {
    /// Its name, if it belongs to this pool.
    pub(super) job: Option<String>,
    /// The client of this process, since users have no right on a job's transactions.
    pub(super) client: Arc<Client>,
}

impl Committer {
    async fn is_committing(&self) -> Option<bool> {
        let id = client_id(self.job.as_ref()?);
        let described = timeout(WAIT, self.client.describe_transaction(&id)).await;
        let state = described.ok()?.ok()?.transaction_state;
        (!state.is_empty()).then(|| state.as_str() == "PrepareCommit")
    }
}

/// Returns all records of a table, and whether they are known to end between two commits.
pub(super) async fn between_commits(
    records: &Records,
    topic: &str,
    mut committer: Option<&Committer>,
) -> Result<(Extent, bool)> {
    let (started, wait) = (clock::now(), committer.map_or(Duration::ZERO, |_| WAIT));
    let mut extent = records.extent(topic, OffsetAt::Earliest).await?;
    let (mut attempts, mut has_stood_still) = (0, false);
    while extent.ranges.len() > 1 {
        let partitions = Vec::from_iter(extent.ranges.keys().copied());
        let ends = records
            .client
            .list_offsets(topic, &partitions, OffsetAt::Latest)
            .await?;
        let (mut has_open, mut has_closed) = (false, false);
        for (index, range) in &extent.ranges {
            let is_closed = ends.get(index) == Some(&Some(range.end));
            has_open |= !is_closed;
            has_closed |= is_closed && !range.is_empty();
        }
        if !has_open {
            break;
        }
        let mut may_be_committing = has_closed;
        if let Some(job) = committer.filter(|_| has_closed && has_stood_still) {
            match job.is_committing().await {
                Some(is_committing) => may_be_committing = is_committing,
                None => committer = None,
            }
        }

        let later = records.extent(topic, OffsetAt::Earliest).await?;
        (has_stood_still, extent) = (later == extent, later);
        attempts += 1;
        if has_stood_still && !may_be_committing {
            break;
        } else if attempts >= ATTEMPTS && started.elapsed() >= wait {
            return Ok((extent, false));
        } else if has_stood_still {
            sleep(PAUSE).await;
        }
    }
    Ok((extent, true))
}
