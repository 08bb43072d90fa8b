//! Authentication: keystores, TLS and SASL exchanges.
//!
//! The code works on bytes, without sockets, clocks or files, so that the broker, the command line
//! and the fuzzer can share it.
//!
//! Reading order: [`keystore`] (key and certificate files), [`tls`] (TLS configuration), [`jaas`]
//! (users in Kafka's settings), [`sasl`] (the mechanisms), [`token`] (OAuth tokens), [`delegation`]
//! (delegation tokens).

pub mod delegation;
mod der;
pub mod jaas;
pub mod keystore;
pub mod mapping;
pub mod sasl;
pub mod subject;
pub mod tls;
pub mod token;
