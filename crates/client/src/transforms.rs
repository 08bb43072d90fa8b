//! What a topic's transforms have done with its records, summed over the brokers.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use thalweg_wire::messages::DescribeConfigsRequest;
use thalweg_wire::messages::describe_configs_request::DescribeConfigsResource;

use crate::admin::RESOURCE_TYPE_TOPIC;
use crate::{Client, ClientError};

/// A broker describes this read-only topic config only if a request names it. Its value is the
/// broker's own list of [`TransformStatus`], as JSON.
pub const STATUS_CONFIG: &str = "thalweg.transforms.status";

/// The topic configs that hold a chain of steps.
pub const CHAIN_CONFIGS: [&str; 2] = ["produce.transforms", "view.transforms"];

/// How long each broker may take to respond.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// The counters of one transform, since it was set or the broker was started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TransformStatus {
    /// `produce`, `view`, or `client` for the chains that Fluvio clients send.
    pub kind: String,
    /// The records that entered the chain.
    pub read: u64,
    /// The records that left it.
    pub passed: u64,
    /// The records that a step dropped, as it is meant to.
    pub filtered: u64,
    /// The records that were unreadable or rejected.
    pub failed: u64,
    /// The newest error.
    pub last_error: Option<String>,
    /// Its time, in milliseconds since 1970.
    pub last_error_ms: Option<i64>,
    /// The brokers whose records are missing from a sum, because they did not report.
    pub missing_brokers: Vec<i32>,
}

impl TransformStatus {
    /// Adds the counters of another status, and keeps the newer error.
    pub fn add(&mut self, other: Self) {
        self.read = self.read.saturating_add(other.read);
        self.passed = self.passed.saturating_add(other.passed);
        self.filtered = self.filtered.saturating_add(other.filtered);
        self.failed = self.failed.saturating_add(other.failed);
        if other.last_error_ms >= self.last_error_ms {
            (self.last_error, self.last_error_ms) = (other.last_error, other.last_error_ms);
        }
    }
}

impl Client {
    /// The status of a topic's transforms. Every broker is asked, because partitions move.
    pub async fn transform_status(&self, topic: &str) -> Result<Vec<TransformStatus>, ClientError> {
        let metadata = self.metadata(Some(&[]), false).await?;
        let live = Vec::from_iter(metadata.brokers.iter().map(|it| it.node_id));
        let described = self.topic(topic).await?;
        let replicas = described.partitions.iter().flat_map(|it| &it.replicas);
        let mut missing = Vec::from_iter(replicas.copied().filter(|id| !live.contains(id)));

        let mut sums: Vec<TransformStatus> = Vec::new();
        for broker in live {
            let request = Box::pin(self.transform_status_at(broker, topic));
            let Ok(Some(report)) = tokio::time::timeout(STATUS_TIMEOUT, request).await else {
                missing.push(broker);
                continue;
            };
            for status in report {
                match sums.iter_mut().find(|sum| sum.kind == status.kind) {
                    Some(sum) => sum.add(status),
                    None => sums.push(status),
                }
            }
        }
        missing.sort_unstable();
        missing.dedup();
        for sum in &mut sums {
            sum.missing_brokers.clone_from(&missing);
        }
        Ok(sums)
    }

    async fn transform_status_at(&self, broker: i32, topic: &str) -> Option<Vec<TransformStatus>> {
        let request = DescribeConfigsRequest {
            resources: vec![DescribeConfigsResource {
                resource_type: RESOURCE_TYPE_TOPIC,
                resource_name: topic.into(),
                configuration_keys: Some(vec![STATUS_CONFIG.into()]),
            }],
            ..DescribeConfigsRequest::default()
        };
        let connection = self.broker(broker).await.ok()?;
        let response = connection.send(&request).await.ok()?;
        let config = response.results.first()?.configs.first()?;
        serde_json::from_str(config.value.as_deref()?).ok()
    }
}
