//! Startup configuration: parses and validates the properties file, environment variables and
//! command-line options.
//!
//! This module does no I/O or name resolution. It takes text and returns [`Settings`] and
//! [`Problem`]s. The broker applies the settings to sockets and directories.

mod checks;
mod edge;
mod environment;
mod http;
mod legacy;
mod listeners;
mod own;
mod problem;
mod quorum;
mod remedy;
mod resources;
mod settings;
mod telemetry;
mod tiered;

pub use checks::cross_check;
pub use edge::{EdgeSettings, WhenFull, edge_settings, is_edge_name};
pub use environment::setting_of;
pub use http::{AnonymousHttp, HttpListener, HttpSettings, http_settings};
pub use listeners::{ClientListener, Endpoint, Protocol, client_listeners, controller_names, role};
pub use own::{
    Address, FLUVIO_DEFAULT_LISTENERS, FluvioListeners, IGNORE_SECURITY_CLASSES, InitialTopic,
    LINK_SOURCES_DIR, METRICS_LISTENER, MetricsListener, TRUSTED_NETWORK, fluvio_listeners,
    initial_topics, is_thalweg_secret, metrics_listener, network_threads, thalweg_default,
};
pub use problem::Problem;
pub use quorum::{QuorumSettings, Seed, quorum_settings};
pub use resources::io_uring_enabled;
pub use resources::{ResourceSettings, resource_settings};
pub use settings::{DATA_DEFAULT, Origin, Setting, Settings};
pub(crate) use telemetry::AUDIT;
pub use telemetry::{AuditRetention, OtlpSettings, TelemetrySettings, telemetry_settings};
pub(crate) use tiered::SYSTEM as TIERED_SYSTEM;
pub use tiered::{
    BUCKET as TIERED_BUCKET, Secret, TieredSettings, tiered_settings, tiered_warnings,
};
