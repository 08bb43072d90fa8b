//! The output, which `cargo xtask bench` reads: a JSON object on each line.
//!
//! The names of the figures are those of `xtask/src/bench/metric.rs`. A case is a query, a language
//! or a connector; a measurement with only one leaves its name empty.

use serde_json::{Map, Value, json};

/// One sample of `thalweg-flow`.
pub(crate) fn of_worker(case: &str, figures: &[(&str, f64)]) {
    println!(
        "{}",
        json!({ "worker": { "case": case, "figures": finite(figures) } })
    );
}

/// One sample of a system that the report names: Flink, or `thalweg-flow` with some settings.
pub(crate) fn of_variant(name: &str, case: &str, figures: &[(&str, f64)]) {
    let sample = json!({ "name": name, "case": case, "figures": finite(figures) });
    println!("{}", json!({ "variant": sample }));
}

/// A sentence for the report.
pub(crate) fn note(text: &str) {
    println!("{}", json!({ "note": text }));
}

fn finite(figures: &[(&str, f64)]) -> Map<String, Value> {
    let finite = figures.iter().filter(|(_, value)| value.is_finite());
    Map::from_iter(finite.map(|&(name, value)| (name.to_owned(), json!(value))))
}
