//! What more threads cost in CPU time and in memory.

use crate::broker::Broker;
use crate::digest::Digest;
use crate::job::{Input, Job, template};
use crate::nexmark::{self, BY_PROCESSING_TIME, Suite};
use crate::process::Usage;
use crate::{Arguments, Result, figures};

/// A copy, a filter, a window, an aggregate, a deduplication and a join.
const CPU_QUERIES: [&str; 6] = ["q0", "q2", "q5", "q17", "q18", "q20"];
/// Those with the most state and output.
const MEMORY_QUERIES: [&str; 6] = ["q7", "q9", "q16", "q19", "q20", "q23"];
/// A small limit, and the default.
const LIMITS_MIB: [u64; 2] = [64, 512];
/// What the manual allows a process beyond `--memory`.
const PROGRAM_MIB: f64 = 100.0;

/// A script, and the input that it reads.
struct Query {
    name: String,
    template: String,
    input: Input<'static>,
}

/// Writes the events, and returns the queries.
fn prepare(broker: &Broker, arguments: &Arguments, defaults: &[&str]) -> Result<Vec<Query>> {
    let suite = Suite::Standard(arguments.rate);
    nexmark::write_input(broker, suite, arguments.events())?;
    let queries = match &arguments.queries[..] {
        [] => defaults.iter().map(|query| (*query).to_owned()).collect(),
        chosen => chosen.to_vec(),
    };
    let with_script = |name: String| {
        Ok(Query {
            template: suite.for_worker(&name)?,
            name,
            input: nexmark::INPUT,
        })
    };
    queries.into_iter().map(with_script).collect()
}

/// Writes the input of a join whose rows long have no match, and then 200 of 500 bytes each.
fn prepare_many_matches(broker: &Broker) -> Result<Query> {
    let (topic, note) = ("clicks", "x".repeat(500));
    let offers = (0..200).map(|id| format!(r#"{{"shop":0,"id":{id},"note":"{note}"}}"#));
    let clicks = (0..30_000).map(|id| format!(r#"{{"shop":{},"id":{id}}}"#, u8::from(id < 22_000)));
    let records = offers.chain(clicks).map(|json| (0, json));
    broker.writer(topic)?.write(records)?;
    Ok(Query {
        name: "many matches".to_owned(),
        template: template(&["many_matches"])?,
        input: Input::Bounded(topic),
    })
}

/// Runs a query. Its result must be that of its earlier runs.
fn run(
    broker: &Broker,
    query: &Query,
    flags: &[&str],
    expected: &mut Option<Digest>,
) -> Result<(Usage, f64)> {
    let job = Job::new(broker, &query.template, query.input)?;
    job.start("build")?.finish()?;
    let measured = job.run_with(flags)?.finish_with_busiest_thread()?;
    let output = job.into_digest()?;
    if query.name != BY_PROCESSING_TIME {
        output.check(expected, &query.name)?;
    }
    Ok(measured)
}

pub(crate) fn cpu_time(broker: &Broker, arguments: &Arguments) -> Result {
    for query in prepare(broker, arguments, &CPU_QUERIES)? {
        let mut expected = None;
        for (variant, threads) in [("1 thread", "1"), ("2 threads", "2")] {
            let (usage, busiest) = run(broker, &query, &["--threads", threads], &mut expected)?;
            let figures = [
                ("cpu_seconds", usage.cpu_seconds),
                (
                    "busiest_thread_percent",
                    100.0 * busiest / usage.cpu_seconds,
                ),
            ];
            figures::of_variant(variant, &query.name, &figures);
        }
    }
    Ok(())
}

/// Fails after the last query if a job has taken more memory than the manual says.
pub(crate) fn memory(broker: &Broker, arguments: &Arguments) -> Result {
    let mut exceeded = Vec::new();
    let mut queries = prepare(broker, arguments, &MEMORY_QUERIES)?;
    if arguments.queries.is_empty() {
        queries.push(prepare_many_matches(broker)?);
    }
    for query in queries {
        let mut expected = None;
        for limit in LIMITS_MIB {
            let (case, memory) = (format!("{}, {limit} MiB", query.name), format!("{limit}MB"));
            for (variant, threads) in [("1 thread", "1"), ("4 threads", "4")] {
                let flags = ["--threads", threads, "--memory", &memory];
                let (usage, _) = run(broker, &query, &flags, &mut expected)?;
                figures::of_variant(variant, &case, &[("peak_mebibytes", usage.peak_mib)]);
                if usage.peak_mib > limit as f64 + PROGRAM_MIB {
                    exceeded.push(format!("{case}, {variant}"));
                }
            }
        }
    }
    if !exceeded.is_empty() {
        let cases = exceeded.join("; ");
        return Err(format!("more than {PROGRAM_MIB} MiB above --memory: {cases}").into());
    }
    Ok(())
}
