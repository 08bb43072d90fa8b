//! Limits the counts that decide the build time and do not depend on the machine's speed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::Value;

use super::{lints, nextest};
use crate::cargo::{self, SHARED_FEATURES, Workspace};
use crate::paths;

const LIMITS: &str = ".config/build-limits.txt";
const OTHER_CRATES: &str = "functions in any other crate";

/// Plain `cargo test` must need neither a system library nor the largest part of the worker.
const NOT_IN_PLAIN_TESTS: [&str; 3] = ["rocksdb", "bindgen", "datafusion"];

type Counts = Vec<(String, usize)>;

pub(super) fn check() -> Result<()> {
    let text = fs::read_to_string(paths::workspace_root().join(LIMITS))?;
    let exceeded = exceeded(&text, &[compilations()?, functions()?].concat())?;
    ensure!(
        exceeded.is_empty(),
        "too many {}. Remove the cause, or raise the limit in {LIMITS} and give the reason there",
        exceeded.join(", ")
    );
    Ok(())
}

/// Prints each count beside its limit, and returns the names of those above it.
fn exceeded(text: &str, counts: &Counts) -> Result<Vec<String>> {
    let mut limits = BTreeMap::new();
    for line in text
        .lines()
        .map(str::trim)
        .filter(|it| !it.is_empty() && !it.starts_with('#'))
    {
        let (limit, name) = line.split_once(' ').unwrap_or_default();
        let invalid = || format!("{LIMITS}: expected a number and a name: {line}");
        limits.insert(name.trim(), limit.parse::<usize>().with_context(invalid)?);
    }
    let mut exceeded = Vec::new();
    for (name, count) in counts {
        let default = limits
            .get(OTHER_CRATES)
            .filter(|_| name.starts_with("functions"));
        let limit = limits.get(name.as_str()).or(default).unwrap_or(&0);
        println!("{count:7} of {limit:6}  {name}");
        if count > limit {
            exceeded.push(name.clone());
        }
    }
    Ok(exceeded)
}

fn compilations() -> Result<Counts> {
    let mut units = Units::default();
    let mut ci = BTreeMap::new();
    for targets in lints::TARGETS {
        ci.extend(units.of(&format!("build {targets}"))?);
    }
    let broker = units.of("build --workspace --bin thalweg")?;
    let mut both = units.of("build --workspace --bin thalweg-flow")?;
    both.extend(broker.clone());
    let plain = units.of("test")?;
    for name in plain.values() {
        ensure!(
            !NOT_IN_PLAIN_TESTS.contains(&name.as_str()),
            "plain `cargo test` compiles {name}"
        );
    }
    let added = plain.keys().filter(|unit| !both.contains_key(unit)).count();

    let mut repeated = both.clone();
    repeated.extend(plain);
    for args in [
        "build",
        "build --package xtask",
        &format!("test {}", nextest::ALL_TESTS),
        // Other crates only add features, so this smallest selection stands for `cargo xtask test`.
        &format!("test {SHARED_FEATURES} --test empty"),
        &format!("test {SHARED_FEATURES} --package thalweg-broker"),
        &format!("test {SHARED_FEATURES} --package flow-engine"),
    ] {
        repeated.extend(units.of(args)?);
    }
    repeated.retain(|unit, _| !ci.contains_key(unit));
    for name in repeated.values() {
        println!("{name} is compiled again, with other features or dependencies");
    }

    let counts = [
        ("compilations of the broker", broker.len()),
        ("compilations of both programs", both.len()),
        ("compilations that the README's tests add", added),
        ("compilations of CI", ci.len()),
        ("repeated compilations", repeated.len()),
    ];
    Ok(counts.map(|(name, count)| (name.to_owned(), count)).into())
}

/// Numbers compilations, so that two commands have the same number where cargo reuses the result.
#[derive(Debug, Default)]
struct Units(BTreeMap<String, usize>);

#[derive(Debug, Deserialize)]
struct Graph {
    units: Vec<Unit>,
}

#[derive(Debug, Deserialize)]
struct Unit {
    pkg_id: String,
    target: cargo::Target,
    mode: String,
    profile: BTreeMap<String, Value>,
    features: Vec<String>,
    dependencies: Vec<Dependency>,
}

#[derive(Debug, Deserialize)]
struct Dependency {
    index: usize,
}

impl Units {
    /// The numbers and crates of a cargo command's compilations. Nothing is compiled.
    fn of(&mut self, args: &str) -> Result<BTreeMap<usize, String>> {
        let mut plan = cargo::command(&format!("{args} --locked --unit-graph -Z unstable-options"));
        let Graph { units } =
            serde_json::from_str(&cargo::output(plan.env("RUSTC_BOOTSTRAP", "1"))?)?;
        let mut known = vec![None; units.len()];
        let compiled = units
            .iter()
            .enumerate()
            .filter(|(_, unit)| unit.mode != "run-custom-build");
        Ok(compiled
            .map(|(index, unit)| {
                (
                    self.number(&units, index, &mut known),
                    unit.target.name.clone(),
                )
            })
            .collect())
    }

    fn number(&mut self, units: &[Unit], index: usize, known: &mut [Option<usize>]) -> usize {
        if let Some(number) = known[index] {
            return number;
        }
        let unit = &units[index];
        let inputs: BTreeSet<usize> = unit
            .dependencies
            .iter()
            .map(|it| self.number(units, it.index, known))
            .collect();
        // The profiles `dev` and `test` differ only in their names.
        let profile: Vec<_> = unit
            .profile
            .iter()
            .filter(|(key, _)| *key != "name")
            .collect();
        let key = (
            &unit.pkg_id,
            &unit.target,
            &unit.mode,
            &unit.features,
            profile,
            inputs,
        );
        let next = self.0.len();
        *known[index].insert(*self.0.entry(format!("{key:?}")).or_insert(next))
    }
}

/// Counts the functions in each of our libraries, with every instance of a generic one. The broker
/// has no library, so its count is that of the linked program.
fn functions() -> Result<Counts> {
    let build = "build --locked --workspace --lib --bin thalweg";
    cargo::run(&mut cargo::with_worker(build))?;
    let mut counts = Vec::new();
    for package in Workspace::read()?.packages {
        let file = match package.targets.iter().find(|target| target.kind == ["lib"]) {
            Some(library) => format!("lib{}.rlib", library.name),
            None if package.name == "thalweg-broker" => "thalweg".to_owned(),
            None => continue,
        };
        let symbols = cargo::output(
            Command::new("nm")
                .args(["--defined-only", "--no-sort", "--portability", "--quiet"])
                .arg(paths::target_dir().join("debug").join(file)),
        )?;
        let names: BTreeSet<&str> = symbols
            .lines()
            .filter_map(|line| line.split_once(' '))
            .filter_map(|(name, kind)| kind.starts_with(['t', 'T', 'W']).then_some(name))
            .collect();
        counts.push((format!("functions in {}", package.name), names.len()));
    }
    Ok(counts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_may_reach_its_limit_but_not_exceed_it() {
        let limits = format!("# A reason.\r\n 9 functions in a\r\n\r\n5 {OTHER_CRATES}\n");
        for (name, limit) in [
            ("functions in a", 9),
            ("functions in b", 5),
            ("unlisted", 0),
        ] {
            let above = |count| exceeded(&limits, &vec![(name.to_owned(), count)]).unwrap();
            assert!(above(limit).is_empty());
            assert_eq!(above(limit + 1), [name]);
        }
        exceeded("many functions in a", &Vec::new()).unwrap_err();
    }

    #[test]
    fn a_package_that_is_selected_alone_repeats_compilations() {
        let mut units = Units::default();
        let shared = units.of("test").unwrap();
        let mut repeats = |args: &str| {
            units
                .of(args)
                .unwrap()
                .keys()
                .any(|it| !shared.contains_key(it))
        };
        assert!(repeats("build --package flow-engine"));
        assert!(!repeats(&format!(
            "build --package flow-engine {SHARED_FEATURES}"
        )));
    }
}
