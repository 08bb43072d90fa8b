//! The write cache: a file that lists the entries that are acknowledged before they are synced (ADR
//! 0074). It has a copy of each, unless the entry is in its segment.
//!
//! The file is never synced. It lives in the page cache, where it outlasts its process but not a
//! power loss. Each of its chunks is filled from the start, and is used again once its entries are
//! durable elsewhere. A record is:
//!
//! ```text
//! header's checksum u32 | stamp u64 | topic id | partition u32 | replica u64 | term u64 | index u64 |
//! first offset u64 | length u32 | batches' checksum u32 | whether the batches follow u8 | batches
//! ```
//!
//! The stamp is random, and changes whenever a chunk is begun. A chunk ends at the first record with
//! another stamp, so older bytes, which a producer has chosen, are never taken for a record.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use thalweg_model::random::SplitMix64;
use thalweg_model::{LogIndex, Offset, PartitionIndex, ReplicaId, Term, TopicPartition};

use crate::checksum::crc32c;
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::fields::{Fields, PutFields};
use crate::limits::{CACHE_CHUNK_BYTES, CACHE_CHUNKS};

/// The file's name in the data directory.
pub const FILE_NAME: &str = "write-cache";

const CHECKSUM_BYTES: usize = 4;

/// The size of a record without batches.
pub const HEADER_BYTES: usize = 73;

/// Identifies an entry of a replica's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryId {
    /// The partition.
    pub partition: TopicPartition,
    /// The replica on this node.
    pub replica: ReplicaId,
    /// The entry's term.
    pub term: Term,
    /// Its index.
    pub index: LogIndex,
}

/// An entry in the cache.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CachedEntry {
    /// Its place in a log.
    pub id: EntryId,
    /// The offset of its first record.
    pub base: Offset,
    /// The size of its batches.
    pub bytes: u32,
    /// Their CRC-32C.
    pub checksum: u32,
    /// The batches; `None` if they are in the segment.
    pub batches: Option<Bytes>,
}

impl CachedEntry {
    /// The space that it takes in the cache.
    #[must_use]
    pub fn record_bytes(&self) -> usize {
        HEADER_BYTES + self.batches.as_ref().map_or(0, Bytes::len)
    }
}

/// The write cache of a shard. Entries are released in the order in which they were written.
#[derive(Debug)]
pub struct WriteCache<D: Disk> {
    disk: D,
    path: PathBuf,
    /// The first write creates the file, and it stays open from then on.
    file: Option<D::File>,
    chunk_bytes: usize,
    /// For each chunk, the value of `written` after its last entry.
    ends: [u64; CACHE_CHUNKS],
    current: Option<Chunk>,
    stamps: SplitMix64,
    written: u64,
    released: u64,
}

/// The chunk that is being filled.
#[derive(Clone, Copy, Debug)]
struct Chunk {
    number: usize,
    stamp: u64,
    used: usize,
}

/// A write to one chunk, for an I/O thread. Only one is in flight.
#[derive(Debug)]
pub struct CacheWrite<D: Disk> {
    disk: D,
    path: PathBuf,
    file: Option<D::File>,
    position: u64,
    /// The chunk as it is after the write.
    chunk: Chunk,
    entries: Vec<CachedEntry>,
}

/// The result of a [`CacheWrite`].
#[derive(Debug)]
pub struct CacheWritten {
    chunk: Chunk,
    count: u64,
    result: io::Result<()>,
}

impl<D: Disk> CacheWrite<D> {
    /// Puts the records into the page cache.
    #[must_use]
    pub fn perform(self) -> CacheWritten {
        CacheWritten {
            chunk: self.chunk,
            count: self.entries.len() as u64,
            result: self.write(),
        }
    }

    fn write(&self) -> io::Result<()> {
        let mut headers = Vec::with_capacity(self.entries.len() * HEADER_BYTES);
        for entry in &self.entries {
            put_header(&mut headers, self.chunk.stamp, entry);
        }
        // Consecutive headers are one piece.
        let (mut pieces, mut start) = (Vec::new(), 0);
        for (entry, count) in self.entries.iter().zip(1..) {
            if let Some(batches) = &entry.batches {
                let end = count * HEADER_BYTES;
                pieces.extend([IoSlice::new(&headers[start..end]), IoSlice::new(batches)]);
                start = end;
            }
        }
        pieces.extend((start < headers.len()).then(|| IoSlice::new(&headers[start..])));

        let open = || self.disk.open(&self.path, OpenMode::Create);
        let file = self.file.clone().map_or_else(open, Ok)?;
        file.write_vectored_at(&pieces, self.position)
    }
}

impl<D: Disk> WriteCache<D> {
    /// The cache in a data directory. `seed` must differ between processes.
    pub fn new(disk: D, dir: &Path, seed: u64) -> Self {
        Self {
            chunk_bytes: CACHE_CHUNK_BYTES / disk.thresholds().write_behind_divisor,
            disk,
            path: dir.join(FILE_NAME),
            file: None,
            ends: [0; CACHE_CHUNKS],
            current: None,
            stamps: SplitMix64(seed),
            written: 0,
            released: 0,
        }
    }

    /// The intact entries of earlier processes for which `is_wanted` holds, in no particular order.
    /// They may include released ones. After a power loss, any of them may be missing.
    ///
    /// # Errors
    /// The file exists and cannot be read.
    pub fn read(&self, is_wanted: impl Fn(&EntryId) -> bool) -> io::Result<Vec<CachedEntry>> {
        let file = match self.disk.open(&self.path, OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            opened => opened?,
        };

        let (mut entries, mut buffer) = (Vec::new(), vec![0; self.chunk_bytes]);
        for number in 0..CACHE_CHUNKS {
            let length = file.read_up_to(&mut buffer, (number * self.chunk_bytes) as u64)?;
            let (mut rest, mut stamp) = (Fields(&buffer[..length]), None);
            while let Some(record) = Record::take(&mut rest)
                && *stamp.get_or_insert(record.stamp) == record.stamp
            {
                if is_wanted(&record.entry.id) {
                    entries.extend(record.verified());
                }
            }
        }
        Ok(entries)
    }

    /// Counts entries that [`Self::read`] has returned as written. The whole file stays as it is
    /// until they are released.
    pub fn keep(&mut self, count: u64) {
        self.written += count;
        self.ends = [self.written; CACHE_CHUNKS];
    }

    /// How many entries were written, and how many of those are released.
    #[must_use]
    pub fn counts(&self) -> (u64, u64) {
        (self.written, self.released)
    }

    /// Releases the oldest entries, which are durable elsewhere.
    pub fn release(&mut self, count: u64) {
        self.released += count;
        if self.released == self.written {
            // At moderate rates, the same few pages then serve all writes.
            self.current = None;
        }
    }

    /// The bytes that the records of the next write may take.
    #[must_use]
    pub fn room(&self) -> usize {
        match (self.next_chunk(), self.current) {
            (Some(_), _) => self.chunk_bytes,
            (None, current) => current.map_or(0, |chunk| self.chunk_bytes - chunk.used),
        }
    }

    /// The chunk that the next write begins, unless it continues the current one. That is left while
    /// it still has room for a batch of the usual maximum size.
    fn next_chunk(&self) -> Option<usize> {
        let is_used = |chunk: Chunk| chunk.used > self.chunk_bytes / 10 * 7;
        (self.free_chunks().next()).filter(|_| self.current.is_none_or(is_used))
    }

    fn free_chunks(&self) -> impl Iterator<Item = usize> {
        let current = self.current.map(|chunk| chunk.number);
        (0..CACHE_CHUNKS)
            .filter(move |&number| self.ends[number] <= self.released && Some(number) != current)
    }

    /// Prepares a write. Pass its result to [`Self::written`] before the next one.
    ///
    /// # Panics
    /// If the entries need more than [`Self::room`].
    pub fn write(&mut self, entries: Vec<CachedEntry>) -> CacheWrite<D> {
        let bytes: usize = entries.iter().map(CachedEntry::record_bytes).sum();
        assert!((1..=self.room()).contains(&bytes), "the records fit");
        let begun = self.next_chunk().map(|number| Chunk {
            number,
            stamp: self.stamps.next_u64(),
            used: 0,
        });
        // Nothing may follow a partial record in its chunk.
        let current = self.current.take();
        let chunk = begun.or(current).expect("there is room");
        CacheWrite {
            disk: self.disk.clone(),
            path: self.path.clone(),
            file: self.file.clone(),
            position: (chunk.number * self.chunk_bytes + chunk.used) as u64,
            chunk: Chunk {
                used: chunk.used + bytes,
                ..chunk
            },
            entries,
        }
    }

    /// Handles the result of a write.
    ///
    /// # Errors
    /// The write failed. None of its entries counts as written, and earlier ones are unharmed.
    pub fn written(&mut self, done: CacheWritten) -> io::Result<()> {
        done.result?;
        self.written += done.count;
        self.ends[done.chunk.number] = self.written;
        self.current = Some(done.chunk);
        if self.file.is_none() {
            self.file = self.disk.open(&self.path, OpenMode::Write).ok();
        }
        Ok(())
    }
}

fn put_header(out: &mut Vec<u8>, stamp: u64, entry: &CachedEntry) {
    let (start, id) = (out.len(), entry.id);
    out.put_u32(0);
    out.put_u64(stamp);
    out.extend_from_slice(id.partition.topic.as_bytes());
    out.put_u32(id.partition.partition.0.cast_unsigned());
    out.put_u64(id.replica.0);
    out.put_u64(id.term.0);
    out.put_u64(id.index.0);
    out.put_u64(entry.base.value().cast_unsigned());
    out.put_u32(entry.bytes);
    out.put_u32(entry.checksum);
    out.put_u8(u8::from(entry.batches.is_some()));

    let (checksum, fields) = out[start..].split_at_mut(CHECKSUM_BYTES);
    checksum.copy_from_slice(&crc32c(fields).to_le_bytes());
}

/// A record with an intact header, whose batches are not verified yet.
struct Record<'a> {
    stamp: u64,
    entry: CachedEntry,
    batches: Option<&'a [u8]>,
}

impl<'a> Record<'a> {
    fn take(rest: &mut Fields<'a>) -> Option<Self> {
        let checksum = rest.u32()?;
        let fields = rest.take(HEADER_BYTES - CHECKSUM_BYTES)?;
        let mut header = Fields(Some(fields).filter(|fields| crc32c(fields) == checksum)?);
        let stamp = header.u64()?;
        let entry = CachedEntry {
            id: EntryId {
                partition: TopicPartition {
                    topic: header.uuid()?,
                    partition: PartitionIndex(header.u32()?.cast_signed()),
                },
                replica: ReplicaId(header.u64()?),
                term: Term(header.u64()?),
                index: LogIndex(header.u64()?),
            },
            base: Offset::from_wire(header.u64()?.cast_signed())?,
            bytes: header.u32()?,
            checksum: header.u32()?,
            batches: None,
        };
        let batches = match header.u8()? {
            0 => None,
            _ => Some(rest.take(usize::try_from(entry.bytes).ok()?)?),
        };
        Some(Self {
            stamp,
            entry,
            batches,
        })
    }

    fn verified(self) -> Option<CachedEntry> {
        let is_intact = |batches| crc32c(batches) == self.entry.checksum;
        self.batches.is_none_or(is_intact).then(|| CachedEntry {
            batches: self.batches.map(Bytes::copy_from_slice),
            ..self.entry
        })
    }
}

#[cfg(test)]
mod tests {
    use thalweg_model::Uuid;

    use super::*;
    use crate::disk::{SimDisk, Thresholds};

    /// A disk whose cache has chunks of 1 KiB.
    fn disk() -> SimDisk {
        let disk = SimDisk::new(1).with_thresholds(Thresholds {
            write_behind_divisor: CACHE_CHUNK_BYTES >> 10,
            ..Thresholds::DEFAULT
        });
        disk.create_dir_all(Path::new("/data")).unwrap();
        disk
    }

    fn cache(disk: &SimDisk, seed: u64) -> WriteCache<SimDisk> {
        WriteCache::new(disk.clone(), Path::new("/data"), seed)
    }

    fn entry(index: u64, batches: Vec<u8>) -> CachedEntry {
        let id = EntryId {
            partition: TopicPartition {
                topic: Uuid::from_bytes([7; 16]),
                partition: PartitionIndex(3),
            },
            replica: ReplicaId(2),
            term: Term(5),
            index: LogIndex(index),
        };
        CachedEntry {
            id,
            base: Offset::new(index.cast_signed()),
            bytes: u32::try_from(batches.len()).unwrap(),
            checksum: crc32c(&batches),
            batches: Some(batches.into()),
        }
    }

    fn write(cache: &mut WriteCache<SimDisk>, entries: &[CachedEntry]) {
        let done = cache.write(entries.to_vec()).perform();
        cache.written(done).unwrap();
    }

    fn stored(disk: &SimDisk) -> Vec<CachedEntry> {
        let mut entries = cache(disk, 0).read(|_| true).unwrap();
        entries.sort_by_key(|entry| entry.id);
        entries
    }

    #[test]
    fn entries_are_overwritten_only_after_their_release() {
        let disk = disk();
        let mut cache = cache(&disk, 1);
        let entries: Vec<_> = (0..14).map(|at| entry(at, vec![1; 400])).collect();
        for pair in entries[..2 * CACHE_CHUNKS].chunks(2) {
            write(&mut cache, pair);
        }
        cache.release(1);
        assert!(cache.room() < entries[12].record_bytes());
        assert_eq!(stored(&disk), entries[..12]);

        cache.release(1);
        write(&mut cache, &entries[12..]);
        assert_eq!(stored(&disk), entries[2..]);
    }

    #[test]
    fn entries_in_segments_take_only_a_header() {
        let (disk, mut entries) = (disk(), [1, 2, 3, 4].map(|at| entry(at, vec![1; 500])));
        for at in [0, 1, 3] {
            entries[at].batches = None;
        }
        write(&mut cache(&disk, 1), &entries);
        assert_eq!(stored(&disk), entries);
    }

    #[test]
    fn next_process_keeps_the_file_until_its_entries_are_released() {
        let disk = disk();
        let (old, new) = ([entry(1, vec![1; 10])], [entry(2, vec![2; 10])]);
        write(&mut cache(&disk, 1), &old);
        let mut next = cache(&disk, 2);
        next.keep(1);
        assert_eq!(next.room(), 0);
        next.release(1);
        write(&mut next, &new);
        assert_eq!(stored(&disk), new);
    }

    #[test]
    fn record_inside_overwritten_batches_is_ignored() {
        let (disk, forged) = (disk(), entry(9, vec![9; 10]));
        let mut batches = vec![0; 10];
        put_header(&mut batches, 0, &forged);
        batches.extend_from_slice(&[9; 10]);

        let mut cache = cache(&disk, 1);
        write(&mut cache, &[entry(1, batches)]);
        cache.release(1);
        let shorter = [entry(2, vec![2; 10])];
        write(&mut cache, &shorter);
        assert_eq!(stored(&disk), shorter);
    }

    #[test]
    fn damage_anywhere_returns_no_wrong_entry() {
        let entries = [entry(1, vec![1; 20]), entry(2, vec![2; 20])];
        for position in 0..2 * (HEADER_BYTES as u64 + 20) {
            let disk = disk();
            let mut cache = cache(&disk, 1);
            write(&mut cache, &entries);
            let (file, mut byte) = (cache.file.unwrap(), [0]);
            file.read_exact_at(&mut byte, position).unwrap();
            file.write_all_at(&[byte[0] ^ 1], position).unwrap();
            let found = stored(&disk);
            assert!(found.len() < 2, "{position}");
            assert!(found.iter().all(|it| entries.contains(it)), "{position}");
        }
    }
}
