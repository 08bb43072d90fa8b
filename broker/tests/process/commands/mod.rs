//! The command-line client against a running broker: input files, output and error messages.

mod administration;
mod apply;
mod confirmations;
mod consuming;
mod emulated_tools;
mod escaping;
mod files;
mod fixture;
mod habits;
mod profiles;
mod prompt;
#[cfg(feature = "http-api")]
mod schemas;

pub(crate) use self::fixture::*;
