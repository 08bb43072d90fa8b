//! Checks the figures that other pages copy from the benchmark report.
//!
//! A table row whose first cell links to a scenario must have the medians of one of that scenario's
//! rows, in their order, exactly or rounded to two digits.

use super::Finding;
use super::tracked::Tracked;

const REPORT: &str = "docs/reference/benchmark-report.md";

pub(super) fn check(files: &Tracked) -> Vec<Finding> {
    let report = files.texts.iter().find(|file| file.path == REPORT);
    let report = report.map_or("", |file| &file.text);
    let mut findings = Vec::new();
    for page in files.texts.iter().filter(|file| file.path.ends_with(".md")) {
        for (line, row) in page.text.lines().enumerate() {
            if scenario(row).is_some_and(|scenario| !is_reported(report, scenario, row)) {
                let message = format!("{REPORT} has no such figures in this scenario");
                findings.push(Finding::at(&page.path, line, message));
            }
        }
    }
    findings
}

fn scenario(row: &str) -> Option<&str> {
    let cell = row.strip_prefix('|')?.split('|').next()?;
    cell.split_once("benchmark-report.md#")?.1.split(')').next()
}

fn is_reported(report: &str, scenario: &str, copy: &str) -> bool {
    let heading = format!("### {scenario}");
    let section = report
        .lines()
        .skip_while(|line| line.replace('/', "") != heading);
    section
        .skip(1)
        .take_while(|line| !line.starts_with('#'))
        .any(|row| {
            let mut medians = numbers(row);
            numbers(copy).all(|copied| {
                medians.any(|it| (it - copied).abs() <= 0.0501 * 10_f64.powf(it.log10().floor()))
            })
        })
}

/// The number with which each cell after the first begins.
fn numbers(row: &str) -> impl Iterator<Item = f64> {
    let cells = row.split('|').skip(2);
    cells.filter_map(|cell| {
        cell.split_whitespace()
            .next()?
            .replace(',', "")
            .parse()
            .ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copied_figures_must_be_those_of_their_scenario() {
        let report = "### a/b\n| ms | 3780 (1–2) | 2.65 | **0.5** |\n### a/c\n| ms | 7 | 8 |";
        for (cells, findings) in [
            ("3,800 | 2.7 |", 0),
            ("3,700 | 2.7", 1),
            ("2.7 | 3,800", 1),
            ("7 | 8", 1),
        ] {
            let page = format!("| [ms]({REPORT}#ab) | {cells} |");
            let files = Tracked::of(&[(REPORT, report), ("README.md", &page)]);
            assert_eq!(check(&files).len(), findings, "{cells}");
        }
    }
}
