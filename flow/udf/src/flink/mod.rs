//! Flink's functions, in a JVM or in Python. `java/` and `pyflink_driver.py` are
//! the other side of this interface.
//!
//! A message is a tag, a length and fields, as [`wire`] encodes them. Each request gets one reply.
//!
//! | request | fields | reply |
//! |---|---|---|
//! | `DESCRIBE` | settings, files, identifier, each argument's type and literal | its kind, and a [`Signature`] |
//! | `OPEN`, of the last described | settings, the types as JSON | nothing |
//! | `CALL` | the number of the opened function, rows of arguments | a value for each row |
//! | `CLASSIFY`, in Java | settings, files, identifier | a flag that it is an aggregate |
//! | `AGGREGATE`, in Java | the number of the opened function, visits | see [`aggregate`] |

mod aggregate;
mod child;
mod launch;
mod wire;

use std::collections::BTreeMap;
use std::time::Duration;

use flow_model::{DataType, Value, Zone};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{Policy, too_large};
pub use aggregate::Aggregation;
use child::Child;
pub use child::Output;
pub use launch::{LIB_SETTING, Platform};
use wire::{Reader, Writer};

const DESCRIBE: u8 = 1;
const OPEN: u8 = 2;
const CALL: u8 = 3;
const CLASSIFY: u8 = 4;
const AGGREGATE: u8 = 5;

/// The kinds of function besides the scalar one. An [`Aggregation`] follows that of an aggregate.
const TABLE_KIND: u8 = 1;
const AGGREGATE_KIND: u8 = 2;

/// The least time that a function gets to load, and to open.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// What a value of a result is taken to cost until its batch has passed.
const VALUE_BYTES: usize = 128;

/// What `SET` has said.
pub type Settings = BTreeMap<String, String>;

/// Why a request failed.
#[derive(Debug, Clone)]
pub enum Failure {
    /// This machine lacks a program, a jar, a class or a module.
    Missing(String),
    /// Any other cause.
    Other(String),
}

impl From<Failure> for String {
    fn from((Failure::Missing(cause) | Failure::Other(cause)): Failure) -> Self {
        cause
    }
}

/// What a function says about a call. Deployed jobs store it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signature {
    /// Whether it gives any number of results for a row.
    pub is_table: bool,
    /// Whether equal arguments give equal results.
    pub is_deterministic: bool,
    /// The SQL type of a result.
    pub result: String,
    /// The SQL types of its parameters. None if it takes the arguments as they are.
    pub parameters: Vec<String>,
}

/// A function with what is known of its arguments.
#[derive(Clone)]
pub struct Question(Writer);

impl Question {
    /// `identifier` is a class, or a module and a name. `count` arguments must follow.
    pub fn new(identifier: &str, count: usize) -> Self {
        let mut fields = Writer::default();
        fields.bytes(identifier.as_bytes());
        fields.count(count);
        Self(fields)
    }

    /// Adds an argument of this SQL type.
    pub fn argument(&mut self, sql_type: &str, data_type: &DataType, literal: Option<&Value>) {
        self.0.bytes(sql_type.as_bytes());
        self.0.flag(literal.is_some());
        if let Some(value) = literal {
            self.0.value(value, data_type);
        }
    }

    /// Equal for equal questions.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0.0
    }
}

/// The values that a call passes and gets back.
#[derive(Clone)]
pub struct Types {
    /// One for each argument.
    pub parameters: Vec<DataType>,
    /// The result's type, which for a table function is an array.
    pub result: DataType,
}

/// A child process that runs functions. Dropping it closes them.
pub struct Process {
    child: Child,
    timeout: Duration,
    memory_bytes: usize,
    opened: Vec<Types>,
}

fn with_settings(settings: &Settings) -> Writer {
    let mut request = Writer::default();
    request.count(settings.len());
    for text in settings.iter().flat_map(|(key, value)| [key, value]) {
        request.bytes(text.as_bytes());
    }
    request
}

/// Python has no parser for SQL's types.
fn shape(data_type: &DataType) -> serde_json::Value {
    let (names, children): (Vec<_>, Vec<_>) = match (data_type, data_type.entry()) {
        (DataType::Row(fields), _) => fields
            .iter()
            .map(|it| (&it.name, shape(&it.data_type)))
            .unzip(),
        (DataType::Array(element), _) => (Vec::new(), vec![shape(element)]),
        (_, Some((key, value))) => (Vec::new(), vec![shape(key), shape(value)]),
        _ => Default::default(),
    };
    let digits = match data_type {
        DataType::Timestamp(precision) => Some((*precision, 0)),
        other => other.digits(),
    };
    let name = data_type.to_string();
    let kind = name.split(['(', '<', ' ']).next();
    json!({ "kind": kind, "digits": digits, "names": names, "children": children })
}

impl Process {
    /// `output` gets each line that the process prints.
    pub fn start(
        platform: Platform,
        policy: &Policy,
        settings: &Settings,
        output: Output,
    ) -> Result<Self, Failure> {
        Ok(Self {
            child: Child::start(platform, policy, settings, output)?,
            timeout: policy.timeout,
            memory_bytes: policy.memory_bytes,
            opened: Vec::new(),
        })
    }

    fn ask(
        &mut self,
        tag: u8,
        question: &Question,
        files: &[&str],
        settings: &Settings,
    ) -> Result<Vec<u8>, Failure> {
        let mut request = with_settings(settings);
        request.count(files.len());
        files.iter().for_each(|file| request.bytes(file.as_bytes()));
        request.0.extend(question.as_bytes());
        self.child
            .exchange(tag, &request.0, self.timeout.max(START_TIMEOUT))
    }

    /// Whether a class in these jars is an aggregate function, whatever its arguments are.
    pub fn is_aggregate(
        &mut self,
        question: &Question,
        files: &[&str],
        settings: &Settings,
    ) -> Result<bool, Failure> {
        Ok(self.ask(CLASSIFY, question, files, settings)? == [1])
    }

    /// Loads a function from these jars or Python files, and asks it for its types, and an aggregate
    /// function also for its accumulators.
    pub fn describe(
        &mut self,
        question: &Question,
        files: &[&str],
        settings: &Settings,
    ) -> Result<(Signature, Option<Aggregation>), Failure> {
        let reply = self.ask(DESCRIBE, question, files, settings)?;
        let mut reply = Reader::new(&reply, 0);
        let mut read = || {
            let (kind, mut aggregation) = (reply.tag()?, None);
            if kind == AGGREGATE_KIND {
                aggregation = Some(Aggregation {
                    retracts: reply.flag()?,
                    layout: reply.text()?.into_owned(),
                });
            }
            let signature = Signature {
                is_table: kind == TABLE_KIND,
                is_deterministic: reply.flag()?,
                result: reply.text()?.into_owned(),
                parameters: std::iter::from_fn(|| reply.text().map(Into::into)).collect(),
            };
            Some((signature, aggregation))
        };
        read().ok_or_else(|| Failure::Other("its description is damaged".to_owned()))
    }

    /// Opens the function that was described last, and returns its number.
    pub fn open(
        &mut self,
        types: Types,
        settings: &Settings,
        zone: Zone,
    ) -> Result<usize, Failure> {
        let zone = match zone {
            Zone::Fixed(offset_ms) => json!(offset_ms / 60_000),
            Zone::Region(region) => json!(region.name()),
        };
        let parameters = Vec::from_iter(types.parameters.iter().map(shape));
        let shapes =
            json!({ "zone": zone, "parameters": parameters, "result": shape(&types.result) });

        let mut request = with_settings(settings);
        request.bytes(shapes.to_string().as_bytes());
        self.child
            .exchange(OPEN, &request.0, self.timeout.max(START_TIMEOUT))?;
        self.opened.push(types);
        Ok(self.opened.len() - 1)
    }

    /// Calls an opened function for `count` rows, whose arguments follow each other.
    ///
    /// # Errors
    /// The index of the row, and the cause.
    pub fn call(
        &mut self,
        function: usize,
        count: usize,
        arguments: &[Value],
    ) -> Result<Vec<Value>, (usize, String)> {
        let Types { parameters, result } = &self.opened[function];
        let mut request = Writer::default();
        request.count(function);
        request.count(count);
        for (value, data_type) in arguments.iter().zip(parameters.iter().cycle()) {
            request.value(value, data_type);
        }

        let reply = self.child.exchange(CALL, &request.0, self.timeout);
        let reply =
            reply.map_err(|cause| (self.child.row().min(count.saturating_sub(1)), cause.into()))?;
        let mut reply = Reader::new(&reply, self.memory_bytes / VALUE_BYTES);
        let read = |row| match reply.value(result) {
            Some(value) => Ok(value),
            None if reply.values_left == 0 => Err((row, too_large(self.memory_bytes))),
            None => Err((row, format!("its result is no valid {result}"))),
        };
        (0..count).map(read).collect()
    }
}
