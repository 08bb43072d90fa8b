//! Groups of all types as an administrator sees them: members, offsets and lag.

pub mod lag;
pub mod list;
pub mod offsets;
pub mod protocol;
pub mod shares;
pub mod state;
mod streams;
