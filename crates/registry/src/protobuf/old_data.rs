//! Schemas that releases up to 0.3.0 stored. Their text has `map<…>` also for a map entry that the
//! schema declared, so an [index](super::indexes) can mean two messages.

use protox::prost_reflect::{DynamicMessage, FileDescriptor, MessageDescriptor};

use super::{MessageIndexes, print};

impl MessageIndexes {
    /// For a text as a registry has stored it, and the file that it compiles to.
    pub fn of_stored(text: &str, file: &FileDescriptor) -> Self {
        Self {
            is_ambiguous: Self::is_ambiguous(text, file),
            ..Self::of(text)
        }
    }

    pub(super) fn is_ambiguous(text: &str, file: &FileDescriptor) -> bool {
        let mut forms = [false, true].into_iter();
        forms.any(|is_normalized| {
            print::ambiguous_file(file, is_normalized).as_deref() == Some(text)
        })
    }

    /// The messages that a record with this path and payload can hold. There are two only if the
    /// schema is ambiguous and the payload fits both.
    pub fn candidates(
        &self,
        file: &FileDescriptor,
        path: &[usize],
        payload: &[u8],
    ) -> Vec<MessageDescriptor> {
        let first = self.find(file, path);
        let other = self.is_ambiguous.then(|| Self::default().find(file, path));
        let Some(other) = other.flatten().filter(|it| Some(it) != first.as_ref()) else {
            return Vec::from_iter(first);
        };

        let fits = |message: &MessageDescriptor| {
            let decoded = DynamicMessage::decode(message.clone(), payload);
            decoded.is_ok_and(|it| it.unknown_fields().next().is_none())
        };
        let mut both = Vec::from_iter(first.into_iter().chain([other]));
        if both.iter().any(fits) {
            both.retain(fits);
        }
        both
    }

    /// The error message for a record that fits both candidates.
    pub fn ambiguity([first, second]: [&MessageDescriptor; 2]) -> String {
        format!(
            "the record can hold the message {} or {}, as an earlier release stored its schema without the entry of a map; register the schema again for new records",
            first.full_name(),
            second.full_name()
        )
    }
}
