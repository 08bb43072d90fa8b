//! The tables as the system catalogs show them.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::catalog::DEFAULT_SCHEMA;
use crate::dialect::quote;
use crate::{Catalog, Result, TableName, ViewKind};

/// The topic of a schema registry, which is no user's data.
const SCHEMAS_TOPIC: &str = "_schemas";

/// A table in the schema in which tools find it.
pub(super) struct Listed {
    pub(super) table: TableName,
    pub(super) schema: String,
    /// Whether its name alone means this table.
    pub(super) is_visible: bool,
    pub(super) kind: ViewKind,
    /// The query that defines it, if there is one that the user may see.
    pub(super) query: Option<String>,
}

/// The columns of a primary key, each with its position in the table, from 1.
pub(super) type Key = Vec<(i64, String)>;

/// Lists each table once. That of a job is in `public`, unless another job has one of its name, and it
/// hides the topic of its name.
pub(super) async fn list(catalog: &Arc<dyn Catalog>) -> Result<Vec<Listed>> {
    let tables = catalog.list(false).await?;
    let mut views = catalog.views().await;
    let mut counts = BTreeMap::<_, usize>::new();
    for table in tables.iter().filter(|it| !it.is_topic) {
        *counts.entry(table.name.clone()).or_default() += 1;
    }
    let listed = tables.into_iter().filter_map(|table| {
        let (schema, is_visible) = match (table.is_topic, counts.get(&table.name)) {
            (true, None) if table.name != SCHEMAS_TOPIC => (table.schema.clone(), true),
            (true, _) => return None,
            (false, Some(1)) => (DEFAULT_SCHEMA.to_owned(), true),
            (false, _) => (table.schema.clone(), false),
        };
        let view = views.remove(&table);
        Some(Listed {
            kind: view.as_ref().map_or(ViewKind::Table, |it| it.kind),
            query: view.and_then(|it| it.text).map(|it| it.1),
            table,
            schema,
            is_visible,
        })
    });
    Ok(listed.collect())
}

/// Returns the tables that `SHOW TABLES` lists.
pub(crate) async fn tables(catalog: &Arc<dyn Catalog>) -> Result<impl Iterator<Item = TableName>> {
    Ok(list(catalog).await?.into_iter().map(|it| it.table))
}

/// Returns the results of `pg_get_viewdef`, each after an id or a name of its view.
pub(crate) async fn view_definitions(catalog: &Arc<dyn Catalog>) -> Result<Vec<[String; 2]>> {
    let mut definitions = Vec::new();
    for Listed {
        table,
        schema,
        query,
        ..
    } in list(catalog).await?
    {
        let name = quote(&table.name);
        let keys = [
            super::object_id(&table).to_string(),
            format!("{schema}.{name}"),
            name,
        ];
        definitions.extend(
            keys.into_iter()
                .filter_map(|key| Some([key, query.clone()?])),
        );
    }
    Ok(definitions)
}

impl Listed {
    /// Empty if the table has no key or cannot be read. A topic has none, and is not opened.
    pub(super) async fn key(&self, catalog: &Arc<dyn Catalog>) -> Key {
        if self.table.is_topic {
            return Key::new();
        }
        let Ok(table) = catalog.open(&self.table).await else {
            return Key::new();
        };
        let columns = table.primary_key().iter();
        let column = |at: &usize| (*at as i64 + 1, table.fields()[*at].name.to_string());
        columns.map(column).collect()
    }

    /// The name of its primary key, and of the index that stands for it.
    pub(super) fn key_name(&self) -> String {
        format!("{}_pkey", self.table.name)
    }

    /// The id of both.
    pub(super) fn key_id(&self) -> i64 {
        super::object_id(&(&self.table, "key"))
    }
}

/// The results of `pg_get_constraintdef` under `ID`, and of `pg_get_indexdef` under `ID:COLUMN`.
pub(crate) async fn key_definitions(catalog: &Arc<dyn Catalog>) -> Result<Vec<(String, String)>> {
    let mut definitions = Vec::new();
    for listed in list(catalog).await? {
        let (key, id) = (listed.key(catalog).await, listed.key_id());
        if key.is_empty() {
            continue;
        }
        let names = Vec::from_iter(key.iter().map(|(_, name)| quote(name)));
        let columns = names.join(", ");
        let [index, schema, table] =
            [&listed.key_name(), &listed.schema, &listed.table.name].map(|it| quote(it));
        let index =
            format!("CREATE UNIQUE INDEX {index} ON {schema}.{table} USING btree ({columns})");
        definitions.push((id.to_string(), format!("PRIMARY KEY ({columns})")));
        let parts = [index].into_iter().chain(names).enumerate();
        definitions.extend(parts.map(|(number, text)| (format!("{id}:{number}"), text)));
    }
    Ok(definitions)
}
