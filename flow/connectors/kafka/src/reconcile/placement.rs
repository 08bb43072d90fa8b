//! Tells from a topic's records whether each key has always had one partition.
//!
//! Compaction works within a partition. Once the tombstone of a key that has moved has expired, the
//! key's record in the old partition looks current. The only trace is that this record is not where
//! a producer would put it today.

use std::hash::Hasher;

use thalweg_client::{Client, ClientError, TopicPartition, murmur2};

/// The hashes of keys in the default partitioners of common clients, with the Java client's first.
const HASHES: [fn(&[u8]) -> u64; 4] = [java, librdkafka, sarama, fluvio];

/// A key fits a hash by chance at most every second time, except in the first partition.
const CONFIRMING_RECORDS: u64 = 32;

fn java(key: &[u8]) -> u64 {
    (murmur2(key) & 0x7fff_ffff).into()
}

fn librdkafka(key: &[u8]) -> u64 {
    let mut crc = flate2::Crc::new();
    crc.update(key);
    crc.sum().into()
}

/// The magnitude of the 32-bit FNV-1a.
fn sarama(key: &[u8]) -> u64 {
    let hash = key.iter().fold(0x811c_9dc5_u32, |hash, byte| {
        (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193)
    });
    hash.cast_signed().unsigned_abs().into()
}

#[expect(deprecated, reason = "only this hasher is specified as SipHash-2-4")]
fn fluvio(key: &[u8]) -> u64 {
    let mut hasher = std::hash::SipHasher::new();
    hasher.write(&(key.len() as u64).to_le_bytes());
    hasher.write(key);
    hasher.finish()
}

/// Whether no other partition of its topic has ever had a record.
pub async fn has_all_records(
    client: &Client,
    partition: &TopicPartition,
) -> Result<bool, ClientError> {
    let topic = client.refreshed(&partition.topic, false).await?;
    let all = Vec::from_iter(topic.partitions.iter().map(|it| it.index));
    let mut bounds = client.bounds(&topic.name, &all).await?.into_iter();
    Ok(bounds.all(|(index, it)| index == partition.partition || it.end == 0))
}

/// What the records so far show about the partitioning of their keys.
pub struct Placement {
    partitions: u64,
    /// The number of records outside the first partition.
    spread_records: u64,
    /// For each of [`HASHES`], whether it puts every record so far where that is.
    fits: [bool; HASHES.len()],
    /// For each, whether it could have put them there while partitions were being added.
    fits_growth: [bool; HASHES.len()],
}

impl Placement {
    /// Starts to observe a topic that now has this many partitions.
    pub fn new(partitions: usize) -> Self {
        Self {
            partitions: partitions as u64,
            spread_records: 0,
            fits: [true; HASHES.len()],
            fits_growth: [true; HASHES.len()],
        }
    }

    /// Notes where a record is.
    pub fn note(&mut self, partition: i32, key: Option<&[u8]>) {
        let Some(key) = key else {
            self.fits.fill(false);
            return;
        };
        self.spread_records += u64::from(partition > 0);
        for (at, hash) in HASHES.iter().enumerate() {
            if self.fits[at] || self.fits_growth[at] {
                let hash = hash(key);
                let latest = self.counts(hash, partition).next_back();
                self.fits[at] &= latest == Some(self.partitions);
                self.fits_growth[at] &= latest.is_some();
            }
        }
    }

    /// Returns the numbers of partitions, up to today's, at which a hash goes to this one.
    fn counts(&self, hash: u64, partition: i32) -> impl DoubleEndedIterator<Item = u64> + use<> {
        let partition = partition as u64;
        (partition + 1..=self.partitions).filter(move |it| hash % it == partition)
    }

    /// Whether some client could have placed all records, and its hash of a key passes a test
    /// whichever client that is. Another one than Java's counts only if that is ruled out.
    fn is_certain(&self, key: &[u8], test: impl Fn(u64) -> bool) -> bool {
        let candidates = if self.fits_growth[0] { 1 } else { HASHES.len() };
        let mut hashes = (0..candidates).filter(|at| self.fits_growth[*at]);
        self.is_known() && hashes.all(|at| test(HASHES[at](key)))
    }

    /// Whether the topic's producer would put the key into another partition today.
    pub(crate) fn is_left_behind(&self, partition: i32, key: &[u8]) -> bool {
        self.is_certain(key, |hash| hash % self.partitions != partition as u64)
    }

    /// Whether the key went to the partition `earlier` only while the topic had fewer partitions
    /// than when it went to `later`.
    pub(crate) fn has_moved(&self, key: &[u8], earlier: i32, later: i32) -> bool {
        self.is_certain(key, |hash| {
            self.counts(hash, earlier).next_back() < self.counts(hash, later).next()
        })
    }

    /// Whether one of the known partitioners could have placed all records.
    pub(crate) fn is_known(&self) -> bool {
        self.fits_growth.contains(&true)
    }

    /// Whether the partitioner is the Java client's, or too many records fit another to do so by chance.
    pub(super) fn is_confirmed(&self) -> bool {
        self.fits_growth[0] || self.spread_records >= CONFIRMING_RECORDS
    }

    /// Whether the records are where the Java client leaves them when partitions are added.
    fn has_grown(&self) -> bool {
        !self.fits[0] && self.fits_growth[0]
    }

    /// Whether a key can have records in two partitions. A few moved keys can fit another client's
    /// hash by chance, so such a fit counts only if the Java client is ruled out.
    pub fn may_have_moved_keys(&self) -> bool {
        self.has_grown() || !self.fits.contains(&true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes 50 keys for each number of partitions that the topic has had.
    fn may_have_moved(hash: fn(&[u8]) -> u64, counts: &[u64]) -> bool {
        let mut placement = Placement::new(counts[counts.len() - 1] as usize);
        for count in counts {
            for key in (0..50).map(|it| format!("key {count} {it}").into_bytes()) {
                placement.note((hash(&key) % count) as i32, Some(&key));
            }
        }
        placement.may_have_moved_keys()
    }

    #[test]
    fn keys_have_moved_if_partitions_were_added_or_the_partitioner_is_unknown() {
        for hash in HASHES {
            for count in [2, 3, 12, 1000] {
                assert!(!may_have_moved(hash, &[count]));
                assert!(may_have_moved(hash, &[count - 1, count]));
                assert!(may_have_moved(hash, &[count, count * 2]));
            }
        }
        assert!(may_have_moved(|key| key.len() as u64, &[3]));
    }

    #[test]
    fn one_moved_key_is_noticed_although_it_fits_another_hash() {
        let keys = (0..).map(|it: u32| it.to_be_bytes());
        let mut keys = keys.filter(|it| java(it) % 2 == 1 && librdkafka(it).is_multiple_of(2));
        let mut placement = Placement::new(2);
        placement.note(0, Some(&keys.next().unwrap()));
        assert!(placement.may_have_moved_keys());
    }

    #[test]
    fn the_direction_of_a_move_is_known_for_each_client_and_never_reversed() {
        for hash in HASHES {
            let (mut placement, counts) = (Placement::new(6), [1, 2, 4, 6]);
            let keys = Vec::from_iter((0..200).map(|it| format!("key {it}").into_bytes()));
            let places = |key: &[u8]| counts.map(|count| (hash(key) % count) as i32);
            for key in &keys {
                places(key)
                    .iter()
                    .for_each(|it| placement.note(*it, Some(key)));
            }
            for key in &keys {
                let places = places(key);
                assert!(!placement.is_left_behind(places[3], key));
                assert!((places.windows(2)).all(|it| !placement.has_moved(key, it[1], it[0])));
                if places[3] == 5 {
                    assert!(placement.has_moved(key, 0, 5) && placement.is_left_behind(0, key));
                }
            }
        }
    }

    #[test]
    fn a_record_without_a_key_fits_no_partitioner() {
        let mut placement = Placement::new(2);
        assert!(!placement.may_have_moved_keys());
        placement.note(0, None);
        assert!(placement.may_have_moved_keys());
    }
}
