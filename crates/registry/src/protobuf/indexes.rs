//! The indexes with which a record names its message.
//!
//! Confluent's serializers count the messages that the schema declares. The entry of a map counts
//! if a descriptor has it, or a text with `option map_entry = true`, and not if `map<…>` implies
//! it.

use std::collections::BTreeSet;

use protox::prost_reflect::prost_types::DescriptorProto;
use protox::prost_reflect::{FileDescriptor, MessageDescriptor};

use super::ROOT;
use super::sources::Source;

/// Converts between the messages of a Protobuf schema and their indexes.
#[derive(Debug, Clone, Default)]
pub struct MessageIndexes {
    /// The full names of the map entries that the schema does not declare.
    pub(super) implied: BTreeSet<String>,
    /// Whether the schema that was registered may have declared them.
    pub(super) is_ambiguous: bool,
}

impl MessageIndexes {
    /// Builds the indexes for `text`, which must be a schema that compiles.
    pub fn of(text: &str) -> Self {
        let mut indexes = Self::default();
        if let Ok(source) = Source::parse(ROOT, text)
            && source.encoded.is_none()
        {
            let file = &source.proto;
            indexes.add_implied(file.package(), &file.message_type);
        }
        indexes
    }

    /// The parser sets the option of an entry that it generates, and leaves written ones
    /// uninterpreted.
    fn add_implied(&mut self, scope: &str, messages: &[DescriptorProto]) {
        for message in messages {
            let name = format!("{scope}.{}", message.name());
            let name = name.trim_start_matches('.');
            if message.options.as_ref().is_some_and(|it| it.map_entry()) {
                self.implied.insert(name.to_owned());
            }
            self.add_implied(name, &message.nested_type);
        }
    }

    pub(super) fn counts(&self, message: &MessageDescriptor) -> bool {
        !self.implied.contains(message.full_name())
    }

    /// The message at a path of indexes.
    pub fn find(&self, file: &FileDescriptor, path: &[usize]) -> Option<MessageDescriptor> {
        let (first, rest) = path.split_first()?;
        let walk = |counts: &dyn Fn(&MessageDescriptor) -> bool| {
            let child = |outer: MessageDescriptor, at: &usize| {
                outer.child_messages().filter(counts).nth(*at)
            };
            let found = rest.iter().try_fold(file.messages().nth(*first)?, child);
            found.filter(|message| !message.is_map_entry())
        };
        // Serializers that are given a schema's id count by their own descriptor, and those that
        // normalize count no entry.
        walk(&|it| self.counts(it))
            .or_else(|| walk(&|_| true))
            .or_else(|| walk(&|it| !it.is_map_entry()))
    }

    /// The path of indexes of a message.
    pub fn path(&self, message: &MessageDescriptor) -> Vec<usize> {
        let is_before = |other: &MessageDescriptor| other != message;
        let Some(parent) = message.parent_message() else {
            return vec![
                message
                    .parent_file()
                    .messages()
                    .take_while(is_before)
                    .count(),
            ];
        };
        let mut path = self.path(&parent);
        let earlier = parent.child_messages().take_while(is_before);
        path.push(earlier.filter(|it| self.counts(it)).count());
        path
    }
}
