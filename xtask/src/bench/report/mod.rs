//! The report: one Markdown page and its chart, from the stored results of one build.

mod chart;
mod table;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use super::metric::{Metric, Role};
use super::outcome::Outcome;
use super::results::StoredResult;
use super::suites::{SUITES, Suite};

pub(super) use table::figure;

const CHART_FILE: &str = "ratios.svg";

/// Pages that are written by hand. The report links to those that exist at these paths from it.
const RELATED_PAGES: [(&str, &str); 4] = [
    ("running the benchmarks", "../internals/benchmarking.md"),
    ("the cost of transforms", "../internals/transform-cost.md"),
    ("HTTP and the console", "../internals/http-cost.md"),
    (
        "a profile of the produce path",
        "../internals/produce-path.md",
    ),
];

/// Writes the page, and the chart beside it.
pub(super) fn write(path: &Path, results: &[StoredResult]) -> Result<()> {
    let directory = path.parent().context("the report needs a file name")?;
    fs::create_dir_all(directory)?;
    let sections = group_by_suite(results);

    let mut blocks = vec!["# Performance".to_owned(), provenance(results)];
    let present = RELATED_PAGES
        .iter()
        .filter(|(_, file)| directory.join(file).exists());
    let links = Vec::from_iter(present.map(|(title, file)| format!("[{title}]({file})")));
    if !links.is_empty() {
        blocks.push(format!("Other pages cover {}.", links.join(", ")));
    }
    if let Some(svg) = chart::draw(&sections) {
        fs::write(directory.join(CHART_FILE), svg)?;
        let description = "Throughput and work per CPU second, as multiples of the peer's";
        blocks.push(format!("![{description}]({CHART_FILE})"));
    }
    blocks.push(format!(
        "## Method\n\n{}",
        include_str!("method.md").trim_end()
    ));

    for (suite, outcomes) in sections {
        blocks.push(format!("## {}", suite.title));
        blocks.push(format!("`cargo xtask bench {}`", suite.name));
        blocks.push(suite.method.trim_end().to_owned());
        for outcome in &outcomes {
            let is_shown =
                |metric: Metric| metric.role() != Role::Detail || outcome.details.contains(&metric);
            blocks.extend(section(suite, outcome, &is_shown));
        }
        blocks.extend(table::probes(&outcomes));
    }
    fs::write(path, blocks.join("\n\n") + "\n")
        .with_context(|| format!("cannot write {}", path.display()))
}

/// All figures of a scenario, for the terminal.
pub(super) fn render_full(suite: &Suite, outcome: &Outcome) -> String {
    let mut blocks = section(suite, outcome, &|_| true);
    blocks.extend(table::thread_pools(outcome));
    blocks.extend(table::probes(&[outcome]));
    blocks.join("\n\n") + "\n"
}

/// Groups the results by suite, in scenario order. Suites without results are omitted.
fn group_by_suite(results: &[StoredResult]) -> Vec<(&'static Suite, Vec<&Outcome>)> {
    let mut sections = Vec::new();
    for suite in SUITES {
        let outcomes = (suite.scenarios)().into_iter().filter_map(|entry| {
            let is_match = |result: &&StoredResult| {
                result.suite == suite.name && result.outcome.scenario == entry.name
            };
            results.iter().find(is_match).map(|result| &result.outcome)
        });
        sections.push((suite, Vec::from_iter(outcomes)));
    }
    sections.retain(|(_, outcomes)| !outcomes.is_empty());
    sections
}

fn provenance(results: &[StoredResult]) -> String {
    let programs = BTreeMap::from_iter(results.iter().flat_map(|result| &result.programs));
    let (ours, peers): (Vec<_>, Vec<_>) = programs
        .into_iter()
        .partition(|(_, program)| program.sha256.is_some());
    let programs = ours.into_iter().chain(peers);
    let programs =
        Vec::from_iter(programs.map(|(name, program)| format!("{name} {}", program.version)));
    let machine = results.first().map(|result| result.machine.to_string());
    format!(
        "`cargo xtask bench` wrote this page from one build of each program on one machine.\n\n\
         - Programs: {}.\n- Machine: {}.",
        programs.join(", "),
        machine.unwrap_or_default()
    )
}

fn section(suite: &Suite, outcome: &Outcome, is_shown: &dyn Fn(Metric) -> bool) -> Vec<String> {
    let entries = (suite.scenarios)();
    let entry = entries.iter().find(|entry| entry.name == outcome.scenario);
    let mut description = entry.map_or("", |entry| entry.description).to_owned();
    if !outcome.conditions.is_empty() {
        description += &format!(" ({})", outcome.conditions.join("; "));
    }
    let mut blocks = vec![
        format!("### {}/{}", suite.name, outcome.scenario),
        description + ".",
    ];
    blocks.extend(table::figures(outcome, is_shown));
    blocks.extend_from_slice(&outcome.notes);
    blocks
}

#[cfg(test)]
mod tests {
    use super::super::outcome::Series;
    use super::super::programs::Program;
    use super::*;

    fn result(suite: &str, scenario: &str, metric: Metric, values: [f64; 2]) -> StoredResult {
        let series = vec![
            Series::of("Kafka", metric, &values[..1]),
            Series::of("Thalweg", metric, &values[1..]),
        ];
        let program = Program {
            version: "9.8.7".to_owned(),
            sha256: Some("abcdef".to_owned()),
        };
        StoredResult {
            suite: suite.to_owned(),
            programs: [("`thalweg`".to_owned(), program)].into(),
            outcome: Outcome::new(scenario, series),
            ..StoredResult::default()
        }
    }

    #[test]
    fn the_page_has_each_figure_once_with_its_method_and_a_chart() {
        let directory = tempfile::tempdir().unwrap();
        let results = [
            result(
                "disk",
                "sustained",
                Metric::MegabytesPerSecond,
                [411.0, 822.0],
            ),
            result(
                "workloads",
                "tls",
                Metric::CpuSecondsPerGigabyte,
                [4.44, 1.11],
            ),
            result("workloads", "zstd", Metric::ProjectedCeiling, [7.77, 7.77]),
        ];
        let path = directory.path().join("page.md");
        write(&path, &results).unwrap();

        let page = fs::read_to_string(path).unwrap();
        let disk = SUITES
            .into_iter()
            .find(|suite| suite.name == "disk")
            .unwrap();
        for once in ["411", "822", "4.44", "9.8.7", CHART_FILE, disk.method] {
            assert_eq!(page.matches(once).count(), 1, "{once} in {page}");
        }
        for absent in ["7.77", "abcdef", "## Failover", "benchmarking.md"] {
            assert!(!page.contains(absent), "{absent} in {page}");
        }
        assert!(page.find("### workloads/tls") < page.find("### disk/sustained"));

        // Twice the throughput, and four times the work for a CPU second.
        let chart = fs::read_to_string(directory.path().join(CHART_FILE)).unwrap();
        for text in [">disk/sustained beside Kafka<", ">2.00<", ">4.00<"] {
            assert!(chart.contains(text), "{text} in {chart}");
        }
    }
}
