//! The integration tests of keystores, certificates and tokens, as one program.

#![expect(clippy::unwrap_used, reason = "a test fails where a value is missing")]

mod keystores;
mod subjects;
mod tokens;
