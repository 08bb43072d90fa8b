//! DescribeGroups: describes classic groups and their members.
//!
//! Versions: 0-6
//! Behaviour: groups with a coordinator error come first; the others are ordered by offsets topic
//! partition.
//! - 3: authorized operations.
//! - 4: static members.
//! - 6: a missing group is an error; earlier versions report it as dead.
//!
//! Not done: nothing known.

use thalweg_coordinator::GroupId;
use thalweg_coordinator::messages::{GroupDescription, GroupState, MemberDescription};
use thalweg_model::ErrorCode;
use thalweg_wire::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use thalweg_wire::messages::{DescribeGroupsRequest, DescribeGroupsResponse};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::api::Api;
use crate::kafka::api::security::authorized_operations::GROUP_OPERATIONS;
use crate::kafka::call::{Call, Caller, Reply};

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::DescribeGroups, 0, 6, handle);

/// First version that distinguishes a missing group from a dead one.
const NOT_FOUND_FROM: i16 = 6;

fn handle(call: Call) -> Reply {
    call.respond_large(serve, |response| response.groups.len())
}

async fn serve(request: DescribeGroupsRequest, caller: Caller) -> DescribeGroupsResponse {
    let mut groups = Vec::with_capacity(request.groups.len());
    let mut found = Vec::new();
    for name in &request.groups {
        let group = GroupId::from(&**name);
        match caller
            .kafka
            .coordinators
            .with_group(&group, |shard, _now| shard.describe(&group))
            .await
        {
            Err(error) => groups.push(error_response(name, error)),
            Ok((partition, description)) => {
                found.push((partition, describe(description, &request, &caller)));
            }
        }
    }

    found.sort_by_key(|(partition, _)| *partition);
    groups.extend(found.into_iter().map(|(_, described)| described));
    DescribeGroupsResponse {
        groups,
        ..DescribeGroupsResponse::default()
    }
}

fn error_response(name: &Str, error: ErrorCode) -> DescribedGroup {
    DescribedGroup {
        error_code: error.code(),
        group_id: name.clone(),
        ..DescribedGroup::default()
    }
}

fn describe(
    group: GroupDescription,
    request: &DescribeGroupsRequest,
    caller: &Caller,
) -> DescribedGroup {
    let mut described = DescribedGroup {
        group_id: Str::from(group.group.as_str()),
        group_state: Str::from(group.state.name()),
        protocol_type: Str::from(&*group.protocol_type),
        protocol_data: Str::from(&*group.protocol_name),
        members: group.members.into_iter().map(member).collect(),
        ..DescribedGroup::default()
    };
    if group.state == GroupState::Dead && caller.version >= NOT_FOUND_FROM {
        described.error_code = ErrorCode::GroupIdNotFound.code();
        described.error_message = Some(format!("Group {} not found.", group.group).into());
    } else if request.include_authorized_operations {
        described.authorized_operations = GROUP_OPERATIONS;
    }
    described
}

fn member(member: MemberDescription) -> DescribedGroupMember {
    DescribedGroupMember {
        member_id: Str::from(member.member.as_str()),
        group_instance_id: member.instance.map(|id| Str::from(id.as_str())),
        client_id: Str::from(&*member.client_id),
        client_host: Str::from(&*member.client_host),
        member_metadata: member.metadata,
        member_assignment: member.assignment,
    }
}
