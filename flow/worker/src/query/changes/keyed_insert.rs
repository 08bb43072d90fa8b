//! `INSERT … VALUES` into a table with a primary key. It reads before it writes, as `UPDATE` does.

use std::collections::HashSet;

use flow_model::{Value, codec};
use flow_plan::Column;
use flow_query::Insertion;
use flow_sql::{Length, NewRows};
use futures::TryStreamExt;
use thalweg_model::acl::Operation;

use super::conflicts::Batches;
use super::proposed::Proposed;
use super::{Change, Failure, Needs};

impl Change {
    /// `table` has the schema and the name of the rows' table.
    pub(super) async fn insert_keyed(
        &self,
        proposed: &Proposed,
        table: (&str, &str),
        statement: &NewRows,
    ) -> Result<String, Failure> {
        let name = table.1;
        self.require(Needs::of("Insert", name).topic(&[Operation::Read, Operation::Write], name))
            .await?;
        let attempt = async || self.inserted_records(proposed, table, statement).await;
        let count = self.write_in_turn(name, attempt).await?;
        Ok(format!("INSERT 0 {count}"))
    }

    /// Returns the number of rows that the statement adds or changes, and their records.
    async fn inserted_records(
        &self,
        proposed: &Proposed,
        (schema, name): (&str, &str),
        statement: &NewRows,
    ) -> Result<(usize, Batches), Failure> {
        let (table, source_types) = self.keyed_table("INSERT", schema, name).await?;
        self.shared.cached.expire();
        let fields = Vec::from_iter(table.columns.iter().map(Column::field));
        let insertion = Insertion::new(
            (schema, name),
            fields.clone(),
            table.primary_key.clone(),
            statement.on_conflict.as_deref(),
        )?
        .with_alias(statement.alias.as_deref());

        let (rows, zone) = (proposed.rows_for(&table)?, statement.zone);
        let lengths = Vec::from_iter(
            fields
                .iter()
                .map(|it| Length::parse(source_types.get(&it.name)?)),
        );
        let compared = |at: usize, value: &Value| {
            lengths[at].map_or_else(|| value.clone(), |it| it.compared(value))
        };
        let comparable = Vec::from_iter(rows.iter().map(|row| {
            Vec::from_iter(
                row.iter()
                    .enumerate()
                    .map(|(at, value)| compared(at, value)),
            )
        }));

        let key = Vec::from_iter(table.primary_key.iter().map(|at| fields[*at].clone()));
        let key_of = |row: &[Value]| {
            let values = table.primary_key.iter().map(|at| row[*at].clone());
            codec::to_bytes(&Vec::from_iter(values))
        };
        let wanted: HashSet<_> = comparable.iter().map(|row| key_of(row)).collect();
        let mut stored = HashSet::new();
        for search in insertion.searches(&comparable)? {
            let (_, mut chunks) = search
                .rows(&self.shared.engine, &[], &key, &[], zone)
                .await?;
            while let Some(chunk) = chunks.try_next().await? {
                let found = chunk.iter().map(|key| {
                    let values = table.primary_key.iter().zip(key);
                    codec::to_bytes(&Vec::from_iter(
                        values.map(|(at, value)| compared(*at, value)),
                    ))
                });
                stored.extend(found.filter(|it| wanted.contains(it)));
            }
        }

        let (mut seen, mut added, mut conflicting) = (HashSet::new(), Vec::new(), Vec::new());
        for (row, comparable) in rows.into_iter().zip(comparable) {
            let key = key_of(&comparable);
            let is_stored = stored.contains(&key);
            let is_repeated = !seen.insert(key);
            if is_stored || is_repeated {
                insertion.check_conflict(&row, is_repeated)?;
                conflicting.push(comparable);
            } else {
                added.push(row);
            }
        }

        let (mut count, mut batches) = (added.len(), self.records_of(&table, added)?);
        for update in insertion.updates(&conflicting)? {
            let (changed, records) = self.new_records(&update, (schema, name), zone).await?;
            count += changed;
            batches.extend(records);
        }
        Ok((count, batches))
    }
}
