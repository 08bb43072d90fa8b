//! What the node tells about itself: what is counted ([`metrics`]), its text form for Prometheus, and
//! the door where it is fetched ([`door`]), and whether it serves ([`health`]).

#[macro_use]
mod families;

mod counter;
mod exposition;
mod histogram;
mod kafka;
mod text;

pub(crate) mod door;
pub(crate) mod health;
pub(crate) mod log;
pub(crate) mod metrics;
pub(crate) mod process;
