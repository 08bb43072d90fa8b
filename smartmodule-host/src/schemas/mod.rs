//! Gives built-in steps the JSON form of keys and values that have a schema id.
//!
//! The program that runs a chain provides the schemas, through a [`SchemaSource`].

mod frame;
mod reader;
#[cfg(feature = "schemas")]
mod registry;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

#[cfg(feature = "schemas")]
pub use thalweg_registry::{Codec, Part, SchemaId};

pub use self::frame::{Frame, SchemaRef};
pub(crate) use self::reader::{Content, Decoded, SchemaReader};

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

    /// The sorted names of the members that only wrap a value, and which a path may leave out.
    fn wrappers(&self) -> &[String];

    /// Removes the wrappers from a JSON form, except in unions with a branch that is `kept`. With a
    /// `changed` form of that result, it restores them there instead.
    ///
    /// # Errors
    /// A text is too large, or is not JSON.
    fn unwrap_or_restore(
        &self,
        json: &[u8],
        changed: Option<&[u8]>,
        kept: &[&str],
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
