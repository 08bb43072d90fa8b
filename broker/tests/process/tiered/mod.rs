//! Older records in a bucket: readers notice nothing, and nothing is lost whatever the bucket does.

mod cluster;
mod deletion;
mod fixture;
mod lifecycle;
mod outages;
mod s3;

pub(crate) use self::fixture::*;
