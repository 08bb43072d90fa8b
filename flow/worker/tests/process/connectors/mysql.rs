//! A MySQL or MariaDB server with the database `shop`. The user `root` has no password.

use std::process::Command;

use super::rig::{Server, output};
use crate::harness::{Process, wait_until};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../scripts/mysql.sh");

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Flavor {
    MySql,
    MariaDb,
}

pub(crate) struct MySql(pub(crate) Server);

impl MySql {
    pub(crate) fn start(flavor: Flavor, schema: &str) -> Self {
        Self::start_with(flavor, "", schema)
    }

    /// With further options of the server.
    pub(crate) fn start_with(flavor: Flavor, options: &str, schema: &str) -> Self {
        Self::start_in("", flavor, options, schema)
    }

    /// With assignments of the shell, such as that of `MYSQL_BIN`.
    pub(crate) fn start_in(variables: &str, flavor: Flavor, options: &str, schema: &str) -> Self {
        let flavor = format!("{flavor:?}").to_lowercase();
        let script = format!("exec env {variables} {SCRIPT} {flavor} my $PORT {options}");
        let server = Self(Server::start(&script, "KILL"));
        server.wait();

        let schema = format!("CREATE DATABASE shop; USE shop; {schema}");
        output(&mut server.client("mysql", &schema));
        server
    }

    fn wait(&self) {
        let is_ready = || Process::spawn(&mut self.client("mysql", "DO 1")).exit_code() == Some(0);
        wait_until("MySQL is ready", is_ready);
    }

    pub(crate) fn restart(&mut self) {
        self.0.restart();
        self.wait();
    }

    pub(crate) fn url(&self) -> String {
        format!("mysql://root@127.0.0.1:{}/shop", self.0.port)
    }

    pub(crate) fn client(&self, database: &str, sql: &str) -> Command {
        let mut command = Command::new(SCRIPT);
        command.args(["client", &self.0.port.to_string(), database, "-e", sql]);
        command.arg("--init-command=SET time_zone = '+00:00'");
        command
    }

    /// The rows of the result, with `|` between their values.
    #[track_caller]
    pub(crate) fn sql(&self, sql: &str) -> String {
        output(&mut self.client("shop", sql)).replace('\t', "|")
    }

    #[track_caller]
    pub(crate) fn shows(&self, sql: &str, expected: &str) {
        wait_until(&format!("`{sql}` gives {expected}"), || {
            self.sql(sql) == expected
        });
    }
}
