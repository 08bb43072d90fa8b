//! A query of a compacted topic's current rows never shows a row whose tombstone has expired.

use thalweg_model::Timestamp;
use thalweg_model::batch::NewRecord;

use super::jobs::keys_of;
use super::{Changes, event};
use crate::broker::{batches, record};
use crate::harness::{Process, wait_until};
use crate::serving::{psql, url};

impl Changes {
    pub(super) fn query(&self, sql: &str) -> Process {
        let arguments = format!("sql -b {} -o csv -e", self.rig.broker.address);
        Process::spawn(self.rig.workspace.command(&arguments).arg(sql))
    }

    /// Starts a job that writes nothing, but makes the topic its table.
    fn start_writer(&self) -> Process {
        let broker = &self.rig.broker;
        broker.create("none", 1);
        let tables = ["none", "t"].map(|it| broker.upsert_table(it, "k INT, v INT", ""));
        let script = format!("{} INSERT INTO t SELECT * FROM `none`", tables.concat());
        self.rig.workspace.write("writer.sql", script);
        self.rig.run("writer.sql")
    }

    fn current_rows(&self) -> Process {
        self.query(&format!("SELECT k, v FROM {} WHERE v > 0", self.topic))
    }
}

#[test]
fn a_key_that_has_moved_is_refused_once_its_tombstone_may_have_expired() {
    let (mut changes, [a, filler]) = (Changes::new(true, 1), keys_of(1));
    changes.put(0, a, 1);
    changes.add_partition();
    changes.put(1, filler, 0);
    assert_eq!(changes.current_rows().succeeds(), format!("k,v\n{a},1\n"));
    changes.put(1, a, 777);
    changes.put(1, a, 2);
    changes.compact(1, filler, "777");
    assert_eq!(changes.current_rows().succeeds(), format!("k,v\n{a},2\n"));

    changes.delete(1, a);
    changes.expire_tombstones(1, filler);
    changes
        .current_rows()
        .fails_with("the keys may have changed partitions");
    let records = changes.query(r#"SELECT count(*) AS n FROM topics."t" WHERE _partition = 0"#);
    assert_eq!(records.succeeds(), "n\n1\n");
    changes.switch_topic();
    changes.put(0, filler, 3);
    assert_eq!(
        changes.current_rows().succeeds(),
        format!("k,v\n{filler},3\n")
    );
}

#[test]
fn keys_with_two_schemas_are_refused_once_a_tombstone_may_have_expired() {
    let changes = Changes::new(true, 1);
    let wrapped = r#"{"schema":null,"payload":{"k":1}}"#;
    changes.send(0, wrapped, Some(event("t", "c", 1, 1)));
    changes.put(0, 2, 2);
    changes.delete(0, 1);
    assert_eq!(changes.current_rows().succeeds(), "k,v\n2,2\n");
    changes.compact(0, 0, "before");
    assert_eq!(changes.current_rows().succeeds(), "k,v\n2,2\n");
    changes.expire_tombstones(0, 0);
    changes
        .current_rows()
        .fails_with("the keys have more than one schema");
}

#[test]
fn rows_are_found_between_ends_that_have_only_tombstones() {
    let (changes, key) = (Changes::new(true, 1), super::key(0));
    let tombstone = |_| NewRecord {
        key: Some(key.as_bytes()),
        value: None,
        ..record("")
    };
    let add_tombstones = || {
        changes
            .rig
            .broker
            .send(batches("t", 0, (0..2000).map(tombstone)))
    };
    add_tombstones();
    changes.put(0, 1, 7);
    add_tombstones();
    assert_eq!(changes.current_rows().succeeds(), "k,v\n1,7\n");
}

#[test]
fn a_table_that_has_lost_its_key_is_refused_until_it_is_written_again() {
    let changes = Changes::new(true, 1);
    changes.put(0, 1, 777);
    changes.compact(0, 1, "777");
    changes.set("cleanup.policy=delete");
    let insert_without_key = || {
        let value = event("t", "c", 2, 2).to_string();
        let timestamp = Timestamp(changes.time.get());
        changes.rig.broker.send(batches(
            "t",
            0,
            [NewRecord {
                timestamp,
                ..record(&value)
            }],
        ));
    };
    insert_without_key();
    changes
        .current_rows()
        .fails_with("a key that its table no longer has");
    changes.truncate(0);
    insert_without_key();
    assert_eq!(changes.current_rows().succeeds(), "k,v\n2,2\n");
}

#[test]
fn an_idle_listener_notices_a_tombstone_that_has_expired_since_its_last_query() {
    let changes = Changes::new(false, 1);
    let job = changes.start_writer();
    let sum = || psql(&url(&job, "postgresql"), "SELECT sum(v) FROM public.t");
    (1..=2).for_each(|k| changes.put(0, k, k));
    wait_until("the topic is the job's table", || {
        let mut query = sum();
        query.exit_code() == Some(0) && query.stdout() == "3\n"
    });
    changes.delete_without_trace(1);
    assert_eq!(sum().succeeds(), "2\n");
}

#[test]
fn the_table_of_a_job_is_refused_likewise() {
    let (changes, [a, filler]) = (Changes::new(false, 1), keys_of(1));
    let _job = changes.start_writer();
    changes.put(0, a, 1);
    changes.add_partition();
    changes.put(1, a, 2);
    wait_until("the topic is the job's table", || {
        changes.current_rows().succeeds() == format!("k,v\n{a},2\n")
    });

    changes.delete(1, a);
    changes.expire_tombstones(1, filler);
    changes
        .current_rows()
        .fails_with("the keys may have changed partitions");
}
