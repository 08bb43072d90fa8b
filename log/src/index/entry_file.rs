//! An index file of fixed-size entries, the newest of which are buffered in memory.

use std::io;
use std::ops::Range;

use crate::disk::DiskFile;
use crate::limits::SEARCH_WINDOW_BYTES;

/// An entry that always takes the same number of bytes.
pub(crate) trait FixedEntry: Copy {
    /// The encoded size.
    const BYTES: u32;

    /// Appends the entry's bytes.
    fn encode(&self, out: &mut Vec<u8>);

    /// Reads an entry back; `bytes` is exactly one entry long.
    fn decode(bytes: &[u8]) -> io::Result<Self>;
}

/// Largest entry of all kinds, so that one can be read without allocating.
const ENTRY_BYTES_MAX: usize = 64;

/// Entries in order. Those that are not on disk yet follow those that are.
#[derive(Clone, Debug)]
pub(crate) struct EntryFile<E> {
    saved: u32,
    unsaved: Vec<E>,
    unsynced: bool,
}

impl<E> Default for EntryFile<E> {
    fn default() -> Self {
        Self::saved(0)
    }
}

impl<E> EntryFile<E> {
    /// A file that holds `count` entries on stable storage.
    pub(crate) fn saved(count: u32) -> Self {
        Self {
            saved: count,
            unsaved: Vec::new(),
            unsynced: false,
        }
    }

    /// Entries in the file.
    pub(crate) fn saved_count(&self) -> u32 {
        self.saved
    }

    /// Total entries, on disk and in memory.
    pub(crate) fn count(&self) -> u32 {
        self.saved + self.unsaved_count()
    }

    /// Entries that are only in memory.
    pub(crate) fn unsaved(&self) -> &[E] {
        &self.unsaved
    }

    fn unsaved_count(&self) -> u32 {
        u32::try_from(self.unsaved.len()).expect("far fewer entries are kept in memory")
    }

    /// Adds an entry, in memory.
    pub(crate) fn push(&mut self, entry: E) {
        self.unsaved.push(entry);
    }

    /// Keeps the first `count` entries. The file itself is cut by [`Self::flush`] at the latest.
    pub(crate) fn truncate(&mut self, count: u32) {
        if count <= self.saved {
            self.saved = count;
            self.unsaved.clear();
        } else {
            let kept = usize::try_from(count - self.saved).expect("a 32-bit count fits");
            self.unsaved.truncate(kept);
        }
    }

    /// Whether the file was written since it was last handed out for a sync.
    pub(crate) fn take_unsynced(&mut self) -> bool {
        std::mem::take(&mut self.unsynced)
    }

    /// Marks the file as needing a sync, because an I/O thread is about to write to it.
    pub(crate) fn expect_write(&mut self) {
        self.unsynced = true;
    }

    /// Drops the first `count` entries from memory, because an I/O thread has written them.
    pub(crate) fn mark_saved(&mut self, count: u32) {
        // The capacity is freed too, so that an idle partition holds no memory.
        self.unsaved.drain(..count as usize);
        self.unsaved.shrink_to_fit();
        self.saved += count;
    }

    /// Marks the file as needing a sync, if it has entries.
    pub(crate) fn mark_unsynced(&mut self) {
        self.unsynced |= self.saved > 0;
    }
}

impl<E: FixedEntry> EntryFile<E> {
    /// Bytes of `count` entries.
    pub(crate) fn bytes_of(count: u32) -> u64 {
        u64::from(count) * u64::from(E::BYTES)
    }

    /// Writes the buffered entries.
    pub(crate) fn flush(&mut self, file: &impl DiskFile) -> io::Result<()> {
        if self.unsaved.is_empty() {
            return Ok(());
        }
        file.write_all_at(&encode_all(&self.unsaved), Self::bytes_of(self.saved))?;
        self.saved += self.unsaved_count();
        // Free the capacity too, so that an idle partition holds no memory.
        self.unsaved = Vec::new();
        self.unsynced = true;
        Ok(())
    }

    /// Entry number `at`, which is less than the count.
    pub(crate) fn get<F: DiskFile>(
        &self,
        at: u32,
        file: &impl Fn() -> io::Result<F>,
    ) -> io::Result<E> {
        match at.checked_sub(self.saved) {
            Some(unsaved) => {
                let unsaved = usize::try_from(unsaved).expect("a 32-bit count fits");
                Ok(self.unsaved[unsaved])
            }
            None => read_entry(&file()?, at),
        }
    }

    /// Binary search, like `slice::partition_point`. Missing or corrupt entries count as being
    /// after the point: during journal replay a file may be shorter than the manifest says, because
    /// the log was truncated since.
    pub(crate) fn partition_point<F: DiskFile>(
        &self,
        file: &impl Fn() -> io::Result<F>,
        is_before: impl Fn(&E) -> bool,
    ) -> io::Result<u32> {
        self.search(file, is_before, || {})
    }

    /// Like [`Self::partition_point`], and calls `on_absent` for each missing or corrupt entry.
    pub(crate) fn search<F: DiskFile>(
        &self,
        file: &impl Fn() -> io::Result<F>,
        is_before: impl Fn(&E) -> bool,
        on_absent: impl Fn(),
    ) -> io::Result<u32> {
        if self.saved == 0 || self.unsaved.first().is_some_and(&is_before) {
            let within = self.unsaved.partition_point(&is_before);
            return Ok(self.saved + u32::try_from(within).expect("a part of a 32-bit count"));
        }

        let file = match file() {
            Ok(file) => file,
            Err(error) if is_absent(&error) => {
                on_absent();
                return Ok(0);
            }
            Err(error) => return Err(error),
        };

        let (mut low, mut high) = (0, self.saved);
        let mut window = SearchWindow::Unread;
        while low < high {
            let middle = low + (high - low) / 2;
            match window.entry(&file, middle, low..high) {
                Ok(entry) if is_before(&entry) => low = middle + 1,
                Ok(_) => high = middle,
                Err(error) if is_absent(&error) => {
                    on_absent();
                    high = middle;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(low)
    }

    /// The entries from `from` up to `to`, in one read.
    pub(crate) fn range<F: DiskFile>(
        &self,
        from: u32,
        to: u32,
        file: &impl Fn() -> io::Result<F>,
    ) -> io::Result<Vec<E>> {
        let to = to.min(self.count());
        let mut entries = Vec::new();
        let on_disk = to.min(self.saved);
        if from < on_disk {
            let length = usize::try_from(Self::bytes_of(on_disk - from)).expect("fits in memory");
            let mut bytes = vec![0; length];
            file()?.read_exact_at(&mut bytes, Self::bytes_of(from))?;
            let size = usize::try_from(E::BYTES).expect("a 32-bit size fits");
            for entry in bytes.chunks_exact(size) {
                entries.push(E::decode(entry)?);
            }
        }
        for at in from.max(self.saved)..to {
            entries.push(self.get(at, file)?);
        }
        Ok(entries)
    }
}

/// The bytes of consecutive entries.
pub(crate) fn encode_all(entries: &[impl FixedEntry]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for entry in entries {
        entry.encode(&mut bytes);
    }
    bytes
}

/// Caches the final range of a binary search, so that one read replaces up to nine.
enum SearchWindow {
    Unread,
    /// The index of the first entry, and the bytes of the range.
    Read(u32, Vec<u8>),
    /// The range read failed. Entries are read singly, so only those that the search needs can fail
    /// it.
    Unreadable,
}

impl SearchWindow {
    /// Reads entry `at`, which lies in the `remaining` search range.
    fn entry<E: FixedEntry>(
        &mut self,
        file: &impl DiskFile,
        at: u32,
        remaining: Range<u32>,
    ) -> io::Result<E> {
        let position = EntryFile::<E>::bytes_of;
        let length = |count| usize::try_from(position(count)).unwrap_or(usize::MAX);
        if matches!(self, Self::Unread)
            && length(remaining.end - remaining.start) <= SEARCH_WINDOW_BYTES
        {
            let mut bytes = vec![0; length(remaining.end - remaining.start)];
            *self = match file.read_exact_at(&mut bytes, position(remaining.start)) {
                Ok(()) => Self::Read(remaining.start, bytes),
                Err(_) => Self::Unreadable,
            };
        }
        match self {
            Self::Read(first, bytes) => E::decode(&bytes[length(at - *first)..][..length(1)]),
            Self::Unread | Self::Unreadable => read_entry(file, at),
        }
    }
}

/// Whether the error means a missing or corrupt entry rather than a disk failure.
pub(crate) fn is_absent(error: &io::Error) -> bool {
    [
        io::ErrorKind::UnexpectedEof,
        io::ErrorKind::InvalidData,
        io::ErrorKind::NotFound,
    ]
    .contains(&error.kind())
}

fn read_entry<E: FixedEntry>(file: &impl DiskFile, at: u32) -> io::Result<E> {
    let size = usize::try_from(E::BYTES).expect("a 32-bit size fits");
    let mut bytes = [0; ENTRY_BYTES_MAX];
    let bytes = &mut bytes[..size];
    file.read_exact_at(bytes, EntryFile::<E>::bytes_of(at))?;
    E::decode(bytes)
}

/// `N` bytes of an entry from `at`; the caller knows that they are there.
pub(super) fn field<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    bytes[at..at + N]
        .try_into()
        .expect("a range of N bytes is N bytes")
}
