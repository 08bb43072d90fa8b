//! Tests that protocol migrations are accepted or rejected as in Kafka.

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
use super::{Harness, TestTopics, group};

const GARBAGE: Bytes = Bytes::from_static(b"\0\x01gar");

impl Harness {
    fn call(
        &mut self,
        request: impl FnOnce(&mut GroupShard, Now, ReplyToken, &TestTopics) -> Effects,
    ) -> Reply {
        self.tokens += 1;
        let (now, token) = (self.now(), ReplyToken(self.tokens));
        let effects = request(self.shard.as_mut().unwrap(), now, token, &self.topics);
        self.apply_effects(effects);
        self.settle(false);
        // Wait out the initial rebalance delay.
        self.advance_time(3_000);
        self.settle(false);
        self.responses.remove(&token).expect("a response")
    }

    fn join(&mut self, member: &MemberId, kind: &str, protocols: &[(&str, Bytes)]) -> JoinReply {
        let offered = protocols.iter().map(|(name, metadata)| Protocol {
            name: (*name).into(),
            metadata: metadata.clone(),
        });
        let request = JoinRequest {
            group: group(),
            member: member.clone(),
            instance: None,
            protocol_type: kind.into(),
            protocols: offered.collect(),
            session_timeout_ms: 45_000,
            rebalance_timeout_ms: 60_000,
            client_id: "c".into(),
            client_host: "/h".into(),
            api_version: 9,
            entropy: [u8::try_from(self.tokens % 251).unwrap(); 16],
        };

        let reply = self.call(|shard, now, token, topics| shard.join(now, token, &request, topics));
        let Reply::Join(reply) = reply else {
            panic!("{reply:?}");
        };
        if reply.error == ErrorCode::MemberIdRequired {
            return self.join(&reply.member, kind, protocols);
        }
        reply
    }

    fn join_as_consumer(&mut self) -> ConsumerReply {
        let heartbeat = ConsumerHeartbeat {
            group: group(),
            member: "new".into(),
            rebalance_timeout_ms: Some(60_000),
            topics: Some(["a".into()].into()),
            owned: Some(Partitions::new()),
            ..ConsumerHeartbeat::default()
        };
        let reply = self.call(|shard, now, token, topics| {
            shard.consumer_heartbeat(now, token, &heartbeat, topics, 0)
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
        let reply = self.call(|shard, now, token, topics| shard.sync(now, token, &request, topics));
        assert!(matches!(reply, Reply::Sync(reply) if reply.error == ErrorCode::None));
    }

    /// Removes a member as an administrator would.
    fn remove(&mut self, member: &MemberId) {
        let request = LeaveRequest {
            group: group(),
            members: vec![LeavingMember {
                member: member.clone(),
                instance: None,
            }],
        };
        let reply =
            self.call(|shard, now, token, topics| shard.leave(now, token, &request, topics));
        assert!(matches!(reply, Reply::Leave(reply) if reply.members[0].error == ErrorCode::None));
    }

    fn set_migration_policy(&mut self, migration: MigrationPolicy) {
        self.shard().set_config(GroupConfig {
            migration,
            ..GroupConfig::default()
        });
    }
}

#[test]
fn classic_member_joins_a_consumer_group_only_if_compatible() {
    use ErrorCode::{InconsistentGroupProtocol, None as Joined};
    use MigrationPolicy::{Bidirectional, Disabled, Downgrade, Upgrade};
    let subscribed = subscription(&Partitions::new());
    let unknown_id = MemberId::default();
    let join = |policy, kind: &str, protocols: &[(&str, Bytes)]| {
        let mut harness = Harness::new();
        assert_eq!(harness.join_as_consumer().error, None);
        let existing = harness.join(&unknown_id, "consumer", &[("range", subscribed.clone())]);
        assert_eq!(existing.error, Joined);
        harness.set_migration_policy(policy);
        harness.join(&unknown_id, kind, protocols).error
    };

    for (policy, kind, protocols, expected) in [
        (
            Bidirectional,
            "consumer",
            vec![("range", subscribed.clone())],
            Joined,
        ),
        (
            Upgrade,
            "consumer",
            vec![("range", subscribed.clone())],
            Joined,
        ),
        (
            Downgrade,
            "consumer",
            vec![("range", subscribed.clone())],
            Joined,
        ),
        (
            Disabled,
            "consumer",
            vec![("range", subscribed.clone())],
            InconsistentGroupProtocol,
        ),
        (
            Bidirectional,
            "connect",
            vec![("range", subscribed.clone())],
            InconsistentGroupProtocol,
        ),
        (
            Bidirectional,
            "consumer",
            vec![("sticky", subscribed.clone())],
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
fn classic_group_upgrades_only_if_policy_and_metadata_allow() {
    use MigrationPolicy::{Bidirectional, Disabled, Downgrade, Upgrade};
    let subscribed = subscription(&Partitions::new());
    let all = Partitions::from([(Uuid::from_bytes([1; 16]), (0..5).collect())]);
    let assigned = assignment(&all);
    // The same assignment with one byte of user data, preceded by its length.
    let with_user_data =
        Bytes::from([&assigned[..assigned.len() - 4], &[0, 0, 0, 1, 7][..]].concat());

    for (policy, kind, offered, synced, expected_error) in [
        (Bidirectional, "consumer", &subscribed, &assigned, None),
        (Upgrade, "consumer", &subscribed, &assigned, None),
        (Bidirectional, "consumer", &subscribed, &Bytes::new(), None),
        (
            Downgrade,
            "consumer",
            &subscribed,
            &assigned,
            Some("upgrade is disabled"),
        ),
        (
            Disabled,
            "consumer",
            &subscribed,
            &assigned,
            Some("upgrade is disabled"),
        ),
        (
            Bidirectional,
            "connect",
            &subscribed,
            &assigned,
            Some("does not use the consumer embedded protocol"),
        ),
        (
            Bidirectional,
            "consumer",
            &GARBAGE,
            &assigned,
            Some("malformed"),
        ),
        (
            Bidirectional,
            "consumer",
            &subscribed,
            &GARBAGE,
            Some("malformed"),
        ),
        (
            Bidirectional,
            "consumer",
            &subscribed,
            &with_user_data,
            Some("attaches user data"),
        ),
    ] {
        let mut harness = Harness::new();
        harness.set_migration_policy(policy);
        let joined = harness.join(&MemberId::default(), kind, &[("range", offered.clone())]);
        harness.sync(&joined, synced);

        let response = harness.join_as_consumer();
        let error = expected_error.map(|_| ErrorCode::GroupIdNotFound);
        assert_eq!(
            response.error, error,
            "{policy:?} {kind} {offered:?} {synced:?}"
        );
        let message = response.why.unwrap_or_default();
        assert!(
            message.contains(expected_error.unwrap_or_default()),
            "{message}"
        );

        // An empty group accepts either protocol.
        harness.remove(&joined.member);
        if expected_error.is_some() {
            assert_eq!(harness.join_as_consumer().error, None);
        }
    }
}

#[test]
fn removing_the_last_consumer_protocol_member_downgrades_the_group() {
    for (policy, is_classic) in [
        (MigrationPolicy::Upgrade, false),
        (MigrationPolicy::Downgrade, true),
    ] {
        let mut harness = Harness::new();
        harness.set_migration_policy(policy);
        harness.join_as_consumer();
        let subscribed = [("range", subscription(&Partitions::new()))];
        let remaining = harness.join(&MemberId::default(), "consumer", &subscribed);
        harness.remove(&"new".into());
        assert_eq!(
            harness.shard().durable().modern_groups().count() == 0,
            is_classic
        );
        let rejoined = harness.join(&remaining.member, "consumer", &subscribed);
        assert_eq!(rejoined.error, ErrorCode::None);
        assert_eq!(rejoined.leader == rejoined.member, is_classic);
    }
}
