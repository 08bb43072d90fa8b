//! What nodes say to each other on a connection, as bytes: a [`Hello`] from both sides, and behind it one [`Frame`] after the other.
//! Whatever carries them is the broker's business.

mod addresses;
mod frame;
mod hello;
mod identity;

pub use addresses::Addresses;
pub use frame::{Frame, FrameError, Kind, Outgoing, Said, Subject};
pub use hello::{HELLO_BYTES_MAX, Hello, HelloError, Lane, MAGIC, Purpose};
pub use identity::{ClusterName, Identity, Mismatch};
