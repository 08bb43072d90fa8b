//! Copies the committed offsets of groups.
//!
//! The source's leader epochs mean nothing here, and a Java consumer that finds one which is too
//! high waits forever. So consumers get no epoch, and the stored one marks the offset as the
//! link's: see [`COPIED_EPOCH`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_client::groups::list::listed;
use thalweg_client::{Client, ClientError, Connection, Offsets, TopicPartition, check};
use thalweg_model::Tick;
use thalweg_wire::Str;
use thalweg_wire::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use thalweg_wire::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use thalweg_wire::messages::{OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest};

use crate::settings::{CLIENT_ID, Patterns};

/// The leader epoch of the offsets that a link commits. It tells them from a consumer's own, also
/// after a change of the controller.
pub(crate) const COPIED_EPOCH: i32 = i32::MAX;

/// The last version for one group, and the last one with topic names.
const OFFSET_FETCH_VERSION: i16 = 7;
const OFFSET_COMMIT_VERSION: i16 = 9;

/// Requests to the source that are in flight together.
const GROUPS_AT_ONCE: usize = 64;

/// A committed offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// The offset.
    pub offset: i64,
    /// The leader epoch, or -1.
    pub epoch: i32,
    /// The consumer's own text. Kafka Streams keeps its stream time there.
    pub metadata: Option<Str>,
}

/// A group's committed offsets.
pub type GroupOffsets = BTreeMap<TopicPartition, Committed>;

/// A group's offsets for the partitions that `is_wanted` selects. With `must_be_stable`, a
/// transaction that is committing some is an error.
pub async fn fetch(
    coordinator: &Connection,
    group: &str,
    must_be_stable: bool,
    is_wanted: impl Fn(&TopicPartition) -> bool,
) -> Result<GroupOffsets, ClientError> {
    let request = OffsetFetchRequest {
        group_id: group.into(),
        topics: None,
        groups: Vec::new(),
        require_stable: must_be_stable,
    };
    let response = coordinator
        .send_at_most(&request, OFFSET_FETCH_VERSION)
        .await?;
    check(response.error_code, "OffsetFetch")?;

    let mut offsets = GroupOffsets::new();
    for topic in response.topics {
        for entry in topic.partitions {
            let partition = TopicPartition::new(topic.name.as_str(), entry.partition_index);
            if !is_wanted(&partition) {
                continue;
            }
            check(entry.error_code, "OffsetFetch")?;
            let committed = Committed {
                offset: entry.committed_offset,
                epoch: entry.committed_leader_epoch,
                metadata: entry.metadata,
            };
            if committed.offset >= 0 {
                offsets.insert(partition, committed);
            }
        }
    }

    Ok(offsets)
}

/// The leader epoch that OffsetFetch returns for a stored one. Only links see their mark.
#[must_use]
pub fn visible_epoch(stored: i32, client_id: Option<&str>) -> i32 {
    if stored == COPIED_EPOCH && client_id != Some(CLIENT_ID) {
        -1
    } else {
        stored
    }
}

/// Commits offsets for a group that has no members, each with this leader epoch in place of its own.
pub async fn commit(
    coordinator: &Connection,
    group: &str,
    offsets: &GroupOffsets,
    epoch: i32,
) -> Result<(), ClientError> {
    let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for (partition, committed) in offsets {
        topics
            .entry(&partition.topic)
            .or_default()
            .push(OffsetCommitRequestPartition {
                partition_index: partition.partition,
                committed_offset: committed.offset,
                committed_leader_epoch: epoch,
                committed_metadata: committed.metadata.clone(),
            });
    }

    let topic = |(name, partitions): (&str, _)| OffsetCommitRequestTopic {
        name: name.into(),
        partitions,
        ..OffsetCommitRequestTopic::default()
    };
    let request = OffsetCommitRequest {
        group_id: group.into(),
        generation_id_or_member_epoch: -1,
        topics: topics.into_iter().map(topic).collect(),
        ..OffsetCommitRequest::default()
    };

    let response = coordinator
        .send_at_most(&request, OFFSET_COMMIT_VERSION)
        .await?;
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.try_for_each(|partition| check(partition.error_code, "OffsetCommit"))
}

/// Deletes these offsets of a group.
pub async fn delete(
    client: &Client,
    group: &str,
    offsets: &GroupOffsets,
) -> Result<(), ClientError> {
    let partitions: Vec<_> = offsets.keys().collect();
    let partition = |item: &&TopicPartition| OffsetDeleteRequestPartition {
        partition_index: item.partition,
    };
    let topic = |same: &[&TopicPartition]| OffsetDeleteRequestTopic {
        name: (&*same[0].topic).into(),
        partitions: same.iter().map(partition).collect(),
    };
    let topics = partitions.chunk_by(|a, b| a.topic == b.topic);
    let request = OffsetDeleteRequest {
        group_id: group.into(),
        topics: topics.map(topic).collect(),
    };
    let response = coordinator_of(client, group).await?.send(&request).await?;
    check(response.error_code, "OffsetDelete")?;
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.try_for_each(|partition| check(partition.error_code, "OffsetDelete"))
}

/// Whether a group in this state has members.
#[must_use]
pub fn is_active(state: &str) -> bool {
    !["Empty", "Dead"].contains(&state)
}

/// The result of one pass.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Synced {
    /// Groups that read the topics and have members at the source.
    pub active: Vec<String>,
    /// Groups whose offsets stay as they are, because they have joined or committed here.
    pub local: Vec<String>,
    /// After the last pass: the link's offsets that the source no longer has, by group.
    pub stale: BTreeMap<String, GroupOffsets>,
    /// A warning for each pattern that selects no group.
    pub unmatched: Vec<String>,
    /// Why other groups were not copied.
    pub errors: Vec<String>,
}

impl Synced {
    /// Notes an error that concerns only this group. Others end the pass.
    fn note(&mut self, group: &str, error: ClientError) -> Result<(), ClientError> {
        if error.code().is_none() {
            return Err(error);
        }
        self.errors.push(format!(
            "the offsets of group '{group}' are not copied: {error}"
        ));
        Ok(())
    }
}

/// Copies the offsets of a link's groups, pass after pass.
#[derive(Debug, Default)]
pub struct GroupSync {
    /// The offsets that the last pass wrote, by group. Unchanged groups need no local request.
    written: BTreeMap<String, Offsets>,
    /// When all of them were last committed.
    renewed: Option<Tick>,
}

/// The inputs of one pass.
#[derive(Clone, Copy, Debug)]
pub struct Pass<'a> {
    /// The source.
    pub source: &'a Client,
    /// This cluster.
    pub local: &'a Client,
    /// The groups.
    pub groups: &'a Patterns,
    /// The partitions, with their high watermarks here. An offset is held back there until its
    /// records have arrived.
    pub ends: &'a Offsets,
    /// The time.
    pub now: Tick,
    /// Offsets expire here even if the group is active at the source, so unchanged ones are
    /// committed again after this long.
    pub renew_after: Duration,
    /// The last pass before a promotion trusts nothing that it remembers, and needs stable offsets.
    pub is_last: bool,
}

impl GroupSync {
    /// Copies the offsets of all groups once.
    pub async fn run(&mut self, pass: Pass<'_>) -> Result<Synced, ClientError> {
        let mut groups = listed(pass.source, &[]).await?;
        let mut synced = Synced {
            unmatched: (pass.groups)
                .unmatched("group", &groups.iter().map(|item| item.group.as_str())),
            ..Synced::default()
        };
        let renews = self
            .renewed
            .is_none_or(|at| pass.now.since(at) >= pass.renew_after);
        groups.retain(|item| {
            pass.groups.matches(&item.group) && !item.r#type.eq_ignore_ascii_case("share")
        });
        let mut before = std::mem::take(&mut self.written);

        // A group that has only ever had offsets committed has no protocol.
        let (unjoined, joined): (Vec<_>, Vec<_>) = (listed(pass.local, &[]).await?.into_iter())
            .partition(|item| item.protocol_type.is_empty());
        let joined: BTreeSet<_> = joined.into_iter().map(|item| item.group).collect();

        for chunk in groups.chunks(GROUPS_AT_ONCE) {
            let mut requests = Vec::new();
            for listed in chunk {
                let coordinator = pass.source.broker(listed.coordinator).await?;
                let is_wanted = |item: &TopicPartition| pass.ends.contains_key(item);
                requests.push(async move {
                    fetch(&coordinator, &listed.group, pass.is_last, is_wanted).await
                });
            }

            for (listed, wanted) in chunk.iter().zip(join_all(requests).await) {
                let group = &listed.group;
                let written = before.remove(group).filter(|_| !(pass.is_last || renews));
                let copied = match wanted {
                    Ok(wanted) if wanted.is_empty() => continue,
                    Ok(_) if joined.contains(group) => Ok(None),
                    Ok(wanted) => pass.write(group, wanted, written, renews).await,
                    Err(error) => Err(error),
                };
                synced
                    .active
                    .extend(is_active(&listed.state).then(|| group.clone()));
                match copied {
                    Ok(Some(offsets)) => drop(self.written.insert(group.clone(), offsets)),
                    Ok(None) => synced.local.push(group.clone()),
                    Err(error) => synced.note(group, error)?,
                }
            }
        }

        // Not before the promotion: deleting a topic at the source deletes its offsets too, and the
        // mirror must keep them.
        let unjoined = unjoined.iter().map(|item| &item.group);
        for group in unjoined.filter(|group| pass.is_last && pass.groups.matches(group)) {
            match pass.stale(group, self.written.get(group)).await {
                Ok(stale) if stale.is_empty() => {}
                Ok(stale) => drop(synced.stale.insert(group.clone(), stale)),
                Err(error) => synced.note(group, error)?,
            }
        }

        if renews {
            self.renewed = Some(pass.now);
        }
        Ok(synced)
    }
}

pub(crate) async fn coordinator_of(
    client: &Client,
    group: &str,
) -> Result<Arc<Connection>, ClientError> {
    client.broker(client.coordinator(group).await?).await
}

impl Pass<'_> {
    /// Commits the offsets locally and returns them; `None` if the group has made its own commits
    /// here.
    async fn write(
        &self,
        group: &str,
        mut wanted: GroupOffsets,
        written: Option<Offsets>,
        renews: bool,
    ) -> Result<Option<Offsets>, ClientError> {
        let mut all = Offsets::new();
        for (partition, committed) in &mut wanted {
            committed.offset = committed.offset.min(self.ends[partition]);
            all.insert(partition.clone(), committed.offset);
        }
        if written.as_ref() == Some(&all) {
            return Ok(written);
        }

        let coordinator = coordinator_of(self.local, group).await?;
        let local = fetch(&coordinator, group, false, |item| wanted.contains_key(item)).await?;
        if (local.iter())
            .any(|(partition, item)| item.epoch != COPIED_EPOCH && item.offset != all[partition])
        {
            return Ok(None);
        }

        let text = |item: &Committed| (item.offset, item.metadata.clone().unwrap_or_default());
        wanted.retain(|partition, wanted| {
            renews || local.get(partition).map(text) != Some(text(wanted))
        });
        if !wanted.is_empty() {
            commit(&coordinator, group, &wanted, COPIED_EPOCH).await?;
        }
        Ok(Some(all))
    }

    /// The link's offsets that the source no longer has. A list of groups can be incomplete, so
    /// this queries the group's coordinator.
    async fn stale(
        &self,
        group: &str,
        written: Option<&Offsets>,
    ) -> Result<GroupOffsets, ClientError> {
        let local = coordinator_of(self.local, group).await?;
        let mut stale = fetch(&local, group, false, |item| self.ends.contains_key(item)).await?;
        let has_committed = stale.values().any(|item| item.epoch != COPIED_EPOCH);
        stale.retain(|partition, _| written.is_none_or(|all| !all.contains_key(partition)));
        if has_committed || stale.is_empty() {
            return Ok(GroupOffsets::new());
        }
        let source = coordinator_of(self.source, group).await?;
        let kept = fetch(&source, group, true, |item| stale.contains_key(item)).await?;
        stale.retain(|partition, _| !kept.contains_key(partition));
        Ok(stale)
    }
}
