//! A partition leader's delivery state for one share group: acquisition locks and delivery counts.
//!
//! - Records below `start` are complete.
//! - Records from `start` to `end` are available, acquired, archiving, accepted or archived.
//! - Records from `end` on have not been fetched yet.
//!
//! Locks expire lazily: an expired lock is released by a later call, not by a timer.

use thalweg_model::{ErrorCode, Tick};

use super::runs::Runs;
use super::state::{DeliveryRange, DeliveryState, ShareChanges};
use crate::MemberId;

/// A record's delivery state and delivery count.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Delivery {
    /// Any member may acquire the record.
    Available { count: i16 },
    /// A member holds an acquisition lock on the record.
    Acquired {
        count: i16,
        member: MemberId,
        lock_expires_at: Tick,
    },
    /// The record is archived once its dead letter is stored.
    Archiving { count: i16, cause: DeadLetterCause },
    /// The record is accepted or archived, and is never delivered again.
    Complete { count: i16, is_accepted: bool },
}

/// Why a group gave up on a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeadLetterCause {
    /// A member rejected it.
    Rejected,
    /// It reached the delivery count limit.
    DeliveryLimit,
}

/// A record that must be written to the group's dead-letter topic (KIP-1191).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    /// The record's offset.
    pub offset: i64,
    /// Its delivery count.
    pub count: i16,
    /// Why it is not delivered again.
    pub cause: DeadLetterCause,
}

/// The group's settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SharePartitionConfig {
    /// The duration of an acquisition lock.
    pub lock_ms: u64,
    /// The delivery count limit.
    pub deliveries_max: i16,
    /// The maximum number of in-flight records. At the limit, no new records are read.
    pub in_flight_max: u64,
}

impl SharePartitionConfig {
    /// How many records of a batch go out together, and without others, once they have used half of
    /// their deliveries. The number halves each time and is 1 the last time, so that a record that
    /// crashes consumers does not exhaust its neighbours' deliveries.
    fn redelivery_limit(&self, count: i16, batch_len: u64) -> Option<u64> {
        let from = (self.deliveries_max - self.deliveries_max / 2).max(2);
        let halvings = u32::try_from(count - from).ok()? + 1;
        if count + 1 >= self.deliveries_max {
            return Some(1);
        }
        Some(batch_len.checked_shr(halvings).unwrap_or(0).max(1))
    }
}

/// A member's request to acquire records.
#[derive(Clone, Debug)]
pub struct AcquireRequest<'a> {
    /// The member.
    pub member: &'a MemberId,
    /// The maximum number of records.
    pub records_max: u64,
    /// Whether `records_max` is a hard limit. Otherwise the last batch is acquired whole.
    pub is_strict: bool,
    /// Adjacent acquired ranges are merged up to this many records.
    pub batch_size: u64,
}

/// The result of scanning a range of the log.
#[derive(Clone, Debug)]
pub struct ScannedRange {
    /// The first offset scanned.
    pub from: i64,
    /// The offset after the last one scanned.
    pub next: i64,
    /// First and last offsets of batches with records for the group, in order.
    pub batches: Vec<(i64, i64)>,
}

/// A range of records that a member has acquired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acquired {
    /// The first offset.
    pub first: i64,
    /// The last one.
    pub last: i64,
    /// The delivery count, including this delivery.
    pub count: i16,
}

/// How a member acknowledges an acquired record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// There is no record at this offset.
    Gap,
    /// The record was processed.
    Accept,
    /// The record should be redelivered.
    Release,
    /// The record cannot be processed.
    Reject,
    /// The member needs more time, so the lock is extended.
    Renew,
}

/// The acknowledgement of a range of offsets.
#[derive(Clone, Debug)]
pub struct Acknowledgement {
    /// The first offset.
    pub first: i64,
    /// The last one.
    pub last: i64,
    /// One acknowledge type for the whole range, or one per offset.
    pub verdicts: Vec<AcknowledgeType>,
}

/// The delivery state of one partition for one share group.
#[derive(Clone, Debug)]
pub struct SharePartition {
    start: i64,
    end: i64,
    /// Covers every offset from `start` to `end`.
    runs: Runs<Delivery>,
    /// The offsets whose state has changed since it was last stored.
    dirty: Runs<()>,
    stored_start: Option<i64>,
    keeps_dead_letters: bool,
}

impl SharePartition {
    /// Creates the state of a partition that the group has never consumed.
    #[must_use]
    pub fn new(start: i64) -> Self {
        Self {
            start,
            end: start,
            runs: Runs::default(),
            dirty: Runs::default(),
            stored_start: None,
            keeps_dead_letters: false,
        }
    }

    /// Restores the stored state. Records that were acquired become available again.
    #[must_use]
    pub fn load(start: i64, delivered: &[DeliveryRange]) -> Self {
        let mut loaded = Self {
            stored_start: Some(start),
            ..Self::new(start)
        };

        let last = delivered.iter().map(|entry| entry.last).max();
        loaded.extend_to(last.unwrap_or(start - 1));
        for entry in delivered {
            let count = entry.count;
            let delivery = match entry.state {
                DeliveryState::Available => Delivery::Available { count },
                DeliveryState::Acknowledged => Delivery::Complete {
                    count,
                    is_accepted: true,
                },
                DeliveryState::Archived => Delivery::Complete {
                    count,
                    is_accepted: false,
                },
            };
            loaded
                .runs
                .set(entry.first.max(start), entry.last, delivery);
        }

        loaded.advance_start();
        loaded
    }

    /// The start offset: all records below it are complete.
    #[must_use]
    pub fn start(&self) -> i64 {
        self.start
    }

    /// When the next acquisition lock expires.
    #[must_use]
    pub fn next_lock_expiry(&self) -> Option<Tick> {
        let runs = self.runs.iter();
        let locks = runs.filter_map(|(_, _, delivery)| match delivery {
            Delivery::Acquired {
                lock_expires_at, ..
            } => Some(*lock_expires_at),
            Delivery::Available { .. } | Delivery::Archiving { .. } | Delivery::Complete { .. } => {
                None
            }
        });
        locks.min()
    }

    /// The next offset to fetch, or `None` at the in-flight limit. Complete records above the start
    /// offset count too, because tracking them takes memory.
    #[must_use]
    pub fn next_read(&self, config: &SharePartitionConfig) -> Option<i64> {
        let mut runs = self.runs.iter();
        let available =
            runs.find(|(_, _, delivery)| matches!(delivery, Delivery::Available { .. }));
        match available {
            Some((first, _, _)) => Some(first),
            None => {
                let in_flight = (self.end - self.start).cast_unsigned();
                (in_flight < config.in_flight_max).then_some(self.end)
            }
        }
    }

    /// Releases expired locks. Returns whether there were any.
    pub fn expire(&mut self, now: Tick, config: &SharePartitionConfig) -> bool {
        self.release_if(config, |_, lock_expires_at| lock_expires_at <= now)
    }

    /// Releases all of a member's locks. Returns whether there were any.
    pub fn release(&mut self, member: &MemberId, config: &SharePartitionConfig) -> bool {
        self.release_if(config, |owner, _| owner == member)
    }

    fn release_if(
        &mut self,
        config: &SharePartitionConfig,
        is_due: impl Fn(&MemberId, Tick) -> bool,
    ) -> bool {
        let runs = self.runs.iter();
        let due = runs.filter_map(|(first, last, delivery)| match delivery {
            Delivery::Acquired {
                count,
                member,
                lock_expires_at,
            } if is_due(member, *lock_expires_at) => Some((first, last, *count)),
            Delivery::Acquired { .. }
            | Delivery::Available { .. }
            | Delivery::Archiving { .. }
            | Delivery::Complete { .. } => None,
        });
        let due: Vec<_> = due.collect();
        for &(first, last, count) in &due {
            self.set_state(first, last, self.released(count, config));
        }
        self.advance_start();
        !due.is_empty()
    }

    /// Advances the start offset past records that the log has deleted.
    pub fn update_log_start_offset(&mut self, offset: i64) {
        if offset > self.start {
            self.extend_to(offset - 1);
            self.start = offset;
            self.advance_start();
        }
    }

    /// Acquires available records of the scanned range for a member.
    pub fn acquire(
        &mut self,
        now: Tick,
        config: &SharePartitionConfig,
        request: &AcquireRequest<'_>,
        scanned: &ScannedRange,
    ) -> Vec<Acquired> {
        let lock_expires_at = now.after_ms(config.lock_ms);
        let mut acquired: Vec<Acquired> = Vec::new();
        let mut remaining = request.records_max;
        let mut cursor = scanned.from.max(self.start);
        for &(first, last) in &scanned.batches {
            if remaining == 0 {
                break;
            }

            self.archive_gap(cursor, first - 1);
            self.extend_to(last);
            let batch_len = len(first, last);
            for (first, mut last, count) in self.available(first.max(cursor), last) {
                if remaining == 0 {
                    break;
                }
                if let Some(limit) = config.redelivery_limit(count, batch_len) {
                    remaining = if acquired.is_empty() {
                        remaining.min(limit)
                    } else {
                        0
                    };
                    if remaining == 0 {
                        break;
                    }
                    last = last.min(first.saturating_add_unsigned(remaining - 1));
                    remaining = len(first, last);
                }
                let last = if request.is_strict {
                    let room = i64::try_from(remaining).unwrap_or(i64::MAX);
                    last.min(first.saturating_add(room - 1))
                } else {
                    last
                };
                remaining = remaining.saturating_sub(len(first, last));
                let count = count.saturating_add(1);
                let member = request.member.clone();
                let delivery = Delivery::Acquired {
                    count,
                    member,
                    lock_expires_at,
                };
                self.runs.set(first, last, delivery);
                match acquired.last_mut().filter(|previous| {
                    previous.last + 1 == first
                        && previous.count == count
                        && len(previous.first, last) <= request.batch_size
                }) {
                    Some(previous) => previous.last = last,
                    None => acquired.push(Acquired { first, last, count }),
                }
            }

            cursor = cursor.max(last + 1);
        }

        if remaining > 0 {
            self.archive_gap(cursor, scanned.next - 1);
        }
        self.advance_start();
        acquired
    }

    /// Applies all of a member's acknowledgements, or none.
    ///
    /// # Errors
    /// The member has not acquired all of the records, or a lock has expired.
    pub fn acknowledge(
        &mut self,
        now: Tick,
        config: &SharePartitionConfig,
        member: &MemberId,
        acknowledgements: &[Acknowledgement],
    ) -> Result<(), ErrorCode> {
        self.expire(now, config);
        for entry in acknowledgements {
            let first = entry.first.max(self.start);
            if entry.last >= self.end && self.start < self.end {
                return Err(ErrorCode::InvalidRequest);
            }
            let owned = self.runs.within(first, entry.last);
            let owned = owned.filter(|(_, _, delivery)| match delivery {
                Delivery::Acquired { member: owner, .. } => owner == member,
                Delivery::Available { .. }
                | Delivery::Archiving { .. }
                | Delivery::Complete { .. } => false,
            });
            let owned: u64 = owned.map(|(first, last, _)| len(first, last)).sum();
            if first <= entry.last && owned != len(first, entry.last) {
                return Err(ErrorCode::InvalidRecordState);
            }
        }

        let lock_expires_at = now.after_ms(config.lock_ms);
        for entry in acknowledgements {
            for (first, last, ack_type) in entry.ranges() {
                self.apply_acknowledgement(first, last, ack_type, config, lock_expires_at);
            }
        }

        self.advance_start();
        Ok(())
    }

    fn apply_acknowledgement(
        &mut self,
        first: i64,
        last: i64,
        ack_type: AcknowledgeType,
        config: &SharePartitionConfig,
        lock_expires_at: Tick,
    ) {
        let first = first.max(self.start);
        let runs = self.runs.within(first, last);
        let runs = runs.map(|(first, last, delivery)| (first, last, delivery.clone()));
        for (first, last, delivery) in runs.collect::<Vec<_>>() {
            // If a record is acknowledged twice, the first acknowledgement wins.
            let Delivery::Acquired { count, member, .. } = delivery else {
                continue;
            };
            let complete = |is_accepted| Delivery::Complete { count, is_accepted };
            match ack_type {
                AcknowledgeType::Accept => self.set_state(first, last, complete(true)),
                AcknowledgeType::Gap => self.set_state(first, last, complete(false)),
                AcknowledgeType::Reject => {
                    self.set_state(first, last, self.given_up(count, DeadLetterCause::Rejected));
                }
                AcknowledgeType::Release => {
                    self.set_state(first, last, self.released(count, config));
                }
                AcknowledgeType::Renew => {
                    let renewed = Delivery::Acquired {
                        count,
                        member,
                        lock_expires_at,
                    };
                    self.runs.set(first, last, renewed);
                }
            }
        }
    }

    /// The state of a released record, which is available unless it has reached the limit.
    fn released(&self, count: i16, config: &SharePartitionConfig) -> Delivery {
        if count >= config.deliveries_max {
            self.given_up(count, DeadLetterCause::DeliveryLimit)
        } else {
            Delivery::Available { count }
        }
    }

    fn given_up(&self, count: i16, cause: DeadLetterCause) -> Delivery {
        if self.keeps_dead_letters {
            Delivery::Archiving { count, cause }
        } else {
            Delivery::Complete {
                count,
                is_accepted: false,
            }
        }
    }

    /// Sets whether the records that the group gives up on from now on wait for [`Self::archive`].
    pub fn keep_dead_letters(&mut self, keeps: bool) {
        self.keeps_dead_letters = keeps;
    }

    /// The records that wait for [`Self::archive`], in offset order.
    pub fn dead_letters(&self) -> impl Iterator<Item = DeadLetter> {
        let runs = self.runs.iter().filter_map(|(first, last, delivery)| {
            let Delivery::Archiving { count, cause } = *delivery else {
                return None;
            };
            Some((first..=last).map(move |offset| DeadLetter {
                offset,
                count,
                cause,
            }))
        });
        runs.flatten()
    }

    /// Completes records of [`Self::dead_letters`] that the dead-letter topic has stored.
    pub fn archive(&mut self, letters: &[DeadLetter]) {
        for &DeadLetter { offset, count, .. } in letters {
            self.set_state(
                offset,
                offset,
                Delivery::Complete {
                    count,
                    is_accepted: false,
                },
            );
        }
        self.advance_start();
    }

    /// Takes the changes since the previous call, which the caller must store.
    pub fn take_changes(&mut self) -> Option<ShareChanges> {
        if self.dirty.is_empty() && self.stored_start == Some(self.start) {
            return None;
        }

        let dirty = std::mem::take(&mut self.dirty);
        let mut delivered = Vec::new();
        for (first, last, ()) in dirty.iter() {
            for (first, last, delivery) in self.runs.within(first.max(self.start), last) {
                let (state, count) = match delivery {
                    Delivery::Available { count } => (DeliveryState::Available, *count),
                    Delivery::Complete {
                        count,
                        is_accepted: true,
                    } => (DeliveryState::Acknowledged, *count),
                    Delivery::Complete { count, .. } => (DeliveryState::Archived, *count),
                    // Locks are not stored: after a failover, the record reverts to its stored
                    // state. So does one that lacks its dead letter, which is then delivered again.
                    Delivery::Acquired { .. } | Delivery::Archiving { .. } => continue,
                };
                delivered.push(DeliveryRange {
                    first,
                    last,
                    state,
                    count,
                });
            }
        }

        self.stored_start = Some(self.start);
        let complete = self.runs.iter();
        let complete =
            complete.filter(|(_, _, delivery)| matches!(delivery, Delivery::Complete { .. }));
        let complete = complete.map(|(first, last, _)| len(first, last));
        Some(ShareChanges {
            start: self.start,
            over: complete.sum(),
            delivered,
        })
    }

    fn available(&self, first: i64, last: i64) -> Vec<(i64, i64, i16)> {
        let runs = self.runs.within(first, last);
        let available = runs.filter_map(|(first, last, delivery)| match delivery {
            Delivery::Available { count } => Some((first, last, *count)),
            Delivery::Acquired { .. } | Delivery::Archiving { .. } | Delivery::Complete { .. } => {
                None
            }
        });
        available.collect()
    }

    /// Tracks all offsets up to `last`, marking new ones as available.
    fn extend_to(&mut self, last: i64) {
        if last >= self.end {
            let new = Delivery::Available { count: 0 };
            self.runs.set(self.end, last, new);
            self.end = last + 1;
        }
    }

    /// Archives offsets that hold no records for the group.
    fn archive_gap(&mut self, first: i64, last: i64) {
        if first > last {
            return;
        }
        self.extend_to(last);
        for (first, last, count) in self.available(first, last) {
            let complete = Delivery::Complete {
                count,
                is_accepted: false,
            };
            self.set_state(first, last, complete);
        }
    }

    fn set_state(&mut self, first: i64, last: i64, delivery: Delivery) {
        self.runs.set(first, last, delivery);
        self.dirty.set(first, last, ());
    }

    /// Moves the start offset past leading complete records.
    fn advance_start(&mut self) {
        self.runs.remove_below(self.start);
        while let Some((_, last, Delivery::Complete { .. })) = self.runs.first() {
            self.start = last + 1;
            self.runs.remove_below(self.start);
        }
        self.dirty.remove_below(self.start);
        debug_assert!(self.is_contiguous(), "each in-flight offset has one state");
    }

    /// Whether the runs cover exactly `start..end`.
    fn is_contiguous(&self) -> bool {
        let mut runs = self.runs.iter();
        let end = runs.try_fold(self.start, |next, (first, last, _)| {
            (first == next).then_some(last + 1)
        });
        end == Some(self.end)
    }
}

impl Acknowledgement {
    /// Splits the range into runs with the same acknowledge type.
    fn ranges(&self) -> Vec<(i64, i64, AcknowledgeType)> {
        if let [ack_type] = self.verdicts[..] {
            return vec![(self.first, self.last, ack_type)];
        }
        let mut ranges: Vec<(i64, i64, AcknowledgeType)> = Vec::new();
        for (offset, &ack_type) in (self.first..=self.last).zip(&self.verdicts) {
            match ranges.last_mut().filter(|(_, _, entry)| *entry == ack_type) {
                Some((_, last, _)) => *last = offset,
                None => ranges.push((offset, offset, ack_type)),
            }
        }
        ranges
    }
}

fn len(first: i64, last: i64) -> u64 {
    (last - first).cast_unsigned() + 1
}
