//! What a partition's leader knows of a share group: which records are with whom, and how far they have come.
//!
//! ```text
//!        start                     end
//! ────────┬─────────────────────────┬──────────────►
//!  over   │ available, acquired,    │ not looked at
//!         │ accepted, archived      │
//! ```
//!
//! Time passes only with a call: a lock that has run out is released when somebody comes next.

use thalweg_model::{ErrorCode, Tick};

use super::runs::Runs;
use super::state::{Delivered, DeliveryState, ShareChanges};
use crate::MemberId;

/// How far a record has come.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Delivery {
    /// Whoever asks may have it.
    Available { count: i16 },
    /// A member has it, for some time.
    Acquired {
        count: i16,
        member: MemberId,
        until: Tick,
    },
    /// Nobody gets it any more.
    Over { count: i16, is_accepted: bool },
}

/// The group's settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareRules {
    /// How long a member may have a record.
    pub lock_ms: u64,
    /// How often a record is delivered at most.
    pub deliveries_max: i16,
    /// So many records may be on their way before others are read.
    pub in_flight_max: u64,
}

impl ShareRules {
    /// How many records of a batch go out together, and without others, once they have used half of their deliveries. The number
    /// halves each time and is 1 the last time, so that a record that crashes consumers does not exhaust its neighbours' deliveries.
    fn redelivery_limit(&self, count: i16, batch_len: u64) -> Option<u64> {
        let from = (self.deliveries_max - self.deliveries_max / 2).max(2);
        let halvings = u32::try_from(count - from).ok()? + 1;
        if count + 1 >= self.deliveries_max {
            return Some(1);
        }
        Some(batch_len.checked_shr(halvings).unwrap_or(0).max(1))
    }
}

/// Who asks for records, and for how many.
#[derive(Clone, Debug)]
pub struct Acquire<'a> {
    /// The member.
    pub member: &'a MemberId,
    /// So many records.
    pub records_max: u64,
    /// Whether not one more may come. Otherwise the last batch comes whole.
    pub is_strict: bool,
    /// Records of several batches go together up to so many.
    pub batch_size: u64,
}

/// What a look into the log found.
#[derive(Clone, Debug)]
pub struct Seen {
    /// The first offset looked at.
    pub from: i64,
    /// The first one not looked at.
    pub next: i64,
    /// First and last offsets of batches with records for the group, in order.
    pub batches: Vec<(i64, i64)>,
}

/// Records that a member got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acquired {
    /// The first offset.
    pub first: i64,
    /// The last one.
    pub last: i64,
    /// How often they were delivered, with this time.
    pub count: i16,
}

/// What a member says of records that it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// There is no record at this offset.
    Gap,
    /// It is done.
    Accept,
    /// Somebody is to try it again.
    Release,
    /// Nobody can do it.
    Reject,
    /// It takes longer.
    Renew,
}

/// Verdicts about neighbouring offsets.
#[derive(Clone, Debug)]
pub struct Acknowledgement {
    /// The first offset.
    pub first: i64,
    /// The last one.
    pub last: i64,
    /// One verdict for all, or one for each.
    pub verdicts: Vec<Verdict>,
}

/// One partition as a share group reads it.
#[derive(Clone, Debug)]
pub struct SharePartition {
    start: i64,
    end: i64,
    /// Covers every offset from `start` to `end`.
    runs: Runs<Delivery>,
    /// What the stored state lacks.
    changed: Runs<()>,
    stored_start: Option<i64>,
}

impl SharePartition {
    /// A partition that the group never read: it begins here.
    #[must_use]
    pub fn new(start: i64) -> Self {
        Self {
            start,
            end: start,
            runs: Runs::default(),
            changed: Runs::default(),
            stored_start: None,
        }
    }

    /// A partition as the group left it. Records that were with members then are available.
    #[must_use]
    pub fn load(start: i64, delivered: &[Delivered]) -> Self {
        let mut loaded = Self {
            stored_start: Some(start),
            ..Self::new(start)
        };
        let last = delivered.iter().map(|of| of.last).max();
        loaded.look_at(last.unwrap_or(start - 1));
        for of in delivered {
            let count = of.count;
            let delivery = match of.state {
                DeliveryState::Available => Delivery::Available { count },
                DeliveryState::Acknowledged => Delivery::Over {
                    count,
                    is_accepted: true,
                },
                DeliveryState::Archived => Delivery::Over {
                    count,
                    is_accepted: false,
                },
            };
            loaded.runs.set(of.first.max(start), of.last, delivery);
        }
        loaded.advance();
        loaded
    }

    /// All records below are over.
    #[must_use]
    pub fn start(&self) -> i64 {
        self.start
    }

    /// When the next lock runs out.
    #[must_use]
    pub fn next_unlock(&self) -> Option<Tick> {
        let runs = self.runs.iter();
        let locks = runs.filter_map(|(_, _, delivery)| match delivery {
            Delivery::Acquired { until, .. } => Some(*until),
            Delivery::Available { .. } | Delivery::Over { .. } => None,
        });
        locks.min()
    }

    /// Where to read for the next member; nowhere if too many records are on their way. Those that are over behind one that is not
    /// count, too: what is known of them takes memory.
    #[must_use]
    pub fn next_read(&self, rules: &ShareRules) -> Option<i64> {
        let mut runs = self.runs.iter();
        let available =
            runs.find(|(_, _, delivery)| matches!(delivery, Delivery::Available { .. }));
        match available {
            Some((first, _, _)) => Some(first),
            None => {
                let in_flight = (self.end - self.start).cast_unsigned();
                (in_flight < rules.in_flight_max).then_some(self.end)
            }
        }
    }

    /// Releases what members had for too long; whether there was any.
    pub fn expire(&mut self, now: Tick, rules: &ShareRules) -> bool {
        self.release_if(rules, |_, until| until <= now)
    }

    /// Releases all that a member has; whether it had any.
    pub fn release(&mut self, member: &MemberId, rules: &ShareRules) -> bool {
        self.release_if(rules, |of, _| of == member)
    }

    fn release_if(&mut self, rules: &ShareRules, is_due: impl Fn(&MemberId, Tick) -> bool) -> bool {
        let runs = self.runs.iter();
        let due = runs.filter_map(|(first, last, delivery)| match delivery {
            Delivery::Acquired {
                count,
                member,
                until,
            } if is_due(member, *until) => Some((first, last, *count)),
            Delivery::Acquired { .. } | Delivery::Available { .. } | Delivery::Over { .. } => None,
        });
        let due: Vec<_> = due.collect();
        for &(first, last, count) in &due {
            self.change(first, last, released(count, rules));
        }
        self.advance();
        !due.is_empty()
    }

    /// Records below were deleted.
    pub fn log_starts_at(&mut self, offset: i64) {
        if offset > self.start {
            self.look_at(offset - 1);
            self.start = offset;
            self.advance();
        }
    }

    /// Gives records to a member, of those that were found in the log.
    pub fn acquire(
        &mut self,
        now: Tick,
        rules: &ShareRules,
        want: &Acquire<'_>,
        seen: &Seen,
    ) -> Vec<Acquired> {
        let until = now.after_ms(rules.lock_ms);
        let mut acquired: Vec<Acquired> = Vec::new();
        let mut left = want.records_max;
        let mut at = seen.from.max(self.start);
        for &(first, last) in &seen.batches {
            if left == 0 {
                break;
            }
            self.pass_over(at, first - 1);
            self.look_at(last);
            let batch_len = len(first, last);
            for (first, mut last, count) in self.available(first.max(at), last) {
                if left == 0 {
                    break;
                }
                if let Some(limit) = rules.redelivery_limit(count, batch_len) {
                    left = if acquired.is_empty() {
                        left.min(limit)
                    } else {
                        0
                    };
                    if left == 0 {
                        break;
                    }
                    last = last.min(first.saturating_add_unsigned(left - 1));
                    left = len(first, last);
                }
                let last = if want.is_strict {
                    let room = i64::try_from(left).unwrap_or(i64::MAX);
                    last.min(first.saturating_add(room - 1))
                } else {
                    last
                };
                left = left.saturating_sub(len(first, last));
                let count = count.saturating_add(1);
                let member = want.member.clone();
                let delivery = Delivery::Acquired {
                    count,
                    member,
                    until,
                };
                self.runs.set(first, last, delivery);
                match acquired.last_mut().filter(|before| {
                    before.last + 1 == first
                        && before.count == count
                        && len(before.first, last) <= want.batch_size
                }) {
                    Some(before) => before.last = last,
                    None => acquired.push(Acquired { first, last, count }),
                }
            }
            at = at.max(last + 1);
        }
        if left > 0 {
            self.pass_over(at, seen.next - 1);
        }
        self.advance();
        acquired
    }

    /// Takes a member's word for records that it has: for all, or for none.
    ///
    /// # Errors
    /// It does not have them, or has them no longer.
    pub fn acknowledge(
        &mut self,
        now: Tick,
        rules: &ShareRules,
        member: &MemberId,
        acknowledgements: &[Acknowledgement],
    ) -> Result<(), ErrorCode> {
        self.expire(now, rules);
        for of in acknowledgements {
            let first = of.first.max(self.start);
            if of.last >= self.end && self.start < self.end {
                return Err(ErrorCode::InvalidRequest);
            }
            let has = self.runs.within(first, of.last);
            let has = has.filter(|(_, _, delivery)| match delivery {
                Delivery::Acquired { member: by, .. } => by == member,
                Delivery::Available { .. } | Delivery::Over { .. } => false,
            });
            let has: u64 = has.map(|(first, last, _)| len(first, last)).sum();
            if first <= of.last && has != len(first, of.last) {
                return Err(ErrorCode::InvalidRecordState);
            }
        }
        let until = now.after_ms(rules.lock_ms);
        for of in acknowledgements {
            for (first, last, verdict) in of.parts() {
                self.judge((first, last), verdict, (rules, until));
            }
        }
        self.advance();
        Ok(())
    }

    fn judge(
        &mut self,
        (first, last): (i64, i64),
        verdict: Verdict,
        (rules, until): (&ShareRules, Tick),
    ) {
        let first = first.max(self.start);
        let runs = self.runs.within(first, last);
        let runs = runs.map(|(first, last, delivery)| (first, last, delivery.clone()));
        for (first, last, delivery) in runs.collect::<Vec<_>>() {
            // Somebody who says two things of one record is taken at the first.
            let Delivery::Acquired { count, member, .. } = delivery else {
                continue;
            };
            let over = |is_accepted| Delivery::Over { count, is_accepted };
            match verdict {
                Verdict::Accept => self.change(first, last, over(true)),
                Verdict::Reject | Verdict::Gap => self.change(first, last, over(false)),
                Verdict::Release => self.change(first, last, released(count, rules)),
                Verdict::Renew => {
                    let renewed = Delivery::Acquired {
                        count,
                        member,
                        until,
                    };
                    self.runs.set(first, last, renewed);
                }
            }
        }
    }

    /// What has to be stored, since this was asked last.
    pub fn take_changes(&mut self) -> Option<ShareChanges> {
        if self.changed.is_empty() && self.stored_start == Some(self.start) {
            return None;
        }
        let changed = std::mem::take(&mut self.changed);
        let mut delivered = Vec::new();
        for (first, last, ()) in changed.iter() {
            for (first, last, delivery) in self.runs.within(first.max(self.start), last) {
                let (state, count) = match delivery {
                    Delivery::Available { count } => (DeliveryState::Available, *count),
                    Delivery::Over {
                        count,
                        is_accepted: true,
                    } => (DeliveryState::Acknowledged, *count),
                    Delivery::Over { count, .. } => (DeliveryState::Archived, *count),
                    // Where it comes back to its group without a word, it is as it was.
                    Delivery::Acquired { .. } => continue,
                };
                delivered.push(Delivered {
                    first,
                    last,
                    state,
                    count,
                });
            }
        }
        self.stored_start = Some(self.start);
        let over = self.runs.iter();
        let over = over.filter(|(_, _, delivery)| matches!(delivery, Delivery::Over { .. }));
        let over = over.map(|(first, last, _)| len(first, last));
        Some(ShareChanges {
            start: self.start,
            over: over.sum(),
            delivered,
        })
    }

    fn available(&self, first: i64, last: i64) -> Vec<(i64, i64, i16)> {
        let runs = self.runs.within(first, last);
        let available = runs.filter_map(|(first, last, delivery)| match delivery {
            Delivery::Available { count } => Some((first, last, *count)),
            Delivery::Acquired { .. } | Delivery::Over { .. } => None,
        });
        available.collect()
    }

    /// Everything to this offset was looked at.
    fn look_at(&mut self, last: i64) {
        if last >= self.end {
            let new = Delivery::Available { count: 0 };
            self.runs.set(self.end, last, new);
            self.end = last + 1;
        }
    }

    /// There is nothing for the group at these offsets.
    fn pass_over(&mut self, first: i64, last: i64) {
        if first > last {
            return;
        }
        self.look_at(last);
        for (first, last, count) in self.available(first, last) {
            let over = Delivery::Over {
                count,
                is_accepted: false,
            };
            self.change(first, last, over);
        }
    }

    fn change(&mut self, first: i64, last: i64, delivery: Delivery) {
        self.runs.set(first, last, delivery);
        self.changed.set(first, last, ());
    }

    /// Moves the start behind all that is over.
    fn advance(&mut self) {
        self.runs.forget_below(self.start);
        while let Some((_, last, Delivery::Over { .. })) = self.runs.first() {
            self.start = last + 1;
            self.runs.forget_below(self.start);
        }
        self.changed.forget_below(self.start);
    }
}

impl Acknowledgement {
    /// Neighbours with the same verdict.
    fn parts(&self) -> Vec<(i64, i64, Verdict)> {
        if let [verdict] = self.verdicts[..] {
            return vec![(self.first, self.last, verdict)];
        }
        let mut parts: Vec<(i64, i64, Verdict)> = Vec::new();
        for (offset, &verdict) in (self.first..=self.last).zip(&self.verdicts) {
            match parts.last_mut().filter(|(_, _, of)| *of == verdict) {
                Some((_, last, _)) => *last = offset,
                None => parts.push((offset, offset, verdict)),
            }
        }
        parts
    }
}

/// What becomes of a record that comes back: it was delivered often enough, or the next one tries.
fn released(count: i16, rules: &ShareRules) -> Delivery {
    if count >= rules.deliveries_max {
        Delivery::Over {
            count,
            is_accepted: false,
        }
    } else {
        Delivery::Available { count }
    }
}

fn len(first: i64, last: i64) -> u64 {
    (last - first).cast_unsigned() + 1
}
