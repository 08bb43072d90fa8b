//! Gives built-in steps the JSON form of keys and values that have a schema id.
//!
//! The program that runs a chain provides the schemas, through a [`SchemaSource`].

mod fields;
mod frame;
mod reader;
#[cfg(feature = "schemas")]
mod registry;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

#[cfg(feature = "schemas")]
pub use thalweg_registry::{Codec, Part, Relatives, SchemaId};

pub use self::fields::{Change, Form, Located, MissingField, Path, Segment, ValueKind};
pub use self::frame::{Frame, SchemaRef};
pub(crate) use self::reader::{Bindings, Content, SchemaReader, Typed};

/// Converts between the encoding of one schema and JSON.
pub trait Schema: Debug + Send + Sync {
    /// Returns the JSON form, which may lack the fields that are not on this path of names.
    ///
    /// # Errors
    /// The data does not match the schema.
    fn read(&self, frame: Frame<'_>, path: &[String]) -> Result<Vec<u8>, String>;

    /// Returns the data for a changed JSON form, or `None` if both forms mean the same.
    ///
    /// # Errors
    /// The new form does not match the schema.
    fn write(
        &self,
        frame: Frame<'_>,
        before: &[u8],
        after: &[u8],
    ) -> Result<Option<Vec<u8>>, String>;

    /// Changes the fields on these paths, and keeps the other bytes. Returns `None` if the JSON form
    /// has all that the data has, so that [`Self::write`] loses nothing.
    ///
    /// # Errors
    /// The data or a changed field does not match the schema.
    fn edit(
        &self,
        frame: Frame<'_>,
        paths: &[Path],
        change: Change<'_>,
    ) -> Result<Option<Vec<u8>>, String>;

    /// Identifies the Protobuf message that the data holds. The other formats have one.
    ///
    /// # Errors
    /// The schema has no such message.
    fn message(&self, frame: Frame<'_>) -> Result<usize, String>;

    /// The messages that records are likely to hold.
    fn messages(&self) -> Vec<usize>;

    /// Finds a path in a message, and follows it through renames. A field that still has its name
    /// is only followed if the step `hides` it, as a new field may have taken over that name.
    ///
    /// # Errors
    /// The message lacks the field, and may have it under a name that is not known.
    fn find(
        &self,
        message: usize,
        path: &[Segment],
        hides: bool,
        form: Form<'_>,
    ) -> Result<Located, MissingField>;

    /// Adds the fields that a JSON form lacks and its message requires, with blank values.
    ///
    /// # Errors
    /// The text is too large, or is not JSON.
    fn with_required(&self, message: usize, json: &[u8]) -> Result<Vec<u8>, String>;

    /// The sorted names of the members that only wrap a value, and which a path may leave out.
    fn wrappers(&self) -> &[String];

    /// Removes the wrappers from a JSON form, except in the unions at the `kept` places. With a
    /// `changed` form of that result, it restores them there instead.
    ///
    /// # Errors
    /// A text is too large, or is not JSON.
    fn unwrap_or_restore(
        &self,
        json: &[u8],
        changed: Option<&[u8]>,
        kept: &[String],
    ) -> Result<Vec<u8>, String>;
}

/// Why there is no schema for an id.
#[derive(Clone, Debug)]
pub enum NoSchema {
    /// Nothing shows that the bytes are an id, since any binary data can begin with a zero. A step
    /// gets them as they are, and rejects them with this reason if it cannot read them.
    Unknown(String),
    /// The record is rejected.
    Unusable(String),
    /// The registry cannot tell now. The run fails, and has to be repeated.
    Unavailable(String),
}

/// The result of looking up a schema.
pub type Lookup = Result<Arc<dyn Schema>, NoSchema>;

/// The schemas of one topic.
pub trait SchemaSource: Debug + Send + Sync {
    /// Looks up a schema. It may block.
    ///
    /// # Errors
    /// The variants of [`NoSchema`] say what becomes of the record.
    fn find(&self, schema: SchemaRef) -> Lookup;

    /// As [`Self::find`], but past all caches. A version that was registered since may explain why
    /// the schema lacks a field.
    ///
    /// # Errors
    /// As [`Self::find`].
    fn find_again(&self, schema: SchemaRef) -> Lookup {
        self.find(schema)
    }
}

/// These are schemas that were fetched before the run.
impl SchemaSource for BTreeMap<SchemaRef, Lookup> {
    fn find(&self, schema: SchemaRef) -> Lookup {
        self.get(&schema)
            .cloned()
            .unwrap_or_else(|| Err(no_registry()))
    }
}

fn no_registry() -> NoSchema {
    NoSchema::Unknown("no schema registry is available to this step".to_owned())
}
