//! Clients of Fluvio beside those of Kafka, in the versions that Fluvio 0.18 speaks.

mod clients;
mod fixture;
mod hostile;
mod smartmodules;
mod tls;
#[cfg(feature = "http-api")]
mod validation;

pub(crate) use self::fixture::*;
