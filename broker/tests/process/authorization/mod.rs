//! The authorization matrix: every request, listener and topic config, for a principal with and
//! without each permission.

#[macro_use]
mod fill;

mod acls;
mod audit;
#[cfg(feature = "http-api")]
mod audit_http;
mod classes;
mod configs;
mod fixture;
#[cfg(feature = "http-api")]
mod http;
mod listeners;
mod next_request;
mod patterns;
mod peers;
#[cfg(feature = "http-api")]
mod registry;
mod requests;
#[cfg(feature = "http-api")]
mod worker;

pub(crate) use self::fixture::*;
