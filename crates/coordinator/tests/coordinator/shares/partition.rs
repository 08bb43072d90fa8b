//! Records of a partition on their way through a share group: each comes until somebody accepts it, and then never again.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use thalweg_coordinator::MemberId;
use thalweg_coordinator::share::{
    Acknowledgement, Acquire, Acquired, Seen, SharePartition, ShareRules, StoredShare, Verdict,
};
use thalweg_model::{ErrorCode, Tick};

const RULES: ShareRules = ShareRules {
    lock_ms: 100,
    deliveries_max: 3,
    in_flight_max: 20,
};

fn member(number: u8) -> MemberId {
    MemberId::from(format!("m{number}"))
}

fn word(first: i64, last: i64, verdict: Verdict) -> Acknowledgement {
    Acknowledgement {
        first,
        last,
        verdicts: vec![verdict],
    }
}

/// A log whose batches have two records, and no batch wherever the number of one is divisible by five.
fn look(from: i64, end: i64) -> Seen {
    let batches = (0..end / 2).filter(|at| at % 5 != 4 && at * 2 + 1 >= from);
    let batches: Vec<_> = batches.take(3).map(|at| (at * 2, at * 2 + 1)).collect();
    let next = match batches.last() {
        Some((_, last)) if batches.len() == 3 => last + 1,
        Some(_) | None => end,
    };
    Seen {
        from,
        next,
        batches,
    }
}

fn is_record(offset: i64) -> bool {
    offset / 2 % 5 != 4
}

fn fetch(
    partition: &mut SharePartition,
    (now, end): (Tick, i64),
    (member, records_max, is_strict): (&MemberId, u64, bool),
) -> Vec<Acquired> {
    partition.expire(now, &RULES);
    let Some(from) = partition.next_read(&RULES) else {
        return Vec::new();
    };
    let want = Acquire {
        member,
        records_max,
        is_strict,
        batch_size: 4,
    };
    partition.acquire(now, &RULES, &want, &look(from, end))
}

#[test]
fn a_record_comes_again_until_it_is_accepted_or_came_often_enough() {
    let (me, other) = (member(0), member(1));
    let mut partition = SharePartition::new(0);
    let now = Tick(0);
    let got = fetch(&mut partition, (now, 4), (&me, 4, false));
    let all = Acquired {
        first: 0,
        last: 3,
        count: 1,
    };
    assert_eq!(got, [all]);
    assert_eq!(fetch(&mut partition, (now, 4), (&other, 4, false)), []);
    let refused = partition.acknowledge(now, &RULES, &other, &[word(0, 0, Verdict::Accept)]);
    assert_eq!(refused, Err(ErrorCode::InvalidRecordState));
    let verdicts = vec![
        Verdict::Accept,
        Verdict::Release,
        Verdict::Reject,
        Verdict::Renew,
    ];
    let each = Acknowledgement {
        first: 0,
        last: 3,
        verdicts,
    };
    let later = now.after_ms(60);
    assert_eq!(partition.acknowledge(later, &RULES, &me, &[each]), Ok(()));
    assert_eq!(partition.start(), 1);
    let again = Acquired {
        first: 1,
        last: 1,
        count: 2,
    };
    let got = fetch(&mut partition, (later, 4), (&other, 1, true));
    assert_eq!(got, [again]);
    // The renewed record outlives its first lock, not its second one.
    assert_eq!(partition.next_unlock(), Some(later.after_ms(100)));
    assert!(!partition.expire(later.after_ms(99), &RULES));
    assert!(partition.expire(later.after_ms(100), &RULES));
    let last = later.after_ms(101);
    let got = fetch(&mut partition, (last, 4), (&me, 9, false));
    let counts: Vec<_> = got.iter().map(|of| (of.first, of.last, of.count)).collect();
    assert_eq!(counts, [(1, 1, 3)], "the last delivery comes alone");
    // It came three times.
    assert!(partition.release(&me, &RULES));
    assert_eq!(partition.start(), 3);
}

#[test]
fn who_is_late_or_has_nothing_is_refused() {
    let me = member(0);
    let mut partition = SharePartition::new(10);
    let got = fetch(&mut partition, (Tick(0), 14), (&me, 2, true));
    assert_eq!((got[0].first, got[0].last), (10, 11));
    let late = Tick(0).after_ms(100);
    for (first, last, error) in [
        (10, 10, ErrorCode::InvalidRecordState),
        (10, 11, ErrorCode::InvalidRecordState),
        // Beyond the records in flight.
        (10, 13, ErrorCode::InvalidRequest),
        (12, 12, ErrorCode::InvalidRequest),
        (500, 900, ErrorCode::InvalidRequest),
        (11, i64::MAX, ErrorCode::InvalidRequest),
    ] {
        let word = [word(first, last, Verdict::Accept)];
        let refused = partition.acknowledge(late, &RULES, &me, &word);
        assert_eq!(refused, Err(error), "{first}..{last}");
    }
    // Of what is over already, nothing has to be said.
    partition.log_starts_at(12);
    let word = [word(10, 11, Verdict::Accept)];
    assert_eq!(partition.acknowledge(late, &RULES, &me, &word), Ok(()));
    assert_eq!(partition.start(), 12);
}

#[test]
fn too_many_on_their_way_hold_up_what_is_behind_them() {
    let mut partition = SharePartition::new(0);
    let mut got = 0;
    while let Some(from) = partition.next_read(&RULES) {
        let want = Acquire {
            member: &member(0),
            records_max: 4,
            is_strict: false,
            batch_size: 4,
        };
        let acquired = partition.acquire(Tick(0), &RULES, &want, &look(from, 1_000));
        got += acquired
            .iter()
            .map(|of| of.last - of.first + 1)
            .sum::<i64>();
    }
    assert_eq!(got, 20);
}

#[derive(Clone, Debug)]
enum Step {
    Produce(i64),
    Fetch(u8, u64, bool),
    /// The member's oldest records, and how many.
    Say(u8, i64, Verdict),
    Leave(u8),
    Wait(u64),
    /// The leader ends without a word, and the next one has what was stored.
    Kill,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let verdict = prop_oneof![
        4 => Just(Verdict::Accept),
        2 => Just(Verdict::Release),
        1 => Just(Verdict::Reject),
        1 => Just(Verdict::Renew),
    ];
    let step = prop_oneof![
        2 => (1_i64..8).prop_map(Step::Produce),
        5 => (0_u8..3, 1_u64..9, any::<bool>()).prop_map(|(by, max, is)| Step::Fetch(by, max, is)),
        6 => (0_u8..3, 1_i64..6, verdict).prop_map(|(by, count, of)| Step::Say(by, count, of)),
        1 => (0_u8..3).prop_map(Step::Leave),
        2 => (1_u64..80).prop_map(Step::Wait),
        1 => Just(Step::Kill),
    ];
    prop::collection::vec(step, 1..80)
}

/// A group beside what everybody was told.
struct Group {
    partition: SharePartition,
    stored: StoredShare,
    now: Tick,
    end: i64,
    /// Who has what, until when.
    held: BTreeMap<i64, (u8, Tick)>,
    accepted: BTreeSet<i64>,
    rejected: BTreeSet<i64>,
    counts: BTreeMap<i64, i16>,
}

impl Group {
    fn store(&mut self) {
        if let Some(changes) = self.partition.take_changes() {
            self.stored = self.stored.with(&changes);
        }
    }

    fn fetch(&mut self, by: u8, max: u64, is_strict: bool) -> usize {
        let now = self.now;
        let got = fetch(
            &mut self.partition,
            (now, self.end),
            (&member(by), max, is_strict),
        );
        let offsets = got.iter().flat_map(|of| of.first..=of.last);
        let offsets: Vec<i64> = offsets.collect();
        assert!(!is_strict || offsets.len() as u64 <= max);
        for offset in &offsets {
            assert!(is_record(*offset), "{offset} is a gap");
            let is_over = self.accepted.contains(offset) || self.rejected.contains(offset);
            assert!(!is_over, "{offset} came again");
            let before = self.held.insert(*offset, (by, now.after_ms(RULES.lock_ms)));
            assert!(
                before.is_none_or(|(_, until)| until <= now),
                "{offset} has two members"
            );
            *self.counts.entry(*offset).or_default() += 1;
        }
        offsets.len()
    }

    fn say(&mut self, by: u8, count: i64, verdict: Verdict) {
        let has = self
            .held
            .iter()
            .find(|(_, (of, until))| *of == by && *until > self.now);
        let Some((&first, _)) = has else {
            return;
        };
        let is_mine = |at: &i64| matches!(self.held.get(at), Some((of, until)) if *of == by && *until > self.now);
        let offsets: Vec<i64> = (first..first + count).take_while(is_mine).collect();
        let last = first + i64::try_from(offsets.len()).unwrap() - 1;
        let word = word(first, last, verdict);
        let taken = self
            .partition
            .acknowledge(self.now, &RULES, &member(by), &[word]);
        assert_eq!(taken, Ok(()));
        // Stored before it is answered.
        self.store();
        for offset in offsets {
            match verdict {
                Verdict::Accept => drop(self.accepted.insert(offset)),
                Verdict::Reject | Verdict::Gap => drop(self.rejected.insert(offset)),
                Verdict::Renew => {
                    let until = self.now.after_ms(RULES.lock_ms);
                    self.held.insert(offset, (by, until));
                    continue;
                }
                Verdict::Release => {}
            }
            self.held.remove(&offset);
        }
    }

    fn step(&mut self, step: &Step) {
        match *step {
            Step::Produce(count) => self.end += count * 2,
            Step::Fetch(by, max, is_strict) => drop(self.fetch(by, max, is_strict)),
            Step::Say(by, count, verdict) => self.say(by, count, verdict),
            Step::Leave(by) => {
                self.partition.release(&member(by), &RULES);
                self.held.retain(|_, (of, _)| *of != by);
            }
            Step::Wait(millis) => self.now = self.now.after_ms(millis),
            Step::Kill => {
                self.partition = SharePartition::load(self.stored.start, &self.stored.delivered);
                self.held.clear();
            }
        }
    }
}

proptest! {
    #![proptest_config(Config {
        cases: 300,
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(932),
        ..Config::default()
    })]

    #[test]
    fn none_is_lost_and_none_comes_again(steps in steps()) {
        let mut group = Group {
            partition: SharePartition::new(0),
            stored: StoredShare::default(),
            now: Tick(0),
            end: 0,
            held: BTreeMap::new(),
            accepted: BTreeSet::new(),
            rejected: BTreeSet::new(),
            counts: BTreeMap::new(),
        };
        group.store();
        for step in &steps {
            group.step(step);
        }
        // Whoever had something is gone for long; one member takes all that is left.
        group.now = group.now.after_ms(1_000);
        group.held.clear();
        while group.fetch(7, 5, false) > 0 {
            while !group.held.is_empty() {
                group.say(7, i64::MAX / 2, Verdict::Accept);
            }
        }
        for offset in (0..group.end).filter(|offset| is_record(*offset)) {
            let is_over = group.accepted.contains(&offset) || group.rejected.contains(&offset);
            let count = group.counts.get(&offset).copied().unwrap_or(0);
            prop_assert!(is_over || count >= RULES.deliveries_max, "{} is lost", offset);
        }
        prop_assert_eq!(group.partition.start(), group.end);
        prop_assert!(group.partition.next_unlock().is_none());
    }
}
