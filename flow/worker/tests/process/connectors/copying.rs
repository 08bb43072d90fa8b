//! A PostgreSQL with a second database, and the connectors that copy the first to it.

use super::postgres::Postgres;
use super::rig::{Rig, output};
use crate::harness::Process;

pub(super) struct Copying {
    pub(super) rig: Rig,
    pub(super) server: Postgres,
}

impl Copying {
    /// Runs `schema` in both databases. `settings` are the source's.
    pub(super) fn new(schema: &str, settings: &str) -> Self {
        let (rig, server) = (Rig::new(), Postgres::start(schema));
        server.sql("CREATE DATABASE copy");
        let sink = format!("sql: {{url: '{}'}}", server.url("copy"));
        rig.file("sink", ["sql-sink", "changes"], "", &sink);

        let copying = Self { rig, server };
        copying.in_copy(schema);
        copying.configure("", settings);
        copying
    }

    /// Writes the source's file. `meta` has further keys, each after a comma.
    pub(super) fn configure(&self, meta: &str, settings: &str) {
        let url = self.server.url("postgres");
        let source = format!("postgres: {{url: '{url}', {settings}}}");
        self.rig
            .file("source", ["postgres-source", "changes"], meta, &source);
    }

    /// Starts the source and the sink.
    pub(super) fn run(&self) -> [Process; 2] {
        ["source", "sink"].map(|name| self.rig.run(name))
    }

    #[track_caller]
    pub(super) fn in_copy(&self, sql: &str) -> String {
        output(&mut self.server.psql("copy", sql))
    }

    /// Waits until a query gives the same in both databases.
    #[track_caller]
    pub(super) fn agree_on(&self, query: &str) {
        let expected = self.server.sql(query);
        self.server.connect("copy").shows(query, &expected);
    }

    /// A table of SQL jobs on the topic of changes.
    pub(super) fn changes_table(&self, columns: &str, options: &str) -> String {
        let table = self.rig.broker.table("changes", columns, options);
        table.replace("'json'", "'debezium-json'")
    }
}
