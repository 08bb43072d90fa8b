//! `thalweg compat`: whether a Kafka cluster and its applications would work on Thalweg (ADR 0043).

#![expect(
    clippy::missing_errors_doc,
    reason = "errors are those of the client, or the text that the user sees"
)]

pub mod assess;
mod configs;
pub mod report;
