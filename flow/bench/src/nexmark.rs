//! Runs the Nexmark queries on both engines, and compares output, CPU time and memory.

use std::collections::BTreeMap;
use std::fs;
use std::hash::Hash;
use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::broker::{Broker, Message};
use crate::digest::{Digest, hash};
use crate::flink::{Backend, Flink, JVM_OPTIONS};
use crate::job::{Input, Job, template};
use crate::process::Usage;
use crate::{Arguments, Result, events, figures, simplified_events};

/// Those that the standard suite runs on Flink, which cannot run q6.
pub(crate) const QUERIES: [&str; 23] = [
    "q0", "q1", "q2", "q3", "q4", "q5", "q7", "q8", "q9", "q10", "q11", "q12", "q13", "q14", "q15",
    "q16", "q17", "q18", "q19", "q20", "q21", "q22", "q23",
];
const SIMPLIFIED_QUERIES: [&str; 12] = [
    "q0", "q1", "q2", "q3", "q4", "q5", "q7", "q8", "q11", "q17", "q18", "q19",
];
/// These have no keyed state, so Flink runs them alike with either backend.
const STATELESS: [&str; 8] = ["q0", "q1", "q2", "q10", "q13", "q14", "q21", "q22"];
/// Its windows follow the wall clock, so no two runs give the same rows.
pub(crate) const BY_PROCESSING_TIME: &str = "q12";
const TOPIC: &str = "events";
pub(crate) const INPUT: Input<'_> = Input::Bounded(TOPIC);
/// The ids that q13 looks up.
const LABELS: u32 = 10_000;

/// The function of q14, in the language that each engine has for it.
const FUNCTION: &str = "{occurrences}";
const JAVA_FUNCTION: &str = "CREATE TEMPORARY FUNCTION occurrences AS 'Occurrences'";
const RUST_FUNCTION: &str =
    "CREATE FUNCTION occurrences(phrase STRING, letter STRING) RETURNS BIGINT LANGUAGE RUST AS $$
    fn occurrences(phrase: String, letter: String) -> i64 {
        let wanted = letter.as_bytes()[0];
        phrase.bytes().filter(|byte| *byte == wanted).count() as i64
    }
$$";

/// Events, and the queries on them.
#[derive(Clone, Copy)]
pub(crate) enum Suite {
    /// With this many events in a second of event time.
    Standard(u64),
    Simplified,
}

impl Suite {
    pub(crate) fn events(self, count: u64) -> impl Iterator<Item = Message> {
        (0..count).map(move |number| match self {
            Self::Standard(per_second) => events::event(number, per_second),
            Self::Simplified => simplified_events::event(number, simplified_events::PER_SECOND),
        })
    }

    pub(crate) fn template(self, query: &str) -> Result<String> {
        template(&match (self, query) {
            (Self::Standard(_), _) => ["prelude", query],
            (Self::Simplified, "q7") => ["simplified/prelude", "simplified/q7"],
            (Self::Simplified, _) => ["simplified/prelude", query],
        })
    }

    /// The script of a query for `thalweg-flow`.
    pub(crate) fn for_worker(self, query: &str) -> Result<String> {
        Ok(self.template(query)?.replace(FUNCTION, RUST_FUNCTION))
    }

    /// Those of `chosen`, or all if it is empty.
    fn queries(self, chosen: &[String]) -> Result<Vec<&str>> {
        let all: &[_] = match self {
            Self::Standard(_) => &QUERIES,
            Self::Simplified => &SIMPLIFIED_QUERIES,
        };
        match chosen.iter().find(|query| !all.contains(&query.as_str())) {
            Some(query) => Err(format!("only the measurement `nexmark` has {query}").into()),
            None if chosen.is_empty() => Ok(all.to_vec()),
            None => Ok(chosen.iter().map(String::as_str).collect()),
        }
    }
}

/// One query on one engine.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Run {
    usage: Usage,
    output: Digest,
    /// Older files of the cache lack it.
    #[serde(default)]
    broker_cpu_seconds: Option<f64>,
}

impl Run {
    fn figures(&self, events: u64) -> Vec<(&'static str, f64)> {
        let (events, seconds) = (events as f64, self.usage.cpu_seconds);
        let mut figures = vec![
            ("events_per_cpu_second", events / seconds),
            ("peak_mebibytes", self.usage.peak_mib),
            ("result_rows", self.output.rows as f64),
        ];
        if let Some(broker) = self.broker_cpu_seconds {
            figures.push(("broker_cpu_seconds", broker));
            figures.push((
                "events_per_cpu_second_with_broker",
                events / (seconds + broker),
            ));
        }
        figures
    }
}

/// Writes the topic and the file that the queries read.
pub(crate) fn write_input(broker: &Broker, suite: Suite, events: u64) -> Result {
    broker.writer(TOPIC)?.write(suite.events(events))?;
    let labels = String::from_iter((0..LABELS).map(|id| format!("{id},{id}\n")));
    Ok(fs::write(Job::labels(broker), labels)?)
}

/// The runs of one round. The input is written, and Flink started, when a run needs them.
struct Round<'a> {
    broker: &'a Broker,
    suite: Suite,
    events: u64,
    arguments: &'a Arguments,
    /// A hash of the programs of Thalweg.
    build: u64,
    has_input: bool,
    flink: Option<Flink<'a>>,
}

impl Round<'_> {
    /// Returns the run that `directory` has for these conditions, or measures it.
    fn kept(
        &mut self,
        directory: Option<&Path>,
        (query, conditions): (&str, impl Hash),
        measure: impl FnOnce(&mut Self) -> Result<Run>,
    ) -> Result<Run> {
        let sample = Vec::from_iter(self.suite.events(self.events.min(20_000)));
        let name = format!(
            "{query}-{:016x}.json",
            hash((conditions, self.events, sample))
        );
        let file = directory.map(|directory| directory.join(name));
        if let Some(file) = file.as_ref().filter(|file| file.exists()) {
            return Ok(serde_json::from_slice(&fs::read(file)?)
                .map_err(|cause| format!("cannot read {}: {cause}", file.display()))?);
        }
        if !std::mem::replace(&mut self.has_input, true) {
            write_input(self.broker, self.suite, self.events)?;
        }
        let run = measure(self)?;
        if let Some((directory, file)) = directory.zip(file) {
            fs::create_dir_all(directory)?;
            let partial = file.with_extension("part");
            fs::write(&partial, serde_json::to_vec(&run)?)?;
            fs::rename(partial, file)?;
        }
        Ok(run)
    }

    fn on_flink(&mut self, query: &str, backend: Backend) -> Result<Run> {
        let script = self.suite.template(query)?.replace(FUNCTION, JAVA_FUNCTION);
        let template = backend.settings().to_owned() + &script;
        let conditions = (&template, JVM_OPTIONS, include_str!("../../flink/pom.xml"));
        let arguments = self.arguments;
        let directory = arguments.flink_cache.as_ref().or(arguments.resume.as_ref());
        self.kept(directory.map(AsRef::as_ref), (query, conditions), |round| {
            let flink = match &mut round.flink {
                Some(flink) => flink,
                none => none.insert(Flink::start(round.broker, round.suite, round.events)?),
            };
            let job = Job::new(round.broker, &template, INPUT)?;
            let (usage, broker_cpu_seconds) = flink.measure(backend, &template, &job)?;
            Ok(Run {
                usage,
                output: job.into_digest()?,
                broker_cpu_seconds: Some(broker_cpu_seconds),
            })
        })
    }

    fn on_worker(&mut self, query: &str, expected: &Digest) -> Result<Run> {
        let (template, arguments) = (self.suite.for_worker(query)?, self.arguments);
        let conditions = (&template, self.build);
        self.kept(arguments.resume.as_deref(), (query, conditions), |round| {
            run_checked(round.broker, query, &template, expected)
        })
    }
}

/// Whether a job that keeps running counts each bid of each bidder once, over all its windows.
fn counts_each_bid(broker: &Broker, template: &str) -> Result<bool> {
    let parse = |json: &[u8]| serde_json::from_slice::<Value>(json).unwrap_or_default();
    let (mut missing, mut total) = (BTreeMap::<_, i64>::new(), 0);
    broker.read_all(TOPIC, |record| {
        if let Some(bidder) = parse(record.value.unwrap_or_default())["bid"]["bidder"].as_i64() {
            *missing.entry(bidder).or_default() += 1;
            total += 1;
        }
    })?;

    let job = Job::new(broker, template, Input::Unbounded(TOPIC))?;
    let (process, mut reader) = (job.start("run")?, broker.reader(&job.name));
    while total > 0 {
        let taken = reader.take(1, |json| {
            let row = parse(json);
            let [bidder, count] = ["bidder", "n"].map(|name| row[name].as_i64().unwrap_or(0));
            *missing.entry(bidder).or_default() -= count;
            total -= count;
        });
        taken.or_else(|cause| process.fail(cause))?;
    }
    process.stop()?;
    Ok(missing.values().all(|count| *count == 0))
}

/// Prints the figures of both engines, and fails after the last query if a job failed or its result
/// was wrong.
pub(crate) fn compare(broker: &Broker, suite: Suite, events: u64, arguments: &Arguments) -> Result {
    let mut round = Round {
        broker,
        suite,
        events,
        arguments,
        build: hash([fs::read(&broker.worker)?, fs::read(&arguments.broker)?]),
        has_input: false,
        flink: None,
    };

    let mut failed = Vec::new();
    for query in suite.queries(&arguments.queries)? {
        let heap = round.on_flink(query, Backend::Heap)?;
        figures::of_variant(Backend::Heap.label(), query, &heap.figures(events));
        if matches!(suite, Suite::Standard(_)) {
            let run = match STATELESS.contains(&query) {
                true => heap,
                false => round.on_flink(query, Backend::RocksDb)?,
            };
            if query != BY_PROCESSING_TIME {
                let case = format!("Flink's {query} on RocksDB");
                run.output.check(&mut Some(heap.output), &case)?;
            }
            figures::of_variant(Backend::RocksDb.label(), query, &run.figures(events));
        }

        match round.on_worker(query, &heap.output) {
            Ok(flow) => figures::of_worker(query, &flow.figures(events)),
            Err(cause) => {
                eprintln!("{query}: {cause}");
                figures::note(&format!(
                    "`thalweg-flow` failed on {query}. The means leave it out."
                ));
                failed.push(query);
            }
        }
    }
    if !failed.is_empty() {
        return Err(format!("failed queries: {}", failed.join(", ")).into());
    }
    Ok(())
}

/// Runs a query on `thalweg-flow`. A wrong result is an error.
fn run_checked(broker: &Broker, query: &str, template: &str, expected: &Digest) -> Result<Run> {
    let job = Job::new(broker, template, INPUT)?;
    // This also compiles functions, so that the job finds them in the cache.
    job.start("build")?.finish()?;
    let (usage, broker_cpu_seconds) = broker.cpu_during(|| job.start("run")?.finish())?;
    let output = job.into_digest()?;
    if query == BY_PROCESSING_TIME {
        if !counts_each_bid(broker, template)? {
            return Err("it does not count each bid once".into());
        }
    } else if output != *expected || output.rows == 0 {
        return Err(format!("it gives {output:?}, and on Flink {expected:?}").into());
    }
    Ok(Run {
        usage,
        output,
        broker_cpu_seconds: Some(broker_cpu_seconds),
    })
}
