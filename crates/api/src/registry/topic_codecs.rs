//! Finds the codecs with which transforms read a topic's records. Its callers are threads that may
//! block.
//!
//! A known id is served from this node's copy of the registry. An id is unknown only if the copy was
//! brought up to date after the record had arrived.

use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use thalweg_registry::{Codec, Outline, Part, Registry, Relatives, SchemaId, Selector, Version};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::Schemas;
use super::access::topic_of;
use super::store::{BACKOFF, Replayed};
use crate::session::Expiring;

/// How long a codec is kept, and the age at which the copy of the registry is renewed.
const CODEC_TTL: Duration = Duration::from_secs(60);

/// How long a thread waits for the registry. It does so once in an outage, since it serves other
/// topics too.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// The versions of a subject through which a field is followed: those nearest to a record's own.
const RELATIVES_MAX: usize = 100;

/// Made-up values of a schema.
type Samples = Vec<Vec<u8>>;

/// What all transforms of a node share.
pub(super) struct CodecCache {
    codecs: Expiring<Arc<Codec>>,
    outlines: Expiring<Arc<Outline>>,
    /// A read of the registry that took too long. It is retried until it succeeds.
    overdue: Mutex<Option<JoinHandle<()>>>,
}

impl Default for CodecCache {
    fn default() -> Self {
        Self {
            codecs: Expiring::new(CODEC_TTL),
            outlines: Expiring::new(CODEC_TTL),
            overdue: Mutex::default(),
        }
    }
}

/// Why there is no codec for an id.
#[derive(Clone, Debug)]
pub enum NoCodec {
    /// The id is not registered, and the topic has no subject either.
    Unknown(String),
    /// The schema is missing or cannot be used.
    Unusable(String),
    /// The registry cannot tell now.
    Unavailable(String),
}

/// The codecs for records of one topic that existed before this was created.
#[derive(Debug)]
pub struct TopicCodecs {
    schemas: Schemas,
    topic: String,
    has_acls: bool,
    current: OnceLock<Result<Arc<Registry>, NoCodec>>,
}

impl Schemas {
    /// With `has_acls`, the schemas of other topics are not used, since a transform can reveal them.
    pub fn codecs_of(&self, topic: &str, has_acls: bool) -> TopicCodecs {
        TopicCodecs {
            schemas: self.clone(),
            topic: topic.to_owned(),
            has_acls,
            current: OnceLock::new(),
        }
    }

    fn blocking_cached(&self) -> Result<Replayed, NoCodec> {
        let runtime = self
            .runtime()
            .map_err(|error| NoCodec::Unavailable(error.to_string()))?;
        Ok(runtime.block_on(self.store.cached()).clone())
    }

    fn blocking_current(&self) -> Result<Arc<Registry>, NoCodec> {
        let unavailable = || {
            NoCodec::Unavailable("this node has not read the topic _schemas to its end".to_owned())
        };
        let overdue = || {
            self.codecs
                .overdue
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
        };
        if overdue().as_ref().is_some_and(|read| !read.is_finished()) {
            return Err(unavailable());
        }
        let runtime = self
            .runtime()
            .map_err(|error| NoCodec::Unavailable(error.to_string()))?;
        let store = Arc::clone(&self.store);
        let mut read = runtime.spawn(async move {
            while Box::pin(store.catch_up_strictly()).await.is_err() {
                sleep(BACKOFF).await;
            }
        });
        if !matches!(
            runtime.block_on(async { timeout(WAIT_MAX, &mut read).await }),
            Ok(Ok(()))
        ) {
            *overdue() = Some(read);
            return Err(unavailable());
        }
        // Another reader may have begun to replay the topic from its start.
        let state = self.blocking_cached()?;
        state
            .is_newer_than(CODEC_TTL)
            .then_some(state.registry)
            .ok_or_else(unavailable)
    }
}

impl TopicCodecs {
    /// Returns the codec of the schema that a key or a value names.
    ///
    /// # Errors
    /// The variants of [`NoCodec`] name the causes.
    pub fn find(&self, part: Part, id: SchemaId) -> Result<Arc<Codec>, NoCodec> {
        let subject = part.subject(&self.topic);
        let (cache, key) = (&self.schemas.codecs.codecs, format!("{subject} {id}"));
        if let Some(codec) = cache.get(&key) {
            return Ok(codec);
        }
        let cached = self.schemas.blocking_cached()?;
        let codec = match self.compile(&cached.registry, &subject, id) {
            Ok(codec) if cached.is_newer_than(CODEC_TTL) => codec,
            known => match self.current() {
                Ok(registry) => self.compile(&registry, &subject, id)?,
                Err(unavailable) => known.or(Err(unavailable))?,
            },
        };
        cache.insert(key, Arc::clone(&codec));
        Ok(codec)
    }

    /// As [`Self::find`], with the versions that the subject has now.
    ///
    /// # Errors
    /// The variants of [`NoCodec`] name the causes.
    pub fn find_again(&self, part: Part, id: SchemaId) -> Result<Arc<Codec>, NoCodec> {
        let (subject, registry) = (part.subject(&self.topic), self.current()?);
        let codec = self.compile(&registry, &subject, id)?;
        let cache = &self.schemas.codecs.codecs;
        cache.insert(format!("{subject} {id}"), Arc::clone(&codec));
        Ok(codec)
    }

    /// Returns the topic's latest schema, if it has one, and made-up values of it.
    ///
    /// # Errors
    /// The registry is unavailable.
    pub fn latest(&self, part: Part) -> Result<Option<(Codec, Samples)>, NoCodec> {
        if self.schemas.store.topic_id().is_none() {
            return Ok(None);
        }
        let registry = self.current()?;
        let subject = registry.unaliased(&part.subject(&self.topic));
        let latest = registry.version(&subject, Selector::Latest, false).ok();
        Ok(latest.and_then(|it| Some((self.codec(&registry, it).ok()?, registry.samples(it)))))
    }

    /// The codec of a version, which knows the others of its subject. Records may still carry a
    /// deleted one.
    fn codec(&self, registry: &Registry, version: &Version) -> Result<Codec, NoCodec> {
        let codec = registry
            .codec(version)
            .map_err(|error| NoCodec::Unusable(error.message))?;
        let mut others = registry
            .versions(&version.subject, true)
            .unwrap_or_default();
        others.retain(|it| it.id != version.id);
        others.sort_by_key(|it| it.version.abs_diff(version.version));
        let cache = &self.schemas.codecs.outlines;
        let mut relatives = Relatives::default();
        for other in others.into_iter().take(RELATIVES_MAX) {
            let key = format!("{} {}", other.subject, other.id);
            let outline = cache.get(&key).or_else(|| {
                let outline = Arc::clone(registry.codec(other).ok()?.outline());
                cache.insert(key, Arc::clone(&outline));
                Some(outline)
            });
            if other.version < version.version {
                relatives.earlier.extend(outline);
            } else {
                relatives.later.extend(outline);
            }
        }
        Ok(codec.with_relatives(relatives))
    }

    fn current(&self) -> Result<Arc<Registry>, NoCodec> {
        self.current
            .get_or_init(|| self.schemas.blocking_current())
            .clone()
    }

    fn compile(
        &self,
        registry: &Registry,
        subject: &str,
        id: SchemaId,
    ) -> Result<Arc<Codec>, NoCodec> {
        let target = registry.unaliased(subject);
        let mut versions = registry.with_schema_id(id, &target);
        // Several subjects can share a schema, and only the topic's own has its history.
        versions.sort_by_key(|it| it.subject != target);
        if let Some(version) = versions.iter().find(|it| self.may_use(it)) {
            return self.codec(registry, version).map(Arc::new);
        }
        let missing = "it is not in the cluster's schema registry".to_owned();
        Err(if !versions.is_empty() {
            NoCodec::Unusable(format!(
                "it belongs to another topic; register it under the subject {subject} too"
            ))
        } else if self.schemas.store.is_mirrored()
            && id > SchemaId::Id(registry.highest_id(&target).unwrap_or(0))
        {
            NoCodec::Unavailable(format!("the link has not copied schema {id} yet"))
        } else if registry.version(&target, Selector::Latest, false).is_ok() {
            NoCodec::Unusable(missing)
        } else {
            NoCodec::Unknown(missing)
        })
    }

    /// A subject that is named after a record belongs to no topic.
    fn may_use(&self, version: &Version) -> bool {
        let is_of_topic = version.subject.ends_with("-key") || version.subject.ends_with("-value");
        !self.has_acls || !is_of_topic || topic_of(&version.subject) == self.topic
    }
}
