//! The registry of Kafka APIs. Each API has one file with its handler and registry entry, in a
//! folder by subject.

pub(crate) mod cluster;
mod edge;
mod groups;
mod links;
pub(crate) mod permission;
mod re2;
pub(crate) mod records;
pub(crate) mod security;
mod smartmodules;
pub(crate) mod telemetry;
pub(super) mod topics;
pub(crate) mod transactions;

use thalweg_wire::ApiKey;

use super::call::{Call, Reply};

/// The client id of the command line.
pub(super) const CLI_CLIENT_ID: &str = "thalweg-cli";

/// The client id of the HTTP API. It is repeated here, because the edge build lacks that crate.
const HTTP_CLIENT_ID: &str = "thalweg-http";

#[cfg(feature = "http-api")]
const _: () = assert!(HTTP_CLIENT_ID.eq_ignore_ascii_case(thalweg_api::CLIENT_ID));

/// An entry of the API registry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Api {
    pub(crate) key: ApiKey,
    /// Versions served.
    pub(crate) versions: (i16, i16),
    /// Oldest advertised version, which may be older than the oldest version served.
    pub(crate) announced_min: i16,
    pub(crate) handle: fn(Call) -> Reply,
    /// Only the controller handles it; other nodes forward the request.
    pub(crate) is_for_controller: bool,
}

impl Api {
    const fn new(key: ApiKey, min: i16, max: i16, handle: fn(Call) -> Reply) -> Self {
        Self {
            key,
            versions: (min, max),
            announced_min: min,
            handle,
            is_for_controller: false,
        }
    }

    const fn for_controller(self) -> Self {
        Self {
            is_for_controller: true,
            ..self
        }
    }

    /// Whether the controller listener serves it too.
    pub(crate) fn is_served_at_controller(&self) -> bool {
        const LOCAL: &[ApiKey] = &[
            ApiKey::ApiVersions,
            ApiKey::DescribeAcls,
            ApiKey::DescribeCluster,
            ApiKey::DescribeConfigs,
            ApiKey::DescribeDelegationToken,
            ApiKey::DescribeUserScramCredentials,
            ApiKey::ElectLeaders,
            ApiKey::SaslAuthenticate,
            ApiKey::SaslHandshake,
        ];
        self.is_for_controller || LOCAL.contains(&self.key)
    }

    /// Whether a node serves it while its start waits for other nodes.
    pub(crate) fn is_served_while_waiting(&self) -> bool {
        const KEYS: &[ApiKey] = &[
            ApiKey::AlterBalance,
            ApiKey::ApiVersions,
            ApiKey::DescribeProblems,
            ApiKey::SaslAuthenticate,
            ApiKey::SaslHandshake,
        ];
        KEYS.contains(&self.key)
    }

    pub(crate) fn accepts(&self, version: i16) -> bool {
        (self.versions.0..=self.versions.1).contains(&version)
    }
}

/// All supported APIs, roughly in key order.
const APIS: &[Api] = &[
    records::produce::API,
    records::fetch::API,
    records::list_offsets::API,
    topics::metadata::API,
    groups::offset_commit::API,
    groups::offset_fetch::API,
    groups::find_coordinator::API,
    groups::join_group::API,
    groups::heartbeat::API,
    groups::leave_group::API,
    groups::sync_group::API,
    groups::describe_groups::API,
    groups::list_groups::API,
    security::sasl_handshake::API,
    cluster::api_versions::API,
    topics::create_topics::API,
    topics::delete_topics::API,
    records::delete_records::API,
    transactions::init_producer_id::API,
    records::offset_for_leader_epoch::API,
    transactions::add_partitions_to_txn::API,
    transactions::add_offsets_to_txn::API,
    transactions::end_txn::API,
    transactions::write_txn_markers::API,
    transactions::txn_offset_commit::API,
    security::describe_acls::API,
    security::create_acls::API,
    security::delete_acls::API,
    topics::describe_configs::API,
    topics::alter_configs::API,
    cluster::alter_replica_log_dirs::API,
    cluster::describe_log_dirs::API,
    security::sasl_authenticate::API,
    topics::create_partitions::API,
    security::create_delegation_token::API,
    security::renew_delegation_token::API,
    security::expire_delegation_token::API,
    security::describe_delegation_token::API,
    groups::delete_groups::API,
    cluster::elect_leaders::API,
    topics::incremental_alter_configs::API,
    cluster::alter_partition_reassignments::API,
    cluster::list_partition_reassignments::API,
    groups::offset_delete::API,
    security::describe_client_quotas::API,
    security::alter_client_quotas::API,
    security::describe_user_scram_credentials::API,
    security::alter_user_scram_credentials::API,
    cluster::describe_quorum::API,
    cluster::update_features::API,
    cluster::describe_cluster::API,
    records::describe_producers::API,
    cluster::unregister_broker::API,
    transactions::describe_transactions::API,
    transactions::list_transactions::API,
    groups::consumer_group_heartbeat::API,
    groups::consumer_group_describe::API,
    groups::streams_group_heartbeat::API,
    groups::streams_group_describe::API,
    groups::streams_group_topology_description_update::API,
    telemetry::get_telemetry_subscriptions::API,
    telemetry::push_telemetry::API,
    topics::list_config_resources::API,
    topics::describe_topic_partitions::API,
    groups::share_group_heartbeat::API,
    groups::share_group_describe::API,
    records::share_fetch::API,
    records::share_acknowledge::API,
    cluster::add_raft_voter::API,
    cluster::remove_raft_voter::API,
    groups::describe_share_group_offsets::API,
    groups::alter_share_group_offsets::API,
    groups::delete_share_group_offsets::API,
    cluster::unregister_controller::API,
    smartmodules::store_smart_module::API,
    smartmodules::describe_smart_modules::API,
    smartmodules::delete_smart_modules::API,
    topics::describe_compaction::API,
    cluster::describe_problems::API,
    cluster::call_schema_registry::API,
    links::alter_link::API,
    links::describe_links::API,
    edge::push_edge_records::API,
    edge::bind_edge_topic::API,
    edge::release_edge_topics::API,
    edge::describe_edges::API,
    cluster::describe_balance::API,
    cluster::alter_balance::API,
];

/// The registry entry of an API, if it is supported.
pub(crate) fn find(key: ApiKey) -> Option<&'static Api> {
    APIS.iter().find(|api| api.key == key)
}

pub(crate) fn all() -> &'static [Api] {
    APIS
}
