//! The first words of a connection between nodes, from both sides.
//!
//! ```text
//! "THALWEG\n" | length u16 | protocol buffer
//! ```
//!
//! The magic word's first four bytes are no length that a Kafka request may have, nor the beginning of a TLS handshake.

use prost::Message;
use thalweg_model::BrokerId;

use super::{Addresses, ClusterName, Identity};
use crate::message::uuid;

/// What every hello begins with.
pub const MAGIC: &[u8; 8] = b"THALWEG\n";

/// Versions of what follows that this release speaks.
const VERSIONS: (u32, u32) = (1, 1);

/// Longest hello: ids and a sentence.
pub const HELLO_BYTES_MAX: usize = 4 << 10;

/// One of the two connections to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// Small things that others wait for.
    Urgent,
    /// The rest.
    Bulk,
}

impl Lane {
    /// Both.
    pub const ALL: [Self; 2] = [Self::Urgent, Self::Bulk];
}

/// What a connection is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// One of the two that a peer keeps.
    Lane(Lane),
    /// A question of somebody who may belong to no cluster yet.
    Question,
}

/// Why nothing comes of a hello.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HelloError {
    /// It speaks another protocol.
    #[error("the peer is not a Thalweg node")]
    NoNode,
    /// It speaks no common version.
    #[error(
        "node {node} supports versions {first} to {last} of the peer protocol, and this one {} to {}: upgrade the older one",
        VERSIONS.0,
        VERSIONS.1
    )]
    Version {
        /// Who.
        node: i32,
        /// The lowest version that it speaks.
        first: u32,
        /// The highest.
        last: u32,
    },
    /// It does not want to talk.
    #[error("{0}")]
    Refused(String),
}

#[derive(Clone, PartialEq, Message)]
struct HelloBytes {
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
    /// 0 urgent, 1 bulk, 2 a question.
    #[prost(uint32, tag = "8")]
    purpose: u32,
    /// Why the one who answers does not want to talk; empty if it does.
    #[prost(string, tag = "9")]
    refusal: String,
    /// See [`Addresses`]. Releases that do not know the field skip it.
    #[prost(fixed64, repeated, tag = "15")]
    addresses: Vec<u64>,
}

/// A hello that came.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// Who says it.
    pub identity: Identity,
    /// What the connection is for.
    pub purpose: Purpose,
}

impl Hello {
    /// All bytes of a hello; one that answers may have a reason why its node does not want to talk.
    ///
    /// # Panics
    /// Never: ids and a sentence are short.
    #[must_use]
    pub fn encode(&self, refusal: &str) -> Vec<u8> {
        self.encode_with(refusal, &Addresses::default())
    }

    /// As [`Self::encode`], with the addresses in the sender's settings.
    ///
    /// # Panics
    /// Never: ids, addresses and a sentence are short.
    #[must_use]
    pub fn encode_with(&self, refusal: &str, addresses: &Addresses) -> Vec<u8> {
        let Self { identity, purpose } = self;
        let cluster = identity.cluster.as_ref();
        let hello = HelloBytes {
            version_first: VERSIONS.0,
            version_last: VERSIONS.1,
            node: identity.node.0,
            incarnation: identity.incarnation.as_bytes().to_vec(),
            directory: identity.directory.as_bytes().to_vec(),
            cluster: cluster.map(|cluster| cluster.id.clone()),
            founding: cluster.map_or_else(Vec::new, |of| of.founding.as_bytes().to_vec()),
            purpose: match purpose {
                Purpose::Lane(Lane::Urgent) => 0,
                Purpose::Lane(Lane::Bulk) => 1,
                Purpose::Question => 2,
            },
            refusal: refusal.chars().take(1_000).collect(),
            addresses: addresses.0.clone(),
        };
        let length = u16::try_from(hello.encoded_len()).expect("ids and a sentence are short");
        let mut out = MAGIC.to_vec();
        out.extend(length.to_be_bytes());
        hello.encode(&mut out).expect("a vector grows");
        out
    }

    /// What the bytes behind magic word and length say.
    ///
    /// # Errors
    /// They are those of no node, or of one that does not want to talk or cannot.
    pub fn decode(bytes: &[u8]) -> Result<Self, HelloError> {
        Self::decode_with(bytes).map(|(hello, _)| hello)
    }

    /// As [`Self::decode`], with the addresses in the sender's settings.
    ///
    /// # Errors
    /// As [`Self::decode`].
    pub fn decode_with(bytes: &[u8]) -> Result<(Self, Addresses), HelloError> {
        let hello = HelloBytes::decode(bytes).map_err(|_malformed| HelloError::NoNode)?;
        if !hello.refusal.is_empty() {
            return Err(HelloError::Refused(hello.refusal));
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
            0 => Purpose::Lane(Lane::Urgent),
            1 => Purpose::Lane(Lane::Bulk),
            _ => Purpose::Question,
        };
        Ok((Self { identity, purpose }, Addresses(hello.addresses)))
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

    /// Version 1 as it was first written: every later release must read it.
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
    fn a_hello_keeps_its_meaning_and_its_bytes() {
        for (cluster, purpose) in [
            (None, Purpose::Question),
            (Some("clust"), Purpose::Lane(Lane::Bulk)),
        ] {
            let identity = identity(cluster);
            let bytes = Hello {
                identity: identity.clone(),
                purpose,
            }
            .encode("");
            let hello = Hello::decode(&bytes[10..]).unwrap();
            assert_eq!(hello, Hello { identity, purpose });
            if cluster.is_some() {
                let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
                assert_eq!(hex, GOLDEN);
            }
        }
    }

    #[test]
    fn addresses_follow_the_fields_of_version_1() {
        let hello = Hello {
            identity: identity(Some("clust")),
            purpose: Purpose::Lane(Lane::Bulk),
        };
        let addresses = Addresses::of(["a"]);
        let bytes = hello.encode_with("", &addresses);
        let field = [&[0x7a, 8][..], &0xaf63_dc4c_8601_ec8c_u64.to_le_bytes()].concat();
        assert_eq!(bytes[10..], [&hello.encode("")[10..], &field].concat());
        assert_eq!(Hello::decode_with(&bytes[10..]), Ok((hello, addresses)));
    }

    #[test]
    fn a_refusal_says_why() {
        let bytes = Hello {
            identity: identity(None),
            purpose: Purpose::Question,
        }
        .encode("for a reason");
        let refused = Hello::decode(&bytes[10..]).unwrap_err();
        assert_eq!(refused.to_string(), "for a reason");
    }
}
