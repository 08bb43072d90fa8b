//! A deterministic in-memory disk with power cuts and fault injection.
//!
//! [`SimDisk`] tracks visible and durable state separately. [`SimDisk::restart`] simulates a power
//! cut: any subset of the unsynced sectors and directory entries may survive.

mod contents;
mod faults;
mod file;
mod machine;
mod random;
mod tree;

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub use faults::Fault;
pub use file::SimFile;
use machine::{CrashPoint, Machine};

use super::{Disk, FileCount, OpenMode, Thresholds};

/// The unit of atomic writes, in bytes.
pub const SECTOR_BYTES: usize = 512;

/// The effect of a power cut on unsynced writes and directory entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PowerCut {
    /// They are gone.
    LosesUnsynced,
    /// They are there, and still not durable: the process died, the machine did not.
    KeepsUnsynced,
    /// A random subset survives, determined by the seed.
    Random,
}

/// The disk before one of its changes.
#[derive(Clone, Debug)]
pub struct DiskCrashPoint(CrashPoint);

impl DiskCrashPoint {
    /// The disk as it restarts after a power cut during the change.
    #[must_use]
    pub fn cut(&self, cut: PowerCut, seed: u64) -> SimDisk {
        SimDisk::of(self.0.cut(cut, seed))
    }
}

/// A simulated disk; clones share it.
#[derive(Clone)]
pub struct SimDisk {
    machine: Arc<Mutex<Machine>>,
    thresholds: Arc<Thresholds>,
    open_files: FileCount,
}

impl SimDisk {
    /// An empty disk; `seed` decides every fault to come.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self::of(Machine::new(seed))
    }

    fn of(machine: Machine) -> Self {
        Self {
            machine: Arc::new(Mutex::new(machine)),
            thresholds: Arc::new(Thresholds::DEFAULT),
            open_files: FileCount::default(),
        }
    }

    /// Returns the same disk as a new process with these thresholds sees it.
    #[must_use]
    pub fn with_thresholds(&self, thresholds: Thresholds) -> Self {
        Self {
            machine: Arc::clone(&self.machine),
            thresholds: Arc::new(thresholds),
            open_files: FileCount::default(),
        }
    }

    /// Returns an independent copy.
    #[must_use]
    pub fn fork(&self) -> Self {
        Self::of(self.machine().clone())
    }

    /// Cuts the power and restarts. Open files become invalid.
    pub fn restart(&self, cut: PowerCut) {
        self.machine().restart(cut);
    }

    /// Cuts the power now and starts again, with the faults of another seed.
    pub fn crash(&self, seed: u64) {
        let mut machine = self.machine();
        machine.reseed(seed);
        machine.restart(PowerCut::Random);
    }

    /// Records a snapshot before each change, until [`Self::take_crash_points`].
    pub fn record_crash_points(&self) {
        self.machine().record_crash_points();
    }

    /// Returns the snapshots taken since [`Self::record_crash_points`] and stops recording.
    #[must_use]
    pub fn take_crash_points(&self) -> Vec<DiskCrashPoint> {
        let crash_points = self.machine().take_crash_points();
        crash_points.into_iter().map(DiskCrashPoint).collect()
    }

    /// The number of changes (writes, syncs, directory operations) attempted so far.
    #[must_use]
    pub fn changes(&self) -> u64 {
        self.machine().changes()
    }

    /// Schedules a power cut after `changes` more changes; 0 means during the next one. That change
    /// and all later ones fail. A direct write is torn, and so are later direct writes, which count
    /// as having been in flight with it. Does nothing if the power is already off.
    pub fn cut_power_after(&self, changes: u64) {
        self.machine().cut_power_after(changes);
    }

    /// Cancels a pending [`Self::cut_power_after`].
    pub fn cancel_power_cut(&self) {
        self.machine().cancel_power_cut();
    }

    /// Whether the power is off. Only [`Self::restart`] and [`Self::crash`] turn it on again.
    #[must_use]
    pub fn is_off(&self) -> bool {
        self.machine().is_off()
    }

    /// Injects a one-time fault after `after` operations of its kind; 0 means the next one.
    pub fn inject(&self, fault: Fault, after: u64) {
        self.machine().inject(fault, after);
    }

    /// Sets the free space; `None` for unlimited. A write that exhausts it is partial.
    pub fn set_free_bytes(&self, bytes: Option<usize>) {
        self.machine().set_free_bytes(bytes);
    }

    /// Whether free space is limited.
    #[must_use]
    pub fn may_be_full(&self) -> bool {
        self.machine().may_be_full()
    }

    /// Flips one bit of a file on the medium.
    ///
    /// # Errors
    /// If there is no such file.
    pub fn flip_bit(&self, path: &Path, position: usize, bit: u8) -> io::Result<()> {
        self.machine()
            .damage(path, |contents, _| contents.flip_bit(position, bit))
    }

    /// Overwrites the sector that contains `position` with random bytes.
    ///
    /// # Errors
    /// If there is no such file.
    pub fn corrupt_sector(&self, path: &Path, position: usize) -> io::Result<()> {
        self.machine().damage(path, |contents, random| {
            contents.corrupt_sector(position, random);
        })
    }

    fn machine(&self) -> MutexGuard<'_, Machine> {
        // A panic on another test thread leaves no partial change.
        self.machine.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SimDisk(after {} changes)", self.changes())
    }
}

impl Disk for SimDisk {
    type File = SimFile;

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<SimFile> {
        SimFile::open(self, path, mode)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.machine()
            .change_namespace(|tree| tree.create_dir_all(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.machine()
            .change_namespace(|tree| tree.rename(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.machine()
            .change_namespace(|tree| tree.remove_file(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.machine()
            .change_namespace(|tree| tree.remove_dir_all(path))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        let names = self.machine().list(path)?;
        Ok(names.into_iter().map(PathBuf::from).collect())
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.machine().change_namespace(|tree| tree.sync_dir(path))
    }

    fn thresholds(&self) -> &Thresholds {
        &self.thresholds
    }

    fn open_files(&self) -> usize {
        self.open_files.get()
    }
}
