//! CPU time by thread, from the scheduler's nanosecond counters.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};
use thalweg_testkit::Pid;

/// The name given to Thalweg's main thread. Its real one is the binary's, which unnamed threads
/// inherit.
pub(super) const SHARD: &str = "shard";
/// Thalweg's network threads, without their numbers.
pub(super) const NETWORK: &str = "net";
/// The JVM's just-in-time compilers, as the kernel shortens their names.
const COMPILERS: [&str; 2] = ["C1 CompilerThre", "C2 CompilerThre"];

/// A thread and its CPU time.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Thread {
    pub(super) process: Pid,
    /// Threads of one pool have the same name.
    pub(super) name: String,
    pub(super) seconds: f64,
}

impl Thread {
    /// Whether it is one of a JVM's just-in-time compilers, whose work ends once the JVM is warm.
    pub(super) fn is_compiler(&self) -> bool {
        COMPILERS.contains(&self.name.as_str())
    }
}

/// The threads of some processes, by thread id.
#[derive(Debug, Default)]
pub(super) struct Threads(BTreeMap<i32, Thread>);

impl Threads {
    /// Reads each thread's CPU time since it started.
    pub(super) fn read(processes: &[Pid]) -> Result<Self> {
        let mut threads = BTreeMap::new();
        for &process in processes {
            for task in fs::read_dir(format!("/proc/{}/task", process.raw()))? {
                let task = task?;
                let read = |file: &str| fs::read_to_string(task.path().join(file));
                let (Ok(name), Ok(counters)) = (read("comm"), read("schedstat")) else {
                    // The thread has ended since the listing.
                    continue;
                };
                let id: i32 = task.file_name().to_string_lossy().parse()?;
                let nanos = counters.split(' ').next().context("an empty schedstat")?;
                let thread = Thread {
                    process,
                    name: pool_name(name.trim_end(), id == process.raw()).to_owned(),
                    seconds: Duration::from_nanos(nanos.parse()?).as_secs_f64(),
                };
                threads.insert(id, thread);
            }
        }
        Ok(Self(threads))
    }

    /// Sets the niceness of the JIT compilers. Only root may raise their priority.
    pub(super) fn renice_compilers(&self, niceness: i32) {
        let compilers = self.0.iter().filter(|(_, thread)| thread.is_compiler());
        for id in compilers.filter_map(|(&id, _)| rustix::process::Pid::from_raw(id)) {
            if let Err(error) = rustix::process::setpriority_process(Some(id), niceness) {
                eprintln!("the JVM's compilers keep their priority, and may need longer: {error}");
                return;
            }
        }
    }

    /// Each thread's CPU time since an earlier reading.
    pub(super) fn since(mut self, before: &Self) -> Self {
        for (id, thread) in &mut self.0 {
            thread.seconds -= before.0.get(id).map_or(0.0, |earlier| earlier.seconds);
        }
        self
    }

    /// The seconds of all threads that `is_counted` selects.
    pub(super) fn seconds(&self, is_counted: impl Fn(&Thread) -> bool) -> f64 {
        let counted = self.0.values().filter(|thread| is_counted(thread));
        counted.fold(0.0, |sum, thread| sum + thread.seconds)
    }

    /// The ids of the threads of one pool.
    pub(super) fn ids_of(&self, name: &str) -> Vec<i32> {
        let named = self.0.iter().filter(|(_, thread)| thread.name == name);
        named.map(|(&id, _)| id).collect()
    }

    /// The threads of one pool.
    pub(super) fn named<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Thread> {
        self.0.values().filter(move |thread| thread.name == name)
    }

    /// The thread with the most CPU time.
    pub(super) fn busiest(&self) -> Option<&Thread> {
        self.0
            .values()
            .max_by(|a, b| a.seconds.total_cmp(&b.seconds))
    }

    /// The seconds of each pool.
    pub(super) fn by_name(&self) -> BTreeMap<String, f64> {
        let mut pools = BTreeMap::new();
        for thread in self.0.values() {
            *pools.entry(thread.name.clone()).or_default() += thread.seconds;
        }
        pools
    }

    /// How far the least busy network thread of a process is below its busiest, as a fraction; the
    /// worst over the processes.
    pub(super) fn network_spread(&self) -> Option<f64> {
        let pairs = self.named(NETWORK).flat_map(|high| {
            let is_sibling =
                move |low: &&Thread| low.process == high.process && !std::ptr::eq(*low, high);
            let siblings = self.named(NETWORK).filter(is_sibling);
            siblings.map(move |low| 1.0 - low.seconds / high.seconds)
        });
        pairs.reduce(f64::max)
    }
}

/// How often the running threads of these processes have gone to sleep.
pub(super) fn wake_ups(processes: &[Pid]) -> Result<f64> {
    let mut sum = 0.0;
    for process in processes {
        for task in fs::read_dir(format!("/proc/{}/task", process.raw()))? {
            // A thread that has ended since the listing has no status.
            let status = fs::read_to_string(task?.path().join("status")).unwrap_or_default();
            let count = status
                .lines()
                .find_map(|it| it.strip_prefix("voluntary_ctxt_switches:"));
            sum += count.unwrap_or("0").trim().parse::<f64>()?;
        }
    }
    Ok(sum)
}

fn pool_name(name: &str, is_main: bool) -> &str {
    if is_main && name != "java" {
        return SHARD;
    }
    name.trim_end_matches(|c: char| c.is_ascii_digit() || matches!(c, '-' | '#' | ' '))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn threads(all: &[(i32, &str, f64)]) -> Threads {
        let numbered = (100..).zip(all).map(|(id, &(process, name, seconds))| {
            let thread = Thread {
                process: Pid::new(process).unwrap(),
                name: pool_name(name, id == process).to_owned(),
                seconds,
            };
            (id, thread)
        });
        Threads(numbered.collect())
    }

    #[test]
    fn pool_time_is_summed_between_two_readings() {
        let before = threads(&[(100, "thalweg", 1.0), (100, "net-0", 1.0)]);
        let after = threads(&[
            (100, "thalweg", 4.0),
            (100, "net-0", 2.0),
            (100, "net-1", 0.5),
            (100, "thalweg", 0.25),
        ]);
        let used = after.since(&before);
        let expected = [("net", 1.5), ("shard", 3.0), ("thalweg", 0.25)];
        assert_eq!(
            used.by_name(),
            expected
                .map(|(name, seconds)| (name.to_owned(), seconds))
                .into()
        );
        assert_eq!(used.busiest().unwrap().name, SHARD);
    }

    #[test]
    fn the_spread_compares_threads_of_one_process() {
        let mut all = vec![(2, "net-0", 1.0), (3, "net-0", 8.0)];
        assert_eq!(threads(&all).network_spread(), None);
        all.push((3, "net-1", 6.0));
        assert_eq!(threads(&all).network_spread(), Some(0.25));
    }

    #[test]
    fn a_running_process_has_its_main_thread() {
        let own = Pid::new(i32::try_from(std::process::id()).unwrap()).unwrap();
        let threads = Threads::read(&[own]).unwrap();
        assert_eq!(threads.named(SHARD).count(), 1);
        assert!(threads.seconds(|_| true) > 0.0);
    }
}
