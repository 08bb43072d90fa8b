//! The notices that follow from a topic's offsets. They are kept for a moment, so that a burst of lookups
//! asks the brokers once, and so that a query that starts over has the notice that its scan has found.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use flow_runtime::catalog::lock;
use flow_runtime::retention::Losses;
use flow_state::{Result, clock};
use thalweg_client::Client;

const AGE_MAX: Duration = Duration::from_secs(1);

/// A recent value for each topic.
#[derive(Default)]
pub(super) struct Recent<T>(Mutex<BTreeMap<String, (Instant, T)>>);

impl<T: Clone> Recent<T> {
    pub(super) fn get(&self, topic: &str) -> Option<T> {
        let known = lock(&self.0).get(topic).cloned();
        known.filter(|it| it.0.elapsed() < AGE_MAX).map(|it| it.1)
    }

    pub(super) fn set(&self, topic: &str, value: T) {
        let mut known = lock(&self.0);
        known.retain(|_, it| it.0.elapsed() < AGE_MAX);
        known.insert(topic.to_owned(), (clock::now(), value));
    }
}

/// What the queries of one catalog have found.
#[derive(Default)]
pub(super) struct Findings {
    losses: Losses,
    loss_notices: Recent<Option<String>>,
    /// The topics in which a scan has found no moment between two commits.
    pub(super) unsettled: Recent<()>,
}

impl Findings {
    /// Returns the notice for a table whose first records have expired.
    pub(super) async fn loss(
        &self,
        client: &Arc<Client>,
        topic: &str,
        may_be_stale: bool,
    ) -> Result<Option<String>> {
        if let Some(notice) = self.loss_notices.get(topic).filter(|_| may_be_stale) {
            return Ok(notice);
        }
        let notice = self.losses.notice(client, topic).await?;
        self.loss_notices.set(topic, notice.clone());
        Ok(notice)
    }
}
