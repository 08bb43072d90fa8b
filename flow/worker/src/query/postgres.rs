//! The entrance of PostgreSQL clients.

use std::sync::Arc;

use async_trait::async_trait;
use flow_plan::Position;
use flow_query::{Call, Engine, Error, Load, RecordBatch, Result};
use flow_runtime::catalog::LiveCatalog;
use flow_runtime::job::Environment;
use flow_sql::Outcome;
use tokio::sync::Mutex;

use super::catalog::ClusterCatalog;
use super::changes::{Changes, Failure, Origin};
use super::interpreter::{Entrance, Interpreter, Reply};
use super::streaming;

const UTC: &str = "UTC";

/// The session of one connection.
pub(super) struct Connection {
    interpreter: Interpreter,
    allows_writes: bool,
    /// The time zone that the session has been told.
    zone: Mutex<&'static str>,
}

impl Entrance for Call {
    async fn notice(&mut self, text: String) {
        let _ = self.notices.unbounded_send(text);
    }

    fn begin_change(&mut self) -> Result<()> {
        self.may_write.clone()
    }
}

fn error_of(sql: &str, failure: Failure) -> Error {
    match failure {
        Failure::Planning(error) if flow_sql::check_supported(sql).is_err() => {
            Error::unsupported(error.message)
        }
        Failure::Planning(error) => Error::invalid(error.message),
        Failure::Running(error) => error,
    }
}

/// Returns the first words of a statement as a command tag has them.
fn tag(sql: &str) -> String {
    let mut words = sql
        .split(|c: char| !c.is_ascii_alphabetic())
        .map(str::to_uppercase);
    let verb = words.next().unwrap_or_default();
    let has_object = ["CREATE", "DROP", "ALTER", "SHOW"].contains(&&*verb);
    let object = words
        .take(8)
        .find(|it| has_object && ["TABLE", "VIEW"].contains(&&**it));
    object.map_or(verb.clone(), |it| format!("{verb} {it}"))
}

impl Connection {
    /// Returns one whose statements have the credentials of `environment`.
    pub(super) fn open(
        origin: Origin,
        (engine, cached): (Arc<Engine>, Arc<ClusterCatalog>),
        environment: Environment,
        allows_writes: bool,
    ) -> Arc<Self> {
        let catalog = LiveCatalog::new(environment.cluster.clone(), None);
        Self::of(
            Changes {
                origin,
                author: None,
                catalog,
                cached,
                engine,
                environment,
                zone: UTC.to_owned(),
            },
            allows_writes,
        )
    }

    fn of(client: Changes, allows_writes: bool) -> Arc<Self> {
        Arc::new(Self {
            interpreter: Interpreter::new(client, None),
            allows_writes,
            zone: Mutex::new(UTC),
        })
    }

    async fn follow_zone(&self, call: &mut Call) -> Result<(), Failure> {
        let mut zone = self.zone.lock().await;
        if *zone != call.zone {
            self.interpreter
                .declare(format!("SET TIME ZONE '{}'", call.zone))
                .await?;
            *zone = call.zone;
        }
        Ok(())
    }

    async fn reply(&self, sql: &str, call: &mut Call) -> Result<Reply, Failure> {
        self.follow_zone(call).await?;
        // The listener has split its message by the lexical rules of PostgreSQL.
        if flow_sql::split(sql)?.len() != 1 {
            return Err(Error::invalid("expected exactly one statement").into());
        }
        let script = [(Position { line: 1, column: 1 }, sql.to_owned())].into();
        self.interpreter.run(&script, 0, call).await
    }
}

#[async_trait]
impl flow_query::Interpreter for Connection {
    fn new_session(&self) -> Arc<dyn flow_query::Interpreter> {
        Self::of(self.interpreter.client.clone(), self.allows_writes)
    }

    fn allows_writes(&self) -> bool {
        self.allows_writes
    }

    async fn is_query(&self, sql: &str) -> Result<bool> {
        self.interpreter.is_query(sql).await
    }

    async fn describe(&self, sql: &str) -> Result<Option<RecordBatch>> {
        let planned = match tag(sql).as_str() {
            "SHOW TABLE" | "SHOW VIEW" => return streaming::definition("").map(Some),
            "" | "SELECT" | "WITH" | "VALUES" | "TABLE" | "EXPLAIN" | "DESCRIBE" | "DESC"
            | "SHOW"
                if flow_sql::stays_in_cluster(sql) =>
            {
                self.interpreter.declare(sql.to_owned()).await
            }
            _ => return Ok(None),
        };
        Ok(Some(match planned.map_err(|it| error_of(sql, it))? {
            Outcome::Query(plan) => flow_query::batch(&streaming::fields(&plan), &[])?,
            Outcome::Explain(plan) => streaming::explanation(&plan)?,
            Outcome::Columns(..) => flow_query::description(&[], &[])?,
            Outcome::Tables(_) => flow_query::text_batch(&Engine::TABLES_HEADER, &[])?,
            Outcome::Definition(text) => streaming::definition(&text)?,
            Outcome::Done
            | Outcome::Job { .. }
            | Outcome::Undeclared
            | Outcome::UndeclaredInZone(_) => return Ok(None),
        }))
    }

    async fn load(&self, load: Load, mut call: Call) -> Result<usize> {
        let head = load.head.clone();
        let loaded = match self.follow_zone(&mut call).await {
            Ok(()) => self.interpreter.load(load, &mut call).await,
            Err(failure) => Err(failure),
        };
        loaded.map_err(|it| error_of(&head, it))
    }

    async fn run(&self, sql: &str, mut call: Call) -> Result<flow_query::Reply> {
        Ok(
            match self
                .reply(sql, &mut call)
                .await
                .map_err(|it| error_of(sql, it))?
            {
                Reply::Done => flow_query::Reply::Completed(tag(sql)),
                Reply::Changed { tag, .. } => flow_query::Reply::Completed(tag),
                Reply::Result(output) => {
                    flow_query::Reply::Rows(output.into_batches(call.late_notices)?)
                }
            },
        )
    }
}
