//! Reads of a real disk that fail instead of waiting for the device.
//!
//! A lookup goes through several files, and each read depends on the one before. So it runs against
//! the kernel's caches alone. Another thread loads the first thing that was missing, and the lookup
//! is repeated. The mode belongs to the thread, because other threads share the same open files.

use std::cell::RefCell;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, AsRawFd};
use std::path::{Path, PathBuf};

use rustix::fs::OFlags;
use thalweg_platform::platform;

use super::{DiskFile, RealFile};

/// The loads after which a lookup waits for the disk itself, because the page cache keeps nothing
/// or an index is missing. Three searches of a full index need about 30.
const LOADS_MAX: u32 = 64;

/// A load reads the aligned range of this size around a miss, where a search probably continues.
const LOAD_BYTES: u64 = 32 << 10;

thread_local! {
    static STATE: RefCell<State> = const { RefCell::new(State::MayWait) };
}

enum State {
    MayWait,
    CachedOnly,
    /// All further reads of the attempt fail, so that it ends soon.
    Missed(Miss),
}

/// What a lookup needs, and the kernel has not cached.
#[derive(Clone, Debug)]
pub enum Miss {
    /// The directory entry or the inode of a file.
    Name(PathBuf),
    /// A file, and the position and length of a range in it.
    Range(RealFile, u64, u64),
}

impl Miss {
    /// Waits until the kernel has cached it. The next attempt reports any error.
    pub fn load(&self) {
        match self {
            Self::Name(path) => {
                let _hint = File::open(path)
                    .and_then(|file| io::copy(&mut file.take(LOAD_BYTES), &mut io::sink()));
            }
            Self::Range(file, position, length) => {
                let start = position - position % LOAD_BYTES;
                let end = (position + length).next_multiple_of(LOAD_BYTES);
                let mut buffer = vec![0; usize::try_from(end - start).unwrap_or(0)];
                let _hint = file.read_up_to(&mut buffer, start);
            }
        }
    }

    fn is_same_as(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Name(one), Self::Name(other)) => one == other,
            (Self::Range(file, at, _), Self::Range(other, other_at, _)) => {
                at == other_at && file.as_fd().as_raw_fd() == other.as_fd().as_raw_fd()
            }
            (Self::Name(_) | Self::Range(..), _) => false,
        }
    }
}

/// The attempts at one lookup.
#[derive(Debug, Default)]
pub struct Attempts {
    last: Option<Miss>,
    loads: u32,
}

impl Attempts {
    /// Runs a lookup that is safe to repeat. It waits for the disk only if loads do not help.
    ///
    /// # Errors
    /// The caller has to load the miss on another thread, and call this again.
    pub fn run<T>(&mut self, mut lookup: impl FnMut() -> T) -> Result<T, Miss> {
        let miss = match without_waiting(&mut lookup) {
            Ok(found) => return Ok(found),
            Err(miss) => miss,
        };
        self.loads += 1;
        let last = self.last.replace(miss.clone());
        if self.loads > LOADS_MAX || last.is_some_and(|last| last.is_same_as(&miss)) {
            return Ok(may_wait(lookup));
        }
        Err(miss)
    }
}

/// Restores the enclosing state, also after a panic.
struct Scope(State);

impl Drop for Scope {
    fn drop(&mut self) {
        STATE.with_borrow_mut(|state| std::mem::swap(state, &mut self.0));
    }
}

/// Runs a lookup once. Its reads fail with `WouldBlock` from the first miss on.
///
/// # Errors
/// Something was not cached. The lookup's result is discarded, even if it looks like a success.
pub fn without_waiting<T>(lookup: impl FnOnce() -> T) -> Result<T, Miss> {
    let _scope = Scope(STATE.replace(State::CachedOnly));
    let found = lookup();
    match STATE.replace(State::MayWait) {
        State::Missed(miss) => Err(miss),
        State::MayWait | State::CachedOnly => Ok(found),
    }
}

/// Runs a part of a lookup that changes files, and so must not fail halfway.
pub fn may_wait<T>(work: impl FnOnce() -> T) -> T {
    let _scope = Scope(STATE.replace(State::MayWait));
    work()
}

fn is_cached_only() -> io::Result<bool> {
    STATE.with_borrow(|state| match state {
        State::MayWait => Ok(false),
        State::CachedOnly => Ok(true),
        State::Missed(_) => Err(io::ErrorKind::WouldBlock.into()),
    })
}

fn missed(miss: Miss) -> io::Error {
    STATE.set(State::Missed(miss));
    io::ErrorKind::WouldBlock.into()
}

/// Opens an existing file. `None` leaves that to the usual call, as on kernels before 5.12.
pub(super) fn open(path: &Path, access: OFlags) -> io::Result<Option<File>> {
    if !is_cached_only()? {
        return Ok(None);
    }
    match platform().open_cached(path, access) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            Err(missed(Miss::Name(path.to_owned())))
        }
        opened => Ok(opened.ok()),
    }
}

/// Fills the buffer. False leaves that to the usual call, which also reports errors.
pub(super) fn read(file: &RealFile, buffer: &mut [u8], position: u64) -> io::Result<bool> {
    if !is_cached_only()? {
        return Ok(false);
    }
    let mut filled = 0;
    while filled < buffer.len() {
        match file.read_cached_at(&mut buffer[filled..], position + filled as u64) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                return Err(missed(Miss::Range(
                    file.clone(),
                    position,
                    buffer.len() as u64,
                )));
            }
            Ok(0) | Err(_) => return Ok(false),
            Ok(read) => filled += read,
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The loads of a lookup that misses these names in turn, and whether it waited in the end.
    fn loads(mut names: impl Iterator<Item = u32>) -> (u32, bool) {
        let (mut attempts, mut loads) = (Attempts::default(), 0);
        loop {
            let attempt = attempts.run(|| {
                let waits = !is_cached_only().unwrap();
                if !waits && let Some(name) = names.next() {
                    missed(Miss::Name(name.to_string().into()));
                    assert!(!may_wait(is_cached_only).unwrap());
                    assert!(is_cached_only().is_err());
                }
                waits
            });
            assert!(!is_cached_only().unwrap());
            match attempt {
                Ok(waits) => return (loads, waits),
                Err(_) => loads += 1,
            }
        }
    }

    #[test]
    fn a_lookup_waits_only_if_loads_do_not_help() {
        assert_eq!(loads(0..0), (0, false));
        assert_eq!(loads(0..5), (5, false));
        assert_eq!(loads(std::iter::repeat(1)), (1, true));
        assert_eq!(loads(0..), (LOADS_MAX, true));
    }
}
