//! Members of the classic protocol in a group of the consumer protocol, and how a whole group comes from one to the other.
//!
//! Such a member's generation is its epoch. What it reads, and what it has when it joins, stands in the bytes that it gives to a
//! leader otherwise; the coordinator assigns, and answers with bytes as a leader makes them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use thalweg_model::Uuid;
use thalweg_wire::Message;
use thalweg_wire::codec::EncodeError;
use thalweg_wire::messages::consumer_protocol_assignment::TopicPartition;
use thalweg_wire::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use thalweg_wire::record::{decode_value_lenient, encode_value};

use super::{ConsumerAbout, ConsumerChange, ConsumerCurrent, ConsumerGroup, Partitions};
use crate::TopicName;
use crate::classic::{ClassicGroup, Member};
use crate::messages::{JoinRequest, Protocol, Topics};

/// The names of topics, as far as members read them.
pub(crate) type Names = BTreeMap<Uuid, TopicName>;

/// The protocol type whose bytes the coordinator can read.
pub(crate) const CONSUMER: &str = "consumer";

/// What a member of the classic protocol says beside what all say.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClassicAbout {
    /// Silence after which it is gone.
    pub session_timeout_ms: i32,
    /// The protocols that it can do, best first.
    pub protocols: Vec<Protocol>,
}

/// Why a group of the classic protocol cannot be one of the consumer protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unfit {
    /// What its members read, or have, cannot be told.
    #[error("because the embedded consumer protocol is malformed")]
    Malformed,
    /// Its leader tells members more than their partitions.
    #[error(
        "because its custom assignor attaches user data: switch to one of Kafka's assignors first"
    )]
    OwnAssignor,
}

/// What a member of the classic protocol reads and has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Subscription {
    pub(crate) topics: BTreeSet<TopicName>,
    pub(crate) rack: Option<Arc<str>>,
    pub(crate) owned: Partitions,
}

impl Subscription {
    /// What stands in a member's input to a protocol: the same in all of its protocols. None if that cannot be read.
    pub(crate) fn read(metadata: &Bytes, topics: &dyn Topics) -> Option<Self> {
        let read: ConsumerProtocolSubscription = decode_value_lenient(metadata).ok()?;
        let owned = read.owned_partitions.iter();
        Some(Self {
            topics: read.topics.iter().map(|name| (&**name).into()).collect(),
            rack: read.rack_id.as_deref().map(Arc::from),
            owned: known(owned.map(|of| (&*of.topic, &*of.partitions)), topics),
        })
    }
}

/// Partitions of topics that there are.
fn known<'a>(named: impl Iterator<Item = (&'a str, &'a [i32])>, topics: &dyn Topics) -> Partitions {
    let mut partitions = Partitions::new();
    for (name, of) in named {
        if let Some((topic, _)) = topics.find(&name.into()) {
            partitions.entry(topic).or_default().extend(of);
        }
    }
    partitions
}

/// The names of the topics that members read.
pub(crate) fn names_of<'a>(
    about: impl Iterator<Item = &'a ConsumerAbout>,
    topics: &dyn Topics,
) -> Names {
    let named: BTreeSet<&TopicName> = about.flat_map(|about| &about.topics).collect();
    let known = named.into_iter();
    known
        .filter_map(|name| Some((topics.find(name)?.0, name.clone())))
        .collect()
}

impl ClassicAbout {
    /// What a member is told to have, in the words of its protocols.
    ///
    /// # Errors
    /// A name is too long for the format, which no topic's is.
    pub(crate) fn assignment(
        &self,
        partitions: &Partitions,
        names: &Names,
    ) -> Result<Bytes, EncodeError> {
        let known = partitions.iter().filter(|(_, of)| !of.is_empty());
        let assigned = known.filter_map(|(topic, of)| {
            Some(TopicPartition {
                topic: names.get(topic)?.as_str().into(),
                partitions: of.iter().copied().collect(),
            })
        });
        let assignment = ConsumerProtocolAssignment {
            assigned_partitions: assigned.collect(),
            user_data: None,
        };
        // The answer is in the version of what was said; its first two bytes.
        let said = self.protocols.first().map(|of| &*of.metadata);
        let version = match said {
            Some([high, low, ..]) => i16::from_be_bytes([*high, *low]),
            Some(_) | None => 0,
        };
        let newest = ConsumerProtocolAssignment::MAX_VERSION;
        encode_value(&assignment, version.clamp(0, newest))
    }
}

impl ConsumerAbout {
    /// What a client says that joins with the classic protocol.
    pub(crate) fn of_classic(request: &JoinRequest, subscription: &Subscription) -> Self {
        Self {
            instance: request.instance.clone(),
            rack: subscription.rack.clone(),
            client_id: Arc::clone(&request.client_id),
            client_host: Arc::clone(&request.client_host),
            topics: subscription.topics.clone(),
            pattern: None,
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            assignor: None,
            classic: Some(ClassicAbout {
                session_timeout_ms: request.session_timeout_ms,
                protocols: request.protocols.clone(),
            }),
        }
    }
}

impl ConsumerGroup {
    /// What makes a new group of one of the classic protocol, whose members keep what they have.
    pub(crate) fn changes_from(
        classic: &ClassicGroup,
        topics: &dyn Topics,
    ) -> Result<Vec<ConsumerChange>, Unfit> {
        let epoch = classic.generation.0;
        let (mut abouts, mut targets, mut currents) = (Vec::new(), Vec::new(), Vec::new());
        for member in classic.members() {
            let said = said_by(member, classic.protocol_name.as_deref());
            let said = said.and_then(|said| Subscription::read(said, topics));
            let said = said.ok_or(Unfit::Malformed)?;
            let target = assigned(&member.assignment, topics)?;
            let mut held = target.clone();
            // It may not have heard yet what it is to give up.
            for (topic, partitions) in &said.owned {
                held.entry(*topic).or_default().extend(partitions);
            }
            let id = &member.id;
            let about = about(member, &said);
            let current = ConsumerCurrent {
                epoch,
                previous_epoch: epoch,
                assigned: held,
                ..ConsumerCurrent::default()
            };
            abouts.push(ConsumerChange::About(id.clone(), Some(about)));
            targets.push(ConsumerChange::Target(id.clone(), Some(target)));
            currents.push(ConsumerChange::Current(id.clone(), Some(current)));
        }
        let mut changes = abouts;
        changes.push(ConsumerChange::Epoch(Some((epoch, 0))));
        changes.extend(targets);
        changes.push(ConsumerChange::TargetEpoch(Some(epoch)));
        changes.extend(currents);
        Ok(changes)
    }

    /// The names of the topics that members read.
    pub(crate) fn topic_names(&self, topics: &dyn Topics) -> Names {
        names_of(self.members.values().map(|member| &member.about), topics)
    }

    /// Whether a client with these protocols of the classic protocol could be a member beside the others of its kind.
    pub(crate) fn supports(&self, protocol_type: &str, protocols: &[Protocol]) -> bool {
        let mut others = Vec::new();
        for member in self.members.values() {
            others.extend(member.about.classic.as_ref().map(|of| &of.protocols));
        }
        let can_all = |name: &str| {
            others
                .iter()
                .all(|can| can.iter().any(|of| *of.name == *name))
        };
        protocol_type == CONSUMER && protocols.iter().any(|protocol| can_all(&protocol.name))
    }

    /// Whether all members speak the classic protocol.
    pub(crate) fn is_all_classic(&self) -> bool {
        let mut members = self.members.values();
        members.all(|member| member.about.classic.is_some())
    }
}

/// A member's input to the protocol of its group; to its best one before the group has one.
fn said_by<'m>(member: &'m Member, protocol: Option<&str>) -> Option<&'m Bytes> {
    let of_group = |of: &&Protocol| protocol == Some(&*of.name);
    let chosen = member.protocols.iter().find(of_group);
    Some(&chosen.or_else(|| member.protocols.first())?.metadata)
}

fn about(member: &Member, said: &Subscription) -> ConsumerAbout {
    ConsumerAbout {
        instance: member.instance.clone(),
        rack: said.rack.clone(),
        client_id: Arc::clone(&member.client_id),
        client_host: Arc::clone(&member.client_host),
        topics: said.topics.clone(),
        pattern: None,
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        assignor: None,
        classic: Some(ClassicAbout {
            session_timeout_ms: member.session_timeout_ms,
            protocols: member.protocols.clone(),
        }),
    }
}

fn assigned(assignment: &Bytes, topics: &dyn Topics) -> Result<Partitions, Unfit> {
    if assignment.is_empty() {
        return Ok(Partitions::new());
    }
    let read: ConsumerProtocolAssignment =
        decode_value_lenient(assignment).map_err(|_malformed| Unfit::Malformed)?;
    if read.user_data.is_some_and(|data| !data.is_empty()) {
        return Err(Unfit::OwnAssignor);
    }
    let assigned = read.assigned_partitions.iter();
    Ok(known(
        assigned.map(|of| (&*of.topic, &*of.partitions)),
        topics,
    ))
}
