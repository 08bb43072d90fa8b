//! Tells the sinks outside a job's transaction whether their process still runs the job.

use std::sync::Arc;

use async_trait::async_trait;
use flow_connector_api::sink::Ownership;
use flow_state::{Error, Result, to_json};
use thalweg_client::{Client, Fetcher, FetcherConfig};
use tokio::sync::Mutex;

use super::changelog::{OWNER_KEY, control_partition};

/// The runner that has claimed a job with this token.
#[derive(Clone)]
pub(crate) struct Owner {
    client: Arc<Client>,
    job: String,
    token: u64,
    /// A sink may ask in each epoch, so the connection and the offset of the claim are kept.
    confirmed: Arc<Mutex<Option<(Fetcher, i64)>>>,
}

impl Owner {
    pub(crate) fn new(client: Arc<Client>, job: &str, token: u64) -> Self {
        Self {
            client,
            job: job.to_owned(),
            token,
            confirmed: Arc::default(),
        }
    }

    /// Fails unless the last claim in the changelog is this runner's.
    async fn check(&self) -> Result<()> {
        let mut confirmed = self.confirmed.lock().await;
        let (mut fetcher, start) = confirmed.take().unwrap_or_else(|| {
            (
                Fetcher::new(Arc::clone(&self.client), FetcherConfig::default()),
                0,
            )
        });
        fetcher.seek(control_partition(&self.job), start);
        let (token, mut own_claim, mut is_at_end) = (to_json(&self.token), None, false);
        while !is_at_end {
            for fetched in fetcher.poll().await? {
                fetched.for_each(|record| {
                    if record.key == Some(OWNER_KEY.as_bytes()) {
                        own_claim =
                            (record.value == Some(&token[..])).then(|| record.offset.value());
                    }
                    Ok::<_, Error>(())
                })?;
                is_at_end = fetched.next_offset >= fetched.end_offset;
            }
        }
        *confirmed = Some((fetcher, own_claim.ok_or(Error::Fenced)?));
        Ok(())
    }
}

#[async_trait(?Send)]
impl Ownership for Owner {
    async fn confirm(&self) -> flow_connector_api::Result<()> {
        // The restart that follows ends a runner that is fenced.
        let unavailable = |error: Error| flow_connector_api::Error::Unavailable(error.to_string());
        self.check().await.map_err(unavailable)
    }
}
