//! `cargo xtask check`: everything CI runs, each step timed. `--basic` and `--peers` select one of
//! its two tiers, and `--full` adds the slow steps, of which CI runs a sample.

use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use crate::brokers::{BrokerSpec, System};
use crate::prebuild::Prebuild;
use crate::stopwatch::Stopwatch;
use crate::totals::Totals;
use crate::{brokers, bug_bank, docs, import, paths, prebuild, schema, tidy};

/// What the steps of one run share.
#[derive(Debug, Default)]
struct Progress {
    totals: Totals,
    prebuild: Prebuild,
}

/// One step: its name and what it does.
type Step = (&'static str, fn(&mut Progress) -> Result<()>);

/// The README's test command: both programs, with only Rust and Debian's packages.
const BASIC_STEPS: &[Step] = &[("quick", quick_tests), ("flow-tests", flow_basic_tests)];

/// The rest of CI: all process tests, real clients and servers, and lints. The steps that mostly
/// wait come first, so that the lints and the bank can be compiled meanwhile.
const PEER_STEPS: &[Step] = &[
    ("process", process_tests),
    ("answers", |_| differential_tests()),
    ("import", |_| import::check(&thalweg()?)),
    ("clients", |_| clients()),
    ("flow-peers", flow_peer_tests),
    ("tidy", |_| tidy::run()),
    ("format", |_| cargo(&["fmt", "--all", "--check"])),
    ("clippy", |_| clippy()),
    ("console", |_| {
        run_checked(
            Command::new(paths::workspace_root().join("scripts/console.sh")),
            &["check"],
        )
    }),
    ("codegen", |_| schema::run_codegen(true)),
    ("documents", |_| docs::run(true)),
    ("python", |_| run_checked(flow_script("lint"), &[])),
    ("workflows", |_| lint_workflows()),
    ("bank", |_| bug_bank::run_sample()),
];

/// Names that stand for several steps.
const GROUPS: &[(&str, &[&str])] = &[
    ("tests", &["quick", "process"]),
    (
        "flow",
        &["flow-tests", "flow-peers", "format", "clippy", "python"],
    ),
    ("flow-lints", &["format", "clippy", "python"]),
    // A step of 0.4.0, which compared the manifests of two workspaces.
    ("shared-build", &["tidy"]),
];

/// The worker's tests that need Java or a server that the basic tier does not install, or are long.
const FLOW_PEER_TESTS: [&str; 25] = [
    "iceberg::",
    "flink_functions::",
    "sql_tools::jdbc_",
    "teams::",
    "connectors::kafka::",
    "connectors::pooler::",
    "connectors::hosted::mysql_",
    "connectors::s3::",
    "connectors::s3_tables::",
    "connectors::parquet::",
    "connectors::search::opensearch_",
    "connectors::jdbc_mysql::",
    "connectors::jdbc_scans::mysql_",
    "connectors::databases::duckdb_",
    "connectors::cdc_values::duckdb_",
    "connectors::series::carbon_",
    "connectors::cdc_tables::mysql::",
    "connectors::cdc_tables::charsets::",
    "connectors::cdc_tables::failover::",
    "connectors::cdc_tables::hidden_writes::",
    "connectors::cdc_tables::pipelines::",
    "connectors::cdc_tables::rereads::mysql_",
    "connectors::cdc_tables::shards::shards_of_mariadb_",
    "connectors::histories::mysql_",
    "connectors::histories::mariadb_",
];

/// Those among them that run only with the campaigns, because each starts many or slow programs.
const FLOW_SLOW_TESTS: [&str; 7] = [
    "connectors::cdc_tables::pipelines::random_",
    "connectors::cdc_tables::pipelines::rarer_",
    "iceberg::catalogs::a_jdbc_catalog_in_mysql",
    "iceberg::catalogs::a_jdbc_catalog_in_sqlite",
    "iceberg::catalogs::a_rest_catalog",
    "iceberg::sql_sink::every_type",
    "iceberg::sql_source::options_",
];

/// Steps that run only with `--full`, or by name.
const FULL_STEPS: &[Step] = &[
    ("bank-all", |_| bug_bank::run(&["--known".to_owned()])),
    ("campaigns", |_| campaigns()),
    ("browser", |_| script("scripts/console.sh", &["test"], &[])),
    ("s3", |_| script("scripts/test-s3.sh", &[], &[])),
    ("upgrade", |_| {
        script("scripts/test-upgrade.sh", &["0.2.0"], &[])?;
        script("scripts/test-upgrade.sh", &["0.3.0"], &[])?;
        script("scripts/test-upgrade.sh", &["0.4.0"], &[])
    }),
    ("job-upgrade", |_| {
        script("scripts/test-job-upgrade.sh", &["0.3.0"], &[])?;
        script("scripts/test-job-upgrade.sh", &["0.4.0"], &[])
    }),
    ("link", |_| script("scripts/test-link.sh", &[], &[])),
    ("link-failures", |_| {
        script("scripts/test-link-failures.sh", &[], &[])
    }),
    ("zookeeper", |progress| flow_suite("zookeeper", progress)),
    ("handover", |progress| flow_suite("handover", progress)),
    ("patterns", |_| {
        script("flow/flink/campaign.sh", &["--patterns", "1000"], &[])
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
    ("release", |_| script("scripts/test-release.sh", &[], &[])),
    // Last, because it replaces the broker's binary.
    ("edge", |progress| {
        count_tests(
            broker_tests("--no-default-features --test process edge::"),
            progress,
        )
    }),
];

/// Sizes of the randomized process tests with `--full`. Their defaults are CI's sample.
const CAMPAIGNS: &[(&str, &str)] = &[
    ("THALWEG_CHAIN_SEEDS", "5"),
    ("THALWEG_COMPACTION_ROUNDS", "10"),
    ("THALWEG_DRILLS", "5"),
    ("THALWEG_EDGES", "50"),
    ("THALWEG_EDGE_ROUNDS", "6"),
    ("THALWEG_ELECTION_SEEDS", "10"),
    ("THALWEG_FLIPS", "40"),
    ("THALWEG_HTTP_LOAD", "10"),
    ("THALWEG_KILL_ROUNDS", "20"),
    ("THALWEG_MONEY_ROUNDS", "12"),
    ("THALWEG_RECOVERIES", "248"),
    ("THALWEG_POWER_CUTS", "300"),
    ("THALWEG_REGISTRY_KILLS", "12"),
    ("FLOW_CDC_HISTORIES", "500"),
    ("FLOW_CDC_PIPELINES", "300"),
    ("FLOW_CHARACTER_STEP", "1"),
    ("FLOW_DEBEZIUM", "live"),
    ("FLOW_EDITS", "250"),
    ("FLOW_FLINK_CDC", "live"),
    ("FLOW_JOB_QUERIES", "3000"),
    ("FLOW_KILLS", "100"),
    ("FLOW_TABLE_COMMITS", "5000"),
    ("FLOW_TAKEOVERS", "20"),
];

/// Tests that run at once, beyond one for each core.
const EXTRA_TEST_THREADS: usize = 3;

/// The steps that the arguments select.
fn select(args: &[String]) -> Result<Vec<Step>> {
    let all = [BASIC_STEPS, PEER_STEPS, FULL_STEPS].concat();
    let names: Vec<&str> = args.iter().map(String::as_str).collect();
    match names[..] {
        [] => return Ok([BASIC_STEPS, PEER_STEPS].concat()),
        ["--basic"] => return Ok(BASIC_STEPS.to_vec()),
        ["--peers"] => return Ok(PEER_STEPS.to_vec()),
        ["--full"] => return Ok(all),
        _ => {}
    }

    let mut selected = Vec::new();
    for name in names.into_iter().filter(|name| *name != "--full") {
        match GROUPS.iter().find(|(group, _)| *group == name) {
            Some((_, members)) => selected.extend(*members),
            None if all.iter().any(|(step, _)| *step == name) => selected.push(name),
            None => {
                let steps: Vec<&str> = all.iter().map(|(step, _)| *step).collect();
                bail!(
                    "no step {name}: give one of --basic, --peers and --full, or some of {}",
                    steps.join(", ")
                );
            }
        }
    }
    let is_selected = |(name, _): &Step| selected.contains(name);
    Ok(all.into_iter().filter(is_selected).collect())
}

/// Entry point of the command. Every selected step runs, even after an earlier one has failed.
pub(crate) fn run(args: &[String]) -> Result<()> {
    let steps = select(args)?;
    let mut progress = Progress {
        totals: Totals::default(),
        prebuild: Prebuild::for_steps(steps.iter().skip(1).map(|(name, _)| *name)),
    };
    let mut outcomes = Vec::new();
    for (name, step) in &steps {
        println!("==> {name}");
        let (started, failed_before) = (Stopwatch::start(), progress.totals.failed);
        let outcome = step(&mut progress);
        if let Err(error) = &outcome {
            println!("{error:#}");
            // A step that fails without a failed test counts as one.
            progress.totals.failed = progress.totals.failed.max(failed_before + 1);
        }
        outcomes.push((*name, started.elapsed(), outcome.is_ok()));
    }

    let Progress { totals, prebuild } = progress;
    prebuild.wait()?;

    println!();
    for (name, elapsed, ok) in &outcomes {
        println!(
            "{name:<13} {:>6.1} s  {}",
            elapsed.as_secs_f64(),
            if *ok { "ok" } else { "FAILED" }
        );
    }
    let total: Duration = outcomes.iter().map(|(_, elapsed, _)| *elapsed).sum();
    println!("{:<13} {:>6.1} s", "all", total.as_secs_f64());

    // Last, so that a reader of the tail sees them.
    for line in &totals.panics {
        println!("{line}");
    }
    println!("\n{} passed, {} failed", totals.passed, totals.failed);
    ensure!(
        outcomes.iter().all(|(_, _, ok)| *ok),
        "not everything passed"
    );
    Ok(())
}

fn cargo_command(args: &[&str]) -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.args(args).current_dir(paths::workspace_root());
    command
}

/// The tests of every package but the worker's.
fn broker_tests(args: &str) -> Command {
    flow_script(&format!("{} {args}", prebuild::BROKER_TESTS))
}

fn cargo(args: &[&str]) -> Result<()> {
    run_checked(cargo_command(&[]), args)
}

fn run_checked(mut program: Command, args: &[&str]) -> Result<()> {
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

/// Runs the tests of plain `cargo test`, and those of the tools.
fn quick_tests(progress: &mut Progress) -> Result<()> {
    count_tests(broker_tests("--no-fail-fast"), progress)
}

fn process_tests(progress: &mut Progress) -> Result<()> {
    let tests = broker_tests("--test process");
    count_tests(tests, progress)
}

fn clippy() -> Result<()> {
    for args in prebuild::CLIPPY {
        run_checked(flow_script(args), &[])?;
    }
    Ok(())
}

fn lint_workflows() -> Result<()> {
    let setup = Command::new(paths::workspace_root().join("scripts/setup.sh"));
    run_checked(setup, &["actionlint"])?;
    let linter = Command::new(paths::cache_dir()?.join("actionlint/bin/actionlint"));
    run_checked(linter, &[".github/workflows/ci.yml"])
}

fn flow_script(args: &str) -> Command {
    let mut script = Command::new(paths::workspace_root().join("scripts/flow.sh"));
    script
        .args(args.split(' '))
        .env("CARGO_TARGET_DIR", paths::target_dir());
    script
}

fn flow_basic_tests(progress: &mut Progress) -> Result<()> {
    let mut tests = flow_script("test --no-fail-fast --");
    tests
        .args(FLOW_PEER_TESTS.iter().flat_map(|name| ["--skip", name]))
        .env("FLOW_TEST_SETUP", "test")
        .env("THALWEG_BIN", thalweg()?);
    count_tests(tests, progress)
}

fn flow_peer_tests(progress: &mut Progress) -> Result<()> {
    let mut tests = flow_script("test --test process --");
    tests.args(FLOW_PEER_TESTS).env("THALWEG_BIN", thalweg()?);
    tests.args(FLOW_SLOW_TESTS.iter().flat_map(|name| ["--skip", name]));
    count_tests(tests, progress)
}

/// Runs a test target of the worker, after the group of `setup.sh` that has its name.
fn flow_suite(name: &str, progress: &mut Progress) -> Result<()> {
    script("scripts/setup.sh", &[name], &[])?;
    let mut tests = flow_script(&format!("test --test {name}"));
    tests
        .env("FLOW_TEST_SETUP", "test")
        .env("THALWEG_BIN", thalweg()?);
    count_tests(tests, progress)
}

/// Runs `cargo test` and adds up its summaries.
fn count_tests(mut tests: Command, progress: &mut Progress) -> Result<()> {
    if std::env::var_os("RUST_TEST_THREADS").is_none() {
        // Process tests spend much of their time waiting.
        let threads = std::thread::available_parallelism()?.get() + EXTRA_TEST_THREADS;
        tests.env("RUST_TEST_THREADS", threads.to_string());
    }

    let Progress { totals, prebuild } = progress;
    let (passed_before, failed_before) = (totals.passed, totals.failed);
    let mut child = tests
        .stdout(Stdio::piped())
        .spawn()
        .context("cannot run cargo")?;

    let output = child.stdout.take().context("no output")?;
    for line in BufReader::new(output).lines() {
        let line = line?;
        // Only tests write to this stream, so cargo has finished compiling.
        prebuild.start();
        totals.add(&line);
        writeln!(std::io::stdout(), "{line}")?;
    }

    let status = child.wait()?;
    let failed = totals.failed - failed_before;
    ensure!(failed == 0, "{failed} tests failed");
    ensure!(status.success(), "cargo test ended with {status}");
    ensure!(totals.passed > passed_before, "no test ran");
    Ok(())
}

/// The randomized tests with more seeds and kills.
fn campaigns() -> Result<()> {
    script("scripts/setup.sh", &["debezium", "flink-cdc"], &[])?;
    for (threads, selection) in [
        ("0", "--test process --test sim"),
        ("3", "--test process -- --skip privileged::"),
    ] {
        let mut tests = broker_tests(selection);
        tests.envs(CAMPAIGNS.iter().copied());
        tests.env("THALWEG_TEST_THREADS", threads);
        count_tests(tests, &mut Progress::default())?;
    }

    script(
        "scripts/flow.sh",
        &[
            "test",
            "--test",
            "process",
            "--",
            "recovery::",
            "histories::",
            "pipelines::",
            "random_edits::",
            "becomes_a_job",
            "kafka_connect::",
            "iceberg::",
        ],
        CAMPAIGNS,
    )
}

fn script(path: &str, args: &[&str], variables: &[(&str, &str)]) -> Result<()> {
    let mut script = Command::new(paths::workspace_root().join(path));
    script
        .env("THALWEG_BIN", thalweg()?)
        .env("CARGO_TARGET_DIR", paths::target_dir())
        .envs(variables.iter().copied());
    run_checked(script, args)
}

/// A binary of the workspace. All packages are selected, because other features would
/// recompile the dependencies.
fn binary(name: &str) -> Result<PathBuf> {
    cargo(&["build", "--quiet", "--workspace", "--bin", name])?;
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

/// Sends the same requests to a new Apache Kafka and a new Thalweg, and compares the responses.
fn differential_tests() -> Result<()> {
    compare_responses(&brokers::common_settings(), &[])?;
    // Again, as a principal without any permissions.
    compare_responses(&brokers::secured_settings(), &["--login", "alice:b"])
}

fn compare_responses(settings: &[(String, String)], options: &[&str]) -> Result<()> {
    let data = paths::cache_dir()?.join(format!("check/run-{}", std::process::id()));
    let spec = |name: &str, port: u16, thalweg: Option<PathBuf>| BrokerSpec {
        home: data.join(name),
        port,
        thalweg,
        overrides: settings.to_vec(),
    };

    let port = thalweg_testkit::free_ports(0..3)?;
    let kafka = System::Kafka.start(&spec("kafka", port, None))?;
    let thalweg = System::Thalweg.start(&spec("thalweg", port + 2, Some(thalweg()?)))?;

    let (kafka_address, thalweg_address) = (kafka.address.to_string(), thalweg.address.to_string());
    let addresses = ["--kafka", &kafka_address, "--thalweg", &thalweg_address];
    let result = run_checked(
        compat_tests("differential")?,
        &[&addresses[..], options].concat(),
    );

    kafka.stop()?;
    thalweg.stop()?;
    std::fs::remove_dir_all(&data)?;
    result
}

/// A short run of the tests with real clients.
fn clients() -> Result<()> {
    let broker = thalweg()?.display().to_string();
    run_checked(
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
    run_checked(compat_tests("thalweg-compat-tests")?, &views)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(line: &str) -> Result<Vec<&'static str>> {
        let args: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        Ok(select(&args)?.into_iter().map(|(name, _)| name).collect())
    }

    #[test]
    fn the_two_tiers_together_are_all_of_ci() {
        let tiers = [names("--basic").unwrap(), names("--peers").unwrap()];
        assert_eq!(tiers.concat(), names("").unwrap());
        assert!(names("--full").unwrap().starts_with(&tiers.concat()));
    }

    #[test]
    fn steps_are_selected_by_name_and_by_group() {
        assert_eq!(names("tidy tests").unwrap(), ["quick", "process", "tidy"]);
        assert_eq!(names("--full s3").unwrap(), ["s3"]);
        assert!(names("--basic tidy").is_err());
    }
}
