//! Limits of the registry. `docs/reference/schema-registry.md` lists them.

/// Largest schema.
pub(crate) const SCHEMA_BYTES_MAX: usize = 1 << 20;

/// Longest subject name.
pub(crate) const SUBJECT_BYTES_MAX: usize = 1_024;

/// Longest qualified name in Avro and Protobuf. Each member repeats the names of its parents.
pub(crate) const NAME_BYTES_MAX: usize = 500;

/// Longest JSON pointer of a subschema.
pub(crate) const POINTER_BYTES_MAX: usize = 2_000;

/// Levels of JSON in a schema. An optional Avro record takes four.
pub(crate) const SCHEMA_NESTING_MAX: usize = 256;

/// Levels of JSON in a record, of Protobuf braces, and of references.
pub(crate) const NESTING_MAX: usize = 100;

/// Schemas that one schema refers to, directly or not.
pub(crate) const REFERENCES_MAX: usize = 1_000;

/// Bytes of those schemas together.
pub(crate) const REFERENCED_BYTES_MAX: usize = 8 << 20;

/// Parsed schemas that are kept, and the bytes of their texts with those of their references.
/// Parsed, a text takes up to fifty times as much, and the standard imports of a Protobuf schema
/// take half a MiB.
pub(crate) const CACHED_SCHEMAS_MAX: usize = 32;
pub(crate) const CACHED_TEXT_BYTES_MAX: usize = 256 << 10;

/// Levels that a comparison descends, following named types. They must fit a stack of 2 MiB.
pub(crate) const COMPARISON_DEPTH_MAX: usize = 200;

/// Pairs of types that one comparison visits.
pub(crate) const COMPARISON_STEPS_MAX: usize = 1_000_000;

/// Largest JSON text that is encoded: four times Kafka's default for a batch. Parsed, it takes up
/// to fifty times as much.
pub(crate) const RECORD_TEXT_BYTES_MAX: usize = 4 << 20;

/// Largest result of encoding it; defaults can make it larger than the text.
pub(crate) const ENCODED_BYTES_MAX: usize = 32 << 20;

/// Highest precision of an Avro decimal, as in PostgreSQL.
pub(crate) const DECIMAL_DIGITS_MAX: usize = 1_000;

/// The steps in which a transform decodes an Avro record. A value takes one, and so do eight bytes
/// of JSON, so a field of one byte may have a name of 200.
pub(crate) const RECORD_STEPS_MIN: usize = 1_024;
pub(crate) const RECORD_STEPS_PER_BYTE: usize = 32;
