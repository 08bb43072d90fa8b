//! Notices keys with several schemas. Compaction compares bytes, so a tombstone leaves the record
//! that its key has in an earlier schema.

/// The part of a key that names or holds its schema: a registry's id, or Kafka Connect's JSON.
fn schema_of(key: &[u8], has_json_values: bool) -> &[u8] {
    let length = match key {
        // Beside JSON values, such a key is a 64-bit number.
        _ if key.len() == size_of::<i64>() && has_json_values => None,
        [0, _, _, _, _, ..] => Some(5),
        _ if key.starts_with(br#"{"schema":"#) => memchr::memmem::find(key, br#","payload":"#),
        _ => None,
    };
    &key[..length.unwrap_or(0)]
}

/// Whether it is a number or a UUID. Some of those start like a registry's id by chance.
fn is_binary(key: &[u8]) -> bool {
    matches!(key.len(), 8 | 16)
        && match key {
            [0, 0, id @ ..] => id.starts_with(&[0; 3]),
            _ => str::from_utf8(key).is_err(),
        }
}

/// What the records so far show about the encoding of their keys.
#[derive(Default)]
pub(crate) struct KeySchemas {
    has_json_values: bool,
    first: Option<Vec<u8>>,
    has_other: bool,
    has_binary_keys: bool,
}

impl KeySchemas {
    pub(crate) fn new(has_json_values: bool) -> Self {
        Self {
            has_json_values,
            ..Self::default()
        }
    }

    pub(crate) fn note(&mut self, key: &[u8]) {
        self.has_binary_keys |= is_binary(key);
        let schema = schema_of(key, self.has_json_values);
        self.has_other |= self.first.get_or_insert_with(|| schema.to_vec()) != schema;
    }

    pub(crate) fn are_several(&self) -> bool {
        self.has_other && !self.has_binary_keys
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_with_two_schemas_are_noticed() {
        let wrapped: [&[u8]; 2] = [
            br#"{"schema":{"type":"int32"},"payload":1}"#,
            br#"{"schema":{"type":"int32"},"payload":2}"#,
        ];
        let cases: [([&[u8]; 2], bool); 7] = [
            ([&(1_u128 << 100).to_be_bytes(), &[0xff; 16]], false),
            ([&1_i64.to_be_bytes(), &(1_i64 << 30).to_be_bytes()], false),
            ([b"1", b"22"], false),
            (wrapped, false),
            ([wrapped[0], b"2"], true),
            ([&[0, 0, 0, 0, 7, 2], &[0, 0, 0, 0, 7, 4]], false),
            ([&[0, 0, 0, 0, 7, 2], &[0, 0, 0, 0, 8, 2]], true),
        ];
        for (keys, expected) in cases {
            let mut schemas = KeySchemas::new(true);
            for key in keys {
                schemas.note(key);
            }
            assert_eq!(schemas.are_several(), expected, "{keys:?}");
        }
    }
}
