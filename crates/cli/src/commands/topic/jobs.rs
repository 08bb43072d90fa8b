//! Finds the jobs of `thalweg-flow` that use a topic, in the reports of their workers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use thalweg_client::{Client, FetchError, Fetcher, FetcherConfig, Pool, TopicPartition};

/// A deletion waits at most this long for the reports.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The process of `thalweg-flow run` is considered gone when its last report is this old.
const REPORT_AGE_MS_MAX: i64 = 15_000;

#[derive(Deserialize)]
struct Report {
    reported_at_ms: i64,
    /// A final `*` marks a prefix.
    topics: Vec<String>,
}

impl Report {
    fn uses(&self, topic: &str) -> bool {
        self.topics.iter().any(|name| {
            name == topic
                || name
                    .strip_suffix('*')
                    .is_some_and(|it| topic.starts_with(it))
        })
    }
}

/// Returns each job, in words, with each of the topics that it uses. It searches the pools that the
/// user may read.
pub(crate) async fn uses(client: &Arc<Client>, topics: &[String]) -> BTreeSet<(String, String)> {
    let mut uses = BTreeSet::new();
    let search = async {
        let all = client.all_topics().await.unwrap_or_default();
        let exists = |name: &str| all.iter().any(|it| it.name == name);
        let pools = Pool::among(all.iter().map(|it| &*it.name));
        for pool in pools.iter().filter(|it| exists(&it.status_topic())) {
            for (key, value) in latest_values(client, &pool.status_topic())
                .await
                .unwrap_or_default()
            {
                let Ok(report) = serde_json::from_slice::<Report>(&value) else {
                    continue;
                };
                let age_ms = crate::clock::now().0.saturating_sub(report.reported_at_ms);
                let job = match key.strip_suffix("/run") {
                    Some(_) if age_ms >= REPORT_AGE_MS_MAX => continue,
                    name => name.unwrap_or(&key),
                };
                let place = (!pool.is_default()).then(|| format!(" of pool '{pool}'"));
                let place = place.unwrap_or_default();
                for topic in topics.iter().filter(|it| exists(it) && report.uses(it)) {
                    uses.insert((format!("job '{job}'{place}"), topic.clone()));
                }
            }
        }
    };
    tokio::time::timeout(TIMEOUT, search).await.ok();
    uses
}

/// Returns the last value of each key, which is empty for a tombstone.
async fn latest_values(
    client: &Arc<Client>,
    topic: &str,
) -> Result<BTreeMap<String, Vec<u8>>, FetchError> {
    let mut values = BTreeMap::new();
    let bounds = client.bounds(topic, &[0]).await?;
    let mut unread = bounds.get(&0).map_or(0..0, |it| it.start..it.end);
    let mut fetcher = Fetcher::new(Arc::clone(client), FetcherConfig::default());
    fetcher.seek(TopicPartition::new(topic, 0), unread.start);
    while !unread.is_empty() {
        for response in fetcher.poll().await? {
            response.for_each(|record| {
                let key = String::from_utf8_lossy(record.key.unwrap_or_default());
                values.insert(key.into_owned(), record.value.unwrap_or_default().to_vec());
                Ok::<_, FetchError>(())
            })?;
            unread.start = response.next_offset;
        }
    }
    Ok(values)
}
