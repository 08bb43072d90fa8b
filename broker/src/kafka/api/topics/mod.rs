//! Requests about topics and settings.

pub(super) mod alter_configs;
pub(super) mod create_partitions;
pub(super) mod create_topics;
pub(super) mod delete_topics;
pub(super) mod describe_compaction;
pub(super) mod describe_configs;
pub(super) mod describe_topic_partitions;
pub(super) mod incremental_alter_configs;
pub(super) mod list_config_resources;
pub(super) mod metadata;
