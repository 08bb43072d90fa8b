//! Cluster APIs: nodes, replica placement and leadership.

pub(super) mod add_raft_voter;
pub(in crate::kafka) mod alter_balance;
pub(super) mod alter_partition_reassignments;
pub(super) mod alter_replica_log_dirs;
pub(crate) mod api_versions;
pub(super) mod call_schema_registry;
pub(super) mod describe_balance;
pub(super) mod describe_cluster;
pub(super) mod describe_log_dirs;
pub(super) mod describe_problems;
pub(super) mod describe_quorum;
pub(super) mod elect_leaders;
pub(super) mod list_partition_reassignments;
pub(super) mod remove_raft_voter;
pub(super) mod unregister_broker;
pub(super) mod unregister_controller;
pub(super) mod update_features;

use thalweg_metadata::controller::Refusal;
use thalweg_model::ErrorCode;
use thalweg_wire::Str;

/// The error code and message for a response that carries only a status.
fn status(result: &Result<(), Refusal>) -> (i16, Option<Str>) {
    match result {
        Ok(()) => (ErrorCode::None.code(), None),
        Err(refusal) => crate::errors::refusal(refusal),
    }
}
