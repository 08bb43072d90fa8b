//! Requests about nodes, and about where replicas are and who leads.

pub(super) mod alter_partition_reassignments;
pub(super) mod alter_replica_log_dirs;
pub(crate) mod api_versions;
pub(super) mod describe_cluster;
pub(super) mod describe_log_dirs;
pub(super) mod describe_quorum;
pub(super) mod elect_leaders;
pub(super) mod list_partition_reassignments;
pub(super) mod unregister_broker;
