//! A driver's process: its socket, its output and its time limit.
//!
//! The driver keeps the index of its current row in a shared file, where that outlasts a crash.

use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind, PipeReader, Read, Write};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use tempfile::TempDir;

use super::wire::Reader;
use super::{Failure, Platform, START_TIMEOUT, Settings};
use crate::{Policy, Watchdog, too_large, too_slow};

/// The tags of replies. Any other is a failure with its cause.
const DONE: u8 = 0;
const MISSING: u8 = 2;
const TOO_LARGE: u8 = 3;

/// Offsets in the shared file.
const ROW: u64 = 0;
const STACK_WANTED: u64 = 4;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// For a driver to send a stack or to close its functions, before it is killed.
const GRACE: Duration = Duration::from_secs(5);
/// Longer lines of output are split.
const LINE_BYTES_MAX: u64 = 8 << 10;
/// A cause goes to the status topic.
const CAUSE_LINES_MAX: usize = 60;
const CAUSE_LINE_CHARS_MAX: usize = 500;

/// Takes a line that a driver has printed.
pub type Output = Arc<dyn Fn(&str) + Send + Sync>;

/// A running driver process.
pub(super) struct Child {
    platform: Platform,
    process: std::process::Child,
    socket: UnixStream,
    shared: File,
    /// Deleted as soon as the driver has opened its files, so that a crash leaves nothing behind.
    directory: Option<TempDir>,
    /// Disconnects at the end of the output.
    printing: mpsc::Receiver<()>,
    memory_bytes: usize,
    /// Why it can take no further request.
    ended: Option<Failure>,
}

fn forward(pipe: PipeReader, output: Output) -> io::Result<mpsc::Receiver<()>> {
    let (sender, receiver) = mpsc::channel();
    std::thread::Builder::new()
        .name("function output".to_owned())
        .spawn(move || {
            let (_open_until_the_end, mut pipe, mut line) =
                (sender, BufReader::new(pipe), Vec::new());
            while let Ok(1..) = pipe
                .by_ref()
                .take(LINE_BYTES_MAX)
                .read_until(b'\n', &mut line)
            {
                output(String::from_utf8_lossy(&line).trim_end());
                line.clear();
            }
        })?;
    Ok(receiver)
}

/// An exception may quote a record, which must not control the terminal or forge a line of a log.
fn cause(body: &[u8]) -> String {
    let text = Reader::new(body, 0).text().unwrap_or_default();
    let lines = text.trim_end().lines().take(CAUSE_LINES_MAX).map(|line| {
        let printable = line.chars().filter(|c| !c.is_control());
        String::from_iter(printable.take(CAUSE_LINE_CHARS_MAX))
    });
    Vec::from_iter(lines).join("\n  ")
}

impl Child {
    pub(super) fn start(
        platform: Platform,
        policy: &Policy,
        settings: &Settings,
        output: Output,
    ) -> Result<Self, Failure> {
        let failed =
            |cause: io::Error| Failure::Other(format!("cannot start {platform:?}: {cause}"));
        let private = PermissionsExt::from_mode(0o700);
        let directory = tempfile::Builder::new()
            .permissions(private)
            .tempdir()
            .map_err(failed)?;
        let path = directory.path().join("shared");
        let shared = File::create_new(&path).map_err(failed)?;
        shared.write_all_at(&[0; 8], 0).map_err(failed)?;

        let mut command = platform.command(policy, settings, &path)?;
        let connect = || {
            let ((ours, theirs), (printed, printer)) = (UnixStream::pair()?, io::pipe()?);
            ours.set_read_timeout(Some(POLL_INTERVAL))?;
            ours.set_write_timeout(Some(START_TIMEOUT))?;
            command
                .stdin(OwnedFd::from(theirs))
                .stdout(printer.try_clone()?)
                .stderr(printer);
            Ok((ours, forward(printed, output)?))
        };
        let (socket, printing) = connect().map_err(failed)?;
        let process = command.spawn().map_err(|cause| {
            let program = command.get_program().display();
            Failure::Missing(format!(
                "cannot run {program}: {cause}; {}",
                platform.advice()
            ))
        })?;
        Ok(Self {
            platform,
            process,
            socket,
            shared,
            directory: Some(directory),
            printing,
            memory_bytes: policy.memory_bytes,
            ended: None,
        })
    }

    /// The row at which the last request is, or has failed.
    pub(super) fn row(&self) -> usize {
        let mut bytes = [0; 4];
        let read = self.shared.read_exact_at(&mut bytes, ROW);
        read.map_or(0, |()| u32::from_be_bytes(bytes) as usize)
    }

    /// Sends a request and returns the fields of its reply. `timeout` is for each row.
    pub(super) fn exchange(
        &mut self,
        tag: u8,
        body: &[u8],
        timeout: Duration,
    ) -> Result<Vec<u8>, Failure> {
        if let Some(ended) = &self.ended {
            return Err(ended.clone());
        }
        let (tag, body) = self
            .send(tag, body)
            .and_then(|()| self.receive(timeout))
            .map_err(|error| {
                let failure = self.end_after(&error, timeout);
                self.ended.insert(failure).clone()
            })?;

        self.directory = None;
        match tag {
            DONE => Ok(body),
            MISSING => Err(Failure::Missing(cause(&body))),
            TOO_LARGE => Err(Failure::Other(too_large(self.memory_bytes))),
            _ => Err(Failure::Other(cause(&body))),
        }
    }

    fn end_after(&mut self, error: &io::Error, timeout: Duration) -> Failure {
        let known = match error.kind() {
            ErrorKind::OutOfMemory => Some(too_large(self.memory_bytes)),
            ErrorKind::TimedOut | ErrorKind::WouldBlock => {
                let asked = self.shared.write_all_at(&[1], STACK_WANTED);
                let reply = asked.and_then(|()| self.receive(GRACE)).ok();
                let stack = reply
                    .filter(|(tag, _)| *tag != DONE)
                    .map(|(_, body)| cause(&body));
                Some(too_slow(timeout) + &stack.unwrap_or_default())
            }
            _ => None,
        };

        let status = self
            .stop()
            .map_or_else(|cause| cause.to_string(), |it| it.to_string());
        let ended = format!("the {:?} process ended ({status})", self.platform);
        match known {
            // It has never answered, as with a release that is too old.
            None if self.directory.is_some() => {
                Failure::Missing(format!("{ended}; {}", self.platform.advice()))
            }
            known => Failure::Other(known.unwrap_or(ended)),
        }
    }

    fn send(&mut self, tag: u8, body: &[u8]) -> io::Result<()> {
        let length = i32::try_from(body.len()).or(Err(ErrorKind::OutOfMemory))?;
        self.shared.write_all_at(&[0; 4], ROW)?;
        self.socket
            .write_all(&[&[tag][..], &length.to_be_bytes(), body].concat())
    }

    fn receive(&mut self, timeout: Duration) -> io::Result<(u8, Vec<u8>)> {
        let (watchdog, mut head) = (
            &mut Watchdog {
                timeout,
                seen: None,
            },
            [0; 5],
        );
        self.fill(&mut head, watchdog)?;
        let [tag, length @ ..] = head;
        let length = u32::from_be_bytes(length) as usize;
        if length > self.memory_bytes / 4 {
            return Err(ErrorKind::OutOfMemory.into());
        }
        let mut body = vec![0; length];
        self.fill(&mut body, watchdog).map(|()| (tag, body))
    }

    fn fill(&mut self, mut buffer: &mut [u8], watchdog: &mut Watchdog) -> io::Result<()> {
        while !buffer.is_empty() {
            match self.socket.read(buffer) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(count) => buffer = &mut buffer[count..],
                Err(error)
                    if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) =>
                {
                    if watchdog.has_expired(self.row()) {
                        return Err(ErrorKind::TimedOut.into());
                    }
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// At the end of its input, a driver closes its functions and exits.
    fn stop(&mut self) -> io::Result<std::process::ExitStatus> {
        // Whatever becomes of these two, the process is killed next.
        let _ = self.socket.shutdown(Shutdown::Both);
        let _ = self.printing.recv_timeout(GRACE);
        self.process.kill().and_then(|()| self.process.wait())
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.stop();
    }
}
