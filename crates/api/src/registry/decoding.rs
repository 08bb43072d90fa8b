//! Decodes the keys and values that a reader asks for, with the codecs of the command line and of
//! transforms.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use thalweg_model::batch::Record;
use thalweg_registry::{Codec, Framed, Origin, Part, Registry, SchemaId};
use tokio::time::timeout;
use utoipa::ToSchema;

use super::schemas::visible;
use crate::caller::Caller;

/// Unknown ids for which one page reads the registry again. Other binary data can look like many.
const LOOKUPS_MAX: usize = 4;
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Codecs, and reasons for having none, that one page keeps.
const CODECS_MAX: usize = 1_000;

/// The parts of a record to decode.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Parts {
    Key,
    Value,
    Both,
}

/// What has become of a key or a value.
#[derive(Default)]
pub(crate) enum Decoded {
    /// It names no schema, or was not asked for.
    #[default]
    Plain,
    Json {
        /// The text of an [`Origin`].
        format: String,
        json: String,
        /// Whether the data has Protobuf fields that the JSON lacks.
        is_partial: bool,
    },
    /// It names a schema, but stays as it is for this reason.
    Failed(String),
}

/// Decodes the records of one page. A record is never older than its schema, so the node's copy of
/// the registry is renewed only when it lacks an id.
pub(crate) struct RecordDecoder {
    caller: Caller,
    topic: Arc<str>,
    parts: Parts,
    registry: Arc<Registry>,
    codecs: BTreeMap<(Part, SchemaId), Result<Codec, String>>,
    /// The ids for which the copy was renewed.
    looked_up: Vec<SchemaId>,
    is_waiting: bool,
    is_registry_unavailable: bool,
}

impl RecordDecoder {
    pub(crate) async fn new(caller: Caller, topic: Arc<str>, parts: Parts) -> Self {
        let registry = Arc::clone(&caller.guard.schemas.cached().await.registry);
        Self {
            caller,
            topic,
            parts,
            registry,
            codecs: BTreeMap::new(),
            looked_up: Vec::new(),
            is_waiting: false,
            is_registry_unavailable: false,
        }
    }

    /// Whether it needs [`Self::renew`] to go on.
    pub(crate) fn is_waiting(&self) -> bool {
        self.is_waiting
    }

    /// Brings the copy of the registry up to date, if that is possible.
    pub(crate) async fn renew(&mut self) {
        let store = &self.caller.guard.schemas;
        let renewed = timeout(LOOKUP_TIMEOUT, store.catch_up()).await;
        self.is_registry_unavailable = !matches!(renewed, Ok(Ok(())));
        self.registry = Arc::clone(&store.cached().await.registry);
        self.is_waiting = false;
    }

    /// Returns the key and the value, or nothing if it [waits](Self::is_waiting).
    pub(crate) fn decode(&mut self, record: &Record<'_>) -> Option<[Decoded; 2]> {
        Some([
            self.part(Part::Key, record)?,
            self.part(Part::Value, record)?,
        ])
    }

    fn part(&mut self, part: Part, record: &Record<'_>) -> Option<Decoded> {
        let is_wanted = [Parts::Both, part.of(Parts::Key, Parts::Value)].contains(&self.parts);
        let data = part.of(record.key, record.value).filter(|_| is_wanted);
        let headers = record.headers.map(|it| (it.key, it.value));
        let Some(Ok(framed)) = data.map(|data| part.split(data, headers)) else {
            return Some(Decoded::Plain);
        };
        let decoded = match self.codec(part, framed.schema)? {
            Ok(codec) => to_json(codec, &framed),
            Err(reason) => Err(reason.clone()),
        };
        let failed = |reason| Decoded::Failed(format!("schema {}: {reason}", framed.schema));
        Some(decoded.unwrap_or_else(failed))
    }

    fn codec(&mut self, part: Part, id: SchemaId) -> Option<&Result<Codec, String>> {
        if self.codecs.len() >= CODECS_MAX {
            self.codecs.clear();
        }
        let vacant = match self.codecs.entry((part, id)) {
            Entry::Occupied(known) => return Some(known.into_mut()),
            Entry::Vacant(vacant) => vacant,
        };
        let subject = part.subject(&self.topic);
        let subject = self.registry.unaliased(&subject);
        let versions = self.registry.with_schema_id(id, &subject);
        let codec = if !versions.is_empty() {
            let version = visible(versions.into_iter(), &self.caller).map(|mut all| all.next());
            match version {
                Ok(Some(version)) => self.registry.codec(version).map_err(|it| it.message),
                Ok(None) | Err(_) => Err("it needs DESCRIBE on a topic that has it".to_owned()),
            }
        } else if self.is_registry_unavailable {
            Err("the schema registry is unavailable".to_owned())
        } else if self.looked_up.len() < LOOKUPS_MAX && !self.looked_up.contains(&id) {
            self.looked_up.push(id);
            self.is_waiting = true;
            return None;
        } else {
            Err("it is not in the cluster's schema registry".to_owned())
        };
        Some(vacant.insert(codec))
    }
}

fn to_json(codec: &Codec, framed: &Framed<'_>) -> Result<Decoded, String> {
    let json = String::from_utf8(codec.decode(framed)?).map_err(|error| error.to_string())?;
    Ok(Decoded::Json {
        format: Origin::of(codec, framed).to_string(),
        json,
        is_partial: codec.has_unknown_fields(framed),
    })
}
