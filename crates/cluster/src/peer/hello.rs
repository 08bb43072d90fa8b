//! The handshake that both sides send first on a connection between nodes.
//!
//! ```text
//! "THALWEG\n" | length u16 | protocol buffer
//! ```
//!
//! The first four magic bytes are neither a valid Kafka request length nor the start of a TLS
//! handshake.

use prost::Message;
use thalweg_model::BrokerId;

use super::{Addresses, ClusterName, Identity};
use crate::message::uuid;

/// The prefix of every hello.
pub const MAGIC: &[u8; 8] = b"THALWEG\n";

/// The lowest and highest peer protocol version that this release supports.
///
/// A release that stops supporting its predecessors raises the lowest. Version 2 is that of release
/// 0.7.0. All releases before it say 1, so the broker has to tell 0.6.0 from the earlier ones.
const VERSIONS: (u32, u32) = (1, 2);

/// Longest hello: it holds only ids and a short error message.
pub const HELLO_BYTES_MAX: usize = 4 << 10;

/// One of the two connections to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionClass {
    /// Small, latency-sensitive messages.
    Urgent,
    /// Everything else.
    Bulk,
}

impl ConnectionClass {
    /// Both classes.
    pub const ALL: [Self; 2] = [Self::Urgent, Self::Bulk];
}

/// The purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// One of the two persistent connections between members.
    Lane(ConnectionClass),
    /// A one-off request from a node that may not belong to a cluster yet.
    Question,
}

/// Why a handshake failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HelloError {
    /// The peer uses another protocol.
    #[error("the peer is not a Thalweg node")]
    NoNode,
    /// The nodes have no protocol version in common.
    #[error(
        "node {node} supports versions {first} to {last} of the peer protocol, and this one {} to {}: upgrade through each release in between, or stop all nodes and start them on the newer one",
        VERSIONS.0,
        VERSIONS.1
    )]
    Version {
        /// The peer's node id.
        node: i32,
        /// The lowest version that it supports.
        first: u32,
        /// The highest version that it supports.
        last: u32,
    },
    /// The peer's release is older than the one from which a rolling upgrade starts.
    #[error(
        "node {0} runs a release before 0.6.0, which cannot be in one cluster with {release}: upgrade all nodes to 0.6.0 first, or stop all nodes and start them on {release}",
        release = env!("CARGO_PKG_VERSION")
    )]
    TooOld(BrokerId),
    /// The peer rejected the connection, for this reason.
    #[error("{0}")]
    Refused(String),
}

#[derive(Clone, PartialEq, Message)]
struct HelloProto {
    #[prost(uint32, tag = "1")]
    version_first: u32,
    #[prost(uint32, tag = "2")]
    version_last: u32,
    #[prost(int32, tag = "3")]
    node: i32,
    #[prost(bytes = "vec", tag = "4")]
    incarnation: Vec<u8>,
    #[prost(bytes = "vec", tag = "5")]
    directory: Vec<u8>,
    /// Absent while the node belongs to no cluster.
    #[prost(string, optional, tag = "6")]
    cluster: Option<String>,
    #[prost(bytes = "vec", tag = "7")]
    founding: Vec<u8>,
    /// 0 urgent, 1 bulk, 2 a one-off request.
    #[prost(uint32, tag = "8")]
    purpose: u32,
    /// Why the responder rejects the connection; empty if it accepts.
    #[prost(string, tag = "9")]
    rejection: String,
    /// See [`Addresses`].
    #[prost(fixed64, repeated, tag = "15")]
    addresses: Vec<u64>,
    /// See [`Hello::starts_tls`].
    #[prost(bool, tag = "31")]
    starts_tls: bool,
}

/// The handshake message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The sender.
    pub identity: Identity,
    /// The purpose of the connection.
    pub purpose: Purpose,
    /// The addresses in the sender's settings.
    pub addresses: Addresses,
    /// If both sides set this, a TLS handshake follows the hellos.
    pub starts_tls: bool,
    /// The highest version of the peer protocol that the sender supports.
    pub version: u32,
}

impl Hello {
    /// The hello of this release, without addresses or TLS.
    #[must_use]
    pub fn new(identity: Identity, purpose: Purpose) -> Self {
        Self {
            identity,
            purpose,
            addresses: Addresses::default(),
            starts_tls: false,
            version: VERSIONS.1,
        }
    }

    /// Encodes the hello with its magic and length. A non-empty `rejection` is the reason why the
    /// responder rejects the connection.
    ///
    /// # Panics
    /// Never: all fields are bounded.
    #[must_use]
    pub fn encode(&self, rejection: &str) -> Vec<u8> {
        let (identity, purpose) = (&self.identity, self.purpose);
        let cluster = identity.cluster.as_ref();
        let hello = HelloProto {
            version_first: VERSIONS.0,
            version_last: self.version,
            node: identity.node.0,
            incarnation: identity.incarnation.as_bytes().to_vec(),
            directory: identity.directory.as_bytes().to_vec(),
            cluster: cluster.map(|cluster| cluster.id.clone()),
            founding: cluster.map_or_else(Vec::new, |name| name.founding.as_bytes().to_vec()),
            purpose: match purpose {
                Purpose::Lane(ConnectionClass::Urgent) => 0,
                Purpose::Lane(ConnectionClass::Bulk) => 1,
                Purpose::Question => 2,
            },
            rejection: rejection.chars().take(1_000).collect(),
            addresses: self.addresses.0.clone(),
            starts_tls: self.starts_tls,
        };

        let length = u16::try_from(hello.encoded_len()).expect("a hello fits 16 bits of length");
        let mut out = MAGIC.to_vec();
        out.extend(length.to_be_bytes());
        hello.encode(&mut out).expect("a vector grows");
        out
    }

    /// Decodes the bytes after the magic and the length.
    ///
    /// # Errors
    /// They are malformed, the peer rejects the connection, or it has no version in common.
    pub fn decode(bytes: &[u8]) -> Result<Self, HelloError> {
        let hello = HelloProto::decode(bytes).map_err(|_malformed| HelloError::NoNode)?;
        if !hello.rejection.is_empty() {
            return Err(HelloError::Refused(hello.rejection));
        }
        if hello.version_first > VERSIONS.1 || hello.version_last < VERSIONS.0 {
            return Err(HelloError::Version {
                node: hello.node,
                first: hello.version_first,
                last: hello.version_last,
            });
        }

        let cluster = match hello.cluster {
            None => None,
            Some(id) => Some(ClusterName {
                id,
                founding: uuid(&hello.founding).ok_or(HelloError::NoNode)?,
            }),
        };
        let identity = Identity {
            cluster,
            node: BrokerId(hello.node),
            incarnation: uuid(&hello.incarnation).ok_or(HelloError::NoNode)?,
            directory: uuid(&hello.directory).ok_or(HelloError::NoNode)?,
        };
        let purpose = match hello.purpose {
            0 => Purpose::Lane(ConnectionClass::Urgent),
            1 => Purpose::Lane(ConnectionClass::Bulk),
            _ => Purpose::Question,
        };

        Ok(Self {
            identity,
            purpose,
            addresses: Addresses(hello.addresses),
            starts_tls: hello.starts_tls,
            version: hello.version_last,
        })
    }
}

#[cfg(test)]
mod tests {
    use thalweg_model::Uuid;

    use super::*;

    fn identity(cluster: Option<&str>) -> Identity {
        Identity {
            cluster: cluster.map(|id| ClusterName {
                id: id.to_owned(),
                founding: Uuid::from_bytes([4; 16]),
            }),
            node: BrokerId(3),
            incarnation: Uuid::from_bytes([5; 16]),
            directory: Uuid::from_bytes([6; 16]),
        }
    }

    /// The hello of all releases up to 0.6.0.
    const GOLDEN: &str = concat!(
        "5448414c5745470a0045",
        "0801",
        "1001",
        "1803",
        "221005050505050505050505050505050505",
        "2a1006060606060606060606060606060606",
        "3205636c757374",
        "3a1004040404040404040404040404040404",
        "4001"
    );

    #[test]
    fn hello_round_trips_and_matches_the_golden_bytes() {
        for (cluster, purpose) in [
            (None, Purpose::Question),
            (Some("clust"), Purpose::Lane(ConnectionClass::Bulk)),
        ] {
            let hello = Hello {
                version: 1,
                ..Hello::new(identity(cluster), purpose)
            };
            let bytes = hello.encode("");
            assert_eq!(Hello::decode(&bytes[10..]), Ok(hello));
            if cluster.is_some() {
                let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
                assert_eq!(hex, GOLDEN);
            }
        }
    }

    #[test]
    fn addresses_follow_the_fields_of_version_1() {
        let plain = Hello::new(
            identity(Some("clust")),
            Purpose::Lane(ConnectionClass::Bulk),
        );
        let hello = Hello {
            addresses: Addresses::of(["a"]),
            ..plain.clone()
        };
        let bytes = hello.encode("");
        let field = [&[0x7a, 8][..], &0xaf63_dc4c_8601_ec8c_u64.to_le_bytes()].concat();
        assert_eq!(bytes[10..], [&plain.encode("")[10..], &field].concat());
        assert_eq!(Hello::decode(&bytes[10..]), Ok(hello));
    }

    #[test]
    fn hello_states_its_versions_and_is_refused_without_a_common_one() {
        let mut bytes = Hello::new(identity(None), Purpose::Question).encode("");
        assert_eq!(bytes[10..14], [0x08, 1, 0x10, 2]);
        (bytes[11], bytes[13]) = (3, 4);
        let refusal = HelloError::Version {
            node: 3,
            first: 3,
            last: 4,
        };
        assert_eq!(Hello::decode(&bytes[10..]), Err(refusal));
    }

    #[test]
    fn rejection_carries_its_reason() {
        let bytes = Hello::new(identity(None), Purpose::Question).encode("for a reason");
        let error = Hello::decode(&bytes[10..]).unwrap_err();
        assert_eq!(error.to_string(), "for a reason");
    }
}
