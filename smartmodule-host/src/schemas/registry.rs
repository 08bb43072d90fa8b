//! Adapts the registry's codecs to [`Schema`].

use thalweg_registry::{Codec, Framed, Part, SchemaId};

use super::frame::Id;
use super::{Frame, Schema, SchemaRef};

impl SchemaRef {
    /// The part of the record that names the schema.
    #[must_use]
    pub fn part(self) -> Part {
        if self.is_key { Part::Key } else { Part::Value }
    }

    /// The schema's identifier in the registry.
    #[must_use]
    pub fn id(self) -> SchemaId {
        match self.id {
            Id::Number(id) => SchemaId::Id(id),
            Id::Guid(guid) => SchemaId::Guid(guid),
        }
    }
}

fn split(frame: Frame<'_>) -> Result<Framed<'_>, String> {
    let part = frame.schema.part();
    part.split(
        frame.data,
        frame.header.map(|it| (part.header(), Some(it))).into_iter(),
    )
}

impl Schema for Codec {
    fn read(&self, frame: Frame<'_>, path: &[String]) -> Result<Vec<u8>, String> {
        self.decode_along(&split(frame)?, path)
    }

    fn write(
        &self,
        frame: Frame<'_>,
        before: &[u8],
        after: &[u8],
    ) -> Result<Option<Vec<u8>>, String> {
        self.rewrite(&split(frame)?, before, after)
    }

    fn unwrap_or_restore(
        &self,
        json: &[u8],
        changed: Option<&[u8]>,
        kept: &[&str],
    ) -> Result<Vec<u8>, String> {
        self.convert_unions(json, changed, kept)
    }

    fn wrappers(&self) -> &[String] {
        self.branch_names()
    }
}
