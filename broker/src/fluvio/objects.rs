//! Describes topics, partitions and nodes as Fluvio objects.
//!
//! A watch reports this node as the leader of all partitions, and the node forwards requests to the
//! real leaders. Fluvio's producers would drop a batch that a former leader refuses. A List request
//! shows the real leaders.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use thalweg_metadata::config::{ConfigLayers, ConfigResource, TopicCompression, TopicConfig};
use thalweg_metadata::image::TopicImage;
use thalweg_metadata::start::Address;
use thalweg_model::BrokerId;
use thalweg_model::acl::Operation;
use thalweg_model::compression::Compression;
use thalweg_wire::Str;
use thalweg_wire::fluvio::Pairs;
use thalweg_wire::fluvio::objects::{
    Cleanup, Endpoint, Ingress, ModuleSummary, NoStatus, Object, PartitionCount, PartitionSpec,
    PartitionStatus, PublicEndpoint, ReplicaStatus, Replicas, SmartModuleSpec, SpuSpec, SpuStatus,
    Storage, TopicCodec, TopicSpec, TopicStatus, state,
};

use super::FluvioApi;
use super::peer_addresses::PeerAddresses;
use crate::kafka::rights::Rights;

/// Clients send their consumer offsets to the leader of this topic. It does not exist here, but a
/// client that does not see it waits for a minute.
pub(super) const CONSUMERS_TOPIC: &str = "consumer-offset";

/// Fluvio's value for a partition whose size is not reported.
const BYTES_NOT_COUNTED: i64 = -2;

/// An offset that is not reported.
const UNKNOWN: i64 = -1;

/// The purpose for which a client lists partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum View {
    /// It watches them, to route its reads and writes.
    Routing,
    /// It shows them to a user.
    List,
}

/// The fields that the objects of a topic and of its partitions share.
#[derive(Default)]
struct TopicSummary {
    /// None for [`CONSUMERS_TOPIC`] if no such topic exists.
    topic: Option<Arc<TopicImage>>,
    name: Str,
    partitions: u32,
    replicas: u32,
    system: bool,
    cleanup: Option<Cleanup>,
    storage: Option<Storage>,
    codec: TopicCodec,
}

fn summary(topic: &Arc<TopicImage>, config: &TopicConfig) -> TopicSummary {
    let replicas = topic
        .partitions
        .first()
        .map_or(1, |partition| partition.replicas.len());
    TopicSummary {
        topic: Some(Arc::clone(topic)),
        name: Str::from(&*topic.name),
        partitions: u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
        replicas: u32::try_from(replicas).unwrap_or(1).max(1),
        system: topic.is_internal() || topic.name.starts_with("__"),
        cleanup: config.retention_ms.map(|ms| Cleanup {
            kind: 0,
            retention_seconds: u32::try_from(ms / 1_000).unwrap_or(u32::MAX),
        }),
        storage: Some(Storage {
            segment_bytes: Some(config.segment_bytes),
            partition_bytes_max: config.retention_bytes,
        }),
        codec: match config.compression {
            TopicCompression::Producer => TopicCodec::Any,
            TopicCompression::Codec(Compression::None) => TopicCodec::None,
            TopicCompression::Codec(Compression::Gzip) => TopicCodec::Gzip,
            TopicCompression::Codec(Compression::Snappy) => TopicCodec::Snappy,
            TopicCompression::Codec(Compression::Lz4) => TopicCodec::Lz4,
            TopicCompression::Codec(Compression::Zstd) => TopicCodec::Zstd,
        },
    }
}

/// The topics that the client may describe.
fn summaries(fluvio: &FluvioApi, rights: Option<&Rights>) -> Vec<TopicSummary> {
    let image = fluvio.cluster.image();
    let layers = ConfigLayers::new(
        &image,
        fluvio.cluster.node_id(),
        fluvio.cluster.static_configs(),
    );
    let allows = |operation, name: &str| rights.is_none_or(|rights| rights.topic(operation, name));
    // Resolving a config is the most costly part, and most topics have the same overrides.
    let mut configs = BTreeMap::new();
    let summary = |topic: &Arc<TopicImage>| {
        let overrides = image.configs(&ConfigResource::Topic((&*topic.name).into()));
        let config = configs
            .entry(overrides)
            .or_insert_with(|| layers.topic_config_of(overrides));
        let mut summary = summary(topic, config);
        // The codec stays: producers need it.
        if !allows(Operation::DescribeConfigs, &topic.name) {
            (summary.cleanup, summary.storage) = (None, None);
        }
        summary
    };
    let visible = image
        .topics()
        .filter(|topic| allows(Operation::Describe, &topic.name));
    let mut summaries: Vec<_> = visible.map(summary).collect();
    if summaries
        .iter()
        .all(|summary| &*summary.name != CONSUMERS_TOPIC)
    {
        summaries.push(TopicSummary {
            name: Str::from_static(CONSUMERS_TOPIC),
            partitions: 1,
            replicas: 1,
            system: true,
            ..TopicSummary::default()
        });
    }
    summaries
}

impl TopicSummary {
    /// The brokers that are reported as a partition's replicas.
    fn brokers_of(&self, fluvio: &FluvioApi, partition: u32, view: View) -> Vec<i32> {
        let partition = usize::try_from(partition).unwrap_or(usize::MAX);
        let partitions = self.topic.iter().filter(|_| view == View::List);
        let partition = partitions.flat_map(|topic| topic.partitions.get(partition));
        let brokers: Vec<_> = partition
            .flat_map(|partition| partition.brokers())
            .collect();
        if brokers.is_empty() {
            vec![fluvio.cluster.node_id().0]
        } else {
            brokers.into_iter().map(|broker| broker.0).collect()
        }
    }

    /// The broker that is reported as a partition's leader, if it has one.
    fn leader(&self, fluvio: &FluvioApi, partition: u32, view: View) -> Option<i32> {
        let own = fluvio.cluster.node_id();
        let leader = match (&self.topic, view) {
            (Some(topic), View::List) => fluvio
                .cluster
                .leader_of(&topic.name, i32::try_from(partition).unwrap_or(i32::MAX)),
            (None, View::List) | (_, View::Routing) => Some(own),
        };
        leader.map(|leader| leader.0)
    }
}

pub(super) fn topics(
    fluvio: &FluvioApi,
    rights: Option<&Rights>,
    view: View,
) -> Vec<Object<TopicSpec, TopicStatus>> {
    let topics = summaries(fluvio, rights).into_iter().map(|summary| {
        let brokers_of = |partition| (partition, summary.brokers_of(fluvio, partition, view));
        let replicas: Vec<_> = (0..summary.partitions).map(brokers_of).collect();
        Object {
            name: summary.name,
            spec: TopicSpec {
                replicas: Replicas::Computed(PartitionCount {
                    partitions: summary.partitions,
                    replication_factor: summary.replicas,
                    ignore_rack: false,
                }),
                cleanup: summary.cleanup,
                storage: summary.storage,
                codec: summary.codec,
                system: summary.system,
                ..TopicSpec::default()
            },
            status: TopicStatus {
                state: state::TOPIC_PROVISIONED,
                replicas: Pairs(replicas),
                ..TopicStatus::default()
            },
        }
    });
    topics.collect()
}

pub(super) fn partitions(
    fluvio: &FluvioApi,
    rights: Option<&Rights>,
    view: View,
) -> Vec<Object<PartitionSpec, PartitionStatus>> {
    let partitions = summaries(fluvio, rights).into_iter().flat_map(|summary| {
        (0..summary.partitions).map(move |partition| {
            let leader = summary.leader(fluvio, partition, view);
            let brokers = summary.brokers_of(fluvio, partition, view);
            let live = brokers
                .iter()
                .filter(|&&broker| fluvio.cluster.is_live(BrokerId(broker)));
            let live = u32::try_from(live.count()).unwrap_or(u32::MAX);
            let state = match leader {
                Some(_) => state::PARTITION_ONLINE,
                None => state::PARTITION_LEADER_OFFLINE,
            };
            let leader = leader.unwrap_or(brokers[0]);
            Object {
                name: Str::from(format!("{}-{partition}", summary.name)),
                spec: PartitionSpec {
                    leader,
                    replicas: brokers,
                    cleanup: summary.cleanup.clone(),
                    storage: summary.storage.clone(),
                    codec: summary.codec,
                    system: summary.system,
                    ..PartitionSpec::default()
                },
                status: PartitionStatus {
                    state,
                    leader: ReplicaStatus {
                        spu: leader,
                        high_watermark: UNKNOWN,
                        log_end: UNKNOWN,
                    },
                    live_replicas: live,
                    bytes: BYTES_NOT_COUNTED,
                    ..PartitionStatus::default()
                },
            }
        })
    });
    partitions.collect()
}

/// All nodes; a client reaches this one at `own`.
pub(super) fn spus(
    fluvio: &FluvioApi,
    own: &Address,
    peer_addresses: &PeerAddresses,
) -> Vec<Object<SpuSpec, SpuStatus>> {
    let image = fluvio.cluster.image();
    let spus = image.brokers().map(|broker| {
        let id = broker.id.0;
        let address = if broker.id == fluvio.cluster.node_id() {
            Some(own.clone())
        } else {
            peer_addresses.address(broker.id)
        };
        let address = address.unwrap_or_else(|| Address {
            host: String::new(),
            port: own.port,
        });
        let host = if address.host.is_empty() {
            // The node advertises no host for Fluvio, so use that of its Kafka listener.
            broker
                .endpoints
                .first()
                .map_or("", |endpoint| &endpoint.host)
        } else {
            &address.host
        };
        let spec = SpuSpec {
            id,
            public: PublicEndpoint {
                port: address.port,
                ingress: vec![Ingress {
                    host: Some(Str::from(host)),
                    ip: None,
                }],
                encryption: 0,
            },
            private: Endpoint {
                port: address.port,
                host: Str::from(host),
                encryption: 0,
            },
            rack: broker.rack.as_deref().map(Str::from),
            ..SpuSpec::default()
        };
        let state = if fluvio.cluster.is_live(broker.id) {
            state::SPU_ONLINE
        } else {
            state::SPU_OFFLINE
        };
        Object {
            name: Str::from(format!("spu-{id}")),
            spec,
            status: SpuStatus { state },
        }
    });
    spus.collect()
}

/// All SmartModules, without their code.
pub(super) fn smart_modules(
    fluvio: &FluvioApi,
    rights: Option<&Rights>,
) -> Vec<Object<SmartModuleSpec, NoStatus>> {
    if rights.is_some_and(|rights| !rights.cluster(Operation::Describe)) {
        return Vec::new();
    }
    let image = fluvio.cluster.image();
    let modules = image
        .smart_modules()
        .map(|module| smart_module(Str::from(&*module.name), module.bytes, Bytes::new()));
    modules.collect()
}

/// A SmartModule of so many bytes, with its code unless only a summary is wanted.
pub(super) fn smart_module(
    name: Str,
    wasm_bytes: u32,
    wasm: Bytes,
) -> Object<SmartModuleSpec, NoStatus> {
    Object {
        name,
        spec: SmartModuleSpec {
            summary: Some(ModuleSummary { wasm_bytes }),
            wasm,
            ..SmartModuleSpec::default()
        },
        status: NoStatus,
    }
}

/// The names of the internal topics.
pub(super) fn system_topics(fluvio: &FluvioApi, rights: Option<&Rights>) -> BTreeSet<Str> {
    let system = summaries(fluvio, rights)
        .into_iter()
        .filter(|summary| summary.system);
    system.map(|summary| summary.name).collect()
}
