//! Describes a connector file as a job.

use std::path::PathBuf;
use std::time::Duration;

use flow_connect::{Connector, Direction, ErrorPolicy, TransformSpec};
use flow_connector_api::table_sink::RecordFormat;
use thalweg_smartmodule_host::native::Native;

/// The default of the brokers' `transaction.max.timeout.ms`.
pub(super) const LONG_TRANSACTION_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// A connector file that is run as a job.
pub struct ConnectorJob {
    pub(crate) file: Connector,
    /// Programs run in it, and paths of modules start from it.
    pub(crate) directory: PathBuf,
}

impl ConnectorJob {
    /// What it reads and what it writes. Stored positions belong to these.
    pub(crate) fn ends(&self) -> [String; 2] {
        let Connector { kind, meta, .. } = &self.file;
        let subject = self.file.endpoint().subject();
        let other = subject.map_or((*kind).to_owned(), |subject| format!("{kind} {subject}"));
        let topic = format!("topic '{}'", meta.topic());
        match self.file.direction {
            Direction::Source(_) => [other, topic],
            Direction::Sink(_) | Direction::Table(_) => [topic, other],
        }
    }

    /// Returns the topic that the connector reads, and those that it writes. A name that ends
    /// with `*` stands for all topics with that prefix.
    pub fn topics(&self) -> (Option<String>, Vec<String>) {
        let topic = self.file.meta.topic().to_owned();
        let looks_back = self.file.transforms.iter().any(|it| it.lookback.is_some());
        let looked_at = looks_back.then(|| topic.clone());
        let (read, mut written) = match &self.file.direction {
            Direction::Source(source) if source.has_topic_per_table() => {
                (looked_at, vec![format!("{topic}.*"), topic])
            }
            Direction::Source(_) => (looked_at, vec![topic]),
            Direction::Sink(_) | Direction::Table(_) => (Some(topic), Vec::new()),
        };
        if let ErrorPolicy::DeadLetter(topic) = self.file.meta.error_policy() {
            written.push(topic.to_owned());
        }
        (read, written)
    }

    /// Whether it is a sink that goes on by itself when the table in its topic is replaced.
    pub fn follows_table(&self) -> bool {
        self.file.transforms.is_empty()
            && match &self.file.direction {
                Direction::Source(_) => false,
                Direction::Sink(sink) => sink.table_rows().is_some() && self.file.meta.resumes(),
                Direction::Table(section) => section.format != RecordFormat::Raw,
            }
    }

    /// Returns the consumer group that the file names.
    pub fn group(&self) -> Option<&str> {
        self.file.meta.group()
    }

    /// Returns the transaction timeout that the connector needs, or `None` if the usual one is
    /// enough.
    pub(crate) fn transaction_timeout(&self) -> Option<Duration> {
        matches!(&self.file.direction, Direction::Source(source) if source.has_long_transactions())
            .then_some(LONG_TRANSACTION_TIMEOUT)
    }

    /// What the job of this name leaves in the other system.
    pub fn leftover(&self, job: &str) -> Option<String> {
        self.file.endpoint().leftover(job)
    }

    /// Checks the parameters of its built-in transforms, and returns warnings about the others.
    pub fn check_transforms(&self) -> Result<Vec<String>, String> {
        let checked = self.file.transforms.iter();
        let checked = checked.map(check_transform);
        checked.filter_map(Result::transpose).collect()
    }

    /// Its steps, its handling of bad records and its guarantee.
    pub fn explain(&self) -> String {
        let ([from, to], meta) = (self.ends(), &self.file.meta);
        let transforms = self.file.transforms.iter();
        let steps: String = transforms
            .map(|step| format!("  -> {}\n", step.uses))
            .collect();
        let bad_records = match meta.error_policy() {
            ErrorPolicy::Stop => "stop the connector".to_owned(),
            ErrorPolicy::Skip => "are skipped".to_owned(),
            ErrorPolicy::DeadLetter(topic) => format!("go to topic '{topic}'"),
        };
        let guarantee = match self.file.direction {
            Direction::Sink(_) if !meta.resumes() => "none across restarts, as no offset is kept",
            _ => self.file.endpoint().guarantee(),
        };
        format!("{from}\n{steps}  -> {to}\n\nBad records {bad_records}\nDelivery: {guarantee}")
    }
}

/// Checks a transform without a broker. Returns a warning if only a stored module can be meant.
fn check_transform(spec: &TransformSpec) -> Result<Option<String>, String> {
    let (uses, parameters) = (&spec.uses, spec.parameters(None)?);
    if uses.trim_end_matches(".gz").ends_with(".wasm") {
        return Ok(None);
    }
    let checked = match Native::new(uses, &parameters) {
        Ok(None) => {
            return Ok(Some(format!(
                "transform {uses} is not built in, so it must be a stored SmartModule; `thalweg smartmodule create` uploads one"
            )));
        }
        _ if parameters.values().any(|value| value.contains("${{")) => Ok(()),
        Ok(Some(native)) => native.check(),
        Err(error) => Err(error),
    };
    checked
        .map(|()| None)
        .map_err(|error| format!("transform {error}"))
}
