//! Encodes and decodes records with schemas that are fetched once.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value;
use thalweg_model::batch::Record;
use thalweg_registry::{
    Choice, Codec, Origin, Part, Registry, SchemaId, Selector, ValueKind, Version,
};
use thalweg_smartmodule_host::schemas::{Lookup, NoSchema, SchemaRef};

use super::{Plain, RegistryAccess, Wanted};
use crate::client::RegistryError;
use crate::client::http::Method;
use crate::failure::Failure;
use crate::record::{CellType, DecodedWith, Draft, Form};

const PARTS: [Part; 2] = [Part::Key, Part::Value];

/// The most schemas fetched for one codec; the registry allows fewer references.
const FETCHED_MAX: usize = 1_000;

/// The size limit of a consumer's codec cache.
const CODECS_MAX: usize = 1_000;

/// A failure that concerns one schema, and not the registry.
fn unusable(reason: impl std::fmt::Display) -> RegistryError {
    RegistryError {
        status: Some(422),
        ..reason.to_string().into()
    }
}

/// Fills in missing fields, because only Thalweg returns a whole version for a lookup by ID.
fn version_of(mut response: Value, subject: &str, id: i32) -> Result<Version, RegistryError> {
    if let Some(fields) = response.as_object_mut() {
        for (key, value) in [
            ("subject", subject.into()),
            ("version", 0.into()),
            ("id", id.into()),
        ] {
            fields.entry(key).or_insert(value);
        }
    }
    serde_json::from_value(response)
        .map_err(|error| format!("the response is not a schema: {error}").into())
}

async fn by_id(
    client: &RegistryAccess,
    schema: SchemaId,
    subject: &str,
) -> Result<Version, RegistryError> {
    let (kind, id) = match schema {
        SchemaId::Id(id) => ("ids", id),
        SchemaId::Guid(_) => ("guids", 0),
    };
    let (path, query) = (
        ["schemas", kind, &schema.to_string()],
        [("subject", subject)],
    );
    version_of(
        client.send(Method::GET, &path, &query, None).await?,
        subject,
        id,
    )
}

async fn by_subject(
    client: &RegistryAccess,
    subject: &str,
    selector: Selector,
) -> Result<Version, RegistryError> {
    let (version, query) = match selector {
        Selector::Latest => ("latest".to_owned(), &[][..]),
        Selector::Number(number) => (number.to_string(), &[("deleted", "true")][..]),
    };
    let path = ["subjects", subject, "versions", &version];
    version_of(
        client.send(Method::GET, &path, query, None).await?,
        subject,
        0,
    )
}

/// Fetches the references, and compiles the schema.
async fn codec(client: &RegistryAccess, root: Version) -> Result<Codec, RegistryError> {
    let (mut known, mut pending) = (Registry::default(), vec![root.clone()]);
    while let Some(version) = pending.pop() {
        for reference in &version.schema.references {
            let subject = reference.subject_from(&version.subject);
            if known.at(&subject, reference.version).is_none() {
                if known.all().count() >= FETCHED_MAX {
                    return Err(unusable(format!(
                        "it has more than {FETCHED_MAX} references"
                    )));
                }
                let found =
                    by_subject(client, &subject, Selector::Number(reference.version)).await?;
                let found = Version {
                    subject,
                    version: reference.version,
                    ..found
                };
                known.insert(found.clone());
                pending.push(found);
            }
        }
    }
    known.codec(&root).map_err(unusable)
}

/// Turns JSON keys and values into those of Confluent's serializers.
#[derive(Debug)]
pub(crate) struct Encoder {
    client: RegistryAccess,
    topic: String,
    /// For keys and for values: the schema that an option names, or else the topic's latest.
    chosen: [Option<Chosen>; 2],
    /// For keys and for values: whether no option names a schema, not even `none`.
    unnamed: [bool; 2],
    /// The codecs for records that name the schema with which they were decoded.
    of_origins: BTreeMap<(Part, DecodedWith), Option<Codec>>,
    records: u64,
}

#[derive(Debug)]
struct Chosen {
    version: Version,
    codec: Codec,
    /// Whether an option names its Protobuf message.
    has_message: bool,
}

impl Encoder {
    /// `choice` has the schema and the Protobuf message name, first for keys and then for values.
    pub(super) async fn load(
        client: RegistryAccess,
        topic: &str,
        choice: [Option<Wanted<'_>>; 2],
        unnamed: [bool; 2],
    ) -> Result<Self, Failure> {
        let mut chosen = [None, None];
        for ((part, choice), chosen) in PARTS.into_iter().zip(choice).zip(&mut chosen) {
            let Some(Wanted { schema, message }) = choice else {
                continue;
            };
            let invalid = |reason| {
                Failure::new(format!("cannot use --{}-schema {schema}", part.name())).why(reason)
            };
            let topic_subject = part.subject(topic);
            let version = match schema
                .parse::<Choice>()
                .map_err(|error| invalid(error.message))?
            {
                Choice::Topic => by_subject(&client, &topic_subject, Selector::Latest).await,
                Choice::Id(id) => by_id(&client, SchemaId::Id(id), &topic_subject).await,
                Choice::Version(subject, selector) => by_subject(&client, &subject, selector).await,
            };
            let version = version.map_err(|error| match error.is_missing() {
                true => invalid(error.message).fix("`thalweg schema list` shows the subjects"),
                false => error.into(),
            });
            let version = version?;
            let mut codec = codec(&client, version.clone()).await?;
            message
                .map(|name| codec.select_message(name))
                .transpose()
                .map_err(invalid)?;
            *chosen = Some(Chosen {
                version,
                codec,
                has_message: message.is_some(),
            });
        }
        Ok(Self {
            client,
            topic: topic.to_owned(),
            chosen,
            unnamed,
            of_origins: BTreeMap::new(),
            records: 0,
        })
    }

    /// The fields of keys and of values, if values have a schema.
    pub(crate) fn columns(&self) -> Option<[Vec<(String, CellType)>; 2]> {
        let form = |kind: &ValueKind| match kind {
            ValueKind::Any | ValueKind::Text => Some(Form::Text),
            ValueKind::Number => Some(Form::Number),
            ValueKind::Time => Some(Form::Time),
            ValueKind::Boolean => Some(Form::Boolean),
            ValueKind::Nested => Some(Form::Nested),
            ValueKind::Symbol => None,
        };
        self.chosen[1].as_ref()?;
        Some(self.chosen.each_ref().map(|chosen| {
            let columns = chosen.iter().flat_map(|it| it.codec.columns());
            Vec::from_iter(columns.map(|it| {
                let has = |kind| it.kinds.contains(&kind);
                // The rows decide where the schema allows both.
                if has(ValueKind::Any) || (has(ValueKind::Text) && has(ValueKind::Number)) {
                    return (it.name, CellType::Number);
                }
                let cell_type = CellType::Declared {
                    forms: it.kinds.iter().filter_map(form).collect(),
                    is_nullable: it.is_nullable,
                };
                (it.name, cell_type)
            }))
        }))
    }

    /// The version with which a record was decoded, unless the topic has only others. The latest
    /// one could lack one of the record's fields, or give it a new one.
    async fn own_version(
        &self,
        part: Part,
        id: i32,
        has_subject: bool,
    ) -> Result<Option<Version>, RegistryError> {
        let (subject, text) = (part.subject(&self.topic), id.to_string());
        let found = async {
            if has_subject {
                let (path, query) = (["schemas", "ids", &text, "subjects"], [("deleted", "true")]);
                let all = self.client.send(Method::GET, &path, &query, None).await?;
                if !all
                    .as_array()
                    .into_iter()
                    .flatten()
                    .any(|it| *it == subject)
                {
                    return Ok(None);
                }
            }
            by_id(&self.client, SchemaId::Id(id), &subject)
                .await
                .map(Some)
        };
        match found.await {
            Err(error) if error.is_missing() => Ok(None),
            // Kafka has no registry of its own.
            Err(error)
                if matches!(self.client, RegistryAccess::Cluster(_))
                    && !has_subject
                    && !error.is_transient =>
            {
                Ok(None)
            }
            other => other,
        }
    }

    /// The codec for a part that was decoded, if it is not the chosen one.
    async fn codec_for(&self, part: Part, with: &DecodedWith) -> Result<Option<Codec>, Failure> {
        let chosen = part.of(&self.chosen[0], &self.chosen[1]).as_ref();
        let origin =
            Origin::parse(&with.label).filter(|_| !chosen.is_some_and(|it| it.has_message));
        let Some(origin) = origin else {
            return Ok(None);
        };
        let mut own = None;
        if part.of(self.unnamed[0], self.unnamed[1]) && (chosen.is_some() || !with.needs_subject) {
            own = self.own_version(part, origin.id, chosen.is_some()).await?;
        }
        let own = own.filter(|it| it.schema.format() == origin.format);
        let Some(version) = own.or_else(|| chosen.map(|it| it.version.clone())) else {
            return Ok(None);
        };
        let mut codec = codec(&self.client, version).await?;
        if let Some(name) = origin.message.filter(|_| codec.format() == origin.format) {
            let failure = Failure::new(format!("cannot encode record {}", self.records));
            codec.select_message(&name).map_err(|it| failure.why(it))?;
        }
        Ok(Some(codec))
    }

    /// Encodes the next record. Null stays null.
    pub(crate) async fn encode(&mut self, draft: &mut Draft) -> Result<(), Failure> {
        self.records += 1;
        let is_named = |at: usize| self.chosen[at].is_some() && !self.unnamed[at];
        let copies_bytes = draft.is_copy && !is_named(0) && !is_named(1);
        for (at, part) in PARTS.into_iter().enumerate() {
            let origin = draft.schemas[at].take().map(|it| (part, it));
            if let Some(key) = origin
                .as_ref()
                .filter(|it| !self.of_origins.contains_key(it))
            {
                let codec = Box::pin(self.codec_for(part, &key.1)).await?;
                if self.of_origins.len() >= CODECS_MAX {
                    self.of_origins.clear();
                }
                self.of_origins.insert(key.clone(), codec);
            }
            let own = origin.as_ref().and_then(|it| self.of_origins[it].as_ref());
            let Some(codec) = own.or_else(|| self.chosen[at].as_ref().map(|it| &it.codec)) else {
                continue;
            };
            let headers = draft.headers.iter();
            let headers = headers.map(|(name, value)| (name.as_slice(), value.as_deref()));
            let data = part.of(&draft.key, &draft.value).as_deref();
            let has_id = data.is_none_or(|it| part.split(it, headers).is_ok());
            if origin.is_none() && self.unnamed[at] && (copies_bytes || has_id) {
                continue;
            }
            // Deserializers prefer the header, which a copied record may bring along.
            draft.headers.retain(|(name, _)| name != part.header());
            let data = part.of(&mut draft.key, &mut draft.value);
            let encoded = data.as_deref().map(|it| codec.encode(it)).transpose();
            *data = encoded.map_err(|reason| {
                let (number, subject) = (self.records, part.subject(&self.topic));
                let (part, id) = (part.name(), codec.id());
                let message = format!("record {number}: the {part} does not match schema {id}");
                let failure = Failure::new(message).why(reason);
                if !self.unnamed[at] {
                    return failure;
                }
                failure.fix(format!(
                    "write the {part} as JSON that fits `thalweg schema get {subject}`; --{part}-schema none \
                     stores it as it is, but jobs and deserializers then fail on it"
                ))
            })?;
        }
        Ok(())
    }
}

/// Turns keys and values into JSON.
#[derive(Debug)]
pub(crate) struct Decoder {
    client: RegistryAccess,
    /// Whether to decode keys, and whether to decode values.
    parts: [bool; 2],
    /// By id and subject, because an id may be found in the context of that subject.
    codecs: BTreeMap<(SchemaId, String), Result<Arc<Codec>, String>>,
}

impl Decoder {
    pub(super) fn new(client: RegistryAccess, parts: [bool; 2]) -> Result<Self, Failure> {
        let codecs = BTreeMap::new();
        Ok(Self {
            client,
            parts,
            codecs,
        })
    }

    /// A registry failure is an outer error, because the record itself may be valid.
    pub(crate) async fn decode(
        &mut self,
        topic: &str,
        record: &Record<'_>,
    ) -> Result<Plain, Failure> {
        let mut json_parts = [None, None];
        for (index, data) in [record.key, record.value].into_iter().enumerate() {
            let Some(data) = data.filter(|_| self.parts[index]) else {
                continue;
            };
            let part = PARTS[index];
            let decoded = match part.split(data, record.headers.map(|it| (it.key, it.value))) {
                Ok(framed) => {
                    let codec = self.codec((framed.schema, part.subject(topic))).await?;
                    let decoded = codec.as_ref().map_err(String::clone).and_then(|it| {
                        let origin = Origin::of(it, &framed).to_string();
                        Ok((
                            it.decode(&framed)?,
                            (origin, it.has_unknown_fields(&framed)),
                        ))
                    });
                    decoded.map_err(|reason| format!("schema {}: {reason}", framed.schema))
                }
                Err(reason) => Err(reason),
            };
            match decoded {
                Ok(json) => json_parts[index] = Some(json),
                Err(reason) => {
                    return Ok(Err(format!("cannot decode the {}: {reason}", part.name())));
                }
            }
        }
        Ok(Ok(json_parts))
    }

    /// Looks up a schema for a transform step, unless this decoder leaves that part of a record out.
    pub(crate) async fn for_step(
        &mut self,
        topic: &str,
        schema: SchemaRef,
    ) -> Result<Option<Lookup>, Failure> {
        if !schema.part().of(self.parts[0], self.parts[1]) {
            return Ok(None);
        }
        let found = self
            .codec((schema.id(), schema.part().subject(topic)))
            .await?;
        Ok(Some(match found.clone() {
            Ok(codec) => Ok(codec),
            Err(reason) => Err(NoSchema::Unknown(reason)),
        }))
    }

    async fn codec(
        &mut self,
        key: (SchemaId, String),
    ) -> Result<&Result<Arc<Codec>, String>, Failure> {
        // An unknown ID may have been registered since, so fetch it again.
        if !self.codecs.get(&key).is_some_and(Result::is_ok) {
            let fetch =
                async { codec(&self.client, by_id(&self.client, key.0, &key.1).await?).await };
            let fetched = match Box::pin(fetch).await {
                Ok(codec) => Ok(Arc::new(codec)),
                Err(error) if error.is_missing() || error.status == Some(422) => Err(error.message),
                Err(error) => return Err(error.into()),
            };
            if self.codecs.len() >= CODECS_MAX {
                self.codecs.clear();
            }
            self.codecs.insert(key.clone(), fetched);
        }
        Ok(&self.codecs[&key])
    }
}
