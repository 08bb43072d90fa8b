//! Requests and responses of Fluvio's controller (SC). Each has an object kind and a
//! length-prefixed body.

use bytes::Bytes;

use super::error::ErrorCode;
use super::field::{Field, messages};
use super::objects::Kind;
use crate::Str;
use crate::codec::{DecodeError, Decoder, Encoder, Malformed};

/// The open end of a field's version range.
const LATEST: i16 = i16::MAX;

messages! {
    /// The envelope of a request or response about objects of one kind.
    Typed {
        /// The kind, as [`Kind::label`] names it.
        label: Str,
        /// The encoded request or response.
        body: Bytes,
    }

    /// The common fields of a create request. The object's spec follows them.
    CreateHead {
        /// The name of the new object.
        name: Str,
        /// Whether to validate only.
        dry_run: bool,
        /// How long to wait for the creation.
        timeout_ms: Option<u32>,
    }

    /// A request to delete an object.
    Delete {
        /// Its name.
        name: Str,
        /// Whether to delete it even if it is a system object.
        [13..=LATEST] force: bool,
    }

    /// A request to list objects.
    List {
        /// Selects objects whose name contains one of these strings. Empty selects all.
        names: Vec<Str>,
        /// Whether to omit SmartModule code.
        summary: bool,
        /// Whether to list only system objects.
        [13..=LATEST] system: bool,
    }

    /// A request for the current objects and all later changes.
    Watch {
        /// Always 0.
        epoch: i64,
        /// Whether to omit SmartModule code.
        summary: bool,
    }

    /// The response to a create, update or delete request.
    Status {
        /// The object's name.
        name: Str,
        /// The error, if any.
        error: ErrorCode,
        /// The error message.
        message: Option<Str>,
    }
}

impl Typed {
    /// The object kind, or `None` if the label is unknown.
    #[must_use]
    pub fn kind(&self) -> Option<Kind> {
        Kind::from_label(&self.label)
    }
}

/// A request to add partitions to a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpdateTopic {
    /// The topic.
    pub name: Str,
    /// The number of partitions to add.
    pub more_partitions: u32,
}

impl Field for UpdateTopic {
    const WIRE_BYTES_MIN: usize = 7;

    fn read(d: &mut Decoder<'_>, version: i16) -> Result<Self, DecodeError> {
        let name = Field::read(d, version)?;
        match u8::read(d, version)? {
            0 => Ok(Self {
                name,
                more_partitions: d.u32()?,
            }),
            // Action 1, which adds a mirror, is not supported.
            _ => Err(d.malformed(Malformed::Tag)),
        }
    }

    fn write(&self, e: &mut Encoder, version: i16) {
        self.name.write(e, version);
        0_u8.write(e, version);
        e.u32(self.more_partitions);
    }
}

/// Builds the response to [`List`] from encoded objects.
#[must_use]
pub fn list_response<'o>(kind: Kind, objects: impl ExactSizeIterator<Item = &'o Bytes>) -> Typed {
    let mut e = Encoder::new();
    put_objects(&mut e, objects);
    typed(kind, e)
}

/// Builds one response to [`Watch`]. With `is_snapshot`, `objects` are all objects. Otherwise they
/// are the changed ones, and `deleted` the removed ones.
#[must_use]
pub fn watch_response<'o>(
    kind: Kind,
    epoch: i64,
    is_snapshot: bool,
    objects: impl ExactSizeIterator<Item = &'o Bytes>,
    deleted: impl ExactSizeIterator<Item = &'o Bytes>,
) -> Typed {
    const UPDATE: u8 = 0;
    const DELETE: u8 = 1;
    let mut e = Encoder::new();
    e.i64(epoch);
    if is_snapshot {
        e.length(Some(0));
        put_objects(&mut e, objects);
    } else {
        e.length(Some(objects.len() + deleted.len()));
        for (change, object) in
            (objects.map(|object| (UPDATE, object))).chain(deleted.map(|object| (DELETE, object)))
        {
            change.write(&mut e, 0);
            e.raw(object);
        }
        e.length(Some(0));
    }
    typed(kind, e)
}

fn put_objects<'o>(e: &mut Encoder, objects: impl ExactSizeIterator<Item = &'o Bytes>) {
    e.length(Some(objects.len()));
    objects.for_each(|object| e.raw(object));
}

fn typed(kind: Kind, e: Encoder) -> Typed {
    Typed {
        label: Str::from_static(kind.label()),
        // Encoding cannot fail: counts of in-memory objects fit the protocol.
        body: e.finish().unwrap_or_default().freeze(),
    }
}
