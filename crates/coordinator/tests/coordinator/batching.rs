//! Members that join together share their assignments and the lookups of their topics.

use std::cell::Cell;
use std::collections::BTreeSet;

use thalweg_coordinator::consumer::Partitions;
use thalweg_coordinator::messages::{ConsumerHeartbeat, Reply, ShareHeartbeat, Topics};
use thalweg_coordinator::runtime::ReplyToken;
use thalweg_coordinator::{GroupConfig, GroupShard, ShardLoader, TopicName};
use thalweg_model::{Now, Tick, Timestamp, Uuid};

const TOPICS: usize = 100;
const MEMBERS: usize = 50;
const INTERVAL_MS: u64 = 1_000;

/// Topics of one partition whose names are numbers. It counts the lookups.
#[derive(Default)]
struct Numbered(Cell<usize>);

impl Topics for Numbered {
    fn find(&self, name: &TopicName) -> Option<(Uuid, i32)> {
        self.0.set(self.0.get() + 1);
        Some((Uuid::from_bytes([name.as_str().parse().ok()?; 16]), 1))
    }

    fn matching(&self, _pattern: &str) -> Vec<TopicName> {
        (1..=TOPICS)
            .map(|number| number.to_string().into())
            .collect()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Pattern,
    Names,
    Share,
}

#[derive(Clone, Default)]
struct Member {
    epoch: i32,
    owned: Partitions,
    interval_ms: i32,
}

fn at(millis: u64) -> Now {
    Now {
        tick: Tick(millis * 1_000),
        wall: Timestamp(0),
    }
}

fn heartbeat(
    shard: &mut GroupShard,
    topics: &Numbered,
    kind: Kind,
    (number, member): (usize, &mut Member),
    now: Now,
) {
    let names = (kind != Kind::Pattern).then(|| BTreeSet::from_iter(topics.matching("")));
    let mut effects = if kind == Kind::Share {
        let request = ShareHeartbeat {
            group: "g".into(),
            member: number.to_string().into(),
            epoch: member.epoch,
            topics: names,
            ..ShareHeartbeat::default()
        };
        shard.share_heartbeat(now, ReplyToken(0), &request, topics, INTERVAL_MS)
    } else {
        let request = ConsumerHeartbeat {
            group: "g".into(),
            member: number.to_string().into(),
            epoch: member.epoch,
            topics: names,
            pattern: (kind == Kind::Pattern).then(|| ".*".into()),
            rebalance_timeout_ms: Some(60_000),
            owned: Some(member.owned.clone()),
            ..ConsumerHeartbeat::default()
        };
        shard.consumer_heartbeat(now, ReplyToken(0), &request, topics, INTERVAL_MS)
    };
    for append in effects.appends {
        effects
            .replies
            .extend(shard.committed(now, append.id).replies);
    }
    let (error, assignment);
    (error, assignment, member.epoch, member.interval_ms) = match effects.replies.pop() {
        Some((_, Reply::Consumer(it))) => {
            (it.error, it.assignment, it.epoch, it.heartbeat_interval_ms)
        }
        Some((_, Reply::Share(it))) => {
            (it.error, it.assignment, it.epoch, it.heartbeat_interval_ms)
        }
        other => panic!("{other:?}"),
    };
    assert_eq!(error, None);
    if let Some(assignment) = assignment {
        member.owned = assignment;
    }
}

#[test]
fn the_joins_of_one_interval_share_an_assignment() {
    for kind in [Kind::Pattern, Kind::Names, Kind::Share] {
        let (mut shard, _) = ShardLoader::default().finish(at(0), GroupConfig::default());
        let (topics, mut members) = (Numbered::default(), vec![Member::default(); MEMBERS]);
        for member in members.iter_mut().enumerate() {
            heartbeat(&mut shard, &topics, kind, member, at(0));
        }
        assert_eq!(topics.0.take(), TOPICS, "{kind:?}");
        assert_eq!(members[0].owned.len(), TOPICS);
        assert!(
            members[1..]
                .iter()
                .all(|it| it.owned.is_empty() && it.interval_ms == 1_000)
        );

        for _ in 0..2 {
            for member in members.iter_mut().enumerate() {
                heartbeat(&mut shard, &topics, kind, member, at(INTERVAL_MS));
            }
        }
        assert!(topics.0.take() <= 2 * TOPICS, "{kind:?}");
        let each = if kind == Kind::Share {
            TOPICS
        } else {
            TOPICS / MEMBERS
        };
        assert!(
            members
                .iter()
                .all(|it| it.owned.len() == each && it.interval_ms == 5_000),
            "{kind:?}"
        );
        assert_eq!(
            BTreeSet::from_iter(members.iter().flat_map(|it| it.owned.keys())).len(),
            TOPICS
        );
    }
}
