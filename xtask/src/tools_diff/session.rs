//! One broker's side: plays the script and keeps what the tools print.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use thalweg_testkit::Pid;

use super::mask;
use super::nodes::Nodes;
use super::script::{Run, Servers, Step};
use crate::kafka;
use crate::stopwatch::Stopwatch;

/// A tool that takes longer hangs: Kafka's give up after a minute by themselves, and a busy machine may need another to start them.
const TOOL_MAX: Duration = Duration::from_secs(180);
const POLL: Duration = Duration::from_millis(20);

/// What a tool printed.
#[derive(Debug, Clone)]
pub(super) struct Printed {
    pub(super) label: String,
    /// As printed, for people.
    pub(super) text: String,
    /// Masked, with the exit code as the last line.
    pub(super) lines: Vec<String>,
}

/// The state of a side.
#[derive(Debug)]
pub(super) struct Session {
    nodes: Nodes,
    home: PathBuf,
    /// The binary that is asked under the tools' names; Kafka's own tools are without it.
    own_tools: Option<PathBuf>,
    started: BTreeMap<String, Child>,
}

impl Session {
    /// A side whose files lie in `home`.
    pub(super) fn new(nodes: Nodes, home: PathBuf, own_tools: Option<PathBuf>) -> Self {
        Self {
            nodes,
            home,
            own_tools,
            started: BTreeMap::new(),
        }
    }

    /// Plays all steps.
    pub(super) fn play(mut self, steps: &[Step]) -> Result<Vec<Printed>> {
        let mut printed = Vec::new();
        for step in steps {
            match step {
                Step::Run(run) => {
                    let one = self.run_until(run).with_context(|| run.label.clone())?;
                    printed.push(one);
                }
                Step::Start { run, lines } => {
                    self.start(run, *lines).with_context(|| run.label.clone())?;
                }
                Step::Stop(label) => self.stop(label)?,
                Step::File { name, content } => fs::write(self.home.join(name), content)?,
                Step::Shutdown => self.nodes.end()?,
                Step::Down(node) => self.nodes.down(*node)?,
                Step::Up => self.nodes.up()?,
            }
        }
        self.nodes.end()?;
        Ok(printed)
    }

    /// The word as the tool gets it: a file of the script, one of the broker, or as it is.
    fn argument(&self, word: &str) -> String {
        let path = if let Some(name) = word.strip_prefix('@') {
            self.home.join(name)
        } else if let Some(name) = word.strip_prefix('%') {
            // Kafka's folder and Thalweg's.
            let folders = ["logs", "data"].map(|folder| self.home.join(folder));
            let here = folders.into_iter().find(|folder| folder.is_dir());
            here.unwrap_or_default().join(name)
        } else {
            return word.to_owned();
        };
        path.display().to_string()
    }

    fn command(&self, run: &Run, output: &Path) -> Result<Command> {
        let mut args: Vec<_> = run.args.iter().map(|word| self.argument(word)).collect();
        let servers = ["--bootstrap-server".to_owned(), self.nodes.addresses()];
        match run.tool.servers {
            Servers::First => drop(args.splice(0..0, servers)),
            Servers::AfterCommand => drop(args.splice(1..1, servers)),
            Servers::Nowhere => {}
        }
        let file = File::create(output)?;
        let own = self.own_tools.as_ref().filter(|_| run.tool.is_ours_too);
        let mut command = match own {
            Some(binary) => {
                let mut command = Command::new(binary);
                command
                    .args(["kafka-run-class", run.tool.main_class])
                    .args(&args);
                command
            }
            None => kafka::tool(run.tool.main_class, &args)?,
        };
        command
            .stdout(file.try_clone()?)
            .stderr(file)
            .stdin(Stdio::piped());
        Ok(command)
    }

    /// Runs it once, or until it prints what the script waits for.
    fn run_until(&self, run: &Run) -> Result<Printed> {
        let started = Stopwatch::start();
        loop {
            let printed = self.run(run)?;
            let is_there = |text: &String| printed.text.replace('\t', " ").contains(text);
            if run.until.as_ref().is_none_or(is_there) || started.elapsed() > TOOL_MAX {
                return Ok(printed);
            }
        }
    }

    fn run(&self, run: &Run) -> Result<Printed> {
        let output = self.home.join("output.txt");
        let mut child = self
            .command(run, &output)?
            .spawn()
            .context("cannot run java")?;
        let mut input = child.stdin.take().context("no input")?;
        // A tool that fails at once does not read its input.
        let written = input.write_all(run.input.as_bytes());
        drop(input);
        let outcome = wait(&mut child)?;
        let text = fs::read_to_string(&output)?;
        let mut lines = mask::lines(&text, &self.home);
        if let Err(error) = written
            && outcome == "exit code 0"
        {
            lines.push(format!("input was not read: {error}"));
        }
        if !run.ordered {
            lines.sort();
        }
        lines.push(outcome);
        Ok(Printed {
            label: run.label.clone(),
            text,
            lines,
        })
    }

    /// A tool in the background is up when it has printed what it must.
    fn start(&mut self, run: &Run, lines: usize) -> Result<()> {
        // Kafka's own tool begins with a notice.
        let is_own = self.own_tools.is_some() && run.tool.is_ours_too;
        let lines = lines.saturating_sub(usize::from(is_own));
        let output = self.home.join("background.txt");
        let child = self
            .command(run, &output)?
            .spawn()
            .context("cannot run java")?;
        let started = Stopwatch::start();
        self.started.insert(run.label.clone(), child);
        while fs::read_to_string(&output)?.lines().count() < lines {
            if started.elapsed() > TOOL_MAX {
                let nodes = self.nodes.addresses();
                eprintln!("{} has printed too little on {nodes}", run.label);
                break;
            }
            std::thread::sleep(POLL);
        }
        Ok(())
    }

    fn stop(&mut self, label: &str) -> Result<()> {
        let mut child = self
            .started
            .remove(label)
            .with_context(|| format!("no {label} runs"))?;
        Pid::of(&child).stop(TOOL_MAX)?;
        child.wait()?;
        Ok(())
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        for child in self.started.values_mut() {
            if let Err(error) = child.kill().and_then(|()| child.wait().map(drop)) {
                eprintln!("cannot end a tool: {error}");
            }
        }
    }
}

/// The exit code as a line.
fn wait(child: &mut Child) -> Result<String> {
    let started = Stopwatch::start();
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(match status.code() {
                Some(code) => format!("exit code {code}"),
                None => format!("{status}"),
            });
        }
        if started.elapsed() > TOOL_MAX {
            child.kill()?;
            child.wait()?;
            return Ok("did not end".to_owned());
        }
        std::thread::sleep(POLL);
    }
}
