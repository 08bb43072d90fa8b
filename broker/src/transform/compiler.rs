//! Compiles modules in a child process. A compilation cannot be interrupted, and a module can make
//! it take unbounded time and memory, but a process can be killed. The child is this same program:
//! it writes the compiled module to the cache, where the broker finds it, and exits.

use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::path::Path;
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::Duration;

use rustix::process::{Resource, Rlimit, setrlimit};
use thalweg_platform::{Usage, platform};
use thalweg_smartmodule_host::limits::MODULE_BYTES_MAX;
use thalweg_smartmodule_host::{Allocation, Engine, Module, ModuleError};

/// First argument of this program when it compiles for a broker.
const COMPILE: &str = "compile-smartmodule";

/// Follows the cache's path when the broker allocates instances on demand.
const ON_DEMAND: &str = "on-demand";

/// Processor time for one module: real ones take 0.1 to 0.4 s. 32-bit boards are many times slower.
const PROCESSOR_SECONDS_MAX: u64 = if usize::BITS == 32 { 40 } else { 10 };

/// Wall-clock time for one module, excluding the time spent waiting for a core.
const TIME_MAX: Duration = Duration::from_secs(60);

/// Memory for one module: real ones take some 50 MiB.
const MEMORY_BYTES_MAX: u64 = 512 << 20;

/// How often the child's time and memory are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The child's nice value. At 19, a half-second compilation would take half a minute on a busy
/// machine, and the client that uploads the module would time out.
const NICENESS: i32 = 10;

/// Compiles the module on standard input into a cache and ends, if the program was started for
/// that.
pub(crate) fn serve() -> Option<ExitCode> {
    let mut arguments = std::env::args_os().skip(1);
    if arguments.next() != Some(OsString::from(COMPILE)) {
        return None;
    }
    let cache = arguments.next();
    let allocation = if arguments.any(|argument| argument == ON_DEMAND) {
        Allocation::OnDemand
    } else {
        Allocation::Pooled
    };
    Some(match perform(cache, allocation) {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            // The write fails if the broker has exited.
            let _closed = io::stdout().write_all(reason.as_bytes());
            ExitCode::FAILURE
        }
    })
}

fn perform(cache: Option<OsString>, allocation: Allocation) -> Result<(), String> {
    let cache = cache.ok_or("which cache?")?;
    let limit = Rlimit {
        current: Some(PROCESSOR_SECONDS_MAX),
        maximum: Some(PROCESSOR_SECONDS_MAX),
    };
    setrlimit(Resource::Cpu, limit).map_err(|error| error.to_string())?;
    // If this fails, the compilation only competes more with other processes.
    let _best_effort = rustix::process::nice(NICENESS);

    let mut module = Vec::new();
    let bytes_max = u64::try_from(MODULE_BYTES_MAX).expect("64 bits hold it") + 1;
    let mut input = io::stdin().lock().take(bytes_max);
    input
        .read_to_end(&mut module)
        .map_err(|error| error.to_string())?;

    let engine = Engine::compiling(Some(Path::new(&cache)), allocation)
        .map_err(|error| error.to_string())?;
    match Module::compile(&engine, &module) {
        Ok(_in_the_cache) => Ok(()),
        Err(ModuleError::Compile(reason)) => Err(reason),
        Err(error) => Err(error.to_string()),
    }
}

/// Has another process compile a module into the cache. Waits for it.
pub(super) fn compile(
    cache: &Path,
    allocation: Allocation,
    module: &[u8],
) -> Result<(), ModuleError> {
    let mut command = Command::new(platform().running_program());
    command.arg(COMPILE).arg(cache);
    command.args((allocation == Allocation::OnDemand).then_some(ON_DEMAND));
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let compiled = command.stderr(Stdio::null()).spawn().and_then(|mut child| {
        if let Some(mut input) = child.stdin.take() {
            // A child that exited early reports the reason on its output.
            let _ended = input.write_all(module);
        }
        watch(child, TIME_MAX, MEMORY_BYTES_MAX)
    });

    match compiled {
        Ok(None) => Ok(()),
        Ok(Some(reason)) => Err(ModuleError::Compile(reason)),
        Err(error) => Err(ModuleError::Compile(format!(
            "cannot start the compiler process: {error}"
        ))),
    }
}

/// Waits for a child, and kills it if it exceeds a limit. Returns the reason if it failed.
fn watch(mut child: Child, time_max: Duration, memory_max: u64) -> io::Result<Option<String>> {
    let mut waited = Duration::ZERO;
    let status = loop {
        if let Some(status) = child.try_wait()? {
            break status;
        }
        let excess = if waited > time_max && waited > time_max + run_queue_delay(&child) {
            Some(format!("it took longer than {} s", time_max.as_secs()))
        } else if Usage::of(child.id()).resident_bytes > memory_max {
            Some(format!(
                "it took more than {} MiB of memory",
                memory_max >> 20
            ))
        } else {
            None
        };
        if excess.is_some() {
            child.kill()?;
            child.wait()?;
            return Ok(excess);
        }
        std::thread::sleep(POLL_INTERVAL);
        waited += POLL_INTERVAL;
    };

    if status.success() {
        return Ok(None);
    }
    let mut message = String::new();
    if let Some(mut output) = child.stdout.take() {
        output.read_to_string(&mut message)?;
    }
    Ok(Some(if !message.is_empty() {
        message
    } else if status.code().is_none() {
        format!("it took longer than {PROCESSOR_SECONDS_MAX} s of CPU time, or was killed")
    } else {
        status.to_string()
    }))
}

/// How long a process has waited for a processor; zero if the kernel does not say.
fn run_queue_delay(child: &Child) -> Duration {
    let times = platform().kernel_report(&format!("{}/schedstat", child.id()));
    let nanos = times.split(' ').nth(1).and_then(|text| text.parse().ok());
    Duration::from_nanos(nanos.unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process(line: &str) -> Child {
        let mut command = Command::new("sh");
        command.args(["-c", line]).stdout(Stdio::piped());
        command.spawn().unwrap()
    }

    #[test]
    fn child_over_limit_is_killed_and_reason_reported() {
        let watched = |line, time_max, memory_max| {
            watch(process(line), Duration::from_millis(time_max), memory_max).unwrap()
        };
        assert_eq!(watched("exit 0", 60_000, u64::MAX), None);
        let message = watched("printf 'no such import'; exit 1", 60_000, u64::MAX);
        assert_eq!(message.as_deref(), Some("no such import"));
        let slow = watched("exec sleep 60", 30, u64::MAX).unwrap();
        assert!(slow.contains("longer than"), "{slow}");
        let large = watched("exec sleep 60", 60_000, 1).unwrap();
        assert!(large.contains("of memory"), "{large}");
        let ended = watched("kill -KILL $$", 60_000, u64::MAX).unwrap();
        assert!(ended.contains("of CPU time"), "{ended}");
    }
}
