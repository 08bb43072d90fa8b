//! `UPDATE` and `DELETE`. A query finds the rows, and they are written once all of them are known.

use std::collections::{BTreeMap, HashSet};

use flow_connector_api::table::{Context, Sink};
use flow_kafka::table::{self as kafka, KafkaConnector, KafkaSink, registry};
use flow_model::{Kind, Row, SourceType, Value, Zone, codec};
use flow_plan::{Column, Table};
use flow_query::{Error, Modification};
use flow_runtime::catalog::JobTableEntry;
use flow_sql::Length;
use flow_state::Result;
use flow_state::epoch::Epoch;
use futures::TryStreamExt;
use thalweg_model::acl::Operation;
use tokio::task::block_in_place;

use super::conflicts::Batches;
use super::{Change, Failure, Needs, earlier_records};

/// The memory for the records and keys of one statement.
const BYTES_MAX: usize = 64 << 20;

/// Makes text fit its columns. A key keeps its blanks, since its producer may not have padded it.
fn fit_row(
    table: &Table,
    lengths: &[(usize, Length)],
    row: &mut [Value],
    old_key: &[Value],
) -> Result<(), String> {
    for (at, length) in lengths {
        let name = &table.columns[*at].name;
        row[*at] = length.fit(&row[*at], name)?;
        if let Some(place) = table.primary_key.iter().position(|it| it == at)
            && length.fit(&old_key[place], name)? == row[*at]
        {
            row[*at] = old_key[place].clone();
        }
    }
    Ok(())
}

/// Fails unless an update has kept the key of its row, and the columns that must have values.
fn check_row(table: &Table, row: &[Value], old_key: &[Value]) -> Result<(), Error> {
    if let Some((at, _)) = table
        .primary_key
        .iter()
        .zip(old_key)
        .find(|(at, old)| row[**at] != **old)
    {
        let name = &table.columns[*at].name;
        return Err(Error::unsupported(format!(
            "UPDATE of the key column `{name}` is not supported; INSERT the new row, and DELETE the old one"
        )));
    }
    match table
        .columns
        .iter()
        .zip(row)
        .find(|(column, value)| !column.nullable && value.is_null())
    {
        Some((column, _)) => Err(Error::invalid(format!(
            "column `{}` is NOT NULL, but the row has no value for it",
            column.name
        ))),
        None => Ok(()),
    }
}

/// Returns a table of `CREATE TABLE` without its metadata columns.
pub(super) fn stored_table(entry: &JobTableEntry) -> Result<Table> {
    let mut table = entry.published.to_table(&entry.name)?;
    for at in &mut table.primary_key {
        *at = table.columns[..*at]
            .iter()
            .filter(|it| it.metadata.is_none())
            .count();
    }
    table.columns.retain(|it| it.metadata.is_none());
    Ok(table)
}

/// Returns the records that a sink has been given.
pub(super) fn batches_of(mut sink: KafkaSink) -> Result<Batches> {
    let mut epoch = Epoch::default();
    sink.flush(&mut epoch)?;
    Ok(epoch.batches.into_iter().flat_map(|it| it.1).collect())
}

fn verb_of(statement: &Modification) -> (&'static str, Kind) {
    if statement.deletes() {
        ("DELETE", Kind::Delete)
    } else {
        ("UPDATE", Kind::Insert)
    }
}

impl Change {
    pub(super) async fn modify(&self, sql: &str, zone: Zone) -> Result<String, Failure> {
        let statement = Modification::parse(sql)?;
        let (schema, name) = statement.target(&self.shared.engine).await?;
        self.require(Needs::of("Modify", &name).topic(&[Operation::Read, Operation::Write], &name))
            .await?;
        let attempt = async || self.new_records(&statement, (&schema, &name), zone).await;
        let count = self.write_in_turn(&name, attempt).await?;
        Ok(format!("{} {count}", verb_of(&statement).0))
    }

    /// Returns the number of rows that a statement changes, and their records.
    pub(super) async fn new_records(
        &self,
        statement: &Modification,
        (schema, name): (&str, &str),
        zone: Zone,
    ) -> Result<(usize, Batches), Failure> {
        let ((verb, kind), engine) = (verb_of(statement), &self.shared.engine);
        let (table, source_types) = self.keyed_table(verb, schema, name).await?;
        // The query must know each column that the new records will have.
        self.shared.cached.expire();

        let fields = Vec::from_iter(table.columns.iter().map(Column::field));
        let mut old = Vec::from_iter(table.primary_key.iter().map(|at| fields[*at].clone()));
        if kind.adds() {
            old.extend(earlier_records::place_fields(&fields));
        }
        let (mut lengths, mut plain) = (Vec::new(), Vec::new());
        for (at, constants) in statement.constants(&fields)?.into_iter().enumerate() {
            let (column, data_type) = (&fields[at].name, &fields[at].data_type);
            let declared = source_types.get(column).map(String::as_str);
            lengths.extend(declared.and_then(Length::parse).map(|it| (at, it)));
            let source = declared.and_then(SourceType::parse);
            if kind.adds() && flow_sql::is_plain_numeric(data_type, source.as_ref()) {
                plain.push(at);
            }
            for constant in constants {
                flow_sql::check_places(column, data_type, source.as_ref(), constant)
                    .map_err(Error::invalid)?;
            }
        }
        let (notices, mut chunks) = statement.rows(engine, &fields, &old, &plain, zone).await?;
        notices
            .iter()
            .for_each(|it| self.notice(format!("warning: {it}")));
        let (mut sink, mut keys, mut key_bytes) = (self.open_sink(&table)?, HashSet::new(), 0);
        let (mut rows, mut row_bytes) = (Vec::new(), 0);
        let check_size = |bytes: usize| match bytes > BYTES_MAX {
            true => Err(Error::invalid(format!(
                "{verb} would write more than {} MB, and has changed nothing; run it for ranges of the key",
                BYTES_MAX >> 20
            ))),
            false => Ok(()),
        };
        while let Some(chunk) = chunks.try_next().await? {
            let mut whole = Vec::new();
            for mut values in chunk {
                for (at, estimate) in plain.iter().zip(values.drain(fields.len() + old.len()..)) {
                    flow_sql::check_digits(&fields[*at].name, &estimate).map_err(Error::invalid)?;
                }
                let mut old_key = values.split_off(fields.len());
                let place = earlier_records::place(&old_key.split_off(table.primary_key.len()));
                if kind.adds() {
                    fit_row(&table, &lengths, &mut values, &old_key).map_err(Error::invalid)?;
                    check_row(&table, &values, &old_key)?;
                }
                // A join can find a row several times.
                let old_key = codec::to_bytes(&old_key);
                let size = old_key.len() + size_of_val(&old_key);
                if keys.insert(old_key) {
                    key_bytes += size;
                    match place {
                        Some(place) => {
                            row_bytes += codec::to_bytes(&values).len();
                            rows.push((place, Row { kind, values }));
                        }
                        None => whole.push(Row { kind, values }),
                    }
                }
            }
            block_in_place(|| sink.write(whole))?;
            check_size(sink.buffered_bytes() + key_bytes + row_bytes)?;
        }

        let (client, changed) = (
            self.shared.catalog.client().await?,
            statement.changed(&fields)?,
        );
        let mut earlier =
            earlier_records::fetch(client, name, rows.iter().map(|it| it.0).collect()).await?;
        block_in_place(|| {
            rows.into_iter()
                .try_for_each(|(place, row)| match earlier.remove(&place) {
                    Some(record) => sink.replace(&record, row, &changed),
                    None => sink.write(vec![row]),
                })
        })?;
        check_size(sink.buffered_bytes() + key_bytes)?;
        Ok((keys.len(), batches_of(sink)?))
    }

    /// Returns the stored columns of a table whose rows can be replaced, and their source types.
    pub(super) async fn keyed_table(
        &self,
        verb: &str,
        schema: &str,
        name: &str,
    ) -> Result<(Table, BTreeMap<String, String>)> {
        let entry = self.own_table(verb, name).await?;
        let entry = entry.ok_or_else(|| format!("table `{name}` does not exist"))?;
        if entry.job != schema {
            return Err(format!(
                "{verb} is not supported for `{schema}.{name}`, which is no table of CREATE TABLE"
            )
            .into());
        }
        let table = stored_table(&entry)?;
        if table.primary_key.is_empty() {
            return Err(format!("{verb} is not supported for `{name}`, whose rows are records that never change; it needs a table with a PRIMARY KEY").into());
        }
        Ok((table, entry.published.source_types))
    }

    pub(super) fn open_sink(&self, table: &Table) -> Result<KafkaSink> {
        let cluster = &self.shared.catalog.cluster;
        let mut table = registry::with_url_of_process(table, &cluster.properties);
        kafka::set_servers(&mut table.options, cluster);
        table.options.set(flow_sql::MARKS_CHANGES, "true");
        table.options.set(kafka::NEEDS_TOPIC, "true");
        registry::reuse_schemas(&mut table.options);
        table
            .options
            .set("sink.delivery-guarantee", "at-least-once");
        let context = Context {
            runtime: self.shared.environment.runtime.clone(),
            job: "update".to_owned(),
            home: None,
            defaults: cluster.clone(),
            generation: None,
            threads: 1,
            input_bytes: 0,
            zone: Zone::UTC,
        };
        block_in_place(|| KafkaConnector::sink(&table, &context))
    }
}
