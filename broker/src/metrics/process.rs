//! Resource usage of this process, from the operating system.

use std::fs;
use std::path::Path;
use std::time::Duration;

use rustix::fs::statvfs;
use rustix::process::{Pid, Resource, getrlimit};
use rustix::thread::{CpuSet, sched_getaffinity};
use rustix::time::{ClockId, clock_gettime};

pub(crate) use crate::scheduler::stalls::own_thread_cpu;

/// The unit of the CPU times in `/proc`.
pub(crate) const CLOCK_TICK: Duration = Duration::from_millis(10);

/// Resource usage of this process. Unavailable values are 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Process {
    /// Processor time in user and system mode.
    pub(crate) cpu: Duration,
    pub(crate) resident_bytes: u64,
    pub(crate) virtual_bytes: u64,
    pub(crate) open_fds: u64,
    /// None if there is no limit.
    pub(crate) max_fds: Option<u64>,
    pub(crate) threads: u64,
    pub(crate) disk_read_bytes: u64,
    pub(crate) disk_written_bytes: u64,
}

impl Process {
    /// Reads the current values.
    pub(crate) fn read() -> Self {
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        let io = fs::read_to_string("/proc/self/io").unwrap_or_default();
        let cpu = clock_gettime(ClockId::ProcessCPUTime);
        let open_fds = fs::read_dir("/proc/self/fd").map_or(0, Iterator::count);
        Self {
            cpu: Duration::try_from(cpu).unwrap_or_default(),
            resident_bytes: field(&status, "VmRSS:") * 1024,
            virtual_bytes: field(&status, "VmSize:") * 1024,
            // Do not count the descriptor that listed the folder.
            open_fds: u64::try_from(open_fds)
                .unwrap_or(u64::MAX)
                .saturating_sub(1),
            max_fds: getrlimit(Resource::Nofile).current,
            threads: field(&status, "Threads:"),
            disk_read_bytes: field(&io, "read_bytes:"),
            disk_written_bytes: field(&io, "write_bytes:"),
        }
    }
}

/// The letter for the state of a thread of this process: `R` if it runs or waits for a core, and `D`
/// if it sleeps uninterruptibly.
pub(crate) fn thread_state(thread: Pid) -> Option<char> {
    let path = format!("/proc/self/task/{}/stat", thread.as_raw_nonzero());
    let stat = fs::read_to_string(path).ok()?;
    stat.rsplit(')').next()?.trim_start().chars().next()
}

/// How long the calling thread has been runnable without a core; zero if the kernel does not report
/// it.
pub(crate) fn own_thread_delay() -> Duration {
    let stat = fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    let nanos = stat.split(' ').nth(1).and_then(|it| it.parse().ok());
    Duration::from_nanos(nanos.unwrap_or(0))
}

/// The time for which the cores that this thread may use have had nothing to run, if the kernel
/// reports it. Some sandboxes report zero.
pub(crate) fn idle_time() -> Option<Duration> {
    let stat = fs::read_to_string("/proc/stat").ok()?;
    Some(idle_time_of(&stat, &sched_getaffinity(None).ok()?)).filter(|idle| !idle.is_zero())
}

fn idle_time_of(stat: &str, cores: &CpuSet) -> Duration {
    let own = stat.lines().filter_map(|line| {
        let (number, times) = line.strip_prefix("cpu")?.split_once(' ')?;
        let number: usize = number.parse().ok()?;
        // `idle` and `iowait` are the fourth and fifth times.
        (number < CpuSet::MAX_CPU && cores.is_set(number))
            .then(|| times.split_whitespace().skip(3).take(2))
    });
    sum_of_ticks(own.flatten())
}

/// CPU time of a thread of this process as of its last scheduler tick; zero if the kernel does not
/// report it.
pub(crate) fn scheduled_time(thread: Pid) -> Duration {
    let path = format!("/proc/self/task/{}/schedstat", thread.as_raw_nonzero());
    let stat = fs::read_to_string(path).unwrap_or_default();
    let nanos = stat.split(' ').next().and_then(|it| it.parse().ok());
    Duration::from_nanos(nanos.unwrap_or(0))
}

/// CPU time of a thread of this process, in steps of 10 ms.
pub(crate) fn thread_cpu(thread: Pid) -> Duration {
    let path = format!("/proc/self/task/{}/stat", thread.as_raw_nonzero());
    let stat = fs::read_to_string(path).unwrap_or_default();
    // `utime` and `stime` are the 12th and 13th fields after the name.
    let fields = stat.rsplit(')').next().unwrap_or_default();
    sum_of_ticks(fields.split_whitespace().skip(11).take(2))
}

fn sum_of_ticks<'a>(fields: impl Iterator<Item = &'a str>) -> Duration {
    let ticks: u64 = fields.filter_map(|it| it.parse::<u64>().ok()).sum();
    let tick_ms = u64::from(CLOCK_TICK.subsec_millis());
    Duration::from_millis(ticks.saturating_mul(tick_ms))
}

/// The volume that a folder is on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Volume {
    pub(crate) bytes: u64,
    /// The space available to this process.
    pub(crate) free_bytes: u64,
}

impl Volume {
    /// Reads the volume's size, or returns `None` if `statvfs` fails.
    pub(crate) fn of(folder: &Path) -> Option<Self> {
        let volume = statvfs(folder).ok()?;
        Some(Self {
            bytes: volume.f_blocks.saturating_mul(volume.f_frsize),
            free_bytes: volume.f_bavail.saturating_mul(volume.f_frsize),
        })
    }
}

/// Parses the number on the line that starts with `name`.
fn field(status: &str, name: &str) -> u64 {
    let line = status.lines().find_map(|line| line.strip_prefix(name));
    let number = line.and_then(|line| line.split_whitespace().next());
    number
        .and_then(|number| number.parse().ok())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_time_counts_only_the_permitted_cores() {
        let stat = "cpu  9 9 9 110 11 9\ncpu0 9 9 9 100 10 9\ncpu1 9 9 9 10 1 9\nintr 9 9 9 9 9\n";
        let mut cores = CpuSet::new();
        cores.set(1);
        assert_eq!(idle_time_of(stat, &cores), CLOCK_TICK * 11);
    }

    #[test]
    fn thread_cpu_time_is_read_by_thread_id() {
        while own_thread_cpu() < Duration::from_millis(40) {}
        let read = thread_cpu(rustix::thread::gettid());
        assert!(
            read >= Duration::from_millis(20) && read <= own_thread_cpu(),
            "{read:?}"
        );
    }

    #[test]
    fn process_and_volume_statistics_are_plausible() {
        let process = Process::read();
        assert!(process.resident_bytes > 1 << 20, "{process:?}");
        assert!(process.virtual_bytes >= process.resident_bytes);
        assert!(process.threads >= 1 && process.open_fds >= 3);
        assert!(process.max_fds.is_none_or(|max| max > process.open_fds));
        let volume = Volume::of(Path::new("/")).unwrap();
        assert!(volume.bytes >= volume.free_bytes && volume.bytes > 0);
        assert_eq!(Volume::of(Path::new("/there/is/nothing")), None);
    }
}
