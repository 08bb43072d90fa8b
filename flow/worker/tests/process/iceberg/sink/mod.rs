//! The table writer, and `iceberg-sink` on top of it.

mod changes;
mod comparisons;
mod envelopes;
mod formats;
mod gaps;
mod kills;
mod lossy;
mod maintenance;
mod order;
mod rollbacks;
mod source_types;
mod values;
#[cfg(feature = "query")]
mod views;

use thalweg_model::batch::NewRecord;

use super::lake::Properties;
use crate::broker::{batches, record};
use crate::connectors::rig::Rig;
use crate::harness::{Process, wait_until};

/// A catalog in a directory.
fn catalog(rig: &Rig) -> Properties {
    let warehouse = rig.workspace.path("lake").display().to_string();
    [("catalog-type", "hadoop".into()), ("warehouse", warehouse)].into()
}

/// Writes a connector from a topic to the table `db.NAME`. `keys` are those of its section.
fn sink_file(rig: &Rig, mut catalog: Properties, [name, topic]: [&str; 2], meta: &str, keys: &str) {
    let kind = catalog.remove("catalog-type").unwrap();
    catalog.insert("type", kind);
    let catalog = serde_json::json!(catalog);
    let pace = "commit-interval: 20ms, backoff-min: 100ms, backoff-max: 500ms";
    let file = format!(
        "meta: {{name: {name}, type: iceberg-sink, topic: {topic}{meta}}}\n\
         iceberg: {{catalog: {catalog}, table: db.{name}, {pace}, {keys}}}"
    );
    rig.workspace.write(&format!("{name}.yaml"), file);
}

/// Writes a record to partition 0.
fn send(rig: &Rig, topic: &str, key: &[u8], value: Option<&[u8]>) {
    rig.broker.create(topic, 1);
    rig.broker.send(batches(
        topic,
        0,
        [NewRecord {
            key: Some(key),
            value,
            ..record("")
        }],
    ));
}

/// Waits until the offsets in a connector's table add up to this.
#[track_caller]
fn reaches(rig: &Rig, sink: &mut Process, name: &str, offsets: usize) {
    wait_until("the table has the records", || {
        assert!(sink.is_running());
        rig.broker.committed(&format!("thalweg-flow-{name}")) >= offsets as i64
    });
}

/// The status of a connector's table. It is null until the connector's first report.
fn table_status(rig: &Rig, name: &str) -> serde_json::Value {
    let mut describe = rig.flow(&format!("describe {name} -o json"));
    if describe.exit_code() != Some(0) {
        describe.fails_with("is not deployed");
        return serde_json::Value::Null;
    }
    describe.stdout().parse::<serde_json::Value>().unwrap()["tables"][0].clone()
}

fn count_from(variable: &str, default: usize) -> usize {
    std::env::var(variable).map_or(default, |text| text.parse().unwrap())
}
