//! Runs `filter-json` over the same orders as JSON and as Avro, and compares the CPU time.

use anyhow::Result;

use super::harness::{Harness, Writer, consume_args, create, read, report_result};
use super::module_kinds::{COUNT, SETTINGS, compare, cpu_seconds, speed};
use crate::progress::Progress;

const FILTER: &str = "produce.transforms=filter-json(field: country, equals: DE)";

const SCHEMA: &str = r#"{"type": "record", "name": "Order", "fields": [
    {"name": "id", "type": "string"}, {"name": "product", "type": "string"},
    {"name": "country", "type": "string"}, {"name": "quantity", "type": "int"},
    {"name": "card", "type": ["null", "string"]}]}"#;

fn country(number: usize) -> &'static str {
    if number.is_multiple_of(2) { "DE" } else { "US" }
}

fn json(number: usize) -> String {
    let country = country(number);
    format!(
        r#"{{"id":"{number:016}","product":"coffee","country":"{country}","quantity":3,"card":"4111111111111111"}}"#
    )
}

/// The schema is the registry's first, so its id is 1.
fn avro(number: usize) -> String {
    let country = country(number);
    format!("\0\0\0\0\x01\x20{number:016}\x0ccoffee\x04{country}\x06\x02\x204111111111111111")
}

pub(super) fn run_scenario(harness: &Harness<'_>, progress: &mut Progress) -> Result<usize> {
    let count = harness.count.unwrap_or(COUNT);
    let client = harness.client("franz-go")?;
    let mut node = harness.node("encodings")?;
    node.start()?;
    let file = harness.work.join("order.avsc");
    std::fs::write(&file, SCHEMA)?;
    node.command(&[
        "schema",
        "register",
        "avro-value",
        &file.display().to_string(),
    ])?;

    let mut measure = |topic: &str, value: fn(usize) -> String| -> Result<f64> {
        create(&node, topic, 1, &[FILTER])?;
        let before = cpu_seconds(&mut node)?;
        let mut writer = Writer::start(client, &node, topic, &SETTINGS)?;
        for number in 0..count {
            writer.write(0, value(number).into_bytes());
        }
        writer.finish()?;
        let seconds = cpu_seconds(&mut node)? - before;
        let expected: Vec<_> = (0..count).step_by(2).map(value).collect();
        compare(
            &read(client, &consume_args(&node, topic, 1, expected.len()))?,
            &expected,
        )?;
        Ok(seconds.max(0.01))
    };
    let on_json = measure("json", json)?;
    report_result(progress, "filter-json on JSON", Ok(speed(count, on_json)))?;
    let on_avro = measure("avro", avro).map(|seconds| {
        format!(
            "{}, {:.2} times the CPU time (the target is at most 2)",
            speed(count, seconds),
            seconds / on_json
        )
    });
    report_result(progress, "filter-json on Avro", on_avro)
}
