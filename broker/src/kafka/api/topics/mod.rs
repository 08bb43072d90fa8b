//! Requests about topics and settings.

pub(super) mod alter_configs;
pub(super) mod create_partitions;
pub(super) mod create_topics;
pub(super) mod delete_topics;
pub(super) mod describe_compaction;
pub(super) mod describe_configs;
pub(super) mod describe_topic_partitions;
pub(in crate::kafka) mod incremental_alter_configs;
pub(super) mod list_config_resources;
mod loggers;
pub(in crate::kafka) mod metadata;
mod other_brokers;
mod tables;
mod view_owners;
