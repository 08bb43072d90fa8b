//! Control messages between nodes, as opposed to replication messages. They are rare and small, and
//! use protobuf so that later releases can add fields.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use thalweg_metadata::controller::{ReassignmentCompleted, SoleVoterRequest};
use thalweg_metadata::image::SoleVoter;
use thalweg_model::{
    BrokerId, LeaderEpoch, Offset, PartitionIndex, ReplicaId, Term, TopicPartition, Uuid,
};

use crate::discovery::Wish;
use crate::leaders::LeaderAndIsr;

/// Longest message with repeated fields. An element of two bytes decodes to a structure of about
/// 80, all of which a node would have to hold.
pub const REPEATING_BYTES_MAX: usize = 1 << 20;

/// First byte of a [`Question`] that forwards a client's request.
const FORWARD: u8 = 5 << 3 | 2;

/// Decodes a message; `None` if it is malformed or too long.
#[must_use]
pub fn read<M: Message + Default>(bytes: Bytes) -> Option<M> {
    let is_short = bytes.len() <= REPEATING_BYTES_MAX;
    is_short.then(|| M::decode(bytes).ok()).flatten()
}

/// The wire form of the discovery settings ([`Wish`]) of a node without data.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Seeking {
    /// The addresses in its settings.
    #[prost(string, repeated, tag = "1")]
    pub addresses: Vec<String>,
    /// Whether it never founds a cluster.
    #[prost(bool, tag = "2")]
    pub only_joins: bool,
    /// The cluster's id, if one was given.
    #[prost(string, optional, tag = "3")]
    pub cluster_id: Option<String>,
    /// It has no replica of the metadata log, even if its directory belongs to a cluster.
    #[prost(bool, tag = "4")]
    pub lacks_log: bool,
}

/// A request to the controller.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Question {
    /// The command; `None` if only a later release knows it.
    #[prost(
        oneof = "ControllerCommand",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12"
    )]
    pub ask: Option<ControllerCommand>,
}

impl Question {
    /// Decodes a request; `None` if it is malformed or too long. Only a forwarded client request
    /// may be long.
    #[must_use]
    pub fn read(bytes: Bytes) -> Option<Self> {
        let is_forward = || {
            let mut rest = bytes.strip_prefix(&[FORWARD])?;
            let length = prost::encoding::decode_varint(&mut rest).ok()?;
            (usize::try_from(length) == Ok(rest.len())).then_some(())
        };
        if bytes.len() <= REPEATING_BYTES_MAX || is_forward().is_some() {
            Self::decode(bytes).ok()
        } else {
            None
        }
    }
}

/// The operation that a node requests from the controller.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum ControllerCommand {
    /// A replica of the metadata log, for a node whose data directory is empty.
    #[prost(message, tag = "1")]
    Join(Join),
    /// The sender's registration: a record of the metadata log.
    #[prost(bytes = "bytes", tag = "2")]
    Register(Bytes),
    /// Auto-create topics that a client's request named.
    #[prost(message, tag = "3")]
    CreateTopics(Names),
    /// A block of producer ids for this broker.
    #[prost(int32, tag = "4")]
    ProducerIds(i32),
    /// A client's request, forwarded unchanged.
    #[prost(message, tag = "5")]
    Forward(Forward),
    /// Record that reassignments of partitions led by the sender are complete.
    #[prost(message, tag = "6")]
    Moved(Moved),
    /// Let replicas of the sender become the only voters of their partitions.
    #[prost(message, tag = "7")]
    SoleVoters(SoleVotersWanted),
    /// Replace replicas that the sender cannot open.
    #[prost(message, tag = "8")]
    Damaged(Damaged),
    /// Elect leaders for these partitions, even if they lack committed records.
    #[prost(message, tag = "9")]
    ElectUnclean(Partitions),
    /// The registration of a node that has only one role.
    #[prost(message, tag = "10")]
    RegisterAs(RegisterAs),
    /// As `CreateTopics`, from a broker whose controller is controller-only.
    #[prost(message, tag = "11")]
    CreateTopicsWith(NamesAndSettings),
    /// Replace a running replica of the sender in which damage was found.
    #[prost(message, tag = "12")]
    Corrupt(Corrupt),
}

/// A registration with a role.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RegisterAs {
    /// The record of the metadata log.
    #[prost(bytes = "bytes", tag = "1")]
    pub record: Bytes,
    /// The role's code.
    #[prost(int32, tag = "2")]
    pub role: i32,
}

/// Topics to create, and the sender's static settings for new topics.
#[derive(Clone, PartialEq, prost::Message)]
pub struct NamesAndSettings {
    /// The topics.
    #[prost(string, repeated, tag = "1")]
    pub names: Vec<String>,
    /// The settings.
    #[prost(btree_map = "string, string", tag = "2")]
    pub settings: BTreeMap<String, String>,
}

/// A list of partitions.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Partitions {
    /// The partitions.
    #[prost(message, repeated, tag = "1")]
    pub partitions: Vec<PartitionId>,
}

/// A partition, by topic id and index.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PartitionId {
    /// The topic's id.
    #[prost(bytes = "bytes", tag = "1")]
    pub topic: Bytes,
    /// The partition's number.
    #[prost(int32, tag = "2")]
    pub partition: i32,
}

impl Partitions {
    /// The message for these partitions.
    #[must_use]
    pub fn of(partitions: &[TopicPartition]) -> Self {
        let ids = partitions.iter().map(|id| PartitionId {
            topic: Bytes::copy_from_slice(id.topic.as_bytes()),
            partition: id.partition.0,
        });
        Self {
            partitions: ids.collect(),
        }
    }

    /// The partitions; none if one is malformed.
    #[must_use]
    pub fn ids(&self) -> Option<Vec<TopicPartition>> {
        let ids = self.partitions.iter();
        ids.map(|id| partition_of(&id.topic, id.partition))
            .collect()
    }
}

/// The sender's wall-clock time.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Clock {
    /// Milliseconds since 1970.
    #[prost(int64, tag = "1")]
    pub shows: i64,
}

/// A message without fields.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Nothing {}

/// A node's request to join the cluster.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Join {
    /// The node.
    #[prost(int32, tag = "1")]
    pub node: i32,
    /// Its data directory.
    #[prost(bytes = "bytes", tag = "2")]
    pub directory: Bytes,
    /// Where other nodes reach it, as `HOST:PORT`.
    #[prost(string, tag = "3")]
    pub address: String,
    /// Its role's code.
    #[prost(int32, tag = "4")]
    pub role: i32,
    /// The location of its bucket for tiered storage, or empty.
    #[prost(string, optional, tag = "20")]
    pub bucket: Option<String>,
    /// The id of its process.
    #[prost(bytes = "bytes", tag = "21")]
    pub incarnation: Bytes,
    /// The newest data format that it reads; 0 before format 6.
    #[prost(int32, tag = "22")]
    pub format: i32,
}

/// A list of topic names.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Names {
    /// The names.
    #[prost(string, repeated, tag = "1")]
    pub names: Vec<String>,
}

/// A forwarded client request.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Forward {
    /// The listener that received it.
    #[prost(string, tag = "1")]
    pub listener: String,
    /// The client's address.
    #[prost(string, tag = "2")]
    pub client: String,
    /// The request with its header, without its length.
    #[prost(bytes = "bytes", tag = "3")]
    pub frame: Bytes,
    /// The client's principal, such as `User:alice`.
    #[prost(string, tag = "4")]
    pub principal: String,
    /// Whether the forwarding node enforces ACLs.
    #[prost(bool, tag = "5")]
    pub has_authorizer: bool,
}

/// Reassignments that a leader has completed.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Moved {
    /// The partitions.
    #[prost(message, repeated, tag = "1")]
    pub partitions: Vec<MovedPartition>,
}

/// A partition that has reached its target replicas.
#[derive(Clone, PartialEq, prost::Message)]
pub struct MovedPartition {
    /// The topic's id.
    #[prost(bytes = "bytes", tag = "1")]
    pub topic: Bytes,
    /// The partition's number.
    #[prost(int32, tag = "2")]
    pub partition: i32,
    /// The number of the completed reassignment.
    #[prost(uint32, tag = "3")]
    pub number: u32,
}

impl From<&ReassignmentCompleted> for MovedPartition {
    fn from(settled: &ReassignmentCompleted) -> Self {
        Self {
            topic: Bytes::copy_from_slice(settled.partition.topic.as_bytes()),
            partition: settled.partition.partition.0,
            number: settled.number,
        }
    }
}

impl MovedPartition {
    /// The decoded form; `None` if it is malformed.
    #[must_use]
    pub fn settled(&self) -> Option<ReassignmentCompleted> {
        let partition = partition_of(&self.topic, self.partition)?;
        let number = self.number;
        Some(ReassignmentCompleted { partition, number })
    }
}

/// Requests of replicas to become the only voters of their partitions.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SoleVotersWanted {
    /// One for each partition.
    #[prost(message, repeated, tag = "1")]
    pub partitions: Vec<SoleVoterWanted>,
}

/// A [`SoleVoterRequest`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct SoleVoterWanted {
    /// The topic's id.
    #[prost(bytes = "bytes", tag = "1")]
    pub topic: Bytes,
    /// The partition's number.
    #[prost(int32, tag = "2")]
    pub partition: i32,
    /// The replica.
    #[prost(uint64, tag = "3")]
    pub replica: u64,
    /// The term that it wants.
    #[prost(uint64, tag = "4")]
    pub term: u64,
    /// The term of its last durable entry.
    #[prost(uint64, tag = "5")]
    pub durable_term: u64,
}

impl From<&SoleVoterRequest> for SoleVoterWanted {
    fn from(request: &SoleVoterRequest) -> Self {
        Self {
            topic: Bytes::copy_from_slice(request.partition.topic.as_bytes()),
            partition: request.partition.partition.0,
            replica: request.wanted.replica.0,
            term: request.wanted.term.0,
            durable_term: request.durable_term.0,
        }
    }
}

impl SoleVoterWanted {
    /// The request; none if it is malformed.
    #[must_use]
    pub fn request(&self) -> Option<SoleVoterRequest> {
        // A term is also a leader epoch, and the takeover needs the next one too.
        i32::try_from(self.term.checked_add(1)?).ok()?;
        Some(SoleVoterRequest {
            partition: partition_of(&self.topic, self.partition)?,
            wanted: SoleVoter {
                replica: ReplicaId(self.replica),
                term: Term(self.term),
            },
            durable_term: Term(self.durable_term),
        })
    }
}

/// Replicas whose files are missing or corrupt.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Damaged {
    /// The replicas.
    #[prost(message, repeated, tag = "1")]
    pub replicas: Vec<DamagedReplica>,
}

/// A damaged replica.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DamagedReplica {
    /// The topic's id.
    #[prost(bytes = "bytes", tag = "1")]
    pub topic: Bytes,
    /// The partition's number.
    #[prost(int32, tag = "2")]
    pub partition: i32,
    /// The replica.
    #[prost(uint64, tag = "3")]
    pub replica: u64,
}

impl From<(TopicPartition, ReplicaId)> for DamagedReplica {
    fn from((partition, replica): (TopicPartition, ReplicaId)) -> Self {
        Self {
            topic: Bytes::copy_from_slice(partition.topic.as_bytes()),
            partition: partition.partition.0,
            replica: replica.0,
        }
    }
}

impl DamagedReplica {
    /// The partition and its replica; none if they are malformed.
    #[must_use]
    pub fn ids(&self) -> Option<(TopicPartition, ReplicaId)> {
        let partition = partition_of(&self.topic, self.partition)?;
        Some((partition, ReplicaId(self.replica)))
    }
}

/// A running replica with damage, whose partition has all other replicas in sync.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Corrupt {
    /// The replica.
    #[prost(message, required, tag = "1")]
    pub replica: DamagedReplica,
    /// The term in which another replica leads.
    #[prost(uint64, tag = "2")]
    pub term: u64,
}

/// The response to a [`Question`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct Answer {
    /// The metadata offset that the response is based on. The requester waits until its own image
    /// has reached it.
    #[prost(int64, tag = "1")]
    pub applied: i64,
    /// The reply; `None` if the request was not understood.
    #[prost(oneof = "ControllerReply", tags = "2, 3, 4, 5, 6, 7, 8")]
    pub told: Option<ControllerReply>,
}

impl Answer {
    /// The controller's applied offset; `None` if the responder is not the controller, since its
    /// offset may be stale.
    #[must_use]
    pub fn controller_offset(&self) -> Option<Offset> {
        match self.told {
            Some(ControllerReply::Elsewhere(_)) => None,
            Some(_) | None => Offset::from_wire(self.applied),
        }
    }
}

/// The result of a controller command.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum ControllerReply {
    /// The responder is not the controller and did nothing. Carries the controller's id, as far as
    /// known.
    #[prost(int32, tag = "2")]
    Elsewhere(i32),
    /// The command may have taken effect, or may still.
    #[prost(string, tag = "3")]
    Unknown(String),
    /// The command was rejected, and a retry will not help.
    #[prost(message, tag = "4")]
    Refused(Refused),
    /// The command succeeded.
    #[prost(message, tag = "5")]
    Done(Nothing),
    /// The requester has joined the cluster.
    #[prost(message, tag = "6")]
    Joined(Joined),
    /// Producer ids.
    #[prost(message, tag = "7")]
    ProducerIds(ProducerIds),
    /// The response to a forwarded request, with its length prefix; empty if the client's
    /// connection must be closed.
    #[prost(bytes = "bytes", tag = "8")]
    Frame(Bytes),
}

/// An error to return to a client.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Refused {
    /// The Kafka error code.
    #[prost(int32, tag = "1")]
    pub code: i32,
    /// The error message.
    #[prost(string, tag = "2")]
    pub why: String,
}

/// The facts that a joining node needs to create its replica of the metadata log.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Joined {
    /// The cluster's id.
    #[prost(string, tag = "1")]
    pub cluster_id: String,
    /// Tells clusters apart that have the same id.
    #[prost(bytes = "bytes", tag = "2")]
    pub founding_id: Bytes,
    /// The node that had the first replica of the metadata log.
    #[prost(int32, tag = "3")]
    pub founder: i32,
    /// The node's replica.
    #[prost(uint64, tag = "4")]
    pub replica: u64,
}

/// A block of producer ids.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct ProducerIds {
    /// The first id.
    #[prost(int64, tag = "1")]
    pub first: i64,
    /// The number of ids.
    #[prost(int64, tag = "2")]
    pub length: i64,
}

/// Partitions that the sender leads.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Leads {
    /// The partitions.
    #[prost(message, repeated, tag = "1")]
    pub partitions: Vec<Led>,
}

/// No partition has more replicas than this.
const IN_SYNC_MAX: usize = 1_000;

/// One partition that the sender leads.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Led {
    /// The topic's id.
    #[prost(bytes = "bytes", tag = "1")]
    pub topic: Bytes,
    /// The partition's number.
    #[prost(int32, tag = "2")]
    pub partition: i32,
    /// The leader's epoch.
    #[prost(int32, tag = "3")]
    pub epoch: i32,
    /// Orders the announcements within this epoch.
    #[prost(uint32, tag = "4")]
    pub version: u32,
    /// The brokers of the in-sync replicas.
    #[prost(int32, repeated, tag = "5")]
    pub in_sync: Vec<i32>,
}

impl From<&Wish> for Seeking {
    fn from(config: &Wish) -> Self {
        Self {
            addresses: config.addresses.iter().cloned().collect(),
            only_joins: config.only_joins,
            cluster_id: config.cluster_id.clone(),
            lacks_log: !config.addresses.is_empty(),
        }
    }
}

impl From<Seeking> for Wish {
    fn from(info: Seeking) -> Self {
        Self {
            addresses: info.addresses.into_iter().collect(),
            only_joins: info.only_joins,
            cluster_id: info.cluster_id,
        }
    }
}

impl Led {
    /// The wire form of a leader's announcement.
    #[must_use]
    pub fn new(partition: TopicPartition, leading: &LeaderAndIsr) -> Self {
        Self {
            topic: Bytes::copy_from_slice(partition.topic.as_bytes()),
            partition: partition.partition.0,
            epoch: leading.epoch.value(),
            version: leading.version,
            in_sync: leading.in_sync.iter().map(|broker| broker.0).collect(),
        }
    }

    /// Decodes an announcement from `broker`; `None` if it is malformed.
    #[must_use]
    pub fn leading(&self, broker: BrokerId) -> Option<(TopicPartition, LeaderAndIsr)> {
        if self.in_sync.len() > IN_SYNC_MAX {
            return None;
        }
        let partition = partition_of(&self.topic, self.partition)?;
        let leading = LeaderAndIsr {
            broker,
            epoch: LeaderEpoch::from_wire(self.epoch)?,
            version: self.version,
            in_sync: self.in_sync.iter().copied().map(BrokerId).collect(),
        };
        Some((partition, leading))
    }
}

pub(crate) fn partition_of(topic: &[u8], partition: i32) -> Option<TopicPartition> {
    Some(TopicPartition {
        topic: uuid(topic)?,
        partition: PartitionIndex(partition),
    })
}

/// Parses a UUID from its 16 bytes.
#[must_use]
pub fn uuid(bytes: &[u8]) -> Option<Uuid> {
    Some(Uuid::from_bytes(bytes.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_fields_are_ignored() {
        let request = Question {
            ask: Some(ControllerCommand::ProducerIds(7)),
        };
        let mut bytes = request.encode_to_vec();
        bytes.extend([0xfa, 0x01, 1, 9]); // Field 31, one byte.
        assert_eq!(Question::decode(&bytes[..]), Ok(request));
        let unknown = Question::decode(&[0xfa, 0x01, 1, 9][..]);
        assert_eq!(unknown, Ok(Question { ask: None }));
        assert!(Question::decode(&[0x0a, 200][..]).is_err());
    }

    #[test]
    fn only_a_forwarded_request_may_be_long() {
        let many = vec![Led::default(); REPEATING_BYTES_MAX / 2 + 1];
        let announcements = Leads { partitions: many };
        assert_eq!(read::<Leads>(announcements.encode_to_vec().into()), None);
        let forward = Forward {
            frame: vec![7; 2 * REPEATING_BYTES_MAX].into(),
            ..Forward::default()
        };
        let request = Question {
            ask: Some(ControllerCommand::Forward(forward)),
        };
        let mut bytes = request.encode_to_vec();
        assert_eq!(Question::read(bytes.clone().into()), Some(request));
        bytes.extend([0x32, 0]); // A trailing field.
        assert_eq!(Question::read(bytes.into()), None);
    }

    #[test]
    fn leader_announcement_round_trips() {
        let partition = TopicPartition {
            topic: Uuid::from_bytes([3; 16]),
            partition: PartitionIndex(4),
        };
        let leading = LeaderAndIsr {
            broker: BrokerId(2),
            epoch: LeaderEpoch::from_wire(9).expect("it is not negative"),
            version: 1,
            in_sync: vec![BrokerId(2), BrokerId(3)],
        };
        let announcement = Led::new(partition, &leading);
        assert_eq!(
            announcement.leading(BrokerId(2)),
            Some((partition, leading))
        );
        let damaged = Led {
            topic: Bytes::from_static(&[1, 2]),
            ..announcement
        };
        assert_eq!(damaged.leading(BrokerId(2)), None);
    }
}
