//! Processes by id: their state, their resource usage, and signals.

use std::fs;
use std::process::Child;
use std::time::Duration;

use rustix::process::{Signal, kill_process, kill_process_group};

use crate::error::Context;
use crate::poll::poll;
use crate::{Error, Result};

/// Linux's `USER_HZ`.
const TICKS_PER_SECOND: f64 = 100.0;

/// The id of a single process other than init.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pid(rustix::process::Pid);

/// The resources that a process has used so far.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Usage {
    /// User and system time of all threads and of children that have exited, in seconds.
    pub cpu_seconds: f64,
    /// Resident memory in bytes.
    pub resident_bytes: u64,
}

/// The signal with this name, as `kill` takes it: `TERM` or `-TERM`.
///
/// # Errors
/// When it is not one that tests send.
pub fn signal_named(name: &str) -> Result<Signal> {
    Ok(match name.trim_start_matches('-') {
        "CONT" => Signal::CONT,
        "HUP" => Signal::HUP,
        "INT" => Signal::INT,
        "KILL" => Signal::KILL,
        "QUIT" => Signal::QUIT,
        "STOP" => Signal::STOP,
        "TERM" => Signal::TERM,
        _ => return Err(Error::Other(format!("unknown signal {name}"))),
    })
}

impl Pid {
    /// Takes a number, for example from a pid file.
    ///
    /// # Errors
    /// When it denotes init or a process group.
    pub fn new(raw: i32) -> Result<Self> {
        let pid = (raw > 1).then(|| rustix::process::Pid::from_raw(raw));
        pid.flatten()
            .map(Self)
            .ok_or_else(|| Error::Other(format!("{raw} is not a process that may be signalled")))
    }

    /// The id of a child.
    pub fn of(child: &Child) -> Self {
        Self(rustix::process::Pid::from_child(child))
    }

    /// The number.
    pub fn raw(self) -> i32 {
        self.0.as_raw_nonzero().get()
    }

    /// Whether the process exists and is not a zombie.
    pub fn is_alive(self) -> bool {
        self.state().is_some_and(|state| !"ZX".contains(state))
    }

    /// Whether a signal has suspended the process.
    pub fn is_stopped(self) -> bool {
        self.state() == Some('T')
    }

    fn state(self) -> Option<char> {
        if cfg!(not(target_os = "linux")) {
            let mut ps = std::process::Command::new("ps");
            let output = ps
                .args(["-o", "state=", "-p", &self.raw().to_string()])
                .output()
                .ok()?;
            return output.stdout.trim_ascii().first().copied().map(char::from);
        }
        stat_fields(&self.read("stat").ok()?).next()?.chars().next()
    }

    /// The command line, with spaces between the arguments.
    ///
    /// # Errors
    /// When the process is gone.
    pub fn command_line(self) -> Result<String> {
        Ok(self.read("cmdline")?.replace('\0', " "))
    }

    /// User and system time of the process itself, in hundredths of a second.
    ///
    /// # Errors
    /// When the process is gone.
    pub fn cpu_ticks(self) -> Result<u32> {
        ticks(&self.read("stat")?, 2).ok_or_else(|| self.no_usage())
    }

    /// CPU time and memory used so far.
    ///
    /// # Errors
    /// When the process has exited.
    pub fn usage(self) -> Result<Usage> {
        let ticks = ticks(&self.read("stat")?, 4).ok_or_else(|| self.no_usage())?;
        Ok(Usage {
            cpu_seconds: f64::from(ticks) / TICKS_PER_SECOND,
            resident_bytes: resident_bytes(&self.read("status")?).ok_or_else(|| self.no_usage())?,
        })
    }

    fn no_usage(self) -> Error {
        Error::Other(format!("process {} reports no resource usage", self.raw()))
    }

    fn read(self, file: &str) -> Result<String> {
        let path = format!("/proc/{}/{file}", self.raw());
        let bytes = fs::read(&path).context(|| format!("read {path}"))?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Sends a signal.
    ///
    /// # Errors
    /// When the process is gone.
    pub fn signal(self, signal: Signal) -> Result<()> {
        kill_process(self.0, signal).context(|| format!("signal process {}", self.raw()))
    }

    pub(crate) fn signal_group(self, signal: Signal) -> Result<()> {
        kill_process_group(self.0, signal).context(|| format!("signal group {}", self.raw()))
    }

    /// Sends SIGTERM, and SIGKILL if the process has not exited within the timeout.
    ///
    /// # Errors
    /// When the process cannot be signalled.
    pub fn stop(self, timeout: Duration) -> Result<()> {
        if !self.is_alive() {
            return Ok(());
        }
        self.signal(Signal::TERM)?;
        if poll(timeout, || Ok((!self.is_alive()).then_some(())))?.is_none() {
            #[expect(
                clippy::print_stderr,
                reason = "the caller continues, so this is a warning"
            )]
            {
                eprintln!("process {} ignores SIGTERM, killing it", self.raw());
            }
            self.signal(Signal::KILL)?;
        }
        Ok(())
    }
}

/// The fields of `/proc/<pid>/stat` after the name, which may contain spaces and parentheses.
fn stat_fields(stat: &str) -> impl Iterator<Item = &str> {
    let (_, fields) = stat.rsplit_once(')').unwrap_or_default();
    fields.split_whitespace()
}

/// The sum of the first `count` of utime, stime, cutime and cstime (fields 14 to 17).
fn ticks(stat: &str, count: usize) -> Option<u32> {
    let fields = Vec::from_iter(stat_fields(stat));
    let times = fields.get(11..11 + count)?.iter();
    times.map(|time| time.parse::<u32>().ok()).sum()
}

fn resident_bytes(status: &str) -> Option<u64> {
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(line.split_whitespace().next()?.parse::<u64>().ok()? * 1024)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_name_with_spaces_and_brackets_does_not_shift_the_fields() {
        let stat = "42 (a (b) c) S 1 2 3 4 5 6 7 8 9 10 100 50 3 1 20 0";
        assert_eq!(ticks(stat, 2), Some(150));
        assert_eq!(ticks(stat, 4), Some(154));
    }

    #[test]
    fn resident_memory_is_in_bytes() {
        let status = "Name: x\nVmRSS:\t  2048 kB\n";
        assert_eq!(resident_bytes(status), Some(2 * 1024 * 1024));
    }

    #[test]
    fn a_process_ends_by_its_id() {
        let mut child = Command::new("sleep").arg("60").spawn().unwrap();
        let pid = Pid::of(&child);
        assert!(pid.is_alive());
        pid.stop(Duration::from_secs(5)).unwrap();
        child.wait().unwrap();
        assert!(!pid.is_alive());
    }

    #[test]
    fn init_and_process_groups_are_not_accepted() {
        for raw in [1, 0, -1, -500] {
            assert!(Pid::new(raw).is_err(), "{raw}");
        }
    }
}
