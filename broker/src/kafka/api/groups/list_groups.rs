//! ListGroups: the groups that this node coordinates.
//!
//! Versions: 0-5
//! Behaviour: in the order of the offsets topic's partitions, by name within one.
//! - 4: states and a filter by state. - 5: types and a filter by type.
//!
//! Not done: nothing known.

use thalweg_coordinator::messages::{GroupFilter, GroupListing};
use thalweg_wire::messages::list_groups_response::ListedGroup;
use thalweg_wire::messages::{ListGroupsRequest, ListGroupsResponse};
use thalweg_wire::{ApiKey, Str};

use crate::kafka::api::Api;
use crate::kafka::call::{Call, Caller, Reply};

pub(in crate::kafka::api) const API: Api = Api::new(ApiKey::ListGroups, 0, 5, handle);

fn handle(call: Call) -> Reply {
    call.respond_large(serve, |response| response.groups.len())
}

async fn serve(request: ListGroupsRequest, caller: Caller) -> ListGroupsResponse {
    let names = |filter: &[Str]| filter.iter().map(ToString::to_string).collect();
    let filter = GroupFilter {
        states: names(&request.states_filter),
        types: names(&request.types_filter),
    };

    let mut groups = Vec::new();
    let listed = caller.kafka.coordinators.each_group_shard(|shard| {
        groups.extend(shard.list(&filter).iter().map(listed_group));
    });

    match listed.await {
        Ok(()) => ListGroupsResponse {
            groups,
            ..ListGroupsResponse::default()
        },
        Err(error) => ListGroupsResponse {
            error_code: error.code(),
            ..ListGroupsResponse::default()
        },
    }
}

fn listed_group(listing: &GroupListing) -> ListedGroup {
    ListedGroup {
        group_id: Str::from(listing.group.as_str()),
        protocol_type: Str::from(&*listing.protocol_type),
        group_state: Str::from(listing.state.name()),
        group_type: Str::from(listing.group_type),
    }
}
