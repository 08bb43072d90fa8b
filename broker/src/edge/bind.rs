//! Binds and releases the topics of edge nodes, on the core's controller.

use std::collections::BTreeMap;

use thalweg_link::survey::{self, Bound};
use thalweg_metadata::controller::{EdgeClaim, Refusal, core_topic};
use thalweg_model::Offset;

use super::Edges;
use crate::random::random_uuid;

impl Edges {
    pub(crate) async fn bind(&self, claim: &EdgeClaim) -> Result<(), Refusal> {
        let (image, name) = (self.cluster.image(), core_topic(&claim.edge, &claim.topic));
        let needs_ends = image.topic(&name).is_some_and(|topic| {
            let bound = image.edge_binding(topic.id);
            bound.is_none_or(|bound| bound.is_released)
        });
        let mut ends = BTreeMap::new();
        if let Some(local) = self.local.get().filter(|_| needs_ends)
            && let Ok(catalog) = survey::catalog(local, Some(&[&name])).await
        {
            let found = survey::offsets(local, &catalog, Bound::End).await;
            ends.extend(
                found
                    .iter()
                    .map(|(id, &end)| (id.partition, Offset::new(end))),
            );
        }

        let bound = self
            .cluster
            .command(|controller| controller.bind_edge(claim, &ends, random_uuid));
        bound.await.map_err(|error| error.refusal())?
    }

    pub(crate) async fn release(&self, edge: &str, principal: Option<&str>) -> Result<(), Refusal> {
        let released = self
            .cluster
            .command(|controller| controller.release_edge(edge, principal));
        released.await.map_err(|error| error.refusal())?
    }
}
