//! Records about links to other clusters (ADR 0042). They are written only once every node can read
//! them.

use std::collections::BTreeMap;
use std::fmt;

use thalweg_model::{Timestamp, Uuid};
use thalweg_wire::codec::{Decoder, Encoder};

use super::codec::{Body, Read, put_text, text};
use super::{RecordError, Text};

/// See [`super::MetadataRecord::LinkSet`].
#[derive(Clone, PartialEq, Eq)]
pub struct LinkSet {
    /// Its name.
    pub name: Text,
    /// Distinguishes it from earlier links of the same name.
    pub id: Uuid,
    /// The id of the cluster that it copies.
    pub source_cluster: Text,
    /// The link's filters and connection settings, credentials included.
    pub settings: BTreeMap<Text, Text>,
    /// Whether copying is paused.
    pub is_paused: bool,
}

impl fmt::Debug for LinkSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LinkSet")
            .field("name", &self.name)
            .field("settings", &self.settings.keys())
            .field("is_paused", &self.is_paused)
            .finish_non_exhaustive()
    }
}

/// See [`super::MetadataRecord::LinkRemoved`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkRemoved {
    /// Its name.
    pub name: Text,
}

/// The state of a topic that a link has created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MirrorState {
    /// It follows the source.
    Mirroring = 0,
    /// It can no longer follow the source, and keeps what it has.
    Failed = 1,
    /// Its leaders are committing the promotion.
    Promoting = 2,
    /// It is an ordinary topic.
    Promoted = 3,
}

impl MirrorState {
    const ALL: [Self; 4] = [
        Self::Mirroring,
        Self::Failed,
        Self::Promoting,
        Self::Promoted,
    ];

    /// Its name in responses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Mirroring => "mirroring",
            Self::Failed => "failed",
            Self::Promoting => "promoting",
            Self::Promoted => "promoted",
        }
    }
}

/// See [`super::MetadataRecord::MirrorSet`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorSet {
    /// The local topic id.
    pub topic: Uuid,
    /// Its name on both sides.
    pub name: Text,
    /// The link that created it.
    pub link: Text,
    /// Its id at the source; nil before Kafka 2.8.
    pub source: Uuid,
    /// When it was created here.
    pub created: Timestamp,
    /// Its state.
    pub state: MirrorState,
    /// Why it failed.
    pub cause: Text,
}

impl Body for LinkSet {
    fn read(d: &mut Decoder<'_>) -> Read<Self> {
        let (name, id, source_cluster) = (text(d)?, d.uuid()?, text(d)?);
        let settings = (0..d.varint()?).map(|_| Ok((text(d)?, text(d)?)));
        Ok(Self {
            name,
            id,
            source_cluster,
            settings: settings.collect::<Read<_>>()?,
            is_paused: d.i8()? != 0,
        })
    }

    fn write(&self, e: &mut Encoder) {
        put_text(e, &self.name);
        e.uuid(self.id);
        put_text(e, &self.source_cluster);
        e.varint(u32::try_from(self.settings.len()).unwrap_or(u32::MAX));
        for (key, value) in &self.settings {
            put_text(e, key);
            put_text(e, value);
        }
        e.i8(self.is_paused.into());
    }
}

impl Body for LinkRemoved {
    fn read(d: &mut Decoder<'_>) -> Read<Self> {
        Ok(Self { name: text(d)? })
    }

    fn write(&self, e: &mut Encoder) {
        put_text(e, &self.name);
    }
}

impl Body for MirrorSet {
    fn read(d: &mut Decoder<'_>) -> Read<Self> {
        let state = |code: i8| {
            let known = MirrorState::ALL
                .into_iter()
                .find(|state| *state as i8 == code);
            known.ok_or(RecordError::Code("a mirror topic", code))
        };
        Ok(Self {
            topic: d.uuid()?,
            name: text(d)?,
            link: text(d)?,
            source: d.uuid()?,
            created: Timestamp(d.i64()?),
            state: state(d.i8()?)?,
            cause: text(d)?,
        })
    }

    fn write(&self, e: &mut Encoder) {
        e.uuid(self.topic);
        put_text(e, &self.name);
        put_text(e, &self.link);
        e.uuid(self.source);
        e.i64(self.created.0);
        e.i8(self.state as i8);
        put_text(e, &self.cause);
    }
}
