//! Share groups (KIP-932): describing their members and offsets, and altering the offsets.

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

/// A share group's progress in one partition.
#[derive(Clone, Copy, Debug, Default)]
pub struct ShareProgress {
    /// The start offset, below which all records are done. `None` if the group has read nothing
    /// yet.
    pub start: Option<i64>,
    /// The number of records still to process.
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
    let response = match client.broker(coordinator).await?.send(&request).await {
        Err(ClientError::Unsupported { .. }) => return Ok(None),
        response => response?,
    };
    let described = response.groups.into_iter().next().unwrap_or_default();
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

/// A share group's start offset and lag in all partitions that it reads.
pub async fn describe_offsets(
    client: &Client,
    group: &str,
) -> Result<BTreeMap<String, BTreeMap<i32, ShareProgress>>, ClientError> {
    let request = DescribeShareGroupOffsetsRequest {
        groups: vec![DescribeShareGroupOffsetsRequestGroup {
            group_id: group.into(),
            topics: None,
        }],
    };

    let connection = client.broker(client.coordinator(group).await?).await?;
    let response = connection.send(&request).await?;
    let described = response.groups.into_iter().next().unwrap_or_default();
    let subject = format!("group '{group}'");
    let message = described.error_message.as_ref();
    check_text(described.error_code, message, &subject)?;

    let mut topics: BTreeMap<String, BTreeMap<i32, ShareProgress>> = BTreeMap::new();
    for topic in described.topics {
        let known = topics.entry(topic.topic_name.into()).or_default();
        for entry in topic.partitions {
            check_text(entry.error_code, entry.error_message.as_ref(), &subject)?;
            let progress = ShareProgress {
                start: (entry.start_offset >= 0).then_some(entry.start_offset),
                lag: (entry.lag >= 0).then_some(entry.lag),
            };
            known.insert(entry.partition_index, progress);
        }
    }

    Ok(topics)
}

/// Sets the start offsets of a share group that has no members.
pub async fn alter_offsets(
    client: &Client,
    group: &str,
    offsets: &Offsets,
) -> Result<(), ClientError> {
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
    let response = connection.send(&request).await?;
    let subject = format!("group '{group}'");
    check_text(
        response.error_code,
        response.error_message.as_ref(),
        &subject,
    )?;
    for topic in &response.responses {
        for entry in &topic.partitions {
            let index = entry.partition_index;
            let subject = format!("{subject}, partition {index} of '{}'", topic.topic_name);
            check_text(entry.error_code, entry.error_message.as_ref(), &subject)?;
        }
    }

    Ok(())
}
