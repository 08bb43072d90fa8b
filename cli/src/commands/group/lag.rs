//! How many records groups have yet to read, and `thalweg group lag`.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use serde::Serialize;

use super::list;
use super::offsets::{self, Offsets};
use super::shares::{self, Stand};
use super::state::{self, GroupState};
use crate::client::{Bounds, Client, ClientError};
use crate::commands::answers::Failed;
use crate::failure::Failure;
use crate::output::Row;
use crate::session::Session;

/// Arguments of `thalweg group lag`.
#[derive(Args, Debug)]
pub(crate) struct LagArgs {
    /// Group IDs [default: all]
    names: Vec<String>,
}

/// A group and what it has yet to read.
#[derive(Debug)]
pub(super) struct GroupLag {
    pub(super) name: String,
    pub(super) state: GroupState,
    pub(super) partitions: Vec<PartitionLag>,
}

/// A partition that a group reads.
#[derive(Debug, Serialize)]
pub(super) struct PartitionLag {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) committed: Option<i64>,
    pub(super) end: Option<i64>,
    /// Records that wait. Where nothing is committed, those are all that are kept.
    pub(super) lag: Option<i64>,
    pub(super) member_id: Option<String>,
    pub(super) client_id: Option<String>,
    pub(super) host: Option<String>,
}

impl GroupLag {
    /// Records that wait in all partitions; none while members have not said yet what they read.
    pub(super) fn total(&self) -> Option<i64> {
        let unknown = self.partitions.is_empty() && !self.state.members.is_empty();
        (!unknown).then(|| self.partitions.iter().filter_map(|row| row.lag).sum())
    }
}

#[derive(Serialize)]
struct LagRow {
    group: String,
    state: String,
    members: usize,
    topics: BTreeMap<String, i64>,
    lag: Option<i64>,
}

impl Row for LagRow {
    const HEADS: &'static [&'static str] = &["GROUP", "STATE", "MEMBERS", "LAG", "BY TOPIC"];

    fn cells(&self) -> Vec<String> {
        let topics = self.topics.iter();
        let topics: Vec<String> = topics
            .map(|(topic, lag)| format!("{topic}:{lag}"))
            .collect();
        vec![
            self.group.clone(),
            self.state.clone(),
            self.members.to_string(),
            self.lag
                .map_or_else(|| "-".to_owned(), |lag| lag.to_string()),
            if topics.is_empty() {
                "-".to_owned()
            } else {
                topics.join(" ")
            },
        ]
    }
}

/// Runs the command.
pub(crate) async fn execute(session: &mut Session, args: &LagArgs) -> Result<(), Failure> {
    let (found, failed) = of_groups(&session.client, &args.names).await?;
    let row = |group: GroupLag| {
        let mut topics = BTreeMap::new();
        for partition in &group.partitions {
            *topics.entry(partition.topic.clone()).or_insert(0) += partition.lag.unwrap_or(0);
        }
        LagRow {
            lag: group.total(),
            group: group.name,
            state: group.state.state,
            members: group.state.members.len(),
            topics,
        }
    };
    let rows: Vec<LagRow> = found.into_iter().map(row).collect();
    session.out.rows_or(&rows, "No consumer groups found.")?;
    failed.outcome(|failure| session.out.failure(&failure))
}

/// Looks at these groups, or at all; one that cannot be described hides no other.
pub(super) async fn of_groups(
    client: &Client,
    names: &[String],
) -> Result<(Vec<GroupLag>, Failed), Failure> {
    let all = if names.is_empty() {
        list::names(client).await?
    } else {
        names.to_vec()
    };
    let mut failed = Failed::default();
    let mut groups = Vec::new();
    let mut topics = Topics::default();
    for name in all {
        match of_group(client, &name, &mut topics).await {
            Ok(Some(group)) => groups.push(group),
            Ok(None) => failed.add(list::unknown(client, &name).await),
            Err(error) => failed.add(error),
        }
    }
    Ok((groups, failed))
}

/// Where the partitions of topics begin and end, each asked for once.
#[derive(Default)]
struct Topics(BTreeMap<String, BTreeMap<i32, Option<Bounds>>>);

impl Topics {
    /// All partitions of a topic; none are known of one that was deleted.
    async fn get(
        &mut self,
        client: &Client,
        name: &str,
    ) -> Result<&BTreeMap<i32, Option<Bounds>>, ClientError> {
        if !self.0.contains_key(name) {
            let partitions = match client.refreshed(name, false).await {
                Ok(topic) => {
                    let led = topic.partitions.iter().filter(|p| p.leader.is_some());
                    let led: Vec<i32> = led.map(|p| p.index).collect();
                    let bounds = client.bounds(name, &led).await?;
                    let known = topic.partitions.iter().map(|p| p.index);
                    known
                        .map(|index| (index, bounds.get(&index).copied()))
                        .collect()
                }
                Err(error) if error.code().is_some() => BTreeMap::new(),
                Err(error) => return Err(error),
            };
            self.0.insert(name.to_owned(), partitions);
        }
        Ok(&self.0[name])
    }
}

async fn of_group(
    client: &Client,
    name: &str,
    topics: &mut Topics,
) -> Result<Option<GroupLag>, ClientError> {
    let state = state::describe(client, name).await?;
    if state.is_unknown()
        && let Some(state) = shares::state(client, name).await?
    {
        return of_share_group(client, name, (state, topics))
            .await
            .map(Some);
    }
    let committed = offsets::fetch(client, name, None).await?;
    if state.is_unknown() && committed.is_empty() {
        return Ok(None);
    }
    let mut rows = Vec::new();
    for (topic, known) in read_partitions(&state, &committed) {
        let bounds = topics.get(client, &topic).await?;
        // Who subscribes to a topic reads all of it, also what nothing is committed of yet.
        let others = bounds.keys().copied().filter(|_| state.subscribes);
        // Tasks of Kafka Streams read several topics, of which some have fewer partitions.
        let is_there = |partition: &i32| {
            let is_committed = committed
                .get(&topic)
                .is_some_and(|all| all.contains_key(partition));
            bounds.is_empty() || bounds.contains_key(partition) || is_committed
        };
        let known = known.into_iter().filter(is_there);
        for partition in known.chain(others).collect::<BTreeSet<i32>>() {
            let bounds = bounds.get(&partition).copied().flatten();
            rows.push(row(&topic, partition, &committed, bounds, &state));
        }
    }
    Ok(Some(GroupLag {
        name: name.to_owned(),
        state,
        partitions: rows,
    }))
}

async fn of_share_group(
    client: &Client,
    name: &str,
    (state, topics): (GroupState, &mut Topics),
) -> Result<GroupLag, ClientError> {
    let mut rows = Vec::new();
    for (topic, partitions) in shares::stands(client, name).await? {
        let bounds = topics.get(client, &topic).await?;
        let row = |(partition, stand): (i32, Stand)| PartitionLag {
            topic: topic.clone(),
            partition,
            committed: stand.start,
            end: bounds
                .get(&partition)
                .copied()
                .flatten()
                .map(|bounds| bounds.end),
            lag: stand.lag,
            // Several may read it.
            member_id: None,
            client_id: None,
            host: None,
        };
        rows.extend(partitions.into_iter().map(row));
    }
    Ok(GroupLag {
        name: name.to_owned(),
        state,
        partitions: rows,
    })
}

/// What the group has committed, what its members are assigned, and which topics they subscribe to.
fn read_partitions(state: &GroupState, committed: &Offsets) -> BTreeMap<String, BTreeSet<i32>> {
    let mut partitions: BTreeMap<String, BTreeSet<i32>> = BTreeMap::new();
    for topic in &state.topics {
        partitions.entry(topic.clone()).or_default();
    }
    for (topic, assigned) in state.members.iter().flat_map(|member| &member.partitions) {
        partitions
            .entry(topic.clone())
            .or_default()
            .extend(assigned);
    }
    for (topic, offsets) in committed {
        partitions
            .entry(topic.clone())
            .or_default()
            .extend(offsets.keys());
    }
    partitions
}

fn row(
    topic: &str,
    partition: i32,
    committed: &Offsets,
    bounds: Option<Bounds>,
    state: &GroupState,
) -> PartitionLag {
    let committed = committed.get(topic).and_then(|all| all.get(&partition));
    let owner = state.members.iter().find(|member| {
        let share = member.partitions.get(topic);
        share.is_some_and(|share| share.contains(&partition))
    });
    PartitionLag {
        topic: topic.to_owned(),
        partition,
        committed: committed.copied(),
        end: bounds.map(|bounds| bounds.end),
        lag: bounds.map(|bounds| waiting(bounds, committed.copied())),
        member_id: owner.map(|member| member.member_id.clone()),
        client_id: owner.map(|member| member.client_id.clone()),
        host: owner.map(|member| member.host.clone()),
    }
}

/// Records behind what is committed that are still kept; all of them where nothing is.
fn waiting(bounds: Bounds, committed: Option<i64>) -> i64 {
    let from = committed.unwrap_or(bounds.start).max(bounds.start);
    (bounds.end - from).max(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_committed_nothing_has_everything_to_read() {
        let bounds = Bounds {
            start: 10,
            end: 117,
        };
        assert_eq!(waiting(bounds, None), 107);
        assert_eq!(waiting(bounds, Some(110)), 7);
        assert_eq!(waiting(bounds, Some(117)), 0);
        // What was deleted cannot be read any more.
        assert_eq!(waiting(bounds, Some(3)), 107);
        assert_eq!(waiting(bounds, Some(200)), 0);
    }
}
