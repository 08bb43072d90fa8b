//! The members, topics and lag of many groups. Most groups of a long list have no members, so those
//! are looked up in batches.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;
use thalweg_client::Client;
use thalweg_client::groups::lag::{GroupLag, Topics, of_group};
use thalweg_client::groups::list::Listed;
use thalweg_client::groups::offsets::Offsets;
use thalweg_wire::messages::OffsetFetchRequest;
use thalweg_wire::messages::offset_fetch_request::OffsetFetchRequestGroup;
use tokio::time::{Instant, timeout_at};
use utoipa::ToSchema;

use super::group_owner::Owner;
use super::leaders::{self, name_of};
use super::usage::{UsageField, Usages};
use crate::error::ApiResult;

/// Groups in one request. A coordinator serves producers between two requests.
const GROUPS_PER_REQUEST: usize = 200;

/// The last version of OffsetFetch that names topics.
const LAST_VERSION_WITH_TOPIC_NAMES: i16 = 9;

/// `members` and `lag` are null if the group could not be described, and `lag` also while one of
/// its partitions does not report.
#[derive(Serialize, ToSchema)]
pub(super) struct GroupSummary {
    name: String,
    state: String,
    r#type: String,
    owner: Option<Owner>,
    members: Option<usize>,
    pub(super) topics: BTreeSet<String>,
    lag: Option<i64>,
}

pub(super) struct Summaries {
    pub(super) groups: Vec<GroupSummary>,
    /// Whether the timeout expired before all groups were described.
    pub(super) timed_out: bool,
}

/// The lag in one topic or in all topics. `None` if a partition is missing, because the sum would
/// be too low.
pub(super) fn total_lag(group: &GroupLag, topic: Option<&str>) -> Option<i64> {
    group.total()?;
    let partitions = group.partitions.iter();
    partitions
        .filter(|it| topic.is_none_or(|topic| topic == it.topic))
        .try_fold(0_i64, |sum, it| {
            it.end.map(|_| sum.saturating_add(it.lag.unwrap_or(0)))
        })
}

/// Describes the listed groups. If `topic` is given, only the lag in that topic is counted.
pub(super) async fn summarize(
    client: &Client,
    listed: Vec<Listed>,
    topic: Option<&str>,
    max_wait: Duration,
) -> Summaries {
    let deadline = Instant::now() + max_wait;
    let idle = timeout_at(
        deadline,
        lag_of_idle_groups(client, &listed, topic, max_wait),
    )
    .await;
    let mut timed_out = idle.is_err();
    let mut idle = idle.ok().and_then(Result::ok).unwrap_or_default();

    let (mut groups, mut bounds) = (Vec::new(), Topics::default());
    for group in listed {
        let mut summary = GroupSummary {
            owner: Owner::of(&group.group),
            name: group.group,
            state: group.state,
            r#type: group.r#type,
            members: None,
            topics: BTreeSet::new(),
            lag: None,
        };
        if let Some((topics, lag)) = idle.remove(&summary.name) {
            (summary.members, summary.topics, summary.lag) = (Some(0), topics, lag);
        } else if !timed_out {
            match timeout_at(deadline, of_group(client, &summary.name, &mut bounds)).await {
                Ok(Ok(Some(found))) => {
                    summary.members = Some(found.state.members.len());
                    summary.lag = total_lag(&found, topic);
                    summary.topics = found.partitions.into_iter().map(|it| it.topic).collect();
                }
                // It was deleted meanwhile, or the caller may not describe it.
                Ok(_) => {}
                Err(_) => timed_out = true,
            }
        }
        groups.push(summary);
    }
    Summaries { groups, timed_out }
}

/// The topics and the lag of each group, by name.
type IdleGroupLags = BTreeMap<String, (BTreeSet<String>, Option<i64>)>;

/// Counts as [`of_group`] does, for classic and consumer groups without members.
async fn lag_of_idle_groups(
    client: &Client,
    listed: &[Listed],
    only: Option<&str>,
    max_wait: Duration,
) -> ApiResult<IdleGroupLags> {
    let committed = committed_offsets_of_idle_groups(client, listed).await?;
    let is_counted = |topic: &str| only.is_none_or(|only| only == topic);
    let read: BTreeSet<&str> = (committed.values().flat_map(BTreeMap::keys))
        .map(String::as_str)
        .filter(|topic| is_counted(topic))
        .collect();
    let topics = leaders::topic_metadata(client, &Vec::from_iter(read)).await?;
    let usages = Usages::collect(
        client,
        &topics,
        &[UsageField::Start, UsageField::End],
        max_wait,
    )
    .await;
    let described: BTreeMap<_, _> = topics.iter().map(|it| (name_of(it), it)).collect();

    let lag = |group: &Listed, offsets: &Offsets| {
        let mut sum = 0_i64;
        for (topic, offsets) in offsets.iter().filter(|(topic, _)| is_counted(topic)) {
            for partition in &described.get(topic.as_str())?.partitions {
                let offset = offsets.get(&partition.partition_index);
                // A group that subscribes also reads the partitions in which it has committed
                // nothing.
                if offset.is_some() || group.protocol_type == "consumer" {
                    let usage = usages.get(topic, partition.partition_index);
                    let from = offset.copied().unwrap_or(0).max(usage.start?);
                    sum = sum.saturating_add((usage.end? - from).max(0));
                }
            }
        }
        Some(sum)
    };
    let idle = listed.iter().filter_map(|group| {
        let offsets = committed.get(&group.group)?;
        let topics = offsets.keys().cloned().collect();
        Some((group.group.clone(), (topics, lag(group, offsets))))
    });
    Ok(idle.collect())
}

/// Fetches committed offsets in batches. Omits a group if its coordinator reports an error for it.
async fn committed_offsets_of_idle_groups(
    client: &Client,
    listed: &[Listed],
) -> ApiResult<BTreeMap<String, Offsets>> {
    let mut coordinators: BTreeMap<i32, Vec<OffsetFetchRequestGroup>> = BTreeMap::new();
    for it in listed {
        if it.state == "Empty" && matches!(it.r#type.as_str(), "classic" | "consumer") {
            let request_group = OffsetFetchRequestGroup {
                group_id: it.group.as_str().into(),
                topics: None,
                ..Default::default()
            };
            coordinators
                .entry(it.coordinator)
                .or_default()
                .push(request_group);
        }
    }

    let mut committed = BTreeMap::new();
    for (coordinator, groups) in coordinators {
        let connection = client.broker(coordinator).await?;
        for chunk in groups.chunks(GROUPS_PER_REQUEST) {
            let request = OffsetFetchRequest {
                groups: chunk.to_vec(),
                ..Default::default()
            };
            let response = connection
                .send_at_most(&request, LAST_VERSION_WITH_TOPIC_NAMES)
                .await?;
            for group in response.groups.into_iter().filter(|it| it.error_code == 0) {
                let mut offsets = Offsets::new();
                for topic in group.topics {
                    for it in topic
                        .partitions
                        .iter()
                        .filter(|it| it.committed_offset >= 0)
                    {
                        let partitions = offsets.entry(topic.name.as_str().to_owned()).or_default();
                        partitions.insert(it.partition_index, it.committed_offset);
                    }
                }
                committed.insert(String::from(group.group_id), offsets);
            }
        }
    }
    Ok(committed)
}
