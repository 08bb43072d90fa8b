//! Deployed jobs, and the workers that share them through a consumer group.

pub(crate) mod assignor;
pub(crate) mod dependents;
mod following;
pub(crate) mod foreground;
pub(crate) mod history;
pub(crate) mod leftovers;
pub(crate) mod metrics;
mod old_workers;
mod pace;
pub(crate) mod proposal;
pub(crate) mod registry;
mod reporter;
pub(crate) mod requests;
mod standby;
mod upkeep;
pub(crate) mod view;
pub(crate) mod worker;
