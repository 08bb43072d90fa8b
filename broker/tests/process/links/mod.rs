//! `thalweg link` between two Thalweg clusters. `scripts/test-link.sh` has Apache Kafka as the
//! source.

mod cluster;
mod cutover;
mod failures;
mod fixture;
mod messages;
mod mistakes;
mod rollback;
mod security;

pub(crate) use self::fixture::*;
