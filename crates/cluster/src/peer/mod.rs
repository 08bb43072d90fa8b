//! The wire format of a connection between nodes: a [`Hello`] from each side, followed by
//! [`Frame`]s. The broker provides the transport.

mod addresses;
mod frame;
mod hello;
mod identity;

pub use addresses::Addresses;
pub use frame::{Frame, FrameContent, FrameError, Incoming, Kind, Outgoing, ReplicaFrame, Subject};
pub use hello::{ConnectionClass, HELLO_BYTES_MAX, Hello, HelloError, MAGIC, Purpose};
pub use identity::{ClusterName, Identity, Mismatch};
