//! Resolves the schemas that a produce request names, and builds their codecs.

use std::collections::{BTreeMap, BTreeSet};

use axum::http::Method;
use axum::response::IntoResponse;
use thalweg_model::acl::Operation;
use thalweg_registry::{Choice, Code, Codec, Origin, Part, Registry, Schema, Selector, Submission};

use super::request::Call;
use super::{access, schemas};
use crate::audit::{Audited, PendingAudit, RegistryChange};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};

/// The schema of keys or of values, and its Protobuf message.
#[derive(Clone)]
pub(crate) struct SchemaSelection {
    pub(crate) part: Part,
    pub(crate) schema: String,
    pub(crate) message: Option<String>,
}

/// The schema with which a key or a value of a request was decoded.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Source {
    pub(crate) origin: Origin,
    /// The user has asked a consumer for JSON, so a topic without a subject stores that.
    pub(crate) needs_subject: bool,
}

/// The schemas of one request.
pub(crate) struct Encoding {
    pub(crate) topic: String,
    pub(crate) selections: Vec<SchemaSelection>,
    /// The parts that get the topic's latest schema, if it has one.
    pub(crate) implied: Vec<Part>,
    /// The schemas with which records of the request were decoded.
    pub(crate) origins: BTreeSet<(Part, Source)>,
}

/// The compiled schemas of an [`Encoding`].
pub(crate) struct Codecs {
    /// Those that are selected or implied.
    pub(crate) chosen: Vec<(Part, Codec)>,
    /// Those that take their place for decoded records.
    pub(crate) of_origins: BTreeMap<(Part, Source), Codec>,
}

/// The id of a schema in a subject. It is registered if it is not there.
pub(crate) async fn id_of_text(
    caller: &Caller,
    subject: &str,
    format: &str,
    text: String,
) -> ApiResult<i32> {
    let store = &caller.guard.schemas;
    let call = Call::for_subject(caller, subject)
        .resolve(store, Operation::Write)
        .await?;
    let schema = Schema {
        schema_type: (format != "AVRO").then(|| format.to_owned()),
        references: Vec::new(),
        metadata: None,
        rule_set: None,
        schema: text,
    };
    let (subject, wanted) = (call.subject.clone(), schema.clone());
    let known =
        store.compute(
            move |state| match state.registry.lookup(&subject, &wanted, false, false) {
                Err(error) if error.code == Code::InvalidSchema => Err(error.into()),
                found => Ok(found.ok().map(|it| it.id)),
            },
        );
    if let Some(id) = known.await? {
        return Ok(id);
    }

    let pending = PendingAudit::new(caller.clone(), |status| {
        Audited::RegistryChange(RegistryChange {
            method: Method::POST,
            operation: "RegisterSchema",
            subject: call.subject.clone(),
            details: BTreeMap::new(),
            status,
        })
    });
    let submission = Submission {
        schema,
        id: None,
        version: None,
    };
    let registered = store.change(&call, move |it, call| {
        it.register(&call.subject, &submission, false)
    });
    let id = registered.await.map(|it| it.id);
    pending.finish(id.clone().map(drop).into_response());
    id
}

impl SchemaSelection {
    fn of(part: Part, schema: String) -> Self {
        Self {
            part,
            schema,
            message: None,
        }
    }

    fn codec(&self, registry: &Registry, caller: &Caller, topic: &str) -> ApiResult<Codec> {
        let topic_subject = self.part.subject(topic);
        let of_subject = |subject: &str, selector| {
            access::require(caller, Operation::Describe, subject)?;
            let subject = registry.unaliased(subject);
            access::require(caller, Operation::Describe, &subject)?;
            Ok::<_, ApiError>(registry.version(&subject, selector, false)?)
        };

        let version = match self.schema.parse()? {
            Choice::Topic => of_subject(&topic_subject, Selector::Latest)?,
            Choice::Version(subject, selector) => of_subject(&subject, selector)?,
            Choice::Id(id) => {
                let first =
                    schemas::visible(registry.iter_with_id(id, &topic_subject), caller)?.next();
                first.ok_or_else(|| ApiError::not_found("Schema not found"))?
            }
        };

        let mut codec = registry.codec(version)?;
        if let Some(name) = &self.message {
            codec
                .select_message(name)
                .map_err(|reason| ApiError::new(422, reason))?;
        }
        Ok(codec)
    }
}

impl Encoding {
    /// Compiles the schemas and runs `work` with them, off the HTTP thread.
    pub(crate) async fn apply<T: Send + 'static>(
        self,
        caller: &Caller,
        work: impl FnOnce(&Codecs) -> ApiResult<T> + Send + 'static,
    ) -> ApiResult<T> {
        let (store, caller) = (&caller.guard.schemas, caller.clone());
        store.catch_up().await?;
        let compute = store.compute(move |state| work(&self.codecs(&state.registry, &caller)?));
        compute.await
    }

    fn codecs(&self, registry: &Registry, caller: &Caller) -> ApiResult<Codecs> {
        let (mut chosen, mut of_origins) = (Vec::new(), BTreeMap::new());
        for part in [Part::Key, Part::Value] {
            if let Some(selection) = self.selection(registry, part) {
                chosen.push((part, selection.codec(registry, caller, &self.topic)?));
            }
        }
        for (part, source) in &self.origins {
            let origin = &source.origin;
            let Some(selection) = self.selection_for(registry, caller, *part, source) else {
                continue;
            };
            let mut codec = selection.codec(registry, caller, &self.topic)?;
            if let (Some(name), None) = (&origin.message, &selection.message)
                && codec.format() == origin.format
            {
                codec
                    .select_message(name)
                    .map_err(|reason| ApiError::new(422, reason))?;
            }
            of_origins.insert((*part, source.clone()), codec);
        }
        Ok(Codecs { chosen, of_origins })
    }

    /// The schema that the request names for a part, or else the topic's latest if that is implied.
    fn selection(&self, registry: &Registry, part: Part) -> Option<SchemaSelection> {
        let named = self.selections.iter().find(|it| it.part == part).cloned();
        let subject = part.subject(&self.topic);
        let latest = registry.version(&registry.unaliased(&subject), Selector::Latest, false);
        let is_implied = self.implied.contains(&part) && latest.is_ok();
        named.or_else(|| is_implied.then(|| SchemaSelection::of(part, "topic".to_owned())))
    }

    /// A decoded record keeps its own schema, unless the request names one, or the topic has only
    /// others. The latest version could lack one of its fields, or give it a new one.
    fn selection_for(
        &self,
        registry: &Registry,
        caller: &Caller,
        part: Part,
        source: &Source,
    ) -> Option<SchemaSelection> {
        let (usual, origin) = (self.selection(registry, part), &source.origin);
        if usual.is_none() && source.needs_subject {
            return None;
        }
        let subject = part.subject(&self.topic);
        let subject = registry.unaliased(&subject);
        let versions = registry.iter_with_id(origin.id, &subject);
        let fitting = versions.filter(|it| {
            it.schema.format() == origin.format && (usual.is_none() || *it.subject == *subject)
        });
        if self.implied.contains(&part) && schemas::visible(fitting, caller).is_ok() {
            return Some(SchemaSelection::of(part, origin.id.to_string()));
        }
        usual
    }
}
