//! A PostgreSQL server. The user `app` has a password and must use TLS.

use std::process::Command;

use tokio::runtime::{Builder, Runtime};
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

use super::rig::{PASSWORD, Server, installed, output};
use crate::harness::{Process, TIME_LIMIT, Workspace, wait_until};
use crate::tools;

pub(crate) struct Postgres(pub(crate) Server);

impl Postgres {
    pub(crate) fn start(schema: &str) -> Self {
        Self::start_with("", schema)
    }

    /// With further options of the server.
    pub(crate) fn start_with(options: &str, schema: &str) -> Self {
        Self::start_by("exec", options, schema)
    }

    /// Starts the version from `scripts/setup.sh failover`, after some commands of the shell.
    pub(crate) fn start_newest(commands: &str, schema: &str) -> Self {
        let programs = installed("postgres/bin").canonicalize().unwrap();
        let prefix = format!(
            "export POSTGRES_BIN='{}'; {commands} exec",
            programs.display()
        );
        let options = "-c wal_writer_delay=5ms -c hot_standby_feedback=on";
        Self::start_by(&prefix, options, schema)
    }

    fn start_by(prefix: &str, options: &str, schema: &str) -> Self {
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../scripts/postgres.sh");
        // SIGQUIT ends all its processes without a checkpoint.
        let server = Self(Server::start(
            &format!("{prefix} {script} pg $PORT {options}"),
            "QUIT",
        ));
        server.wait();
        server.sql(schema);
        server
    }

    /// Starts a standby of a server from [`Self::start_newest`]. It streams through the slot `standby`.
    pub(crate) fn start_standby(&self) -> Self {
        let backup = format!(
            r#""$POSTGRES_BIN/pg_basebackup" -d {} -D pg/data -c fast --no-sync -R -C -S standby &&"#,
            self.url("postgres")
        );
        Self::start_newest(&backup, "SELECT")
    }

    /// Gives this server's address to a promoted standby.
    pub(crate) fn replace_by(&mut self, mut promoted: Self) {
        promoted.0.kill();
        let data = self.0.directory.path("pg/data");
        std::fs::remove_dir_all(&data).unwrap();
        std::fs::rename(promoted.0.directory.path("pg/data"), data).unwrap();
        self.restart();
    }

    /// Returns the path of its certificate.
    pub(crate) fn secure(&mut self) -> String {
        let directory: &Workspace = &self.0.directory;
        let certificate = directory.certificate();
        for (from, to) in [("cert.pem", "server.crt"), ("key.pem", "server.key")] {
            std::fs::copy(
                directory.path(from),
                directory.path(&format!("pg/data/{to}")),
            )
            .unwrap();
        }
        let rules = "hostssl all app all scram-sha-256\nhost all postgres all trust\n";
        directory.write("pg/data/pg_hba.conf", rules);
        self.sql(&format!("CREATE USER app SUPERUSER PASSWORD '{PASSWORD}'"));
        self.sql("ALTER SYSTEM SET ssl = on");
        self.restart();
        certificate
    }

    fn wait(&self) {
        let is_ready =
            || Process::spawn(&mut self.psql("postgres", "SELECT")).exit_code() == Some(0);
        wait_until("PostgreSQL is ready", is_ready);
    }

    pub(crate) fn restart(&mut self) {
        self.0.restart();
        self.wait();
    }

    pub(crate) fn url(&self, database: &str) -> String {
        format!("postgresql://postgres@127.0.0.1:{}/{database}", self.0.port)
    }

    pub(crate) fn psql(&self, database: &str, sql: &str) -> Command {
        let mut command = tools::psql();
        command.args(["-XqAt", "-d", &self.url(database), "-c", sql]);
        command.env("PGCLIENTENCODING", "UTF8").env("PGTZ", "UTC");
        command
    }

    #[track_caller]
    pub(crate) fn sql(&self, sql: &str) -> String {
        output(&mut self.psql("postgres", sql))
    }

    pub(crate) fn connect(&self, database: &str) -> Connection {
        Connection::open(&format!("{}?options=-cTimeZone%3DUTC", self.url(database)))
    }

    #[track_caller]
    pub(crate) fn shows(&self, sql: &str, expected: &str) {
        self.connect("postgres").shows(sql, expected);
    }
}

/// A connection for polling, which saves two processes for each query.
pub(crate) struct Connection {
    client: Client,
    runtime: Runtime,
}

impl Connection {
    pub(crate) fn open(url: &str) -> Self {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let (client, socket) = runtime
            .block_on(tokio_postgres::connect(url, NoTls))
            .unwrap();
        runtime.spawn(socket);
        Self { client, runtime }
    }

    /// Returns the same text as [`Postgres::sql`].
    #[track_caller]
    pub(crate) fn sql(&self, sql: &str) -> String {
        let query = async { tokio::time::timeout(TIME_LIMIT, self.client.simple_query(sql)).await };
        let mut lines = Vec::new();
        for message in self.runtime.block_on(query).expect(sql).expect(sql) {
            if let SimpleQueryMessage::Row(row) = message {
                let values = (0..row.len()).map(|index| row.get(index).unwrap_or_default());
                lines.push(Vec::from_iter(values).join("|"));
            }
        }
        lines.join("\n").trim_end().to_owned()
    }

    #[track_caller]
    pub(crate) fn shows(&self, sql: &str, expected: &str) {
        wait_until(&format!("`{sql}` gives {expected}"), || {
            self.sql(sql) == expected
        });
    }
}
