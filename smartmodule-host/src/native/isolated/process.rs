//! The parent's side of a child process, and the processes that wait for work.

use std::io::{BufReader, BufWriter, Read};
use std::os::unix::process::CommandExt;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};

use thalweg_platform::platform;

use super::child;
use super::frames::{Answer, Request};
use crate::fault::Cause;
use crate::item::Item;
use crate::limits::{ERROR_TEXT_BYTES_MAX, PIPE_BUFFER_BYTES};
use crate::module::Parameters;

/// Any process serves any step, so there are never more than threads that ran steps at once.
static IDLE: Mutex<Vec<Process>> = Mutex::new(Vec::new());

/// A child process, which is killed when this is dropped.
pub(super) struct Process {
    child: Child,
    requests: BufWriter<ChildStdin>,
    answers: BufReader<ChildStdout>,
    is_new: bool,
}

fn idle() -> MutexGuard<'static, Vec<Process>> {
    IDLE.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Process {
    /// An idle process, or else a new one.
    pub(super) fn take() -> Result<Self, Cause> {
        let idle = idle().pop();
        idle.map_or_else(Self::spawn, Ok)
    }

    pub(super) fn spawn() -> Result<Self, Cause> {
        if !child::is_served() {
            let reason =
                "this program cannot run the step, because it does not call `native::serve`";
            return Err(Cause::NoInstance(reason.to_owned()));
        }
        let mut child = Command::new(platform().running_program())
            .arg0("thalweg")
            .arg(child::ARGUMENT)
            .env_clear()
            .envs(std::env::var_os("LD_LIBRARY_PATH").map(|path| ("LD_LIBRARY_PATH", path)))
            .env("TZ", "UTC0")
            // Ctrl-C is for the parent, which may still have records to finish.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(|error| Cause::NoInstance(format!("cannot start a process: {error}")))?;
        let requests = child.stdin.take().expect("the input is piped");
        let answers = child.stdout.take().expect("the output is piped");
        Ok(Self {
            child,
            requests: BufWriter::with_capacity(PIPE_BUFFER_BYTES, requests),
            answers: BufReader::with_capacity(PIPE_BUFFER_BYTES, answers),
            is_new: true,
        })
    }

    /// Keeps a process that has answered its whole request for the next one.
    pub(super) fn release(mut self) {
        self.is_new = false;
        idle().push(self);
    }

    /// Makes the next request get a new process.
    pub(super) fn end_idle() {
        let ended = std::mem::take(&mut *idle());
        drop(ended);
    }

    /// Whether this is the process's first request.
    pub(super) fn is_new(&self) -> bool {
        self.is_new
    }

    /// Returns `None` if the process has ended.
    pub(super) fn send(
        &mut self,
        name: &str,
        parameters: &Parameters,
        items: &[&Item<'_>],
    ) -> Option<()> {
        Request::write(&mut self.requests, name, parameters, items).ok()
    }

    /// Returns `None` if the process has ended.
    pub(super) fn receive(&mut self) -> Option<Answer> {
        Answer::read(&mut self.answers).ok()
    }

    /// Discards an answer, and returns whether the process still runs.
    pub(super) fn skip(&mut self) -> bool {
        !matches!(self.receive(), None | Some(Answer::Stopped(_)))
    }

    /// Why the process ended without an answer. Rust's runtime names the cause before it aborts. Any
    /// other end, such as a signal from outside, is not the record's fault.
    pub(super) fn cause_of_death(&mut self) -> Cause {
        let _ended_already = self.child.kill();
        let mut text = String::new();
        if let Some(errors) = self.child.stderr.take() {
            let _partial = (errors.take(ERROR_TEXT_BYTES_MAX as u64)).read_to_string(&mut text);
        }
        if text.contains("stack overflow") {
            Cause::Stack
        } else if text.contains("memory allocation of") {
            Cause::Memory
        } else {
            let status = self.child.wait();
            let status = status.map_or_else(|error| error.to_string(), |it| it.to_string());
            let reason = format!("its process ended with {status} {text}");
            Cause::NoInstance(reason.trim_end().to_owned())
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ended_already = self.child.kill().and_then(|()| self.child.wait());
    }
}
