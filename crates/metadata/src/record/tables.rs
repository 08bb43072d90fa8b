//! The record with which `thalweg-flow` describes the table in a topic.

use thalweg_model::Uuid;
use thalweg_wire::codec::{Decoder, Encoder};

use super::codec::{Body, Read, put_text, text};
use super::{RecordError, Text};

/// One part of a table's description.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TableEntry {
    /// The table's key, kind and types.
    Definition = 0,
    /// How current the table is.
    State = 1,
    /// The topics from which the table is computed, separated by commas.
    Inputs = 2,
}

impl TableEntry {
    const ALL: [Self; 3] = [Self::Definition, Self::State, Self::Inputs];

    /// Its name in requests.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Definition => "definition",
            Self::State => "state",
            Self::Inputs => "inputs",
        }
    }

    /// The entry of this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.name() == name)
    }
}

/// See [`super::MetadataRecord::TableEntrySet`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableEntrySet {
    /// The topic.
    pub topic: Uuid,
    /// The entry.
    pub entry: TableEntry,
    /// Its value. An empty one removes the entry.
    pub value: Text,
}

impl Body for TableEntrySet {
    fn read(d: &mut Decoder<'_>) -> Read<Self> {
        let (topic, code) = (d.uuid()?, d.i8()?);
        let entry = TableEntry::ALL.into_iter().find(|&it| it as i8 == code);
        Ok(Self {
            topic,
            entry: entry.ok_or(RecordError::Code("a table's entry", code))?,
            value: text(d)?,
        })
    }

    fn write(&self, e: &mut Encoder) {
        e.uuid(self.topic);
        e.i8(self.entry as i8);
        put_text(e, &self.value);
    }
}
