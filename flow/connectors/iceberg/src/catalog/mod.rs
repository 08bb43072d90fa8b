//! Catalogs, which know the current metadata of each table and replace it atomically.

mod config;
mod hadoop;
mod jdbc;
mod metadata_files;
mod rest;

use std::sync::Arc;

use flow_connector_api::{Error, Result};
use iceberg::io::FileIO;
use iceberg::spec::TableMetadata;
use iceberg::{TableCreation, TableRequirement, TableUpdate};

pub use self::config::Config;
pub use iceberg::TableIdent;

use self::config::Kind;
use self::hadoop::Hadoop;
use self::jdbc::Jdbc;
use self::rest::Rest;
use crate::storage::Storage;

/// One version of a table.
#[derive(Clone, Debug)]
pub struct Table {
    /// Its name in the catalog.
    pub ident: TableIdent,
    /// Its schemas, snapshots and properties.
    pub metadata: Arc<TableMetadata>,
    /// The file that holds `metadata`.
    pub metadata_location: String,
    /// Its files, for the `iceberg` crate.
    pub io: FileIO,
    /// The table's storage, which can also list files.
    pub storage: Storage,
}

impl Table {
    fn new(
        ident: &TableIdent,
        metadata: TableMetadata,
        location: String,
        storage: &Storage,
    ) -> Self {
        Self {
            ident: ident.clone(),
            metadata: Arc::new(metadata),
            metadata_location: location,
            io: storage.file_io(),
            storage: storage.clone(),
        }
    }
}

/// What has become of a commit.
#[derive(Debug)]
pub enum Outcome {
    /// The change was applied, and this is the table after it.
    Committed(Table),
    /// The change was not applied, because the table has changed.
    Conflict,
    /// It may have been applied, or may still be, so its files must stay.
    Unknown(Error),
}

/// A catalog of any type. It connects when it is first used.
#[derive(Clone)]
pub struct Catalog(Backend);

/// The implementation of a catalog.
#[derive(Clone)]
enum Backend {
    Rest(Arc<Rest>),
    Hadoop(Arc<Hadoop>),
    Jdbc(Arc<Jdbc>),
}

/// Refuses a name that would leave its place in a path or a URL.
pub fn check_name(ident: &TableIdent) -> Result<(), String> {
    let is_odd = |part: &&String| {
        matches!(part.as_str(), "" | "." | "..")
            || part.contains(|c: char| c == '/' || c.is_control())
    };
    match ident.namespace.iter().chain([&ident.name]).find(is_odd) {
        Some(part) => Err(format!(
            "{part:?} cannot be part of the name of an Iceberg table"
        )),
        None => Ok(()),
    }
}

fn dropped(ident: &TableIdent) -> Error {
    format!("the Iceberg table {ident} has been dropped").into()
}

impl Catalog {
    /// Does no I/O.
    pub fn new(config: &Config) -> Result<Self> {
        let storage = Storage::new(&config.properties)?;
        Ok(Self(match config.kind {
            Kind::Rest => Backend::Rest(Arc::new(Rest::new(config)?)),
            Kind::Hadoop => Backend::Hadoop(Arc::new(Hadoop::new(config, storage)?)),
            Kind::Jdbc => Backend::Jdbc(Arc::new(Jdbc::new(config, storage)?)),
        }))
    }

    /// Whether an expiry can remove a tag or branch that its writer has not seen.
    pub(crate) fn can_drop_references(&self) -> bool {
        matches!(self.0, Backend::Rest(_))
    }

    /// Whether the service compacts its tables, expires their snapshots and deletes their files.
    pub(crate) fn maintains_tables(&self) -> bool {
        matches!(&self.0, Backend::Rest(rest) if rest.is_s3_tables())
    }

    /// Whether a rollback restores a table's properties too, so that the offsets in them are always
    /// right. Nessie does that, and shows no history from which they could be proved.
    pub(crate) async fn rolls_back_properties(&self) -> Result<bool> {
        match &self.0 {
            Backend::Rest(rest) => rest.is_nessie().await,
            Backend::Hadoop(_) | Backend::Jdbc(_) => Ok(false),
        }
    }

    /// The current version of a table; none if it does not exist.
    pub async fn load(&self, ident: &TableIdent) -> Result<Option<Table>> {
        check_name(ident)?;
        match &self.0 {
            Backend::Rest(rest) => rest.load(ident).await,
            Backend::Hadoop(hadoop) => hadoop.load(ident).await,
            Backend::Jdbc(jdbc) => jdbc.load(ident).await,
        }
    }

    /// Creates a table and its namespace. A table that exists is returned as it is.
    pub async fn create(&self, ident: &TableIdent, creation: TableCreation) -> Result<Table> {
        if let Some(table) = self.load(ident).await? {
            return Ok(table);
        }

        match &self.0 {
            Backend::Rest(rest) => rest.create(ident, creation).await?,
            Backend::Hadoop(hadoop) => hadoop.create(ident, creation).await?,
            Backend::Jdbc(jdbc) => jdbc.create(ident, creation).await?,
        }
        self.load(ident).await?.ok_or_else(|| dropped(ident))
    }

    /// Applies updates to the current version of a table, if that meets the requirements.
    ///
    /// # Errors
    /// The updates have certainly not been applied.
    pub async fn commit(
        &self,
        table: &Table,
        requirements: Vec<TableRequirement>,
        updates: Vec<TableUpdate>,
    ) -> Result<Outcome> {
        let change = Change {
            seen_location: table.metadata_location.clone(),
            requirements,
            updates,
        };
        match &self.0 {
            Backend::Rest(rest) => rest.commit(table, change).await,
            Backend::Hadoop(hadoop) => hadoop.commit(table, change).await,
            Backend::Jdbc(jdbc) => jdbc.commit(table, change).await,
        }
    }

    /// Removes a table from the catalog. Its data files stay where they are, except in S3 Tables.
    pub async fn drop_table(&self, table: &Table) -> Result<()> {
        match &self.0 {
            Backend::Rest(rest) => rest.drop_table(&table.ident).await,
            Backend::Hadoop(hadoop) => hadoop.drop_table(&table.ident).await,
            Backend::Jdbc(jdbc) => jdbc.drop_table(&table.ident).await,
        }
    }
}

/// The updates of one commit, with the requirements under which they apply.
struct Change {
    /// The metadata file for which it was made.
    seen_location: String,
    requirements: Vec<TableRequirement>,
    updates: Vec<TableUpdate>,
}
