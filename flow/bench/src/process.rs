//! Child processes, and their CPU time and memory according to `/proc`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;
use thalweg_testkit::Signal;

use crate::Result;

/// Linux's `USER_HZ`.
const TICKS_PER_SECOND: f64 = 100.0;

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Usage {
    /// User and system time of all threads.
    pub(crate) cpu_seconds: f64,
    /// The peak resident set size.
    pub(crate) peak_mib: f64,
}

/// Killed with SIGKILL when dropped.
pub(crate) struct Process {
    pub(crate) child: thalweg_testkit::Process,
    stderr: NamedTempFile,
}

/// The CPU time of the process or thread with this directory under `/proc`, and of its children
/// that have ended.
pub(crate) fn cpu_seconds(directory: &Path) -> Result<f64> {
    let stat = fs::read_to_string(directory.join("stat"))?;
    let (_, fields) = stat.rsplit_once(") ").ok_or("unknown format of /proc")?;
    let ticks = fields.split(' ').skip(11).take(4);
    ticks
        .map(|ticks| Ok(ticks.parse::<f64>()? / TICKS_PER_SECOND))
        .sum()
}

impl Process {
    pub(crate) fn spawn(command: &mut Command) -> Result<Self> {
        let stderr = NamedTempFile::new()?;
        let child = thalweg_testkit::Process::spawn(command.stderr(stderr.reopen()?))?;
        Ok(Self { child, stderr })
    }

    pub(crate) fn directory(&self) -> PathBuf {
        format!("/proc/{}", self.child.id()).into()
    }

    /// Returns how often its threads have gone to sleep.
    pub(crate) fn wake_ups(&self) -> Result<f64> {
        let of_thread = |thread: fs::DirEntry| {
            let status = fs::read_to_string(thread.path().join("status")).ok()?;
            let count = status
                .lines()
                .find_map(|it| it.strip_prefix("voluntary_ctxt_switches:"))?;
            count.trim().parse::<f64>().ok()
        };
        Ok(fs::read_dir(self.directory().join("task"))?
            .flatten()
            .filter_map(of_thread)
            .sum())
    }

    /// None once the process has exited.
    pub(crate) fn peak_mib(&self) -> Option<f64> {
        let status = fs::read_to_string(self.directory().join("status")).ok()?;
        let kib = status.split_once("VmHWM:")?.1.split_whitespace().next()?;
        Some(kib.parse::<f64>().ok()? / 1024.0)
    }

    /// Waits until the process has logged this text.
    pub(crate) fn await_log(&self, text: &str) -> Result {
        while !fs::read_to_string(&self.stderr)?.contains(text) {
            if self.peak_mib().is_none() {
                return self.fail("the process has ended");
            }
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(())
    }

    /// An error with what the process has logged.
    pub(crate) fn fail<T>(&self, cause: impl std::fmt::Display) -> Result<T> {
        Err(format!("{cause}\n{}", fs::read_to_string(&self.stderr)?).into())
    }

    /// Sends SIGTERM and waits for a successful exit.
    pub(crate) fn stop(self) -> Result<Usage> {
        self.child.signal(Signal::TERM)?;
        self.finish()
    }

    /// Waits for a successful exit.
    pub(crate) fn finish(self) -> Result<Usage> {
        self.watch(|| ())
    }

    /// Also returns the CPU seconds of the thread that has used most.
    pub(crate) fn finish_with_busiest_thread(self) -> Result<(Usage, f64)> {
        let (tasks, mut busiest) = (self.directory().join("task"), 0.0);
        // A thread's figure disappears with it.
        let usage = self.watch(|| {
            let threads = fs::read_dir(&tasks).into_iter().flatten().flatten();
            let seconds = threads.filter_map(|thread| cpu_seconds(&thread.path()).ok());
            busiest = seconds.fold(busiest, f64::max);
        })?;
        Ok((usage, busiest))
    }

    fn watch(mut self, mut sample: impl FnMut()) -> Result<Usage> {
        let mut peak_mib = 0.0;
        while let Some(peak) = self.peak_mib() {
            peak_mib = peak.max(peak_mib);
            sample();
            std::thread::sleep(Duration::from_millis(10));
        }
        let cpu_seconds = cpu_seconds(&self.directory())?;
        match self.child.wait()? {
            status if status.success() => Ok(Usage {
                cpu_seconds,
                peak_mib,
            }),
            status => self.fail(status),
        }
    }
}
