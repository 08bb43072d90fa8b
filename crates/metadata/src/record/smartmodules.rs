//! Records about SmartModules and the topics that use them. The modules' bytes are in a topic of
//! their own.

use thalweg_model::{Timestamp, Uuid};
use thalweg_wire::codec::{DecodeError, Decoder, Element, Encoder};

use super::codec::{Body, Read, put_text, text};
use super::{RecordError, Text};

/// SHA-256 of a module's bytes.
pub type ModuleHash = [u8; 32];

/// See [`super::MetadataRecord::SmartModuleStored`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SmartModuleStored {
    /// Its name.
    pub name: Text,
    /// The hash of its bytes.
    pub hash: ModuleHash,
    /// The offset of its bytes in the SmartModules topic.
    pub offset: i64,
    /// Its size in bytes.
    pub bytes: u32,
    /// The module's kind: `filter`, `map`, `filter-map`, `array-map` or `aggregate`.
    pub kind: Text,
    /// Whether it is stateful: its output depends on earlier records.
    pub remembers: bool,
    /// When it was stored.
    pub at: Timestamp,
}

/// See [`super::MetadataRecord::SmartModuleRemoved`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SmartModuleRemoved {
    /// Its name.
    pub name: Text,
}

/// See [`super::MetadataRecord::TopicViews`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicViews {
    /// The view.
    pub topic: Uuid,
    /// The topic whose records it shows.
    pub source: Uuid,
}

/// See [`super::MetadataRecord::ViewOwnerSet`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ViewOwnerSet {
    /// The view.
    pub topic: Uuid,
    /// The principal that has set it. It is empty if the cluster had no authorizer.
    pub principal: Text,
    /// The address from which that principal did so, for ACLs that name hosts.
    pub host: Text,
}

/// The module version that a name resolved to when a topic was configured.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ModuleUse {
    /// The name.
    pub name: Text,
    /// The hash of that version.
    pub hash: ModuleHash,
    /// The offset of its bytes in the SmartModules topic.
    pub offset: i64,
}

/// See [`super::MetadataRecord::TopicModulesSet`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicModulesSet {
    /// The topic.
    pub topic: Uuid,
    /// The modules that its transforms name.
    pub modules: Vec<ModuleUse>,
}

fn hash(d: &mut Decoder<'_>) -> Result<ModuleHash, DecodeError> {
    let bytes = d.take(32)?;
    Ok(bytes.try_into().expect("32 bytes were taken"))
}

impl Body for SmartModuleStored {
    fn read(d: &mut Decoder<'_>) -> Read<Self> {
        Ok(Self {
            name: text(d)?,
            hash: hash(d)?,
            offset: d.i64()?,
            bytes: d.u32()?,
            kind: text(d)?,
            remembers: d.bool()?,
            at: Timestamp(d.i64()?),
        })
    }

    fn write(&self, e: &mut Encoder) {
        put_text(e, &self.name);
        e.raw(&self.hash);
        e.i64(self.offset);
        e.u32(self.bytes);
        put_text(e, &self.kind);
        e.bool(self.remembers);
        e.i64(self.at.0);
    }
}

impl Body for SmartModuleRemoved {
    fn read(d: &mut Decoder<'_>) -> Read<Self> {
        Ok(Self { name: text(d)? })
    }

    fn write(&self, e: &mut Encoder) {
        put_text(e, &self.name);
    }
}

impl Body for TopicViews {
    fn read(d: &mut Decoder<'_>) -> Read<Self> {
        Ok(Self {
            topic: d.uuid()?,
            source: d.uuid()?,
        })
    }

    fn write(&self, e: &mut Encoder) {
        e.uuid(self.topic);
        e.uuid(self.source);
    }
}

impl Body for ViewOwnerSet {
    fn read(d: &mut Decoder<'_>) -> Read<Self> {
        Ok(Self {
            topic: d.uuid()?,
            principal: text(d)?,
            host: text(d)?,
        })
    }

    fn write(&self, e: &mut Encoder) {
        e.uuid(self.topic);
        put_text(e, &self.principal);
        put_text(e, &self.host);
    }
}

impl Element for ModuleUse {
    const MIN_WIRE_SIZE: usize = 42;

    fn read(d: &mut Decoder<'_>, _version: i16) -> Result<Self, DecodeError> {
        let module = Self {
            name: Text::from(d.str()?),
            hash: hash(d)?,
            offset: d.i64()?,
        };
        d.skip_tagged_fields()?;
        Ok(module)
    }

    fn write(&self, e: &mut Encoder, _version: i16) {
        put_text(e, &self.name);
        e.raw(&self.hash);
        e.i64(self.offset);
        e.no_tagged_fields();
    }
}

impl Body for TopicModulesSet {
    fn read(d: &mut Decoder<'_>) -> Result<Self, RecordError> {
        Ok(Self {
            topic: d.uuid()?,
            modules: d.array(0)?,
        })
    }

    fn write(&self, e: &mut Encoder) {
        e.uuid(self.topic);
        e.array(&self.modules, 0);
    }
}
