//! The properties of a catalog, with the names that Iceberg has in Flink.

use flow_files::s3::setting_name;
use flow_model::Options;

use super::Catalog;
use crate::storage::Location;

const KEYS: [&str; 14] = [
    "catalog-type",
    "catalog-impl",
    "catalog-name",
    "uri",
    "warehouse",
    "io-impl",
    "prefix",
    "credential",
    "token",
    "scope",
    "audience",
    "resource",
    "oauth2-server-uri",
    "client.region",
];
const PREFIXES: [&str; 3] = ["header.", "jdbc.", "rest."];
/// The properties that tune Java's clients and change no result.
const TUNING: [&str; 7] = [
    "property-version",
    "clients",
    "cache-enabled",
    "cache.expiration-interval-ms",
    "token-refresh-enabled",
    "token-exchange-enabled",
    "rest-metrics-reporting-enabled",
];
const FILE_IOS: [&str; 3] = [
    "org.apache.iceberg.io.ResolvingFileIO",
    "org.apache.iceberg.aws.s3.S3FileIO",
    "org.apache.iceberg.hadoop.HadoopFileIO",
];

/// The value of `catalog-type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Rest,
    Hadoop,
    Jdbc,
}

impl Kind {
    fn of(options: &Options) -> Result<Self, String> {
        const CHOICES: &str = "set 'catalog-type' to rest, hadoop or jdbc";
        let name = match [options.get("catalog-type"), options.get("catalog-impl")] {
            [Some(name), None] | [None, Some(name)] => name,
            [Some(_), Some(_)] => {
                return Err("set 'catalog-type' or 'catalog-impl', not both".into());
            }
            [None, None] => {
                return Err(format!(
                    "Iceberg catalogs of the default type 'hive' are not supported; {CHOICES}"
                ));
            }
        };
        match &*name.to_lowercase() {
            "rest" | "org.apache.iceberg.rest.restcatalog" => Ok(Self::Rest),
            "hadoop" | "org.apache.iceberg.hadoop.hadoopcatalog" => Ok(Self::Hadoop),
            "jdbc" | "org.apache.iceberg.jdbc.jdbccatalog" => Ok(Self::Jdbc),
            _ => Err(format!(
                "Iceberg catalogs of type '{name}' are not supported; {CHOICES}"
            )),
        }
    }
}

/// Where a catalog is, and how to log in to it and to its storage.
#[derive(Clone, Debug)]
pub struct Config {
    pub(super) kind: Kind,
    pub(super) properties: Options,
    pub(super) only_reads: bool,
}

impl Config {
    /// Reads and checks the options that describe a catalog, without any I/O.
    pub fn from_options(options: &Options) -> Result<Self, String> {
        let mut properties = Options::default();
        for (key, _) in options.iter().filter(|(key, _)| Self::has_key(key)) {
            properties.set(key, options.required(key)?);
        }

        let config = Self {
            kind: Kind::of(&properties)?,
            properties,
            only_reads: false,
        };
        options.choice("io-impl", &FILE_IOS)?;
        // An address that is a secret is checked when the job opens the catalog.
        let is_secret = |key| {
            options
                .get(key)
                .is_some_and(flow_state::secrets::hides_address)
        };
        if !["uri", "oauth2-server-uri"].into_iter().any(is_secret) {
            Catalog::new(&config).map_err(|cause| cause.to_string())?;
        }
        Ok(config)
    }

    /// Whether an option belongs to the catalog.
    pub fn has_key(key: &str) -> bool {
        KEYS.contains(&key)
            || TUNING.contains(&key)
            || PREFIXES.iter().any(|prefix| key.starts_with(prefix))
            || setting_name(key).is_some()
    }

    /// Leaves repairs to the table's writers.
    #[must_use]
    pub fn for_reading(mut self) -> Self {
        self.only_reads = true;
        self
    }

    /// The directory of a `hadoop` catalog in local files, if this machine lacks it.
    pub fn missing_directory(&self) -> Option<String> {
        let warehouse = self
            .warehouse()
            .ok()
            .filter(|_| self.kind == Kind::Hadoop)?;
        let is_missing =
            matches!(Location::parse(&warehouse), Ok(Location::Local(path)) if !path.exists());
        is_missing.then_some(warehouse)
    }

    /// The absolute location under which tables are created, without a slash at its end.
    pub(super) fn warehouse(&self) -> Result<String, String> {
        let text = self.properties.required("warehouse")?;
        let invalid = |cause: String| format!("option 'warehouse': {cause}");
        let location = match Location::parse(text).map_err(invalid)? {
            Location::Local(path) if path.is_relative() => {
                let path = std::path::absolute(path).map_err(|it| invalid(it.to_string()))?;
                path.display().to_string()
            }
            Location::Local(_) | Location::S3 { .. } => text.to_owned(),
        };
        Ok(location.trim_end_matches('/').to_owned())
    }
}
