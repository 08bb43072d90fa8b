//! Resolves the schemas that a produce request names, and builds their codecs.

use std::collections::BTreeMap;

use axum::http::Method;
use axum::response::IntoResponse;
use thalweg_model::acl::Operation;
use thalweg_registry::{Choice, Code, Codec, Part, Registry, Schema, Selector, Submission};

use super::request::Call;
use super::{access, schemas};
use crate::audit::{Audited, PendingAudit, RegistryChange};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};

/// The schema of keys or of values, and its Protobuf message.
pub(crate) struct SchemaSelection {
    pub(crate) part: Part,
    pub(crate) schema: String,
    pub(crate) message: Option<String>,
}

/// The schemas of one request.
pub(crate) struct Encoding {
    pub(crate) topic: String,
    pub(crate) selections: Vec<SchemaSelection>,
    /// The parts that get the topic's latest schema, if it has one.
    pub(crate) implied: Vec<Part>,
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
        work: impl FnOnce(&[(Part, Codec)]) -> ApiResult<T> + Send + 'static,
    ) -> ApiResult<T> {
        let (store, caller) = (&caller.guard.schemas, caller.clone());
        store.catch_up().await?;
        let compute = store.compute(move |state| {
            let codec = |it: &SchemaSelection| {
                Ok((it.part, it.codec(&state.registry, &caller, &self.topic)?))
            };
            let mut codecs = self
                .selections
                .iter()
                .map(codec)
                .collect::<ApiResult<Vec<_>>>()?;
            for &part in &self.implied {
                let subject = part.subject(&self.topic);
                let subject = state.registry.unaliased(&subject);
                if state
                    .registry
                    .version(&subject, Selector::Latest, false)
                    .is_ok()
                {
                    codecs.push(codec(&SchemaSelection {
                        part,
                        schema: "topic".to_owned(),
                        message: None,
                    })?);
                }
            }
            work(&codecs)
        });
        compute.await
    }
}
