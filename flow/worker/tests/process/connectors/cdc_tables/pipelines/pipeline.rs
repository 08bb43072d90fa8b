//! A database with all kinds of consumers of its table `t`.
//!
//! ```text
//! t -> direct.sql ----------------> jdbc rows and sums, Iceberg
//!   -> source -> topic -> topic.sql -> the same
//!                      -> lake (iceberg-sink), copy (sql-sink)
//! ```

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::time::Duration;

use super::super::{Database, Stage};
use super::operations::{PARTS, Schema, Step, insert, writes};
use super::servers::Servers;
use crate::broker::{Broker, EARLIEST, text};
use crate::connectors::postgres::Postgres;
use crate::connectors::rig::{Rig, logs, output};
use crate::harness::{Process, Workspace, wait_until};
use crate::iceberg::scripts::sorted;

const JOBS: [&str; 2] = ["direct", "topic"];
pub(super) const DECLARED_COLUMNS: &str =
    "id BIGINT PRIMARY KEY NOT ENFORCED, customer BIGINT, status STRING, amount DECIMAL(12, 2)";
pub(super) const COLUMNS: &str = "id, customer, status, amount";
const CATALOG: &str = "CREATE CATALOG lake WITH ('type' = 'iceberg', 'catalog-type' = 'hadoop', 'warehouse' = 'warehouse');";
const COPIES: &str = "CREATE TABLE t (id bigint PRIMARY KEY, customer bigint, status text, amount numeric(12, 2), note text, remark text, extra int, is_gift int);
    CREATE TABLE direct_rows (LIKE t INCLUDING ALL); CREATE TABLE topic_rows (LIKE t INCLUDING ALL);
    CREATE TABLE direct_sums (customer bigint PRIMARY KEY, total numeric(38, 2)); CREATE TABLE topic_sums (LIKE direct_sums INCLUDING ALL)";

/// The steps and the differences so far, which a failure prints. Other histories may run meanwhile.
#[derive(Default)]
struct Log(RefCell<Vec<String>>);

impl Log {
    fn note(&self, line: String) {
        self.0.borrow_mut().push(line);
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.0.borrow().join("\n"));
        }
    }
}

pub(super) struct Pipeline {
    log: Log,
    running: BTreeMap<&'static str, Process>,
    stage: Stage,
    copies: Postgres,
    /// The start of the name of each table's topic.
    prefix: &'static str,
    tables: Vec<String>,
    uses_extra: bool,
    /// The id of the last row that was inserted to show how far the sinks are.
    mark: u8,
}

impl Pipeline {
    pub(super) fn start(schema: Schema, servers: &mut Servers) -> Self {
        let (database, copies) = servers.take(schema);
        let prefix = match database {
            Database::Postgres(_) => "changes.public",
            Database::MySql(_) => "changes.shop",
        };
        copies.sql(COPIES);
        database.sql(&schema.script());
        let rig = Rig {
            broker: Broker::start_with("log.cleaner.backoff.ms=200"),
            workspace: Workspace::new(""),
        };
        let topic = format!("{prefix}.t");
        rig.broker.create(&topic, 2);
        let sink = format!("sql: {{url: '{}'}}", copies.url("postgres"));
        rig.file("copy", ["sql-sink", &topic], "", &sink);
        let lake = "iceberg: {catalog: {type: hadoop, warehouse: warehouse}, table: db.lake, format: debezium-json, commit-interval: 500ms}";
        rig.file("lake", ["iceberg-sink", &topic], "", lake);

        let mut pipeline = Self {
            log: Log::default(),
            running: BTreeMap::new(),
            stage: Stage {
                rig,
                database,
                jobs: 0.into(),
            },
            copies,
            prefix,
            tables: vec!["t".to_owned()],
            uses_extra: false,
            mark: 100,
        };
        pipeline.write_files();
        pipeline.compare();
        pipeline
    }

    pub(super) fn database(&self) -> &Database {
        &self.stage.database
    }

    pub(super) fn finish(self, servers: &mut Servers) {
        drop(self.running);
        servers.put_back(self.stage.database, self.copies);
    }

    fn write_files(&self) {
        let Stage { rig, database, .. } = &self.stage;
        let tables = self.tables.join(", ");
        self.stage
            .write_source(&format!("tables: [{tables}], topic-per-table: true"));

        let columns = format!(
            "{DECLARED_COLUMNS}{}",
            if self.uses_extra { ", extra INT" } else { "" }
        );
        let direct = database
            .table(
                "t",
                &columns,
                ", 'scan.incremental.snapshot.chunk.size' = '8'",
            )
            .replace("[0-9]*", "");
        let topic = rig
            .broker
            .table("t", &columns, EARLIEST)
            .replace("'json'", "'debezium-json'")
            .replace("'t'", &format!("'{}.t'", self.prefix));
        for (job, source) in JOBS.into_iter().zip([direct, topic]) {
            let jdbc = format!(
                "'connector' = 'jdbc', 'url' = 'jdbc:postgresql://127.0.0.1:{}/postgres', 'username' = 'postgres'",
                self.copies.0.port
            );
            let script = format!(
                "SET 'execution.checkpointing.interval' = '500ms'; {source}
                CREATE TABLE copied ({columns}) WITH ({jdbc}, 'table-name' = '{job}_rows');
                CREATE TABLE sums (customer BIGINT PRIMARY KEY NOT ENFORCED, total DECIMAL(38, 2)) WITH ({jdbc}, 'table-name' = '{job}_sums');
                CREATE TABLE {job} ({DECLARED_COLUMNS}) WITH ('connector' = 'iceberg', 'catalog-name' = 'lake', 'catalog-type' = 'hadoop',
                    'warehouse' = 'warehouse', 'catalog-database' = 'db');
                INSERT INTO copied SELECT * FROM t;
                INSERT INTO sums SELECT customer, SUM(amount) FROM t GROUP BY customer;
                INSERT INTO {job} SELECT {COLUMNS} FROM t;"
            );
            rig.workspace.write(&format!("{job}.sql"), script);
        }
    }

    pub(super) fn step(&mut self, step: &Step) {
        self.log.note(format!("{step:?}"));
        let Stage { rig, database, .. } = &mut self.stage;
        match step {
            Step::Write(seed) => drop(database.sql(&writes(*seed))),
            Step::Sql(sql) => drop(database.sql(sql)),
            Step::Attempt(sql) => {
                let mut client = Process::spawn(&mut database.client(sql));
                client.exit_code();
                assert!(!client.stderr().contains("syntax"));
            }
            Step::ChangeOnline(alter) => {
                let mut tool = Command::new("pt-online-schema-change");
                tool.args([
                    "--execute",
                    "--no-version-check",
                    "--recursion-method=none",
                    "--alter",
                    alter,
                ]);
                output(tool.arg(format!(
                    "h=127.0.0.1,P={},u=root,D=shop,t=t",
                    database.port()
                )));
            }
            Step::Signal(part, signal @ ("STOP" | "CONT")) => self.running[part].signal(signal),
            Step::Signal(part, signal) => self.end(part, signal),
            Step::Resume => self.resume(),
            Step::RestartBroker => {
                // `run` takes a cluster that it has never reached for a wrong address.
                self.await_starts();
                self.stage.rig.broker.restart();
            }
            Step::RestartDatabase => database.crash(),
            Step::LoseLog => self.lose_log(),
            Step::Reset(part) => self.reset(part),
            Step::AddTable => {
                let table = format!("added{}", self.tables.len());
                database.create(&table);
                self.tables.push(table);
                self.edit(&PARTS[..1]);
            }
            Step::UseColumn => {
                self.uses_extra = true;
                self.edit(&PARTS[1..3]);
            }
            Step::DropUsedColumn => {
                database.sql("ALTER TABLE t DROP extra");
                self.running
                    .remove("direct.sql")
                    .unwrap()
                    .fails_with("edit the script so that it does not use it");
                self.uses_extra = false;
                self.edit(&PARTS[1..3]);
            }
            Step::Compact => self.compact(|value| value.is_some()),
            Step::ExpireTombstones => {
                let alter = format!("topic alter {}.t --set delete.retention.ms=", self.prefix);
                rig.broker.admin(&format!("{alter}1"));
                self.compact(|_| true);
                self.stage.rig.broker.admin(&format!("{alter}86400000"));
                self.running.values().for_each(|it| it.signal("CONT"));
            }
            Step::AddPartition => drop(rig.broker.admin(&format!(
                "topic add-partitions {}.t --by 1 --yes",
                self.prefix
            ))),
            Step::Compare => self.compare(),
        }
    }

    fn end(&mut self, part: &str, signal: &str) {
        if let Some(mut process) = self.running.remove(part) {
            assert!(process.is_running(), "{part} has stopped");
            process.signal(signal);
            assert!(matches!(process.exit_code(), None | Some(0)));
        }
    }

    fn resume(&mut self) {
        for part in PARTS {
            self.running
                .entry(part)
                .or_insert_with(|| spawn(&self.stage.rig, part, ""));
        }
    }

    fn await_starts(&mut self) {
        for process in self.running.values_mut() {
            logs(process, "-changelog");
        }
    }

    fn edit(&mut self, parts: &[&'static str]) {
        parts.iter().for_each(|part| self.end(part, "TERM"));
        // A process that is starting must not find its file half written.
        self.await_starts();
        self.write_files();
        self.resume();
    }

    fn reset(&mut self, part: &'static str) {
        self.end(part, "TERM");
        self.stage.database.sql("DELETE FROM t WHERE id % 6 = 1");
        let sign = if part == "source" {
            "connector: connected"
        } else {
            "resumes from"
        };
        let mut process = spawn(&self.stage.rig, part, "--reset");
        logs(&mut process, sign);
        self.running.insert(part, process);
    }

    fn lose_log(&mut self) {
        PARTS[..2].iter().for_each(|part| self.end(part, "KILL"));
        let database = &self.stage.database;
        database.sql("DELETE FROM t WHERE id % 6 = 2");
        database.lose_log();
    }

    /// Makes the topic compacted, and waits until the cleaner has removed the records of a deleted
    /// row that the sinks had, if their values pass a test.
    fn compact(&mut self, must_go: fn(Option<&[u8]>) -> bool) {
        self.running
            .entry("source")
            .or_insert_with(|| self.stage.rig.spawn("source"));
        let Stage { rig, database, .. } = &self.stage;
        let (topic, key) = (
            format!("{}.t", self.prefix),
            format!(r#"{{"id":{}}}"#, self.mark),
        );
        rig.broker.admin(&format!("topic alter {topic} --set cleanup.policy=compact --set segment.ms=100 --set min.cleanable.dirty.ratio=0"));
        database.sql(&format!("DELETE FROM t WHERE id = {}", self.mark));
        wait_until("the topic is compacted", || {
            assert!(self.running.values_mut().all(Process::is_running));
            // Only further records close the active segments.
            database.sql(&String::from_iter((90..96).map(|id| insert(id, 0))));
            std::thread::sleep(Duration::from_millis(200));
            !rig.broker
                .read(&topic, |it| text(it.key) == key && must_go(it.value))
                .contains(&true)
        });
    }

    fn compare(&mut self) {
        self.resume();
        self.mark += 1;
        let Stage { rig, database, .. } = &self.stage;
        database.sql(&insert(self.mark, 0));
        let mut agree = |sink: &str, query: &str, read: &dyn Fn() -> String| {
            let lines = |text: String| sorted(text.lines().map(str::to_owned));
            let (expected, mut seen) = (lines(database.sql(query)), BTreeSet::new());
            wait_until(&format!("{sink} equals the source"), || {
                assert!(self.running.values_mut().all(Process::is_running));
                let rows = lines(read());
                if rows != expected && seen.insert(rows.clone()) {
                    let [has, lacks] = [(&rows, &expected), (&expected, &rows)]
                        .map(|(a, b)| Vec::from_iter(a.iter().filter(|it| !b.contains(it))));
                    self.log.note(format!(
                        "  {sink}: {} rows, with {has:?} and without {lacks:?}",
                        rows.len()
                    ));
                }
                rows == expected
            });
        };

        let extra = if self.uses_extra {
            ", COALESCE(extra, -1)"
        } else {
            ""
        };
        // One query reads all tables of a kind, because starting its program costs the most.
        let rows =
            |name: &str, table: &str| format!("SELECT '{name}', {COLUMNS}{extra} FROM {table}");
        let copies = ["t", "direct_rows", "topic_rows"];
        let query = copies.map(|it| rows(it, it)).join(" UNION ALL ");
        let expected = copies.map(|it| rows(it, "t")).join(" UNION ALL ");
        agree("each copy", &expected, &|| self.copies.sql(&query));

        let query = JOBS
            .map(|it| format!("SELECT '{it}', * FROM {it}_sums"))
            .join(" UNION ALL ");
        let sums =
            JOBS.map(|it| format!("SELECT '{it}', customer, SUM(amount) FROM t GROUP BY customer"));
        agree("each sum", &sums.join(" UNION ALL "), &|| {
            self.copies.sql(&query)
        });

        let lakes = ["direct", "topic", "lake"];
        let query =
            lakes.map(|it| format!("SELECT CAST('{it}' AS STRING), {COLUMNS} FROM lake.db.{it}"));
        rig.workspace.write(
            "read.sql",
            format!("{CATALOG} {}", query.join(" UNION ALL ")),
        );
        let expected = lakes.map(|it| format!("SELECT '{it}', {COLUMNS} FROM t"));
        agree("each Iceberg table", &expected.join(" UNION ALL "), &|| {
            // The query fails until the tables are created.
            let mut query = rig.spawn("read.sql");
            query.exit_code();
            query
                .stdout()
                .replace("+I[", "")
                .replace(']', "")
                .replace(", ", "|")
        });
        for table in &self.tables[1..] {
            let topic = format!("{}.{table}", self.prefix);
            wait_until("the topic exists", || {
                rig.broker.admin("topic list").contains(&topic)
            });
            agree(&topic, &format!("SELECT COUNT(*) FROM {table}"), &|| {
                rig.broker.values(&topic).len().to_string()
            });
        }
    }
}

/// Starts one of [`PARTS`]. A job without topics keeps its state only if the command names a cluster.
fn spawn(rig: &Rig, part: &str, flags: &str) -> Process {
    let extension = if part.ends_with(".sql") { "" } else { ".yaml" };
    rig.flow(&format!(
        "-b {} run {part}{extension} {flags}",
        rig.broker.address
    ))
}
