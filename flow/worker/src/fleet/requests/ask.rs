//! The command's side of a request.

use std::fmt::Display;
use std::sync::Arc;

use flow_connector_api::table::wait;
use flow_model::Options;
use flow_runtime::catalog::LiveCatalog;
use flow_runtime::state::compacted::CompactedMap;
use flow_state::cluster::ClusterConfig;
use flow_state::names::{jobs_topic, program, status_topic};
use flow_state::{Result, clock};
use serde::de::DeserializeOwned;
use serde_json::Value;
use thalweg_client::Client;
use tokio::time::timeout;

use super::{KEY_INFIX, Reply, Request, SILENCE_MAX, Work, job_of};
use crate::fleet::registry::Registry;

/// An older request is that of a command that was killed, and the next command removes it.
const REQUEST_AGE_MS_MAX: i64 = 86_400_000;

/// Has a worker do some work for a job. `lack` says which secret this process does not have.
pub(crate) async fn ask<T: DeserializeOwned>(
    client: &Arc<Client>,
    job: &str,
    work: Work,
    lack: impl Display,
) -> Result<T> {
    tracing::info!(
        "asking a worker, because this process lacks the secrets of job '{job}' or cannot reach its servers"
    );
    let mut exchange = Exchange {
        registry: Registry::new(Arc::clone(client)),
        key: format!("{job}{KEY_INFIX}{}", fastrand::u64(..)),
        request: Request {
            asked_at_ms: clock::now_ms(),
            work,
            accepted: None,
        },
    };
    let outcome = match exchange.find_worker().await {
        Ok((replies, offer)) => exchange.await_outcome(replies, &offer).await,
        Err(cause) => {
            Err(format!("{lack}\na worker could use its own secrets instead, but {cause}").into())
        }
    };
    // If this fails, a later command removes the request.
    let _ = exchange
        .registry
        .write(jobs_topic(), &exchange.key, None)
        .await;
    serde_json::from_value(outcome?)
        .map_err(|cause| format!("cannot read the worker's reply: {cause}").into())
}

/// Returns a catalog that asks a worker for the Iceberg tables whose secrets this process lacks.
pub(crate) fn catalog(cluster: ClusterConfig) -> Arc<LiveCatalog> {
    let home = cluster.clone();
    let delegate = move |options: &Options, job: &str, lack: String| {
        let options = options
            .iter()
            .map(|(key, text)| (key.to_owned(), text.to_owned()));
        let work = Work::FindIcebergTable {
            options: options.collect(),
        };
        let asking = async { ask(&home.connect().await?.client, job, work, lack).await };
        wait(asking).map_err(|error| error.to_string())
    };
    LiveCatalog::delegating(cluster, Box::new(delegate))
}

/// One request on its way.
struct Exchange {
    registry: Registry,
    key: String,
    request: Request,
}

impl Exchange {
    /// Returns the status topic, and the key of the first offer in it.
    async fn find_worker(&mut self) -> Result<(CompactedMap, String), String> {
        let prefix = format!("{}/", self.key);
        let offered = async {
            self.registry.create_topics().await?;
            self.remove_abandoned().await?;
            let mut replies = self.registry.read(status_topic()).await?;
            self.registry
                .put(jobs_topic(), &self.key, &self.request)
                .await?;
            let offer = wait_for(&mut replies, |all| {
                all.keys().find(|it| it.starts_with(&prefix)).cloned()
            })
            .await?;
            Result::<_>::Ok(offer.map(|it| (replies, it)))
        };
        let offered = offered
            .await
            .map_err(|cause| format!("none can be asked: {cause}"))?;
        offered.ok_or_else(|| {
            format!(
                "none has responded; `{} worker` starts one of this release",
                program()
            )
        })
    }

    async fn remove_abandoned(&mut self) -> Result<()> {
        let jobs = self.registry.read(jobs_topic()).await?;
        for key in jobs.keys().filter(|it| job_of(it).is_some()) {
            if let Ok(Some(other)) = jobs.get::<Request>(key)
                && other.asked_at_ms < self.request.asked_at_ms - REQUEST_AGE_MS_MAX
            {
                self.registry.write(jobs_topic(), key, None).await?;
            }
        }
        Ok(())
    }

    async fn await_outcome(&mut self, mut replies: CompactedMap, offer: &str) -> Result<Value> {
        let mut last: Reply = replies.get(offer)?.unwrap_or_default();
        self.request.accepted = Some(offer.to_owned());
        self.registry
            .put(jobs_topic(), &self.key, &self.request)
            .await?;
        loop {
            let next = wait_for(&mut replies, |all| {
                all.get::<Reply>(offer)
                    .ok()?
                    .filter(|it| it.beats > last.beats)
            });
            last = next.await?.ok_or_else(|| {
                format!(
                    "worker '{}' has stopped responding; repeat the command",
                    last.worker
                )
            })?;
            if let Some(outcome) = last.outcome {
                for warning in &last.warnings {
                    tracing::warn!("{warning}");
                }
                return outcome
                    .map_err(|cause| format!("on worker '{}': {cause}", last.worker).into());
            }
        }
    }
}

/// Follows a topic until `find` has a result, or for [`SILENCE_MAX`].
async fn wait_for<T>(
    topic: &mut CompactedMap,
    find: impl Fn(&CompactedMap) -> Option<T>,
) -> Result<Option<T>> {
    let following = async {
        loop {
            if let Some(found) = find(topic) {
                return Ok(found);
            }
            topic.advance().await?;
        }
    };
    timeout(SILENCE_MAX, following).await.ok().transpose()
}
