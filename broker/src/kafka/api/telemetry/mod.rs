//! Client metrics (KIP-714).

pub(super) mod get_telemetry_subscriptions;
pub(crate) mod instances;
pub(super) mod push_telemetry;
pub(super) mod subscriptions;
