//! Runs the statements that change a cluster, for the shell, the console and the PostgreSQL
//! listener alike.

mod alter;
mod confine;
mod conflicts;
mod create;
mod deploy;
mod drop;
mod earlier_records;
mod failure;
mod insert;
mod keyed_insert;
mod lock;
mod modify;
pub(super) mod needs;
pub(super) mod own_topics;
mod proposed;
mod trial;
mod usage;
mod view;
mod visibility;

use std::sync::Arc;

use flow_query::Engine;
use flow_runtime::catalog::{self, JobTableEntry, LiveCatalog};
use flow_runtime::job::Environment;
use flow_runtime::script::Script;
use flow_sql::{Command, NewRows};
use flow_state::{Error, Result};
use tokio::sync::{mpsc, oneshot};

use super::catalog::ClusterCatalog;
use crate::fleet::registry::Registry;
pub(super) use failure::Failure;
use lock::Scope;
use needs::Needs;

/// Where a statement comes from, which decides what it may use.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// The process has the user's own credentials.
    Shell,
    /// A broker authorizes each change for its user.
    Console,
    /// The client may change the cluster's tables, and use nothing else of the process.
    Postgres,
    /// As `Postgres`, but the statement has the credentials with which its client has signed in.
    ClusterUser,
}

impl Origin {
    pub(super) fn is_postgres(self) -> bool {
        matches!(self, Self::Postgres | Self::ClusterUser)
    }
}

/// What a running statement sends to its client.
pub(super) enum Message {
    Notice(String),
    /// A statement of the console waits for the verdict, which is the cause if it is denied.
    Authorize(Needs, oneshot::Sender<Result<(), String>>),
    /// The last message, with PostgreSQL's command tag.
    Ended(Result<String, Failure>),
}

/// What the statements of one client share.
#[derive(Clone)]
pub(super) struct Changes {
    pub(super) origin: Origin,
    /// The principal of a user of the console.
    pub(super) author: Option<String>,
    /// The tables that the client may see.
    pub(super) catalog: Arc<LiveCatalog>,
    /// The cache of queries, which each change outdates.
    pub(super) cached: Arc<ClusterCatalog>,
    /// Runs queries with the client's rights.
    pub(super) engine: Arc<Engine>,
    pub(super) environment: Environment,
    /// The default time zone of declared tables.
    pub(super) zone: String,
}

/// One running statement.
struct Change {
    shared: Changes,
    messages: mpsc::UnboundedSender<Message>,
}

impl Changes {
    pub(super) fn start(&self, command: Command) -> mpsc::UnboundedReceiver<Message> {
        self.spawn(async move |change: &Change| change.run(command).await)
    }

    /// Starts an `INSERT` whose rows come in parts. It writes them once it has received `None`.
    pub(super) fn start_load(
        &self,
        parts: mpsc::Receiver<Option<NewRows>>,
    ) -> mpsc::UnboundedReceiver<Message> {
        self.spawn(async move |change: &Change| change.load(parts).await)
    }

    /// Runs a statement on a thread of its own, so that a client that leaves cannot stop
    /// it halfway. Dropping the receiver ends only its waiting.
    fn spawn(
        &self,
        run: impl AsyncFnOnce(&Change) -> Result<String, Failure> + Send + 'static,
    ) -> mpsc::UnboundedReceiver<Message> {
        let (messages, receiver) = mpsc::unbounded_channel();
        let change = Change {
            shared: self.clone(),
            messages,
        };
        self.environment.runtime.spawn_blocking(move || {
            let result = change.shared.environment.runtime.block_on(run(&change));
            let _ = change.messages.send(Message::Ended(result));
        });
        receiver
    }

    pub(super) fn script(&self, file: &str, text: String) -> Script {
        Script {
            zone: self.zone.clone(),
            ..Script::new(file, text)
        }
    }
}

impl Change {
    async fn run(&self, command: Command) -> Result<String, Failure> {
        let tag = match command {
            Command::Insert(rows) => return self.insert(rows, None).await,
            Command::Modify(sql, zone) => return self.modify(&sql, zone).await,
            Command::Deploy(job) => self.deploy(job).await.map_err(Failure::from),
            Command::Create(table) => {
                let _lock = self.lock(&table.table.name, Scope::Name).await?;
                self.create(table).await.map_err(Failure::from)
            }
            Command::CreateView(new) => {
                let _lock = self.lock(&new.name, Scope::Name).await?;
                let planned = self
                    .shared
                    .engine
                    .plan_view(&new.query, &new.columns, new.zone)
                    .await?;
                self.create_view(&new, planned).await
            }
            Command::AddColumns(columns) => {
                let _lock = self.lock(&columns.table, Scope::Name).await?;
                self.add_columns(columns).await
            }
            Command::Drop(table) => self.drop_table(table).await.map_err(Failure::from),
        };
        self.shared.cached.expire();
        Ok(tag?.to_owned())
    }

    /// Returns the table of `CREATE TABLE` that has a name. It is an error if something else has it.
    async fn own_table(&self, statement: &str, name: &str) -> Result<Option<JobTableEntry>> {
        let (topics, mut tables) = catalog::readable(self.shared.catalog.client().await?).await?;
        tables.retain(|it| it.name == name);
        let (what, advice) = match &tables[..] {
            [] if !topics.iter().any(|it| it == name) => return Ok(None),
            [only] if only.view.is_some() => ("a view", "change its table or its query"),
            [only] if only.is_standalone && only.published.topic() == Some(name) => {
                return Ok(tables.pop());
            }
            [] => (
                "a topic that CREATE TABLE has not made",
                "it has the rows and columns that its producers write",
            ),
            _ => ("the result of a job", "change its input or its query"),
        };
        Err(format!("{statement} is not supported for `{name}`, which is {what}; {advice}").into())
    }

    /// As [`Self::authorize`], also for rights of this process that no request to the brokers would check.
    async fn require(&self, needs: Needs) -> Result<()> {
        if matches!(self.shared.origin, Origin::Shell | Origin::Postgres) {
            needs
                .check_topics(self.shared.catalog.client().await?)
                .await?;
        }
        self.authorize(needs).await
    }

    async fn registry(&self) -> Result<Registry> {
        let mut registry = Registry::new(Arc::clone(self.shared.catalog.client().await?));
        if self.shared.origin == Origin::Console {
            registry.author.clone_from(&self.shared.author);
        }
        Ok(registry)
    }

    fn notice(&self, text: String) {
        let _ = self.messages.send(Message::Notice(text));
    }

    /// Fails with `cause`, which is only a notice if the statement has `IF [NOT] EXISTS`.
    fn skip_if(&self, is_lenient: bool, cause: String) -> Result<()> {
        if !is_lenient {
            return Err(cause.into());
        }
        self.notice(cause);
        Ok(())
    }

    /// Precedes every change. It also fails if the client has left.
    async fn authorize(&self, needs: Needs) -> Result<()> {
        if self.messages.is_closed() {
            return Err(Error::Stopped);
        } else if self.shared.origin == Origin::ClusterUser {
            return needs
                .check_topics(self.shared.catalog.client().await?)
                .await;
        } else if self.shared.origin != Origin::Console {
            return Ok(());
        }
        let (reply, verdict) = oneshot::channel();
        let _ = self.messages.send(Message::Authorize(needs, reply));
        verdict
            .await
            .map_err(|_| Error::Stopped)?
            .map_err(Error::Denied)
    }
}
