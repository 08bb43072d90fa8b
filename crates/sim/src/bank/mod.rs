//! The bug bank: each [`Defect`] is injected in turn, and the simulator must detect it.
//!
//! A defect that no seed finds is a gap in the simulator, to be closed with a better workload or
//! check.

mod known;
mod run_kinds;
mod search;

pub use known::is_known;
pub use search::{Found, Search, search};
