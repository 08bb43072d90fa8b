//! The controller: turns commands into records and a reply, without changing any state.
//!
//! Each command is a method of [`Controller`], which reads one image and its broker's settings.
//! Randomness is passed in. Refusals use Kafka's error codes and messages, because scripts and
//! clients depend on both.

mod acls;
mod alter_configs;
mod assignment;
mod audit;
mod balancing;
mod bootstrap;
mod brokers;
mod config_changes;
mod create_partitions;
mod create_topics;
mod delete_topics;
mod edges;
mod features;
mod internal_topics;
mod link_source;
mod links;
mod members;
mod placement;
mod producer_ids;
mod quotas;
mod reassign;
mod refusal;
mod removal;
mod replica_maintenance;
mod smartmodules;
mod sole_voter;
mod tiered;
mod tokens;
mod topic_names;
mod transforms;
mod unclean;
mod users;
mod voters;

use thalweg_model::BrokerId;

pub use alter_configs::{
    AlterConfigs, AlteredResource, ConfigChange, ConfigUpdates, ResourceUpdate,
};
pub use audit::audit_configs;
pub use balancing::{BalanceRequest, BalancerChanges, BalancerMove};
pub use bootstrap::Bootstrap;
pub use brokers::RegisterBroker;
pub use config_changes::ConfigOp;
pub use create_partitions::{CreatePartitions, PartitionIncrease};
pub use create_topics::{
    Assignment, CreateTopics, CreatedTopic, NewTopic, ReplicationFactor, TopicReply,
};
pub use delete_topics::{DeletedTopic, TopicTarget};
pub use edges::{EdgeClaim, core_topic};
pub use features::{FEATURES, Feature, FeatureUpdate};
pub use link_source::FollowedTopic;
pub use members::{JoinCluster, voter_count};
pub use producer_ids::ProducerIdBlock;
pub use quotas::AlterQuotas;
pub use reassign::{PartitionReassignment, ReassignPartitions, ReassignmentCompleted};
pub use refusal::Refusal;
pub use replica_maintenance::MaintenanceCounts;
pub use smartmodules::StoreSmartModule;
pub use sole_voter::SoleVoterRequest;
pub use tokens::TokenChange;
pub use unclean::UncleanChoice;
pub use users::AlterUsers;
pub use voters::{MANUAL_VOTERS, VoterChange};

use crate::config::{ConfigLayers, StaticConfigs};
use crate::image::MetadataImage;
use crate::record::MetadataRecord;
use crate::transforms::{NativeSteps, NoNativeSteps};

/// The result of a command. The reply may be sent once the records are committed, or immediately if
/// there are none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome<R> {
    /// Records to be committed together, in their order.
    pub records: Vec<MetadataRecord>,
    /// The reply to the requester.
    pub reply: R,
}

impl Outcome<Result<(), Refusal>> {
    /// The outcome of a command that makes all of its records or none.
    fn all_or_nothing(result: Result<Vec<MetadataRecord>, Refusal>) -> Self {
        let (records, reply) = match result {
            Ok(records) => (records, Ok(())),
            Err(refusal) => (Vec::new(), Err(refusal)),
        };
        Self { records, reply }
    }
}

/// Evaluates commands against one metadata image.
#[derive(Clone, Copy, Debug)]
pub struct Controller<'a> {
    image: &'a MetadataImage,
    layers: ConfigLayers<'a>,
    native: &'a dyn NativeSteps,
    /// Registered brokers that cannot be reached.
    down: &'a [BrokerId],
    /// Brokers whose disks are nearly full.
    full: &'a [BrokerId],
}

impl<'a> Controller<'a> {
    /// The controller on `broker`, given its startup settings.
    #[must_use]
    pub fn new(
        image: &'a MetadataImage,
        broker: BrokerId,
        static_configs: &'a StaticConfigs,
    ) -> Self {
        Self {
            image,
            layers: ConfigLayers::new(image, broker, static_configs),
            native: &NoNativeSteps,
            down: &[],
            full: &[],
        }
    }

    /// The image that commands are validated against.
    #[must_use]
    pub fn image(&self) -> &'a MetadataImage {
        self.image
    }

    /// Sets the built-in steps that topics' transforms can use.
    #[must_use]
    pub fn with_native_steps(self, native: &'a dyn NativeSteps) -> Self {
        Self { native, ..self }
    }

    /// Sets the unreachable brokers, which new partitions avoid.
    #[must_use]
    pub fn with_brokers_down(self, down: &'a [BrokerId]) -> Self {
        Self { down, ..self }
    }

    /// Sets the brokers with nearly full disks, which new partitions avoid.
    #[must_use]
    pub fn with_brokers_full(self, full: &'a [BrokerId]) -> Self {
        Self { full, ..self }
    }
}
