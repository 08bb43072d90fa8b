//! Serves the SQL of the web console, which brokers pass on through a topic.

mod caller;
mod check;
mod statements;

use std::sync::Arc;
use std::time::Duration;

use flow_query::Engine;
use flow_runtime::catalog::Rights;
use flow_runtime::job::Environment;
use flow_state::names::pool;
use thalweg_client::Client;
use thalweg_client::sql::{
    Event, HEARTBEAT_INTERVAL, Invitation, Listener, Problem, Request, TunnelError,
};
use thalweg_model::ErrorCode;
use thalweg_wire::messages::DescribeAclsRequest;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{interval, sleep};

use super::catalog::ClusterCatalog;
use caller::Caller;

/// Further queries are refused. Deployments do not count, so that endless queries cannot block
/// them.
const REQUESTS_MAX: usize = 8;
/// Between two looks for the topic, which the first request creates.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// After an error, such as a missing ACL.
const ERROR_PAUSE: Duration = Duration::from_secs(3);

const UNKNOWN_REQUEST: &str = "the worker does not know this request; upgrade the brokers if they are older than 0.6.0, and otherwise thalweg-flow";

/// What the requests of a process share.
pub(super) struct Console {
    engine: Arc<Engine>,
    catalog: Arc<ClusterCatalog>,
    /// For queries of declared tables.
    environment: Environment,
    slots: Semaphore,
    /// False if it is on only by default, which holds only for clusters without ACLs.
    is_requested: bool,
}

/// Anything but the response of a broker without an authorizer counts as yes.
async fn has_acls(client: &Client) -> Result<bool, String> {
    const ANY: i8 = 1;
    let request = DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: Some(pool().queries_topic().as_str().into()),
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    let response = client.send(&request).await;
    Ok(response.map_err(|error| error.to_string())?.error_code
        != ErrorCode::SecurityDisabled.code())
}

fn problem(cause: impl ToString) -> Problem {
    Problem {
        message: cause.to_string(),
        position: None,
    }
}

fn located(error: flow_sql::SqlError) -> Problem {
    Problem {
        message: error.message,
        position: Some((error.position.line, error.position.column)),
    }
}

impl Console {
    /// Serves until it is dropped.
    pub(super) async fn serve(
        engine: Arc<Engine>,
        catalog: Arc<ClusterCatalog>,
        environment: Environment,
        is_requested: bool,
    ) {
        let console = Arc::new(Self {
            engine,
            catalog,
            environment,
            slots: Semaphore::new(REQUESTS_MAX),
            is_requested,
        });
        let mut logged = String::new();
        while let Err(cause) = console.listen().await {
            if cause != logged {
                tracing::warn!(
                    "cannot read the console's SQL from topic '{}', retrying: {cause}",
                    pool().queries_topic()
                );
                logged = cause;
            }
            sleep(ERROR_PAUSE).await;
        }
        tracing::info!(
            "the console's SQL is off: on a cluster with ACLs, it requires --console on"
        );
    }

    /// Returns when it finds that it must not serve this cluster.
    async fn listen(self: &Arc<Self>) -> Result<(), String> {
        let cluster = self.environment.cluster.connect().await;
        let client = cluster.map_err(|error| error.to_string())?.client;
        if !self.is_requested && has_acls(&client).await? {
            return Ok(());
        }
        let mut listener = loop {
            match Listener::open(Arc::clone(&client), pool()).await {
                Ok(Some(listener)) => break listener,
                Ok(None) => sleep(RETRY_PAUSE).await,
                Err(error) => return Err(error.to_string()),
            }
        };
        loop {
            let invitation = listener.next().await.map_err(|error| error.to_string())?;
            // The brokers may have been restarted with an authorizer.
            let has_acls = has_acls(&client).await?;
            if !self.is_requested && has_acls {
                return Ok(());
            }
            let console = Arc::clone(self);
            self.environment.runtime.spawn(async move {
                if let Err(error) = console.converse(invitation, has_acls).await {
                    tracing::warn!("a request of the console has ended: {error}");
                }
            });
        }
    }

    async fn converse(
        self: Arc<Self>,
        invitation: Invitation,
        has_acls: bool,
    ) -> Result<(), TunnelError> {
        let Some((mut tunnel, request)) = invitation.accept().await? else {
            return Ok(());
        };
        let ((lines, mut events), (replies, verdicts)) = (mpsc::channel(1), mpsc::channel(1));
        let mut caller = Caller { lines, verdicts };
        // A task of its own, so that planning and reading do not hold up heartbeats. Dropping the
        // set cancels it.
        let mut work = tokio::task::JoinSet::new();
        work.spawn(async move {
            let last = self.respond(&request, has_acls, &mut caller).await;
            caller.send(last.unwrap_or_else(Event::Error)).await;
        });
        let mut heartbeats = interval(HEARTBEAT_INTERVAL);
        heartbeats.reset();
        loop {
            tokio::select! {
                event = events.recv() => match event {
                    Some(line) => tunnel.send(line).await?,
                    None => break,
                },
                received = tunnel.receive() => match received? {
                    Some(verdict) => drop(replies.try_send(verdict)),
                    None => return Ok(()),
                },
                _ = heartbeats.tick() => tunnel.send(Vec::new()).await?,
            }
        }
        if let Some(Err(_)) = work.join_next().await {
            let error =
                problem("internal error: the query panicked; the worker's log has the details");
            tunnel.send(Event::Error(error).line()).await?;
        }
        tunnel.close().await;
        Ok(())
    }

    /// Returns the last event.
    async fn respond(
        &self,
        request: &[u8],
        has_acls: bool,
        caller: &mut Caller,
    ) -> Result<Event, Problem> {
        let busy = |_| {
            problem(format!(
                "the worker is running {REQUESTS_MAX} queries; try again later"
            ))
        };
        let unknown = |_| problem(UNKNOWN_REQUEST);
        let rights = |topics| Arc::new(Rights { topics, has_acls });
        let cluster = &self.environment.cluster;
        match serde_json::from_slice(request).map_err(unknown)? {
            Request::Query {
                sql,
                zone,
                readable,
                options,
            } => {
                let _slot = self.slots.try_acquire().map_err(busy)?;
                statements::run(self, &sql, zone, rights(readable), options, caller).await
            }
            Request::Plan {
                sql,
                zone,
                name,
                readable,
                options,
            } => {
                check::script(
                    cluster,
                    sql,
                    zone,
                    &name,
                    rights(readable),
                    &options,
                    caller,
                )
                .await
            }
        }
    }
}
