//! Topics, partitions and nodes as Fluvio's clients know them.
//!
//! A client that looks for its way is told that this node leads everything: what it asks goes on to whoever does. Fluvio's producers give
//! up a batch for which they are told of another leader. Whoever asks for a list sees who does lead.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use thalweg_metadata::config::{ConfigLayers, TopicCompression, TopicConfig};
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
use super::neighbours::Neighbours;
use crate::kafka::rights::Rights;

/// Where clients look for who keeps their consumers' offsets. There is no such topic, but without one that they see, clients wait for
/// a minute before they do anything.
pub(super) const CONSUMERS_TOPIC: &str = "consumer-offset";

/// Nobody counts a partition's bytes.
const BYTES_NOT_COUNTED: i64 = -2;

/// An offset that is not told.
const UNKNOWN: i64 = -1;

/// What a client wants to know about partitions for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum View {
    /// It watches, to find out where to read and write.
    Way,
    /// It shows them to somebody.
    List,
}

/// What topics and their partitions have in common.
#[derive(Default)]
struct Shape {
    /// The topic, unless it is only said to be there.
    topic: Option<Arc<TopicImage>>,
    name: Str,
    partitions: u32,
    replicas: u32,
    system: bool,
    cleanup: Option<Cleanup>,
    storage: Option<Storage>,
    codec: TopicCodec,
}

fn shape(topic: &Arc<TopicImage>, config: &TopicConfig) -> Shape {
    let replicas = topic.partitions.first().map_or(1, |of| of.replicas.len());
    Shape {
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
fn shapes(fluvio: &FluvioApi, rights: Option<&Rights>) -> Vec<Shape> {
    let image = fluvio.cluster.image();
    let layers = ConfigLayers::new(
        &image,
        fluvio.cluster.node_id(),
        fluvio.cluster.static_configs(),
    );
    let allows = |operation, name: &str| rights.is_none_or(|rights| rights.topic(operation, name));
    let shape = |topic: &Arc<TopicImage>| {
        let mut shape = shape(topic, &layers.topic_config(&topic.name));
        // The codec stays: producers need it.
        if !allows(Operation::DescribeConfigs, &topic.name) {
            (shape.cleanup, shape.storage) = (None, None);
        }
        shape
    };
    let visible = image
        .topics()
        .filter(|topic| allows(Operation::Describe, &topic.name));
    let mut shapes: Vec<_> = visible.map(shape).collect();
    if shapes.iter().all(|shape| &*shape.name != CONSUMERS_TOPIC) {
        shapes.push(Shape {
            name: Str::from_static(CONSUMERS_TOPIC),
            partitions: 1,
            replicas: 1,
            system: true,
            ..Shape::default()
        });
    }
    shapes
}

impl Shape {
    /// The nodes that have a partition, as a client is told.
    fn homes(&self, fluvio: &FluvioApi, partition: u32, view: View) -> Vec<i32> {
        let partition = usize::try_from(partition).unwrap_or(usize::MAX);
        let partitions = self.topic.iter().filter(|_| view == View::List);
        let partition = partitions.flat_map(|topic| topic.partitions.get(partition));
        let homes: Vec<_> = partition.flat_map(|of| of.brokers()).collect();
        if homes.is_empty() {
            vec![fluvio.cluster.node_id().0]
        } else {
            homes.into_iter().map(|home| home.0).collect()
        }
    }

    /// Who leads a partition, as a client is told; none if nobody does.
    fn leader(&self, fluvio: &FluvioApi, partition: u32, view: View) -> Option<i32> {
        let own = fluvio.cluster.node_id();
        let leader = match (&self.topic, view) {
            (Some(topic), View::List) => fluvio
                .cluster
                .leader_of(&topic.name, i32::try_from(partition).unwrap_or(i32::MAX)),
            (None, View::List) | (_, View::Way) => Some(own),
        };
        leader.map(|leader| leader.0)
    }
}

/// All topics.
pub(super) fn topics(
    fluvio: &FluvioApi,
    rights: Option<&Rights>,
    view: View,
) -> Vec<Object<TopicSpec, TopicStatus>> {
    let topics = shapes(fluvio, rights).into_iter().map(|shape| {
        let homes = |partition| (partition, shape.homes(fluvio, partition, view));
        let replicas: Vec<_> = (0..shape.partitions).map(homes).collect();
        Object {
            name: shape.name,
            spec: TopicSpec {
                replicas: Replicas::Computed(PartitionCount {
                    partitions: shape.partitions,
                    replication_factor: shape.replicas,
                    ignore_rack: false,
                }),
                cleanup: shape.cleanup,
                storage: shape.storage,
                codec: shape.codec,
                system: shape.system,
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

/// All partitions.
pub(super) fn partitions(
    fluvio: &FluvioApi,
    rights: Option<&Rights>,
    view: View,
) -> Vec<Object<PartitionSpec, PartitionStatus>> {
    let partitions = shapes(fluvio, rights).into_iter().flat_map(|shape| {
        (0..shape.partitions).map(move |partition| {
            let leader = shape.leader(fluvio, partition, view);
            let homes = shape.homes(fluvio, partition, view);
            let live = homes
                .iter()
                .filter(|&&home| fluvio.cluster.is_live(BrokerId(home)));
            let live = u32::try_from(live.count()).unwrap_or(u32::MAX);
            let state = match leader {
                Some(_) => state::PARTITION_ONLINE,
                None => state::PARTITION_LEADER_OFFLINE,
            };
            let leader = leader.unwrap_or(homes[0]);
            Object {
                name: Str::from(format!("{}-{partition}", shape.name)),
                spec: PartitionSpec {
                    leader,
                    replicas: homes,
                    cleanup: shape.cleanup.clone(),
                    storage: shape.storage.clone(),
                    codec: shape.codec,
                    system: shape.system,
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
    neighbours: &Neighbours,
) -> Vec<Object<SpuSpec, SpuStatus>> {
    let image = fluvio.cluster.image();
    let spus = image.brokers().map(|broker| {
        let id = broker.id.0;
        let door = if broker.id == fluvio.cluster.node_id() {
            Some(own.clone())
        } else {
            neighbours.door(broker.id)
        };
        let door = door.unwrap_or_else(|| Address {
            host: String::new(),
            port: own.port,
        });
        let host = if door.host.is_empty() {
            // Where its clients of Kafka reach it, theirs do, too.
            broker
                .endpoints
                .first()
                .map_or("", |endpoint| &endpoint.host)
        } else {
            &door.host
        };
        let spec = SpuSpec {
            id,
            public: PublicEndpoint {
                port: door.port,
                ingress: vec![Ingress {
                    host: Some(Str::from(host)),
                    ip: None,
                }],
                encryption: 0,
            },
            private: Endpoint {
                port: door.port,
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

/// Names of the system's topics.
pub(super) fn system_topics(fluvio: &FluvioApi, rights: Option<&Rights>) -> BTreeSet<Str> {
    let system = shapes(fluvio, rights)
        .into_iter()
        .filter(|shape| shape.system);
    system.map(|shape| shape.name).collect()
}
