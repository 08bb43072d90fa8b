//! A database, a broker and a worker, of which the last two have a clock that a test can move.

use std::process::Command;

use super::super::Database;
use crate::broker::{Broker, binary, text};
use crate::connectors::rig::{PASSWORD, output};
use crate::harness::{Process, Workspace, wait_until};
use crate::serving::{psql, url};

const CLOCK: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../broker/tests/process/moving_clock.c"
);
/// These settings change only how soon the broker acts.
const INTERVALS: &str = "log.retention.check.interval.ms=200\nlog.cleaner.backoff.ms=200";

pub(super) struct Site {
    worker: Option<Process>,
    pub(super) broker: Broker,
    pub(super) database: Database,
    pub(super) workspace: Workspace,
}

impl Site {
    pub(super) fn start(database: Database) -> Self {
        let (mut broker, workspace) = (crate::registry::start(INTERVALS).0, Workspace::new(""));
        let [library, file, program] = [
            workspace.path("clock.so"),
            workspace.path("moved"),
            binary(),
        ]
        .map(|it| it.display().to_string());
        workspace.write("broker.sh", format!("#!/bin/sh\nexport LD_PRELOAD='{library}' MOVED_SECONDS_FILE='{file}'\nexec '{program}' \"$@\""));
        let build =
            format!("cc -shared -fPIC -o clock.so '{CLOCK}' -ldl && install broker.sh broker");
        output(
            Command::new("sh")
                .args(["-c", &build])
                .current_dir(workspace.path("")),
        );
        broker.set_program(workspace.path("broker"));
        let mut site = Self {
            worker: None,
            broker,
            database,
            workspace,
        };
        site.start_worker();
        site
    }

    fn start_worker(&mut self) {
        let mut worker = self.flow("worker --postgres-writes on");
        wait_until("the worker is ready", || {
            assert!(worker.is_running());
            worker.stderr().contains("is ready")
        });
        self.worker = Some(worker);
    }

    pub(super) fn flow(&self, arguments: &str) -> Process {
        let mut command = self.workspace.command(arguments);
        command
            .env("THALWEG_BOOTSTRAP", &self.broker.address)
            .env("THALWEG_SECRET_PASSWORD", PASSWORD)
            .env("LD_PRELOAD", self.workspace.path("clock.so"))
            .env("MOVED_SECONDS_FILE", self.workspace.path("moved"));
        Process::spawn(&mut command)
    }

    /// Restarts the broker and the worker on this day, and waits until the default retention has acted.
    pub(super) fn move_to(&mut self, day: u64) {
        self.broker.admin(&format!("topic create day{day}"));
        self.broker.admin(&format!("produce day{day} -v event"));
        self.worker.take().unwrap().stops();
        self.broker.stop();
        self.workspace.write("moved", (day * 86_400).to_string());
        self.broker.restart();
        wait_until("the event has expired", || {
            let topic = format!("day{day}");
            let bounds = self
                .broker
                .runtime
                .block_on(self.broker.client.bounds(&topic, &[0]));
            bounds.is_ok_and(|it| it[&0].start > 0)
        });
        self.start_worker();
    }

    /// Deploys a connector file.
    pub(super) fn deploy(&self, name: &str, [kind, topic]: [&str; 2], section: &str) {
        let meta = format!(
            "name: {name}, type: {kind}, topic: {topic}, secrets: [{{name: PASSWORD}}], consumer: {{offset: {{start: beginning}}}}"
        );
        self.workspace.write(
            &format!("{name}.yaml"),
            format!("meta: {{{meta}}}\n{section}"),
        );
        self.flow(&format!("deploy {name}.yaml")).succeeds();
    }

    /// Deploys a source for the database.
    pub(super) fn capture(&self, name: &str, topic: &str, settings: &str) {
        let (kind, url) = match &self.database {
            Database::MySql(server) => ("mysql", server.url()),
            Database::Postgres(server) => ("postgres", server.url("postgres")),
        };
        self.deploy(
            name,
            [&format!("{kind}-source"), topic],
            &format!("{kind}: {{url: '{url}', {settings}}}"),
        );
    }

    /// Returns the topic of a table under the prefix `shop`.
    pub(super) fn topic(&self, table: &str) -> String {
        match self.database {
            Database::MySql(_) => format!("shop.shop.{table}"),
            Database::Postgres(_) => format!("shop.public.{table}"),
        }
    }

    pub(super) fn psql(&self, sql: &str) -> Process {
        psql(&url(self.worker.as_ref().unwrap(), "postgresql"), sql)
    }

    /// Runs statements, and returns their notices.
    #[track_caller]
    pub(super) fn sql(&self, sql: &str) -> String {
        let mut client = self.psql(sql);
        assert_eq!(client.exit_code(), Some(0));
        client.stderr()
    }

    /// Waits until a query has these rows, and no notice.
    #[track_caller]
    pub(super) fn gives(&self, sql: &str, expected: &str) {
        becomes(sql, expected, || {
            let mut query = self.psql(sql);
            query.exit_code();
            query.stdout() + &query.stderr()
        });
    }

    /// Waits until a topic has this policy, retention and compaction lag.
    #[track_caller]
    pub(super) fn has_settings(&self, topic: &str, expected: &str) {
        becomes(topic, expected, || {
            let configs = self
                .broker
                .runtime
                .block_on(self.broker.client.topic_configs(topic));
            let keys = ["cleanup.policy", "retention.ms", "min.compaction.lag.ms"];
            configs
                .map(|it| keys.map(|key| &*it[key]).join(" "))
                .unwrap_or_default()
        });
    }

    /// Waits until a table's topic has no deletion left but its tombstone.
    #[track_caller]
    pub(super) fn await_compaction(&self, table: &str) {
        wait_until("the topic is compacted", || {
            let is_left = self.broker.read(&self.topic(table), |it| {
                text(it.key) == r#"{"id":2}"# && it.value.is_some()
            });
            !is_left.contains(&true)
        });
    }

    /// Waits until a job's status has a command for a topic, and runs that.
    #[track_caller]
    pub(super) fn follow_advice(&self, job: &str, topic: &str) {
        let (start, mut command) = (format!("thalweg topic alter {topic} "), None);
        wait_until("the status has a command", || {
            let status = self.flow(&format!("describe {job}")).succeeds();
            command = status
                .split('`')
                .find(|it| it.starts_with(&start))
                .map(str::to_owned);
            command.is_some()
        });
        self.broker
            .admin(command.unwrap().trim_start_matches("thalweg "));
    }
}

#[track_caller]
pub(super) fn becomes(what: &str, expected: &str, read: impl Fn() -> String) {
    let mut last = String::new();
    wait_until(&format!("{what} gives {expected:?}"), || {
        if std::mem::replace(&mut last, read()) != last {
            eprintln!("{what}: {last}");
        }
        last.trim_end() == expected
    });
}
