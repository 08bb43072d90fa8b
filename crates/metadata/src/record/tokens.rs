//! Records about delegation tokens, in the fields of Kafka's `DelegationTokenRecord`. What a token's owner shows is not kept: it is made
//! of the id and a secret of the settings.

use thalweg_wire::Str;
use thalweg_wire::codec::{Decoder, Encoder};

use super::Text;
use super::codec::{Body, Read, put_text, text};

/// See [`super::MetadataRecord::DelegationTokenSet`]. Users are principals, as `User:alice`; times are milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelegationTokenSet {
    /// Its name.
    pub id: Text,
    /// Who logs in with it.
    pub owner: Text,
    /// Who had it made.
    pub requester: Text,
    /// Who else may have it last longer, or end.
    pub renewers: Vec<Text>,
    /// When it was made.
    pub issued_ms: i64,
    /// Until when it can be renewed.
    pub last_ms: i64,
    /// Until when it is good.
    pub ends_ms: i64,
}

/// See [`super::MetadataRecord::DelegationTokenRemoved`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelegationTokenRemoved {
    /// Its name.
    pub id: Text,
}

impl DelegationTokenSet {
    /// Whether somebody may do with it as he likes.
    #[must_use]
    pub fn is_of(&self, principal: &str) -> bool {
        *self.owner == *principal || self.renewers.iter().any(|of| **of == *principal)
    }

    /// Whether nobody logs in with it any more.
    #[must_use]
    pub fn is_over(&self, now_ms: i64) -> bool {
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
