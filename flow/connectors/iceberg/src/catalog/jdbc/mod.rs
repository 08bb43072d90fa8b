//! A catalog in a database, with the tables of Iceberg's `JdbcCatalog`. One row holds the location
//! of each table's metadata, and a commit replaces it if it is unchanged.

mod database;

use flow_connector_api::Result;
use iceberg::{TableCreation, TableIdent};
use uuid::Uuid;

use self::database::{Connection, Database};
use super::metadata_files::{self, Draft, default_location};
use super::{Change, Config, Outcome, Table, dropped};
use crate::storage::Storage;

const SCHEMA: [&str; 2] = [
    "CREATE TABLE IF NOT EXISTS iceberg_namespace_properties (catalog_name VARCHAR(255) NOT NULL,
        namespace VARCHAR(255) NOT NULL, property_key VARCHAR(255), property_value VARCHAR(1000),
        PRIMARY KEY (catalog_name, namespace, property_key))",
    "CREATE TABLE IF NOT EXISTS iceberg_tables (catalog_name VARCHAR(255) NOT NULL,
        table_namespace VARCHAR(255) NOT NULL, table_name VARCHAR(255) NOT NULL,
        metadata_location VARCHAR(1000), previous_metadata_location VARCHAR(1000),
        PRIMARY KEY (catalog_name, table_namespace, table_name))",
];
const INSERT: &str = "INSERT INTO iceberg_tables
    (metadata_location, catalog_name, table_namespace, table_name) VALUES (?, ?, ?, ?)";
const IS_TABLE: &str = "catalog_name = ? AND table_namespace = ? AND table_name = ?";

/// A catalog that keeps the location of each table's metadata in a database.
pub(super) struct Jdbc {
    name: String,
    database: Database,
    warehouse: String,
    storage: Storage,
}

impl Jdbc {
    pub(super) fn new(config: &Config, storage: Storage) -> Result<Self> {
        Ok(Self {
            name: config.properties.required("catalog-name")?.to_owned(),
            database: Database::parse(config)?,
            warehouse: config.warehouse()?,
            storage,
        })
    }

    /// The parameters of a statement that ends with the name of a table.
    fn parameters(&self, first: &[&str], ident: &TableIdent) -> Vec<String> {
        let name = [
            self.name.clone(),
            ident.namespace.join("."),
            ident.name.clone(),
        ];
        first
            .iter()
            .map(|it| (*it).to_owned())
            .chain(name)
            .collect()
    }

    async fn current(
        &self,
        connection: &mut Connection,
        ident: &TableIdent,
    ) -> Result<Option<String>> {
        let select = format!("SELECT metadata_location FROM iceberg_tables WHERE {IS_TABLE}");
        connection.text(&select, self.parameters(&[], ident)).await
    }

    async fn write(&self, draft: &Draft, version: u64) -> Result<String> {
        let directory = match draft.metadata.properties().get("write.metadata.path") {
            Some(path) => path.trim_end_matches('/').to_owned(),
            None => format!("{}/metadata", draft.metadata.location()),
        };
        let location = format!("{directory}/{version:05}-{}.metadata.json", Uuid::new_v4());
        self.storage.write(&location, draft.content()?).await?;
        Ok(location)
    }

    pub(super) async fn load(&self, ident: &TableIdent) -> Result<Option<Table>> {
        let mut connection = self.database.connect().await?;
        if !connection.has_catalog().await? {
            return Ok(None);
        }
        let Some(location) = self.current(&mut connection, ident).await? else {
            return Ok(None);
        };
        Ok(Some(
            metadata_files::read(&self.storage, ident, location).await?,
        ))
    }

    pub(super) async fn create(&self, ident: &TableIdent, creation: TableCreation) -> Result<()> {
        let mut connection = self.database.connect().await?;
        if !connection.has_catalog().await? {
            for statement in SCHEMA {
                // PostgreSQL fails one of two sessions that create a table at the same time.
                if connection.execute(statement, Vec::new()).await.is_err() {
                    connection.execute(statement, Vec::new()).await?;
                }
            }
        }

        let draft = Draft::first(creation, default_location(&self.warehouse, ident))?;
        let location = self.write(&draft, 0).await?;
        match connection
            .execute(INSERT, self.parameters(&[&location], ident))
            .await
        {
            Err(cause) if self.current(&mut connection, ident).await?.is_none() => Err(cause),
            _ => Ok(()),
        }
    }

    pub(super) async fn commit(&self, table: &Table, change: Change) -> Result<Outcome> {
        let ident = &table.ident;
        let mut connection = self.database.connect().await?;
        let base = self
            .current(&mut connection, ident)
            .await?
            .ok_or_else(|| dropped(ident))?;
        let current = match base == table.metadata_location {
            true => table.clone(),
            false => metadata_files::read(&self.storage, ident, base.clone()).await?,
        };
        let Some(draft) = Draft::after(&current, change)? else {
            return Ok(Outcome::Conflict);
        };
        let location = self
            .write(&draft, version_of(&base).map_or(0, |it| it + 1))
            .await?;

        let update = format!(
            "UPDATE iceberg_tables SET metadata_location = ?, previous_metadata_location = ?
            WHERE metadata_location = ? AND {IS_TABLE}"
        );
        let parameters = self.parameters(&[&location, &base, &base], ident);
        match connection.execute(&update, parameters).await {
            Ok(0) => self
                .storage
                .delete(&location)
                .await
                .map(|()| Outcome::Conflict),
            Ok(_) => Ok(Outcome::Committed(
                draft.committed(&current, location).await,
            )),
            Err(cause) => Ok(Outcome::Unknown(cause)),
        }
    }

    pub(super) async fn drop_table(&self, ident: &TableIdent) -> Result<()> {
        let mut connection = self.database.connect().await?;
        let delete = format!("DELETE FROM iceberg_tables WHERE {IS_TABLE}");
        connection
            .execute(&delete, self.parameters(&[], ident))
            .await
            .map(drop)
    }
}

fn version_of(location: &str) -> Option<u64> {
    let (number, _) = location.rsplit_once('/')?.1.split_once('-')?;
    number.parse::<u32>().ok().map(u64::from)
}
