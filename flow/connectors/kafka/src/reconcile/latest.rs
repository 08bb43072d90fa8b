//! The last record of each key in each partition, and which of those is the key's newest.

use std::collections::BTreeMap;
use std::sync::Arc;

use flow_model::codec;
use flow_state::{Checkpoints, LocalStore, MemoryBudget, Result};

/// An entry's name is its key's length, its key, and a slot: a partition's number or one of these.
const MENTIONED: u32 = u32::MAX - 1;
const STORED: u32 = u32::MAX;
const PAGE_BYTES: usize = 256 << 10;
/// The memory of the entries that are not on disk, and what each takes beside its bytes.
const BUFFER_BYTES: usize = 4 << 20;
const ENTRY_BYTES: usize = 96;
const WRITTEN_HERE: &str = "this process has written the entry";

/// The last record of a key in one partition.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Version {
    /// The consumer's number for the partition.
    pub(crate) partition: usize,
    pub(crate) timestamp: i64,
    pub(crate) offset: i64,
    /// Whether it leaves a row, and is no deletion.
    pub(crate) is_row: bool,
    /// The key of the record, if the consumer goes by another one and has several partitions.
    pub(crate) record_key: Vec<u8>,
    /// What the consumer needs of the row. It is equal for equal rows.
    pub(crate) row: Vec<u8>,
}

impl Version {
    fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for number in [
            self.timestamp,
            self.offset,
            self.record_key.len() as i64,
            self.is_row.into(),
        ] {
            codec::put_int(&mut bytes, number);
        }
        bytes.extend_from_slice(&self.record_key);
        bytes.extend_from_slice(&self.row);
        bytes
    }

    fn decode(partition: usize, mut bytes: &[u8]) -> Self {
        let [timestamp, offset, key_bytes, is_row] =
            [(); 4].map(|()| codec::take_int(&mut bytes).expect(WRITTEN_HERE));
        let (record_key, row) = bytes.split_at(key_bytes as usize);
        Self {
            partition,
            timestamp,
            offset,
            is_row: is_row == 1,
            record_key: record_key.to_vec(),
            row: row.to_vec(),
        }
    }
}

/// Moves the newest version of a key to the end. A version that `is_recent` has arrived after all
/// that are not, and otherwise the timestamps decide. Returns the index of a different version that
/// contradicts them, because the key `has_moved` from the partition of the newest to its own.
pub(crate) fn order_versions(
    versions: &mut [Version],
    is_recent: impl Fn(&Version) -> bool,
    has_moved: impl Fn(&Version, &Version) -> bool,
) -> Option<usize> {
    versions.sort_by_key(|it| (is_recent(it), it.timestamp, it.partition));
    let (newest, others) = versions.split_last_mut()?;
    for other in others.iter_mut().filter(|it| is_recent(it)) {
        if other.timestamp == newest.timestamp && has_moved(newest, other) {
            std::mem::swap(other, newest);
        }
    }
    let differs = |it: &Version| it.is_row != newest.is_row || (it.is_row && it.row != newest.row);
    others
        .iter()
        .position(|it| is_recent(it) && differs(it) && has_moved(newest, it))
}

/// All that is known of one key.
#[derive(Default)]
pub(crate) struct KeyVersions {
    pub(crate) key: Vec<u8>,
    pub(crate) versions: Vec<Version>,
    /// Whether it has a record that the consumer has left out, or has yet to read.
    pub(crate) is_mentioned: bool,
    /// Whether the consumer has a row for it.
    pub(crate) is_stored: bool,
}

impl KeyVersions {
    fn add(&mut self, name: &[u8], value: &[u8]) {
        match u32::from_be_bytes(*name.last_chunk().expect(WRITTEN_HERE)) {
            STORED => self.is_stored = true,
            MENTIONED => self.is_mentioned = true,
            partition => self
                .versions
                .push(Version::decode(partition as usize, value)),
        }
    }
}

/// A sorted map that is first filled and then read. A large one moves to a temporary store.
#[derive(Default)]
pub(crate) struct LatestRecords {
    disk: Option<(Arc<LocalStore>, Checkpoints)>,
    buffer: BTreeMap<Vec<u8>, Vec<u8>>,
    buffer_bytes: usize,
    /// Where the next page starts, and the key that it may continue.
    next: Vec<u8>,
    open_key: Option<KeyVersions>,
}

fn name(key: &[u8], slot: u32) -> Vec<u8> {
    [&(key.len() as u32).to_be_bytes(), key, &slot.to_be_bytes()].concat()
}

impl LatestRecords {
    pub(crate) fn add_version(&mut self, key: &[u8], version: &Version) -> Result<()> {
        self.add(name(key, version.partition as u32), version.encode())
    }

    pub(crate) fn add_mentioned(&mut self, key: &[u8]) -> Result<()> {
        self.add(name(key, MENTIONED), Vec::new())
    }

    pub(crate) fn add_stored(&mut self, key: &[u8]) -> Result<()> {
        self.add(name(key, STORED), Vec::new())
    }

    fn add(&mut self, name: Vec<u8>, value: Vec<u8>) -> Result<()> {
        let name_bytes = ENTRY_BYTES + name.len();
        self.buffer_bytes += name_bytes + value.len();
        self.buffer_bytes -= self
            .buffer
            .insert(name, value)
            .map_or(0, |it| name_bytes + it.len());
        if self.buffer_bytes < BUFFER_BYTES {
            return Ok(());
        }
        if self.disk.is_none() {
            let store = Arc::new(LocalStore::temporary(MemoryBudget::SCRATCH.side_store())?);
            self.disk = Some((Arc::clone(&store), Checkpoints::new(store, "")));
        }
        self.flush()
    }

    fn flush(&mut self) -> Result<()> {
        let Some((store, names)) = self.disk.as_ref().filter(|_| !self.buffer.is_empty()) else {
            return Ok(());
        };
        self.buffer_bytes = 0;
        let entries = std::mem::take(&mut self.buffer).into_iter();
        let entries = Vec::from_iter(entries.map(|(name, value)| (names.bulk_key(&name), value)));
        store.write(entries.iter().map(|it| (&it.0[..], Some(&it.1[..]))), None)
    }

    /// Returns the first entries of a range, up to the one that reaches `bytes_max`.
    fn page(
        &mut self,
        from: Vec<u8>,
        to: Vec<u8>,
        bytes_max: usize,
    ) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        self.flush()?;
        if let Some((_, entries)) = &self.disk {
            return entries.bulk_page(&from, &to, bytes_max);
        }
        let (mut page, mut bytes) = (Vec::new(), 0);
        for (name, value) in self.buffer.range(from..to) {
            page.push((name.clone(), value.clone()));
            bytes += name.len() + value.len();
            if bytes >= bytes_max {
                break;
            }
        }
        Ok(page)
    }

    pub(crate) fn versions(&mut self, key: &[u8]) -> Result<Vec<Version>> {
        let mut found = KeyVersions::default();
        for (name, value) in self.page(name(key, 0), name(key, MENTIONED), usize::MAX)? {
            found.add(&name, &value);
        }
        Ok(found.versions)
    }

    /// Returns the next keys, or `None` after the last.
    pub(crate) fn next_keys(&mut self) -> Result<Option<Vec<KeyVersions>>> {
        let page = self.page(self.next.clone(), vec![u8::MAX], PAGE_BYTES)?;
        let Some((last, _)) = page.last() else {
            return Ok(self.open_key.take().map(|it| vec![it]));
        };
        self.next = [&last[..], &[0]].concat();

        let mut keys = Vec::new();
        for (name, value) in &page {
            let key = &name[size_of::<u32>()..name.len() - size_of::<u32>()];
            keys.extend(self.open_key.take_if(|it| it.key != key));
            let open = self.open_key.get_or_insert_with(|| KeyVersions {
                key: key.to_vec(),
                ..KeyVersions::default()
            });
            open.add(name, value);
        }
        Ok(Some(keys))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(partition: usize, timestamp: i64, row: u8) -> Version {
        Version {
            partition,
            timestamp,
            is_row: row > 0,
            row: vec![row; 500],
            ..Version::default()
        }
    }

    #[test]
    fn each_key_has_its_last_record_of_each_partition_in_memory_and_on_disk() {
        for (count, is_on_disk) in [(1_000, false), (5_000, true)] {
            let mut latest = LatestRecords::default();
            for (partition, time) in [(1, 1), (0, 2), (1, 3)] {
                for key in 0..count {
                    latest
                        .add_version(key.to_string().as_bytes(), &version(partition, time, 1))
                        .unwrap();
                }
            }
            latest.add_stored(b"1").unwrap();
            assert_eq!(latest.disk.is_some(), is_on_disk);

            let expected = [version(0, 2, 1), version(1, 3, 1)];
            assert_eq!(latest.versions(b"1").unwrap(), expected);
            let keys = Vec::from_iter(std::iter::from_fn(|| latest.next_keys().unwrap()).flatten());
            assert_eq!(keys.len(), count);
            assert!(
                keys.iter()
                    .all(|it| it.versions == expected && it.is_stored == (it.key == b"1"))
            );
        }
    }

    /// The key has moved from partition 1, where it has the row 1 at the time 5, to partition 0.
    #[test]
    fn timestamps_order_two_partitions_unless_the_move_of_the_key_contradicts_them() {
        for (time, row, is_old_recent, expected) in [
            (6, 2, true, (0, false)),
            (5, 2, true, (0, false)),
            (4, 2, true, (1, true)),
            (4, 0, true, (1, true)),
            (4, 1, true, (1, false)),
            (4, 2, false, (0, false)),
        ] {
            let mut versions = [version(0, time, row), version(1, 5, 1)];
            let other = order_versions(
                &mut versions,
                |it| is_old_recent || it.partition == 0,
                |from, _| from.partition == 1,
            );
            assert_eq!((versions[1].partition, other.is_some()), expected);
        }
    }
}
