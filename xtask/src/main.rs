//! The project's checks, generators and benchmarks, run as `cargo xtask`.
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command line tool prints its results"
)]

mod bench;
mod brokers;
mod bug_bank;
mod cargo;
mod check;
mod dist;
mod docs;
mod environment;
mod fuzz;
mod history;
mod import;
mod kafka;
mod layers;
mod paths;
mod schema;
mod sim;
mod soak;
mod stopwatch;
mod test_crate;
mod three_node_cluster;
mod tidy;
mod tools_diff;

use std::process::ExitCode;

use anyhow::Result;
use clap::Parser;

#[derive(Debug, Parser)]
#[command(name = "xtask", bin_name = "cargo xtask", about)]
enum Command {
    /// Run benchmark suites and write their report; bench-SUITE is short for bench SUITE
    Bench(Forwarded),
    /// Run all of CI, a tier (--changed, --long, --full) or the named steps
    Check(Forwarded),
    /// Rewrite the generated sources of wire
    Codegen(Generation),
    /// Build both programs and their release archive; --all makes a whole release
    Dist(dist::Options),
    /// Rewrite the generated pages of the manual
    Docs(Generation),
    /// Fuzz the decoders, and compare a broker with a model on random requests
    Fuzz(fuzz::Options),
    /// Check client histories, which are files with one JSON operation on each line
    History(Forwarded),
    /// Start, stop or use Apache Kafka, the reference broker
    Kafka(Forwarded),
    /// Rewrite wire/schema from the jars of the reference broker
    Schema,
    /// Run the simulator: --seeds N, --seed X --trace, --workload W, --power-loss, --bank
    Sim(Forwarded),
    /// Run a mixed load with kills and restarts on an optimized broker
    Soak {
        /// The duration. The default is long enough to show a slow leak
        #[arg(long, default_value_t = 30)]
        minutes: u64,
    },
    /// Run one crate's tests, without compiling its libraries again
    Test(test_crate::Options),
    /// Check layers, names, documents and tracked text
    Tidy,
    /// Run Kafka's tools against Kafka and Thalweg, and print the differences
    ToolsDiff(Forwarded),
}

/// Arguments for a command or program that has its own parser.
#[derive(Debug, clap::Args)]
#[command(disable_help_flag = true)]
struct Forwarded {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    args: Vec<String>,
}

#[derive(Debug, clap::Args)]
struct Generation {
    /// Write nothing, and fail if a generated file is stale
    #[arg(long)]
    check: bool,
}

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<()> {
    environment::remove_package_variables()?;

    let mut words: Vec<String> = std::env::args().collect();
    if words.len() == 1 {
        words.push("help".to_owned());
    }
    if let Some(suite) = bench::forwarded_suite(&words[1]).map(str::to_owned) {
        words.splice(1..2, ["bench".to_owned(), suite]);
    }

    match Command::parse_from(words) {
        Command::Bench(Forwarded { args }) => bench::run(args),
        Command::Check(Forwarded { args }) => check::run(&args),
        Command::Codegen(Generation { check }) => schema::run_codegen(check),
        Command::Dist(options) => dist::run(&options),
        Command::Docs(Generation { check }) => docs::run(check),
        Command::Fuzz(options) => fuzz::run(&options),
        Command::History(Forwarded { args }) => history::run(&args),
        Command::Kafka(Forwarded { args }) => kafka::run(args),
        Command::Schema => schema::run_schema(),
        Command::Sim(Forwarded { args }) => sim::run(&args),
        Command::Soak { minutes } => soak::run(minutes),
        Command::Test(options) => test_crate::run(&options),
        Command::Tidy => tidy::run(),
        Command::ToolsDiff(Forwarded { args }) => tools_diff::run(args),
    }
}
