//! The one path of a statement, from the shell, a file, the console or a PostgreSQL client. An
//! entrance only splits its input and presents the replies.

mod load;
mod views;

use std::sync::Arc;

use flow_model::{Value, Zone};
use flow_plan::{Plan, Position};
use flow_query::{Batches, Engine, Error, LateNotices, RecordBatch};
use flow_runtime::catalog::Rights;
use flow_sql::{Command, Outcome, Session};
use flow_state::names::jobs_topic;
use futures::{StreamExt, stream};
use tokio::sync::mpsc::UnboundedReceiver;

use super::changes::needs::Needs;
use super::changes::{Changes, Failure, Message, Origin};
use super::declared;
use super::session::SessionThread;
use super::streaming::{self, StreamingQuery};

/// The statements of a script, each with its position.
pub(super) type Statements = Arc<[(Position, String)]>;

/// What a running statement needs of its entrance.
pub(super) trait Entrance: Send {
    /// Tells the user what a change does.
    fn notice(&mut self, text: String) -> impl Future<Output = ()> + Send;

    /// Tells the user something about a result.
    fn warn(&mut self, text: String) -> impl Future<Output = ()> + Send {
        self.notice(text)
    }

    /// Precedes each change of the cluster.
    fn begin_change(&mut self) -> Result<(), Error> {
        Ok(())
    }

    /// Decides on a change of a user who has no credentials here.
    fn authorize(&mut self, _needs: Needs) -> impl Future<Output = Result<(), String>> + Send {
        async { Err("only the console authorizes statements".to_owned()) }
    }
}

/// What a statement returns.
pub(super) enum Reply {
    /// It has changed the session.
    Done,
    /// It has changed the cluster, and may have `created` the topic of this name.
    Changed {
        tag: String,
        created: Option<String>,
    },
    Result(Output),
}

/// A result with rows.
pub(super) enum Output {
    Rows(Batches),
    /// The statement that defines a table.
    Definition(String),
    Stream(Box<StreamingQuery>),
}

impl Output {
    fn of(batch: RecordBatch) -> Self {
        Self::Rows(flow_query::batches(
            batch.schema(),
            stream::iter([Ok(batch)]).boxed(),
        ))
    }

    pub(super) fn into_batches(self, notices: LateNotices) -> Result<Batches, Error> {
        match self {
            Self::Rows(batches) => Ok(batches),
            Self::Definition(text) => Self::of(streaming::definition(&text)?).into_batches(notices),
            Self::Stream(query) => query.into_batches(notices),
        }
    }
}

/// A planned statement.
enum Step {
    Change(Command),
    ShowView(String),
    Other(Outcome),
}

fn plan(
    session: &mut Session<'_>,
    sql: &str,
    later: &[(Position, String)],
    origin: Origin,
) -> Result<Step, Failure> {
    if let Some(command) = session.command(sql, later)? {
        return Ok(Step::Change(command));
    } else if let Some(name) = session.shown_view(sql) {
        return Ok(Step::ShowView(name));
    } else if origin.is_postgres() && !flow_sql::stays_in_cluster(sql) {
        return Err(Error::unsupported(
            "this declaration or setting is not supported in PostgreSQL clients, which have tables without a connector, views, \
             SET TIME ZONE and SET 'table.exec.…'; use `thalweg-flow sql` or `thalweg-flow deploy`",
        ).into());
    }
    Ok(Step::Other(session.execute(sql)?))
}

/// Serves a running change, and returns its command tag.
async fn await_end(
    mut messages: UnboundedReceiver<Message>,
    entrance: &mut impl Entrance,
) -> Result<String, Failure> {
    loop {
        match messages.recv().await {
            Some(Message::Notice(text)) => entrance.notice(text).await,
            Some(Message::Authorize(needs, reply)) => {
                drop(reply.send(entrance.authorize(needs).await))
            }
            Some(Message::Ended(result)) => return result,
            None => return Err(Error::unreadable("internal error: the statement panicked").into()),
        }
    }
}

/// Runs the statements of one client.
pub(super) struct Interpreter {
    pub(super) client: Changes,
    /// What a user of the console may read.
    pub(super) rights: Option<Arc<Rights>>,
    session: SessionThread,
}

impl Interpreter {
    pub(super) fn new(client: Changes, rights: Option<Arc<Rights>>) -> Self {
        Self {
            client,
            rights,
            session: SessionThread::default(),
        }
    }

    pub(super) async fn is_query(&self, sql: &str) -> Result<bool, Error> {
        let sql = sql.to_owned();
        self.session
            .with(&self.client, move |it| it.is_query(&sql))
            .await
    }

    /// Executes a statement in the session alone.
    pub(super) async fn declare(&self, sql: String) -> Result<Outcome, Failure> {
        Ok(self
            .session
            .with(&self.client, move |it| it.execute(&sql))
            .await??)
    }

    /// Runs the statement at `index` up to its first rows.
    pub(super) async fn run(
        &self,
        script: &Statements,
        index: usize,
        entrance: &mut impl Entrance,
    ) -> Result<Reply, Failure> {
        let sql = streaming::in_place(script[index].0, &script[index].1);
        let (text, all, origin) = (sql.clone(), Arc::clone(script), self.client.origin);
        let step = self.session.with(&self.client, move |it| {
            plan(it, &text, &all[index + 1..], origin)
        });
        self.perform(step.await??, &sql, entrance).await
    }

    async fn perform(
        &self,
        step: Step,
        sql: &str,
        entrance: &mut impl Entrance,
    ) -> Result<Reply, Failure> {
        let outcome = match step {
            Step::Change(Command::CreateView(view)) => {
                return self.create_view(view, sql, entrance).await;
            }
            Step::Change(command) => return self.apply(command, entrance).await,
            Step::ShowView(name) => Outcome::Definition(self.definition(&name).await?),
            Step::Other(outcome) => outcome,
        };
        Ok(Reply::Result(match outcome {
            Outcome::Done => return Ok(Reply::Done),
            Outcome::Job { .. } => {
                return Err(Error::invalid(
                    "a statement that deploys a job must start with CREATE",
                )
                .into());
            }
            Outcome::Columns(fields, key) => Output::of(flow_query::description(&fields, &key)?),
            Outcome::Explain(plan) => Output::of(streaming::explanation(&plan)?),
            Outcome::Definition(text) => Output::Definition(text),
            Outcome::Tables(declared) => Output::of(self.tables(&declared, entrance).await?),
            Outcome::Undeclared => self.query(sql, Zone::UTC, entrance).await?,
            Outcome::UndeclaredInZone(zone) => self.query(sql, zone, entrance).await?,
            Outcome::Query(plan) => self.stream(*plan, entrance).await?,
        }))
    }

    async fn apply(
        &self,
        command: Command,
        entrance: &mut impl Entrance,
    ) -> Result<Reply, Failure> {
        entrance.begin_change()?;
        let created = match &command {
            Command::Deploy(job) => Some(job.table.clone()),
            Command::Create(new) => Some(new.table.name.clone()),
            Command::CreateView(view) => Some(view.name.clone()),
            Command::Insert(_)
            | Command::Modify(..)
            | Command::AddColumns(_)
            | Command::Drop(_) => None,
        };
        let tag = await_end(self.client.start(command), entrance).await?;
        Ok(Reply::Changed { tag, created })
    }

    async fn definition(&self, name: &str) -> Result<String, Error> {
        let text = self
            .client
            .engine
            .view_text(name)
            .await?
            .and_then(|it| it.text);
        text.map(|it| it.0).ok_or_else(|| {
            Error::invalid(format!(
                "there is no view `{name}`, or its statement has a password, or you lack READ on topic '{}'; SHOW CREATE TABLE shows the columns of any table",
                jobs_topic()
            ))
        })
    }

    async fn tables(
        &self,
        declared: &[String],
        entrance: &mut impl Entrance,
    ) -> Result<RecordBatch, Error> {
        let mut rows = Vec::from_iter(
            declared
                .iter()
                .map(|name| vec![Value::Null, Value::string(name)]),
        );
        match self.client.engine.tables().await {
            Ok(tables) => rows.extend(tables),
            // Declared tables need no cluster.
            Err(error) if !rows.is_empty() => {
                entrance
                    .warn(format!("only declared tables are listed: {error}"))
                    .await
            }
            Err(error) => return Err(error),
        }
        flow_query::text_batch(&Engine::TABLES_HEADER, &rows)
    }

    async fn query(
        &self,
        sql: &str,
        zone: Zone,
        entrance: &mut impl Entrance,
    ) -> Result<Output, Error> {
        let (notices, batches) = self.client.engine.query(sql, zone).await;
        for notice in notices {
            entrance.warn(notice).await;
        }
        batches.map(Output::Rows)
    }

    async fn stream(
        &self,
        mut plan: Plan,
        entrance: &mut impl Entrance,
    ) -> Result<Output, Failure> {
        let (client, rights) = (&self.client, self.rights.as_deref());
        let mut notices = client.cached.notices_of_plan(rights, &plan).await;
        let is_remote = client.origin != Origin::Shell;
        if is_remote {
            declared::confine(&mut plan, &client.catalog.cluster, rights)
                .map_err(Error::invalid)?;
        }
        let mut modes = plan
            .sources
            .iter()
            .map(|it| it.table.options.get("scan.bounded.mode"));
        if client.origin.is_postgres() && modes.any(|it| it.is_none_or(|it| it == "unbounded")) {
            notices.push("the query waits for new records until its LIMIT, and most clients show no row before its end".to_owned());
        }
        for notice in notices {
            entrance.warn(notice).await;
        }
        let script = client.script("query", String::new());
        let mut job = script
            .with_warnings(script.job(plan, Some("query")).map_err(|it| it.error)?)
            .in_cluster(&client.catalog.cluster);
        job.check_guesses()?;
        job.memory.take_if(|_| is_remote);
        let slot = client.cached.turns.of_stream()?;
        Ok(Output::Stream(Box::new(StreamingQuery::start(
            job,
            client.environment.clone(),
            slot,
        )?)))
    }
}
