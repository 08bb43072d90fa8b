//! Who somebody is: keystores, TLS and the exchanges of SASL.
//!
//! No sockets, no clock, no files: bytes come in and go out, so that broker, command line and fuzzer use the same code. Reading order:
//! [`keystore`] (what files hold), [`tls`] (what connections need of it), [`jaas`] (who may log in, as Kafka's settings say it),
//! [`sasl`] (how they do), [`token`] (by what others vouch for them), [`delegation`] (with
//! what they let programs in).

pub mod delegation;
mod der;
pub mod jaas;
pub mod keystore;
pub mod mapping;
pub mod sasl;
pub mod subject;
pub mod tls;
pub mod token;
