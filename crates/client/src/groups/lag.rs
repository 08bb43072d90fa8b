//! How many records groups have yet to read.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::offsets::{self, Offsets};
use super::shares::{self, Stand};
use super::state::{self, GroupState};
use crate::{Bounds, Client, ClientError};

/// A group and what it has yet to read.
#[derive(Debug)]
pub struct GroupLag {
    /// The group id.
    pub name: String,
    /// Its state.
    pub state: GroupState,
    /// The partitions that it reads.
    pub partitions: Vec<PartitionLag>,
}

/// A partition that a group reads.
#[derive(Debug, Serialize)]
pub struct PartitionLag {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The committed offset.
    pub committed: Option<i64>,
    /// The end offset.
    pub end: Option<i64>,
    /// Records that wait. Where nothing is committed, those are all that are kept.
    pub lag: Option<i64>,
    /// The member id.
    pub member_id: Option<String>,
    /// The member's client id.
    pub client_id: Option<String>,
    /// The member's address.
    pub host: Option<String>,
}

impl GroupLag {
    /// Records that wait in all partitions; none while members have not said yet what they read.
    pub fn total(&self) -> Option<i64> {
        let unknown = self.partitions.is_empty() && !self.state.members.is_empty();
        (!unknown).then(|| self.partitions.iter().filter_map(|row| row.lag).sum())
    }
}

/// Where the partitions of topics begin and end, each asked for once.
#[derive(Debug, Default)]
pub struct Topics(BTreeMap<String, BTreeMap<i32, Option<Bounds>>>);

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

/// The lag of a group of any type; none if it does not exist.
pub async fn of_group(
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
