//! Runs each kind of module over a million records, compares the output with a native
//! implementation, and reports the throughput.

use anyhow::{Result, ensure};

use super::harness::{
    Harness, Writer, consume_args, create, read, report_result, store, ticks, view,
};
use crate::faults::{Client, Node};
use crate::progress::Progress;
use crate::record::Consumed;

/// The default number of records for each kind.
pub(super) const COUNT: usize = 1_000_000;

/// Bytes of a record's value.
const BYTES: usize = 100;

/// The test with single-record batches divides the record count by this.
const SINGLE_SHARE: usize = 50;

/// The producer's options.
pub(super) const SETTINGS: [&str; 4] = ["--codec", "none", "--idempotent", "true"];

/// A kind of module, as implemented in `smartmodule-host/tests/guests`.
struct Kind {
    file: &'static str,
    value: fn(usize) -> String,
    /// The native equivalent, over all records.
    native: fn(&mut dyn Iterator<Item = String>) -> Vec<String>,
}

const KINDS: [Kind; 5] = [
    Kind {
        file: "filter",
        value: country,
        native: |values| values.filter(|value| value.contains("EU")).collect(),
    },
    Kind {
        file: "map",
        value: |number| format!("{number} is a {:<80}", "number"),
        native: |values| values.map(|value| value.to_ascii_uppercase()).collect(),
    },
    Kind {
        file: "filter-map",
        value: |number| match number % 3 {
            0 => format!("{number:>BYTES$}"), // Leading spaces make it invalid.
            _ => format!("{number:0>BYTES$}"),
        },
        native: |values| {
            let numbers = values.filter_map(|value| value.parse::<i64>().ok());
            numbers.map(|number| (2 * number).to_string()).collect()
        },
    },
    Kind {
        file: "array-map",
        value: |number| match number % 4 {
            0 => " ".repeat(BYTES),
            _ => format!("{number:<50}{:>50}", number + 1),
        },
        native: |values| {
            let args = |value: String| value.split_whitespace().map(str::to_owned).collect();
            values.flat_map(|value| -> Vec<_> { args(value) }).collect()
        },
    },
    Kind {
        file: "aggregate",
        value: |number| format!("{number:0>BYTES$}"),
        native: |values| {
            let mut sum = 0;
            let add = |value: String| {
                sum += value.parse::<i64>().unwrap_or_default();
                sum.to_string()
            };
            values.map(add).collect()
        },
    },
];

fn country(number: usize) -> String {
    let country = if number.is_multiple_of(2) { "EU" } else { "US" };
    format!("{country} {number:<97}")
}

pub(super) fn run_scenario(harness: &Harness<'_>, progress: &mut Progress) -> Result<usize> {
    let count = harness.count.unwrap_or(COUNT);
    let client = harness.client("franz-go")?;
    let mut node = harness.node("kinds")?;
    node.start()?;
    let mut failures = 0;

    for kind in &KINDS {
        let run_result = run_with(client, kind, count, &mut node);
        failures += report_result(progress, kind.file, run_result)?;
    }

    let as_view = through_view(client, client, &SETTINGS, "filter-source", count, &mut node);
    failures += report_result(progress, "filter, as a view", as_view)?;

    let settings = [&SETTINGS[..], &["--batch-bytes", "0"]].concat();
    let producer = harness.client("java-4")?;
    let singles = count / SINGLE_SHARE;
    let run_result = through_view(client, producer, &settings, "singles", singles, &mut node);
    failures += report_result(
        progress,
        "filter, as a view of batches of one record",
        run_result,
    )?;
    Ok(failures)
}

fn run_with(client: &Client, kind: &Kind, count: usize, node: &mut Node) -> Result<String> {
    let topic = kind.file;
    store(node, kind.file)?;
    // Maps make batches longer, and some libraries fill theirs.
    let configs = [
        &*format!("produce.transforms={}", kind.file),
        "max.message.bytes=4000000",
        "segment.bytes=4000000",
    ];

    create(node, topic, 1, &configs)?;
    let before = cpu_seconds(node)?;
    let mut writer = Writer::start(client, node, topic, &SETTINGS)?;
    for number in 0..count {
        writer.write(0, (kind.value)(number).into_bytes());
    }
    writer.finish()?;
    let speed = speed(count, cpu_seconds(node)? - before);
    let expected = (kind.native)(&mut (0..count).map(kind.value));

    compare(
        &read(client, &consume_args(node, topic, 1, expected.len()))?,
        &expected,
    )?;
    Ok(format!(
        "{} records of {count} as they have to be, {speed}",
        expected.len()
    ))
}

pub(super) fn compare(found: &[Consumed], expected: &[String]) -> Result<()> {
    let value = |found: &Consumed| found.record.value.clone().unwrap_or_default();
    let differs = found
        .iter()
        .zip(expected)
        .position(|(found, expected)| value(found) != expected.as_bytes());
    if let Some(at) = differs {
        let (actual, wanted) = (value(&found[at]), &expected[at]);
        anyhow::bail!(
            "{at}: {} came where {wanted} was due",
            String::from_utf8_lossy(&actual)
        );
    }
    let (actual, wanted) = (found.len(), expected.len());
    ensure!(actual == wanted, "{actual} of {wanted} records came");
    Ok(())
}

/// Runs the filter as a view over existing records.
fn through_view(
    client: &Client,
    producer: &Client,
    settings: &[&str],
    topic: &str,
    count: usize,
    node: &mut Node,
) -> Result<String> {
    create(node, topic, 1, &[])?;
    let mut writer = Writer::start(producer, node, topic, settings)?;
    for number in 0..count {
        writer.write(0, country(number).into_bytes());
    }
    writer.finish()?;
    let name = format!("{topic}-eu");
    view(node, &name, topic, "filter")?;
    let before = cpu_seconds(node)?;
    let expected: Vec<_> = (0..count).step_by(2).map(country).collect();
    let found = read(client, &consume_args(node, &name, 1, expected.len()))?;
    let speed = speed(count, cpu_seconds(node)? - before);
    compare(&found, &expected)?;
    Ok(format!("{} records of {count}, {speed}", expected.len()))
}

#[expect(clippy::cast_precision_loss, reason = "a speed is known to two digits")]
pub(super) fn speed(records: usize, seconds: f64) -> String {
    let each = records as f64 / seconds.max(0.01);
    format!("{:.0},000 records a second and core", each / 1_000.0)
}

/// Processor time of the threads that run modules.
pub(super) fn cpu_seconds(node: &mut Node) -> Result<f64> {
    // Linux counts in hundredths of a second.
    Ok(f64::from(module_ticks(node)?) / 100.0)
}

pub(super) fn module_ticks(node: &mut Node) -> Result<u32> {
    let mut sum = 0;
    for task in std::fs::read_dir(format!("/proc/{}/task", node.pid()?))? {
        let stat = std::fs::read_to_string(task?.path().join("stat"))?;
        if stat.contains("(transform) ") {
            sum += ticks(&stat)?;
        }
    }
    Ok(sum)
}
