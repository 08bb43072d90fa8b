//! `cargo xtask check`: everything CI runs, each step timed. `--full` adds the slow steps, of which CI runs a sample.

use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use crate::brokers::{Place, System};
use crate::stopwatch::Stopwatch;
use crate::totals::Totals;
use crate::{bank, brokers, docs, import, paths, prebuild, schema, tidy};

/// One step: its name and what it does.
type Step = (&'static str, fn(&mut Totals) -> Result<()>);

const STEPS: &[Step] = &[
    ("tidy", |_| tidy::run()),
    ("format", |_| cargo(&["fmt", "--all", "--check"])),
    ("clippy", |_| {
        cargo(&[
            "clippy",
            "--workspace",
            "--all-targets",
            "--quiet",
            "--",
            "-D",
            "warnings",
        ])
    }),
    ("console", |_| {
        succeed(
            Command::new(paths::workspace_root().join("scripts/console.sh")),
            &["check"],
        )
    }),
    ("codegen", |_| schema::run_codegen(&["--check".to_owned()])),
    ("documents", |_| docs::run(&["--check".to_owned()])),
    ("tests", tests),
    ("answers", |_| answers()),
    ("import", |_| import::check(&thalweg()?)),
    ("clients", |_| clients()),
    ("flow", flow),
    ("bank", |_| bank::run_sample()),
];

/// Steps that run only with `--full`, or by name.
const FULL_STEPS: &[Step] = &[
    ("bank-all", |_| bank::run(&["--known".to_owned()])),
    ("campaigns", |_| campaigns()),
    ("browser", |_| script("scripts/console.sh", &["test"], &[])),
    ("s3", |_| script("scripts/test-s3.sh", &[], &[])),
    ("upgrade", |_| script("scripts/test-upgrade.sh", &[], &[])),
    ("link", |_| script("scripts/test-link.sh", &[], &[])),
    ("link-failures", |_| {
        script("scripts/test-link-failures.sh", &[], &[])
    }),
    ("compat", |_| script("scripts/test-compat.sh", &[], &[])),
    ("migration", |_| {
        script("scripts/test-migration.sh", &[], &[])
    }),
    ("arm", |_| script("scripts/test-arm.sh", &[], &[])),
    ("registry", |_| script("scripts/test-registry.sh", &[], &[])),
    ("telemetry", |_| {
        script("scripts/test-telemetry.sh", &[], &[])
    }),
    ("chart", |_| script("deploy/test-chart.sh", &[], &[])),
    // Last, because it replaces the broker's binary.
    ("edge", |_| {
        cargo(&[
            "test",
            "--workspace",
            "--no-default-features",
            // Keeps the features of shared dependencies, which would be recompiled.
            "--features",
            "object_store/ring",
            "--test",
            "process",
            "edge::",
        ])
    }),
];

/// Sizes of the randomized process tests with `--full`. Their defaults are CI's sample.
const CAMPAIGNS: &[(&str, &str)] = &[
    ("THALWEG_CHAIN_SEEDS", "5"),
    ("THALWEG_COMPACTION_ROUNDS", "10"),
    ("THALWEG_DRILLS", "5"),
    ("THALWEG_EDGES", "50"),
    ("THALWEG_EDGE_ROUNDS", "6"),
    ("THALWEG_FLIPS", "40"),
    ("THALWEG_KILL_ROUNDS", "20"),
    ("THALWEG_MONEY_ROUNDS", "12"),
    ("THALWEG_REGISTRY_KILLS", "12"),
    ("FLOW_KILLS", "100"),
];

/// First of the ports that the comparison of answers takes on loopback.
const ANSWERS_PORT: u16 = 22400;

/// Entry point of the command. Every step runs, or every one that is named, whatever the ones before it found.
pub(crate) fn run(args: &[String]) -> Result<()> {
    let only: Vec<&str> = args
        .iter()
        .map(String::as_str)
        .filter(|arg| *arg != "--full")
        .collect();
    let steps = if args.is_empty() {
        STEPS.to_vec()
    } else {
        [STEPS, FULL_STEPS].concat()
    };
    let unknown = only
        .iter()
        .find(|wanted| !steps.iter().any(|(name, _)| name == *wanted));
    if let Some(unknown) = unknown {
        let names: Vec<&str> = steps.iter().map(|(name, _)| *name).collect();
        bail!("no step {unknown}: there are {}", names.join(", "));
    }
    let prebuilding = only.is_empty().then(prebuild::start).transpose()?;
    let mut totals = Totals::default();
    let mut outcomes = Vec::new();
    let wanted = |name: &str| only.is_empty() || only.contains(&name);
    for (name, step) in steps.iter().filter(|(name, _)| wanted(name)) {
        println!("==> {name}");
        let started = Stopwatch::start();
        let outcome = step(&mut totals);
        if let Err(error) = &outcome {
            println!("{error:#}");
        }
        outcomes.push((*name, started.elapsed(), outcome.is_ok()));
    }
    if let Some(thread) = prebuilding {
        ensure!(
            thread.join().is_ok(),
            "the builds in the background panicked"
        );
    }
    println!();
    for (name, took, ok) in &outcomes {
        println!(
            "{name:<10} {:>6.1} s  {}",
            took.as_secs_f64(),
            if *ok { "ok" } else { "FAILED" }
        );
    }
    let all: Duration = outcomes.iter().map(|(_, took, _)| *took).sum();
    println!("{:<10} {:>6.1} s", "all", all.as_secs_f64());
    // Last, so that a reader of the tail sees them: steps other than tests count as one test each.
    for line in &totals.panics {
        println!("{line}");
    }
    let steps_failed = outcomes
        .iter()
        .filter(|(name, _, ok)| !ok && *name != "tests")
        .count();
    let failed = totals.failed + u64::try_from(steps_failed)?;
    println!("\n{} passed, {failed} failed", totals.passed);
    ensure!(
        outcomes.iter().all(|(_, _, ok)| *ok),
        "not everything passed"
    );
    Ok(())
}

fn command(args: &[&str]) -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.args(args).current_dir(paths::workspace_root());
    command
}

fn cargo(args: &[&str]) -> Result<()> {
    succeed(command(&[]), args)
}

fn succeed(mut program: Command, args: &[&str]) -> Result<()> {
    let name = program.get_program().display().to_string();
    let status = program
        .args(args)
        .current_dir(paths::workspace_root())
        .status()
        .with_context(|| format!("cannot run {name}"))?;
    ensure!(
        status.success(),
        "{name} {} ended with {status}",
        args.join(" ")
    );
    Ok(())
}

/// All tests of all crates; their summaries are added up.
fn tests(totals: &mut Totals) -> Result<()> {
    count_tests(command(&["test", "--workspace", "--no-fail-fast"]), totals)
}

/// Format, lints and tests of the workspace in `flow/`.
fn flow(totals: &mut Totals) -> Result<()> {
    let script = |args: &str| {
        let mut script = Command::new(paths::workspace_root().join("scripts/flow.sh"));
        script
            .args(args.split(' '))
            .env("CARGO_TARGET_DIR", paths::target_dir());
        script
    };
    for args in [
        "cargo fmt --check",
        "lint",
        "cargo clippy --profile worker --workspace --all-targets --quiet -- -D warnings",
    ] {
        let status = script(args).status().context("cannot run flow.sh")?;
        ensure!(status.success(), "{args} ended with {status}");
    }
    let mut tests = script("test --no-fail-fast");
    tests.env("THALWEG_BIN", thalweg()?);
    let mut own = Totals::default();
    let outcome = count_tests(tests, &mut own);
    totals.passed += own.passed;
    totals.panics.extend(own.panics);
    outcome
}

fn count_tests(mut tests: Command, totals: &mut Totals) -> Result<()> {
    if std::env::var_os("RUST_TEST_THREADS").is_none() {
        // Process tests spend much of their time waiting.
        let threads = std::thread::available_parallelism()?.get() + 1;
        tests.env("RUST_TEST_THREADS", threads.to_string());
    }
    let mut child = tests
        .stdout(Stdio::piped())
        .spawn()
        .context("cannot run cargo")?;
    let output = child.stdout.take().context("no output")?;
    for line in BufReader::new(output).lines() {
        let line = line?;
        totals.add(&line);
        writeln!(std::io::stdout(), "{line}")?;
    }
    let status = child.wait()?;
    ensure!(
        status.success() || totals.failed > 0,
        "cargo test ended with {status}"
    );
    ensure!(totals.failed == 0, "{} tests failed", totals.failed);
    ensure!(totals.passed > 0, "no test ran");
    Ok(())
}

/// The randomized tests with more seeds and kills.
fn campaigns() -> Result<()> {
    for threads in ["0", "3"] {
        let mut tests = command(&["test", "--workspace", "--test", "process"]);
        tests.envs(CAMPAIGNS.iter().copied());
        tests.env("THALWEG_TEST_THREADS", threads);
        count_tests(tests, &mut Totals::default())?;
    }
    script(
        "scripts/flow.sh",
        &["test", "--test", "process", "recovery::"],
        CAMPAIGNS,
    )
}

fn script(path: &str, args: &[&str], variables: &[(&str, &str)]) -> Result<()> {
    let mut script = Command::new(paths::workspace_root().join(path));
    script
        .env("THALWEG_BIN", thalweg()?)
        .env("CARGO_TARGET_DIR", paths::target_dir())
        .envs(variables.iter().copied());
    succeed(script, args)
}

/// A binary of the workspace. It is built together with the tests, because other features would recompile the dependencies.
fn binary(name: &str) -> Result<PathBuf> {
    cargo(&["build", "--quiet", "--workspace", "--bins", "--tests"])?;
    Ok(paths::target_dir().join("debug").join(name))
}

/// A program of `compat-tests`, which finds its files as under `cargo run`.
fn compat_tests(name: &str) -> Result<Command> {
    let mut program = Command::new(binary(name)?);
    program.env(
        "CARGO_MANIFEST_DIR",
        paths::workspace_root().join("compat-tests"),
    );
    Ok(program)
}

fn thalweg() -> Result<PathBuf> {
    binary("thalweg")
}

/// The same requests to Apache Kafka and to Thalweg, both fresh.
fn answers() -> Result<()> {
    compare_answers(&brokers::alike(), &[])?;
    // The same of somebody who may do nothing.
    compare_answers(&brokers::guarded(), &["--login", "alice:b"])
}

fn compare_answers(settings: &[(String, String)], options: &[&str]) -> Result<()> {
    let data = paths::cache_dir()?.join(format!("check/run-{}", std::process::id()));
    let place = |name: &str, port: u16, thalweg: Option<PathBuf>| Place {
        home: data.join(name),
        port,
        thalweg,
        overrides: settings.to_vec(),
    };
    let kafka = System::Kafka.start(&place("kafka", ANSWERS_PORT, None))?;
    let thalweg = System::Thalweg.start(&place("thalweg", ANSWERS_PORT + 2, Some(thalweg()?)))?;
    let (left, right) = (kafka.address.to_string(), thalweg.address.to_string());
    let addresses = ["--kafka", &left, "--thalweg", &right];
    let compared = succeed(
        compat_tests("differential")?,
        &[&addresses[..], options].concat(),
    );
    kafka.stop()?;
    thalweg.stop()?;
    std::fs::remove_dir_all(&data)?;
    compared
}

/// Real clients, a short run.
fn clients() -> Result<()> {
    let broker = thalweg()?.display().to_string();
    succeed(
        compat_tests("thalweg-compat-tests")?,
        &["--quick", "--broker", &broker],
    )?;
    let views = [
        "--transforms",
        "--only",
        "ends,examples",
        "--clients",
        "kcat,fluvio-python",
        "--broker",
        &broker,
    ];
    succeed(compat_tests("thalweg-compat-tests")?, &views)
}
