//! Share groups (KIP-932): who is in them, where they stand, and how they are moved.

use std::collections::BTreeMap;

use thalweg_model::ErrorCode;
use thalweg_wire::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use thalweg_wire::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use thalweg_wire::messages::share_group_describe_response::{DescribedGroup, Member};
use thalweg_wire::messages::{
    AlterShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, ShareGroupDescribeRequest,
};

use super::offsets::Offsets;
use super::state::{GroupState, MemberState};
use crate::{Client, ClientError, Retry, check_text};

/// How far a group has come in a partition.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stand {
    /// All records below are done; none where the group has read nothing yet.
    pub start: Option<i64>,
    /// Records that wait.
    pub lag: Option<i64>,
}

/// The group, if it is a share group.
pub async fn state(client: &Client, group: &str) -> Result<Option<GroupState>, ClientError> {
    let mut retry = Retry::within(client.timeout());
    loop {
        match state_once(client, group).await {
            Ok(state) => return Ok(state),
            Err(error) => retry.after(error).await?,
        }
    }
}

async fn state_once(client: &Client, group: &str) -> Result<Option<GroupState>, ClientError> {
    let coordinator = client.coordinator(group).await?;
    let request = ShareGroupDescribeRequest {
        group_ids: vec![group.into()],
        ..ShareGroupDescribeRequest::default()
    };
    let answer = match client.broker(coordinator).await?.send(&request).await {
        Err(ClientError::Unsupported { .. }) => return Ok(None),
        answer => answer?,
    };
    let described = answer.groups.into_iter().next().unwrap_or_default();
    if described.error_code == ErrorCode::GroupIdNotFound.code() {
        return Ok(None);
    }
    let message = described.error_message.as_ref();
    check_text(described.error_code, message, &format!("group '{group}'"))?;
    Ok(Some(state_of(coordinator, described)))
}

fn state_of(coordinator: i32, described: DescribedGroup) -> GroupState {
    let topics = described.members.iter();
    let topics = topics.flat_map(|member| &member.subscribed_topic_names);
    GroupState {
        subscribes: true,
        topics: topics.map(|topic| topic.as_str().to_owned()).collect(),
        coordinator,
        state: described.group_state.into(),
        protocol: described.assignor_name.into(),
        members: described.members.into_iter().map(member_of).collect(),
    }
}

fn member_of(member: Member) -> MemberState {
    let assigned = member.assignment.topic_partitions.into_iter();
    MemberState {
        member_id: member.member_id.into(),
        instance_id: None,
        client_id: member.client_id.into(),
        host: member.client_host.into(),
        partitions: assigned
            .map(|topic| (topic.topic_name.into(), topic.partitions))
            .collect(),
    }
}

/// Where a share group stands in all partitions that it reads.
pub async fn stands(
    client: &Client,
    group: &str,
) -> Result<BTreeMap<String, BTreeMap<i32, Stand>>, ClientError> {
    let request = DescribeShareGroupOffsetsRequest {
        groups: vec![DescribeShareGroupOffsetsRequestGroup {
            group_id: group.into(),
            topics: None,
        }],
    };
    let connection = client.broker(client.coordinator(group).await?).await?;
    let answer = connection.send(&request).await?;
    let described = answer.groups.into_iter().next().unwrap_or_default();
    let subject = format!("group '{group}'");
    let message = described.error_message.as_ref();
    check_text(described.error_code, message, &subject)?;
    let mut stands: BTreeMap<String, BTreeMap<i32, Stand>> = BTreeMap::new();
    for topic in described.topics {
        let known = stands.entry(topic.topic_name.into()).or_default();
        for of in topic.partitions {
            check_text(of.error_code, of.error_message.as_ref(), &subject)?;
            let stand = Stand {
                start: (of.start_offset >= 0).then_some(of.start_offset),
                lag: (of.lag >= 0).then_some(of.lag),
            };
            known.insert(of.partition_index, stand);
        }
    }
    Ok(stands)
}

/// Lets a share group without members go on at these offsets.
pub async fn go_on_at(client: &Client, group: &str, offsets: &Offsets) -> Result<(), ClientError> {
    let partition =
        |(&partition_index, &start_offset): (&i32, &i64)| AlterShareGroupOffsetsRequestPartition {
            partition_index,
            start_offset,
        };
    let topic =
        |(topic, partitions): (&String, &BTreeMap<i32, i64>)| AlterShareGroupOffsetsRequestTopic {
            topic_name: topic.into(),
            partitions: partitions.iter().map(partition).collect(),
        };
    let request = AlterShareGroupOffsetsRequest {
        group_id: group.into(),
        topics: offsets.iter().map(topic).collect(),
    };
    let connection = client.broker(client.coordinator(group).await?).await?;
    let answer = connection.send(&request).await?;
    let subject = format!("group '{group}'");
    check_text(answer.error_code, answer.error_message.as_ref(), &subject)?;
    for topic in &answer.responses {
        for of in &topic.partitions {
            let index = of.partition_index;
            let subject = format!("{subject}, partition {index} of '{}'", topic.topic_name);
            check_text(of.error_code, of.error_message.as_ref(), &subject)?;
        }
    }
    Ok(())
}
