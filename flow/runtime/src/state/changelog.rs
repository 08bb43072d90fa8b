//! A job's changelog topic, and the transactional producer that owns it.
//!
//! Partition 0 holds the state. Partition 1 holds the manifest, the owner, the claims and the sink
//! tables, which are read without a restore.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use flow_connector_api::table::PartitionOffsets;
use flow_kafka::client::Pace;
use flow_kafka::reconcile::CleanupPolicy;
use flow_state::epoch::{Epoch, Route};
use flow_state::names::{client_id, outbox_prefix, state_prefix, topic_name};
use flow_state::{Claims, Error, LocalStore, MemoryBudget, Position, Result, from_json, to_json};
use thalweg_client::{Batch, Client, FetchError, Offsets, Producer, TopicPartition};
use thalweg_model::Uuid;
use thalweg_model::compression::Compression;

use super::compacted::{self, CompactedMap, SEGMENT_BYTES, delete_topic};
use super::groups::{ForeignGroups, GroupReporter, still_runs};
use super::lineage::Prefix;
use super::manifest::Manifest;
use super::pages::entries;
use super::pending_reset::PendingReset;
use super::tables::PublishedTables;
use super::tail::Tail;

const STATE_PARTITION: i32 = 0;
const CONTROL_PARTITION: i32 = 1;
const MANIFEST_KEY: &str = "manifest";
const TABLES_KEY: &str = "tables";
pub(super) const OWNER_KEY: &str = "owner";
const CLAIMS_KEY: &str = "claims";
/// Written to the state partition by each new owner. Everything before it is committed or aborted.
pub(super) const CLAIM_KEY: &[u8] = b"\xffo";
/// Followed by the name of a partition, holds the offset after the job's last change in it.
const END_PREFIX: &[u8] = b"\xffe";
/// Written only to make a commit, which shows whether the runner is fenced and gives it a position.
pub(crate) const PROBE_KEY: &[u8] = b"\xffw";
/// Starts the key of each record of [`Staged`].
const STAGED_KEY: &str = "staged ";
/// Identifies the state in a cluster whose topics had no ids when the job first started.
const STATE_ID_KEY: &str = "id";

/// The prefixes under which a new version writes its states while another one runs, and an offset
/// before the first of them. The store of the running version lacks those entries.
type Staged = (Vec<Prefix>, i64);

pub(crate) fn state_partition(job: &str) -> TopicPartition {
    TopicPartition::new(topic_name(job), STATE_PARTITION)
}

pub(crate) fn control_partition(job: &str) -> TopicPartition {
    TopicPartition::new(topic_name(job), CONTROL_PARTITION)
}

pub(super) async fn read_control(client: &Arc<Client>, job: &str) -> Result<CompactedMap> {
    CompactedMap::read(client, control_partition(job)).await
}

/// Writes a control record outside the job's transactions. Returns the offset behind it.
pub(super) async fn annotate(
    producer: &mut Producer,
    job: &str,
    key: &str,
    value: &[u8],
) -> Result<i64> {
    append(
        producer,
        &control_partition(job),
        &[(key.as_bytes(), value)],
    )
    .await
}

/// Announces staged states, so that the next runner deletes them unless it adopts them.
pub(crate) async fn announce_staged(
    producer: &mut Producer,
    job: &str,
    staged: &Staged,
) -> Result<()> {
    let key = format!("{STAGED_KEY}{:x}", fastrand::u64(..));
    annotate(producer, job, &key, &to_json(staged))
        .await
        .map(drop)
}

/// Returns the staged states that the manifest has neither adopted nor marked as dropped.
fn staged(control: &CompactedMap, manifest: Option<&Manifest>) -> Result<Vec<Staged>> {
    let (known, mut all) = (
        manifest.map(Manifest::prefixes).unwrap_or_default(),
        Vec::new(),
    );
    for key in control.keys().filter(|it| it.starts_with(STAGED_KEY)) {
        all.extend(control.get::<Staged>(key)?);
    }
    all.retain(|(prefixes, _)| prefixes.iter().any(|it| !known.contains(it)));
    Ok(all)
}

/// Returns the manifest, and the prefixes of the staged states that it does not know.
pub(crate) async fn read_manifest_and_staged(
    client: &Arc<Client>,
    job: &str,
) -> Result<(Option<Manifest>, Vec<Prefix>)> {
    let control = read_control(client, job).await?;
    let manifest = control.get(MANIFEST_KEY)?;
    let staged = staged(&control, manifest.as_ref())?;
    Ok((manifest, staged.into_iter().flat_map(|it| it.0).collect()))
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

pub(crate) async fn read_claims(client: &Arc<Client>, job: &str) -> Result<Claims> {
    let claims = read_control(client, job).await?.get(CLAIMS_KEY)?;
    Ok(claims.unwrap_or_default())
}

pub(super) async fn tombstone_retention_ms(client: &Client, job: &str) -> Result<i64> {
    let configs = compacted::checked_configs(client, &topic_name(job)).await?;
    Ok(CleanupPolicy::of(&configs).tombstone_life_ms)
}

/// Returns the offsets after the last compacted segment and the last expired tombstone of a job's
/// state, or zeros if the brokers do not tell. They hold whatever the retention was meanwhile.
pub(super) async fn compacted_until(client: &Client, job: &str) -> Result<[i64; 2]> {
    let found = client
        .removals(&topic_name(job), &[STATE_PARTITION])
        .await?;
    let found = found.and_then(|mut all| all.remove(&STATE_PARTITION));
    Ok(found.map_or([0; 2], |(_, [rewritten, _, expired, _])| {
        [rewritten, expired]
    }))
}

/// Returns the offsets up to which the job's updating topics belong to the state in `store`.
pub(crate) fn recorded_ends(store: &LocalStore) -> Result<PartitionOffsets> {
    let decode = |(key, value): (Vec<u8>, Vec<u8>)| {
        let name = String::from_utf8_lossy(&key[END_PREFIX.len()..]).into_owned();
        Ok((name, from_json("the end of a sink", &value)?))
    };
    entries(store, END_PREFIX)?
        .into_iter()
        .map(decode)
        .collect()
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
        Err(Error::Failed(_) | Error::Denied(_)) => Ok(false),
        offsets => Ok(!offsets?.is_empty()),
    }
}

/// Fences the job's runner, then deletes its state and its default consumer group.
pub async fn delete(client: &Arc<Client>, job: &str) -> Result<()> {
    discard(client, job).await?;
    PendingReset::remove(client, job).await
}

/// As [`delete`], but keeps the record of a pending reset.
pub(crate) async fn discard(client: &Arc<Client>, job: &str) -> Result<()> {
    let topic = topic_name(job);
    if client.find_topic(&topic).await?.is_none() && !has_committed(client, job).await? {
        return Ok(());
    }
    Pace::start(client, &client_id(job), None).await?;
    client.delete_group(&client_id(job)).await?;
    let prefixes = [state_prefix(job), outbox_prefix(job)];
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

/// What a runner has done before a claim.
#[derive(Clone, Copy, Default)]
pub struct Succession {
    /// The offset from which it has staged the states of its version.
    pub(crate) adopted: Option<i64>,
    /// Whether it has owned the job, and so must not take it from another runner.
    pub(crate) has_claimed: bool,
}

/// The right to commit a job's epochs.
pub struct Changelog {
    pub(super) client: Arc<Client>,
    pub(super) job: String,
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
    /// The id and the end offset of the claim before this one.
    pub(crate) previous_claim: Option<(u64, i64)>,
    /// The offset from which a local store may lack staged entries.
    staged_from: Option<i64>,
    /// Whether the standby for the next restore has all staged entries.
    pub(crate) has_complete_standby: bool,
    /// Written with the next epoch. A new job waits for one that has results, so that it may still
    /// change freely if it fails before.
    pending_manifest: Option<Manifest>,
    /// The manifest to write when the job first drops a late row.
    manifest_with_late_rows: Option<Manifest>,
    /// Whether a previous runner has left a manifest.
    pub(crate) has_earlier_results: bool,
    /// Whether the job was taken over from Flink, which must then leave its groups alone.
    pub(crate) follows_flink: bool,
    /// The sinks whose ends each commit records, so that a savepoint knows which changes are its own.
    pub(crate) updating_topics: BTreeSet<String>,
    /// Those ends in the open transaction.
    ends: Epoch,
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
        Succession {
            adopted,
            has_claimed,
        }: Succession,
    ) -> Result<(Self, Option<Manifest>)> {
        if !flow_kafka::client::has_transactions(client).await? {
            return Err(Error::Failed(
                "the cluster that would hold the job's state has no transactions; name another \
                 with -b, and the tables in this one are then written at least once"
                    .to_owned(),
            ));
        }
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

        let (token, owner, claim) = (owner, to_json(&owner), fastrand::u64(..));
        let claim_end = append(&mut producer, &state, &[(CLAIM_KEY, &owner)]).await?;
        let before = read_control(client, job).await?;
        // A successor may have claimed the job since this runner last looked. It is fenced now, but
        // still finds its own token, and claims the job again.
        if has_claimed && before.get(OWNER_KEY)? != Some(token) {
            let _ends_with_the_next_claim = producer.abort().await;
            return Err(Error::Fenced);
        }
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
        let previous_claim = claims.latest();
        claims.push(claim, claim_end);
        let mut published: Claims = before.get(CLAIMS_KEY)?.unwrap_or_default();
        if let Some(offset) = adopted {
            // Like a truncation, this invalidates the other stores that have passed the offset.
            published.push(fastrand::u64(..), offset);
        }
        published.push(claim, claim_end);
        // With this key, compaction leaves a batch of each producer id that the job has had.
        let producer_key = format!("producer {}", producer.id());
        let records: [(&[u8], &[u8]); 4] = [
            (producer_key.as_bytes(), b"true"),
            (OWNER_KEY.as_bytes(), &owner),
            (CLAIMS_KEY.as_bytes(), &to_json(&published)),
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
            job: job.to_owned(),
            previous_claim,
            staged_from: staged(&entries, manifest.as_ref())?
                .iter()
                .map(|it| it.1)
                .min(),
            has_complete_standby: false,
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
            manifest_with_late_rows: None,
            has_earlier_results: manifest.is_some(),
            follows_flink: false,
            updating_topics: BTreeSet::new(),
            ends: Epoch::default(),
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
        let [_, expired_until] = compacted_until(&self.client, &self.job).await?;
        let is_usable = |position: &Position| {
            position.can_continue(&self.claims, self.tombstone_retention_ms)
                && position.next_offset >= expired_until
        };
        let standby = standby.filter(|store| store.is_usable(is_usable));
        let gap = self
            .staged_from
            .filter(|_| standby.is_none() || !self.has_complete_standby);
        let store = match standby {
            Some(store) => store,
            None => LocalStore::open(directory, budget, is_usable)?,
        };
        let mut position = store.position().unwrap_or_else(|| self.position(0));
        position.claim = self.claim;
        if let Some(offset) = gap.filter(|it| *it < position.next_offset) {
            (position.next_offset, position.epochs) = (offset, Default::default());
        }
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
            // Without a later claim, such a record is staged.
            if tail.apply(&fetched, &store, is_foreign)?.is_break()
                && read_claims(&self.client, &self.job).await?.latest()
                    != Some((self.claim, self.claim_end))
            {
                return Err(Error::Fenced);
            }
        }
        Ok(store)
    }

    pub(crate) fn set_manifest(&mut self, manifest: Manifest) {
        let mut late = manifest.clone();
        let is_new = late
            .lineage
            .as_mut()
            .is_some_and(|it| !std::mem::replace(&mut it.has_late_rows, true));
        self.manifest_with_late_rows = is_new.then_some(late);
        self.pending_manifest = Some(manifest);
    }

    /// Records with the next commit that another watermark may give other results.
    pub(crate) fn note_late_rows(&mut self) {
        self.pending_manifest = self
            .manifest_with_late_rows
            .take()
            .or(self.pending_manifest.take());
    }

    /// Adds outputs to the transaction that the next [commit](Self::commit) ends.
    pub async fn send(&mut self, batches: Vec<(TopicPartition, Batch)>) -> Result<()> {
        let ends = self.producer.send(batches).await?;
        self.note_ends("", ends);
        Ok(())
    }

    /// Records with the next commit where updating topics end, under names that start with `label`.
    pub(super) fn note_ends(&mut self, label: &str, ends: Offsets) {
        for (at, end) in ends {
            if self.updating_topics.contains(&*at.topic) {
                let name = format!("{label}{}-{}", at.topic, at.partition);
                self.ends
                    .checkpoint([END_PREFIX, name.as_bytes()].concat(), &end);
            }
        }
    }

    /// Fails if the runner is fenced. No transaction may be open.
    pub(crate) async fn confirm(&mut self) -> Result<()> {
        let mut epoch = Epoch::default();
        epoch.checkpoint(PROBE_KEY.to_vec(), &true);
        self.commit(Vec::new(), &epoch, false).await.map(drop)
    }

    /// Starts a transaction that may take as long as the brokers allow.
    pub(crate) async fn begin_unbounded(&mut self) -> Result<()> {
        Ok(self.pace.begin_unbounded(&mut self.producer).await?)
    }

    /// Adds the state of an epoch to the open transaction, and not to the local store.
    pub(crate) async fn send_state(&mut self, epoch: &Epoch) -> Result<()> {
        self.send(compacted::batches(
            &self.state,
            epoch.state(),
            Compression::None,
        ))
        .await
    }

    /// Adds the tables to publish to the open transaction.
    pub(crate) async fn send_tables(&mut self, tables: &PublishedTables) -> Result<()> {
        let record = (TABLES_KEY.as_bytes(), &to_json(tables)[..]);
        append(&mut self.producer, &self.control, &[record])
            .await
            .map(drop)
    }

    /// Commits a manifest with what was sent, and waits until readers see it.
    pub(crate) async fn commit_manifest(&mut self, manifest: Manifest) -> Result<()> {
        let record = (MANIFEST_KEY.as_bytes(), &to_json(&manifest)[..]);
        let end = append(&mut self.producer, &self.control, &[record]).await?;
        self.commit(Vec::new(), &Epoch::default(), false).await?;
        let mut entries = CompactedMap::read(&self.client, self.control.clone()).await?;
        while entries.next_offset() < end {
            entries.advance().await?;
        }
        Ok(())
    }

    /// Discards what was [sent](Self::send).
    pub(crate) async fn abort(&mut self) -> Result<()> {
        self.ends = Epoch::default();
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

        batches.extend(compacted::batches(
            &self.state,
            epoch.state(),
            Compression::None,
        ));
        if let Some(manifest) = self
            .pending_manifest
            .take_if(|_| has_results || self.has_earlier_results)
        {
            batches.extend(compacted::batches(
                &self.control,
                [(MANIFEST_KEY.as_bytes(), Some(&to_json(&manifest)[..]))],
                Compression::None,
            ));
        }
        self.committed_bytes = batches.iter().map(|(_, batch)| batch.size()).sum();

        let transaction = async {
            self.pace.begin(&mut self.producer, &batches).await?;
            let changes =
                batches.extract_if(.., |(at, _)| self.updating_topics.contains(&*at.topic));
            let changes = Vec::from_iter(changes);
            if !changes.is_empty() {
                self.send(changes).await?;
            }
            batches.extend(compacted::batches(
                &self.state,
                std::mem::take(&mut self.ends).state(),
                Compression::None,
            ));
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
        .send(compacted::batches(partition, entries, Compression::None))
        .await?;
    ends.get(partition)
        .copied()
        .ok_or_else(|| Error::Interrupted(format!("the broker returned no offset for {partition}")))
}
