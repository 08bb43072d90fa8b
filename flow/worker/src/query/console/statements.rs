//! Runs the statements of one request, as the shell would, on the topics that its caller may read.

use std::sync::Arc;

use flow_connect::tables::BuiltIn;
use flow_model::{Value, Zone};
use flow_plan::{Plan, Position};
use flow_query::{Engine, RecordBatch};
use flow_runtime::catalog::{LiveCatalog, Rights};
use flow_runtime::script::Script;
use flow_sql::{Outcome, Session};
use futures::TryStreamExt;
use thalweg_client::sql::{Event, Problem};
use tokio::sync::mpsc;

use super::{Console, declared, located, problem};
use crate::query::catalog::Restricted;
use crate::query::streaming::{self, StreamingQuery};

const STATEMENTS_MAX: usize = 50;
/// Of all results of a request. They pass through a topic, and end in a browser.
const ROWS_MAX: usize = 10_000;
const BYTES_MAX: usize = 8 << 20;
/// Longer values are cut.
const VALUE_BYTES_MAX: usize = 4 << 10;

/// Why a statement has ended early.
enum Stop {
    Truncated,
    Failed(Problem),
}

impl From<flow_query::Error> for Stop {
    fn from(error: flow_query::Error) -> Self {
        Self::Failed(Problem {
            position: error.position(),
            ..problem(error)
        })
    }
}

impl From<flow_state::Error> for Stop {
    fn from(error: flow_state::Error) -> Self {
        Self::Failed(problem(error))
    }
}

/// The state of one console request, with the rows and bytes that count against its limits.
struct Run<'a> {
    console: &'a Console,
    engine: Engine,
    script: Script,
    rights: Arc<Rights>,
    events: &'a mpsc::Sender<Event>,
    rows: usize,
    bytes: usize,
}

/// Each statement with its position. One that is invalid keeps all from running.
fn plan(
    sql: &str,
    script: &Script,
    catalog: Arc<LiveCatalog>,
) -> Result<Vec<(Position, String, Outcome)>, Problem> {
    let zone = script.default_zone().map_err(problem)?;
    let mut session = Session::new(zone, &BuiltIn).with_catalog(catalog);
    let statements = flow_sql::split_with_positions(sql).map_err(located)?;
    if statements.len() > STATEMENTS_MAX {
        return Err(problem(format!(
            "a request has at most {STATEMENTS_MAX} statements"
        )));
    }
    let planned = statements.into_iter().map(|(at, statement)| {
        let sql = streaming::in_place(at, &statement);
        let outcome = session.execute(&sql).map_err(located)?;
        Ok((at, sql, outcome))
    });
    planned.collect()
}

/// Sends the results, and returns the last event.
pub(super) async fn run(
    console: &Console,
    sql: &str,
    zone: String,
    rights: Arc<Rights>,
    events: &mpsc::Sender<Event>,
) -> Result<Event, Problem> {
    let catalog = Restricted(Arc::clone(&console.catalog), Arc::clone(&rights));
    let live = LiveCatalog::new(
        console.environment.cluster.clone(),
        Some(Arc::clone(&rights)),
    );
    let mut run = Run {
        console,
        engine: console.engine.with_catalog(Arc::new(catalog)),
        script: Script {
            zone,
            ..Script::new("query", String::new())
        },
        rights,
        events,
        rows: 0,
        bytes: 0,
    };
    for (at, sql, outcome) in plan(sql, &run.script, live)? {
        match run.show(outcome, &sql).await {
            Ok(()) => {}
            Err(Stop::Truncated) => return Ok(Event::Done { truncated: true }),
            Err(Stop::Failed(mut problem)) => {
                problem.position.get_or_insert((at.line, at.column));
                return Err(problem);
            }
        }
    }
    Ok(Event::Done { truncated: false })
}

impl Run<'_> {
    async fn show(&mut self, outcome: Outcome, sql: &str) -> Result<(), Stop> {
        let whole = match outcome {
            Outcome::Done => return Ok(()),
            Outcome::Columns(fields, key) => flow_query::description(&fields, &key)?,
            Outcome::Explain(plan) => streaming::explanation(&plan)?,
            Outcome::Definition(text) => streaming::definition(&text)?,
            Outcome::Job { .. } => {
                return Err(Stop::Failed(problem(
                    "this statement is a job; use Deploy as job, or run only its SELECT",
                )));
            }
            Outcome::Tables(declared) => {
                let declared = declared
                    .iter()
                    .map(|name| vec![Value::Null, Value::string(name)]);
                let rows = Vec::from_iter(declared.chain(self.engine.tables().await?));
                flow_query::text_batch(&Engine::TABLES_HEADER, &rows)?
            }
            Outcome::Undeclared => return self.query(sql, Zone::UTC).await,
            Outcome::UndeclaredInZone(zone) => return self.query(sql, zone).await,
            Outcome::Query(plan) => return self.follow(*plan).await,
        };
        self.start(&whole).await;
        self.push(&whole).await
    }

    async fn query(&mut self, sql: &str, zone: Zone) -> Result<(), Stop> {
        let mut batches = self.engine.query_in(sql, zone).await?;
        self.start(&RecordBatch::new_empty(batches.schema())).await;
        while let Some(batch) = batches.try_next().await.map_err(flow_query::Error::from)? {
            self.push(&batch).await?;
        }
        Ok(())
    }

    async fn follow(&mut self, mut plan: Plan) -> Result<(), Stop> {
        let environment = self.console.environment.clone();
        declared::confine(&mut plan, &environment.cluster, &self.rights)
            .map_err(flow_state::Error::from)?;
        let mut job = self
            .script
            .with_warnings(self.script.job(plan, Some("query"))?);
        job.memory = None;
        let mut query = StreamingQuery::start(job, environment)?;
        self.start(&flow_query::batch(&query.fields, &[])?).await;
        while let Some(batch) = query.next().await? {
            self.push(&batch).await?;
        }
        Ok(query.stop().await?)
    }

    /// The task is canceled when the receiver goes away.
    async fn send(&self, event: Event) {
        drop(self.events.send(event).await);
    }

    async fn start(&self, batch: &RecordBatch) {
        let fields = batch.schema_ref().fields().iter();
        let columns = fields.map(|it| (it.name().clone(), it.data_type().is_numeric()));
        self.send(Event::Columns(columns.collect())).await;
    }

    async fn push(&mut self, batch: &RecordBatch) -> Result<(), Stop> {
        let mut rows = Vec::new();
        while rows.len() < batch.num_rows() && self.rows < ROWS_MAX && self.bytes < BYTES_MAX {
            let mut row = flow_query::row_text(batch, rows.len())?;
            for text in row
                .iter_mut()
                .flatten()
                .filter(|it| it.len() > VALUE_BYTES_MAX)
            {
                *text = format!("{}…", &text[..text.floor_char_boundary(VALUE_BYTES_MAX)]);
            }
            self.rows += 1;
            self.bytes += serde_json::to_vec(&row).map_or(0, |json| json.len());
            rows.push(row);
        }
        let is_complete = rows.len() == batch.num_rows();
        if !rows.is_empty() {
            self.send(Event::Rows(rows)).await;
        }
        is_complete.then_some(()).ok_or(Stop::Truncated)
    }
}
