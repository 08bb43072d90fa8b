//! Other engines read every type, and no bound or partition value hides a row from their filters.

use std::process::Command;

use super::{reaches, sink_file, table_status};
use crate::connectors::rig::{Rig, output};
use crate::harness::wait_until;
use crate::iceberg::lake::{Lake, java};

/// The partition fields of each table.
const TABLES: [[&str; 2]; 6] = [
    ["bounds", "truncate(3,id)"],
    [
        "same",
        "flag small large cents money huge born clock civil instant words data",
    ],
    [
        "hashed",
        "bucket(7,small) bucket(7,large) bucket(7,cents) bucket(7,huge) bucket(7,born) bucket(7,clock) \
         bucket(7,civil) bucket(7,instant) bucket(7,words) bucket(7,token) bucket(7,code) bucket(7,data)",
    ],
    [
        "cut",
        "truncate(10,small) truncate(10,large) truncate(50,cents) truncate(2,words) truncate(1,data) \
         year(born) month(civil) hour(instant)",
    ],
    ["days", "month(born) day(civil) year(instant)"],
    ["compacted", ""],
];

#[test]
fn other_engines_read_and_filter_every_type() {
    let (rig, lake) = (Rig::new(), Lake::on_s3());
    let input = lake.python("from every_type import *; print_input()");
    let (columns, records) = input.split_once('\n').unwrap();
    for [name, fields] in TABLES {
        let fields = Vec::from_iter(fields.split_whitespace());
        let keys = format!("format: json, columns: {columns}, partition-by: {fields:?}");
        sink_file(&rig, lake.properties(), [name, "in"], "", &keys);
    }

    let mut compacted = rig.run("compacted");
    for (record, count) in records.lines().zip(1..) {
        rig.broker.produce("in", &[record]);
        reaches(&rig, &mut compacted, "compacted", count);
    }
    wait_until("the status has the last commit", || {
        let table = table_status(&rig, "compacted");
        table["name"] == "db.compacted" && table["lag"] == 0 && table["committed_at_ms"].is_i64()
    });
    compacted.stops();
    for [name, _] in &TABLES[..5] {
        rig.drain(name, records.lines().count() as i64);
    }

    let properties = lake
        .properties()
        .into_iter()
        .map(|(key, value)| format!(" {key}={value}"));
    let script = java("CountRows") + &String::from_iter(properties);
    assert_eq!(
        output(Command::new("sh").args(["-c", &script])),
        ["14"; TABLES.len()].join("\n")
    );

    lake.python(
        "from every_type import *
for name in ['bounds', 'same', 'hashed', 'cut', 'days', 'compacted']:
    check_rows(f'db.{name}')
    check_partitions(f'db.{name}')
assert len(set(files_by_id('db.compacted').values())) == 3
check_filters('db.bounds', list(PRIMITIVES))
check_filters('db.same', ['cents', 'born'])
check_filters('db.hashed', ['large'])
check_filters('db.cut', ['small', 'born', 'instant'])
# DuckDB's own day() of a timestamp before 1970 is wrong, also for PyIceberg's tables.
check_filters('db.days', ['born', 'instant'])",
    );
}
