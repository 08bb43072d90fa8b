//! Copies the committed offsets of groups.
//!
//! They are committed without a leader epoch: the source's epochs mean nothing here, and a Java consumer that finds one which is too
//! high waits forever.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_client::groups::list::listed;
use thalweg_client::{Client, ClientError, Connection, Offsets, TopicPartition, check};
use thalweg_model::Tick;
use thalweg_wire::Str;
use thalweg_wire::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use thalweg_wire::messages::{OffsetCommitRequest, OffsetFetchRequest};

use crate::settings::Patterns;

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

/// A group's offsets for the partitions that `is_wanted` selects. With `must_be_stable`, a transaction that is committing some is an error.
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

/// Commits offsets, without their epochs, for a group that has no members.
pub async fn commit(
    coordinator: &Connection,
    group: &str,
    offsets: &GroupOffsets,
) -> Result<(), ClientError> {
    let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for (partition, committed) in offsets {
        topics
            .entry(&partition.topic)
            .or_default()
            .push(OffsetCommitRequestPartition {
                partition_index: partition.partition,
                committed_offset: committed.offset,
                committed_leader_epoch: -1,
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

/// Whether a group in this state has members.
#[must_use]
pub fn is_active(state: &str) -> bool {
    !["Empty", "Dead"].contains(&state)
}

/// Whether a local offset is the link's own, so that it may be replaced with `wanted`. `written` is what the link last committed,
/// which a new controller does not know.
fn is_replaceable(local: &Committed, written: Option<i64>, wanted: i64) -> bool {
    local.epoch < 0 && written.map_or(local.offset <= wanted, |written| written == local.offset)
}

/// What one pass found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Synced {
    /// Groups that read the topics and have members at the source.
    pub active: Vec<String>,
    /// Groups whose offsets stay as they are, because they have joined or committed here.
    pub local: Vec<String>,
    /// A warning for each pattern that selects no group.
    pub unmatched: Vec<String>,
    /// Why other groups were not copied.
    pub errors: Vec<String>,
}

/// The offsets that a link has committed, by group.
#[derive(Debug, Default)]
pub struct GroupSync {
    written: BTreeMap<String, Offsets>,
    /// When all of them were last committed.
    renewed: Option<Tick>,
}

/// What a pass copies.
#[derive(Clone, Copy, Debug)]
pub struct Pass<'a> {
    /// The source.
    pub source: &'a Client,
    /// This cluster.
    pub local: &'a Client,
    /// The groups.
    pub groups: &'a Patterns,
    /// The partitions, with their high watermarks here. An offset is held back there until its records have arrived.
    pub ends: &'a Offsets,
    /// The time.
    pub now: Tick,
    /// Offsets expire here even if the group is active at the source, so unchanged ones are committed again after this long.
    pub renew_after: Duration,
    /// The last pass before a promotion trusts nothing that it remembers, and needs stable offsets.
    pub is_last: bool,
}

impl GroupSync {
    /// Copies the offsets of all groups once.
    pub async fn run(&mut self, pass: Pass<'_>) -> Result<Synced, ClientError> {
        let mut groups = listed(pass.source, &[]).await?;
        let mut synced = Synced {
            unmatched: (pass.groups).unmatched("group", &groups.iter().map(|of| of.group.as_str())),
            ..Synced::default()
        };
        let renews = self
            .renewed
            .is_none_or(|at| pass.now.since(at) >= pass.renew_after);
        groups.retain(|of| {
            pass.groups.matches(&of.group) && !of.r#type.eq_ignore_ascii_case("share")
        });
        let names: BTreeSet<_> = groups.iter().map(|of| &of.group).collect();
        self.written.retain(|group, _| names.contains(group));
        // A group that has only ever had offsets committed has no protocol.
        let local = listed(pass.local, &[]).await?.into_iter();
        let joined: BTreeSet<_> = local
            .filter(|of| !of.protocol_type.is_empty())
            .map(|of| of.group)
            .collect();
        for some in groups.chunks(GROUPS_AT_ONCE) {
            let mut requests = Vec::new();
            for listed in some {
                let coordinator = pass.source.broker(listed.coordinator).await?;
                let is_wanted = |of: &TopicPartition| pass.ends.contains_key(of);
                requests.push(async move {
                    fetch(&coordinator, &listed.group, pass.is_last, is_wanted).await
                });
            }
            for (listed, wanted) in some.iter().zip(join_all(requests).await) {
                let group = &listed.group;
                let copied = match wanted {
                    Ok(wanted) if wanted.is_empty() => continue,
                    Ok(_) if joined.contains(group) => Ok(false),
                    Ok(wanted) => self.write(pass, group, wanted, renews).await,
                    Err(error) => Err(error),
                };
                synced
                    .active
                    .extend(is_active(&listed.state).then(|| group.clone()));
                match copied {
                    Ok(true) => {}
                    Ok(false) => synced.local.push(group.clone()),
                    Err(error) if error.code().is_none() => return Err(error),
                    Err(error) => synced.errors.push(format!(
                        "the offsets of group '{group}' are not copied: {error}"
                    )),
                }
            }
        }
        if renews {
            self.renewed = Some(pass.now);
        }
        Ok(synced)
    }

    /// False if the group has committed here by itself.
    async fn write(
        &mut self,
        pass: Pass<'_>,
        group: &str,
        mut wanted: GroupOffsets,
        renews: bool,
    ) -> Result<bool, ClientError> {
        for (partition, committed) in &mut wanted {
            committed.offset = committed.offset.min(pass.ends[partition]);
        }
        let written = self.written.entry(group.to_owned()).or_default();
        if !(pass.is_last || renews)
            && wanted
                .iter()
                .all(|(partition, of)| written.get(partition) == Some(&of.offset))
        {
            return Ok(true);
        }
        let coordinator = pass
            .local
            .broker(pass.local.coordinator(group).await?)
            .await?;
        let local = fetch(&coordinator, group, false, |of| wanted.contains_key(of)).await?;
        let is_own = |(partition, wanted): (&TopicPartition, &Committed)| {
            let local = local
                .get(partition)
                .filter(|local| local.offset != wanted.offset);
            local.is_none_or(|local| {
                is_replaceable(local, written.get(partition).copied(), wanted.offset)
            })
        };
        if !wanted.iter().all(is_own) {
            return Ok(false);
        }
        let all: Vec<_> = wanted
            .iter()
            .map(|(partition, of)| (partition.clone(), of.offset))
            .collect();
        let text = |of: &Committed| (of.offset, of.metadata.clone().unwrap_or_default());
        wanted.retain(|partition, wanted| {
            renews || local.get(partition).map(text) != Some(text(wanted))
        });
        if !wanted.is_empty() {
            // A commit that fails may still take effect.
            written.retain(|partition, _| !wanted.contains_key(partition));
            commit(&coordinator, group, &wanted).await?;
        }
        written.extend(all);
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_links_own_commits_are_replaced() {
        let local = |offset, epoch| Committed {
            offset,
            epoch,
            metadata: None,
        };
        assert!(is_replaceable(&local(5, -1), Some(5), 9));
        assert!(
            is_replaceable(&local(5, -1), Some(5), 2),
            "the source was rewound"
        );
        assert!(!is_replaceable(&local(6, -1), Some(5), 9));
        assert!(!is_replaceable(&local(5, 3), Some(5), 9));
        assert!(is_replaceable(&local(5, -1), None, 9));
        assert!(!is_replaceable(&local(5, -1), None, 2));
    }
}
