//! Brings the definitions that a script has stored up to date with its inputs.

use flow_kafka::table::{self as kafka, registry};
use flow_model::{DataType, Field, SOURCE_TYPE};
use flow_plan::{Column, Source, Table};
use flow_sql::{Access, ROW_PER_RECORD};
use flow_state::Result;
use flow_state::cluster::ClusterConfig;

use super::Script;
use crate::catalog::json_follow::follow_documents;
use crate::catalog::{Current, Found, LiveCatalog, PinnedCatalog, Sampling};
use crate::job::{BadRecord, Job};
use crate::state::tables::PublishedTable;

/// Why a job may need other definitions although none has changed.
#[derive(Clone, PartialEq, Eq)]
pub enum Trouble {
    /// It waits for the end of an outage, which says nothing about its records.
    Outage,
    /// It has stopped with an error, perhaps at a record.
    Failure(Option<BadRecord>),
    /// It reads records with other columns or another key. They can come long after their definition.
    AlteredInput,
    /// It has set this many records aside.
    DeadLetters(u64),
    /// Its user replaces it, perhaps because its types no longer fit.
    Replacement,
}

/// Returns the type that holds the values of both, if it is a wider number, and otherwise `old`. A
/// text among numbers is a bad record, and no reason to compare them all as text.
fn widened(old: &DataType, new: &DataType) -> DataType {
    use DataType as T;
    match (old, new) {
        (T::Array(old), T::Array(new)) => T::array(widened(old, new)),
        (T::Row(old), T::Row(new)) => T::Row(
            old.iter()
                .map(|field| {
                    let other = new.iter().find(|it| it.name == field.name).unwrap_or(field);
                    Field {
                        data_type: widened(&field.data_type, &other.data_type),
                        ..field.clone()
                    }
                })
                .collect(),
        ),
        (_, T::Double) if old.is_integer() || old.is_approximate() => T::Double,
        _ => match old.digits().zip(new.digits()) {
            Some((from, to)) if from.1 <= to.1 && from.0 - from.1 <= to.0 - to.1 => new.clone(),
            _ => old.clone(),
        },
    }
}

fn column<'a>(table: &'a Table, name: &str) -> Option<&'a Column> {
    table.columns.iter().find(|it| it.name == name)
}

fn key(table: &Table) -> std::collections::BTreeSet<&str> {
    table
        .primary_key
        .iter()
        .map(|at| &*table.columns[*at].name)
        .collect()
}

/// Returns the new declaration of a table, if a source that has the `stored` one needs it.
fn redeclared(source: &Source, stored: &str, now: &Current) -> Option<String> {
    let (old, mut table) = (&source.table, now.table.clone());
    let has_reader_schema = table
        .options
        .iter()
        .any(|(key, _)| key.ends_with(".schema"));
    if !now.is_declared && !has_reader_schema {
        // A sample may lack what an earlier one had.
        let columns = old
            .columns
            .iter()
            .filter(|it| it.metadata.is_none())
            .map(|it| Column {
                data_type: widened(
                    &it.data_type,
                    &column(&now.table, &it.name).unwrap_or(it).data_type,
                ),
                ..it.clone()
            });
        table.columns = columns
            .chain(
                now.table
                    .columns
                    .iter()
                    .filter(|it| it.metadata.is_some())
                    .cloned(),
            )
            .collect();
    } else if !has_reader_schema {
        // As in PostgreSQL, `*` keeps the columns that it had.
        table.columns.retain(|it| {
            it.metadata.is_some()
                || column(old, &it.name).is_some()
                || key(&now.table).contains(&*it.name)
        });
    }
    let is_outgrown = follow_documents(source, &now.table, &mut table);
    let place = |at: &usize| {
        table
            .columns
            .iter()
            .position(|it| it.name == now.table.columns[*at].name)
    };
    table.primary_key = now
        .table
        .primary_key
        .iter()
        .map(place)
        .collect::<Option<_>>()?;
    let new = Current {
        untyped: Box::default(),
        table,
        source_types: now.source_types.clone(),
        watermark: now.watermark.clone(),
        is_declared: now.is_declared,
    };
    let text = new.declaration();

    let is_avro = old
        .options
        .iter()
        .any(|(key, value)| key.ends_with("format") && value.contains("avro"));
    let has_other_order = |name: &str| {
        let option = format!("  '{SOURCE_TYPE}{}' = ", name.replace('\'', "''"));
        let [before, after] = [stored, &text].map(|it| {
            it.lines()
                .find(|it| it.starts_with(&option))
                .map(|it| it.trim_end_matches(','))
        });
        before != after
    };
    let mut columns = old
        .columns
        .iter()
        .zip(&source.needs)
        .filter(|it| it.0.metadata.is_none());
    let has_other_column = columns.any(|(was, need)| {
        let is_used = need.any() || key(old).contains(&*was.name);
        match column(&new.table, &was.name) {
            None => is_used && now.is_declared,
            // Avro resolves the types of all columns.
            Some(it) if now.is_declared => {
                (it.data_type != was.data_type && (is_used || is_avro))
                    || (is_used && has_other_order(&was.name))
            }
            Some(it) => {
                widened(&was.data_type, &it.data_type) != was.data_type && (is_used || is_avro)
            }
        }
    });
    let has_other_kind = key(old) != key(&new.table)
        || [
            "connector",
            "format",
            "value.format",
            "key.format",
            flow_sql::HIDDEN_KEY,
        ]
        .iter()
        .any(|it| old.options.get(it) != new.table.options.get(it));
    match now.is_declared {
        true => has_other_column || has_other_kind,
        false => (has_other_column || is_outgrown) && !has_other_kind,
    }
    .then_some(text)
}

impl Script {
    /// Returns the script with the current definitions of the inputs that have other types or keys, if
    /// there are any, or if it lacks the mark of today's rules. Topics without a definition are sampled only for a job that has `trouble`.
    pub fn with_current_inputs(
        &self,
        job: &Job,
        live: &LiveCatalog,
        trouble: Option<&Trouble>,
    ) -> Result<Option<Self>> {
        let bad_record = match trouble {
            Some(Trouble::Failure(record)) => record.as_ref(),
            _ => None,
        };
        let meaning = PinnedCatalog::new(self.bundle.tables.clone()).meaning();
        self.with_inputs(job, |schema, name, stored| {
            if trouble.is_none() && stored.contains(ROW_PER_RECORD) {
                return Ok(None);
            }
            let Ok(listing) = live.list() else {
                return Ok(None);
            };
            match live.find(
                listing,
                schema,
                name,
                Access::Read,
                Sampling::Again(bad_record),
                meaning,
            ) {
                // The name has become ambiguous, which does not concern a job that knows the topic.
                Err(flow_state::Error::Failed(_) | flow_state::Error::Denied(_)) => Ok(None),
                Err(error) => Err(error),
                Ok(Some(Found::Table(table))) => Ok(Some(table)),
                Ok(Some(Found::View(_)) | None) => Ok(None),
            }
        })
    }

    /// As [`Self::with_current_inputs`], for the tables that `writer` is about to write.
    pub fn with_inputs_of(
        &self,
        job: &Job,
        writer: &Job,
        cluster: &ClusterConfig,
    ) -> Result<Option<Self>> {
        self.with_inputs(job, |_, name, _| {
            let mut tables = writer.plan.sinks.iter().map(|it| &it.table);
            let Some(table) = tables.find(|it| it.name == name && kafka::is_kafka(it)) else {
                return Ok(None);
            };
            let published = PublishedTable::of_sink(&writer.plan, table);
            Ok(Some(Current {
                table: registry::with_url_of_process(
                    &published.to_table(name)?,
                    &cluster.properties,
                ),
                source_types: published.source_types,
                watermark: None,
                is_declared: true,
                untyped: Box::default(),
            }))
        })
    }

    fn with_inputs(
        &self,
        job: &Job,
        find: impl Fn(Option<&str>, &str, &str) -> Result<Option<Current>>,
    ) -> Result<Option<Self>> {
        let mut script = self.clone();
        PinnedCatalog::mark_rules(&mut script.bundle.tables, &job.plan);
        for (question, stored) in &mut script.bundle.tables {
            let Some((schema, name)) = question
                .strip_prefix("read ")
                .and_then(|it| it.split_once('/'))
            else {
                continue;
            };
            let Some(now) = find(Some(schema).filter(|it| !it.is_empty()), name, stored)? else {
                continue;
            };
            // A name that has come to mean another topic, or the records of a table, is not followed.
            let is_same = |it: &&Source| {
                ["topic", ROW_PER_RECORD]
                    .iter()
                    .all(|key| it.table.options.get(key) == now.table.options.get(key))
            };
            if stored.contains(ROW_PER_RECORD) == now.table.options.get(ROW_PER_RECORD).is_some()
                && let Some(text) = job
                    .plan
                    .sources
                    .iter()
                    .filter(is_same)
                    .find_map(|it| redeclared(it, stored, &now))
            {
                *stored = text;
            }
        }
        Ok(Some(script).filter(|it| it.bundle != self.bundle))
    }

    /// Whether it creates a materialized view, which must equal its query even if it only grows.
    pub fn has_materialized_view(&self) -> bool {
        flow_sql::defining_queries(&self.text)
            .iter()
            .any(|it| it.is_materialized_view)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_inferred_type_only_becomes_a_wider_number() {
        for types in [
            ["BIGINT", "DOUBLE", "DOUBLE"],
            ["INT", "BIGINT", "BIGINT"],
            ["DOUBLE", "BIGINT", "DOUBLE"],
            ["BIGINT", "STRING", "BIGINT"],
            ["DECIMAL(5, 2)", "DECIMAL(6, 3)", "DECIMAL(6, 3)"],
            ["DECIMAL(5, 2)", "DECIMAL(5, 3)", "DECIMAL(5, 2)"],
            [
                "ROW<a ARRAY<BIGINT>, b INT>",
                "ROW<c INT, a ARRAY<DOUBLE>>",
                "ROW<a ARRAY<DOUBLE>, b INT>",
            ],
        ] {
            let [old, new, expected] = types.map(|it| flow_sql::field("c", it).unwrap().data_type);
            assert_eq!(widened(&old, &new), expected, "{types:?}");
        }
    }
}
