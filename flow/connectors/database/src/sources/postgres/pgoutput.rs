//! The messages of the `pgoutput` plugin, version 1, with values as text.

/// A column's value in a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Datum<'a> {
    Null,
    /// A value that is stored out of line (TOAST), and that the update did not change.
    Unchanged,
    Text(&'a str),
}

pub(super) type Tuple<'a> = Vec<Datum<'a>>;

/// A column in a `Relation` message.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Attribute {
    pub(super) name: String,
    pub(super) type_oid: u32,
    /// The parameter of its type, such as a precision, or -1.
    pub(super) modifier: i32,
    /// Whether it is part of the replica identity.
    pub(super) is_identity: bool,
}

/// A table as it was at the change that follows.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Relation {
    pub(super) oid: u32,
    /// The schema and the table.
    pub(super) names: [String; 2],
    /// Whether the replica identity is the whole row.
    pub(super) is_full: bool,
    pub(super) columns: Vec<Attribute>,
}

/// A decoded `pgoutput` message.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Message<'a> {
    Relation(Relation),
    /// A type that is not built in. For a domain, the names are those of its base type.
    Type {
        oid: u32,
        /// The type's schema; empty for `pg_catalog`.
        schema: &'a str,
        name: &'a str,
    },
    /// An insert has no old row, a delete no new one, and an update has the old one only if the
    /// replica identity needs it.
    Row {
        oid: u32,
        is_insert: bool,
        old: Option<Tuple<'a>>,
        new: Option<Tuple<'a>>,
    },
    Truncate(Vec<u32>),
    /// Origins and messages of applications.
    Other,
}

/// The unread bytes of a message.
struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    fn byte(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    fn number(&mut self) -> Option<u32> {
        self.array().map(u32::from_be_bytes)
    }

    fn text(&mut self, length: usize) -> Option<&'a str> {
        str::from_utf8(self.0.split_off(..length)?).ok()
    }

    fn name(&mut self) -> Option<&'a str> {
        let name = self.text(memchr::memchr(0, self.0)?)?;
        self.byte().map(|_| name)
    }

    fn list<T>(&mut self, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let count = u16::from_be_bytes(self.array()?);
        (0..count).map(|_| item(self)).collect()
    }

    /// The tuple that follows one of these tags, if there is one.
    fn tuple(&mut self, tags: &[u8]) -> Option<Option<Tuple<'a>>> {
        if !self.0.first().is_some_and(|tag| tags.contains(tag)) {
            return Some(None);
        }
        self.byte()?;
        let tuple = self.list(|cursor| match cursor.byte()? {
            b'n' => Some(Datum::Null),
            b'u' => Some(Datum::Unchanged),
            b't' => {
                let length = cursor.number()?;
                cursor.text(length as usize).map(Datum::Text)
            }
            _ => None,
        });
        tuple.map(Some)
    }
}

/// Parses a message. Returns `None` if it is malformed.
pub(super) fn parse(bytes: &[u8]) -> Option<Message<'_>> {
    let mut cursor = Cursor(bytes);
    Some(match cursor.byte()? {
        b'R' => Message::Relation(Relation {
            oid: cursor.number()?,
            names: [cursor.name()?.to_owned(), cursor.name()?.to_owned()],
            is_full: cursor.byte()? == b'f',
            columns: cursor.list(|cursor| {
                Some(Attribute {
                    is_identity: cursor.byte()? & 1 == 1,
                    name: cursor.name()?.to_owned(),
                    type_oid: cursor.number()?,
                    modifier: cursor.number()?.cast_signed(),
                })
            })?,
        }),
        b'Y' => Message::Type {
            oid: cursor.number()?,
            schema: cursor.name()?,
            name: cursor.name()?,
        },
        tag @ (b'I' | b'U' | b'D') => Message::Row {
            oid: cursor.number()?,
            is_insert: tag == b'I',
            old: cursor.tuple(b"KO")?,
            new: cursor.tuple(b"N")?,
        },
        b'T' => {
            let (count, _options) = (cursor.number()?, cursor.byte()?);
            Message::Truncate((0..count).map(|_| cursor.number()).collect::<Option<_>>()?)
        }
        _ => Message::Other,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const UPDATE: &[u8] = b"U\0\0\0\x07K\0\x01t\0\0\0\x011N\0\x03t\0\0\0\x02abnu";
    const RELATION: &[u8] = b"R\0\0\0\x07s\0t\0d\0\x01\x01id\0\0\0\0\x17\xff\xff\xff\xff";

    #[test]
    fn an_update_has_both_rows() {
        let expected = Message::Row {
            oid: 7,
            is_insert: false,
            old: Some(vec![Datum::Text("1")]),
            new: Some(vec![Datum::Text("ab"), Datum::Null, Datum::Unchanged]),
        };
        assert_eq!(parse(UPDATE), Some(expected));
    }

    #[test]
    fn damaged_messages_are_parsed_or_refused_without_a_panic() {
        let mut random = fastrand::Rng::with_seed(1);
        let refused = (0..20_000).filter(|round| {
            let mut bytes = [UPDATE, RELATION, b"T\0\0\0\x01\0\0\0\0\x07"][round % 3].to_vec();
            let at = random.usize(..bytes.len());
            bytes[at] = random.u8(..);
            bytes.truncate(random.usize(..bytes.len() * 3));
            parse(&bytes).is_none()
        });
        assert!((1..20_000).contains(&refused.count()));
    }
}
