//! `cargo xtask fuzz`: builds the fuzz targets, and runs each for a number of seconds.
//!
//! The targets in `crates/fuzz` are functions. The target `broker` sends sequences of requests to a
//! broker process.

use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::{cargo, paths};

/// This target is a process test, which CI runs for a few seconds.
const BROKER: &str = "broker";
const BROKER_TEST: &str = "sequences::random_request_sequences_match_the_model";

/// The instrumentation that libFuzzer needs. These flags work on stable Rust.
const COVERAGE_FLAGS: &str = "-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=3 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares";

#[derive(Debug, clap::Parser)]
pub(crate) struct Options {
    /// The duration of each target
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// The seed of the random inputs
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Let libFuzzer choose inputs by their coverage. This needs a C++ compiler
    #[arg(long)]
    guided: bool,
    /// The targets to run [default: all]
    targets: Vec<String>,
}

impl Options {
    fn includes_broker(&self) -> bool {
        self.targets.is_empty() || self.targets.iter().any(|name| name == BROKER)
    }

    /// The selected targets of `crates/fuzz`, if there are any. An empty list selects all.
    fn functions(&self) -> Option<Vec<String>> {
        let mut names = self.targets.clone();
        names.retain(|name| name != BROKER);
        (self.targets.is_empty() || !names.is_empty()).then_some(names)
    }
}

/// Runs all selected targets, also after one has failed.
pub(crate) fn run(options: &Options) -> Result<()> {
    let fuzz = if options.guided { guided } else { functions };
    let functions = options.functions().map(|names| fuzz(options, &names));
    let broker = options.includes_broker().then(|| broker(options));
    functions.unwrap_or(Ok(()))?;
    broker.unwrap_or(Ok(()))
}

fn functions(options: &Options, names: &[String]) -> Result<()> {
    let status = cargo::command("run --quiet --profile sim")
        .args(["--package", "thalweg-fuzz", "--"])
        .args(["--seconds", &options.seconds.to_string()])
        .args(["--seed", &options.seed.to_string()])
        .args(names)
        .status()
        .context("cannot run cargo")?;
    ensure!(
        status.success(),
        "a target failed; see crates/fuzz/regressions"
    );
    Ok(())
}

/// Builds the targets with libFuzzer, and returns the path of the program.
fn build_guided() -> Result<std::path::PathBuf> {
    let host = Command::new("rustc")
        .args(["--print", "host-tuple"])
        .output();
    let host = String::from_utf8(host.context("cannot run rustc")?.stdout)?;
    let host = host.trim();

    // With an explicit target, build scripts and macros are not instrumented.
    let status = cargo::command("build --quiet --profile sim")
        .args(["--target", host])
        .args(["--package", "thalweg-fuzz", "--features", "guided"])
        .args(["--bin", "thalweg-fuzz-guided"])
        .env("RUSTFLAGS", COVERAGE_FLAGS)
        .status()
        .context("cannot run cargo")?;
    ensure!(status.success(), "the fuzz targets were not built");
    Ok(paths::target_dir()
        .join(host)
        .join("sim/thalweg-fuzz-guided"))
}

fn guided(options: &Options, names: &[String]) -> Result<()> {
    let program = build_guided()?;
    let listed = String::from_utf8(Command::new(&program).output()?.stdout)?;
    let all: Vec<String> = listed.lines().map(str::to_owned).collect();
    ensure!(!all.is_empty(), "{} lists no targets", program.display());

    let mut failed = Vec::new();
    for name in if names.is_empty() { &all } else { names } {
        ensure!(
            all.contains(name),
            "no target {name}; there are {}",
            all.join(", ")
        );
        let corpus = paths::cache_dir()?.join("fuzz-corpus").join(name);
        let findings = paths::workspace_root()
            .join("crates/fuzz/regressions")
            .join(name);
        std::fs::create_dir_all(&corpus)?;
        std::fs::create_dir_all(&findings)?;

        println!("==> {name}");
        let status = Command::new(&program)
            .env("THALWEG_FUZZ_TARGET", name)
            .args(["-timeout=10", "-max_len=262144", "-len_control=0"])
            .args(["-verbosity=0", "-print_funcs=0", "-print_final_stats=1"])
            // To libFuzzer, zero means no limit.
            .arg(format!("-max_total_time={}", options.seconds.max(1)))
            .arg(format!("-seed={}", options.seed))
            .arg(format!("-artifact_prefix={}/", findings.display()))
            .arg(corpus)
            .status()?;
        if !status.success() {
            failed.push(name.as_str());
        }
    }
    ensure!(
        failed.is_empty(),
        "{} failed; see crates/fuzz/regressions",
        failed.join(", ")
    );
    Ok(())
}

fn broker(options: &Options) -> Result<()> {
    let status = cargo::command("test --quiet --package thalweg-broker")
        .args(["--test", "process", "--", "--exact", BROKER_TEST])
        .arg("--nocapture")
        .env("THALWEG_SEQUENCE_SECONDS", options.seconds.to_string())
        .env("THALWEG_SEQUENCE_SEED", options.seed.to_string())
        .status()
        .context("cannot run cargo")?;
    ensure!(
        status.success(),
        "a broker and its model differ; the seed is above"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Result<Options, clap::Error> {
        clap::Parser::try_parse_from(format!("fuzz {line}").split_whitespace())
    }

    #[test]
    fn the_broker_is_a_target_like_the_others() {
        let all = parsed("--seconds 5").unwrap();
        assert_eq!((all.seconds, all.seed, all.includes_broker()), (5, 1, true));
        assert_eq!(all.functions(), Some(Vec::new()));
        let broker = parsed("broker --seed 7").unwrap();
        assert_eq!((broker.seed, broker.includes_broker()), (7, true));
        assert_eq!(broker.functions(), None);
        let some = parsed("frames broker").unwrap();
        assert_eq!(some.functions(), Some(vec!["frames".to_owned()]));
        assert!(!parsed("frames").unwrap().includes_broker());
        assert!(parsed("--seconds").is_err() && parsed("--what").is_err());
    }
}
