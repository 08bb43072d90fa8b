//! A connector file: `meta`, the section of its type, and `transforms`.

mod meta;

use flow_connector_api::sink::Sink;
use flow_connector_api::source::Source;
use flow_connector_api::table_sink::TableSink;
use flow_connector_api::values::Span;
use flow_connector_api::{Endpoint, Secrets};
use flow_transforms::{Parameters, Transform};
use flow_yaml::{Error, Spanned};
use serde::Deserialize;
use serde_json::{Map, Value};

pub use meta::{ErrorPolicy, Meta};

/// A valid connector file.
pub struct Connector {
    /// `meta.type`.
    pub kind: &'static str,
    /// What all types have.
    pub meta: Meta,
    /// The other system.
    pub direction: Direction,
    /// Applied in order to each record.
    pub transforms: Vec<TransformSpec>,
}

/// Which way records go.
pub enum Direction {
    /// Into the topic.
    Source(Box<dyn Source>),
    /// Out of the topic.
    Sink(Box<dyn Sink>),
    /// Out of the topic, in commits that span its partitions.
    Table(Box<TableSink>),
}

/// One item of `transforms`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TransformSpec {
    /// A built-in transform, a stored SmartModule, or a `.wasm` file.
    pub uses: String,
    with: Option<Map<String, Value>>,
    /// The earlier records that a SmartModule sees first.
    pub lookback: Option<Lookback>,
    /// Early releases of Fluvio required it.
    #[serde(rename = "invoke")]
    _invoke: Option<String>,
}

/// How far a SmartModule looks back.
#[derive(Clone, Copy, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Lookback {
    /// The number of records; any number if 0.
    #[serde(default)]
    pub last: u64,
    age: Option<Span>,
}

impl Lookback {
    /// The age of the oldest record.
    pub fn age(&self) -> Option<std::time::Duration> {
        self.age.map(|age| age.0)
    }
}

impl TransformSpec {
    /// The parameters, with their secrets if there are any.
    pub fn parameters(&self, secrets: Option<&Secrets>) -> Result<Parameters, String> {
        let entries = self.with.clone().into_iter().flatten();
        entries
            .map(|(name, mut value)| {
                secrets.map_or(Ok(()), |secrets| secrets.substitute_all(&mut value))?;
                Ok(match value {
                    Value::String(text) => (name, text),
                    other => (name, other.to_string()),
                })
            })
            .collect()
    }

    /// Validates the step and its parameters.
    pub fn check(&self) -> Result<(), String> {
        let parameters = self.parameters(None)?;
        if parameters.values().any(|value| value.contains("${{")) {
            return Ok(());
        }
        Transform::new(&self.uses, &parameters).map(drop)
    }
}

/// The accepted values of `apiVersion`.
#[derive(Deserialize)]
pub(crate) enum ApiVersion {
    #[serde(rename = "0.1.0", alias = "0.2.0")]
    Known,
}

pub(crate) fn check_at<T>(
    file: &str,
    at: &Spanned<T>,
    what: &str,
    result: Result<(), String>,
) -> Result<(), Error> {
    result.map_err(|cause| Error::at(file, at, format!("{what}: {cause}")))
}

pub(crate) fn checked_transforms(
    file: &str,
    specs: Vec<Spanned<TransformSpec>>,
) -> Result<Vec<TransformSpec>, Error> {
    for spec in &specs {
        check_at(file, spec, &spec.value.uses, spec.value.check())?;
    }
    Ok(specs.into_iter().map(|spec| spec.value).collect())
}

impl Connector {
    /// The section of the other system.
    pub fn endpoint(&self) -> &dyn Endpoint {
        match &self.direction {
            Direction::Source(source) => &**source,
            Direction::Sink(sink) => &**sink,
            Direction::Table(table) => &**table,
        }
    }
}
