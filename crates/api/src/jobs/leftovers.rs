//! What must happen before the state of a job is deleted, as in `flow/worker/src/fleet/leftovers.rs`.

use std::time::Duration;

use serde_json::{Value, json};
use thalweg_client::Pool;
use tokio::time::{sleep, timeout};

use super::store::{self, SharedJobs, TopicCache};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};
use crate::limits::WAIT_MAX;
use crate::records::now_ms;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A worker that runs offers itself at once.
const OFFER_TIMEOUT: Duration = Duration::from_secs(10);

/// Refuses to delete a topic in which committed rows of a job wait for their Iceberg table.
pub(super) async fn check_outbox(caller: &Caller, job: &str, topic: &str) -> ApiResult<()> {
    // The caller need not be allowed to read the rows.
    let mut as_broker = caller.clone();
    as_broker.identity.principal = None;
    let client = as_broker.client();
    let bounds = client.bounds(topic, &[0]).await?;
    let Some(bounds) = bounds.get(&0).filter(|it| it.start < it.end) else {
        return Ok(());
    };
    let message = format!(
        "job '{job}' is stopped but was not deleted, because rows that it has committed wait for their Iceberg table; \
         let it run until the catalog has taken them, or give them up by deleting topic '{topic}'"
    );
    let refuse = |_: &str, _: Option<&[u8]>| Err(ApiError::new(409, message.clone()));
    store::scan(&client, topic, bounds.start, refuse)
        .await
        .map(drop)
}

/// A stopped job, whose deletion needs a worker.
pub(super) struct Stopped<'a> {
    pub(super) caller: &'a Caller,
    pub(super) pool: &'a Pool,
    pub(super) shared: &'a SharedJobs,
    pub(super) name: &'a str,
}

impl Stopped<'_> {
    /// Has a worker remove what the job has created in another system, such as a replication slot. Only
    /// workers have the secrets for that.
    pub(super) async fn release(&self, script: &Value) -> ApiResult<()> {
        let report = store::current(self.caller, self.pool, self.shared)
            .await?
            .reports
            .get(self.name);
        if report.is_none_or(|it| !it["leftover"].is_string()) {
            return Ok(());
        }
        let key = format!("{}/request/{}", self.name, now_ms());
        let outcome = self.ask(&key, json!({"release": {"script": script}})).await;
        store::write(&self.caller.client(), &self.pool.jobs_topic(), &key, None).await?;
        let cause = match &outcome? {
            Some(outcome) if outcome.get("Ok").is_some() => return Ok(()),
            Some(outcome) => outcome["Err"].as_str().unwrap_or_default().to_owned(),
            None => "no worker has responded".to_owned(),
        };
        let name = self.name;
        let message = format!(
            "job '{name}' is paused but was not deleted, because what it has created in another system cannot be removed: \
             {cause}; try again, or use `thalweg-flow delete {name}`, which says how to remove it yourself"
        );
        Err(ApiError::new(503, message))
    }

    /// Makes a request of `flow/worker/src/fleet/requests`, and returns its outcome if there is one in time.
    async fn ask(&self, key: &str, work: Value) -> ApiResult<Option<Value>> {
        let (client, topic, prefix) = (
            self.caller.client(),
            self.pool.jobs_topic(),
            format!("{key}/"),
        );
        let mut request = json!({"asked_at_ms": now_ms(), "work": work, "accepted": null});
        store::write(&client, &topic, key, Some(&request.to_string())).await?;
        let find_offer = |replies: &TopicCache| {
            replies
                .values
                .keys()
                .find(|it| it.starts_with(&prefix))
                .cloned()
        };
        let Some(offer) = self.wait_for(OFFER_TIMEOUT, find_offer).await? else {
            return Ok(None);
        };
        request["accepted"] = offer.as_str().into();
        store::write(&client, &topic, key, Some(&request.to_string())).await?;
        let find_outcome = |replies: &TopicCache| {
            Some(replies.get(&offer)?["outcome"].take()).filter(Value::is_object)
        };
        self.wait_for(WAIT_MAX, find_outcome).await
    }

    async fn wait_for<T>(
        &self,
        limit: Duration,
        find: impl Fn(&TopicCache) -> Option<T>,
    ) -> ApiResult<Option<T>> {
        let polling = async {
            loop {
                if let Some(found) = find(
                    &store::current(self.caller, self.pool, self.shared)
                        .await?
                        .reports,
                ) {
                    return Ok(found);
                }
                sleep(POLL_INTERVAL).await;
            }
        };
        timeout(limit, polling).await.ok().transpose()
    }
}
