//! Collects what the readers of a statement's tables have to know.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use datafusion::execution::SendableRecordBatchStream;
use datafusion::sql::sqlparser::ast::Statement;
use flow_model::Zone;
use futures::future::BoxFuture;

use crate::catalog::{DEFAULT_SCHEMA, TYPED_SCHEMA, spelling};
use crate::engine::ResultTypes;
use crate::provider::TABLE_FUNCTIONS;
use crate::system::SystemTable;
use crate::walk::visit_relations;
use crate::{Engine, Moment, Result, TableName, syntax};

impl Engine {
    /// Runs a query whose result gets printed, and returns the catalog's notices about its tables.
    #[doc(hidden)]
    pub async fn query_with_notices(
        &self,
        sql: &str,
        zone: Zone,
    ) -> (BTreeSet<String>, Result<SendableRecordBatchStream>) {
        self.query_as(sql, zone, ResultTypes::Printed).await
    }

    pub(crate) async fn query_as(
        &self,
        sql: &str,
        zone: Zone,
        types: ResultTypes,
    ) -> (BTreeSet<String>, Result<SendableRecordBatchStream>) {
        match syntax::parse_one(sql) {
            Ok(statement) => {
                self.with_notices(
                    &statement,
                    Box::pin(self.query_parsed(statement.clone(), zone, types)),
                )
                .await
            }
            Err(error) => (BTreeSet::new(), Err(error)),
        }
    }

    /// Starts a statement between two looks at its tables, since a table can become incomplete
    /// just before it is read, or complete just afterwards.
    pub(crate) async fn with_notices<T>(
        &self,
        statement: &Statement,
        start: BoxFuture<'_, Result<T>>,
    ) -> (BTreeSet<String>, Result<T>) {
        let mut notices = self.notices(statement, Moment::Before).await;
        let started = start.await;
        if notices.is_empty() && started.is_ok() {
            notices = self.notices(statement, Moment::After).await;
        }
        (notices, started)
    }

    /// Lists the tables. A recent list lacks those that were just created, which the query will find.
    async fn tables_for(
        &self,
        statement: &Statement,
        named: &BTreeSet<(String, String)>,
    ) -> Result<Vec<TableName>> {
        let tables = self.catalog.list(true).await?;
        let is_missing = |(schema, name): &(String, String)| {
            spelling(&tables, schema, name).is_none()
                && schema != "pg_catalog"
                && !TABLE_FUNCTIONS.contains(&name.as_str())
                && SystemTable::find(&self.catalog, schema, name).is_none()
        };
        // The inputs cost more to find, but do not include the steps of `WITH`.
        if named.iter().any(is_missing)
            && self
                .inputs(statement)
                .is_ok_and(|it| it.iter().any(is_missing))
        {
            return self.catalog.list(false).await;
        }
        Ok(tables)
    }

    async fn notices(&self, statement: &Statement, moment: Moment) -> BTreeSet<String> {
        let (mut named, mut notices) = (BTreeSet::new(), BTreeSet::new());
        let _ = visit_relations(statement, |name| {
            let (schema, name) = syntax::table_name(name);
            named.insert((schema.to_owned(), name.to_owned()));
            ControlFlow::<()>::Continue(())
        });
        if named.is_empty() {
            return notices;
        }

        let tables = self.tables_for(statement, &named).await.unwrap_or_default();
        let mut unvisited = Vec::from_iter(named.clone());
        while let Some((schema, name)) = unvisited.pop() {
            let (schema, name) = (schema.as_str(), name.as_str());
            let (schema, name) = spelling(&tables, schema, name).unwrap_or((schema, name));
            let table = tables.iter().find(|it| {
                let is_typed = it.is_topic && schema == TYPED_SCHEMA;
                it.name == name && (schema == DEFAULT_SCHEMA || it.schema == schema || is_typed)
            });
            if let Some(mut table) = table.cloned() {
                // The schema in the statement tells whether it reads a topic's records or its rows.
                if table.is_topic {
                    schema.clone_into(&mut table.schema);
                }
                unvisited.extend(
                    self.catalog
                        .inputs(&table)
                        .into_iter()
                        .filter(|it| named.insert(it.clone())),
                );
                notices.extend(self.catalog.notices(&table, moment).await);
            }
        }
        notices
    }
}
