//! A job's changelog topic, and the transactional producer that owns it.
//!
//! Partition 0 holds the state. Partition 1 holds the manifest, the owner, the claims and the sink
//! tables, which are read without a restore.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use flow_kafka::client::Pace;
use flow_state::epoch::{Epoch, Route};
use flow_state::names::{client_id, outbox_prefix, topic_name};
use flow_state::{Claims, Error, LocalStore, MemoryBudget, Position, Result, clock, to_json};
use thalweg_client::{Batch, Client, FetchError, Producer, TopicPartition};
use thalweg_model::Uuid;

use super::compacted::{self, CompactedMap};
use super::groups::{ForeignGroups, GroupReporter, still_runs};
use super::manifest::Manifest;
use super::tables::PublishedTables;
use super::tail::Tail;

const STATE_PARTITION: i32 = 0;
const CONTROL_PARTITION: i32 = 1;
const MANIFEST_KEY: &str = "manifest";
const TABLES_KEY: &str = "tables";
const OWNER_KEY: &str = "owner";
const CLAIMS_KEY: &str = "claims";
/// Written to the state partition by each new owner. Everything before it is committed or aborted.
pub(super) const CLAIM_KEY: &[u8] = b"\xffo";
/// Also the largest state entry, unless the cluster's policy allows less.
const SEGMENT_BYTES: usize = 64 << 20;
/// Identifies the state in a cluster whose topics had no ids when the job first started.
const STATE_ID_KEY: &str = "id";

pub(super) fn state_partition(job: &str) -> TopicPartition {
    TopicPartition::new(topic_name(job), STATE_PARTITION)
}

async fn read_control(client: &Arc<Client>, job: &str) -> Result<CompactedMap> {
    CompactedMap::read(
        client,
        TopicPartition::new(topic_name(job), CONTROL_PARTITION),
    )
    .await
}

/// What the stored state of a job belongs to, if it has any.
pub async fn read_manifest(client: &Arc<Client>, job: &str) -> Result<Option<Manifest>> {
    read_control(client, job).await?.get(MANIFEST_KEY)
}

/// The tables that the job published at its last start.
pub async fn read_tables(client: &Arc<Client>, job: &str) -> Result<PublishedTables> {
    let tables = read_control(client, job).await?.get(TABLES_KEY)?;
    Ok(tables.unwrap_or_default())
}

/// The token of the runner that claimed the job last.
pub(crate) async fn read_owner(client: &Arc<Client>, job: &str) -> Result<Option<u64>> {
    read_control(client, job).await?.get(OWNER_KEY)
}

pub(super) async fn read_claims(client: &Arc<Client>, job: &str) -> Result<Claims> {
    let claims = read_control(client, job).await?.get(CLAIMS_KEY)?;
    Ok(claims.unwrap_or_default())
}

pub(super) async fn tombstone_retention_ms(client: &Client, job: &str) -> Result<i64> {
    let configs = compacted::checked_configs(client, &topic_name(job)).await?;
    let value = configs.get("delete.retention.ms");
    Ok(value.and_then(|value| value.parse().ok()).unwrap_or(0))
}

/// Refuses a job whose offsets outlived its changelog. Starting it over would repeat all its
/// output.
pub async fn check_not_lost(client: &Client, job: &str) -> Result<()> {
    let topic = topic_name(job);
    let is_missing = async || Ok::<_, Error>(client.find_topic(&topic).await?.is_none());
    // A broker that is starting knows all topics by the time its coordinators respond.
    if is_missing().await? && has_committed(client, job).await? && is_missing().await? {
        return Err(format!(
            "job '{job}' has committed offsets in group '{}', but topic '{topic}' with its state is gone; --reset starts over",
            client_id(job)
        )
        .into());
    }
    Ok(())
}

/// Offsets alone prove nothing: a job with its state in another cluster commits them here too, but
/// has no transactional id here.
async fn has_committed(client: &Client, job: &str) -> Result<bool> {
    let id = client_id(job);
    let offsets = async {
        client.describe_transaction(&id).await?;
        Ok(client.committed_offsets(&id).await?)
    };
    match offsets.await {
        // The transactional id is unknown, or the job's tables name their groups and it has no
        // right on this one.
        Err(Error::Failed(_)) => Ok(false),
        offsets => Ok(!offsets?.is_empty()),
    }
}

/// Fences the job's runner, then deletes its state and its default consumer group.
pub async fn delete(client: &Arc<Client>, job: &str) -> Result<()> {
    let topic = topic_name(job);
    if client.find_topic(&topic).await?.is_none() && !has_committed(client, job).await? {
        return Ok(());
    }
    Pace::start(client, &client_id(job), None).await?;
    client.delete_group(&client_id(job)).await?;
    let prefixes = [flow_dataflow::state_topic_prefix(job), outbox_prefix(job)];
    for state in client.all_topics().await? {
        let mut rests = prefixes.iter().filter_map(|it| state.name.strip_prefix(it));
        if rests.any(|rest| !rest.contains('-')) {
            delete_topic(client, &state.name).await?;
        }
    }
    delete_topic(client, &topic).await?;

    // The fenced runner may have reported the offsets of its last commit meanwhile.
    Ok(client.delete_group(&client_id(job)).await?)
}

/// Returns when the metadata no longer has the topic.
pub(crate) async fn delete_topic(client: &Client, topic: &str) -> Result<()> {
    client.delete_topic(topic).await?;
    let deadline = clock::now() + client.timeout();
    while client.find_topic(topic).await?.is_some() {
        if clock::now() > deadline {
            return Err(format!(
                "topic '{topic}' still exists after its deletion; is the job running elsewhere?"
            )
            .into());
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

/// The right to commit a job's epochs.
pub struct Changelog {
    client: Arc<Client>,
    producer: Producer,
    pace: Pace,
    /// The size of the last transaction.
    committed_bytes: usize,
    has_reported_quota: bool,
    groups: GroupReporter,
    state: TopicPartition,
    control: TopicPartition,
    state_id: String,
    tombstone_retention_ms: i64,
    /// Random, and new for each start.
    claim: u64,
    claim_end: i64,
    /// The offset behind this runner's last record in the state partition.
    state_end: i64,
    claims: Claims,
    /// Written with the first epoch that has results, so that a job that failed before may still
    /// change freely.
    pending_manifest: Option<Manifest>,
    /// Whether a previous runner has left a manifest.
    pub(crate) has_earlier_results: bool,
    /// Whether the job was taken over from Flink, which must then leave its groups alone.
    pub(crate) follows_flink: bool,
}

impl Changelog {
    /// Fences the previous runner and records `owner` and `tables`. Also returns the manifest that
    /// the previous runner left.
    pub async fn claim(
        client: &Arc<Client>,
        job: &str,
        owner: u64,
        tables: &PublishedTables,
        transaction_timeout: Option<Duration>,
        foreign_groups: ForeignGroups,
    ) -> Result<(Self, Option<Manifest>)> {
        let name = topic_name(job);
        let topic = compacted::ensure_topic(client, &name, 2, SEGMENT_BYTES).await?;
        let tombstone_retention_ms = tombstone_retention_ms(client, job).await?;
        let [state, control] = [STATE_PARTITION, CONTROL_PARTITION]
            .map(|index| TopicPartition::new(name.as_str(), index));

        let (pace, mut producer) =
            Pace::start(client, &client_id(job), transaction_timeout).await?;
        if let Some(wanted) = transaction_timeout.filter(|wanted| *wanted > pace.timeout()) {
            tracing::warn!(
                "a transaction timeout of {wanted:?} exceeds the brokers' transaction.max.timeout.ms; using {:?}",
                pace.timeout()
            );
        }

        let (owner, claim) = (to_json(&owner), fastrand::u64(..));
        let claim_end = append(&mut producer, &state, &[(CLAIM_KEY, &owner)]).await?;
        let before = read_control(client, job).await?;
        let earlier: Option<Claims> = before.get(CLAIMS_KEY)?;
        let state_id = match before.get(STATE_ID_KEY)? {
            Some(id) => id,
            None if topic.id.is_nil() && earlier.is_none() => {
                Uuid::from_bytes(fastrand::u128(..).to_be_bytes()).to_string()
            }
            None => topic.id.to_string(),
        };
        if topic.id.is_nil() {
            let record = (STATE_ID_KEY.as_bytes(), &to_json(&state_id)[..]);
            append(&mut producer, &control, &[record]).await?;
        }

        let mut claims = earlier.unwrap_or_default();
        claims.push(claim, claim_end);
        let records: [(&[u8], &[u8]); 3] = [
            (OWNER_KEY.as_bytes(), &owner),
            (CLAIMS_KEY.as_bytes(), &to_json(&claims)),
            (TABLES_KEY.as_bytes(), &to_json(tables)),
        ];
        let control_end = append(&mut producer, &control, &records).await?;
        producer.commit().await?;
        let mut entries = read_control(client, job).await?;
        while entries.next_offset() < control_end {
            entries.advance().await?;
        }
        let manifest: Option<Manifest> = entries.get(MANIFEST_KEY)?;
        let changelog = Self {
            client: Arc::clone(client),
            producer,
            pace,
            committed_bytes: 0,
            has_reported_quota: false,
            groups: GroupReporter::new(foreign_groups),
            state,
            control,
            state_id,
            tombstone_retention_ms,
            claim,
            claim_end,
            state_end: claim_end,
            claims,
            pending_manifest: None,
            has_earlier_results: manifest.is_some(),
            follows_flink: false,
        };
        Ok((changelog, manifest))
    }

    /// Identifies the stored state, and orders its successive owners.
    pub(crate) fn generation(&self) -> (String, i64) {
        (self.state_id.clone(), self.claim_end)
    }

    /// Brings a standby's store, or else the one in `directory`, up to the claim. `progress` gets
    /// the number of records left, and may cancel.
    pub async fn restore(
        &self,
        standby: Option<LocalStore>,
        directory: &Path,
        budget: MemoryBudget,
        progress: impl Fn(u64) -> Result<()>,
    ) -> Result<LocalStore> {
        let is_usable =
            |position: &Position| position.can_continue(&self.claims, self.tombstone_retention_ms);
        let store = match standby.filter(|store| store.is_usable(is_usable)) {
            Some(store) => store,
            None => LocalStore::open(directory, budget, is_usable)?,
        };
        let mut position = store.position().unwrap_or_else(|| self.position(0));
        position.claim = self.claim;
        if self.has_earlier_results {
            tracing::info!(
                "restoring {} offsets of {} from offset {}",
                self.claim_end - position.next_offset,
                self.state,
                position.next_offset
            );
        }

        let mut tail = Tail::new(
            Arc::clone(&self.client),
            self.state.clone(),
            position,
            budget,
        );
        while tail.next_offset() < self.claim_end {
            progress(self.claim_end.abs_diff(tail.next_offset()))?;
            let fetched = match tail.fetch().await {
                // The next claim finds out what is left.
                Err(error @ FetchError::Truncated { .. }) => {
                    store.discard()?;
                    return Err(Error::Interrupted(error.to_string()));
                }
                fetched => fetched?,
            };
            let is_foreign = |offset, _: &[u8]| offset >= self.claim_end;
            if tail.apply(&fetched, &store, is_foreign)?.is_break() {
                return Err(Error::Fenced);
            }
        }
        Ok(store)
    }

    pub(crate) fn set_manifest(&mut self, manifest: Manifest) {
        self.pending_manifest = Some(manifest);
    }

    /// Adds outputs to the transaction that the next [commit](Self::commit) ends.
    pub async fn send(&mut self, batches: Vec<(TopicPartition, Batch)>) -> Result<()> {
        self.producer.send(batches).await?;
        Ok(())
    }

    /// Discards what was [sent](Self::send).
    pub(crate) async fn abort(&mut self) -> Result<()> {
        Ok(self.producer.abort().await?)
    }

    /// Commits outputs and state in one transaction, and then reports the group offsets. Returns
    /// the new position if state was written.
    pub(crate) async fn commit(
        &mut self,
        mut batches: Vec<(TopicPartition, Batch)>,
        epoch: &Epoch,
        has_results: bool,
    ) -> Result<Option<Position>> {
        if self.follows_flink
            && let Some(group) = self.groups.contested()
        {
            return Err(still_runs(&group));
        }

        batches.extend(compacted::batches(&self.state, epoch.state()));
        if let Some(manifest) = self.pending_manifest.take_if(|_| has_results) {
            batches.extend(compacted::batches(
                &self.control,
                [(MANIFEST_KEY.as_bytes(), Some(&to_json(&manifest)[..]))],
            ));
        }
        self.committed_bytes = batches.iter().map(|(_, batch)| batch.size()).sum();

        let transaction = async {
            self.pace.begin(&mut self.producer, &batches).await?;
            let ends = self.producer.send(batches).await?;
            self.check_not_truncated()?;
            self.producer.commit().await?;
            Ok(ends)
        };
        let ends = match transaction.await {
            Ok(ends) => ends,
            Err(Error::Interrupted(cause)) => {
                let timeout = self.pace.explain(&self.producer);
                return Err(Error::Interrupted(timeout.unwrap_or(cause)));
            }
            Err(error) => {
                // No restart follows that would abort it. If this fails too, the transaction times
                // out.
                let _ = self.producer.abort().await;
                return Err(error);
            }
        };

        self.pace.committed(&self.producer);
        if self.producer.throttled_until().is_some()
            && !std::mem::replace(&mut self.has_reported_quota, true)
        {
            tracing::warn!(
                "a producer quota throttles the job that commits to topic '{}'",
                self.state.topic
            );
        }
        self.report_offsets(epoch);
        Ok(ends.get(&self.state).map(|end| self.position(*end)))
    }

    /// Commits an epoch without output, and applies it to the local store.
    pub async fn commit_state(&mut self, epoch: &Epoch, store: &LocalStore) -> Result<()> {
        let position = self.commit(Vec::new(), epoch, true).await?;
        store.write(epoch.state(), position.as_ref())
    }

    /// Passes the offsets of a committed epoch on to their consumer groups.
    pub(crate) fn report_offsets(&mut self, epoch: &Epoch) {
        for (route, group, offsets) in &epoch.group_offsets {
            let client = match route {
                Route::Transaction => &self.client,
                Route::Direct(client) => client,
            };
            self.groups.report(client, group, offsets);
        }
    }

    /// Nothing else writes state, so offsets that repeat mean that the changelog has lost commits.
    /// Going on would leave a hole in it that only the next restore would show.
    fn check_not_truncated(&mut self) -> Result<()> {
        let receipts = self.producer.take_receipts();
        for receipt in receipts.iter().filter(|it| it.partition == self.state) {
            let Some(offset) = receipt.base_offset else {
                continue;
            };
            if offset < self.state_end {
                return Err(Error::Interrupted(format!(
                    "{} was truncated from offset {} to {offset}, as by an unclean leader election, so output may be repeated",
                    self.state, self.state_end
                )));
            }
            self.state_end = offset + i64::from(receipt.count);
        }
        Ok(())
    }

    /// The size of the last transaction, and the size that the next should not exceed.
    pub(crate) fn transaction_bytes(&self) -> (usize, usize) {
        (self.committed_bytes, self.pace.allowance())
    }

    /// Lets the last offsets reach their consumer groups.
    pub async fn close(&mut self) {
        self.groups.flush().await;
    }

    fn position(&self, next_offset: i64) -> Position {
        Position::new(self.claim, next_offset)
    }
}

/// Returns the offset behind the records.
async fn append(
    producer: &mut Producer,
    partition: &TopicPartition,
    records: &[(&[u8], &[u8])],
) -> Result<i64> {
    let entries = records.iter().map(|(key, value)| (*key, Some(*value)));
    let ends = producer
        .send(compacted::batches(partition, entries))
        .await?;
    ends.get(partition)
        .copied()
        .ok_or_else(|| Error::Interrupted(format!("the broker returned no offset for {partition}")))
}
