//! Share groups: records on their way, members, and what is stored.

mod members;
mod partition;
mod state;
