//! Black-box tests that start real broker processes, kill them and send them invalid input.

#![expect(clippy::unwrap_used, reason = "a test fails where a value is missing")]
#![expect(
    clippy::disallowed_methods,
    reason = "the tests measure real processes with real clocks"
)]

mod authorization;
mod balancing;
#[cfg(feature = "tiered-storage")]
mod broken_links;
mod bucket;
#[cfg(feature = "jq")]
mod built_in_steps;
mod bulk;
mod certificates;
mod chain_state;
mod chains;
mod cold_reads;
mod commands;
mod compaction;
#[cfg(feature = "http-api")]
mod compat;
mod connection_limits;
mod corrupt_replicas;
mod damage;
mod dashboards;
mod debug;
mod deployments;
mod derived_files;
mod descriptors;
mod device;
mod directories;
mod disasters;
#[cfg(not(feature = "tiered-storage"))]
mod edge;
mod erasure;
mod faults;
mod fenced;
mod files;
mod fluvio;
mod forwarding;
mod harness;
mod health;
mod history;
mod hostile;
#[cfg(feature = "http-api")]
mod http;
#[cfg(feature = "http-api")]
mod http_basics;
mod import;
mod internal_retention;
#[cfg(feature = "kerberos")]
mod kerberos;
mod kill_nine;
mod links;
#[cfg(feature = "http-api")]
mod lost_nodes;
mod manual;
mod member;
mod memory;
mod memory_limit;
mod metrics;
mod module_cache;
mod moves;
mod moves_failures;
mod moving_clock;
mod network_threads;
mod node_configs;
mod node_ids;
mod node_sasl;
mod noisy;
mod old_backups;
mod old_data;
mod pipelined;
mod platforms;
mod privileged;
mod quotas;
mod records;
mod restore_drill;
mod restored_epochs;
mod roles;
mod rollback;
mod safe_defaults;
#[cfg(all(feature = "http-api", feature = "jq"))]
mod schema_steps;
mod secrets;
mod secure;
mod sequences;
mod service_manager;
mod share_dead_letters;
mod shares;
mod slow;
mod soak;
mod stale_disks;
mod start;
mod streams;
mod telemetry;
mod temporary;
#[cfg(feature = "tiered-storage")]
mod tiered;
mod tokens;
mod tokens_provider;
mod transactions;
mod trio;
mod trio_chains;
mod trio_follower_fetch;
mod trio_quickstart;
mod trio_routing;
mod trio_secure;
mod trio_trouble;
mod two_replicas;
mod unacknowledged;
mod unclean;
mod validation;
mod views;
mod write_cache;
mod wrong_clock;
