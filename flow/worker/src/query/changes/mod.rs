//! Runs the statements that change a cluster, for the shell, the console and the PostgreSQL
//! listener alike.

mod confine;
mod create;
mod deploy;
mod drop;
mod insert;
pub(super) mod needs;
pub(super) mod own_topics;
mod usage;

use std::sync::Arc;

use flow_runtime::catalog::LiveCatalog;
use flow_runtime::job::Environment;
use flow_runtime::script::Script;
use flow_sql::Command;
use flow_state::{Error, Result};
use tokio::sync::{mpsc, oneshot};

use super::catalog::ClusterCatalog;
use crate::fleet::registry::Registry;
use needs::Needs;

/// The error for a job that a session has not recognized as a command.
pub(super) const UNPLANNED_JOB: &str = "a statement that deploys a job must start with CREATE";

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

/// What a running statement sends to its client.
pub(super) enum Message {
    Notice(String),
    /// A statement of the console waits for the verdict, which is the cause if it is denied.
    Authorize(Needs, oneshot::Sender<Result<(), String>>),
    /// The last message, with PostgreSQL's command tag.
    Ended(Result<String>),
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
    /// Plans and runs a statement on a thread of its own, so that a client that leaves cannot stop
    /// it halfway. Dropping the receiver ends only its waiting.
    pub(super) fn start(
        &self,
        plan: impl FnOnce(&Self) -> Result<Command> + Send + 'static,
    ) -> mpsc::UnboundedReceiver<Message> {
        let (shared, (messages, receiver)) = (self.clone(), mpsc::unbounded_channel());
        self.environment.runtime.spawn_blocking(move || {
            let run = async |command| {
                let change = Change {
                    shared: shared.clone(),
                    messages: messages.clone(),
                };
                let tag = match command {
                    Command::Insert(rows) => return change.insert(rows).await,
                    Command::Deploy(job) => change.deploy(job).await,
                    Command::Create(table) => change.create(table).await,
                    Command::Drop(table) => change.drop_table(table).await,
                };
                shared.cached.expire();
                tag.map(str::to_owned)
            };
            let result =
                plan(&shared).and_then(|command| shared.environment.runtime.block_on(run(command)));
            let _ = messages.send(Message::Ended(result));
        });
        receiver
    }
}

impl Change {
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
        Ok(verdict.await.map_err(|_| Error::Stopped)??)
    }

    fn script(&self, file: &str, text: String) -> Script {
        Script {
            zone: self.shared.zone.clone(),
            ..Script::new(file, text)
        }
    }
}
