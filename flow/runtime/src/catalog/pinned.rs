//! The definitions that a job was planned with. It stores them, so that neither a restart nor a new
//! schema changes its meaning.

use std::sync::{Arc, Mutex};

use flow_connect::tables::location_of;
use flow_model::Options;
use flow_sql::{Access, Catalog, TYPED_SCHEMA};

use super::{LiveCatalog, iceberg_declaration, lock};
use crate::state::manifest::Definitions;

const REGISTRY: &str = "registry";
/// The question that the jobs of release 0.5.0 and earlier have not asked.
const RULES: &str = "rules";
const EXACT: &str = "exact";

/// Gives the stored answers, and asks a cluster for the others if it has one.
#[derive(Default)]
pub(crate) struct PinnedCatalog {
    /// The job whose secrets open Iceberg catalogs.
    job: String,
    stored: Definitions,
    live: Option<Arc<LiveCatalog>>,
    /// Whether it asks Iceberg catalogs itself, and stores nothing of that.
    asks_iceberg: bool,
    used: Mutex<Definitions>,
    /// Whether there was a question that it could not pass on.
    lacks_cluster: Mutex<bool>,
}

impl PinnedCatalog {
    /// Creates a catalog that has only the stored answers.
    pub(crate) fn new(stored: Definitions) -> Arc<Self> {
        Arc::new(Self {
            stored,
            ..Self::default()
        })
    }

    pub(crate) fn in_cluster(job: &str, stored: Definitions, live: Arc<LiveCatalog>) -> Arc<Self> {
        Arc::new(Self {
            job: job.to_owned(),
            stored,
            live: Some(live),
            ..Self::default()
        })
    }

    /// Creates the catalog of a job that has no cluster to store definitions in.
    pub(crate) fn of_iceberg(job: &str) -> Arc<Self> {
        Arc::new(Self {
            job: job.to_owned(),
            asks_iceberg: true,
            ..Self::default()
        })
    }

    /// Returns the definitions with which a job gets the current tables, and keeps its rules.
    pub(crate) fn rules_of(stored: &Definitions) -> Definitions {
        let rules = stored.get(RULES).cloned().unwrap_or_default();
        Definitions::from_iter((!stored.is_empty()).then(|| (RULES.to_owned(), rules)))
    }

    /// The answers that it has given.
    pub(crate) fn used(&self) -> Definitions {
        lock(&self.used).clone()
    }

    pub(crate) fn lacks_cluster(&self) -> bool {
        *lock(&self.lacks_cluster)
    }

    fn answer(
        &self,
        question: String,
        ask: impl FnOnce(&LiveCatalog) -> Result<Option<String>, String>,
    ) -> Result<Option<String>, String> {
        let known = lock(&self.used)
            .get(&question)
            .or(self.stored.get(&question))
            .cloned();
        let answer = match (known, &self.live) {
            (Some(known), _) => Some(known),
            (None, Some(live)) => ask(live)?,
            (None, None) => {
                *lock(&self.lacks_cluster) = true;
                None
            }
        };
        lock(&self.used).extend(answer.clone().map(|answer| (question, answer)));
        Ok(answer)
    }
}

impl Catalog for PinnedCatalog {
    fn has_exact_rules(&self) -> bool {
        let is_exact =
            self.stored.is_empty() || self.stored.get(RULES).is_some_and(|it| it == EXACT);
        lock(&self.used).extend(is_exact.then(|| (RULES.to_owned(), EXACT.to_owned())));
        is_exact
    }

    fn table(
        &self,
        schema: Option<&str>,
        name: &str,
        access: Access,
    ) -> Result<Option<String>, String> {
        let verb = if access == Access::Read {
            "read"
        } else {
            "write"
        };
        let question = format!("{verb} {}/{name}", schema.unwrap_or_default());
        // A job that was planned for the records of a topic keeps that meaning.
        let is_of_table =
            |it: &String| it.starts_with("read ") && it.ends_with(&format!("/{name}"));
        if schema == Some(TYPED_SCHEMA)
            && !self.stored.contains_key(&question)
            && self.stored.keys().any(is_of_table)
        {
            return Ok(None);
        }
        self.answer(question, |live| live.table(schema, name, access))
    }

    fn iceberg_table(&self, options: &Options) -> Result<Option<String>, String> {
        match self.asks_iceberg {
            true => iceberg_declaration(options, Some(&self.job)),
            false => self.answer(location_of(options), |live| {
                live.iceberg_table_for(options, Some(&self.job))
            }),
        }
    }

    fn registry(&self) -> Result<Option<String>, String> {
        let ask = |live: &LiveCatalog| Ok(Some(live.registry()?.unwrap_or_default()));
        let url = self.answer(REGISTRY.to_owned(), ask)?;
        Ok(url.filter(|url| !url.is_empty()))
    }
}
