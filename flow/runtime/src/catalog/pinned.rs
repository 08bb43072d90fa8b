//! The definitions that a job was planned with. It stores them, so that neither a restart nor a new
//! schema changes its meaning.

use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex};

use flow_connect::tables::location_of;
use flow_model::{Options, SOURCE_TYPE, SourceType};
use flow_sql::{Access, Catalog, LookupError, ROW_PER_RECORD, TYPED_SCHEMA, UNTYPED_FIELDS};

use super::{Current, LiveCatalog, Meaning, iceberg_declaration, lock};
use crate::state::manifest::Definitions;

const REGISTRY: &str = "registry";
/// The question that the jobs of release 0.5.0 and earlier have not asked.
pub(super) const RULES: &str = "rules";
pub(super) const EXACT: &str = "exact";
/// The entry that the jobs of release 0.6.0 and earlier lack. See [`Catalog::has_earlier_meanings`].
pub(super) const ONE_MEANING: &str = "one meaning";
/// See [`Catalog::key_secret`].
const KEY_SECRET: &str = "key secret";
/// See [`Catalog::has_wide_keys`]. A job has it from its creation, whether or not its key has a number.
const WIDE_KEYS: &str = "wide keys";
const PADDING: &str = "padding";
/// Before a topic and its question, the entry with [`UNTYPED_FIELDS`]. Release 0.5.0 would refuse it as an option.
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
    /// Whether it was asked for the rules, and only a cluster can tell whether the job is new.
    lacks_rules: Mutex<bool>,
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
        let kept = [ONE_MEANING, KEY_SECRET, WIDE_KEYS].map(|it| stored.get_key_value(it));
        let kept = kept
            .into_iter()
            .flatten()
            .map(|(key, value)| (key.clone(), value.clone()));
        let rules = (!stored.is_empty()).then(|| (RULES.to_owned(), rules));
        rules.into_iter().chain(kept).collect()
    }

    /// Returns the definitions for a new query of a job. Those of release 0.6.0 lose their topics,
    /// whose names and watermarks would give that query the meaning which it had then.
    pub(crate) fn for_new_query(mut stored: Definitions) -> Definitions {
        if stored.get(RULES).is_some_and(|it| it == EXACT) && !stored.contains_key(ONE_MEANING) {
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

    /// Returns the entry that tells a job of release 0.5.0 which columns of a table are `char(n)`,
    /// so that its readers can compare them. It is separate because that release refuses such options.
    pub(crate) fn padding(question: &str, table: &Current) -> Option<(String, String)> {
        let padded = table
            .source_types
            .iter()
            .filter(|it| matches!(SourceType::parse(it.1), Some(SourceType::Padded(_))));
        let option = |(name, text): (&String, &String)| {
            let [name, text] = [name, text].map(|it| it.replace('\'', "''"));
            format!(", '{SOURCE_TYPE}{name}' = '{text}'")
        };
        let options = String::from_iter(padded.map(option));
        (!options.is_empty()).then(|| (format!("{PADDING} {question}"), options))
    }

    /// The answers that it has given.
    pub(crate) fn used(&self) -> Definitions {
        let mut used = lock(&self.used).clone();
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

    pub(crate) fn lacks_rules(&self) -> bool {
        *lock(&self.lacks_rules)
    }

    /// Returns the definitions that give a job the rules of release 0.5.0.
    pub(crate) fn earlier_rules() -> Definitions {
        Definitions::from([(RULES.to_owned(), String::new())])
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
            (None, Some(live)) => {
                // Answers without the rules would pass for those of release 0.5.0 after an edit.
                self.has_exact_rules();
                ask(live)?
            }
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

    fn has_exact_rules(&self) -> bool {
        if self.stored.is_empty() && self.live.is_none() {
            *lock(&self.lacks_rules) = true;
            return false;
        }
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
        let padding = self.stored.get_key_value(&format!("{PADDING} {question}"));
        let key = format!("{UNTYPED}{name} {question}");
        let stored = self.stored.get(&key).cloned();
        lock(&self.used).extend(stored.map(|names| (key.clone(), names)));
        let note = |table: &mut Current| {
            lock(&self.used).extend(table.untyped_fields().map(|it| (key.clone(), it)));
        };
        let ask = |live: &LiveCatalog| live.declaration(schema, name, access, self.meaning(), note);
        let mut answer = self.answer(question, ask)?;
        if let (Some(text), Some((key, options))) = (&mut answer, padding)
            && text.ends_with(')')
        {
            lock(&self.used).insert(key.clone(), options.clone());
            if !text.contains(SOURCE_TYPE) {
                text.insert_str(text.len() - 1, options);
            }
        }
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

#[cfg(test)]
mod tests {
    use flow_model::DataType;

    use super::*;
    use crate::script::Script;

    #[test]
    fn a_stored_table_of_constants_keeps_its_rules() {
        for (stored, average) in [
            (None, DataType::Int),
            (Some((REGISTRY, "")), DataType::Int),
            (Some((RULES, EXACT)), DataType::Decimal(38, 20)),
        ] {
            let mut script = Script {
                file: "t.sql".to_owned(),
                text: "CREATE TABLE t AS SELECT avg(n) FROM (VALUES (1), (2)) v (n)".to_owned(),
                zone: "UTC".to_owned(),
                bundle: Default::default(),
            };
            script
                .bundle
                .tables
                .extend(stored.map(|it| (it.0.to_owned(), it.1.to_owned())));
            let job = script.plan_again("t").unwrap();
            assert_eq!(job.plan.sinks[0].table.columns[0].data_type, average);
        }
    }
}
