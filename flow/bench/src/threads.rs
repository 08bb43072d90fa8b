//! What more threads cost in CPU time and in memory, on Nexmark queries.

use crate::broker::Broker;
use crate::digest::Digest;
use crate::job::Job;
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

/// Writes the events, and returns the queries with their scripts.
fn prepare(
    broker: &Broker,
    arguments: &Arguments,
    defaults: &[&str],
) -> Result<Vec<(String, String)>> {
    let suite = Suite::Standard(arguments.rate);
    nexmark::write_input(broker, suite, arguments.events())?;
    let queries = match &arguments.queries[..] {
        [] => defaults.iter().map(|query| (*query).to_owned()).collect(),
        chosen => chosen.to_vec(),
    };
    let with_script = |query: String| Ok((query.clone(), suite.for_worker(&query)?));
    queries.into_iter().map(with_script).collect()
}

/// Runs a query. Its result must be that of its earlier runs.
fn run(
    broker: &Broker,
    (query, template): &(String, String),
    flags: &[&str],
    expected: &mut Option<Digest>,
) -> Result<(Usage, f64)> {
    let job = Job::new(broker, template, nexmark::INPUT)?;
    job.start("build")?.finish()?;
    let measured = job.run_with(flags)?.finish_with_busiest_thread()?;
    let output = job.into_digest()?;
    if query != BY_PROCESSING_TIME {
        output.check(expected, query)?;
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
            figures::of_variant(variant, &query.0, &figures);
        }
    }
    Ok(())
}

/// Fails after the last query if a job has taken more memory than the manual says.
pub(crate) fn memory(broker: &Broker, arguments: &Arguments) -> Result {
    let mut exceeded = Vec::new();
    for query in prepare(broker, arguments, &MEMORY_QUERIES)? {
        let mut expected = None;
        for limit in LIMITS_MIB {
            let (case, memory) = (format!("{}, {limit} MiB", query.0), format!("{limit}MB"));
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
