//! `cargo xtask sim --bank`: runs the simulator with one injected defect at a time, and records in
//! a table which check detected each.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::stopwatch::Stopwatch;
use crate::{cargo, paths, sim};

const TABLE: &str = "docs/internals/bug-bank.md";
const TABLE_HEADER: &str =
    "| defect | what is wrong | where | seed | runs | found after | failed check |";
const TABLE_SEPARATOR: &str = "|---|---|---|---|---|---|---|";

/// Runs the bug bank. The arguments are defect names, `--seeds N` or `--known`. With `--known`,
/// each search starts at the seed recorded in the table, and the table is not rewritten.
pub(crate) fn run(args: &[String]) -> Result<()> {
    cargo::run(&mut cargo::command(sim::BUILD))?;
    let started = Stopwatch::start();

    let mut child = Command::new(paths::target_dir().join("sim/thalweg-bank"))
        .args(args)
        .stdout(Stdio::piped())
        .spawn()
        .context("cannot run the bank")?;

    let output = child.stdout.take().context("no output")?;
    let mut rows = BTreeMap::new();
    let mut lap = Stopwatch::start();
    for line in BufReader::new(output).lines() {
        let line = line?;
        let seconds = lap.elapsed().as_secs_f64();
        lap = Stopwatch::start();
        let cells: Vec<&str> = line.split('\t').collect();
        println!("{seconds:>6.1} s  {}", cells.join("  "));
        if let [name, description, location, seed, runs, detector] = cells[..] {
            let detector = detector.replace('|', "/");
            let row = format!(
                "| `{name}` | {description} | {location} | {seed} | {runs} | {seconds:.1} s | {detector} |"
            );
            rows.insert(name.to_owned(), row);
        }
    }

    let status = child.wait()?;
    println!("{:.1} s", started.elapsed().as_secs_f64());
    if !args.iter().any(|arg| arg == "--known") {
        write_table(rows)?;
    }

    ensure!(status.success(), "a defect was not found");
    Ok(())
}

/// The long tier's sample: the known seeds of every fourth defect in the table.
pub(crate) fn run_sample() -> Result<()> {
    let table = fs::read_to_string(paths::workspace_root().join(TABLE))?;
    let names = table
        .lines()
        .filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    let args = std::iter::once("--known").chain(names.step_by(4));
    run(&args.map(str::to_owned).collect::<Vec<_>>())
}

/// Replaces the rows of the defects that were found, and keeps the rest of the document.
fn write_table(mut rows: BTreeMap<String, String>) -> Result<()> {
    let path = paths::workspace_root().join(TABLE);
    let old = fs::read_to_string(&path).with_context(|| format!("cannot read {TABLE}"))?;
    let (before, table) = old
        .split_once(TABLE_HEADER)
        .context("the table has lost its head")?;
    for line in table.lines() {
        if let Some(name) = line
            .strip_prefix("| `")
            .and_then(|row| row.split('`').next())
        {
            rows.entry(name.to_owned())
                .or_insert_with(|| line.to_owned());
        }
    }
    let rows: Vec<String> = rows.into_values().collect();
    let text = format!(
        "{before}{TABLE_HEADER}\n{TABLE_SEPARATOR}\n{}\n",
        rows.join("\n")
    );
    fs::write(&path, text).with_context(|| format!("cannot write {TABLE}"))
}
