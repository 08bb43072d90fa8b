//! `thalweg compat`: whether a Kafka cluster and its applications would work on Thalweg (ADR 0043).

#![expect(
    clippy::missing_errors_doc,
    reason = "errors are those of the client, or the text that the user sees"
)]

pub mod assess;
mod batches;
mod configs;
mod message;
pub mod record;
mod recording;
pub mod replay;
pub mod report;

pub use anyhow::Error;
