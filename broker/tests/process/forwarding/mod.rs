//! Edge nodes that forward to a core.

mod binding;
mod budget;
mod fixture;
mod fleet;
mod records;

pub(crate) use self::fixture::*;
