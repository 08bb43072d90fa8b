//! Child processes that do not outlive their owner.

use std::os::unix::process::CommandExt;
use std::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command, ExitStatus};
use std::time::Duration;

use crate::error::Context;
use crate::poll::poll;
use crate::{Error, Pid, Result, Signal};

/// A child process. It is killed with SIGKILL when dropped.
#[derive(Debug)]
pub struct Process {
    child: Child,
    is_group: bool,
    /// Once the child is reaped, its id may belong to another process.
    is_reaped: bool,
    is_detached: bool,
}

impl Process {
    /// Starts a command with the standard streams that it specifies.
    ///
    /// # Errors
    /// When the program cannot be run.
    pub fn spawn(command: &mut Command) -> Result<Self> {
        let child = command.spawn();
        Ok(Self {
            child: child.context(|| format!("run {}", command.get_program().display()))?,
            is_group: false,
            is_reaped: false,
            is_detached: false,
        })
    }

    /// Starts a command in a new process group, so that signals also reach its children.
    ///
    /// # Errors
    /// When the program cannot be run.
    pub fn spawn_group(command: &mut Command) -> Result<Self> {
        let mut process = Self::spawn(command.process_group(0))?;
        process.is_group = true;
        Ok(process)
    }

    /// The process id as a number.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// The process id.
    pub fn pid(&self) -> Pid {
        Pid::of(&self.child)
    }

    /// The pipe to standard input, if there is one.
    pub fn stdin(&mut self) -> &mut Option<ChildStdin> {
        &mut self.child.stdin
    }

    /// The pipe from standard output, if there is one.
    pub fn stdout(&mut self) -> &mut Option<ChildStdout> {
        &mut self.child.stdout
    }

    /// The pipe from standard error, if there is one.
    pub fn stderr(&mut self) -> &mut Option<ChildStderr> {
        &mut self.child.stderr
    }

    /// Sends a signal to the process, or to its group if it has one.
    ///
    /// # Errors
    /// When no process is left to receive it.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        if self.is_group {
            self.pid().signal_group(signal)
        } else if self.is_reaped {
            Err(Error::Other(format!("process {} has exited", self.id())))
        } else {
            self.pid().signal(signal)
        }
    }

    /// The exit status, if the process has exited.
    ///
    /// # Errors
    /// When the system call fails.
    pub fn try_wait(&mut self) -> Result<Option<ExitStatus>> {
        let status = self.child.try_wait();
        let status = status.context(|| format!("wait for process {}", self.id()))?;
        self.is_reaped = status.is_some();
        Ok(status)
    }

    /// Waits until the process exits.
    ///
    /// # Errors
    /// When the system call fails.
    pub fn wait(&mut self) -> Result<ExitStatus> {
        let status = self.child.wait();
        self.is_reaped = status.is_ok();
        status.context(|| format!("wait for process {}", self.id()))
    }

    /// Waits until the process exits; `None` if it still runs after the timeout.
    ///
    /// # Errors
    /// When the system call fails.
    pub fn wait_timeout(&mut self, timeout: Duration) -> Result<Option<ExitStatus>> {
        poll(timeout, || self.try_wait())
    }

    /// Sends SIGKILL and waits. The process may have exited already.
    ///
    /// # Errors
    /// When waiting fails.
    pub fn kill(&mut self) -> Result<ExitStatus> {
        // This fails only if no process is left.
        drop(self.signal(Signal::KILL));
        self.wait()
    }

    /// Sends SIGTERM and waits. After the timeout, it sends SIGKILL.
    ///
    /// # Errors
    /// When a system call fails.
    pub fn stop(&mut self, timeout: Duration) -> Result<ExitStatus> {
        if !self.is_reaped {
            self.pid().stop(timeout)?;
        }
        self.wait()
    }

    /// Lets the process keep running after this value is dropped.
    pub fn detach(&mut self) {
        self.is_detached = true;
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if !self.is_detached && !self.is_reaped {
            drop(self.kill());
        }
    }
}

/// Appends a command to a wrapper such as `ip netns exec NAME`. The wrapper also gets the command's
/// working directory and the variables that it sets or removes.
pub fn wrapped(mut wrapper: Command, command: &Command) -> Command {
    wrapper.arg(command.get_program()).args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => wrapper.env(name, value),
            None => wrapper.env_remove(name),
        };
    }
    if let Some(directory) = command.get_current_dir() {
        wrapper.current_dir(directory);
    }
    wrapper
}

/// Runs a shell line such as `ulimit -n 200`, and then the command in the same process.
pub fn after_shell(line: &str, command: &Command) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("{line}; exec \"$@\""), "sh"]);
    wrapped(shell, command)
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::process::Stdio;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(60);

    fn shell(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]).stdout(Stdio::piped());
        command
    }

    fn first_line(process: &mut Process) -> String {
        let stdout = BufReader::new(process.stdout().take().unwrap());
        stdout.lines().next().unwrap().unwrap()
    }

    #[test]
    fn a_dropped_process_is_killed() {
        let process = Process::spawn(&mut shell("exec sleep 600")).unwrap();
        let pid = process.pid();
        assert!(pid.is_alive());
        drop(process);
        assert!(!pid.is_alive());
    }

    #[test]
    fn a_dropped_group_is_killed_with_its_children() {
        let mut process = Process::spawn_group(&mut shell("sleep 600 & echo $!; wait")).unwrap();
        let child = Pid::new(first_line(&mut process).parse().unwrap()).unwrap();
        drop(process);
        let exited = poll(TIMEOUT, || Ok((!child.is_alive()).then_some(())));
        assert!(exited.unwrap().is_some());
    }

    #[test]
    fn a_process_that_ignores_sigterm_is_killed() {
        let mut process = Process::spawn(&mut shell("trap '' TERM; echo; exec sleep 600")).unwrap();
        first_line(&mut process);
        let status = process.stop(Duration::from_millis(20)).unwrap();
        assert_eq!(status.code(), None);
        process.signal(Signal::CONT).expect_err("it is reaped");
    }

    #[test]
    fn a_shell_line_runs_before_the_command_and_its_variables_are_kept() {
        let mut command = shell("echo $A $B");
        let output = after_shell("export A=1", command.env("B", "2")).output();
        assert_eq!(output.unwrap().stdout, b"1 2\n");
    }
}
