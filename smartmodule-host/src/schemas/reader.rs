//! Decodes keys and values for the steps of one session.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Frame, Lookup, NoSchema, Schema, SchemaRef, SchemaSource, no_registry};
use crate::fault::Cause;
use crate::limits::{SESSION_SCHEMAS_MAX, output_bytes_max};

/// A source, and the schemas that it has found.
#[derive(Debug, Default)]
pub(crate) struct SchemaReader {
    source: Option<Arc<dyn SchemaSource>>,
    found: BTreeMap<SchemaRef, Arc<dyn Schema>>,
}

/// What a step gets of a key or a value.
pub(crate) enum Content<'a> {
    /// The step gets the bytes as they are. If they seem to have a schema id, this has the reason
    /// with which a step that cannot read them rejects them.
    Bytes(Option<String>),
    Decoded(Decoded<'a>),
    Unreadable(String),
}

/// The JSON form of a key or a value.
pub(crate) struct Decoded<'a> {
    pub(crate) json: Vec<u8>,
    pub(crate) schema: Arc<dyn Schema>,
    frame: Frame<'a>,
}

impl SchemaReader {
    pub(crate) fn new(source: Option<Arc<dyn SchemaSource>>) -> Self {
        Self {
            source,
            found: BTreeMap::new(),
        }
    }

    /// Decodes at least the fields on `path`. It fails while the registry is unavailable.
    pub(crate) fn read<'a>(
        &mut self,
        frame: Option<Frame<'a>>,
        path: &[String],
    ) -> Result<Content<'a>, Cause> {
        let Some(frame) = frame else {
            return Ok(Content::Bytes(None));
        };
        let explain = |reason: String| {
            let part = if frame.schema.is_key { "key" } else { "value" };
            format!("cannot read the {part} with {}: {reason}", frame.schema)
        };
        Ok(match self.find(frame.schema) {
            Ok(schema) => match schema.read(frame, path) {
                Ok(json) => Content::Decoded(Decoded {
                    json,
                    schema,
                    frame,
                }),
                Err(reason) => Content::Unreadable(explain(reason)),
            },
            Err(NoSchema::Unknown(reason)) => Content::Bytes(Some(explain(reason))),
            Err(NoSchema::Unusable(reason)) => Content::Unreadable(explain(reason)),
            Err(NoSchema::Unavailable(reason)) => return Err(Cause::NoRegistry(reason)),
        })
    }

    fn find(&mut self, wanted: SchemaRef) -> Lookup {
        if let Some(schema) = self.found.get(&wanted) {
            return Ok(Arc::clone(schema));
        }
        let schema = self.source.as_ref().ok_or_else(no_registry)?.find(wanted)?;
        if self.found.len() >= SESSION_SCHEMAS_MAX {
            self.found.clear();
        }
        self.found.insert(wanted, Arc::clone(&schema));
        Ok(schema)
    }
}

impl Decoded<'_> {
    /// Encodes a step's result with the record's own schema. `None` means the original bytes.
    pub(crate) fn encode(&self, result: &[u8]) -> Result<Option<Vec<u8>>, String> {
        if result == self.json {
            return Ok(None);
        }
        let bytes_max = output_bytes_max(result.len());
        match self.schema.write(self.frame, &self.json, result) {
            // The defaults of a schema can be much larger than the result.
            Ok(Some(data)) if data.len() > bytes_max => {
                Err(format!("the result exceeds {bytes_max} bytes"))
            }
            written => written.map_err(|reason| {
                format!("the result does not fit {}: {reason}", self.frame.schema)
            }),
        }
    }
}
