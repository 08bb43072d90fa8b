//! `thalweg compat` against Thalweg. `scripts/test-compat.sh` runs it against Apache Kafka.

mod assess;
mod fixture;
mod replay;

pub(crate) use self::fixture::*;
