//! A database of MySQL or MariaDB as the source of a history.

use super::super::mysql::MySql;
use super::super::rig::output;
use super::generate::{History, TABLES};
use super::replay::{Comparison, Origin};
use crate::harness::Process;

pub(super) struct MySqlOrigin<'a> {
    pub(super) server: &'a MySql,
    /// Of the database and of the connector's user.
    pub(super) name: String,
    pub(super) overlap: Option<Process>,
}

impl MySqlOrigin<'_> {
    fn spawn(&self, sql: &str) -> Process {
        Process::spawn(&mut self.server.client(&self.name, sql))
    }

    fn lines(&self, sql: &str) -> Vec<String> {
        let text = output(&mut self.server.client(&self.name, sql));
        text.lines().map(str::to_owned).collect()
    }
}

/// Expressions that give the same text for a column in MySQL and in PostgreSQL.
fn texts(column: &str) -> [String; 2] {
    let [own, copy] = match column {
        "big" => ["char_length(big), left(big, 9)"; 2],
        "flag" => ["flag + 0", "flag::int"],
        "data" => ["lower(hex(data))", "encode(data, 'hex')"],
        other => [other; 2],
    };
    [
        format!("convert(concat_ws('=', '{column}', {own}) USING utf8mb4)"),
        format!("concat_ws('=', '{column}', {copy})"),
    ]
}

impl Origin for MySqlOrigin<'_> {
    fn prepare(&self, history: &History) -> [String; 2] {
        let name = &self.name;
        self.server.sql(&format!(
            "CREATE DATABASE {name}; CREATE USER {name}; GRANT ALL ON *.* TO {name}"
        ));
        self.lines(&history.source_schema);

        let (port, tables) = (self.server.0.port, TABLES.join(", "));
        let settings = format!(
            "url: 'mysql://{name}@127.0.0.1:{port}/{name}', tables: [marks, {tables}], chunk-size: 4"
        );
        ["mysql".to_owned(), settings]
    }

    fn attempt(&self, sql: &str) {
        let begin = if sql.starts_with("SET") { "" } else { "BEGIN;" };
        let mut client = self.spawn(&format!("{begin} {}; COMMIT", sql.trim_end_matches(';')));
        client.exit_code();
        assert!(
            !client.stderr().contains("ERROR 1064"),
            "a syntax error in {sql}"
        );
    }

    fn start_overlap(&mut self, sql: &str) {
        self.overlap = Some(self.spawn(&format!("BEGIN; {sql} DO SLEEP(0.3); COMMIT")));
    }

    fn finish_overlap(&mut self) {
        if let Some(mut overlap) = self.overlap.take() {
            overlap.exit_code();
        }
    }

    fn disconnect(&self) {
        let query = "SELECT max(id) FROM information_schema.processlist WHERE user = database()";
        self.attempt(&format!("KILL {}", self.lines(query)[0]));
    }

    fn comparisons(&self) -> Vec<Comparison> {
        let tables = "SELECT table_name, group_concat(column_name) FROM information_schema.columns
            WHERE table_schema = database() AND table_name <> 'series' GROUP BY table_name";
        let compare = |line: &String| {
            let (table, columns) = line.split_once('\t').unwrap();
            let [own, copy] = [0, 1].map(|side| {
                let texts: Vec<_> = columns
                    .split(',')
                    .map(|it| texts(it)[side].clone())
                    .collect();
                format!("SELECT concat_ws(' ', {}) FROM", texts.join(", "))
            });
            Comparison {
                query: format!("{copy} ONLY {table} ORDER BY id"),
                expected: self.lines(&format!("{own} {table} ORDER BY id")),
            }
        };
        self.lines(tables).iter().map(compare).collect()
    }

    fn clean_up(&self) {
        self.lines(&format!("DROP DATABASE {}", self.name));
    }
}
