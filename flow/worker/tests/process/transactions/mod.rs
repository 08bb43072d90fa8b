//! A job commits whole transactions of a database source, and a view equals its query.

#[cfg(feature = "query")]
mod cascades;
mod commits;
#[cfg(feature = "query")]
mod history;
#[cfg(feature = "query")]
mod reader;
#[cfg(feature = "query")]
mod views;
