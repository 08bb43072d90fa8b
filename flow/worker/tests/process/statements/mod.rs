//! The statements that create, fill, replace and drop tables, in the shell, in `psql` and through
//! the console's route.

mod attempts;
mod committed;
mod console;
mod documents;
mod entrances;
mod failures;
mod foreign_events;
mod keys;
mod listener;
mod managing;
mod names;
mod notices;
mod races;
mod replacements;
mod tables;
mod topics;
mod unsure_rows;
mod values;
mod views;
mod windows;

use serde_json::{Value, json};

use crate::broker::Broker;
use crate::harness::{Process, Workspace, wait_until};
use crate::serving::{psql, url};

const PAYMENTS: &str = "CREATE TABLE payments (shop TEXT, cents INT);
    INSERT INTO payments VALUES ('north', 450), ('south', 300), ('north', 250)";
const REVENUE: &str = "revenue AS SELECT shop, sum(cents) AS cents FROM payments GROUP BY shop";

/// A broker, and a worker that allows writes.
struct Cluster {
    worker: Process,
    broker: Broker,
    workspace: Workspace,
    http: String,
    postgres: String,
}

impl Cluster {
    fn start(settings: &str) -> Self {
        let ((broker, http), workspace) = (crate::registry::start(settings), Workspace::new(""));
        Self::with_worker(broker, workspace, http)
    }

    /// Stops its worker, and starts another.
    fn restarted(self) -> Self {
        self.worker.stops();
        Self::with_worker(self.broker, self.workspace, self.http)
    }

    fn with_worker(broker: Broker, workspace: Workspace, http: String) -> Self {
        let worker = workspace.flow(&format!(
            "worker --postgres-writes on --console on -b {}",
            broker.address
        ));
        wait_until("the worker is ready", || {
            worker.stderr().contains("is ready")
        });
        Self {
            postgres: url(&worker, "postgresql"),
            worker,
            broker,
            workspace,
            http,
        }
    }

    fn flow(&self, arguments: &str) -> Process {
        self.workspace
            .flow(&format!("{arguments} -b {}", self.broker.address))
    }

    fn shell(&self, sql: &str) -> Process {
        let arguments = format!("sql -b {} -o csv -e", self.broker.address);
        Process::spawn(self.workspace.command(&arguments).arg(sql))
    }

    fn psql(&self, sql: &str) -> Process {
        psql(&self.postgres, sql)
    }

    /// Returns the body of the response to a request of the user `alice`, or of an anonymous one.
    fn request(&self, is_alice: bool, method: &str, route: &str, body: &Value) -> String {
        let (url, mut text) = (
            format!("http://{}/api/v1/{route}", self.http),
            String::new(),
        );
        let mut headers = vec![crate::http::JSON];
        headers.extend(is_alice.then_some(("authorization", "Basic YWxpY2U6c2VjcmV0")));
        wait_until("a worker responds", || {
            let status;
            (status, text) =
                crate::http::request(method, &url, &headers, &body.to_string()).unwrap();
            status != 503
        });
        text
    }

    fn console(&self, sql: &str) -> String {
        self.request(false, "POST", "sql", &json!({"sql": sql}))
    }

    #[track_caller]
    fn becomes(&self, sql: &str, expected: &str) {
        let mut last = String::new();
        wait_until(&format!("{sql} gives {expected:?}"), || {
            let mut query = self.psql(sql);
            query.exit_code();
            if std::mem::replace(&mut last, query.stdout() + &query.stderr()) != last {
                eprintln!("{last}");
            }
            last == expected
        });
    }

    /// Waits until a query has these rows, and a notice with this text.
    #[track_caller]
    fn becomes_with_notice(&self, sql: &str, rows: &str, notice: &str) {
        wait_until(&format!("{sql} gives {rows:?} with {notice:?}"), || {
            let mut query = self.psql(sql);
            query.exit_code();
            query.stdout() == rows && query.stderr().contains(notice)
        });
    }

    fn has_topic(&self, name: &str) -> bool {
        self.broker
            .runtime
            .block_on(self.broker.client.find_topic(name))
            .unwrap()
            .is_some()
    }

    fn subjects(&self) -> String {
        self.broker
            .admin(&format!("schema list --registry http://{}", self.http))
    }
}
