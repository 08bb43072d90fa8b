//! Keeps the rows of tables from expiring, and tells users where they still do.
//!
//! A new topic gets settings that keep its rows. A topic with records keeps those that it has, and
//! its jobs warn.

mod captured;
mod limits;
mod losses;
mod settings;
mod sql_tables;
mod warnings;

pub(crate) use captured::{CapturedTopics, check_captured};
pub use losses::Losses;
pub(crate) use settings::{adopt, own_configs};
pub use sql_tables::expired_inputs;
pub(crate) use sql_tables::{check_tables, result_limits, topics_of, watch_tables};
pub(crate) use warnings::Warnings;
