//! Whatever producers do and the log refuses: a transaction is in all its partitions or in none, an answer
//! keeps its word, nothing stays open, and the durable state is the replay of the log.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::test_runner::Config;
use thalweg_coordinator::runtime::{AppendFailure, ReplyToken};
use thalweg_coordinator::transaction::{AddPartitions, ClientVersion, Ending, Identity};
use thalweg_model::ErrorCode;

use super::partition::Record;
use super::world::{TIMEOUT_MS, World, partition};

const IDS: [&str; 2] = ["a", "b"];
const PARTITIONS: i32 = 3;

/// Something that happens. Clients are instances: two share each transactional id.
#[derive(Clone, Copy, Debug)]
enum Op {
    /// An instance begins, again if it ran before.
    Begin(usize),
    /// It writes a record, asking the coordinator first where it has to.
    Write(usize, i32),
    End(usize, bool),
    LogCommits,
    LogRefuses,
    MarkersArrive,
    IdArrives,
    Time(u64),
    /// The coordinator dies; the log may hold some appends that it never heard of.
    Restart(usize),
    /// Markers reach their partitions, and the coordinator dies before it hears of it.
    MarkersArriveUnheard,
}

fn op() -> impl Strategy<Value = Op> {
    let client = 0..4_usize;
    prop_oneof![
        3 => client.clone().prop_map(Op::Begin),
        10 => (client.clone(), 0..PARTITIONS).prop_map(|(client, at)| Op::Write(client, at)),
        6 => (client, any::<bool>()).prop_map(|(client, commit)| Op::End(client, commit)),
        16 => Just(Op::LogCommits),
        1 => Just(Op::LogRefuses),
        8 => Just(Op::MarkersArrive),
        6 => Just(Op::IdArrives),
        3 => (0..2_000_u64).prop_map(Op::Time),
        1 => (0..u64::try_from(TIMEOUT_MS).unwrap()).prop_map(Op::Time),
        1 => (0..3_usize).prop_map(Op::Restart),
        1 => Just(Op::MarkersArriveUnheard),
    ]
}

/// What a client asked and has no answer to.
#[derive(Clone, Copy, Debug)]
enum Asked {
    Begin,
    Join(i32),
    End(Ending),
}

#[derive(Clone, Debug, Default)]
struct Client {
    identity: Option<Identity>,
    asked: Option<(ReplyToken, Asked)>,
    /// Partitions that it announced in its transaction.
    announced: BTreeSet<i32>,
    /// Records of its transaction.
    records: Vec<Record>,
}

/// What a client knows of a transaction that it is done with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Known {
    Committed,
    Aborted,
    Nothing,
}

struct Story {
    world: World,
    version: ClientVersion,
    clients: Vec<Client>,
    ended: Vec<(Known, Vec<Record>)>,
    last_record: Record,
}

fn is_passing(error: ErrorCode) -> bool {
    [
        ErrorCode::NotCoordinator,
        ErrorCode::CoordinatorNotAvailable,
        ErrorCode::ConcurrentTransactions,
    ]
    .contains(&error)
}

impl Story {
    fn new(version: ClientVersion) -> Self {
        Self {
            world: World::new(version),
            version,
            clients: vec![Client::default(); 4],
            ended: Vec::new(),
            last_record: 0,
        }
    }

    fn run(&mut self, op: Op) {
        match op {
            Op::Begin(client) => {
                let before = std::mem::take(&mut self.clients[client]);
                self.ended.push((Known::Nothing, before.records));
                self.ask(client, Asked::Begin);
            }
            Op::Write(client, at) if self.is_free(client) => self.write(client, at),
            Op::End(client, commit) if self.is_free(client) => {
                let ending = if commit {
                    Ending::Commit
                } else {
                    Ending::Abort
                };
                // A client ends no transaction that it has no record in.
                if !self.clients[client].records.is_empty() {
                    self.ask(client, Asked::End(ending));
                }
            }
            Op::Write(..) | Op::End(..) => {}
            Op::LogCommits => drop(self.world.commit()),
            Op::LogRefuses => self.world.refuse(AppendFailure::Storage),
            Op::MarkersArrive => drop(self.world.mark()),
            Op::IdArrives => drop(self.world.give_id()),
            Op::Time(ms) => self.world.pass(ms),
            Op::Restart(unseen) => self.world.restart(unseen),
            Op::MarkersArriveUnheard => {
                for markers in std::mem::take(&mut self.world.markers) {
                    self.world.write(&markers);
                }
                self.world.restart(0);
            }
        }
        self.hear();
        self.world.check_replay();
    }

    fn is_free(&self, client: usize) -> bool {
        self.clients[client].asked.is_none() && self.clients[client].identity.is_some()
    }

    fn ask(&mut self, client: usize, asked: Asked) {
        let id = IDS[client / 2];
        let identity = self.clients[client].identity;
        let token = match (asked, identity) {
            (Asked::Begin, _) => self.world.init(id, None),
            (Asked::Join(at), Some(who)) => self.world.add((id, who), &[at], self.version),
            (Asked::End(ending), Some(who)) => self.world.end((id, who), ending, self.version),
            (Asked::Join(_) | Asked::End(_), None) => unreachable!("a client begins first"),
        };
        self.clients[client].asked = Some((token, asked));
    }

    /// A record on its way to a partition. A client of the first version announces the partition once in each transaction; the
    /// leader asks the coordinator unless the transaction is open there.
    fn write(&mut self, client: usize, at: i32) {
        let identity = self.clients[client]
            .identity
            .expect("a free client has begun");
        let is_first = self.version == ClientVersion::First;
        if is_first && !self.clients[client].announced.contains(&at) {
            return self.ask(client, Asked::Join(at));
        }
        let log = self.world.partitions.entry(partition(at)).or_default();
        if log.is_open(identity) {
            return self.append(client, at);
        }
        if !is_first {
            return self.ask(client, Asked::Join(at));
        }
        let add = AddPartitions {
            id: IDS[client / 2].into(),
            identity,
            partitions: [partition(at)].into(),
            version: self.version,
        };
        match self.world.shard.verify(&add, &partition(at)) {
            Ok(()) => self.append(client, at),
            // Another instance has begun, or time was up.
            Err(_) => self.give_up(client),
        }
    }

    fn append(&mut self, client: usize, at: i32) {
        let identity = self.clients[client].identity.expect("a writer has begun");
        self.last_record += 1;
        let log = self.world.partitions.entry(partition(at)).or_default();
        if log.append(identity, self.last_record) {
            self.clients[client].records.push(self.last_record);
        } else {
            self.give_up(client);
        }
    }

    /// A client that was fenced knows nothing of its transaction.
    fn give_up(&mut self, client: usize) {
        let before = std::mem::take(&mut self.clients[client]);
        self.ended.push((Known::Nothing, before.records));
    }

    fn hear(&mut self) {
        for client in 0..self.clients.len() {
            let Some((token, asked)) = self.clients[client].asked else {
                continue;
            };
            let Some(answer) = self.world.answers.remove(&token) else {
                continue;
            };
            self.clients[client].asked = None;
            match (answer, asked) {
                (Err(error), _) if is_passing(error) => self.ask(client, asked),
                (Err(_), _) => self.give_up(client),
                (Ok(identity), Asked::Begin) => self.clients[client].identity = Some(identity),
                (Ok(_), Asked::Join(at)) => self.joined(client, at),
                (Ok(identity), Asked::End(ending)) => {
                    self.clients[client].identity = Some(identity);
                    self.clients[client].announced.clear();
                    let records = std::mem::take(&mut self.clients[client].records);
                    self.ended.push(match ending {
                        Ending::Commit => (Known::Committed, records),
                        Ending::Abort => (Known::Aborted, records),
                    });
                }
            }
        }
    }

    /// The partition has joined. With the first version the client sends the record now, and a marker may have been faster.
    fn joined(&mut self, client: usize, at: i32) {
        self.clients[client].announced.insert(at);
        match self.version {
            ClientVersion::First => self.write(client, at),
            ClientVersion::Second => self.append(client, at),
        }
    }

    /// Everybody goes home: what is open is aborted by time.
    fn end(mut self) {
        for _ in 0..10 {
            self.world.settle();
            self.hear();
            self.world.pass(100);
        }
        for _ in 0..2 {
            self.world.pass(u64::try_from(TIMEOUT_MS).unwrap());
            self.world.settle();
        }
        for client in std::mem::take(&mut self.clients) {
            assert!(client.asked.is_none(), "{client:?} waits for ever");
            self.ended.push((Known::Nothing, client.records));
        }
        let mut fate = BTreeMap::new();
        for log in self.world.partitions.values() {
            assert_eq!(log.open(), 0, "no record waits for its marker for ever");
            fate.extend(
                log.committed
                    .iter()
                    .map(|record| (*record, Known::Committed)),
            );
            fate.extend(log.aborted.iter().map(|record| (*record, Known::Aborted)));
        }
        for (known, records) in &self.ended {
            let Some(first) = records.first().map(|record| fate[record]) else {
                continue;
            };
            assert!(
                records.iter().all(|record| fate[record] == first),
                "by half: {records:?}"
            );
            assert!(
                *known == Known::Nothing || *known == first,
                "{records:?} {known:?} {first:?}"
            );
        }
        self.world.check_replay();
    }
}

proptest! {
    #![proptest_config(Config { cases: 200, failure_persistence: None, ..Config::default() })]

    #[test]
    fn a_transaction_is_everywhere_or_nowhere(
        ops in prop::collection::vec(op(), 1..200),
        second in any::<bool>(),
    ) {
        let version = if second { ClientVersion::Second } else { ClientVersion::First };
        let mut story = Story::new(version);
        for op in ops {
            story.run(op);
        }
        story.end();
    }
}
