//! The page of `/metrics`, in Prometheus' text format.

#[macro_use]
mod families;

mod edge;
mod exposition;
mod kafka;
mod push;
mod resources;
mod text;

use std::io;
use std::rc::Rc;

use tokio::sync::mpsc;
use tokio::task::yield_now;

pub(super) use self::exposition::Names;
pub(crate) use self::push::push_metrics;
pub(super) use self::text::write;
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::config::BrokerConfig;
use crate::coordinators::Coordinators;
use crate::edge::Edges;
use crate::kafka::KafkaApi;
use crate::links::Links;
use crate::metrics::Metrics;
use crate::net::Network;
use crate::partition::Partitions;
use crate::peers::Peers;
use crate::telemetry::Telemetry;
use crate::tiered::Tiered;

/// The services that metrics are read from.
#[derive(Debug)]
pub(crate) struct Exporter {
    pub(crate) clock: Clock,
    pub(crate) config: Rc<BrokerConfig>,
    pub(crate) metrics: Rc<Metrics>,
    pub(crate) network: Rc<Network>,
    pub(crate) peers: Rc<Peers>,
    pub(crate) partitions: Rc<Partitions>,
    pub(crate) cluster: Rc<Cluster>,
    pub(crate) coordinators: Rc<Coordinators>,
    pub(crate) tiered: Rc<Tiered>,
    pub(crate) edges: Rc<Edges>,
    pub(crate) links: Rc<Links>,
    pub(crate) telemetry: Rc<Telemetry>,
    pub(crate) kafka: Rc<KafkaApi>,
}

/// A response body that is sent in pieces as it is written.
#[derive(Debug)]
pub(super) struct Body(pub(super) mpsc::Sender<String>);

impl Body {
    /// Sends a piece, then yields so that requests are served in between.
    async fn send(&mut self, piece: String) -> io::Result<()> {
        self.0.send(piece).await.map_err(io::Error::other)?;
        yield_now().await;
        Ok(())
    }
}
