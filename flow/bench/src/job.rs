//! The SQL job of a benchmark, with its own output topic and output directory.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use walkdir::WalkDir;

use crate::Result;
use crate::broker::Broker;
use crate::digest::{Digest, Table};
use crate::process::Process;

const KAFKA: &str = "'properties.bootstrap.servers' = '{servers}', 'value.format' = 'json'";
const SOURCE: &str = "'connector' = 'kafka', 'topic' = '{input}', {kafka}, 'scan.bounded.mode' = '{end}',
    'scan.startup.mode' = 'earliest-offset', 'properties.group.id' = '{name}', 'properties.isolation.level' = 'read_committed'";
/// Large batches save Flink CPU time. Its default transaction timeout exceeds the brokers' limit.
const SINK: &str = "'topic' = '{name}', {kafka}, 'sink.delivery-guarantee' = 'exactly-once',
    'sink.transactional-id-prefix' = '{name}', 'properties.transaction.timeout.ms' = '900000',
    'properties.batch.size' = '262144', 'properties.linger.ms' = '100'";

/// The topic that a job reads.
#[derive(Clone, Copy)]
pub(crate) enum Input<'a> {
    Bounded(&'a str),
    Unbounded(&'a str),
    Generated,
}

/// The directory of this package. The variable names it for a program that has moved away from its
/// sources.
pub(crate) fn package() -> PathBuf {
    let named = std::env::var_os("CARGO_MANIFEST_DIR");
    named.map_or(env!("CARGO_MANIFEST_DIR").into(), PathBuf::from)
}

/// The files of these names in `sql/`, with their tables' options.
pub(crate) fn template(names: &[&str]) -> Result<String> {
    let mut text = String::new();
    for name in names {
        let path = package().join(format!("sql/{name}.sql"));
        text += &std::fs::read_to_string(&path)
            .map_err(|cause| format!("cannot read {}: {cause}", path.display()))?;
    }
    Ok(text
        .replace("{append}", "'connector' = 'kafka', {sink}")
        .replace(
            "{upsert}",
            "'connector' = 'upsert-kafka', 'key.format' = 'json', {sink}",
        )
        .replace("{source}", SOURCE)
        .replace("{sink}", SINK)
        .replace("{kafka}", KAFKA))
}

pub(crate) struct Job<'a> {
    broker: &'a Broker,
    /// Also the name of its output topic.
    pub(crate) name: String,
    pub(crate) script: PathBuf,
    files: PathBuf,
}

impl<'a> Job<'a> {
    pub(crate) fn new(broker: &'a Broker, template: &str, input: Input<'_>) -> Result<Self> {
        let name = format!("job-{:016x}", fastrand::u64(..));
        let (topic, end) = match input {
            Input::Bounded(topic) => (topic, "latest-offset"),
            Input::Unbounded(topic) => (topic, "unbounded"),
            Input::Generated => ("", ""),
        };
        let files = broker.directory.path().join(format!("{name}-files"));
        std::fs::create_dir(&files)?;
        let text = template
            .replace("{files}", &files.to_string_lossy())
            .replace("{labels}", &Self::labels(broker).to_string_lossy())
            .replace("{servers}", &broker.address)
            .replace("{input}", topic)
            .replace("{end}", end)
            .replace("{name}", &name);
        let script = broker.directory.path().join(format!("{name}.sql"));
        std::fs::write(&script, text)?;
        broker.create(&name)?;
        Ok(Self {
            broker,
            name,
            script,
            files,
        })
    }

    /// The file in which scripts can look up labels.
    pub(crate) fn labels(broker: &Broker) -> PathBuf {
        broker.directory.path().join("labels.csv")
    }

    /// Starts a command of `thalweg-flow` with the script.
    pub(crate) fn start(&self, command: &str) -> Result<Process> {
        flow(self.broker, &[command, &self.script.to_string_lossy()])
    }

    /// Runs the script with these flags.
    pub(crate) fn run_with(&self, flags: &[&str]) -> Result<Process> {
        let script = self.script.to_string_lossy();
        flow(self.broker, &[&["run", &script], flags].concat())
    }

    pub(crate) fn changelog(&self) -> String {
        format!("_flow-{}-changelog", self.name)
    }

    /// Reads and deletes the output.
    pub(crate) fn into_digest(self) -> Result<Digest> {
        let mut table = Table::default();
        self.broker
            .read_all(&self.name, |record| table.apply(record.key, record.value))?;
        // The engines name and split their files differently, so a line counts with its directory
        // alone.
        for entry in WalkDir::new(&self.files) {
            let entry = entry?;
            if entry.file_type().is_file()
                && entry.file_name().as_encoded_bytes().starts_with(b"part-")
            {
                let directory = entry.path().strip_prefix(&self.files)?.with_file_name("");
                for line in std::fs::read_to_string(entry.path())?.lines() {
                    table.apply(
                        None,
                        Some(format!("{}{line}", directory.display()).as_bytes()),
                    );
                }
            }
        }
        self.discard()?;
        Ok(table.digest())
    }

    /// Deletes the output and the state, which would add up to many gigabytes over a suite.
    pub(crate) fn discard(self) -> Result {
        std::fs::remove_dir_all(&self.files)?;
        let state = self
            .broker
            .directory
            .path()
            .join("thalweg-flow-state")
            .join(&self.name);
        if state.exists() {
            std::fs::remove_dir_all(state)?;
        }
        self.broker.delete(&self.changelog())?;
        self.broker.delete(&self.name)
    }
}

/// Starts `thalweg-flow` with its default settings.
pub(crate) fn flow(broker: &Broker, arguments: &[&str]) -> Result<Process> {
    Process::spawn(
        Command::new(&broker.worker)
            .args(arguments)
            .args(["-b", &broker.address])
            .env_clear()
            // Operators need cargo and Python.
            .envs(std::env::vars().filter(|(name, _)| !name.starts_with("THALWEG_")))
            .current_dir(&broker.directory)
            .stdout(Stdio::null()),
    )
}
