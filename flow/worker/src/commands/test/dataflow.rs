//! Runs a dataflow over the lines of files.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;

use flow_engine::{EmptyStore, Engine};
use flow_format::Format;
use flow_model::{Options, Row, Value};
use flow_plan::{Plan, Table};
use flow_runtime::job::Job;
use flow_state::Result;

use super::simulation::closing_order;
use super::{TestOptions, read_text};
use crate::commands::print;

/// A key and a value.
type Record = [Value; 2];

fn topic_of(table: &Table) -> &str {
    table.options.get("topic").unwrap_or_default()
}

fn show([key, value]: &Record) -> String {
    let text = |part: &Value| String::from_utf8_lossy(part.as_bytes()).into_owned();
    match key {
        Value::Null => text(value),
        _ => format!("[{}] {}", text(key), text(value)),
    }
}

/// JSON is compared by its meaning, and a key only if one is expected.
fn matches(expected: &Record, found: &Record) -> bool {
    let json =
        |record: &Record| serde_json::from_slice::<serde_json::Value>(record[1].as_bytes()).ok();
    (expected[0].is_null() || expected[0] == found[0])
        && (expected[1] == found[1] || json(expected).is_some_and(|it| Some(it) == json(found)))
}

/// Runs a dataflow in memory, and collects what it writes.
struct Simulation {
    plan: Arc<Plan>,
    engine: Engine,
    now_ms: i64,
    written: BTreeMap<String, Vec<Record>>,
    /// Rows by sink and key.
    states: BTreeMap<(usize, String), Row>,
}

impl Simulation {
    /// Takes a record through the services, and what they write through those that read it.
    fn send(&mut self, mut queue: VecDeque<(String, Record)>, offset: usize) -> Result<()> {
        loop {
            self.engine.finish_epoch(self.now_ms)?;
            for (index, sink) in self.plan.sinks.iter().enumerate() {
                for row in self.engine.take_output(index) {
                    if sink.table.primary_key.is_empty() {
                        let (topic, record) = (
                            topic_of(&sink.table),
                            [0, 1].map(|at| row.values[at].clone()),
                        );
                        print(format_args!("{topic}: {}", show(&record)))?;
                        self.written
                            .entry(topic.to_owned())
                            .or_default()
                            .push(record.clone());
                        queue.push_back((topic.to_owned(), record));
                    } else {
                        self.states
                            .insert((index, row.values[0].as_str().to_owned()), row);
                    }
                }
            }
            let Some((topic, [key, value])) = queue.pop_front() else {
                return Ok(());
            };
            let place = [
                Value::millis(self.now_ms),
                Value::Int(0),
                Value::Int(offset as i64),
            ];
            let row = Row::insert([key, value].into_iter().chain(place).collect());
            for (index, source) in self.plan.sources.iter().enumerate() {
                if topic_of(&source.table) == topic {
                    self.engine
                        .push(index, "", vec![row.clone()], self.now_ms)?;
                }
            }
        }
    }

    /// Closes all windows: those of a source after those of the services that write its topic.
    fn finish(&mut self) -> Result<()> {
        for source in closing_order(&self.plan, |sink, source| {
            topic_of(sink) == topic_of(source)
        }) {
            self.engine.finish_source(source);
            self.send(VecDeque::new(), 0)?;
        }
        Ok(())
    }

    fn print_states(&self) -> Result<()> {
        for ((sink, _), row) in self.states.iter().filter(|(_, row)| row.kind.adds()) {
            let table = &self.plan.sinks[*sink].table;
            let fields = table
                .columns
                .iter()
                .take_while(|it| it.name != "_updated_at");
            let fields = Vec::from_iter(fields.map(flow_plan::Column::field));
            let options = Options::from_iter([("json.encode.decimal-as-plain-number", "true")]);
            let (values, mut json) = (&row.values[..fields.len()], Vec::new());
            let encoder = Format::new("json", "", &options, fields)?.encoder();
            encoder
                .encode(row.kind, values, &mut json)
                .map_err(|cause| cause.to_string())?;
            print(format_args!(
                "state {}: {}",
                table.name,
                String::from_utf8_lossy(&json)
            ))?;
        }
        Ok(())
    }
}

impl TestOptions {
    /// The lines that are not blank, each with its number.
    fn read(&self, path: &Path) -> Result<Vec<(usize, Record)>> {
        let text = read_text(path)?;
        let bytes = |text: &str| Value::Bytes(text.as_bytes().into());
        let record = |line: &str| match self
            .key_separator
            .as_ref()
            .and_then(|it| line.split_once(it))
        {
            Some((key, value)) => [key, value].map(bytes),
            None => [Value::Null, bytes(line)],
        };
        let lines = (1..)
            .zip(text.lines())
            .filter(|(_, line)| !line.trim().is_empty());
        Ok(lines.map(|(number, line)| (number, record(line))).collect())
    }

    fn compare(&self, (topic, path): (&str, &Path), found: &[Record]) -> Result<()> {
        let (expected, file) = (self.read(path)?, path.display());
        for ((line, expected), found) in expected.iter().zip(found) {
            if !matches(expected, found) {
                let (expected, found) = (show(expected), show(found));
                return Err(format!(
                    "{file}:{line}: expected {expected}, but topic '{topic}' got {found}"
                )
                .into());
            }
        }
        if expected.len() != found.len() {
            let (expected, found) = (expected.len(), found.len());
            return Err(format!(
                "{file}: expected {expected} records, but topic '{topic}' got {found}"
            )
            .into());
        }
        Ok(())
    }
}

pub(super) fn test(
    options: &TestOptions,
    job: Job,
    dataflow: &flow_dataflow::Dataflow,
) -> Result<()> {
    let topic = |id: &str| {
        dataflow.topic(id).ok_or_else(|| {
            format!(
                "there is no topic '{id}', only: {}",
                Vec::from_iter(dataflow.topics()).join(", ")
            )
        })
    };
    let mut engine = Engine::new(Arc::clone(&job.plan), Arc::new(EmptyStore), 1, 0)?;
    job.operators
        .start(&mut engine, &job.plan, Arc::new(EmptyStore))?;
    let mut simulation = Simulation {
        plan: job.plan,
        engine,
        now_ms: options.now_ms(),
        written: BTreeMap::new(),
        states: BTreeMap::new(),
    };
    for (id, path) in &options.input {
        let topic = topic(id)?;
        for (line, record) in options.read(path)? {
            let sent = simulation.send([(topic.to_owned(), record)].into(), line - 1);
            sent.map_err(|error| error.locate(|_| format!("{}:{line}", path.display())))?;
        }
    }
    simulation.finish()?;
    simulation.print_states()?;
    options.expect.iter().try_for_each(|(id, path)| {
        let found = simulation
            .written
            .get(topic(id)?)
            .map_or(&[][..], Vec::as_slice);
        options.compare((id, path), found)
    })
}
