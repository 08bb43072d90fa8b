//! Fluvio's metadata objects: topics, partitions, data servers (SPUs), SmartModules and table
//! formats. Each has a name, a spec and a status.

use std::time::Duration;

use bytes::Bytes;

use super::field::{Field, Pairs, messages};
use crate::Str;
use crate::codec::{DecodeError, Decoder, Encoder, Malformed};

/// The open end of a field's version range.
const LATEST: i16 = i16::MAX;

/// A kind of object. Its label precedes the objects in a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Topics.
    Topic,
    /// Partitions of topics.
    Partition,
    /// Data servers.
    Spu,
    /// Manually registered data servers.
    CustomSpu,
    /// Groups of data servers.
    SpuGroup,
    /// SmartModules.
    SmartModule,
    /// Formats for displaying records as a table.
    TableFormat,
    /// Remote clusters for mirroring.
    Mirror,
}

impl Kind {
    const ALL: [Self; 8] = [
        Self::Topic,
        Self::Partition,
        Self::Spu,
        Self::CustomSpu,
        Self::SpuGroup,
        Self::SmartModule,
        Self::TableFormat,
        Self::Mirror,
    ];

    /// The kind with this label.
    #[must_use]
    pub fn from_label(label: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.label() == label)
    }

    /// The kind's label on the wire.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Topic => "Topic",
            Self::Partition => "Partition",
            Self::Spu => "SPU",
            Self::CustomSpu => "CustomSpu",
            Self::SpuGroup => "SpuGroup",
            Self::SmartModule => "SmartModule",
            Self::TableFormat => "TableFormat",
            Self::Mirror => "Mirror",
        }
    }
}

/// An object with its name and status.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Object<S, T> {
    /// Its name.
    pub name: Str,
    /// The desired state.
    pub spec: S,
    /// The observed state.
    pub status: T,
}

impl<S: Field, T: Field> Field for Object<S, T> {
    const WIRE_BYTES_MIN: usize = Str::WIRE_BYTES_MIN + S::WIRE_BYTES_MIN + T::WIRE_BYTES_MIN;

    fn read(d: &mut Decoder<'_>, version: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            name: Field::read(d, version)?,
            spec: Field::read(d, version)?,
            status: Field::read(d, version)?,
        })
    }

    fn write(&self, e: &mut Encoder, version: i16) {
        self.name.write(e, version);
        self.spec.write(e, version);
        self.status.write(e, version);
    }
}

/// An empty status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NoStatus;

impl Field for NoStatus {
    const WIRE_BYTES_MIN: usize = 0;

    fn read(_: &mut Decoder<'_>, _: i16) -> Result<Self, DecodeError> {
        Ok(Self)
    }

    fn write(&self, _: &mut Encoder, _: i16) {}
}

/// A topic's replica assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Replicas {
    /// An explicit assignment for each partition.
    Assigned(Vec<AssignedPartition>),
    /// Only the counts; the controller assigns the replicas.
    Computed(PartitionCount),
}

impl Default for Replicas {
    fn default() -> Self {
        Self::Computed(PartitionCount::default())
    }
}

impl Field for Replicas {
    const WIRE_BYTES_MIN: usize = 5;

    fn read(d: &mut Decoder<'_>, version: i16) -> Result<Self, DecodeError> {
        match u8::read(d, version)? {
            0 => Field::read(d, version).map(Self::Assigned),
            1 => Field::read(d, version).map(Self::Computed),
            // Variant 2, a mirror of another cluster, is not supported.
            _ => Err(d.malformed(Malformed::Tag)),
        }
    }

    fn write(&self, e: &mut Encoder, version: i16) {
        match self {
            Self::Assigned(partitions) => {
                0_u8.write(e, version);
                partitions.write(e, version);
            }
            Self::Computed(count) => {
                1_u8.write(e, version);
                count.write(e, version);
            }
        }
    }
}

/// A mirroring configuration. Fluvio's mirroring is not supported, so the type has no values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mirroring {}

impl Field for Mirroring {
    const WIRE_BYTES_MIN: usize = 1;

    fn read(d: &mut Decoder<'_>, _: i16) -> Result<Self, DecodeError> {
        Err(d.malformed(Malformed::Tag))
    }

    fn write(&self, _: &mut Encoder, _: i16) {
        match *self {}
    }
}

/// A topic's compression codec. Fluvio numbers these differently from the codecs of batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TopicCodec {
    /// No compression.
    None,
    /// gzip.
    Gzip,
    /// Snappy.
    Snappy,
    /// LZ4.
    Lz4,
    /// The producer chooses.
    #[default]
    Any,
    /// Zstandard.
    Zstd,
}

impl Field for TopicCodec {
    const WIRE_BYTES_MIN: usize = 1;

    fn read(d: &mut Decoder<'_>, version: i16) -> Result<Self, DecodeError> {
        Ok(match u8::read(d, version)? {
            0 => Self::None,
            1 => Self::Gzip,
            2 => Self::Snappy,
            3 => Self::Lz4,
            4 => Self::Any,
            5 => Self::Zstd,
            _ => return Err(d.malformed(Malformed::Tag)),
        })
    }

    fn write(&self, e: &mut Encoder, version: i16) {
        let discriminant: u8 = match self {
            Self::None => 0,
            Self::Gzip => 1,
            Self::Snappy => 2,
            Self::Lz4 => 3,
            Self::Any => 4,
            Self::Zstd => 5,
        };
        discriminant.write(e, version);
    }
}

/// The wire values of object states.
pub mod state {
    /// A topic whose partitions can be used.
    pub const TOPIC_PROVISIONED: u8 = 4;
    /// A partition that can be used.
    pub const PARTITION_ONLINE: u8 = 1;
    /// A partition whose leader is offline.
    pub const PARTITION_LEADER_OFFLINE: u8 = 2;
    /// A data server that can be reached.
    pub const SPU_ONLINE: u8 = 0;
    /// A data server that cannot be reached.
    pub const SPU_OFFLINE: u8 = 1;
}

messages! {
    /// The explicit replica assignment of a partition.
    AssignedPartition {
        /// The partition index.
        index: u32,
        /// The data servers, the leader first.
        replicas: Vec<i32>,
        /// Always `None`.
        [14..=LATEST] mirror: Option<Mirroring>,
    }

    /// A topic's partition count and replication factor.
    PartitionCount {
        /// The number of partitions.
        partitions: u32,
        /// The number of replicas of each partition.
        replication_factor: u32,
        /// Whether replica placement ignores racks.
        ignore_rack: bool,
    }

    /// A time-based retention policy.
    Cleanup {
        /// Always 0: whole segments are deleted.
        kind: u8,
        /// The retention time.
        retention_seconds: u32,
    }

    /// A topic's size limits.
    Storage {
        /// The segment size.
        segment_bytes: Option<u32>,
        /// The maximum size of a partition.
        partition_bytes_max: Option<u64>,
    }

    /// A topic's deduplication settings.
    Deduplication {
        /// The size of the window in records.
        count: u64,
        /// The maximum age of records in the window.
        age: Option<Duration>,
        /// The SmartModule that detects duplicates.
        uses: Str,
        /// Its parameters.
        with: Pairs<Str, Str>,
    }

    /// The desired configuration of a topic.
    TopicSpec {
        /// The replica assignment.
        replicas: Replicas,
        /// The retention policy.
        cleanup: Option<Cleanup>,
        /// The size limits.
        storage: Option<Storage>,
        /// Its codec.
        codec: TopicCodec,
        /// The deduplication settings.
        [12..=LATEST] deduplication: Option<Deduplication>,
        /// Whether it is a system topic, which is listed only on request.
        [13..=LATEST] system: bool,
    }

    /// The status of a topic.
    TopicStatus {
        /// See [`state`].
        state: u8,
        /// The data servers of each partition.
        replicas: Pairs<u32, Vec<i32>>,
        /// Always empty.
        [14..=LATEST] mirrors: Pairs<u32, Mirroring>,
        /// Why the topic is unavailable, if it is.
        reason: Str,
    }

    /// A partition's leader, replicas and configuration.
    PartitionSpec {
        /// The data server that leads it.
        leader: i32,
        /// The data servers that hold a replica.
        replicas: Vec<i32>,
        /// The topic's retention policy.
        cleanup: Option<Cleanup>,
        /// The topic's size limits.
        storage: Option<Storage>,
        /// The topic's codec.
        codec: TopicCodec,
        /// The topic's deduplication settings.
        [12..=LATEST] deduplication: Option<Deduplication>,
        /// Whether the topic is a system topic.
        [13..=LATEST] system: bool,
        /// Always `None`.
        [14..=LATEST] mirror: Option<Mirroring>,
    }

    /// A replica's offsets.
    ReplicaStatus {
        /// Its data server.
        spu: i32,
        /// The high watermark; -1 if it is not known.
        high_watermark: i64,
        /// The log end offset; -1 if it is not known.
        log_end: i64,
    }

    /// The status of a partition.
    PartitionStatus {
        /// See [`state`].
        state: u8,
        /// The leader's offsets.
        leader: ReplicaStatus,
        /// The number of live replicas.
        live_replicas: u32,
        /// The followers' offsets.
        replicas: Vec<ReplicaStatus>,
        /// The partition's size; -2 if it is not tracked.
        bytes: i64,
        /// Whether the partition is being deleted.
        is_being_deleted: bool,
        /// The log start offset.
        [16..=LATEST] log_start: i64,
    }

    /// The host name or IP address of a data server.
    Ingress {
        /// The host name.
        host: Option<Str>,
        /// The IP address, as an alternative to the host name.
        ip: Option<Str>,
    }

    /// The advertised endpoint of a data server.
    PublicEndpoint {
        /// The port.
        port: u16,
        /// The addresses, of which clients use the first.
        ingress: Vec<Ingress>,
        /// 0 means plaintext.
        encryption: u8,
    }

    /// A host and port.
    Endpoint {
        /// The port.
        port: u16,
        /// The host.
        host: Str,
        /// 0 means plaintext.
        encryption: u8,
    }

    /// A data server.
    SpuSpec {
        /// The node id.
        id: i32,
        /// 0 means managed by the controller.
        kind: u8,
        /// The endpoint for clients.
        public: PublicEndpoint,
        /// The endpoint for other data servers.
        private: Endpoint,
        /// Its rack.
        rack: Option<Str>,
        /// The endpoint for clients on the same machine.
        local: Option<Endpoint>,
    }

    /// The status of a data server.
    SpuStatus {
        /// See [`state`].
        state: u8,
    }

    /// A SmartModule's package metadata.
    ModulePackage {
        /// Its name.
        name: Str,
        /// The group that publishes it.
        group: Str,
        /// Its version.
        version: Str,
        /// The version of the interface.
        api_version: Str,
        /// Its description.
        description: Option<Str>,
        /// Its licence.
        license: Option<Str>,
        /// Whether it is public on the hub.
        [19..=LATEST] is_public: bool,
        /// Its source repository.
        repository: Option<Str>,
    }

    /// A parameter that a SmartModule takes.
    ModuleParameter {
        /// Its description.
        description: Option<Str>,
        /// Whether it may be omitted.
        optional: bool,
    }

    /// A SmartModule's package and parameters.
    ModuleMeta {
        /// The package metadata.
        package: ModulePackage,
        /// The parameters, by name.
        parameters: Pairs<Str, ModuleParameter>,
    }

    /// The summary that replaces a module's code in listings.
    ModuleSummary {
        /// The size of the code.
        wasm_bytes: u32,
    }

    /// A SmartModule.
    SmartModuleSpec {
        /// The package metadata and parameters.
        meta: Option<ModuleMeta>,
        /// The summary, for listings.
        summary: Option<ModuleSummary>,
        /// Always 0: a binary.
        format: u8,
        /// Its code, gzipped or not.
        wasm: Bytes,
    }

    /// How one column of a table is shown.
    TableColumn {
        /// The column header.
        label: Option<Str>,
        /// Its width.
        width: Option<Str>,
        /// Left, right or centred.
        alignment: Option<u8>,
        /// The path of the value in a record.
        key_path: Str,
        /// The display format of the value.
        format: Option<Str>,
        /// Whether it is shown.
        display: Option<bool>,
        /// Whether the column is part of the primary key.
        primary_key: Option<bool>,
        /// The header's background colour.
        head_background: Option<u8>,
        /// The header's text colour.
        head_text: Option<u8>,
    }

    /// How records are shown as a table.
    TableFormatSpec {
        /// Its name.
        name: Str,
        /// 0: records are JSON.
        input_format: Option<u8>,
        /// The columns.
        columns: Option<Vec<TableColumn>>,
        /// A SmartModule to apply before display.
        smart_module: Option<Str>,
    }

    /// The status of a table format.
    TableFormatStatus {
        /// Always 0.
        state: u8,
        /// Why it cannot be used.
        reason: Option<Str>,
    }
}
