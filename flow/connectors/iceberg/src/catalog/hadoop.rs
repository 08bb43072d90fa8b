//! A catalog that is only a directory. Whoever creates `metadata/vN.metadata.json` has committed
//! version N, and `version-hint.text` says where to start looking for the newest.

use flow_connector_api::{Error, Result};
use iceberg::{TableCreation, TableIdent};

use super::metadata_files::{self, Draft, default_location};
use super::{Change, Config, Outcome, Table, dropped};
use crate::storage::Storage;

const SUFFIXES: [&str; 2] = [".metadata.json", ".gz.metadata.json"];
const CODEC: &str = "write.metadata.compression-codec";

/// A catalog that keeps each table's versions as numbered files in a warehouse.
pub(super) struct Hadoop {
    warehouse: String,
    storage: Storage,
    repairs_hints: bool,
}

impl Hadoop {
    pub(super) fn new(config: &Config, storage: Storage) -> Result<Self> {
        let warehouse = config.warehouse()?;
        Ok(Self {
            warehouse,
            storage,
            repairs_hints: !config.only_reads,
        })
    }

    fn versions(&self, ident: &TableIdent) -> Versions<'_> {
        Versions {
            storage: &self.storage,
            repairs_hint: self.repairs_hints,
            directory: default_location(&self.warehouse, ident) + "/metadata",
        }
    }

    pub(super) async fn load(&self, ident: &TableIdent) -> Result<Option<Table>> {
        let Some(version) = self.versions(ident).newest().await? else {
            return Ok(None);
        };
        Ok(Some(
            metadata_files::read(&self.storage, ident, version.location).await?,
        ))
    }

    pub(super) async fn create(&self, ident: &TableIdent, creation: TableCreation) -> Result<()> {
        let draft = Draft::first(creation, default_location(&self.warehouse, ident))?;
        check_codec(&draft)?;

        let versions = self.versions(ident);
        if self
            .storage
            .write_new(&versions.location(1), draft.content()?)
            .await?
        {
            versions.set_hint(1).await?;
        }
        Ok(())
    }

    pub(super) async fn commit(&self, table: &Table, change: Change) -> Result<Outcome> {
        let (ident, versions) = (&table.ident, self.versions(&table.ident));
        let base = versions.newest().await?.ok_or_else(|| dropped(ident))?;
        // A table that is dropped and created again repeats the names, so the file is always read.
        let current = metadata_files::read(&self.storage, ident, base.location.clone()).await?;
        let Some(draft) = Draft::after(&current, change)? else {
            return Ok(Outcome::Conflict);
        };
        check_codec(&draft)?;

        let location = versions.location(base.number + 1);
        let published = match self.storage.write_new(&location, draft.content()?).await {
            Ok(true) => versions.publish_successor(&base).await,
            Ok(false) => return Ok(Outcome::Conflict),
            Err(cause) => Err(cause),
        };
        Ok(match published {
            Ok(()) => Outcome::Committed(draft.committed(&current, location).await),
            Err(cause) => Outcome::Unknown(cause),
        })
    }

    /// The newest version goes last, so that an interruption does not roll the table back.
    pub(super) async fn drop_table(&self, ident: &TableIdent) -> Result<()> {
        let versions = self.versions(ident);
        self.storage.delete(&versions.hint_location()).await?;
        for version in versions.list().await? {
            self.storage.delete(&version.location).await?;
        }
        Ok(())
    }
}

/// Compression changes the name of the file, so two writers could both commit the same version.
fn check_codec(draft: &Draft) -> Result<()> {
    match draft.metadata.properties().get(CODEC) {
        Some(codec) if !codec.eq_ignore_ascii_case("none") => {
            Err(format!("a table with '{CODEC}' cannot be written in a hadoop catalog").into())
        }
        _ => Ok(()),
    }
}

/// The number and location of a metadata file.
struct Version {
    number: u64,
    location: String,
}

/// The metadata files of one table.
struct Versions<'a> {
    storage: &'a Storage,
    directory: String,
    repairs_hint: bool,
}

fn parse_number(text: &str) -> Option<u64> {
    text.trim().parse::<u32>().ok().map(u64::from)
}

impl Versions<'_> {
    fn location(&self, number: u64) -> String {
        format!("{}/v{number}{}", self.directory, SUFFIXES[0])
    }

    fn hint_location(&self) -> String {
        format!("{}/version-hint.text", self.directory)
    }

    async fn hint(&self) -> Result<Option<u64>> {
        let content = self.storage.read(&self.hint_location(), None).await?;
        Ok(content.and_then(|it| parse_number(str::from_utf8(&it).ok()?)))
    }

    async fn set_hint(&self, number: u64) -> Result<()> {
        self.storage
            .write(&self.hint_location(), number.to_string().into())
            .await
    }

    async fn find(&self, number: u64) -> Result<Option<Version>> {
        for suffix in SUFFIXES {
            let location = format!("{}/v{number}{suffix}", self.directory);
            if self.storage.size(&location).await?.is_some() {
                return Ok(Some(Version { number, location }));
            }
        }
        Ok(None)
    }

    /// All versions, the oldest first.
    async fn list(&self) -> Result<Vec<Version>> {
        let files = self.storage.list(&self.directory).await?;
        let mut versions = Vec::from_iter(files.into_iter().filter_map(|file| {
            let name = file
                .location
                .strip_prefix(&self.directory)?
                .strip_prefix("/v")?;
            let number = SUFFIXES
                .iter()
                .find_map(|it| parse_number(name.strip_suffix(it)?))?;
            let location = file.location;
            Some(Version { number, location })
        }));
        versions.sort_by_key(|it| it.number);
        Ok(versions)
    }

    async fn newest(&self) -> Result<Option<Version>> {
        let hint = self.hint().await?;
        let mut newest = match hint {
            Some(number) => self.find(number).await?,
            None => None,
        };
        if newest.is_none() {
            newest = self.list().await?.pop();
        }
        while let Some(version) = &newest
            && let Some(next) = self.find(version.number + 1).await?
        {
            newest = Some(next);
        }

        // A writer has stopped between its commit and the hint, and DuckDB looks no further than
        // the hint.
        if let Some(version) = &newest
            && hint != Some(version.number)
            && self.repairs_hint
        {
            self.set_hint(version.number).await?;
        }
        Ok(newest)
    }

    /// Points the hint at the version after `base`, which has just been created. If this writer was
    /// stalled, that name may have been free only because others have used and deleted it since.
    async fn publish_successor(&self, base: &Version) -> Result<()> {
        let number = base.number + 1;
        if self.hint().await? > Some(number) || self.storage.size(&base.location).await?.is_none() {
            return Err(Error::Unavailable(
                "other writers have overtaken the commit".into(),
            ));
        }
        self.set_hint(number).await
    }
}
