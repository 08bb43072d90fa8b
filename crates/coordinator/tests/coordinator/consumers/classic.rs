//! Clients that speak the classic protocol, and lead their groups where those are classic ones.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use thalweg_coordinator::consumer::Partitions;
use thalweg_coordinator::messages::{
    HeartbeatRequest, JoinRequest, JoinedMember, LeaveRequest, LeavingMember, Protocol, Reply,
    SyncRequest, Topics,
};
use thalweg_coordinator::runtime::ReplyToken;
use thalweg_coordinator::{Generation, MemberId};
use thalweg_model::ErrorCode;
use thalweg_wire::messages::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, consumer_protocol_assignment,
    consumer_protocol_subscription,
};
use thalweg_wire::record::{decode_value, encode_value};

use super::{Known, World, group};

const NAMES: [&str; 2] = ["a", "b"];

/// What a client of the classic protocol knows beside what all know.
#[derive(Clone, Debug, Default)]
pub(crate) struct Classic {
    /// Whether it keeps its partitions while it joins.
    is_cooperative: bool,
    step: Step,
}

/// What it does next.
#[derive(Clone, Debug, Default, PartialEq)]
enum Step {
    #[default]
    Join,
    Sync(Vec<(MemberId, Bytes)>),
    Work,
}

impl Classic {
    pub(crate) fn new(is_cooperative: bool) -> Self {
        Self {
            is_cooperative,
            ..Self::default()
        }
    }

    pub(crate) fn joins_again(&mut self) {
        self.step = Step::Join;
    }
}

fn named(owned: &Partitions) -> impl Iterator<Item = (&'static str, Vec<i32>)> {
    let topics = owned.iter().filter(|(_, of)| !of.is_empty());
    topics.map(|(id, of)| {
        let name = NAMES[usize::from(id.as_bytes()[0]) - 1];
        (name, of.iter().copied().collect())
    })
}

pub(crate) fn assignment(owned: &Partitions) -> Bytes {
    let all =
        named(owned).map(
            |(topic, partitions)| consumer_protocol_assignment::TopicPartition {
                topic: topic.into(),
                partitions,
            },
        );
    let assignment = ConsumerProtocolAssignment {
        assigned_partitions: all.collect(),
        user_data: None,
    };
    encode_value(&assignment, 1).unwrap()
}

pub(crate) fn subscription(owned: &Partitions) -> Bytes {
    let all =
        named(owned).map(
            |(topic, partitions)| consumer_protocol_subscription::TopicPartition {
                topic: topic.into(),
                partitions,
            },
        );
    let subscription = ConsumerProtocolSubscription {
        topics: NAMES.map(Into::into).to_vec(),
        owned_partitions: all.collect(),
        ..ConsumerProtocolSubscription::default()
    };
    encode_value(&subscription, 1).unwrap()
}

/// What a leader makes of what its members say: equal shares, and nothing that another one still has.
fn lead(members: &[JoinedMember], topics: &Known) -> Vec<(MemberId, Bytes)> {
    let mut owners = BTreeMap::new();
    for member in members {
        let said: ConsumerProtocolSubscription = decode_value(&member.metadata).unwrap();
        for topic in said.owned_partitions {
            let (id, _) = topics.find(&(&*topic.topic).into()).unwrap();
            owners.extend(
                topic
                    .partitions
                    .iter()
                    .map(|of| ((id, *of), &member.member)),
            );
        }
    }
    let mut shares: BTreeMap<&MemberId, BTreeSet<_>> = members
        .iter()
        .map(|of| (&of.member, BTreeSet::new()))
        .collect();
    let all = NAMES.iter().flat_map(|name| {
        let (id, count) = topics.find(&(*name).into()).unwrap();
        (0..count).map(move |of| (id, of))
    });
    let all: Vec<_> = all.collect();
    let most = all.len().div_ceil(members.len());
    let (mut rest, mut given) = (Vec::new(), BTreeSet::new());
    for partition in all {
        match owners.get(&partition) {
            Some(owner) if shares[*owner].len() < most => {
                shares.get_mut(*owner).unwrap().insert(partition);
            }
            _ => rest.push(partition),
        }
    }
    for partition in rest {
        let least = shares.iter().min_by_key(|(_, of)| of.len()).unwrap();
        let least = *least.0;
        shares.get_mut(least).unwrap().insert(partition);
        if owners.contains_key(&partition) {
            given.insert(partition);
        }
    }
    // One who has two more than another one gives some up.
    while let Some((from, to)) = uneven(&shares) {
        let partition = *shares[&from].last().unwrap();
        shares.get_mut(&from).unwrap().remove(&partition);
        shares.get_mut(&to).unwrap().insert(partition);
        if owners.get(&partition).is_some_and(|owner| **owner != to) {
            given.insert(partition);
        }
    }
    let shares = shares.into_iter().map(|(member, of)| {
        let mut share = Partitions::new();
        for (topic, partition) in of.difference(&given) {
            share.entry(*topic).or_default().insert(*partition);
        }
        (member.clone(), assignment(&share))
    });
    shares.collect()
}

fn uneven<T>(shares: &BTreeMap<&MemberId, BTreeSet<T>>) -> Option<(MemberId, MemberId)> {
    let most = shares.iter().max_by_key(|(_, of)| of.len())?;
    let least = shares.iter().min_by_key(|(_, of)| of.len())?;
    (most.1.len() > least.1.len() + 1).then(|| ((*most.0).clone(), (*least.0).clone()))
}

impl World {
    /// A client of the classic protocol does its next step.
    pub(crate) fn step_classic(&mut self, at: usize) {
        let (now, topics) = (self.now(), Known(self.topics.0));
        self.tokens += 1;
        let token = ReplyToken(self.tokens);
        let client = &mut self.clients[at];
        let classic = client.classic.as_mut().unwrap();
        let generation = Generation(client.epoch);
        let effects = match &classic.step {
            Step::Work => {
                let heartbeat = HeartbeatRequest {
                    group: group(),
                    member: client.id.clone(),
                    instance: None,
                    generation,
                };
                let beat = self
                    .shard
                    .as_mut()
                    .unwrap()
                    .heartbeat(now, &heartbeat, &topics);
                client.heard_ms = self.now_ms;
                match beat {
                    Ok(()) | Err(ErrorCode::CoordinatorNotAvailable) => {}
                    Err(ErrorCode::RebalanceInProgress) => classic.step = Step::Join,
                    Err(_) => client.start_anew(beat.unwrap_err()),
                }
                return;
            }
            Step::Join => {
                if !classic.is_cooperative {
                    client.owned.clear();
                }
                let name = if classic.is_cooperative { "c" } else { "e" };
                let request = JoinRequest {
                    group: group(),
                    member: client.id.clone(),
                    instance: None,
                    protocol_type: "consumer".into(),
                    protocols: vec![Protocol {
                        name: name.into(),
                        metadata: subscription(&client.owned),
                    }],
                    session_timeout_ms: 45_000,
                    rebalance_timeout_ms: 60_000,
                    client_id: "c".into(),
                    client_host: "/h".into(),
                    api_version: 9,
                    entropy: [u8::try_from(self.tokens % 251).unwrap(); 16],
                };
                let shard = self.shard.as_mut().unwrap();
                shard.join(now, token, &request, &topics)
            }
            Step::Sync(assignments) => {
                let request = SyncRequest {
                    group: group(),
                    member: client.id.clone(),
                    instance: None,
                    generation,
                    protocol_type: None,
                    protocol_name: None,
                    assignments: assignments.clone(),
                };
                let shard = self.shard.as_mut().unwrap();
                shard.sync(now, token, &request, &topics)
            }
        };
        client.waiting = Some(token);
        self.take(effects);
        self.hear();
    }

    pub(crate) fn leave_classic(&mut self, member: MemberId) {
        self.tokens += 1;
        let request = LeaveRequest {
            group: group(),
            members: vec![LeavingMember {
                member,
                instance: None,
            }],
        };
        let (now, token) = (self.now(), ReplyToken(self.tokens));
        let shard = self.shard.as_mut().unwrap();
        let effects = shard.leave(now, token, &request, &self.topics);
        self.take(effects);
    }
}

impl super::Client {
    fn start_anew(&mut self, error: ErrorCode) {
        self.owned.clear();
        if error == ErrorCode::UnknownMemberId {
            self.id = MemberId::default();
        }
        self.epoch = 0;
        if let Some(classic) = &mut self.classic {
            classic.step = Step::Join;
        }
    }

    /// Hears an answer of the classic protocol.
    pub(crate) fn hear_classic(&mut self, reply: Reply, topics: &Known) {
        if let Reply::Sync(reply) = reply {
            if reply.error == ErrorCode::None {
                self.take_share(&reply.assignment, topics);
            } else {
                self.is_refused(reply.error);
            }
            return;
        }
        let Reply::Join(reply) = reply else {
            panic!("{reply:?}");
        };
        if reply.error == ErrorCode::MemberIdRequired {
            self.id = reply.member;
        } else if reply.error == ErrorCode::None {
            self.id = reply.member;
            self.epoch = reply.generation.0;
            let is_leader = !reply.members.is_empty();
            let assignments = is_leader.then(|| lead(&reply.members, topics));
            self.classic.as_mut().unwrap().step = Step::Sync(assignments.unwrap_or_default());
        } else {
            self.is_refused(reply.error);
        }
    }

    fn is_refused(&mut self, error: ErrorCode) {
        if matches!(
            error,
            ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration
        ) {
            return self.start_anew(error);
        }
        let passes = [
            ErrorCode::RebalanceInProgress,
            ErrorCode::CoordinatorNotAvailable,
            ErrorCode::NotCoordinator,
        ];
        assert!(passes.contains(&error), "{error}");
        self.classic.as_mut().unwrap().joins_again();
    }

    fn take_share(&mut self, assignment: &Bytes, topics: &Known) {
        let mut share = Partitions::new();
        if !assignment.is_empty() {
            let read: ConsumerProtocolAssignment = decode_value(assignment).unwrap();
            for topic in read.assigned_partitions {
                let (id, _) = topics.find(&(&*topic.topic).into()).unwrap();
                share.entry(id).or_default().extend(topic.partitions);
            }
        }
        let gives_up = self.owned.iter().any(|(topic, of)| {
            let kept = share.get(topic);
            of.iter()
                .any(|of| kept.is_none_or(|kept| !kept.contains(of)))
        });
        let classic = self.classic.as_mut().unwrap();
        classic.step = if gives_up { Step::Join } else { Step::Work };
        self.owned = share;
    }
}
