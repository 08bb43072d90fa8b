//! The nodes of a cluster share one bucket. The controller compares their settings, and records the
//! topics that use it.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use thalweg_metadata::MetadataImage;
use thalweg_model::{BrokerId, Uuid};
use thalweg_replica::TierStatus;
use thalweg_tiering::names;
use tokio::time::{sleep, timeout};

use super::bucket::Bucket;
use super::{TierError, Tiered};
use crate::limits::{CONTROLLER_TIMEOUT, MAINTENANCE_INTERVAL, TIER_COMPARE_PAUSE};
use crate::peers::{Subject, subjects};

const YES: &str = "+";

pub(super) fn listen(tiered: &Rc<Tiered>) {
    let location = Bytes::from(format!("{YES}{}", tiered.config.bucket_location()));
    tiered
        .peers
        .on_request(subjects::BUCKET_LOCATION, move |caller, _| {
            let response = caller.is_member.then(|| location.clone());
            std::future::ready(response.unwrap_or_default())
        });
    let weak = Rc::downgrade(tiered);
    tiered
        .peers
        .on_request(subjects::TOPIC_RELEASED, move |caller, request| {
            let id = request[..].try_into().ok().map(Uuid::from_bytes);
            let target = weak.upgrade().filter(|_| caller.is_member).zip(id);
            let is_released = target.is_some_and(|(tiered, id)| tiered.is_released(id));
            std::future::ready(Bytes::from(if is_released { YES } else { "" }))
        });
}

/// While this node is the controller, keeps the metadata log's bucket and tiered topics up to date.
pub(super) async fn record_bucket_loop(tiered: Rc<Tiered>) {
    let mut compared = Vec::new();
    loop {
        let changed = tiered.cluster.image_changed();
        let image = tiered.cluster.image();
        if tiered.cluster.is_controller() {
            tiered.record_topics().await;
        }
        if tiered.cluster.is_controller() && image.shares_bucket() {
            // Settings change only with a restart.
            let incarnations: Vec<_> = image.nodes().map(|node| node.incarnation).collect();
            if incarnations != compared && tiered.compare_buckets(&image).await.is_some() {
                compared = incarnations;
            }
        } else {
            compared.clear();
        }
        sleep(TIER_COMPARE_PAUSE).await;
        let _elapsed = timeout(MAINTENANCE_INTERVAL, changed).await;
    }
}

impl Tiered {
    /// The prefix of a partition's objects.
    pub(super) fn folder(&self, status: &TierStatus) -> String {
        let image = self.cluster.image();
        let recorded = image.tiered_topics().get(&status.partition.topic);
        let name = recorded.map_or(&*status.topic_name, |name| name);
        names::folder(name, status.partition)
    }

    /// The bucket, if this node may change it.
    pub(super) fn writable_bucket(&self) -> Result<Arc<Bucket>, TierError> {
        let bucket = self.bucket()?;
        self.ownership.require()?;
        let (image, own) = (self.cluster.image(), self.config.bucket_location());
        match image.bucket() {
            Some(chosen) if chosen == own => Ok(bucket),
            None if !image.shares_bucket() => Ok(bucket),
            Some(chosen) => Err(TierError::OtherBucket(own, chosen.to_owned())),
            None => Err(TierError::NotRecorded),
        }
    }

    /// The bucket, if this node may upload for a topic: the topic's record must be there for its
    /// removal.
    pub(super) fn bucket_for(&self, topic: Uuid) -> Result<Arc<Bucket>, TierError> {
        let (bucket, image) = (self.writable_bucket()?, self.cluster.image());
        if !image.tiered_topics().contains_key(&topic) {
            return Err(TierError::NotRecorded);
        }
        Ok(bucket)
    }

    fn is_released(&self, topic: Uuid) -> bool {
        self.cluster.image().topic_by_id(topic).is_none()
            && !self.cluster.has_replicas_to_remove()
            && !self.uploading.borrow().values().any(|id| *id == topic)
    }

    /// Whether no node can upload for a deleted topic any more.
    pub(super) async fn is_released_everywhere(&self, topic: Uuid) -> bool {
        let request = Bytes::copy_from_slice(topic.as_bytes());
        let responses = self
            .request_all_peers(subjects::TOPIC_RELEASED, request)
            .await;
        responses.is_some() && self.is_released(topic)
    }

    /// Sends a request to all other nodes, and returns the text after [`YES`] in each response.
    async fn request_all_peers(
        &self,
        subject: Subject,
        request: Bytes,
    ) -> Option<BTreeMap<BrokerId, String>> {
        let image = self.cluster.image();
        let mut responses = BTreeMap::new();
        for (node, _) in image.quorum().members() {
            if node == self.cluster.node_id() {
                continue;
            }
            self.cluster.is_live(node).then_some(())?;
            let pending = (self.peers).request(node, subject, request.clone(), CONTROLLER_TIMEOUT);
            let response = pending.await.ok()?;
            let text = str::from_utf8(&response).ok()?.strip_prefix(YES)?;
            responses.insert(node, text.to_owned());
        }
        Some(responses)
    }

    /// Compares the buckets of all nodes and records the result. Returns `None` if it has to be
    /// retried.
    async fn compare_buckets(&self, image: &MetadataImage) -> Option<()> {
        let own = self.config.bucket_location();
        if own.is_empty() && image.bucket().is_none() {
            return Some(());
        }
        let mut locations = self
            .request_all_peers(subjects::BUCKET_LOCATION, Bytes::new())
            .await?;
        for (node, location) in locations.iter().filter(|(_, other)| **other != own) {
            tracing::warn!(
                "tiered storage needs the same endpoint, bucket and prefix on all nodes, but this node has \"{own}\" and node {node} has \"{location}\""
            );
        }
        locations.insert(self.cluster.node_id(), own);
        let chosen = self
            .cluster
            .command(|controller| controller.choose_bucket(&locations));
        chosen.await.ok()
    }
}
