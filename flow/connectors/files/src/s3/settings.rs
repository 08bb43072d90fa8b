//! The settings `s3.*` of Flink's file systems and of Iceberg's `S3FileIO`.

use std::collections::BTreeMap;

use flow_connector_api::Result;
use flow_model::Options;
use thalweg_client::aws;

use super::{Access, Bucket, Encryption, Store, check_region, region_of};

/// Flink's S3 file systems take their settings with any of these prefixes.
const S3_PREFIXES: [&str; 4] = ["s3.", "s3a.", "fs.s3a.", "presto.s3."];
/// Parts of the names of settings that must not be ignored. The others tune Flink's clients.
const UNSUPPORTED: [&str; 6] = ["encryption", "sse-", "kms-", "role", "acl", "entropy"];
/// The names that Iceberg, Presto and Hadoop have for the kind of server-side encryption.
const SSE_KIND: [&str; 3] = [
    "sse-type",
    "encryption-algorithm",
    "server-side-encryption-algorithm",
];
/// Their names for the KMS key.
const SSE_KEY: [&str; 4] = [
    "sse-key",
    "sse-kms-key-id",
    "encryption-key",
    "server-side-encryption-key",
];
/// Presto's switch, which alone selects the keys of S3.
const SSE_ENABLED: &str = "sse-enabled";

/// The name of an S3 setting without its prefix, and with `-` between its words.
pub fn setting_name(key: &str) -> Option<String> {
    let name = S3_PREFIXES
        .iter()
        .find_map(|prefix| key.strip_prefix(prefix));
    name.map(|name| name.replace('.', "-"))
}

/// The S3 settings among the options of a table.
#[derive(Clone)]
pub struct Settings(BTreeMap<String, String>);

impl Settings {
    /// Refuses those that would have to change what is stored.
    pub fn parse(options: &Options) -> Result<Self, String> {
        let mut settings = BTreeMap::new();
        for (key, _) in options.iter() {
            let Some(name) = setting_name(key) else {
                continue;
            };
            let is_sse =
                SSE_KIND.contains(&&*name) || SSE_KEY.contains(&&*name) || name == SSE_ENABLED;
            if name.starts_with("bucket-")
                || (!is_sse && UNSUPPORTED.iter().any(|part| name.contains(part)))
            {
                return Err(format!("the setting '{key}' is not supported"));
            }
            settings.insert(name, options.required(key)?.to_owned());
        }
        let settings = Self(settings);
        settings.encryption().map(|_| settings)
    }

    fn encryption(&self) -> Result<Option<Encryption>, String> {
        let first = |names: &[&str]| {
            names
                .iter()
                .find_map(|name| self.0.get(*name))
                .map(String::as_str)
        };
        match first(&[SSE_ENABLED]).map(|it| it.eq_ignore_ascii_case("true")) {
            Some(false) => Ok(None),
            is_enabled => Encryption::parse(
                first(&SSE_KIND).or(is_enabled.and(Some("s3"))),
                first(&SSE_KEY),
            ),
        }
    }

    /// Whether the settings have an access key.
    pub fn has_keys(&self) -> bool {
        self.0.contains_key("access-key-id") || self.0.contains_key("access-key")
    }

    pub(crate) fn open(&self, name: &str) -> Result<Bucket> {
        let mut bucket = self.access(name)?.open()?;
        bucket.encryption = self.encryption()?;
        let provider = self.0.get("aws-credentials-provider");
        if provider.is_some_and(|it| it.trim().ends_with(".AnonymousAWSCredentialsProvider"))
            && !self.has_keys()
        {
            bucket.credentials = None;
        }
        Ok(bucket)
    }

    /// Returns a client of a bucket, which encrypts as the settings say.
    pub fn store(&self, name: &str) -> Result<Store> {
        let bucket = self.open(name)?;
        if bucket.credentials.is_none() {
            tracing::warn!(
                "requests to bucket '{name}' are anonymous: neither the script nor its catalog gives keys, and this process has none for that endpoint"
            );
        }
        Store::new(&bucket)
    }

    /// How to reach a bucket with them, and with the environment for what they lack.
    pub fn access(&self, bucket: &str) -> Result<Access, String> {
        let setting = |name: &str| self.0.get(name).cloned();
        let is_plain = setting("connection-ssl-enabled")
            .or(setting("ssl-enabled"))
            .as_deref()
            == Some("false");
        let endpoint = setting("endpoint").map(|host| match host.contains("://") {
            true => host,
            false if is_plain => format!("http://{host}"),
            false => format!("https://{host}"),
        });
        let region = setting("endpoint-region").or(setting("region"));

        let access = Access {
            bucket: bucket.to_owned(),
            region: region
                .or(region_of(endpoint.as_deref()))
                .or_else(aws::process_region),
            endpoint: endpoint.or_else(|| aws::process_endpoint("S3")),
            access_key: setting("access-key-id").or(setting("access-key")),
            secret_key: setting("secret-access-key").or(setting("secret-key")),
            session_token: setting("session-token"),
        };

        access.region.as_deref().map_or(Ok(()), check_region)?;
        if access.access_key.is_some() != access.secret_key.is_some() {
            return Err("set both 's3.access-key' and 's3.secret-key', or neither".to_owned());
        }
        Ok(access)
    }
}
