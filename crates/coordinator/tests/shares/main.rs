//! Share groups: records on their way, members, and what is stored.
#![expect(clippy::unwrap_used, reason = "a test ends at the first surprise")]

mod members;
mod partition;
mod state;
