//! Starts and stops brokers for tests and benchmarks, and reserves their ports.
//!
//! | need | use |
//! |---|---|
//! | a port | [`free_port`], [`free_ports`] |
//! | any child process that is killed on drop | [`Process`] |
//! | Thalweg from a command line | [`thalweg::start`], then [`Node::spawn`] |
//! | Thalweg or Apache Kafka from `server.properties` | [`NodeConfig`] |
//! | three nodes of either | [`Cluster`], or [`Member`] for other topologies |
//!
//! The crate imports no product crate, so black-box tests may use it. It needs Linux.

mod cluster;
mod config;
mod error;
mod kafka;
mod node;
mod output;
mod pid;
mod poll;
mod ports;
mod probe;
mod process;
pub mod thalweg;

pub use rustix::process::Signal;

pub use self::cluster::{Cluster, Member, concurrently, static_quorum};
pub use self::config::{NodeConfig, Program};
pub use self::error::{Error, Result};
pub use self::kafka::Kafka;
pub use self::node::Node;
pub use self::output::Output;
pub use self::pid::{Pid, Usage, signal_named};
pub use self::ports::{free_port, free_ports, loopback};
pub use self::probe::wait_for_port;
pub use self::process::{Process, after_shell, wrapped};
