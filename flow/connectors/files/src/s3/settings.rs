//! The settings `s3.*` of Flink's file systems and of Iceberg's `S3FileIO`.

use std::collections::BTreeMap;

use flow_model::Options;

use super::Access;

/// Flink's S3 file systems take their settings with any of these prefixes.
const S3_PREFIXES: [&str; 4] = ["s3.", "s3a.", "fs.s3a.", "presto.s3."];
/// Parts of the names of settings that must not be ignored. The others tune Flink's clients.
const UNSUPPORTED: [&str; 6] = ["encryption", "sse-", "kms-", "role", "acl", "entropy"];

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
            if name.starts_with("bucket-") || UNSUPPORTED.iter().any(|part| name.contains(part)) {
                return Err(format!("the setting '{key}' is not supported"));
            }
            settings.insert(name, options.required(key)?.to_owned());
        }
        Ok(Self(settings))
    }

    /// How to reach a bucket with them, and with the environment for what they lack.
    pub fn access(&self, bucket: &str) -> Result<Access, String> {
        let setting = |name: &str| self.0.get(name).cloned();
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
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

        let mut access = Access {
            bucket: bucket.to_owned(),
            region: region
                .or(variable("AWS_REGION"))
                .or(variable("AWS_DEFAULT_REGION")),
            endpoint,
            access_key: setting("access-key-id").or(setting("access-key")),
            secret_key: setting("secret-access-key").or(setting("secret-key")),
            session_token: setting("session-token"),
        };
        // The worker's own credentials never go to a host that a script names.
        if access.endpoint.is_none() {
            access.endpoint = variable("AWS_ENDPOINT_URL_S3").or(variable("AWS_ENDPOINT_URL"));
            if access.access_key.is_none() && access.secret_key.is_none() {
                access.access_key = variable("AWS_ACCESS_KEY_ID");
                access.secret_key = variable("AWS_SECRET_ACCESS_KEY");
                access.session_token = variable("AWS_SESSION_TOKEN");
            }
        }

        let is_region = |name: &String| name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
        if !access.region.iter().all(is_region) {
            return Err("the S3 region must be a name such as eu-west-1".to_owned());
        } else if access.access_key.is_some() != access.secret_key.is_some() {
            return Err("set both 's3.access-key' and 's3.secret-key', or neither".to_owned());
        }
        Ok(access)
    }
}
