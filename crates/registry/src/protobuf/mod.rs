//! Protobuf schemas, as text or as a `FileDescriptorProto` in base64. Imports come from memory,
//! never from files.

mod edit;
mod evolution;
mod exact;
mod indexes;
mod integers;
mod known;
mod lenient;
mod marks;
mod messages;
mod old_data;
mod options;
mod outline;
mod print;
mod sample;
mod serialized;
mod sources;
mod symbols;
mod tokens;

use std::collections::BTreeSet;

use protox::prost_reflect::FileDescriptor;

pub use self::indexes::MessageIndexes;
use self::lenient::Notes;
pub use self::marks::{protobuf_field, protobuf_field_name};
pub(crate) use self::messages::read_indexes;
use self::sources::Sources;
use crate::error::Checked;
use crate::format::{Import, Style};

/// The file name of the schema itself, as in Confluent's descriptors.
const ROOT: &str = "default";

#[derive(Debug)]
pub(crate) struct Protobuf {
    file: FileDescriptor,
    notes: Notes,
    /// The names of the fields that have a mark.
    marked: BTreeSet<String>,
    /// The message indexes of `text`.
    indexes: MessageIndexes,
    pub(crate) text: String,
}

fn compile(text: &str, imports: &[Import<'_>]) -> Checked<(FileDescriptor, Notes)> {
    let sources = Sources::new(text, imports)?;
    match sources.compile() {
        Ok(file) => Ok((file, Notes::default())),
        Err(_) => lenient::compile(sources),
    }
}

/// Compiles a schema outside a registry. `references` are the name and the source of each file that
/// it imports, directly or not.
///
/// Find and name its fields with [`protobuf_field`] and [`protobuf_field_name`].
pub fn compile_protobuf(
    text: &str,
    references: &[(String, String)],
) -> Result<FileDescriptor, String> {
    let imports = references.iter().map(|(name, text)| Import { name, text });
    Ok(compile(text, &imports.collect::<Vec<_>>())?.0)
}

impl Protobuf {
    pub(crate) fn parse(text: &str, imports: &[Import<'_>], style: Style) -> Checked<Self> {
        let (file, notes) = compile(text, imports)?;
        let mut indexes = MessageIndexes::of(text);
        let printed = print::file(&file, &notes, &indexes, style.is_normalized);
        if printed != text {
            if style.is_new {
                // Check the printed text, because a descriptor can hold what the language cannot
                // express.
                compile(&printed, imports)?;
            }
            indexes = MessageIndexes::of(&printed);
        }
        indexes.is_ambiguous = MessageIndexes::is_ambiguous(text, &file);
        Ok(Self {
            marked: marks::marked_fields(&file),
            file,
            notes,
            indexes,
            text: printed,
        })
    }

    /// Whether it was parsed from a text whose message indexes are ambiguous.
    pub(crate) fn is_ambiguous(&self) -> bool {
        self.indexes.is_ambiguous
    }

    /// The ambiguous text that releases up to 0.3.0 stored for this schema, if there is one.
    pub(crate) fn ambiguous_text(&self, style: Style) -> Option<String> {
        print::ambiguous_file(&self.file, style.is_normalized)
    }

    /// Whether its first message has a field of this name.
    pub(crate) fn has_field(&self, name: &str) -> bool {
        let first = self.file.messages().next();
        first.is_some_and(|it| protobuf_field(&it, name).is_some())
    }
}
