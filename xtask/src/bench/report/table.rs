//! The figures of an outcome as Markdown.

use std::collections::BTreeSet;

use crate::bench::metric::{Metric, Role};
use crate::bench::outcome::{Case, Outcome};
use crate::bench::statistics::{self, Estimate};

const MISSING: &str = "–";
/// Thread pools below this share of the CPU time are not listed.
const LISTED_PERCENT_MIN: f64 = 2.0;

/// The content of a column. The numbers are system indexes.
#[derive(Debug, Clone, Copy)]
enum Column {
    Values(usize),
    Ratio(usize, usize),
}

/// A row for each metric, or for each case if the cases have names.
pub(super) fn figures(outcome: &Outcome, is_shown: &dyn Fn(Metric) -> bool) -> Option<String> {
    let series = outcome.cases.iter().flat_map(|case| &case.series);
    let samples = series.flat_map(|series| &series.samples);
    let mut metrics = BTreeSet::from_iter(samples.flat_map(|sample| sample.keys().copied()));
    metrics.retain(|&metric| is_shown(metric));
    if metrics.is_empty() {
        return None;
    }
    let values = (0..outcome.systems().len()).map(Column::Values);
    let ratios = outcome
        .pairs()
        .into_iter()
        .map(|(numerator, denominator)| Column::Ratio(numerator, denominator));
    let columns = Vec::from_iter(values.chain(ratios));
    Some(markdown(&match &outcome.cases[..] {
        [case] if case.name.is_empty() => by_metric(outcome, case, &metrics, &columns),
        _ => by_case(outcome, &metrics, &columns),
    }))
}

fn by_metric(
    outcome: &Outcome,
    case: &Case,
    metrics: &BTreeSet<Metric>,
    columns: &[Column],
) -> Vec<Vec<String>> {
    let mut rows = vec![row(
        "",
        columns.iter().map(|column| column.heading(outcome)),
    )];
    for &metric in metrics {
        let cells = columns.iter().map(|column| column.cell(case, metric));
        rows.push(row(metric.label(), cells.map(or_missing)));
    }
    rows
}

fn by_case(outcome: &Outcome, metrics: &BTreeSet<Metric>, columns: &[Column]) -> Vec<Vec<String>> {
    let (mut filled, mut headings) = (Vec::new(), Vec::new());
    for &metric in metrics {
        for &column in columns {
            if outcome
                .cases
                .iter()
                .any(|case| column.cell(case, metric).is_some())
            {
                filled.push((metric, column));
                headings.push(match column {
                    Column::Values(_) if columns.len() == 1 => metric.label().to_owned(),
                    Column::Values(_) => format!("{}: {}", column.heading(outcome), metric.label()),
                    Column::Ratio(..) if outcome.pairs().len() > 1 => column.heading(outcome),
                    Column::Ratio(..) => "ratio".to_owned(),
                });
            }
        }
    }

    let mut rows = vec![row("", headings)];
    for case in &outcome.cases {
        let cells = filled
            .iter()
            .map(|&(metric, column)| column.cell(case, metric));
        rows.push(row(&case.name, cells.map(or_missing)));
    }
    if !outcome.pairs().is_empty() {
        let means = filled.iter().map(|&(metric, column)| {
            let ratios = outcome
                .cases
                .iter()
                .filter_map(|case| column.ratio(case, metric));
            match &Vec::from_iter(ratios.map(|ratio| ratio.median))[..] {
                [] => String::new(),
                ratios => format!("**{}**", figure(statistics::geometric_mean(ratios))),
            }
        });
        rows.push(row("geometric mean", means));
    }
    rows
}

impl Column {
    fn heading(self, outcome: &Outcome) -> String {
        let systems = outcome.systems();
        match self {
            Self::Values(system) => systems[system].to_owned(),
            Self::Ratio(numerator, denominator) => {
                format!("{} / {}", systems[numerator], systems[denominator])
            }
        }
    }

    fn cell(self, case: &Case, metric: Metric) -> Option<String> {
        match self {
            Self::Values(system) => range(&case.series[system].values(metric)),
            Self::Ratio(..) => {
                let Estimate { median, low, high } = self.ratio(case, metric)?;
                Some(format!("**{}**{}", figure(median), spread(low, high)))
            }
        }
    }

    fn ratio(self, case: &Case, metric: Metric) -> Option<Estimate> {
        match self {
            Self::Ratio(numerator, denominator) if metric.role() != Role::Condition => {
                case.series[numerator].ratio(&case.series[denominator], metric)
            }
            Self::Ratio(..) | Self::Values(_) => None,
        }
    }
}

/// A sentence that summarizes the device probes of these scenarios.
pub(super) fn probes(outcomes: &[&Outcome]) -> Option<String> {
    let mut parts = Vec::new();
    for metric in [
        Metric::ProbeSyncMs,
        Metric::ProbeWriteRate,
        Metric::ProbeReadRate,
    ] {
        let probes = outcomes.iter().flat_map(|outcome| &outcome.probes);
        let values = Vec::from_iter(probes.filter_map(|probe| probe.get(&metric).copied()));
        parts.push(format!("{}: {}", metric.label(), range(&values)?));
    }
    Some(format!(
        "The device between the rounds: {}.",
        parts.join("; ")
    ))
}

/// For each system, a sentence with the thread pools and their shares of its CPU time.
pub(super) fn thread_pools(outcome: &Outcome) -> Vec<String> {
    let mut sentences = Vec::new();
    for series in outcome.cases.iter().flat_map(|case| &case.series) {
        let total: f64 = series.threads.values().sum();
        let shares = series
            .threads
            .iter()
            .map(|(name, seconds)| (name, 100.0 * seconds / total));
        let mut shares = Vec::from_iter(shares.filter(|&(_, share)| share >= LISTED_PERCENT_MIN));
        shares.sort_by(|a, b| b.1.total_cmp(&a.1));
        let listed = Vec::from_iter(
            shares
                .iter()
                .map(|(name, share)| format!("`{name}` {share:.0}")),
        );
        if !listed.is_empty() {
            sentences.push(format!(
                "Threads of {}, % of CPU: {}.",
                series.system,
                listed.join(", ")
            ));
        }
    }
    sentences
}

fn row(name: &str, cells: impl IntoIterator<Item = String>) -> Vec<String> {
    std::iter::once(name.to_owned()).chain(cells).collect()
}

fn or_missing(cell: Option<String>) -> String {
    cell.unwrap_or_else(|| MISSING.to_owned())
}

/// The first row has the headings.
fn markdown(rows: &[Vec<String>]) -> String {
    let mut lines = Vec::from_iter(
        rows.iter()
            .map(|cells| format!("| {} |", cells.join(" | "))),
    );
    lines.insert(1, format!("|---|{}", "--:|".repeat(rows[0].len() - 1)));
    lines.join("\n")
}

/// The median with the lowest and the highest value.
fn range(values: &[f64]) -> Option<String> {
    let low = values.iter().copied().reduce(f64::min)?;
    let high = values.iter().copied().reduce(f64::max)?;
    Some(figure(statistics::median(values)) + &spread(low, high))
}

fn spread(low: f64, high: f64) -> String {
    let (low, high) = (figure(low), figure(high));
    if low == high {
        return String::new();
    }
    format!(" ({low}–{high})")
}

/// A number with at least three digits.
pub(in crate::bench) fn figure(value: f64) -> String {
    match value.abs() {
        size if size >= 100.0 => format!("{value:.0}"),
        size if size >= 10.0 => format!("{value:.1}"),
        size if size >= 1.0 => format!("{value:.2}"),
        _ => format!("{value:.3}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::outcome::{Baseline, Series};

    fn rates(system: &str, values: &[f64]) -> Series {
        Series::of(system, Metric::MegabytesPerSecond, values)
    }

    fn lines(outcome: &Outcome) -> Vec<String> {
        let text = figures(outcome, &|_| true).unwrap();
        text.lines().map(str::to_owned).collect()
    }

    #[test]
    fn ratios_are_paired_within_rounds() {
        // The machine slows down by half in each round, which leaves the ratios as they are.
        let series = vec![
            rates("A", &[100.0, 50.0, 25.0]),
            rates("B", &[200.0, 100.0, 50.0]),
        ];
        let expected = "| MB/s | 50.0 (25.0–100) | 100 (50.0–200) | **2.00** |";
        assert_eq!(lines(&Outcome::new("x", series))[2], expected);
    }

    #[test]
    fn the_baseline_decides_which_ratios_are_taken() {
        let series = vec![
            rates("A", &[1.0]),
            rates("B", &[2.0]),
            rates("C", &[4.0, 8.0]),
        ];
        let mut outcome = Outcome::new("x", series);
        assert!(lines(&outcome)[0].ends_with("| C / A | C / B |"));
        assert!(lines(&outcome)[2].ends_with("| **6.00** | **3.00** |"));
        outcome.baseline = Baseline::First;
        assert!(lines(&outcome)[2].ends_with("| **2.00** | **6.00** |"));
        "q0".clone_into(&mut outcome.cases[0].name);
        assert!(lines(&outcome)[0].ends_with("| B / A | C / A |"));
    }

    #[test]
    fn the_mean_leaves_out_a_case_that_one_system_did_not_run() {
        let case = |name: &str, ours: &[f64]| Case {
            name: name.to_owned(),
            series: vec![rates("A", &[1.0]), rates("B", ours)],
        };
        let outcome = Outcome {
            cases: vec![case("q0", &[2.0]), case("q1", &[8.0]), case("q2", &[])],
            ..Outcome::default()
        };
        let lines = lines(&outcome);
        assert_eq!(lines[0], "|  | A: MB/s | B: MB/s | ratio |");
        assert_eq!(lines[4], "| q2 | 1.00 | – | – |");
        assert_eq!(lines[5], "| geometric mean |  |  | **4.00** |");
    }
}
