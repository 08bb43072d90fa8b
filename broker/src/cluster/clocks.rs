//! What the clocks of the nodes show goes from each to the others.

use std::rc::Rc;

use bytes::Bytes;
use prost::Message;
use thalweg_cluster::clocks::COMPARED_EVERY;
use thalweg_cluster::message::{self, Clock};
use thalweg_model::{BrokerId, Timestamp};
use tokio::time::sleep;

use super::Cluster;
use crate::peers::Subject;

/// A node says what its clock shows: [`Clock`].
pub(super) const CLOCK: Subject = Subject(10);

/// Says what time it is as long as the node runs.
pub(super) async fn keep_comparing(cluster: Rc<Cluster>) {
    loop {
        let Timestamp(shows) = cluster.clock.now().wall;
        let said: Bytes = Clock { shows }.encode_to_vec().into();
        for &other in cluster.others.borrow().iter() {
            cluster.peers.notify(other, CLOCK, said.clone());
        }
        sleep(COMPARED_EVERY).await;
    }
}

impl Cluster {
    /// Takes what another node says that its clock shows.
    pub(super) fn hear_clock(&self, from: BrokerId, said: Bytes) {
        let Some(Clock { shows }) = message::read(said) else {
            return;
        };
        let mut clocks = self.clocks.borrow_mut();
        if let Some(news) = clocks.hear(from, Timestamp(shows), self.clock.now()) {
            tracing::warn!("{news}");
        }
    }
}
