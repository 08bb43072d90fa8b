//! Tiered storage: it is transparent to consumers, and no failure of the bucket loses records.

mod cluster;
mod deletion;
mod fixture;
mod lifecycle;
mod once_compacted;
mod outages;
mod s3;

pub(crate) use self::fixture::*;
