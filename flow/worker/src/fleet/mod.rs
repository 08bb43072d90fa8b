//! Deployed jobs, and the workers that share them through a consumer group.

pub(crate) mod assignor;
mod dependents;
pub(crate) mod foreground;
pub(crate) mod history;
pub(crate) mod metrics;
pub(crate) mod proposal;
pub(crate) mod registry;
mod reporter;
pub(crate) mod requests;
mod standby;
pub(crate) mod view;
pub(crate) mod worker;
