//! Keeps the definitions and the states stored for the pool's tables that no running job describes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use flow_runtime::catalog::upkeep;
use thalweg_client::Client;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::registry::{Deployment, Registry};

const INTERVAL: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// The first check delays the worker's start by at most this.
const START_TIMEOUT: Duration = Duration::from_secs(5);

type Deployments = watch::Receiver<BTreeMap<String, Deployment>>;

/// Checks the tables before the worker runs a view on them, and returns the task that repeats that.
pub(super) async fn keep_tables(
    client: Arc<Client>,
    deployments: Deployments,
) -> impl Future<Output = ()> {
    let first = timeout(START_TIMEOUT, check(&client, &deployments)).await;
    let mut pause = first.unwrap_or_default();
    async move {
        if let Err(error) = Registry::new(Arc::clone(&client)).limit_reports().await {
            tracing::debug!("cannot limit the age of reports: {error}");
        }
        loop {
            sleep(pause).await;
            pause = check(&client, &deployments).await;
        }
    }
}

/// Returns when to check again.
async fn check(client: &Arc<Client>, deployments: &Deployments) -> Duration {
    let is_deployed = |job: &str| deployments.borrow().contains_key(job);
    let defined = upkeep::reconcile(client, is_deployed).await;
    match defined.and(flow_runtime::old_data::stand_in(client).await) {
        Ok(()) => INTERVAL,
        Err(error) => {
            tracing::debug!("cannot check the definitions and states of tables: {error}");
            RETRY_PAUSE
        }
    }
}
