//! `ALTER TABLE … ADD COLUMN`. The records stay as they are, and so have NULL in a new column.

use flow_kafka::table::{TableFormat, registry};
use flow_plan::Column;
use flow_runtime::catalog::created::CreatedTopic;
use flow_sql::{NewColumn, NewColumns};
use flow_state::Result;
use thalweg_model::acl::Operation;

use super::{Change, Failure, Needs};

const TAG: &str = "ALTER TABLE";

impl Change {
    pub(super) async fn add_columns(&self, new: NewColumns) -> Result<&'static str, Failure> {
        let name = &new.table;
        self.require(
            Needs::of("AlterTable", name).topic(&[Operation::Alter, Operation::Write], name),
        )
        .await?;
        if let Some(record) = self.with_columns(&new).await? {
            record.store(self.shared.catalog.client().await?).await?;
        }
        Ok(TAG)
    }

    /// Returns the table's record with the new columns, whose schema it registers.
    async fn with_columns(&self, new: &NewColumns) -> Result<Option<CreatedTopic>> {
        let (name, client) = (&new.table, self.shared.catalog.client().await?);
        let Some((_, topic)) = self
            .own_table(TAG, name)
            .await?
            .zip(client.find_topic(name).await?)
        else {
            return self
                .skip_if(new.if_exists, format!("table `{name}` does not exist"))
                .map(|()| None);
        };
        let unknown = || {
            format!(
                "this pool has no record of table `{name}`; alter it in the pool that has created it"
            )
        };
        let mut record = CreatedTopic::find(client, &topic)
            .await?
            .ok_or_else(unknown)?;
        let mut table = record.table.as_ref().ok_or_else(unknown)?.to_table(name)?;

        for NewColumn {
            field,
            source_type,
            if_missing,
        } in new.columns.iter().cloned()
        {
            if table
                .columns
                .iter()
                .any(|it| it.name.eq_ignore_ascii_case(&field.name))
            {
                self.skip_if(
                    if_missing,
                    format!("column `{}` of `{name}` exists", field.name),
                )?;
            } else {
                flow_sql::check_column(&table, &field)?;
                record.add_source_types(
                    source_type
                        .into_iter()
                        .map(|it| (field.name.clone(), it))
                        .collect(),
                );
                table.columns.push(Column::new(field, None));
            }
        }
        // The schema comes first, so that a table never has a column which it cannot store.
        let format = TableFormat::parse(&registry::with_own_registry(
            &table,
            &self.shared.catalog.cluster,
            None,
        ))?;
        tokio::task::block_in_place(|| format.register())?;
        record.redefine(&table);
        Ok(Some(record))
    }
}
