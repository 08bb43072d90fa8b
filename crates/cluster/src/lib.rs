//! A node's logic as a cluster member. It has no I/O and no clock, so the broker and the simulator
//! run the same code.
//!
//! A node without data joins or founds a cluster ([`discovery`]), replays the metadata log into its
//! image ([`Follower`]), creates the replicas assigned to it ([`local_replicas`]), carries out
//! reassignments ([`reassignment`]), tracks partition leaders ([`Leaders`]) and transfers
//! leadership to [`preferred`] replicas.
//!
//! While it leads the metadata log it executes commands, each with an [`AppendOutcome`], including
//! those of other nodes ([`controller`]), and replaces lost replicas ([`upkeep`]). The operator is
//! warned about nodes that must return ([`missing_voters`]) and about wrong clocks
//! ([`clock_skew`]). The messages between nodes are in [`message`], and their transport in
//! [`peer`].
//!
//! After a start, `node_recovery` decides when the replicas may vote, and what ends an outage.
//!
//! The controller also runs the [`balancer`], and a node in [`maintenance`] hands over what it leads.

mod append_outcome;
pub mod balancer;
pub mod clock_skew;
pub mod committed;
pub mod controller;
pub mod coordinator_epoch;
pub mod damage;
pub mod discovery;
mod follower;
mod leaders;
pub mod local_replicas;
pub mod maintenance;
pub mod majority_time;
pub mod message;
pub mod metadata_log;
pub mod missing_voters;
pub mod node_ids;
pub mod node_recovery;
pub mod peer;
pub mod preferred;
pub mod quorum_loss;
pub mod reassignment;
pub mod rebuild;
pub mod recovery;
pub mod remains;
pub mod rollback;
pub mod snapshot;
pub mod sole_voter;
pub mod survivors;
pub mod unclean;
pub mod upkeep;

pub use append_outcome::AppendOutcome;
pub use follower::{FollowError, Follower, MetadataEvent};
pub use leaders::{LeaderAndIsr, Leaders};
