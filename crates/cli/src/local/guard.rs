//! A process that cleans up after this one, however this one ends.
//!
//! The guard reads a pipe to which nothing is written. The kernel closes the other end even after
//! SIGKILL. The guard leads a process group of its own, so it survives a signal to this one's group.

use std::ffi::OsString;
use std::io::{self, PipeWriter};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitCode, Stdio};

use rustix::process::{Signal, getpid, kill_process_group};
use thalweg_platform::platform;

use crate::failure::Failure;

/// The first argument of a guard. The directory that it removes may follow.
pub(crate) const GUARD: &str = "--guard-of-parent";

/// A guard removes only a directory whose name starts with this.
pub(super) const DIRECTORY_PREFIX: &str = "thalweg-temporary-";

/// A running guard. Dropping it ends the guard without any cleanup.
pub(super) struct Guard {
    process: Child,
    pipe: PipeWriter,
}

impl Guard {
    /// Starts a guard that will remove the directory and kill the members of [`Self::group`].
    pub(super) fn start(directory: Option<&Path>) -> Result<Self, Failure> {
        let (input, pipe) = io::pipe().map_err(|cause| failure(&cause))?;
        let mut command = Command::new(platform().running_program());
        command.arg0("thalweg").arg(GUARD).args(directory);
        command
            .stdin(input)
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let process = command
            .process_group(0)
            .spawn()
            .map_err(|cause| failure(&cause))?;
        Ok(Self { process, pipe })
    }

    pub(super) fn group(&self) -> i32 {
        self.process.id().cast_signed()
    }

    /// A stream for a child. The guard then also waits for the end of that child.
    pub(super) fn lease(&self) -> Result<Stdio, Failure> {
        self.pipe
            .try_clone()
            .map(Stdio::from)
            .map_err(|cause| failure(&cause))
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        let _exited = self.process.kill().and_then(|()| self.process.wait());
    }
}

fn failure(cause: &io::Error) -> Failure {
    Failure::new("cannot start the process that cleans up").why(cause.to_string())
}

/// Runs a guard, given the arguments after [`GUARD`]. It has nowhere to report a failure.
pub(crate) fn serve(args: &[OsString]) -> ExitCode {
    let _closed = io::copy(&mut io::stdin(), &mut io::sink());
    if let Some(directory) = args.first().map(Path::new)
        && let Some(name) = directory.file_name()
        && name.to_string_lossy().starts_with(DIRECTORY_PREFIX)
    {
        let _never_created = std::fs::remove_dir_all(directory);
    }
    let _leads_no_group = kill_process_group(getpid(), Signal::KILL);
    ExitCode::FAILURE
}
