//! Kafka's config definitions: the keys, their valid values, and how a value is resolved.
//!
//! The tables in `crates/metadata/configs` give each key's name, type, default and validator. This
//! module parses them once, validates values with Kafka's error messages, and resolves a key by
//! precedence: topic > broker > cluster default > static config > default.

mod balancer;
mod broker_rules;
mod check;
mod client_metrics_rules;
mod definition;
mod describe;
mod error;
mod group_rules;
mod layers;
pub(crate) mod list;
mod requirements;
mod resource;
mod security_rules;
mod table;
mod tiered_rules;
mod topic;
mod topic_rules;
mod value;

pub use balancer::{BalancerMode, BalancerSettings, check_balancer_setting, is_balancer_setting};
pub use broker_rules::check_broker;
pub(crate) use broker_rules::needs_own_settings;
pub use check::Check;
pub use client_metrics_rules::check_client_metrics;
pub use definition::{ConfigKey, ConfigType, DefaultValue, Importance, Synonym, UpdateMode};
pub use describe::{ConfigSource, ConfigSynonym, DescribedConfig};
pub use error::ConfigError;
pub use group_rules::check_group;
pub use layers::{ConfigLayers, StaticConfigs};
pub use requirements::{UnmetRequirement, unmet_requirements};
pub use resource::{ConfigResource, ResourceError};
pub(crate) use security_rules::check_security_changes;
pub use security_rules::is_security_setting;
pub use table::{ConfigTable, broker_keys, client_metrics_keys, group_keys, topic_keys};
pub(crate) use tiered_rules::tiered_topic_names;
pub use tiered_rules::{
    Tiering, check_joining_bucket, check_tiering_change, tiered_topic,
    tiered_topic as topic_for_one_node,
};
pub use topic::{
    Cleanup, RecordValidation, SubjectStrategy, TimestampType, TopicCompression, TopicConfig,
};
pub use topic_rules::check_topic;
pub use value::ConfigValue;
