//! Resource usage of this process, from the operating system.

use std::fs;
use std::path::Path;
use std::time::Duration;

use rustix::fs::statvfs;
use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};
use thalweg_platform::{ThreadId, Usage, kernel_number, platform};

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
        let usage = Usage::own();
        let io = platform().kernel_report("self/io");
        let cpu = clock_gettime(ClockId::ProcessCPUTime);
        let descriptors = fs::read_dir("/proc/self/fd").or_else(|_| fs::read_dir("/dev/fd"));
        let open_fds = descriptors.map_or(0, Iterator::count);
        Self {
            cpu: Duration::try_from(cpu).unwrap_or_default(),
            resident_bytes: usage.resident_bytes,
            virtual_bytes: usage.virtual_bytes,
            // Do not count the descriptor that listed the folder.
            open_fds: u64::try_from(open_fds)
                .unwrap_or(u64::MAX)
                .saturating_sub(1),
            max_fds: getrlimit(Resource::Nofile).current,
            threads: usage.threads,
            disk_read_bytes: kernel_number(&io, "read_bytes:").unwrap_or(0),
            disk_written_bytes: kernel_number(&io, "write_bytes:").unwrap_or(0),
        }
    }
}

/// The letter for the state of a thread of this process: `R` if it runs or waits for a core, and `D`
/// if it sleeps uninterruptibly.
pub(crate) fn thread_state(thread: ThreadId) -> Option<char> {
    let stat = platform().kernel_report(&format!("self/task/{}/stat", thread.0));
    stat.rsplit(')').next()?.trim_start().chars().next()
}

/// How long the calling thread has been runnable without a core; zero if the kernel does not report
/// it.
pub(crate) fn own_thread_delay() -> Duration {
    let stat = platform().kernel_report("thread-self/schedstat");
    let nanos = stat.split(' ').nth(1).and_then(|it| it.parse().ok());
    Duration::from_nanos(nanos.unwrap_or(0))
}

/// The time for which the cores that this thread may use have had nothing to run, if the kernel
/// reports it. Some sandboxes report zero.
pub(crate) fn idle_time() -> Option<Duration> {
    let stat = platform().kernel_report("stat");
    Some(idle_time_of(&stat, &platform().permitted_cores()?)).filter(|idle| !idle.is_zero())
}

fn idle_time_of(stat: &str, cores: &[usize]) -> Duration {
    let own = stat.lines().filter_map(|line| {
        let (number, times) = line.strip_prefix("cpu")?.split_once(' ')?;
        let number: usize = number.parse().ok()?;
        // `idle` and `iowait` are the fourth and fifth times.
        cores
            .contains(&number)
            .then(|| times.split_whitespace().skip(3).take(2))
    });
    sum_of_ticks(own.flatten())
}

/// CPU time of a thread of this process as of its last scheduler tick; zero if the kernel does not
/// report it.
pub(crate) fn scheduled_time(thread: ThreadId) -> Duration {
    let stat = platform().kernel_report(&format!("self/task/{}/schedstat", thread.0));
    let nanos = stat.split(' ').next().and_then(|it| it.parse().ok());
    Duration::from_nanos(nanos.unwrap_or(0))
}

/// CPU time of a thread of this process, in steps of 10 ms.
pub(crate) fn thread_cpu(thread: ThreadId) -> Duration {
    let stat = platform().kernel_report(&format!("self/task/{}/stat", thread.0));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_time_counts_only_the_permitted_cores() {
        let stat = "cpu  9 9 9 110 11 9\ncpu0 9 9 9 100 10 9\ncpu1 9 9 9 10 1 9\nintr 9 9 9 9 9\n";
        assert_eq!(idle_time_of(stat, &[1]), CLOCK_TICK * 11);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn thread_cpu_time_is_read_by_thread_id() {
        while own_thread_cpu() < Duration::from_millis(40) {}
        let read = thread_cpu(platform().thread_id());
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
