//! The command line as its users meet it: files that they have, and what they are told.

mod administration;
mod consuming;
mod escaping;
mod files;
mod fixture;
mod profiles;
mod prompt;
mod schemas;

pub(crate) use self::fixture::*;
