//! Checks that produced records name schemas of their topic's subjects. Payloads are not decoded.
//!
//! A recently cached verdict can accept a record, but rejecting one requires the current state of
//! the registry. The registry is read on a thread that starts with the first lookup, so a node
//! needs no HTTP listener for this.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use thalweg_metadata::config::SubjectStrategy;
use thalweg_model::batch::{Record, Unpacked};
use thalweg_registry::{Framed, Part, Registry, SchemaId};
use tokio::runtime::{Builder, Handle};
use tokio::time::timeout;

use super::Store;
use super::over_kafka::OverKafka;
use super::schemas::STALENESS;
use super::topic_codecs::CodecCache;
use crate::Node;
use crate::session::Expiring;

/// How long a deleted schema may still be accepted.
const VERDICT_TTL: Duration = Duration::from_secs(10);

/// How long a batch with an unknown schema waits for the registry.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// Faults that are reported for a batch, and schemas that are looked up at once.
const LISTED_MAX: usize = 1_000;

/// A node's schema registry.
#[derive(Clone)]
pub struct Schemas {
    pub(crate) store: Arc<Store>,
    accepted: Arc<Expiring<Verdict>>,
    runtime: Arc<OnceLock<Handle>>,
    pub(super) over_kafka: Arc<OverKafka>,
    pub(super) codecs: Arc<CodecCache>,
}

impl std::fmt::Debug for Schemas {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Schemas").finish_non_exhaustive()
    }
}

#[derive(Clone, Debug)]
enum Verdict {
    Accepted,
    /// Only the Protobuf messages with these indexes.
    Messages(Arc<BTreeSet<Vec<usize>>>),
    Refused,
}

impl Verdict {
    fn allows(&self, framed: &Framed<'_>) -> bool {
        match self {
            Self::Accepted => true,
            Self::Messages(allowed) => allowed.contains(&framed.indexes()),
            Self::Refused => false,
        }
    }
}

/// A schema in a key or a value.
type SchemaUse = (Part, SchemaId);

#[derive(Clone, Debug)]
struct Rules {
    topic: String,
    strategies: [Option<SubjectStrategy>; 2],
}

impl Rules {
    fn strategy(&self, part: Part) -> Option<SubjectStrategy> {
        part.of(self.strategies[0], self.strategies[1])
    }

    fn subject(&self, part: Part, record_name: &str) -> String {
        match self.strategy(part) {
            None | Some(SubjectStrategy::TopicName) => part.subject(&self.topic),
            Some(SubjectStrategy::RecordName) => record_name.to_owned(),
            Some(SubjectStrategy::TopicRecordName) => format!("{}-{record_name}", self.topic),
        }
    }

    fn cache_key(&self, (part, schema): SchemaUse) -> String {
        format!("{} {part:?} {:?} {schema}", self.topic, self.strategy(part))
    }

    fn evaluate(&self, registry: &Registry, (part, schema): SchemaUse) -> Verdict {
        let mut versions = registry.with_schema_id(schema, "");
        versions.retain(|it| !it.deleted);
        let names = if self.strategy(part) == Some(SubjectStrategy::TopicName) {
            vec![(None, String::new())]
        } else {
            let codec = versions.first().and_then(|it| registry.codec(it).ok());
            codec.map(|it| it.record_names()).unwrap_or_default()
        };
        let subjects: BTreeSet<_> = versions.iter().map(|it| &it.subject).collect();
        let allowed = names
            .into_iter()
            .filter(|(_, name)| subjects.contains(&registry.unaliased(&self.subject(part, name))));
        match allowed.map(|it| it.0).collect::<Option<BTreeSet<_>>>() {
            None => Verdict::Accepted,
            Some(messages) if messages.is_empty() => Verdict::Refused,
            Some(messages) => Verdict::Messages(Arc::new(messages)),
        }
    }

    /// The verdicts, and whether they are from the current state. Known schemas stay accepted while
    /// the registry is unavailable.
    async fn resolve(
        &self,
        store: &Store,
        schema_uses: &[SchemaUse],
        needs_current: bool,
    ) -> Result<(Vec<Verdict>, bool), String> {
        let evaluate = async || {
            let state = store.cached().await.clone();
            let verdicts: Vec<_> = schema_uses
                .iter()
                .map(|it| self.evaluate(&state.registry, *it))
                .collect();
            (verdicts, state.is_newer_than(STALENESS))
        };

        let (known, is_recent) = evaluate().await;
        let suffices = !needs_current && !known.iter().any(|it| matches!(it, Verdict::Refused));
        if suffices && is_recent {
            return Ok((known, false));
        }

        let wait = if suffices { STALENESS } else { WAIT_MAX };
        match timeout(wait, Box::pin(store.catch_up_strictly())).await {
            Ok(Ok(())) => Ok((evaluate().await.0, true)),
            _ if suffices => Ok((known, false)),
            Ok(Err(error)) => Err(error.message),
            Err(_) => Err("timed out reading the topic _schemas".to_owned()),
        }
    }
}

impl Schemas {
    /// Creates the registry. It reads nothing until it is used.
    pub fn new(node: Arc<dyn Node>) -> Self {
        Self {
            store: Arc::new(Store::new(node)),
            accepted: Arc::new(Expiring::new(VERDICT_TTL)),
            runtime: Arc::default(),
            over_kafka: Arc::default(),
            codecs: Arc::default(),
        }
    }

    /// Begins the validation of a batch, with the strategies for keys and for values.
    pub fn inspect(&self, topic: &str, strategies: [Option<SubjectStrategy>; 2]) -> Inspection {
        let topic = topic.to_owned();
        Inspection {
            schemas: self.clone(),
            rules: Rules { topic, strategies },
            verdicts: BTreeMap::new(),
            unresolved: BTreeSet::new(),
            needs_current: false,
        }
    }

    pub(super) fn runtime(&self) -> std::io::Result<&Handle> {
        if let Some(handle) = self.runtime.get() {
            return Ok(handle);
        }

        let (sender, started) = std::sync::mpsc::channel();
        // Tokio panics if its blocking pool has no thread and cannot start one.
        let mut builder = Builder::new_current_thread();
        builder.enable_all().thread_keep_alive(Duration::MAX);
        let run = move || match builder.build() {
            Ok(runtime) => {
                drop(runtime.spawn_blocking(|| ()));
                drop(sender.send(Ok(runtime.handle().clone())));
                runtime.block_on(std::future::pending::<()>());
            }
            Err(error) => drop(sender.send(Err(error))),
        };

        std::thread::Builder::new()
            .name("schemas".to_owned())
            .spawn(run)?;
        let handle = started.recv().map_err(std::io::Error::other)??;
        Ok(self.runtime.get_or_init(|| handle))
    }
}

/// The validation of one batch. Call [`Inspection::faults`] and [`Inspection::look_up`] alternately
/// until `faults` returns a result.
#[derive(Debug)]
pub struct Inspection {
    schemas: Schemas,
    rules: Rules,
    /// Each verdict, and whether it is from the current state of the registry.
    verdicts: BTreeMap<SchemaUse, Option<(Verdict, bool)>>,
    /// The schemas that must still be looked up.
    unresolved: BTreeSet<SchemaUse>,
    needs_current: bool,
}

impl Inspection {
    /// The indexes of invalid records, with the reasons; none if schemas must be looked up first.
    pub fn faults(&mut self, batch: &Unpacked) -> Option<Vec<(i32, String)>> {
        let (mut faults, has_looked_up) =
            (Vec::new(), self.verdicts.values().flatten().any(|it| it.1));
        for (index, record) in (0..).zip(batch.records()) {
            let checked = record
                .map_err(|error| error.to_string())
                .and_then(|record| {
                    self.check(Part::Key, record.key, &record)?;
                    self.check(Part::Value, record.value, &record)
                });
            faults.extend(checked.err().map(|reason| (index, reason)));
            if faults.len() == LISTED_MAX || self.unresolved.len() >= LISTED_MAX {
                break;
            }
        }
        (self.unresolved.is_empty() || (has_looked_up && !faults.is_empty())).then_some(faults)
    }

    fn check(
        &mut self,
        part: Part,
        data: Option<&[u8]>,
        record: &Record<'_>,
    ) -> Result<(), String> {
        let Some(data) = data.filter(|_| self.rules.strategy(part).is_some()) else {
            return Ok(());
        };

        let invalid = |reason| format!("the {} is invalid: {reason}", part.name());
        let framed = part
            .split(data, record.headers.map(|it| (it.key, it.value)))
            .map_err(invalid)?;
        let schema_use = (part, framed.schema);
        let cached = || {
            Some((
                self.schemas
                    .accepted
                    .get(&self.rules.cache_key(schema_use))?,
                false,
            ))
        };

        match self.verdicts.entry(schema_use).or_insert_with(cached) {
            Some((verdict, _)) if verdict.allows(&framed) => {}
            Some((_, true)) => {
                let subject = self.rules.subject(part, "<record name>");
                return Err(invalid(format!(
                    "schema {} is not registered under the subject {subject}",
                    framed.schema
                )));
            }
            known => {
                self.needs_current |= known.is_some();
                self.unresolved.insert(schema_use);
            }
        }
        Ok(())
    }

    /// Looks up the schemas that the records name.
    ///
    /// # Errors
    /// The registry is unavailable; the producer should retry.
    pub async fn look_up(&mut self) -> Result<(), String> {
        let schema_uses = Vec::from_iter(std::mem::take(&mut self.unresolved));
        let (store, rules, to_resolve) = (
            Arc::clone(&self.schemas.store),
            self.rules.clone(),
            schema_uses.clone(),
        );
        let (runtime, needs_current) = (
            self.schemas.runtime().map_err(|error| error.to_string())?,
            self.needs_current,
        );
        let resolved =
            runtime.spawn(async move { rules.resolve(&store, &to_resolve, needs_current).await });
        let (verdicts, is_current) = resolved.await.map_err(|error| error.to_string())??;

        for (schema_use, verdict) in schema_uses.into_iter().zip(verdicts) {
            if !matches!(verdict, Verdict::Refused) {
                self.schemas
                    .accepted
                    .insert(self.rules.cache_key(schema_use), verdict.clone());
            }
            self.verdicts
                .insert(schema_use, Some((verdict, is_current)));
        }
        Ok(())
    }
}
