//! Finds the schemas of keys and values for the steps of one session, and binds the steps to them.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use super::{Change, Frame, Lookup, NoSchema, Path, Schema, SchemaRef, SchemaSource, no_registry};
use crate::fault::Cause;
use crate::limits::{SESSION_SCHEMAS_MAX, output_bytes_max};
use crate::native::Native;
use crate::reason::Reason;

/// A source, and the schemas that it has found.
#[derive(Debug, Default)]
pub(crate) struct SchemaReader {
    source: Option<Arc<dyn SchemaSource>>,
    found: BTreeMap<SchemaRef, Arc<dyn Schema>>,
    /// Those of them that are known to be current.
    renewed: BTreeSet<SchemaRef>,
}

/// A step's paths and unions in one message of a schema, or why the step cannot work with it.
type Binding = Result<(Rc<[Path]>, Rc<[String]>), String>;

/// A step, and its bindings to the schemas and messages of one batch.
pub(crate) struct Bindings<'n> {
    step: &'n Native,
    known: BTreeMap<(SchemaRef, usize), Binding>,
}

impl<'n> Bindings<'n> {
    pub(crate) fn of(step: &'n Native) -> Self {
        Self {
            step,
            known: BTreeMap::new(),
        }
    }
}

/// What a step gets of a key or a value.
pub(crate) enum Content<'a> {
    /// The step gets the bytes as they are. If they seem to have a schema id, this has the reason
    /// with which a step that cannot read them rejects them.
    Bytes(Option<Reason>),
    Typed(Typed<'a>),
    Unreadable(Reason),
}

/// A key or a value whose schema suits the step.
pub(crate) struct Typed<'a> {
    pub(crate) schema: Arc<dyn Schema>,
    /// Where this schema has the step's fields.
    pub(crate) paths: Rc<[Path]>,
    /// The places of the unions whose branch a `jq` filter names.
    pub(crate) unions: Rc<[String]>,
    frame: Frame<'a>,
    message: usize,
}

fn cannot_read(schema: SchemaRef) -> String {
    let part = if schema.is_key { "key" } else { "value" };
    format!("cannot read the {part} with {schema}")
}

impl SchemaReader {
    pub(crate) fn new(source: Option<Arc<dyn SchemaSource>>) -> Self {
        Self {
            source,
            ..Self::default()
        }
    }

    /// Finds the schema of a frame, and checks the step against it. It fails while the registry is
    /// unavailable.
    pub(crate) fn open<'a>(
        &mut self,
        frame: Option<Frame<'a>>,
        bindings: &mut Bindings<'_>,
    ) -> Result<Content<'a>, Cause> {
        let Some(frame) = frame else {
            return Ok(Content::Bytes(None));
        };
        let explain = |reason| Reason::plain(format!("{}: {reason}", cannot_read(frame.schema)));
        match self.bind(frame, bindings) {
            Ok(content) => Ok(content),
            Err(NoSchema::Unknown(reason)) => Ok(Content::Bytes(Some(explain(reason)))),
            Err(NoSchema::Unusable(reason)) => Ok(Content::Unreadable(explain(reason))),
            Err(NoSchema::Unavailable(reason)) => Err(Cause::NoRegistry(reason)),
        }
    }

    fn bind<'a>(
        &mut self,
        frame: Frame<'a>,
        bindings: &mut Bindings<'_>,
    ) -> Result<Content<'a>, NoSchema> {
        let mut schema = self.find(frame.schema)?;
        let message = schema.message(frame).map_err(NoSchema::Unusable)?;
        let key = (frame.schema, message);
        if !bindings.known.contains_key(&key) {
            let mut paths = bindings.step.bind(&*schema, message);
            if paths.is_err()
                && !self.renewed.contains(&frame.schema)
                && let Some(source) = &self.source
            {
                schema = source.find_again(frame.schema)?;
                self.found.insert(frame.schema, Arc::clone(&schema));
                self.renewed.insert(frame.schema);
                paths = bindings.step.bind(&*schema, message);
            }
            let unions = bindings.step.named_unions(&*schema, message);
            bindings
                .known
                .insert(key, paths.map(|it| (it.into(), unions.into())));
        }
        Ok(match &bindings.known[&key] {
            Ok((paths, unions)) => Content::Typed(Typed {
                schema,
                paths: Rc::clone(paths),
                unions: Rc::clone(unions),
                frame,
                message,
            }),
            Err(reason) => {
                Content::Unreadable(Reason::unbound(format!("{}: {reason}", frame.schema)))
            }
        })
    }

    fn find(&mut self, wanted: SchemaRef) -> Lookup {
        if let Some(schema) = self.found.get(&wanted) {
            return Ok(Arc::clone(schema));
        }
        let schema = self.source.as_ref().ok_or_else(no_registry)?.find(wanted)?;
        if self.found.len() >= SESSION_SCHEMAS_MAX {
            self.found.clear();
            self.renewed.clear();
        }
        self.found.insert(wanted, Arc::clone(&schema));
        Ok(schema)
    }
}

impl Typed<'_> {
    /// The JSON form, with at least the fields on this path of names.
    pub(crate) fn decode(&self, path: &[String]) -> Result<Vec<u8>, Reason> {
        let json = self.schema.read(self.frame, path);
        json.map_err(|details| Reason::quoting(cannot_read(self.frame.schema), &details))
    }

    /// Encodes a step's result with the record's own schema. `None` means the original bytes. Without
    /// the JSON form from `before` the step, the result has only what the new form has.
    pub(crate) fn encode(
        &self,
        before: Option<&[u8]>,
        result: &[u8],
    ) -> Result<Option<Vec<u8>>, Reason> {
        if before == Some(result) {
            return Ok(None);
        }
        let bytes_max = output_bytes_max(result.len());
        match self
            .schema
            .write(self.frame, before.unwrap_or(b"null"), result)
        {
            // The defaults of a schema can be much larger than the result.
            Ok(Some(data)) if data.len() > bytes_max => Err(Reason::plain(format!(
                "the result exceeds {bytes_max} bytes"
            ))),
            written => written.map_err(|details| self.misfit(&details)),
        }
    }

    /// See [`Schema::edit`].
    pub(crate) fn edit(&self, change: Change<'_>) -> Result<Option<Vec<u8>>, Reason> {
        let edited = self.schema.edit(self.frame, &self.paths, change);
        edited.map_err(|details| self.misfit(&details))
    }

    /// See [`Schema::with_required`].
    pub(crate) fn with_required(&self, json: &[u8]) -> Result<Vec<u8>, Reason> {
        let completed = self.schema.with_required(self.message, json);
        completed.map_err(|details| self.misfit(&details))
    }

    fn misfit(&self, details: &str) -> Reason {
        Reason::quoting(
            format!("the result does not fit {}", self.frame.schema),
            details,
        )
    }
}
