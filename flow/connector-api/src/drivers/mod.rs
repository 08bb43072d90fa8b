//! Classifies the errors of client libraries. Rust allows these conversions only in the crate of
//! the error type, so a connector enables those that it needs as features.

#[cfg(feature = "mysql")]
mod mysql;
#[cfg(feature = "postgres")]
mod postgres;
#[cfg(feature = "s3")]
pub mod s3;
#[cfg(feature = "sqlite")]
pub mod sqlite;
