//! The codecs that a produce request asks for.

use thalweg_model::acl::Operation;
use thalweg_registry::{Choice, Codec, Part, Registry, Selector};

use super::{access, schemas};
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult};

/// The schema of keys or of values, and its Protobuf message.
pub(crate) struct Wanted {
    pub(crate) part: Part,
    pub(crate) schema: String,
    pub(crate) message: Option<String>,
}

/// The schemas of one request.
pub(crate) struct Encoding {
    pub(crate) topic: String,
    pub(crate) wanted: Vec<Wanted>,
}

impl Wanted {
    fn codec(&self, registry: &Registry, caller: &Caller, topic: &str) -> ApiResult<Codec> {
        let own = self.part.subject(topic);
        let of_subject = |subject: &str, which| {
            access::require(caller, Operation::Describe, subject)?;
            Ok::<_, ApiError>(registry.version(subject, which, false)?)
        };
        let version = match self.schema.parse()? {
            Choice::Topic => of_subject(&own, Selector::Latest)?,
            Choice::Version(subject, which) => of_subject(&subject, which)?,
            Choice::Id(id) => {
                let first = schemas::visible(registry.with_id(id, &own), caller)?.next();
                first.ok_or_else(|| ApiError::not_found("Schema not found"))?
            }
        };
        let mut codec = registry.codec(version)?;
        if let Some(name) = &self.message {
            codec
                .select_message(name)
                .map_err(|why| ApiError::new(422, why))?;
        }
        Ok(codec)
    }
}

impl Encoding {
    /// Compiles the schemas and uses them, beside the HTTP thread.
    pub(crate) async fn apply<T: Send + 'static>(
        self,
        caller: &Caller,
        work: impl FnOnce(&[(Part, Codec)]) -> ApiResult<T> + Send + 'static,
    ) -> ApiResult<T> {
        let (store, caller) = (&caller.guard.schemas, caller.clone());
        store.catch_up().await?;
        let compute = store.compute(move |state| {
            let codec =
                |it: &Wanted| Ok((it.part, it.codec(&state.registry, &caller, &self.topic)?));
            work(
                &self
                    .wanted
                    .iter()
                    .map(codec)
                    .collect::<ApiResult<Vec<_>>>()?,
            )
        });
        compute.await
    }
}
