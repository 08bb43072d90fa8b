//! The snapshot and the log must give the same, expected value for each type.

use serde_json::Value;

use super::{APPEND_ONLY, Stage};
use crate::harness::wait_until;

/// Each case is a line `database type | declared type | literal | JSON`. Without the JSON, the
/// snapshot is the measure. `settings` precede each statement.
pub(super) fn snapshot_and_log_agree(stage: &Stage, settings: &str, cases: &str) {
    let cases: Vec<Vec<_>> = cases
        .lines()
        .map(|line| line.split(" | ").collect())
        .collect();
    let columns = |field: usize| {
        let each = cases
            .iter()
            .enumerate()
            .map(|(at, case)| format!(", c{at} {}", case[field]));
        each.collect::<String>()
    };
    let literals: String = cases.iter().map(|case| format!(", {}", case[2])).collect();
    let insert = |id: u8| format!("{settings}; INSERT INTO typed VALUES ({id}{literals})");

    let Stage { rig, database, .. } = stage;
    database.sql(&format!(
        "{settings}; CREATE TABLE typed (id int PRIMARY KEY{}); {}",
        columns(0),
        insert(1)
    ));
    database.log_old_rows("typed");

    let declared = format!("id INT{}", columns(1));
    let options = format!("{APPEND_ONLY}, 'server-time-zone' = 'Asia/Shanghai'");
    let tables =
        database.table("typed", &declared, &options) + &rig.broker.table("seen", &declared, "");
    rig.broker.create("seen", 1);
    rig.workspace.write(
        "typed.sql",
        tables + "INSERT INTO seen SELECT * FROM typed;",
    );
    let mut job = rig.spawn("typed.sql");
    let mut rows = |count: usize| {
        wait_until("the rows are there", || {
            assert!(job.is_running());
            rig.broker.values("seen").len() == count
        });
        let texts = rig.broker.values("seen");
        texts
            .iter()
            .map(|it| serde_json::from_str(it).unwrap())
            .collect::<Vec<Value>>()
    };

    rows(1);
    database.sql(&(insert(2) + "; UPDATE typed SET id = 3 WHERE id = 1"));
    let (rows, mut wrong) = (rows(4), Vec::new());
    for (at, case) in cases.iter().enumerate() {
        let values: Vec<_> = rows.iter().map(|row| &row[format!("c{at}")]).collect();
        let expected = case
            .get(3)
            .map_or(values[0].clone(), |it| serde_json::from_str(it).unwrap());
        if let Some(other) = values.iter().find(|value| ***value != expected) {
            wrong.push(format!(
                "{case:?}: the snapshot has {}, and one row {other}",
                values[0]
            ));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
