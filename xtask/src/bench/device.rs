//! Measures the disk's peak performance and reads its transfer counters.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::fs::{Mode, OFlags};
use thalweg_testkit::concurrently;

use super::metric::{Metric, Sample};
use super::{memory, page_cache, statistics};
use crate::stopwatch::Stopwatch;

const SYNCS: usize = 200;
const PAGE_BYTES: usize = 4096;
const CHUNK_BYTES: usize = 1 << 20;
const PROBE_CHUNKS: u32 = 256;
/// Direct reads in flight.
const READERS: u32 = 8;
/// The unit of the kernel's counters, whatever the device's own is.
const SECTOR_BYTES: f64 = 512.0;
/// The position of the completed discards among those counters.
const DISCARDS_FIELD: usize = 11;
const QUIET_WINDOW: Duration = Duration::from_millis(200);
const QUIET_WINDOWS_MAX: usize = 300;

/// The block device that holds a directory.
#[derive(Debug)]
pub(super) struct Device {
    /// Its directory in sysfs.
    directory: PathBuf,
}

/// The bytes that all processes have transferred since the machine started.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Transferred {
    pub(super) read: f64,
    pub(super) written: f64,
}

impl Device {
    /// `None` for a file system without a device of its own, such as tmpfs or an overlay.
    pub(super) fn of(path: &Path) -> Result<Option<Self>> {
        let id = rustix::fs::stat(path)?.st_dev;
        let (major, minor) = (rustix::fs::major(id), rustix::fs::minor(id));
        let directory = PathBuf::from(format!("/sys/dev/block/{major}:{minor}"));
        Ok(directory.exists().then_some(Self { directory }))
    }

    /// `MAJOR:MINOR` of the whole disk, also for a partition.
    pub(super) fn disk(&self) -> Result<String> {
        let is_partition = self.directory.join("partition").exists();
        let file = self
            .directory
            .join(if is_partition { "../dev" } else { "dev" });
        Ok(fs::read_to_string(file)?.trim().to_owned())
    }

    pub(super) fn transferred(&self) -> Result<Transferred> {
        let counters = fs::read_to_string(self.directory.join("stat"))?;
        parse_counters(&counters).context("cannot parse the device's counters")
    }
}

/// Syncs, and waits until the device of `folder` has discarded the blocks of deleted files. A file
/// system may do that for seconds after a sync, and only a broker that syncs would pay for it.
pub(super) fn settle(folder: &Path) -> Result<()> {
    let device = Device::of(folder)?;
    let discards = || {
        let counters = fs::read_to_string(device.as_ref()?.directory.join("stat")).ok()?;
        (counters.split_whitespace().nth(DISCARDS_FIELD)).map(str::to_owned)
    };
    for _ in 0..QUIET_WINDOWS_MAX {
        let before = discards();
        rustix::fs::sync();
        std::thread::sleep(QUIET_WINDOW);
        if discards() == before {
            break;
        }
    }
    Ok(())
}

fn parse_counters(text: &str) -> Option<Transferred> {
    let bytes =
        |field| Some(text.split_whitespace().nth(field)?.parse::<f64>().ok()? * SECTOR_BYTES);
    Some(Transferred {
        read: bytes(2)?,
        written: bytes(6)?,
    })
}

/// Measures syncs, writes and reads in `folder`, in about a second.
pub(super) fn probe(folder: &Path) -> Result<Sample> {
    settle(folder)?;
    let path = folder.join("device-probe");

    let mut file = File::create(&path)?;
    let mut syncs = Vec::with_capacity(SYNCS);
    for _ in 0..SYNCS {
        let started = Stopwatch::start();
        file.write_all(&[7; PAGE_BYTES])?;
        file.sync_data()?;
        syncs.push(started.elapsed().as_secs_f64() * 1000.0);
    }

    let written = rate(PROBE_CHUNKS, || write(&mut file, PROBE_CHUNKS))?;
    page_cache::evict(&path)?;
    let read = rate(PROBE_CHUNKS, || read_buffered(&path, PROBE_CHUNKS))?;

    drop(file);
    fs::remove_file(path)?;
    settle(folder)?;
    Ok(Sample::from([
        (Metric::ProbeSyncMs, statistics::median(&syncs)),
        (Metric::ProbeWriteRate, written),
        (Metric::ProbeReadRate, read),
    ]))
}

/// The MB/s at which a new file of this size is written and synced.
pub(super) fn synced_write_rate(folder: &Path, megabytes: u64) -> Result<f64> {
    let path = folder.join("device-probe");
    let chunks = u32::try_from((megabytes * 1_000_000).div_ceil(CHUNK_BYTES as u64))?;
    memory::touch_megabytes(megabytes);
    let written = rate(chunks, || write(&mut File::create(&path)?, chunks))?;
    fs::remove_file(path)?;
    settle(folder)?;
    Ok(written)
}

/// The MB/s at which a new file of this size is read: through the page cache or directly,
/// whichever is faster.
pub(super) fn sequential_read_rate(folder: &Path, megabytes: u64) -> Result<f64> {
    let path = folder.join("device-probe");
    let chunks = u32::try_from((megabytes * 1_000_000).div_ceil(CHUNK_BYTES as u64))?;
    write(&mut File::create(&path)?, chunks)?;
    page_cache::evict(&path)?;
    let direct = rate(chunks, || read_direct(&path, chunks))?;
    let buffered = rate(chunks, || read_buffered(&path, chunks))?;
    fs::remove_file(path)?;
    settle(folder)?;
    Ok(direct.max(buffered))
}

fn rate(chunks: u32, transfer: impl FnOnce() -> Result<()>) -> Result<f64> {
    let started = Stopwatch::start();
    transfer()?;
    Ok(f64::from(chunks) * CHUNK_BYTES as f64 / 1e6 / started.elapsed().as_secs_f64())
}

fn write(file: &mut File, chunks: u32) -> Result<()> {
    let chunk = vec![7; CHUNK_BYTES];
    for _ in 0..chunks {
        file.write_all(&chunk)?;
    }
    Ok(file.sync_data()?)
}

fn read_buffered(path: &Path, chunks: u32) -> Result<()> {
    let (mut file, mut chunk) = (File::open(path)?, vec![0; CHUNK_BYTES]);
    for _ in 0..chunks {
        file.read_exact(&mut chunk)?;
    }
    Ok(())
}

fn read_direct(path: &Path, chunks: u32) -> Result<()> {
    let flags = OFlags::RDONLY | OFlags::CLOEXEC;
    #[cfg(target_os = "linux")]
    let flags = flags | OFlags::DIRECT;
    let file = rustix::fs::open(path, flags, Mode::empty()).context("cannot read directly")?;
    let file = File::from(file);
    concurrently(0..READERS, |first| {
        let mut memory = vec![0_u8; CHUNK_BYTES + PAGE_BYTES];
        let aligned = memory.as_ptr().align_offset(PAGE_BYTES);
        let buffer = &mut memory[aligned..][..CHUNK_BYTES];
        for chunk in (first..chunks).step_by(READERS as usize) {
            file.read_exact_at(buffer, u64::from(chunk) * CHUNK_BYTES as u64)?;
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counters_are_sectors_of_512_bytes() {
        let expected = Transferred {
            read: 2048.0,
            written: 4096.0,
        };
        assert_eq!(
            parse_counters("  1  2  4  5  6  7  8  9 0\n"),
            Some(expected)
        );
        assert_eq!(parse_counters("1 2 4"), None);
    }
}
