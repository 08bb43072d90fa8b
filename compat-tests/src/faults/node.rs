//! The broker under a fault: started again and again on one directory and one port, with all that it logs.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use thalweg_testkit::{self as testkit, Error, Output, free_port, signal_named, thalweg};

use crate::child;

/// A start replays at most a full journal.
const START_LIMIT: Duration = Duration::from_secs(60);

/// A clean end syncs what is left.
const END_LIMIT: Duration = Duration::from_secs(30);

/// Settings of every broker here: no other broker's port is taken, and groups are there at once.
const SETTINGS: [&str; 4] = [
    "thalweg.metrics.listener=",
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=1",
    "log.segment.bytes=1048576",
];

/// A broker that may be running.
#[derive(Debug)]
pub(crate) struct Node {
    binary: PathBuf,
    pub(crate) data: PathBuf,
    host: String,
    port: u16,
    /// Where its network is, if not here.
    namespace: Option<String>,
    log: PathBuf,
    settings: Vec<String>,
    running: Option<testkit::Node>,
    /// Where in the log the fault began.
    mark: usize,
}

impl Node {
    /// A node with its data in one folder and its log in another; it does not run yet.
    ///
    /// # Errors
    /// When there is no port for it.
    pub(crate) fn new(
        binary: &Path,
        data: PathBuf,
        log: PathBuf,
        settings: &[&str],
    ) -> Result<Self> {
        Ok(Self {
            binary: binary.to_owned(),
            data,
            host: "127.0.0.1".to_owned(),
            port: free_port()?,
            namespace: None,
            log,
            settings: settings.iter().copied().map(str::to_owned).collect(),
            running: None,
            mark: 0,
        })
    }

    /// The same on a port that was chosen, if one was.
    pub(crate) fn on_port(self, port: Option<u16>) -> Self {
        let port = port.unwrap_or(self.port);
        Self { port, ..self }
    }

    /// The file that says which process it is, from its first moment on.
    pub(crate) fn process_file(&self) -> PathBuf {
        self.log.with_extension("pid")
    }

    /// Gives it more settings, which win over those that it has.
    pub(crate) fn set(&mut self, settings: impl IntoIterator<Item = String>) {
        self.settings.extend(settings);
    }

    /// Gives it a network of its own, and an address there.
    pub(crate) fn live_in(&mut self, namespace: String, host: String) {
        self.namespace = Some(namespace);
        self.host = host;
    }

    /// Where clients find it.
    pub(crate) fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    /// Starts it and waits until it is ready.
    ///
    /// # Errors
    /// When it ends instead: with what it said.
    pub(crate) fn start(&mut self) -> Result<()> {
        self.start_after("true")
    }

    /// Starts it after a line of the shell, as one that sets a limit.
    ///
    /// # Errors
    /// When it ends instead: with what it said.
    pub(crate) fn start_after(&mut self, line: &str) -> Result<()> {
        self.running = None;
        match self.spawn(line, self.port, &self.log)? {
            Ok(running) => self.running = Some(running),
            Err(log) => bail!("the broker does not start: {log}"),
        }
        Ok(())
    }

    /// Starts one that has to end unready, on a port of its own; what it said.
    ///
    /// # Errors
    /// When it gets ready.
    pub(crate) fn refusal(&self, line: &str) -> Result<String> {
        let log = self.log.with_extension("refused.log");
        match self.spawn(line, free_port()?, &log)? {
            Err(log) => Ok(log),
            Ok(_) => bail!("a broker started that had to refuse"),
        }
    }

    /// A process that is ready, or the end of the log of one that exited first.
    fn spawn(&self, line: &str, port: u16, log: &Path) -> Result<Result<testkit::Node, String>> {
        let own = self.settings.iter().map(String::as_str);
        let settings = SETTINGS.into_iter().chain(own);
        let listener = format!("{}:{port}", self.host);
        let start = thalweg::start(&self.binary, &self.data, listener, settings);

        let pid_file = log.with_extension("pid");
        let line = format!("echo $$ >\"{}\"; {line}", pid_file.display());
        let mut command = testkit::after_shell(&line, &start);
        if let Some(namespace) = &self.namespace {
            let mut ip = Command::new("ip");
            ip.args(["netns", "exec", namespace]);
            command = testkit::wrapped(ip, &command);
        }

        let stdout = &log.with_extension("out");
        drop(std::fs::remove_file(stdout));
        let output = Output::Files {
            stdout,
            stderr: log,
        };
        let mut node = testkit::Node::spawn_group(&mut command, output)?;
        match node.wait_for_banner(START_LIMIT) {
            Ok(_) => Ok(Ok(node)),
            Err(Error::Exited { log, .. }) => Ok(Err(child::tail(&log))),
            Err(error) => Err(error.into()),
        }
    }

    fn running(&mut self) -> Result<&mut testkit::Node> {
        self.running.as_mut().context("the broker is not running")
    }

    /// Runs its own command line against it; what that said.
    ///
    /// # Errors
    /// When the command fails: with what it said.
    pub(crate) fn command(&self, words: &[&str]) -> Result<String> {
        self.command_at(&self.address(), words)
    }

    /// The same against other addresses, as those of a whole cluster.
    ///
    /// # Errors
    /// When the command fails: with what it said.
    pub(crate) fn command_at(&self, bootstrap: &str, words: &[&str]) -> Result<String> {
        let mut command = Command::new(&self.binary);
        command.args(words).args(["--bootstrap", bootstrap]);
        let output = command.output().context("the broker's own command line")?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{}: {said}", words.join(" "));
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Its process id.
    ///
    /// # Errors
    /// When it does not run.
    pub(crate) fn pid(&mut self) -> Result<u32> {
        Ok(self.running()?.id())
    }

    /// Sends it a signal, as `-STOP`.
    ///
    /// # Errors
    /// When it does not run.
    pub(crate) fn signal(&mut self, signal: &str) -> Result<()> {
        Ok(self.running()?.signal(signal_named(signal)?)?)
    }

    /// Whether it runs.
    ///
    /// # Errors
    /// When the system does not know the process.
    pub(crate) fn is_running(&mut self) -> Result<bool> {
        match &mut self.running {
            Some(running) => Ok(running.try_wait()?.is_none()),
            None => Ok(false),
        }
    }

    /// It has not ended by itself.
    ///
    /// # Errors
    /// When it has: with what it said last.
    pub(crate) fn check(&mut self) -> Result<()> {
        if let Some(running) = &mut self.running
            && running.try_wait()?.is_some()
        {
            bail!(
                "the broker ended by itself: {}",
                child::tail(&read(&self.log))
            );
        }
        Ok(())
    }

    /// Ends it as the end of its machine would: nothing of it runs any more.
    pub(crate) fn kill(&mut self) {
        if let Some(mut running) = self.running.take() {
            drop(running.kill());
        }
    }

    /// Ends it in good order.
    ///
    /// # Errors
    /// When it does not end so.
    pub(crate) fn terminate(&mut self) -> Result<()> {
        let mut running = self.running.take().context("the broker is not running")?;
        let status = running.stop(END_LIMIT)?;
        ensure!(status.success(), "after SIGTERM: {status}");
        Ok(())
    }

    /// Waits until it has ended by itself.
    ///
    /// # Errors
    /// When it goes on.
    pub(crate) fn ended(&mut self) -> Result<ExitStatus> {
        let mut running = self.running.take().context("the broker is not running")?;
        running
            .wait_timeout(END_LIMIT)?
            .context("the broker has to end")
    }

    /// From here on the log is the fault's.
    pub(crate) fn mark_log(&mut self) {
        self.mark = read(&self.log).len();
    }

    /// Lines that it logged since the mark.
    pub(crate) fn said(&self) -> Vec<String> {
        let said = read(&self.log).split_off(self.mark);
        said.lines().map(str::to_owned).collect()
    }

    /// The first line since the mark that has the text, which has to be there; no line that has it comes twice.
    ///
    /// # Errors
    /// When it is not so: with what was said.
    pub(crate) fn said_once(&self, text: &str) -> Result<String> {
        let said = self.said();
        once(&said, text).with_context(|| child::tail(&said.join("\n")))
    }
}

/// The first line that has the text, when there is one and none comes twice but for its time.
fn once(said: &[String], text: &str) -> Result<String> {
    let mut lines = said.iter().filter(|line| line.contains(text));
    let untimed = |line: &String| line.split_once(' ').map(|(_, rest)| rest.to_owned());
    let mut seen = BTreeSet::new();
    for line in lines.clone() {
        ensure!(seen.insert(untimed(line)), "the broker said twice: {line}");
    }
    let first = lines.next().cloned();
    first.with_context(|| format!("the broker does not say \"{text}\""))
}

/// A file that is being written.
fn read(path: &Path) -> String {
    let bytes = std::fs::read(path).unwrap_or_default();
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_said_or_said_twice_is_found() {
        let said = ["1 full: a", "2 full: b", "3 room", "4 room"].map(str::to_owned);
        assert_eq!(once(&said, "full").unwrap(), "1 full: a");
        once(&said, "room").expect_err("twice");
        once(&said, "fire").expect_err("never");
    }
}
