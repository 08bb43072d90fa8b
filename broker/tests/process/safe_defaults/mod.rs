//! What a cluster does without any setting to protect acknowledged records and access to them.

mod appends;
#[cfg(feature = "http-api")]
mod listeners;
mod peers;
mod replicas;
mod secured;
