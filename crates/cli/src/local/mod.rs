//! Commands that run other processes on this machine until Ctrl-C: `thalweg dev`, `thalweg up` and
//! `thalweg start --temporary`.

pub(crate) mod child;
#[cfg(feature = "schemas")]
mod demo;
#[cfg(feature = "schemas")]
pub(crate) mod dev;
pub(crate) mod guard;
mod nodes;
mod ports;
pub(crate) mod temporary;
pub(crate) mod up;
