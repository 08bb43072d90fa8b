//! The controller addresses in a node's settings. A restored copy of a cluster has all the ids of
//! the original, so only these tell the two apart.

/// Addresses in one hello, at 8 bytes each.
const ADDRESSES_MAX: usize = 128;

/// Hashes of a node's own address and of those in its quorum settings. Empty if it has no such
/// settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Addresses(pub(super) Vec<u64>);

impl Addresses {
    /// The first 128 of these `HOST:PORT` addresses.
    pub fn of<'a>(addresses: impl IntoIterator<Item = &'a str>) -> Self {
        Self(
            addresses
                .into_iter()
                .take(ADDRESSES_MAX)
                .map(hash)
                .collect(),
        )
    }

    /// Whether the node sent none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the node's settings have this address.
    #[must_use]
    pub fn contains(&self, address: &str) -> bool {
        self.0.contains(&hash(address))
    }
}

/// FNV-1a; it is part of the peer protocol.
fn hash(address: &str) -> u64 {
    address.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}
