//! Keeps the statements that define tables apart, across all processes of a pool.
//!
//! A statement writes a claim to `_flow-tables`, and then reads the others. Of two that conflict, at
//! least one sees the other. The younger one then withdraws its claim and waits, and the older one waits
//! until that has happened. A process that dies stops renewing its claim, which a waiting one then removes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use flow_runtime::catalog::created::{self, RecordWriter};
use flow_runtime::state::compacted::CompactedMap;
use flow_state::{Error, Result, clock, to_json};
use serde::{Deserialize, Serialize};
use thalweg_client::Client;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, block_in_place};
use tokio::time::{sleep, timeout};

use super::Change;

/// No table has a name that starts so.
const PREFIX: &str = "/lock/";
const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);
const POLL_PAUSE: Duration = Duration::from_millis(100);
/// A claim is abandoned if this many reads show no renewal. Unlike a clock, they pause while the brokers are down.
const READS_MAX: u32 = 100;
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

/// Which other statements have to wait.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Scope {
    /// Those that define the same name.
    Name,
    /// All. That is for `DROP`, because any of them may define a view of its table.
    All,
}

#[derive(Clone, Serialize, Deserialize)]
struct Claim {
    table: String,
    scope: Scope,
    renewals: u64,
}

impl Claim {
    fn conflicts_with(&self, other: &Self) -> bool {
        self.table == other.table || self.scope == Scope::All || other.scope == Scope::All
    }
}

/// A claim that has been written. Dropping it blocks until the claim is withdrawn.
pub(super) struct NameLock {
    renewal: JoinHandle<()>,
    stop: Option<oneshot::Sender<()>>,
}

impl NameLock {
    async fn write(client: &Arc<Client>, key: String, mut claim: Claim) -> Result<Self> {
        let mut writer = RecordWriter::open(client).await?;
        writer.write(&[(&key, Some(&to_json(&claim)))]).await?;
        let (stop, mut stopped) = oneshot::channel();
        // If a write fails, the claim counts as abandoned after a while.
        let renewal = Handle::current().spawn(async move {
            while timeout(RENEWAL_INTERVAL, &mut stopped).await.is_err() {
                claim.renewals += 1;
                let _ = writer.write(&[(&key, Some(&to_json(&claim)))]).await;
            }
            let _ = writer.write(&[(&key, None)]).await;
        });
        Ok(Self {
            renewal,
            stop: Some(stop),
        })
    }
}

impl Drop for NameLock {
    fn drop(&mut self) {
        self.stop = None;
        // A shell exits after its last statement.
        let withdrawn = async { timeout(RELEASE_TIMEOUT, &mut self.renewal).await };
        let _ = block_in_place(|| Handle::current().block_on(withdrawn));
    }
}

/// Watches the claims that conflict with one.
struct Rivals<'a> {
    client: &'a Arc<Client>,
    key: &'a String,
    claim: &'a Claim,
    /// The renewals of each, and how many reads have shown that number.
    seen: BTreeMap<String, (u64, u32)>,
}

impl Rivals<'_> {
    /// Returns whether the own claim was read, and with it all that were written earlier.
    async fn read(&mut self) -> Result<bool> {
        let map = CompactedMap::read(self.client, created::partition()).await?;
        let earlier = std::mem::take(&mut self.seen);
        for key in map
            .keys()
            .filter(|it| it.starts_with(PREFIX) && *it != self.key)
        {
            let Some(other) = map
                .get::<Claim>(key)?
                .filter(|it| it.conflicts_with(self.claim))
            else {
                continue;
            };
            let unchanged = earlier.get(key).filter(|it| it.0 == other.renewals);
            let reads = unchanged.map_or(0, |it| it.1) + 1;
            self.seen.insert(key.clone(), (other.renewals, reads));
            if reads > READS_MAX {
                RecordWriter::open(self.client)
                    .await?
                    .write(&[(key, None)])
                    .await?;
            }
        }
        Ok(map.keys().any(|it| it == self.key))
    }

    fn has_older(&self) -> bool {
        self.seen.keys().next().is_some_and(|it| it < self.key)
    }
}

impl Change {
    /// Waits until the statement may change what a name stands for.
    ///
    /// A shell that may deploy jobs but not write `_flow-tables` goes on without a lock. It can change
    /// only deployments, which are checked before and after they are written.
    pub(super) async fn lock(&self, name: &str, scope: Scope) -> Result<Option<NameLock>> {
        match self.acquire(name, scope).await {
            Err(Error::Denied(_)) => Ok(None),
            acquired => {
                self.shared.cached.expire();
                acquired.map(Some)
            }
        }
    }

    async fn acquire(&self, name: &str, scope: Scope) -> Result<NameLock> {
        let client = self.shared.catalog.client().await?;
        let key = format!("{PREFIX}{:016x}{:016x}", clock::now_ms(), fastrand::u64(..));
        let claim = Claim {
            table: name.to_owned(),
            scope,
            renewals: 0,
        };
        let mut rivals = Rivals {
            client,
            key: &key,
            claim: &claim,
            seen: BTreeMap::new(),
        };
        let mut held = None;
        while !self.messages.is_closed() {
            if rivals.has_older() {
                held = None;
            } else if held.is_none() {
                held = Some(NameLock::write(client, key.clone(), claim.clone()).await?);
            }
            let has_own = rivals.read().await?;
            if let Some(lock) = held.take_if(|_| has_own && rivals.seen.is_empty()) {
                return Ok(lock);
            }
            sleep(POLL_PAUSE).await;
        }
        Err(Error::Stopped)
    }
}
