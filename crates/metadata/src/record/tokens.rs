//! Delegation token records, with the fields of Kafka's `DelegationTokenRecord`. The token's HMAC
//! is not stored: it is derived from the id and a configured secret.

use thalweg_wire::Str;
use thalweg_wire::codec::{Decoder, Encoder};

use super::Text;
use super::codec::{Body, Read, put_text, text};

/// See [`super::MetadataRecord::DelegationTokenSet`]. Users are principals, as `User:alice`; times
/// are milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelegationTokenSet {
    /// The token id.
    pub id: Text,
    /// The principal that the token authenticates as.
    pub owner: Text,
    /// The principal that requested it.
    pub requester: Text,
    /// Other principals that may renew or expire it.
    pub renewers: Vec<Text>,
    /// The issue time.
    pub issued_ms: i64,
    /// The end of its maximum lifetime, beyond which it cannot be renewed.
    pub last_ms: i64,
    /// The current expiry time.
    pub ends_ms: i64,
}

/// See [`super::MetadataRecord::DelegationTokenRemoved`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelegationTokenRemoved {
    /// The token id.
    pub id: Text,
}

impl DelegationTokenSet {
    /// Whether `principal` may renew or expire the token.
    #[must_use]
    pub fn is_owner_or_renewer(&self, principal: &str) -> bool {
        *self.owner == *principal || self.renewers.iter().any(|renewer| **renewer == *principal)
    }

    /// Whether the token has expired.
    #[must_use]
    pub fn is_expired(&self, now_ms: i64) -> bool {
        self.ends_ms.min(self.last_ms) < now_ms
    }
}

impl Body for DelegationTokenSet {
    fn read(d: &mut Decoder<'_>) -> Read<Self> {
        Ok(Self {
            id: text(d)?,
            owner: text(d)?,
            requester: text(d)?,
            renewers: {
                let all = d.array::<Str>(0)?;
                all.iter().map(|name| Text::from(&**name)).collect()
            },
            issued_ms: d.i64()?,
            last_ms: d.i64()?,
            ends_ms: d.i64()?,
        })
    }

    fn write(&self, e: &mut Encoder) {
        put_text(e, &self.id);
        put_text(e, &self.owner);
        put_text(e, &self.requester);
        let renewers: Vec<Str> = self
            .renewers
            .iter()
            .map(|name| Str::from(&**name))
            .collect();
        e.array(&renewers, 0);
        e.i64(self.issued_ms);
        e.i64(self.last_ms);
        e.i64(self.ends_ms);
    }
}

impl Body for DelegationTokenRemoved {
    fn read(d: &mut Decoder<'_>) -> Read<Self> {
        Ok(Self { id: text(d)? })
    }

    fn write(&self, e: &mut Encoder) {
        put_text(e, &self.id);
    }
}
