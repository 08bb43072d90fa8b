//! Starts an edge node and waits for its forwarding state.

use std::path::Path;

use serde_json::Value;

use crate::commands::{done, prints};
use crate::harness::{Broker, becomes};

/// Starts the edge `e`.
pub(crate) fn edge(data: &Path, core_port: u16, settings: &[&str]) -> Broker {
    let core = format!("thalweg.edge.core=127.0.0.1:{core_port}");
    Broker::start_with(data, &[&[&core, "thalweg.edge.name=e"], settings].concat())
}

pub(crate) fn produce(broker: &Broker, topic: &str, lines: &str) {
    done(broker, &["produce", topic], lines.as_bytes());
}

/// The records of a topic as `OFFSET:VALUE`, separated by spaces.
pub(crate) fn listed(broker: &Broker, topic: &str) -> String {
    let all = prints(
        broker,
        &format!("consume {topic} --from-beginning -f %o:%v\\n"),
    );
    Vec::from_iter(all.lines()).join(" ")
}

pub(crate) fn status(broker: &Broker) -> Value {
    serde_json::from_str(&prints(broker, "edge status -o json")).unwrap()
}

/// Waits until all of an edge's partitions are so.
#[track_caller]
pub(crate) fn await_all(edge: &Broker, is_so: impl Fn(&Value) -> bool) {
    let are_so = becomes(|| {
        let status = status(edge);
        let partitions = status["forwarded"].as_array().unwrap();
        !partitions.is_empty() && partitions.iter().all(&is_so)
    });
    assert!(are_so, "{:#}\n{}", status(edge), edge.said());
}

#[track_caller]
pub(crate) fn await_drained(edge: &Broker) {
    await_all(edge, |of| {
        of["state"] == "forwarding" && of["backlog_offsets"] == 0
    });
}

/// Waits until an edge has saved this position for one of its partitions.
pub(crate) fn await_saved(edge: &Broker, next: i64) {
    let saved = || std::fs::read_to_string(edge.data.join("edge-progress"));
    let is_saved = |text: String| text.contains(&format!(" {next} 0\n"));
    assert!(becomes(|| saved().is_ok_and(is_saved)));
}

#[track_caller]
pub(crate) fn await_cause(edge: &Broker, cause: &str) {
    await_all(edge, |of| {
        of["cause"]
            .as_str()
            .is_some_and(|text| text.contains(cause))
    });
}
