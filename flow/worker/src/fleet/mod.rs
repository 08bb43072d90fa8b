//! Deployed jobs, and the workers that share them through a consumer group.

mod assignor;
pub(crate) mod registry;
pub(crate) mod worker;
