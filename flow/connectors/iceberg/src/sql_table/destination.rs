//! The table that a sink writes: created at a job's first start, and the same one ever after.

use std::time::Duration;

use flow_connector_api::Result;
use flow_connector_api::table::Context;
use flow_model::Field;
use iceberg::TableIdent;

use super::table::{IcebergTable, UPSERT_PROPERTY};
use crate::catalog::{Catalog, Table};
use crate::write::{Settings, TableWriter};

/// The id of the state of the job that has replaced the table. No runner of that job drops it
/// again.
const REPLACED_BY: &str = "thalweg.replaced-by";

/// The identity of a sink's table, and the settings for writing it.
pub(super) struct Destination {
    catalog: Catalog,
    pub(super) ident: TableIdent,
    pub(super) uuid: String,
    pub(super) fields: Vec<Field>,
    pub(super) commit_interval: Duration,
    settings: Settings,
}

async fn create(catalog: &Catalog, table: &IcebergTable, context: &Context) -> Result<Table> {
    let mut definition = table.definition.clone();
    if table.is_replaced {
        let state = context.generation.as_ref().map(|(id, _)| id);
        definition
            .properties
            .extend(state.map(|id| (REPLACED_BY.to_owned(), id.clone())));
        if let Some(old) = catalog.load(&table.ident).await?
            && (state.is_none() || old.metadata.properties().get(REPLACED_BY) != state)
        {
            tracing::info!("dropping the Iceberg table {}", table.ident);
            catalog.drop_table(&old).await?;
        }
    }

    let stored = definition.create(catalog, &table.ident).await?;
    let upserts = stored.metadata.properties().get(UPSERT_PROPERTY);
    let upserts = table
        .wants_upserts
        .unwrap_or(upserts.is_some_and(|it| it.eq_ignore_ascii_case("true")));
    if upserts && definition.key.is_empty() {
        return Err(
            format!("the Iceberg table has '{UPSERT_PROPERTY}'; declare its PRIMARY KEY").into(),
        );
    }
    Ok(stored)
}

impl Destination {
    /// `uuid` is that of the table which earlier runs of the job have written.
    pub(super) async fn prepare(
        table: IcebergTable,
        context: &Context,
        writer_id: String,
        uuid: Option<String>,
    ) -> Result<Self> {
        let catalog = Catalog::new(&table.config)?;
        let uuid = match uuid {
            Some(uuid) => uuid,
            None => create(&catalog, &table, context)
                .await?
                .metadata
                .uuid()
                .to_string(),
        };
        Ok(Self {
            catalog,
            ident: table.ident,
            uuid,
            fields: table.definition.fields,
            commit_interval: table.commit_interval,
            settings: Settings {
                writer_id,
                memory_bytes: context.table_bytes(),
                key: table.definition.key,
            },
        })
    }

    pub(super) async fn writer(&self) -> Result<TableWriter> {
        let writer = TableWriter::open(
            self.catalog.clone(),
            self.ident.clone(),
            self.settings.clone(),
        )
        .await?;
        let mut writer = writer.filter(|it| it.uuid() == self.uuid).ok_or_else(|| {
            format!(
                "the Iceberg table {} was dropped with the rows that the job has written; \
                 --reset computes them again",
                self.ident
            )
        })?;

        // The outbox has deleted those rows, so a stop could not bring them back.
        let warn = |doubt| {
            tracing::warn!("{doubt}; if one has, --reset computes them again");
            Ok(())
        };
        writer.confirm_offsets(warn).await?;
        Ok(writer)
    }

    /// A failure loses nothing, and the next commit tries again.
    pub(super) async fn maintain(&self, writer: &mut TableWriter) {
        if let Err(cause) = writer.maintain().await {
            tracing::warn!("cannot maintain the Iceberg table {}: {cause}", self.ident);
        }
    }
}
