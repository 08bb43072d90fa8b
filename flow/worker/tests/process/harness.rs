//! Child processes that end with their test.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::{NamedTempFile, TempDir};
use thalweg_testkit::signal_named;

/// Reached only by a test that fails.
pub(crate) const TIME_LIMIT: Duration = Duration::from_secs(120);

pub(crate) const FREE_QUERY_PORTS: [(&str, &str); 2] = [
    ("THALWEG_FLOW_POSTGRES", "127.0.0.1:0"),
    ("THALWEG_FLOW_ARROW", "127.0.0.1:0"),
];

/// A worker may use the directories of the tests, unless a test removes this variable.
pub(crate) const ALLOWED_DIRECTORY: &str = "THALWEG_FLOW_ALLOW_DIRECTORY";

const PAUSE_MIN: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Waits for a state that lasts. The more the condition costs, the less often it is checked.
#[track_caller]
pub(crate) fn wait_until(what: &str, condition: impl FnMut() -> bool) {
    poll(what, PAUSE_MAX, condition);
}

/// Waits without backing off, for a state that passes or for the moment of a kill.
#[track_caller]
pub(crate) fn watch_until(what: &str, condition: impl FnMut() -> bool) {
    poll(what, PAUSE_MIN, condition);
}

#[track_caller]
fn poll(what: &str, pause_max: Duration, mut condition: impl FnMut() -> bool) {
    let started = Instant::now();
    while let attempt = Instant::now()
        && !condition()
    {
        let (cost, waited) = (attempt.elapsed(), started.elapsed());
        assert!(waited < TIME_LIMIT, "timed out waiting until {what}");
        // The checks take a twentieth of a long wait, and a short wait grows by at most a half.
        std::thread::sleep((cost * 20).min(waited / 2).clamp(PAUSE_MIN, pause_max));
    }
}

/// Reserves a port for the current test.
pub(crate) fn free_port() -> u16 {
    thalweg_testkit::free_port().unwrap()
}

/// Killed with SIGKILL when dropped.
pub(crate) struct Process {
    child: thalweg_testkit::Process,
    stdout: NamedTempFile,
    stderr: NamedTempFile,
}

impl Process {
    pub(crate) fn spawn(command: &mut Command) -> Self {
        let (stdout, stderr) = (NamedTempFile::new().unwrap(), NamedTempFile::new().unwrap());
        command
            .stdin(Stdio::null())
            .stdout(stdout.reopen().unwrap())
            .stderr(stderr.reopen().unwrap());
        Self {
            child: thalweg_testkit::Process::spawn(command).unwrap_or_else(|error| {
                panic!("{error}; scripts/setup.sh installs the tools of the tests")
            }),
            stdout,
            stderr,
        }
    }

    pub(crate) fn stdout(&self) -> String {
        fs::read_to_string(&self.stdout).unwrap()
    }

    pub(crate) fn stderr(&self) -> String {
        fs::read_to_string(&self.stderr).unwrap()
    }

    pub(crate) fn signal(&self, name: &str) {
        self.child.signal(signal_named(name).unwrap()).unwrap();
    }

    pub(crate) fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    #[track_caller]
    pub(crate) fn exit_code(&mut self) -> Option<i32> {
        watch_until("the process exits", || !self.is_running());
        self.child.wait().unwrap().code()
    }

    /// Returns its standard output.
    #[track_caller]
    pub(crate) fn succeeds(mut self) -> String {
        assert_eq!(self.exit_code(), Some(0));
        self.stdout()
    }

    /// Sends SIGTERM and requires a clean exit.
    #[track_caller]
    pub(crate) fn stops(self) {
        self.signal("TERM");
        self.succeeds();
    }

    #[track_caller]
    pub(crate) fn fails_with(mut self, message: &str) {
        assert_eq!(self.exit_code(), Some(1));
        assert!(self.stderr().contains(message), "expected: {message}");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        if std::thread::panicking() {
            eprintln!(
                "--- standard error of process {}\n{}",
                self.child.id(),
                self.stderr()
            );
        }
    }
}

/// A working directory for `thalweg-flow`.
pub(crate) struct Workspace(TempDir);

impl Workspace {
    /// With `script` as `job.sql`.
    pub(crate) fn new(script: &str) -> Self {
        let workspace = Self(TempDir::new().unwrap());
        workspace.write("job.sql", script);
        workspace
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), content).unwrap();
    }

    pub(crate) fn wipe_state(&self) {
        let state = self.path("thalweg-flow-state");
        if state.exists() {
            fs::remove_dir_all(state).unwrap();
        }
    }

    /// Records that a file has run, and returns whether this is the first time.
    pub(crate) fn note_run(&self, file: &str) -> bool {
        fs::File::create_new(self.path(&format!("{file}.has-run"))).is_ok()
    }

    /// With `FLOW_PREVIOUS_BIN`, that worker makes the first run of each file. A test that restarts
    /// its job then tests the upgrade of the job's connectors. `FLOW_BIN` replaces the built worker.
    fn worker(&self, arguments: &str) -> PathBuf {
        if let Some(previous) = std::env::var_os("FLOW_PREVIOUS_BIN")
            && let ["run", file, ..] = arguments.split_whitespace().collect::<Vec<_>>()[..]
            && self.note_run(file)
        {
            return previous.into();
        }
        std::env::var_os("FLOW_BIN")
            .map_or(env!("CARGO_BIN_EXE_thalweg-flow").into(), PathBuf::from)
    }

    /// Arguments are separated by spaces.
    pub(crate) fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(self.worker(arguments));
        command
            .args(arguments.split_whitespace())
            .current_dir(&self.0)
            .env_clear()
            .envs(FREE_QUERY_PORTS)
            .env("TZ", "UTC")
            .env(ALLOWED_DIRECTORY, std::env::temp_dir())
            .env("TMPDIR", self.0.path());
        command
    }

    pub(crate) fn flow(&self, arguments: &str) -> Process {
        Process::spawn(&mut self.command(arguments))
    }

    /// Writes a self-signed `cert.pem` for 127.0.0.1 and its `key.pem`. Returns the certificate's
    /// path.
    pub(crate) fn certificate(&self) -> String {
        let arguments = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem -subj /CN=localhost
            -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE";
        Process::spawn(
            Command::new("openssl")
                .args(arguments.split_whitespace())
                .current_dir(&self.0),
        )
        .succeeds();
        self.path("cert.pem").display().to_string()
    }

    pub(crate) fn run(&self) -> Process {
        self.flow("run job.sql")
    }
}
