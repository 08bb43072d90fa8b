//! The definitions that a job was planned with. It stores them, so that neither a restart nor a new
//! schema changes its meaning.

use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex};

use flow_connect::tables::location_of;
use flow_model::Options;
use flow_plan::Plan;
use flow_sql::{Access, Catalog, LookupError, ROW_PER_RECORD, TYPED_SCHEMA, UNTYPED_FIELDS};

use super::{Current, LiveCatalog, Meaning, iceberg_declaration, lock};
use crate::state::manifest::Definitions;

const REGISTRY: &str = "registry";
/// See [`PinnedCatalog::mark_rules`].
pub(super) const RULES: &str = "rules";
pub(super) const EXACT: &str = "exact";
/// The entry that the jobs of release 0.6.0 and earlier lack. See [`Catalog::has_earlier_meanings`].
pub(super) const ONE_MEANING: &str = "one meaning";
/// See [`Catalog::key_secret`].
const KEY_SECRET: &str = "key secret";
/// See [`Catalog::has_wide_keys`]. A job has it from its creation, whether or not its key has a number.
const WIDE_KEYS: &str = "wide keys";
/// Before a topic and its question, the entry with [`UNTYPED_FIELDS`].
const UNTYPED: &str = "untyped ";

/// Returns the key under which a job stores the definition of a table.
pub(super) fn question(schema: Option<&str>, name: &str, access: Access) -> String {
    let verb = if access == Access::Read {
        "read"
    } else {
        "write"
    };
    format!("{verb} {}/{name}", schema.unwrap_or_default())
}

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

    /// Adds the entry that each job with PostgreSQL's semantics has had since release 0.6.0. The digest
    /// of a script covers its definitions, so a job that was stored without the entry counts as edited.
    pub(crate) fn mark_rules(definitions: &mut Definitions, plan: &Plan) {
        if plan.has_exact_sink() {
            definitions.insert(RULES.to_owned(), EXACT.to_owned());
        }
    }

    /// Whether a job has these definitions from release 0.5.0 or earlier, whose tables lack their source types.
    pub(crate) fn lacks_source_types(stored: &Definitions) -> bool {
        !stored.is_empty() && stored.get(RULES).is_none_or(|it| it != EXACT)
    }

    /// Returns the definitions with which a job gets the current tables, and keeps its meanings and keys.
    pub(crate) fn without_tables(stored: &Definitions) -> Definitions {
        let kept = [ONE_MEANING, KEY_SECRET, WIDE_KEYS].map(|it| stored.get_key_value(it));
        let kept = kept
            .into_iter()
            .flatten()
            .map(|(key, value)| (key.clone(), value.clone()));
        // Only a new job has no definitions at all.
        let rules = (!stored.is_empty()).then(|| (RULES.to_owned(), EXACT.to_owned()));
        rules.into_iter().chain(kept).collect()
    }

    /// Returns the definitions for a new query of a job. Those of release 0.6.0 lose their topics,
    /// whose names and watermarks would give that query the meaning which it had then.
    pub(crate) fn for_new_query(mut stored: Definitions) -> Definitions {
        if !stored.is_empty() && !stored.contains_key(ONE_MEANING) {
            stored.retain(|key, text| !key.starts_with(UNTYPED) && !text.contains(ROW_PER_RECORD));
            stored.insert(ONE_MEANING.to_owned(), String::new());
        }
        stored
    }

    /// What the names of topics mean to the job.
    pub(crate) fn meaning(&self) -> Meaning {
        match self.stored.is_empty() || self.stored.contains_key(ONE_MEANING) {
            true => Meaning::Rows,
            false => Meaning::Earlier,
        }
    }

    /// Returns the answers that it has given for a plan.
    pub(crate) fn used(&self, plan: &Plan) -> Definitions {
        let mut used = lock(&self.used).clone();
        Self::mark_rules(&mut used, plan);
        if !used.is_empty() && self.meaning() == Meaning::Rows {
            used.insert(ONE_MEANING.to_owned(), String::new());
        }
        if !used.is_empty() && self.has_wide_keys() {
            used.insert(WIDE_KEYS.to_owned(), String::new());
        }
        used
    }

    pub(crate) fn lacks_cluster(&self) -> bool {
        *lock(&self.lacks_cluster)
    }

    fn answer<E>(
        &self,
        question: String,
        ask: impl FnOnce(&LiveCatalog) -> Result<Option<String>, E>,
    ) -> Result<Option<String>, E> {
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
    fn dialect(&self) -> Option<&'static dyn flow_model::dialect::Dialect> {
        super::dialect()
    }

    fn has_earlier_meanings(&self) -> bool {
        self.meaning() == Meaning::Earlier
    }

    fn key_secret(&self) -> Option<String> {
        let mut used = lock(&self.used);
        let known = used
            .get(KEY_SECRET)
            .or(self.stored.get(KEY_SECRET))
            .cloned();
        let secret = known.or_else(|| {
            // The keys of this hasher come from the operating system.
            let random = RandomState::new();
            let halves = [0, 1].map(|it| format!("{:016x}", random.hash_one(it)));
            (self.live.is_some() && self.meaning() == Meaning::Rows).then(|| halves.concat())
        })?;
        used.insert(KEY_SECRET.to_owned(), secret.clone());
        Some(secret)
    }

    fn has_wide_keys(&self) -> bool {
        self.stored.contains_key(WIDE_KEYS) || (self.stored.is_empty() && self.live.is_some())
    }

    fn table(
        &self,
        schema: Option<&str>,
        name: &str,
        access: Access,
    ) -> Result<Option<String>, LookupError> {
        let question = question(schema, name, access);
        // A job of an earlier release that was planned for the records of a topic keeps that meaning.
        let is_of_table =
            |it: &String| it.starts_with("read ") && it.ends_with(&format!("/{name}"));
        if schema == Some(TYPED_SCHEMA)
            && self.has_earlier_meanings()
            && !self.stored.contains_key(&question)
            && self.stored.keys().any(is_of_table)
        {
            return Ok(None);
        }
        let key = format!("{UNTYPED}{name} {question}");
        let stored = self.stored.get(&key).cloned();
        lock(&self.used).extend(stored.map(|names| (key.clone(), names)));
        let note = |table: &mut Current| {
            lock(&self.used).extend(table.untyped_fields().map(|it| (key.clone(), it)));
        };
        let ask = |live: &LiveCatalog| live.declaration(schema, name, access, self.meaning(), note);
        let mut answer = self.answer(question, ask)?;
        if let (Some(text), Some(names)) = (&mut answer, lock(&self.used).get(&key))
            && text.ends_with(')')
        {
            let option = format!(", '{UNTYPED_FIELDS}' = '{}'", names.replace('\'', "''"));
            text.insert_str(text.len() - 1, &option);
        }
        Ok(answer)
    }

    fn iceberg_table(&self, options: &Options) -> Result<Option<String>, LookupError> {
        match self.asks_iceberg {
            true => iceberg_declaration(options, Some(&self.job)),
            false => self.answer(location_of(options), |live| {
                live.iceberg_table_for(options, Some(&self.job))
            }),
        }
    }

    fn registry(&self) -> Result<Option<String>, String> {
        let ask = |live: &LiveCatalog| Ok(Some(live.registry()?.unwrap_or_default()));
        let url = self.answer::<String>(REGISTRY.to_owned(), ask)?;
        Ok(url.filter(|url| !url.is_empty()))
    }
}
