//! Formats whose records start with the id of their schema in a Confluent-compatible registry.

mod avro;
mod avro_file;
mod avro_read;
mod avro_write;
mod avro_writer_schema;
mod header_ids;
mod protobuf;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, PoisonError, RwLock};

use flow_model::Options;

pub(crate) use avro::{ConfluentAvro, Parsed};
pub use avro_file::AvroFile;
pub(crate) use avro_writer_schema::unescape;
pub use header_ids::HeaderIds;
pub(crate) use protobuf::{ConfluentProtobuf, read_path};

use crate::{Fault, RecordError};

/// The formats that need a [`Registry`].
pub const REGISTRY_FORMATS: [&str; 3] = [
    "avro-confluent",
    "debezium-avro-confluent",
    "protobuf-confluent",
];

/// Parsed schemas of one key or value format. The cache starts over when it is full.
const CACHED_MAX: usize = 1_000;

/// A schema as the registry stores it.
#[derive(Debug, Clone)]
pub struct Registered {
    /// `AVRO`, `PROTOBUF` or `JSON`.
    pub schema_type: String,
    /// Its source.
    pub text: String,
    /// The name and source of everything that it refers to, directly or not. Each follows its own references.
    pub references: Vec<(String, String)>,
}

/// A schema registry. Calls may block, and are made once for each schema.
pub trait Registry: Send + Sync + std::fmt::Debug {
    /// The schema with this id.
    fn schema(&self, id: i32) -> Result<Registered, RecordError>;
    /// Adds a schema to a subject unless it is there, and returns its id.
    fn register(&self, subject: &str, schema_type: &str, text: &str) -> Result<i32, RecordError>;
    /// The id of the schema with this GUID.
    fn id_of_guid(&self, guid: &str) -> Result<i32, RecordError> {
        Err(RecordError::new(format!(
            "the registry cannot look up the GUID {guid}"
        )))
    }
}

/// The registry of a key or value.
#[derive(Debug, Clone)]
pub struct Binding {
    /// Its client.
    pub registry: Arc<dyn Registry>,
    /// The subject unless the options name one.
    pub default_subject: Option<String>,
}

/// An option under its present name, or under that of Flink 1.12.
pub fn registry_option<'a>(options: &'a Options, prefix: &str, key: &str) -> Option<&'a str> {
    let old = options.get(&format!("{prefix}schema-registry.{key}"));
    options.get(&format!("{prefix}{key}")).or(old)
}

/// Reads and writes the prefix of records. `T` is a parsed schema.
#[derive(Debug)]
struct Framing<T> {
    registry: Arc<dyn Registry>,
    schema_type: &'static str,
    /// Or why there is none.
    subject: Result<String, String>,
    parsed: RwLock<BTreeMap<i32, Arc<T>>>,
    own_id: OnceLock<i32>,
}

impl<T> Framing<T> {
    fn new(schema_type: &'static str, prefix: &str, options: &Options, binding: Binding) -> Self {
        let named = registry_option(options, prefix, "subject").map(str::to_owned);
        Self {
            registry: binding.registry,
            schema_type,
            subject: named.or(binding.default_subject).ok_or_else(|| {
                format!("option '{prefix}subject' is required unless the table has one topic")
            }),
            parsed: RwLock::default(),
            own_id: OnceLock::new(),
        }
    }

    /// The writer's schema, and the rest of the record.
    fn open<'r>(
        &self,
        record: &'r [u8],
        parse: impl FnOnce(&Registered) -> Result<T, String>,
    ) -> Result<(Arc<T>, &'r [u8]), RecordError> {
        let Some((&[0, a, b, c, d], payload)) = record.split_first_chunk() else {
            return Err(RecordError::without_schema_id());
        };
        let id = i32::from_be_bytes([a, b, c, d]);
        let cached = self.parsed.read().unwrap_or_else(PoisonError::into_inner);
        if let Some(schema) = cached.get(&id) {
            return Ok((Arc::clone(schema), payload));
        }
        drop(cached);
        let registered = self.registry.schema(id)?;
        if registered.schema_type != self.schema_type {
            return Err(RecordError::new(format!(
                "schema {id} has the type {}, not {}",
                registered.schema_type, self.schema_type
            )));
        }
        let schema = parse(&registered)
            .map(Arc::new)
            .map_err(|cause| RecordError::new(format!("cannot parse schema {id}: {cause}")))?;
        let mut cached = self.parsed.write().unwrap_or_else(PoisonError::into_inner);
        if cached.len() >= CACHED_MAX {
            cached.clear();
        }
        cached.insert(id, Arc::clone(&schema));
        Ok((schema, payload))
    }

    /// Starts a record. The first call registers `schema`.
    fn start(&self, schema: &str, out: &mut Vec<u8>) -> Result<(), RecordError> {
        let id = match self.own_id.get() {
            Some(id) => *id,
            None => {
                let subject = self.subject.as_ref().map_err(setup_error)?;
                let id = self.registry.register(subject, self.schema_type, schema)?;
                *self.own_id.get_or_init(|| id)
            }
        };
        out.push(0);
        out.extend(id.to_be_bytes());
        Ok(())
    }
}

fn setup_error(cause: &String) -> RecordError {
    RecordError::of(Fault::Setup, cause)
}
