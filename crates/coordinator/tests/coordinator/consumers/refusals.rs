//! What members of one protocol hear that cannot be beside those of the other: Kafka's answers.

use bytes::Bytes;
use thalweg_coordinator::consumer::Partitions;
use thalweg_coordinator::messages::{
    ConsumerHeartbeat, ConsumerReply, JoinReply, JoinRequest, LeaveRequest, LeavingMember,
    Protocol, Reply, SyncRequest,
};
use thalweg_coordinator::runtime::ReplyToken;
use thalweg_coordinator::{Effects, GroupConfig, GroupShard, MemberId, MigrationPolicy};
use thalweg_model::{ErrorCode, Now, Uuid};

use super::classic::{assignment, subscription};
use super::{Known, World, group};

const GARBAGE: Bytes = Bytes::from_static(b"\0\x01gar");

impl World {
    fn answer(
        &mut self,
        ask: impl FnOnce(&mut GroupShard, Now, ReplyToken, &Known) -> Effects,
    ) -> Reply {
        self.tokens += 1;
        let (now, token) = (self.now(), ReplyToken(self.tokens));
        let effects = ask(self.shard.as_mut().unwrap(), now, token, &self.topics);
        self.take(effects);
        self.settle(false);
        // The first members of a group wait for others.
        self.pass(3_000);
        self.settle(false);
        self.answers.remove(&token).expect("an answer")
    }

    fn join(&mut self, member: &MemberId, kind: &str, protocols: &[(&str, Bytes)]) -> JoinReply {
        let said = protocols.iter().map(|(name, metadata)| Protocol {
            name: (*name).into(),
            metadata: metadata.clone(),
        });
        let request = JoinRequest {
            group: group(),
            member: member.clone(),
            instance: None,
            protocol_type: kind.into(),
            protocols: said.collect(),
            session_timeout_ms: 45_000,
            rebalance_timeout_ms: 60_000,
            client_id: "c".into(),
            client_host: "/h".into(),
            api_version: 9,
            entropy: [u8::try_from(self.tokens % 251).unwrap(); 16],
        };
        let reply =
            self.answer(|shard, now, token, topics| shard.join(now, token, &request, topics));
        let Reply::Join(reply) = reply else {
            panic!("{reply:?}");
        };
        if reply.error == ErrorCode::MemberIdRequired {
            return self.join(&reply.member, kind, protocols);
        }
        reply
    }

    /// A member of the consumer protocol comes.
    fn come_as_consumer(&mut self) -> ConsumerReply {
        let heartbeat = ConsumerHeartbeat {
            group: group(),
            member: "new".into(),
            rebalance_timeout_ms: Some(60_000),
            topics: Some(["a".into()].into()),
            owned: Some(Partitions::new()),
            ..ConsumerHeartbeat::default()
        };
        let reply = self.answer(|shard, now, token, topics| {
            shard.consumer_heartbeat(now, token, &heartbeat, topics)
        });
        let Reply::Consumer(reply) = reply else {
            panic!("{reply:?}");
        };
        reply
    }

    fn sync(&mut self, joined: &JoinReply, assignment: &Bytes) {
        let request = SyncRequest {
            group: group(),
            member: joined.member.clone(),
            instance: None,
            generation: joined.generation,
            protocol_type: None,
            protocol_name: None,
            assignments: vec![(joined.member.clone(), assignment.clone())],
        };
        let reply =
            self.answer(|shard, now, token, topics| shard.sync(now, token, &request, topics));
        assert!(matches!(reply, Reply::Sync(reply) if reply.error == ErrorCode::None));
    }

    /// Somebody who administers the group removes a member.
    fn remove(&mut self, member: &MemberId) {
        let request = LeaveRequest {
            group: group(),
            members: vec![LeavingMember {
                member: member.clone(),
                instance: None,
            }],
        };
        let reply =
            self.answer(|shard, now, token, topics| shard.leave(now, token, &request, topics));
        assert!(matches!(reply, Reply::Leave(reply) if reply.members[0].error == ErrorCode::None));
    }

    fn allow(&mut self, migration: MigrationPolicy) {
        self.shard().set_config(GroupConfig {
            migration,
            ..GroupConfig::default()
        });
    }
}

#[test]
fn classic_members_join_others_that_they_can_be_beside() {
    use ErrorCode::{InconsistentGroupProtocol, None as Joined};
    use MigrationPolicy::{Bidirectional, Disabled, Downgrade, Upgrade};
    let reads = subscription(&Partitions::new());
    let nobody = MemberId::default();
    let join = |policy, kind: &str, protocols: &[(&str, Bytes)]| {
        let mut world = World::new();
        assert_eq!(world.come_as_consumer().error, None);
        let beside = world.join(&nobody, "consumer", &[("range", reads.clone())]);
        assert_eq!(beside.error, Joined);
        world.allow(policy);
        world.join(&nobody, kind, protocols).error
    };
    for (policy, kind, protocols, expected) in [
        (
            Bidirectional,
            "consumer",
            vec![("range", reads.clone())],
            Joined,
        ),
        (Upgrade, "consumer", vec![("range", reads.clone())], Joined),
        (
            Downgrade,
            "consumer",
            vec![("range", reads.clone())],
            Joined,
        ),
        (
            Disabled,
            "consumer",
            vec![("range", reads.clone())],
            InconsistentGroupProtocol,
        ),
        (
            Bidirectional,
            "connect",
            vec![("range", reads.clone())],
            InconsistentGroupProtocol,
        ),
        (
            Bidirectional,
            "consumer",
            vec![("sticky", reads.clone())],
            InconsistentGroupProtocol,
        ),
        (
            Bidirectional,
            "consumer",
            vec![("range", GARBAGE)],
            InconsistentGroupProtocol,
        ),
        (
            Bidirectional,
            "consumer",
            vec![("range", Bytes::new())],
            InconsistentGroupProtocol,
        ),
        (
            Bidirectional,
            "consumer",
            Vec::new(),
            InconsistentGroupProtocol,
        ),
    ] {
        assert_eq!(
            join(policy, kind, &protocols),
            expected,
            "{policy:?} {kind} {protocols:?}"
        );
    }
}

#[test]
fn a_classic_group_changes_its_protocol_if_it_can() {
    use MigrationPolicy::{Bidirectional, Disabled, Downgrade, Upgrade};
    let reads = subscription(&Partitions::new());
    let all = Partitions::from([(Uuid::from_bytes([1; 16]), (0..5).collect())]);
    let has = assignment(&all);
    // As the bytes before, but for their end: the length of the leader's own data, and the data.
    let has_more = Bytes::from([&has[..has.len() - 4], &[0, 0, 0, 1, 7][..]].concat());
    for (policy, kind, said, given, refusal) in [
        (Bidirectional, "consumer", &reads, &has, None),
        (Upgrade, "consumer", &reads, &has, None),
        (Bidirectional, "consumer", &reads, &Bytes::new(), None),
        (
            Downgrade,
            "consumer",
            &reads,
            &has,
            Some("upgrade is disabled"),
        ),
        (
            Disabled,
            "consumer",
            &reads,
            &has,
            Some("upgrade is disabled"),
        ),
        (
            Bidirectional,
            "connect",
            &reads,
            &has,
            Some("does not use the consumer embedded protocol"),
        ),
        (Bidirectional, "consumer", &GARBAGE, &has, Some("malformed")),
        (
            Bidirectional,
            "consumer",
            &reads,
            &GARBAGE,
            Some("malformed"),
        ),
        (
            Bidirectional,
            "consumer",
            &reads,
            &has_more,
            Some("attaches user data"),
        ),
    ] {
        let mut world = World::new();
        world.allow(policy);
        let joined = world.join(&MemberId::default(), kind, &[("range", said.clone())]);
        world.sync(&joined, given);
        let came = world.come_as_consumer();
        let error = refusal.map(|_| ErrorCode::GroupIdNotFound);
        assert_eq!(came.error, error, "{policy:?} {kind} {said:?} {given:?}");
        let why = came.why.unwrap_or_default();
        assert!(why.contains(refusal.unwrap_or_default()), "{why}");
        // Nobody left: whoever comes is welcome.
        world.remove(&joined.member);
        if refusal.is_some() {
            assert_eq!(world.come_as_consumer().error, None);
        }
    }
}

#[test]
fn who_removes_the_last_consumer_makes_the_group_a_classic_one() {
    for (policy, is_classic) in [
        (MigrationPolicy::Upgrade, false),
        (MigrationPolicy::Downgrade, true),
    ] {
        let mut world = World::new();
        world.allow(policy);
        world.come_as_consumer();
        let reads = [("range", subscription(&Partitions::new()))];
        let stays = world.join(&MemberId::default(), "consumer", &reads);
        world.remove(&"new".into());
        assert_eq!(
            world.shard().durable().modern_groups().count() == 0,
            is_classic
        );
        let again = world.join(&stays.member, "consumer", &reads);
        assert_eq!(again.error, ErrorCode::None);
        assert_eq!(again.leader == again.member, is_classic);
    }
}
