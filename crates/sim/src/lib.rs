//! Deterministic simulation of a whole cluster on one thread, in virtual time, with failing disks,
//! network and clocks.
//!
//! The state machines of `replica` and `consensus` run as they do in the broker. Their environment
//! is simulated, and all randomness comes from the seed, so the same seed gives the same trace.

mod balancing;
#[cfg(feature = "defects")]
pub mod bank;
mod bucket;
mod busy;
mod catalog;
mod clients;
mod cluster_state;
mod control_message;
mod corruption;
mod drill;
mod election_scenarios;
mod failover;
mod final_checks;
mod grants;
mod group_session;
pub mod history;
mod isr;
mod late_assignment;
mod mirror;
mod nemesis;
mod network;
mod node;
mod oracle;
mod peers;
mod power_loss;
mod quiescence;
mod races;
mod racks;
mod random;
mod recorder;
mod replacement;
mod request;
mod restore;
mod reverts;
mod run;
mod schedule;
mod sequential_node;
mod single_node;
mod swarm;
mod thresholds;
mod trace;
mod unclean;
mod violation;
mod workload;
mod world;
mod write_caching;

pub use balancing::{Model, Thread, check_balancer};
pub use busy::keep_busy_leaders;
pub use drill::{
    DrillOutcome, Histories, LearnerCase, Trimmed, lose_sole_voter_and_grant,
    recover_beside_follower_of_restored, recover_restored_and_intact, restart_reverted_nodes,
    restart_without_unsighted_partner, restore_beside_damaged_partner, restore_beside_former_voter,
    restore_without_unsighted_partner, return_after_unproven_revert,
    return_folders_with_cached_record, return_with_reused_replica_id, revert_beside_learner,
    revert_unsaved_sole_voter, run_drill,
};
pub use election_scenarios::{
    elect_corrupt_replica, elect_damaged_replica, elect_stale_replica, flip_bit_of_sole_voter,
};
pub use late_assignment::commit_assignment_late;
pub use mirror::{MirrorOutcome, mirror_and_promote};
pub use power_loss::{PowerLoss, PowerLossOutcome, PowerLossSituations, Progress, power_loss};
pub use races::{Race, run_race};
pub use random::Random;
pub use replacement::{replace_idle_follower, replace_replicas};
pub use reverts::{
    elect_learner_of_restored_voter, give_up_after_blackout, give_up_beside_learner,
    give_up_partner, restore_after_blackout, restore_beside_failing_voter, restore_beside_learner,
    restore_elected_replica, restore_sole_controller, restore_sole_controller_without_witness,
    restore_sole_voter, restore_to_before_registration, return_from_blackout,
    revert_without_witness,
};
pub use run::{Outcome, Plan, run, run_with_follower_reads};
pub use single_node::play_anomaly;
pub use trace::Trace;
pub use violation::Violation;
pub use workload::Workload;
pub use write_caching::{CachingOutcome, run_with_write_caching};
