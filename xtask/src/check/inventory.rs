//! Lists every test of the workspace with its group, and proves that none is missing.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use regex::Regex;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::costly::CostlyTests;
use super::source::Source;
use super::{nextest, suites};
use crate::cargo::{self, Workspace};
use crate::paths;

/// These tests are compiled only without default features, by the step `edge`.
const EDGE_TESTS: &str = "broker/tests/process/edge.rs";

/// Decides which steps run a test. A new test is in one of those that CI always runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Group {
    /// Plain `cargo test` runs it.
    Quick,
    /// It is a process test of the broker, a series of the simulator's seeds, or a test of a tool.
    Broker,
    Worker,
    /// CI selects it by the change, and the long tier runs it otherwise.
    Suite(&'static suites::Suite),
    /// Only the long tier runs it.
    Exhaustive,
    /// Only this step of `--full` runs it.
    Full(&'static str),
}

#[derive(Debug)]
pub(super) struct Test {
    /// The name that nextest gives the test's program, such as `flow-worker::process`.
    pub(super) program: String,
    pub(super) name: String,
    pub(super) group: Group,
}

impl Test {
    /// The test's name in the log.
    pub(super) fn id(&self) -> String {
        format!("{} {}", self.program, self.name)
    }
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Listing {
    rust_suites: BTreeMap<String, Program>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Program {
    package_id: String,
    binary_name: String,
    kind: String,
    testcases: BTreeMap<String, IgnoredAny>,
}

/// Builds all test programs, and lists their tests.
pub(super) fn list() -> Result<Vec<Test>> {
    let args = format!(
        "nextest list --locked --message-format json {}",
        nextest::ALL_TESTS
    );
    let json = cargo::output(&mut nextest::on_path(cargo::with_worker(&args))?)?;
    let programs = serde_json::from_str::<Listing>(&json)?.rust_suites;
    let smoke = programs
        .get("thalweg-broker::smoke")
        .context("no program smoke")?;
    let workspace = Workspace::read()?;

    let mut tests = Vec::new();
    for (id, program) in &programs {
        let package = workspace
            .packages
            .iter()
            .find(|it| it.id == program.package_id);
        let package = package.with_context(|| format!("{id} has no package"))?;
        let is_quick = workspace.is_default(package)
            && package.targets.iter().any(|target| {
                target.test
                    && target.name == program.binary_name
                    && target.kind.contains(&program.kind)
            });
        for name in program.testcases.keys() {
            let group = match id.as_str() {
                _ if is_quick => Group::Quick,
                // Both programs contain the modules of `smoke`.
                "thalweg-broker::process" if smoke.testcases.contains_key(name) => continue,
                "flow-worker::handover" => Group::Full("handover"),
                "flow-worker::zookeeper" => Group::Full("zookeeper"),
                suites::PROGRAM => suites::group_of(name),
                _ if id.starts_with("flow-") => Group::Worker,
                _ => Group::Broker,
            };
            tests.push(Test {
                program: id.clone(),
                name: name.clone(),
                group,
            });
        }
    }
    Ok(tests)
}

/// Checks that each test in the source has been listed, and so has a tier, and that the lists of
/// suites and of costly tests name only what exists.
pub(super) fn check(tests: &[Test], costly: &CostlyTests, source: &Source) -> Result<()> {
    source.ensure_known()?;
    let mut findings = suites::stale_entries(tests, source);
    findings.extend(costly.stale_entries(tests));
    let scanner = Scanner::new()?;
    for package in Workspace::read()?.packages {
        let listed: BTreeSet<&str> = tests
            .iter()
            .filter(|test| test.program.split("::").next() == Some(&package.name))
            .filter_map(|test| test.name.rsplit("::").next())
            .collect();
        let folders = ["src", "tests", "benches", "examples"].map(|it| package.folder().join(it));
        for path in source
            .paths()
            .filter(|it| it.ends_with(".rs") && *it != EDGE_TESTS)
        {
            if folders
                .iter()
                .any(|folder| Path::new(path).starts_with(folder))
            {
                let code = fs::read_to_string(paths::workspace_root().join(path))?;
                let unlisted = scanner.unlisted(&code, &listed).into_iter();
                findings.extend(unlisted.map(|what| format!("{path}: no tier runs {what}")));
            }
        }
    }

    let mut counts = BTreeMap::new();
    for test in tests {
        *counts
            .entry((test.group, costly.contains(test)))
            .or_insert(0) += 1;
    }
    for ((group, is_costly), count) in counts {
        let place = match group {
            Group::Quick => "the README's command".to_owned(),
            Group::Broker if is_costly => "CI or --long: costly, of the broker".to_owned(),
            Group::Worker if is_costly => "CI or --long: costly, of the worker".to_owned(),
            Group::Broker => "CI: the broker and the tools".to_owned(),
            Group::Worker => "CI: the worker".to_owned(),
            Group::Suite(suite) => format!("CI or --long: the suite {}", suite.name),
            Group::Exhaustive => "--long".to_owned(),
            Group::Full(step) => format!("--full: {step}"),
        };
        println!("{count:6}  {place}");
    }
    ensure!(findings.is_empty(), "{}", findings.join("\n"));
    Ok(())
}

/// Finds tests in Rust source.
#[derive(Debug)]
struct Scanner {
    function: Regex,
}

impl Scanner {
    fn new() -> Result<Self> {
        Ok(Self {
            function: Regex::new(r"^(?:async )?fn (\S+?)\(")?,
        })
    }

    /// The tests that are ignored or not among `listed`, and the doctests, which nextest cannot run.
    fn unlisted(&self, code: &str, listed: &BTreeSet<&str>) -> Vec<String> {
        let mut found = Vec::new();
        let (mut is_test, mut is_in_example) = (false, false);
        for line in code.lines().map(str::trim_start) {
            if line == "#[test]" || line.starts_with("#[tokio::test") {
                is_test = true;
            } else if line
                .strip_prefix("#[")
                .is_some_and(|it| it.starts_with("ignore"))
            {
                found.push("an ignored test".to_owned());
            } else if is_test && let Some(function) = self.function.captures(line) {
                is_test = false;
                // A macro gives its tests their names.
                if !listed.contains(&function[1]) && !function[1].starts_with('$') {
                    found.push(function[1].to_owned());
                }
            } else if line.starts_with("/// ```") || line.starts_with("//! ```") {
                is_in_example = !is_in_example;
                if is_in_example && !line.ends_with("text") {
                    found.push("a doctest; mark it `text`, or make it a test".to_owned());
                }
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_that_would_never_run_are_found() {
        for (code, expected) in [
            ("#[test]\nfn listed() {}\nfn other() {}", ""),
            ("#[test]\n#[cfg(any())]\nfn hidden() {}", "hidden"),
            (
                "  #[tokio::test(start_paused = true)]\n  async fn hidden() {}",
                "hidden",
            ),
            (
                concat!("#[test]\n#[", "ignore]\nfn listed() {}"),
                "an ignored test",
            ),
            ("/// ```text\n/// a\n/// ```", ""),
            (
                "/// ```\n/// a\n/// ```",
                "a doctest; mark it `text`, or make it a test",
            ),
        ] {
            let found = Scanner::new().unwrap().unlisted(code, &["listed"].into());
            assert_eq!(found.concat(), expected, "{code}");
        }
    }
}
