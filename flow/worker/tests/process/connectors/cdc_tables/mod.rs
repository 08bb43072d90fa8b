//! The SQL tables `mysql-cdc` and `postgres-cdc`, against MySQL, MariaDB and PostgreSQL.

mod charsets;
mod copies;
mod exclusions;
mod failover;
mod hidden_writes;
mod mysql;
mod options;
mod pipelines;
mod postgres;
mod rereads;
#[cfg(all(feature = "query", feature = "iceberg"))]
mod retention;
mod shards;
mod snapshots;
mod values;

use std::cell::Cell;
use std::process::Command;

use super::mysql::{Flavor, MySql};
use super::postgres::Postgres;
use super::rig::{PASSWORD, Rig, output};
use crate::harness::{Process, wait_until};

const APPEND_ONLY: &str = ", 'scan.read-changelog-as-append-only.enabled' = 'true'";
const STOP: &str = ", 'on-unsent-change' = 'stop'";
/// What a reader logs at the end of a table's snapshot.
const HAS_READ: &str = "has read the rows";

enum Database {
    MySql(MySql),
    Postgres(Postgres),
}

impl Database {
    /// Its user has no more rights than Flink needs.
    fn mysql(flavor: Flavor, options: &str) -> Self {
        Self::mysql_in("", flavor, options)
    }

    fn mysql_in(variables: &str, flavor: Flavor, options: &str) -> Self {
        let user = format!(
            "CREATE USER app IDENTIFIED BY '{PASSWORD}';
            GRANT SELECT, SHOW DATABASES, REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO app"
        );
        Self::MySql(MySql::start_in(variables, flavor, options, &user))
    }

    fn postgres(options: &str) -> Self {
        let options = format!("-c wal_writer_delay=5ms {options}");
        Self::Postgres(Postgres::start_with(&options, "CREATE USER app SUPERUSER"))
    }

    fn client(&self, sql: &str) -> Command {
        match self {
            Self::MySql(server) => server.client("shop", sql),
            Self::Postgres(server) => server.psql("postgres", sql),
        }
    }

    #[track_caller]
    fn sql(&self, sql: &str) -> String {
        output(&mut self.client(sql)).replace('\t', "|")
    }

    fn port(&self) -> u16 {
        let (Self::MySql(MySql(server)) | Self::Postgres(Postgres(server))) = self;
        server.port
    }

    fn crash(&mut self) {
        match self {
            Self::MySql(server) => server.restart(),
            Self::Postgres(server) => server.restart(),
        }
    }

    /// Purges the binlog or drops the slots, once their readers have ended.
    fn lose_log(&self) {
        wait_until("the log is lost", || match self {
            Self::MySql(_) => {
                let purge =
                    "FLUSH LOGS; PURGE BINARY LOGS BEFORE NOW() + INTERVAL 1 DAY; SHOW BINARY LOGS";
                self.sql(purge).lines().count() == 1
            }
            Self::Postgres(_) => {
                self.sql("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE NOT active");
                self.sql("TABLE pg_replication_slots").is_empty()
            }
        });
    }

    /// A table of the columns `id` and `v`, with two rows.
    fn create(&self, name: &str) {
        self.sql(&format!("CREATE TABLE {name} (id int PRIMARY KEY, v int); INSERT INTO {name} VALUES (1, 10), (2, 20)"));
        self.log_old_rows(name);
    }

    fn log_old_rows(&self, table: &str) {
        if let Self::Postgres(server) = self {
            server.sql(&format!("ALTER TABLE {table} REPLICA IDENTITY FULL"));
        }
    }

    /// Declares the tables whose names are `name` and any digits. Each option starts with a comma.
    fn table(&self, name: &str, columns: &str, options: &str) -> String {
        let connector = match self {
            Self::MySql(_) => "'mysql-cdc', 'database-name' = 'shop'",
            Self::Postgres(_) => {
                "'postgres-cdc', 'database-name' = 'postgres', 'schema-name' = 'public'"
            }
        };
        format!(
            "CREATE TABLE `{name}` ({columns}) WITH ('connector' = {connector}, 'hostname' = '127.0.0.1', 'port' = '{}',
            'username' = 'app', 'password' = '{PASSWORD}', 'table-name' = '{name}[0-9]*'{options});\n",
            self.port()
        )
    }
}

struct Stage {
    rig: Rig,
    database: Database,
    jobs: Cell<usize>,
}

/// A job that counts rows and adds up their `v`.
struct Total {
    /// Also that of its topic.
    name: String,
    process: Process,
}

impl Stage {
    fn new(database: Database) -> Self {
        Self {
            rig: Rig::new(),
            database,
            jobs: Cell::new(0),
        }
    }

    /// Writes `source.yaml`, a connector from the database to the topic `changes`.
    fn write_source(&self, settings: &str) {
        let (kind, url) = match &self.database {
            Database::MySql(server) => ("mysql", server.url()),
            Database::Postgres(server) => ("postgres", server.url("postgres")),
        };
        let section = format!("{kind}: {{url: '{url}', {settings}}}");
        self.rig.file(
            "source",
            [&format!("{kind}-source"), "changes"],
            "",
            &section,
        );
    }

    /// Starts a job over `rows`, which may use the declared `tables`.
    fn total_of(&self, tables: &str, rows: &str) -> Total {
        let name = format!("total{}", self.jobs.replace(self.jobs.get() + 1));
        self.rig.broker.create(&name, 1);
        let sink = self
            .rig
            .broker
            .upsert_table(&name, "k INT, n BIGINT, v BIGINT", "");
        let script =
            format!("{tables}{sink}INSERT INTO {name} SELECT 0, COUNT(*), SUM(v) FROM {rows};");
        self.rig.workspace.write(&format!("{name}.sql"), script);
        self.resume(name)
    }

    /// The table declares no key, so that the job would count a repeated row twice.
    fn total(&self, table: &str, options: &str) -> Total {
        self.total_of(
            &self.database.table(table, "v BIGINT", options),
            &format!("`{table}`"),
        )
    }

    /// Creates a table and starts a job that has read it.
    fn follow(&self, table: &str, options: &str) -> Total {
        self.database.create(table);
        let mut total = self.total(table, options);
        self.reaches(&mut total, "2|30");
        total
    }

    fn resume(&self, name: String) -> Total {
        let process = self.rig.spawn(&format!("{name}.sql"));
        Total { name, process }
    }

    fn edit(&self, job: &str, from: &str, to: &str) {
        let file = format!("{job}.sql");
        let script = std::fs::read_to_string(self.rig.workspace.path(&file)).unwrap();
        self.rig.workspace.write(&file, script.replace(from, to));
    }

    #[track_caller]
    fn reaches(&self, total: &mut Total, expected: &str) {
        let json = format!(r#"{{"k":0,"n":{}}}"#, expected.replace('|', r#","v":"#));
        wait_until(&format!("the count and the sum are {expected}"), || {
            let is_running = total.process.is_running();
            let last = self.rig.broker.values(&total.name).pop();
            let is_reached = last.as_ref() == Some(&json);
            assert!(is_reached || is_running, "{last:?}");
            is_reached
        });
        assert!(!total.process.stderr().contains(PASSWORD));
    }

    /// Waits until the job has the database's own result.
    #[track_caller]
    fn agrees(&self, total: &mut Total, rows: &str) {
        self.reaches(
            total,
            &self
                .database
                .sql(&format!("SELECT COUNT(*), SUM(v) FROM {rows}")),
        );
    }

    /// Checks that each case of [`Self::stops_at`] stops only a job that asks for it, and that another
    /// gets the table's result.
    fn repairs(&self, cases: &[[&str; 2]]) {
        for [sql, error] in cases {
            let table = format!("case{}x", self.jobs.get());
            self.database.create(&table);
            let mut totals = ["", STOP].map(|options| self.total(&table, options));
            totals.iter_mut().for_each(|it| self.reaches(it, "2|30"));
            let [mut repaired, stopped] = totals;
            self.database.sql(&sql.replace("$t", &table));
            stopped.process.fails_with(&error.replace("$t", &table));
            self.database
                .sql(&format!("INSERT INTO {table} (id, v) VALUES (77, 7)"));
            self.agrees(&mut repaired, &table);
        }
    }

    /// Each case is statements about the table `$t`, and a part of the error that they lead to.
    fn stops_at(&self, options: &str, cases: &[[&str; 2]]) {
        for [sql, error] in cases {
            let table = format!("case{}x", self.jobs.get());
            let total = self.follow(&table, options);
            self.database.sql(&sql.replace("$t", &table));
            total.process.fails_with(&error.replace("$t", &table));
        }
    }
}

impl Total {
    fn kill(self) -> String {
        self.name
    }
}
