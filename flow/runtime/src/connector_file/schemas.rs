//! Gives the built-in steps of a connector the schemas of the process's registry.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use flow_format::{Fault, RecordError, Registered, Registry};
use flow_kafka::table::registry::SchemaRegistry;
use thalweg_smartmodule_host::schemas::{
    Codec, Lookup, NoSchema, Relatives, SchemaId, SchemaRef, SchemaSource,
};

/// The most unknown ids that are remembered.
const UNKNOWN_MAX: usize = 1_000;

/// How long an id counts as unknown. Its schema may be registered or imported later.
const UNKNOWN_FOR: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct StepSchemas {
    /// Invalid settings matter only when a record has a schema id.
    registry: Result<SchemaRegistry, String>,
    /// Binary data can look like an id in every record, and must not cost a request each time.
    unknown: Mutex<BTreeMap<SchemaRef, (Instant, String)>>,
}

impl StepSchemas {
    pub(super) fn new(registry: Result<SchemaRegistry, String>) -> Self {
        Self {
            registry,
            unknown: Mutex::default(),
        }
    }

    fn fetch(&self, schema: SchemaId) -> Lookup {
        let registry = self
            .registry
            .as_ref()
            .map_err(|cause| NoSchema::Unavailable(cause.clone()))?;
        let classify = |error: RecordError| {
            let is_absent = error.fault == Fault::Record
                || (error.fault == Fault::Setup && registry.exists().is_ok_and(|exists| !exists));
            match is_absent {
                true => NoSchema::Unknown(error.to_string()),
                false => NoSchema::Unavailable(error.to_string()),
            }
        };
        let id = match schema {
            SchemaId::Id(id) => id,
            SchemaId::Guid(_) => registry.id_of_guid(&schema.to_string()).map_err(classify)?,
        };
        let found = registry.schema(id).map_err(classify)?;
        let compile =
            |it: &Registered| Codec::compile(id, &it.schema_type, &it.text, &it.references);
        let codec = compile(&found).map_err(NoSchema::Unusable)?;

        // An Avro schema names a field's former names. In Protobuf, only other versions show them.
        let mut relatives = Relatives::default();
        if found.schema_type == "PROTOBUF" {
            let others = registry.other_versions(id);
            for (other, is_earlier) in others.map_err(|it| NoSchema::Unavailable(it.to_string()))? {
                let side = match is_earlier {
                    true => &mut relatives.earlier,
                    false => &mut relatives.later,
                };
                side.extend(compile(&other).ok().map(|it| Arc::clone(it.outline())));
            }
        }
        Ok(Arc::new(codec.with_relatives(relatives)))
    }
}

impl SchemaSource for StepSchemas {
    fn find(&self, schema: SchemaRef) -> Lookup {
        let mut unknown = self.unknown.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((since, reason)) = unknown.get(&schema)
            && since.elapsed() < UNKNOWN_FOR
        {
            return Err(NoSchema::Unknown(reason.clone()));
        }
        let found = self.fetch(schema.id());
        if let Err(NoSchema::Unknown(reason)) = &found {
            if unknown.len() >= UNKNOWN_MAX {
                unknown.clear();
            }
            unknown.insert(schema, (flow_state::clock::now(), reason.clone()));
        }
        found
    }
}
