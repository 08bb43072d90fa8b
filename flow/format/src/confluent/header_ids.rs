//! Schema ids in headers. Confluent's serializers can put the id, or the schema's GUID, there in place of
//! the prefix. Such a key or value gets its prefix back before it is decoded.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_registry::{Part, SchemaId};

use super::{CACHED_MAX, Registry};
use crate::RecordError;

/// Turns headers into prefixes.
#[derive(Debug)]
pub struct HeaderIds {
    /// `None` for a format that skips the id.
    registry: Option<Arc<dyn Registry>>,
    ids: BTreeMap<[u8; 16], i32>,
}

impl HeaderIds {
    /// Looks ids up in this registry, if there is one.
    pub fn new(registry: Option<Arc<dyn Registry>>) -> Self {
        Self {
            registry,
            ids: BTreeMap::new(),
        }
    }

    /// The value of the header that names the schema of a record's key or value.
    pub fn header<'h>(
        is_key: bool,
        headers: impl IntoIterator<Item = (&'h [u8], Option<&'h [u8]>)>,
    ) -> Option<&'h [u8]> {
        let name = if is_key { Part::Key } else { Part::Value }.header();
        let named = headers.into_iter().filter(|(own, _)| *own == name);
        named.last()?.1
    }

    /// A key or value as it would be without its `header`.
    pub fn prefixed<'a>(
        &mut self,
        header: Option<&[u8]>,
        data: &'a [u8],
    ) -> Result<Cow<'a, [u8]>, RecordError> {
        let Some(header) = header else {
            return Ok(Cow::Borrowed(data));
        };
        // The rest of the header names a Protobuf message.
        let (id, rest) = match header {
            [0, a, b, c, d, rest @ ..] => (i32::from_be_bytes([*a, *b, *c, *d]), rest),
            [1, rest @ ..] if let Some((guid, rest)) = rest.split_first_chunk() => {
                (self.id(*guid)?, rest)
            }
            _ => return Err(RecordError::new("its schema header is invalid")),
        };
        Ok([&[0][..], &id.to_be_bytes(), rest, data].concat().into())
    }

    fn id(&mut self, guid: [u8; 16]) -> Result<i32, RecordError> {
        let (None, Some(registry)) = (self.ids.get(&guid), &self.registry) else {
            return Ok(self.ids.get(&guid).copied().unwrap_or(0));
        };
        let id = registry.id_of_guid(&SchemaId::Guid(guid).to_string())?;
        if self.ids.len() >= CACHED_MAX {
            self.ids.clear();
        }
        self.ids.insert(guid, id);
        Ok(id)
    }
}
