//! Constructs the services bottom-up and connects their hooks.

use std::pin::Pin;
use std::rc::Rc;

use anyhow::Context;
use bytes::Bytes;
use thalweg_cluster::message::Forward;
use thalweg_log::GroupId;
use thalweg_log::disk::RealDisk;
use thalweg_metadata::image::TopicImage;
use thalweg_model::Uuid;
use thalweg_replica::Shard;

use crate::cluster::{Cluster, Hooks};
use crate::config::BrokerConfig;
use crate::coordinators::Coordinators;
use crate::edge::Edges;
use crate::environment::Environment;
use crate::fluvio::FluvioApi;
use crate::http::{Exporter, push_metrics};
use crate::kafka::{Backend, KafkaApi, forward};
use crate::limits::PEER_OVERHEAD_BYTES_MAX;
use crate::links::Links;
use crate::net::Network;
use crate::net::threads::Threads;
use crate::partition::{Partitions, housekeeping};
use crate::peers::{ClusterName, Identity, Peers, Transport, tls_transport};
use crate::random::{RandomError, random_bytes};
use crate::records::read::Reader;
use crate::records::write::Writer;
use crate::security::{jwks, watch_certificates};
use crate::shares::Shares;
use crate::storage::data_dir::DataDir;
use crate::task::spawn_local;
use crate::telemetry::Telemetry;
use crate::tiered::Tiered;
use crate::transform::Transforms;

/// The services of a running broker. No service refers to this.
pub(super) struct Services {
    pub(super) env: Environment,
    network: Rc<Network>,
    partitions: Rc<Partitions>,
    coordinators: Rc<Coordinators>,
    telemetry: Rc<Telemetry>,
    tiered: Rc<Tiered>,
    transforms: Rc<Transforms>,
    writer: Rc<Writer>,
    shares: Rc<Shares>,
    links: Rc<Links>,
    edges: Rc<Edges>,
    pub(super) peers: Rc<Peers>,
    pub(super) cluster: Rc<Cluster>,
    pub(super) kafka: Rc<KafkaApi>,
}

impl Services {
    pub(super) fn new(
        env: Environment,
        data: &DataDir,
        shard: Shard<RealDisk>,
    ) -> anyhow::Result<Rc<Self>> {
        let threads = Threads::start(env.config.network_threads()).map(Rc::new).context(
            "cannot start the network threads; check thalweg.network.threads and the limits on processes and open files",
        )?;
        let network = Network::new(&env, &threads);
        let peers = Rc::new(
            peers(&env.config, data)?
                .with_threads(threads)
                .with_bulk_bytes_max(env.config.memory().peer_queue()),
        );

        let partitions = Partitions::start(&env, &peers, shard)
            .context("cannot start the I/O threads; check the limits on memory and processes")?;
        let cluster = Cluster::new(&env, &peers, &partitions);
        let coordinators = Coordinators::new(&env, &peers, &partitions, &cluster);
        let tiered = Tiered::new(&env, data.id, &peers, &partitions, &cluster)
            .map_err(anyhow::Error::msg)?;
        let transforms = Transforms::new(&env, &peers, &partitions, &cluster);

        let reader = Reader::new(&env, &partitions, &cluster, &tiered, &transforms);
        let writer = Writer::new(
            &env,
            &peers,
            &partitions,
            &cluster,
            &coordinators,
            &transforms,
            &reader,
        );

        let shares = Shares::new(&env, &peers, &partitions, &cluster, &coordinators, &reader);
        let telemetry = Telemetry::new(&env, &cluster).map_err(anyhow::Error::msg)?;
        let links = Links::new(&env, &peers, &partitions, &cluster);
        let edges = Edges::new(&env, &partitions, &cluster, &transforms, &reader)
            .map_err(anyhow::Error::msg)?;
        let backend = Backend {
            network: &network,
            peers: &peers,
            partitions: &partitions,
            cluster: &cluster,
            coordinators: &coordinators,
            transforms: &transforms,
            reader: &reader,
            writer: &writer,
            shares: &shares,
            links: &links,
            edges: &edges,
            telemetry: &telemetry,
        };

        let kafka = KafkaApi::new(&env, backend);
        let services = Rc::new(Self {
            env,
            network,
            peers,
            partitions,
            cluster,
            coordinators,
            telemetry,
            tiered,
            transforms,
            writer,
            shares,
            links,
            edges,
            kafka,
        });

        services.cluster.set_hooks(Rc::<Self>::downgrade(&services));
        Ok(services)
    }

    /// Starts the background tasks, once the metadata is current.
    pub(super) fn start(&self, data: &Rc<DataDir>) {
        self.coordinators.start();
        self.tiered.start();
        self.transforms.start();
        self.writer.start();
        self.shares
            .start(self.kafka.internal_client("thalweg-dead-letters"));
        self.kafka.start();
        let cluster = Rc::clone(&self.cluster);
        self.network.start_watchdog(move || cluster.has_peers());

        self.links.start(
            self.kafka
                .internal_client(thalweg_link::settings::CLIENT_ID),
        );
        let local = self.kafka.internal_client("thalweg-edge");
        self.edges.start(local, &self.writer, &data.path);
        spawn_local(push_metrics(self.exporter()));
        let (config, cluster) = (Rc::clone(&self.env.config), Rc::clone(&self.cluster));
        self.partitions
            .start_housekeeping(Rc::clone(data), move || config.compaction(&cluster.image()));
    }

    /// Starts the tasks that keep the listeners' signing keys and certificates current.
    pub(super) fn start_security(&self) {
        let config = Rc::clone(&self.env.config);
        let clock = self.env.clock;
        jwks::start_refresh(config.all_listener_security());
        spawn_local(async move {
            watch_certificates(config.certificates(), clock).await;
        });
    }

    /// Transfers leadership, closes connections and writes a checkpoint, so that the next start
    /// replays nothing.
    pub(super) async fn shut_down(&self) {
        self.telemetry.flush().await;
        let transferred = self.cluster.transfer_leadership().await;
        self.network.drain().drain_connections(transferred).await;
        // Clients were still served during the transfer.
        self.telemetry.flush().await;
        // Replication traffic would keep the journal busy.
        self.peers.shut_down();
        let save_history = self.cluster.stop_guard();
        // If entries are still only cached, the next start must check for a power loss.
        if housekeeping::final_checkpoint(&self.partitions).await {
            save_history.await;
        }
    }

    pub(super) fn exporter(&self) -> Exporter {
        Exporter {
            clock: self.env.clock,
            config: Rc::clone(&self.env.config),
            metrics: Rc::clone(&self.env.metrics),
            network: Rc::clone(&self.network),
            peers: Rc::clone(&self.peers),
            partitions: Rc::clone(&self.partitions),
            cluster: Rc::clone(&self.cluster),
            coordinators: Rc::clone(&self.coordinators),
            tiered: Rc::clone(&self.tiered),
            edges: Rc::clone(&self.edges),
            links: Rc::clone(&self.links),
            telemetry: Rc::clone(&self.telemetry),
            kafka: Rc::clone(&self.kafka),
        }
    }

    pub(super) fn fluvio(&self) -> Rc<FluvioApi> {
        Rc::new(FluvioApi {
            clock: self.env.clock,
            config: Rc::clone(&self.env.config),
            metrics: Rc::clone(&self.env.metrics),
            network: Rc::clone(&self.network),
            peers: Rc::clone(&self.peers),
            partitions: Rc::clone(&self.partitions),
            cluster: Rc::clone(&self.cluster),
            coordinators: Rc::clone(&self.coordinators),
            transforms: Rc::clone(&self.transforms),
            kafka: Rc::clone(&self.kafka),
        })
    }
}

impl Hooks for Services {
    fn topic_updated(&self, topic: &TopicImage) {
        self.transforms.topic_updated(topic);
    }

    fn removing_replicas(&self, groups: &[GroupId]) {
        self.tiered.schedule_removal(groups.iter().copied());
        for &group in groups {
            self.writer.partition_removed(group);
        }
    }

    fn topics_removed(&self, topics: &[&TopicImage]) {
        for topic in topics {
            self.transforms.topic_removed(topic.id);
        }
        self.coordinators.topics_removed(topics);
    }

    fn serve_forwarded(&self, request: Forward) -> Pin<Box<dyn Future<Output = Bytes>>> {
        forward::serve(Rc::clone(&self.kafka), request)
    }
}

fn peers(config: &BrokerConfig, data: &DataDir) -> Result<Peers, RandomError> {
    let identity = Identity {
        cluster: stored_cluster_name(data),
        node: config.node_id(),
        incarnation: Uuid::from_random(random_bytes()?),
        directory: data.id,
    };
    let guard = config.node_security();
    let transport = guard
        .certificates
        .as_ref()
        .map_or_else(Transport::plain, tls_transport)
        .with_tls_between_brokers(guard.between_brokers.as_ref().map(tls_transport));
    Ok(Peers::new(
        identity,
        config.socket_request_max_bytes() + PEER_OVERHEAD_BYTES_MAX,
        transport.with_sasl(guard.sasl.clone()),
    ))
}

/// The cluster that a directory is known to belong to.
fn stored_cluster_name(data: &DataDir) -> Option<ClusterName> {
    Some(ClusterName {
        id: data.cluster_id.clone()?,
        founding: data.founding_id?,
    })
}
