//! A child process that cannot outlive this process.
//!
//! A process can set the parent-death signal only for itself. So each child starts as this program,
//! sets the signal, and then executes its own program. The signal is sent when the spawning
//! *thread* ends, so only the main thread starts children. Where the system has no such signal, a
//! [`Guard`] kills each child that runs in the background.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, getppid, kill_process};
use thalweg_platform::platform;
use tokio::time::{sleep, timeout};

use super::guard::Guard;
use crate::failure::Failure;

/// The first argument of a child. The parent's process id, the program and its arguments follow.
pub(crate) const CHILD_OF: &str = "--child-of";

/// The text that a broker prints once it serves clients.
pub(super) const BROKER_READY: &str = "started, ready in ";

/// Between two checks whether a child is ready or has exited.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A child that takes longer to stop is killed, which loses nothing that was acknowledged.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// These configure another broker or connect to another cluster, as do all that start with
/// `KAFKA_`. With `THALWEG_USER`, a broker would change its user, which cancels the signal.
const FOREIGN_VARIABLES: [&str; 6] = [
    "CLUSTER_ID",
    "THALWEG_CONFIG",
    "THALWEG_FLOW_POOL",
    "THALWEG_FLOW_QUERY_SASL",
    "THALWEG_USER",
    "THALWEG_VOLUMES",
];

/// Lets the clients of a worker's PostgreSQL listener create, fill and drop tables.
const POSTGRES_WRITES: &str = "THALWEG_FLOW_POSTGRES_WRITES";

/// Replaces this process with the child's program, given the arguments after [`CHILD_OF`]. Returns
/// only if that fails.
pub(crate) fn become_child(args: &[OsString]) -> Failure {
    let [parent, program, arguments @ ..] = args else {
        return Failure::new(format!("{CHILD_OF} needs a process id and a program"));
    };
    if let Some(Err(cause)) = platform().tie_to_parent().map(|tie| tie()) {
        return Failure::new(format!("cannot tie this process to its parent: {cause}"));
    }
    // A parent that died before that call has caused no signal.
    if *parent != *Pid::as_raw(getppid()).to_string() {
        return Failure::new("the parent process has exited");
    }
    let cause = Command::new(program).args(arguments).exec();
    Failure::new(format!("cannot run {}: {cause}", program.display()))
}

/// Creates the directory for the children's data and logs, and returns its absolute path.
pub(super) fn create_directory(path: &Path) -> Result<PathBuf, Failure> {
    let created = fs::create_dir_all(path).and_then(|()| std::path::absolute(path));
    created.map_err(|cause| cannot_write(path, &cause))
}

pub(super) fn cannot_write(path: &Path, cause: &io::Error) -> Failure {
    Failure::new(format!("cannot write to {}", path.display()))
        .why(cause.to_string())
        .fix("choose another directory with --data DIR")
}

/// The path of this program.
pub(super) fn own_program() -> Result<PathBuf, Failure> {
    std::env::current_exe()
        .map_err(|cause| Failure::new("cannot find this program's file").why(cause.to_string()))
}

/// A command that runs `program` by way of [`become_child`].
fn tied_command(program: &Path) -> Command {
    let mut command = Command::new(platform().running_program());
    command.args([CHILD_OF, &std::process::id().to_string()]);
    command.arg(program);
    command
}

/// The file that receives a child's output.
struct Log {
    path: PathBuf,
    /// Where the output of this run begins.
    start: u64,
}

/// A child process, which is killed on drop.
pub(super) struct Child {
    /// The name used in messages, such as "the broker".
    name: String,
    process: std::process::Child,
    log: Option<Log>,
    _guard: Option<Guard>,
}

impl Child {
    /// Appends the program's output to `log`.
    pub(super) fn start(
        name: &str,
        program: &Path,
        arguments: &[&dyn AsRef<OsStr>],
        input: Stdio,
        log: PathBuf,
    ) -> Result<Self, Failure> {
        let open = || {
            let file = OpenOptions::new().create(true).append(true).open(&log)?;
            Ok((file.metadata()?.len(), file.try_clone()?, file))
        };
        let (start, stdout, stderr) = open().map_err(|cause| cannot_write(&log, &cause))?;
        let mut command = tied_command(program);
        command.args(arguments);
        for (variable, _) in std::env::vars_os() {
            let name = variable.to_string_lossy();
            if name.starts_with("KAFKA_") || FOREIGN_VARIABLES.contains(&&*name) {
                command.env_remove(&variable);
            }
        }

        // Unlike the flag, the variable leaves a choice of the user in force.
        if std::env::var_os(POSTGRES_WRITES).is_none() {
            command.env(POSTGRES_WRITES, "on");
        }

        let needs_guard = platform().tie_to_parent().is_none();
        let guard = needs_guard.then(|| Guard::start(None)).transpose()?;
        // Ctrl-C reaches only the parent, which stops its children in order.
        command.process_group(guard.as_ref().map_or(0, Guard::group));
        command.stdin(input).stdout(stdout).stderr(stderr);
        Self::spawn(name, &mut command, Some(Log { path: log, start }), guard)
    }

    /// Starts a child that shares this process's output and process group, so that it can show
    /// progress and prompt on the terminal. Ctrl-C reaches it directly.
    #[cfg(feature = "schemas")]
    pub(super) fn start_in_foreground(
        name: &str,
        program: &Path,
        argument: &str,
    ) -> Result<Self, Failure> {
        Self::spawn(name, tied_command(program).arg(argument), None, None)
    }

    fn spawn(
        name: &str,
        command: &mut Command,
        log: Option<Log>,
        guard: Option<Guard>,
    ) -> Result<Self, Failure> {
        let process = command
            .spawn()
            .map_err(|cause| Failure::new(format!("cannot start {name}")).why(cause.to_string()))?;

        Ok(Self {
            name: name.to_owned(),
            process,
            log,
            _guard: guard,
        })
    }

    pub(super) fn id(&self) -> u32 {
        self.process.id()
    }

    /// The child's output so far. A log that cannot be read counts as empty.
    pub(super) fn output(&self) -> String {
        let mut bytes = Vec::new();
        if let Some(log) = &self.log {
            let _partial = File::open(&log.path).and_then(|mut file| {
                file.seek(SeekFrom::Start(log.start))?;
                file.read_to_end(&mut bytes)
            });
        }
        String::from_utf8_lossy(&bytes).into_owned()
    }

    pub(super) fn status(&mut self) -> Option<ExitStatus> {
        self.process.try_wait().ok().flatten()
    }

    /// A failure that describes the child's exit, or `None` while it runs.
    pub(super) fn exit(&mut self) -> Option<Failure> {
        self.status().map(|status| self.failure(status))
    }

    pub(super) fn failure(&self, status: ExitStatus) -> Failure {
        let output = self.output();
        let last = output.lines().rfind(|line| !line.trim().is_empty());
        let mut failure = Failure::new(format!("{} exited ({status})", self.name));
        if let Some(log) = &self.log {
            failure = failure.fix(format!("read its log, {}", log.path.display()));
        }
        // A child that was killed by a signal has logged no reason.
        match last.filter(|_| status.code().is_some_and(|code| code != 0)) {
            Some(last) => failure.why(last.trim().trim_start_matches("error: ")),
            None => failure,
        }
    }

    pub(super) async fn wait(&mut self) -> ExitStatus {
        loop {
            if let Some(status) = self.status() {
                return status;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Sends SIGTERM to the running children, and waits until all have exited.
    pub(super) async fn stop_all(mut children: Vec<Self>) {
        for child in &mut children {
            // The PID of a reaped child may have been reused.
            if child.status().is_none() {
                let _exited = kill_process(Pid::from_child(&child.process), Signal::TERM);
            }
        }
        let all_exit = async {
            for child in &mut children {
                child.wait().await;
            }
        };
        let _killed_if_late = timeout(STOP_TIMEOUT, all_exit).await;
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        let _exited = self.process.kill().and_then(|()| self.process.wait());
    }
}
