//! The definition of a fault scenario, its execution and its outcome.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;

use super::harness::Harness;
use super::injection::SmallDisk;
use super::node::Node;
use crate::outcome::Outcome;
use crate::toolchain::Program;

/// A client library under test.
#[derive(Debug, Clone)]
pub(crate) struct Client {
    pub(crate) name: String,
    pub(crate) title: String,
    pub(crate) version: String,
    pub(crate) program: Program,
}

/// The storage for the broker's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Storage {
    /// In a directory of the disk.
    Disk,
    /// On a small file system in memory.
    SmallDisk,
}

/// A fault to inject into a broker.
pub(crate) struct Fault {
    /// Its name on the command line.
    pub(crate) name: &'static str,
    /// The description in the report.
    pub(crate) title: &'static str,
    pub(crate) storage: Storage,
    /// Extra broker settings.
    pub(crate) settings: &'static [&'static str],
    /// Injects the fault, removes it, and waits until all clients recover.
    pub(crate) run_scenario: fn(&mut Harness) -> Result<()>,
}

#[derive(Debug)]
pub(crate) struct FaultOutcome {
    pub(crate) name: &'static str,
    pub(crate) title: &'static str,
    /// The broker's log lines about the fault.
    pub(crate) log_excerpts: Vec<String>,
    /// The outcome of the scenario itself.
    pub(crate) run_result: Outcome,
    pub(crate) clients: Vec<ClientOutcome>,
}

/// How one library handled a fault.
#[derive(Debug)]
pub(crate) struct ClientOutcome {
    pub(crate) title: String,
    pub(crate) version: String,
    /// The errors, as the library names them.
    pub(crate) errors: Vec<String>,
    pub(crate) longest_wait: Duration,
    pub(crate) outcome: Outcome,
}

impl Fault {
    /// Runs the scenario with these clients, keeping its files in `folder`.
    pub(crate) fn run(&self, broker: &Path, clients: &[Client], folder: &Path) -> FaultOutcome {
        let mut outcome = FaultOutcome {
            name: self.name,
            title: self.title,
            log_excerpts: Vec::new(),
            run_result: Outcome::Skipped("not played".to_owned()),
            clients: Vec::new(),
        };
        let run_result = self.run_into(&mut outcome, broker, clients, folder);
        outcome.run_result = Outcome::from_result(run_result.map(|()| String::new()));
        outcome
    }

    fn run_into(
        &self,
        outcome: &mut FaultOutcome,
        broker: &Path,
        clients: &[Client],
        folder: &Path,
    ) -> Result<()> {
        std::fs::create_dir_all(folder)?;
        let disk = match self.storage {
            Storage::Disk => None,
            Storage::SmallDisk => Some(SmallDisk::mount(&folder.join("disk"))?),
        };

        let data = disk.as_ref().map_or(folder, SmallDisk::path).join("data");
        let node = Node::new(broker, data, folder.join("broker.log"), self.settings)?;
        let mut harness = Harness::open(node, clients, folder)?;

        let run_result = (self.run_scenario)(&mut harness).and_then(|()| harness.stop_clients());
        let log_excerpts = harness.log_excerpts.iter();
        outcome.log_excerpts = log_excerpts
            .map(|line| normalize_log_line(line, folder))
            .collect();
        // Verify after a crash, to show that acknowledged records were not only in the broker's
        // memory.
        let restarted = run_result.and_then(|()| {
            harness.node.kill();
            harness.node.start()
        });

        let address = harness.node.address();
        for load in &mut harness.clients.loads {
            let verdict = match restarted {
                Ok(()) => Outcome::from_result(load.verify(&address)),
                Err(_) => Outcome::Skipped("not judged".to_owned()),
            };
            outcome.clients.push(ClientOutcome {
                title: load.client.title.clone(),
                version: load.client.version.clone(),
                errors: load.errors.keys().cloned().collect(),
                longest_wait: load.longest_wait,
                outcome: verdict,
            });
        }

        restarted
    }
}

/// Removes the timestamp and this run's folder from a log line.
fn normalize_log_line(line: &str, folder: &Path) -> String {
    let message = match line.split_once(' ') {
        Some((time, message)) if time.ends_with('Z') => message.trim_start(),
        Some(_) | None => line,
    };
    message.replace(&folder.display().to_string(), "…")
}

impl FaultOutcome {
    /// How many things failed.
    pub(crate) fn failures(&self) -> usize {
        let clients = self.clients.iter().map(|client| &client.outcome);
        let all = clients.chain([&self.run_result]);
        all.filter(|outcome| outcome.failure().is_some()).count()
    }

    /// The summary for the terminal.
    pub(crate) fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for client in &self.clients {
            lines.push(format!(
                "{}: saw {:?}, longest wait {} ms: {:?}",
                client.title,
                client.errors,
                client.longest_wait.as_millis(),
                client.outcome
            ));
        }

        lines.extend(
            self.log_excerpts
                .iter()
                .map(|line| format!("broker: {line}")),
        );
        lines.push(match self.run_result.failure() {
            Some(reason) => format!("FAILED  {}: {reason}", self.name),
            None => format!(
                "{} {}",
                if self.failures() == 0 {
                    "ok     "
                } else {
                    "FAILED "
                },
                self.name
            ),
        });
        lines
    }
}
