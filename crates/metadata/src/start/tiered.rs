//! Where older records of topics with `remote.storage.enable` go: a bucket of an S3 server.

use std::fmt;

use super::problem::Problem;
use super::settings::Settings;

/// The bucket. Without one no topic is tiered.
pub const BUCKET: &str = "thalweg.tiered.s3.bucket";
/// Where its server is.
pub(super) const ENDPOINT: &str = "thalweg.tiered.s3.endpoint";
/// The region that requests are signed for.
pub(super) const REGION: &str = "thalweg.tiered.s3.region";
/// What the names of all objects begin with.
pub(super) const PREFIX: &str = "thalweg.tiered.s3.prefix";
/// Who the node is to the server.
pub(super) const ACCESS_KEY: &str = "thalweg.tiered.s3.access.key";
/// How it shows that.
pub(super) const SECRET_KEY: &str = "thalweg.tiered.s3.secret.key";
/// Whether the bucket stands in the path.
pub(super) const PATH_STYLE: &str = "thalweg.tiered.s3.path.style";
/// Whom the node believes.
pub(super) const CA_FILE: &str = "thalweg.tiered.s3.ca.file";
/// An AWS shared credentials file.
pub(super) const CREDENTIALS_FILE: &str = "thalweg.tiered.s3.credentials.file";
/// The instance metadata service, which is used only if this names it.
pub(super) const INSTANCE_METADATA: &str = "thalweg.tiered.s3.instance.metadata.endpoint";
/// Whether uploads carry a checksum header.
pub(super) const CHECKSUM: &str = "thalweg.tiered.s3.checksum";
/// Memory for what was fetched.
pub(super) const CACHE_BYTES: &str = "thalweg.tiered.cache.bytes";

/// Kafka's switch for all of it.
pub(crate) const SYSTEM: &str = "remote.log.storage.system.enable";
/// Kafka's plug-in, for which there is no room here.
const PLUG_IN: &str = "remote.log.storage.manager.class.name";

/// Text that is never shown.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// A bucket and the way to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TieredSettings {
    /// `http://` or `https://`, a host and perhaps a port.
    pub endpoint: String,
    /// The bucket's name.
    pub bucket: String,
    /// The region that requests are signed for.
    pub region: String,
    /// What the names of all objects begin with.
    pub prefix: String,
    /// Who the node is, and how it shows that; none if the variables say so.
    pub keys: Option<(String, Secret)>,
    /// Whether the bucket stands in the path and not before the host.
    pub path_style: bool,
    /// A file with certificates of those whom the node believes; none for the system's.
    pub ca_file: Option<String>,
    /// An AWS shared credentials file.
    pub credentials_file: Option<String>,
    /// The URL of the instance metadata service; none if it must not be used.
    pub instance_metadata_endpoint: Option<String>,
    /// Whether uploads carry `x-amz-checksum-sha256`.
    pub checksum: bool,
    /// Most bytes in memory of what was fetched.
    pub cache_bytes: usize,
}

/// What somebody wrote for a setting; an empty value is none.
fn given<'s>(settings: &'s Settings, key: &str) -> Option<&'s str> {
    let value = settings.given(key).map(str::trim);
    value.filter(|value| !value.is_empty())
}

/// The bucket for older records; `None` if nobody asked for one.
///
/// # Errors
/// What is wrong with its settings.
pub fn tiered_settings(settings: &Settings) -> Result<Option<TieredSettings>, Vec<Problem>> {
    let is_on = settings.get(SYSTEM).is_some_and(is_true);
    let Some(bucket) = given(settings, BUCKET).filter(|_| is_on) else {
        return Ok(None);
    };
    let mut problems = Vec::new();
    let mut problem =
        |key: &str, why: &str, remedy: &str| problems.push(settings.problem(key, why, remedy));
    let region = settings.get(REGION).unwrap_or_default().to_owned();
    let endpoint = given(settings, ENDPOINT).unwrap_or_default();
    let endpoint = endpoint.trim_end_matches('/');
    let host = ["http://", "https://"]
        .iter()
        .find_map(|scheme| endpoint.strip_prefix(scheme));
    if host.is_none_or(|host| host.is_empty() || host.contains(['/', '?', '@', ' '])) {
        let why = if endpoint.is_empty() {
            "a bucket is configured without an endpoint"
        } else {
            "invalid S3 endpoint URL"
        };
        problem(
            ENDPOINT,
            why,
            "write http:// or https://, a host and a port, as in https://s3.example.com:9000",
        );
    }
    let plain = |text: &str| {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./".contains(c);
        text.chars().all(is_plain)
    };
    if !plain(bucket) || bucket.contains('/') {
        problem(
            BUCKET,
            "invalid bucket name",
            "write letters, digits, dots and dashes",
        );
    }
    let prefix = settings.get(PREFIX).unwrap_or_default();
    // URLs drop a `.` segment, so objects would be stored under other keys than are listed.
    let has_dots = prefix.contains("..") || format!("/{prefix}").contains("/./");
    if !plain(prefix) || prefix.starts_with('/') || has_dots {
        problem(
            PREFIX,
            "invalid object key prefix",
            "write letters, digits and slashes, without . or .. segments, as in kafka/",
        );
    }
    let keys = match (given(settings, ACCESS_KEY), given(settings, SECRET_KEY)) {
        (Some(access), Some(secret)) => Some((access.to_owned(), Secret(secret.to_owned()))),
        (None, None) => None,
        (Some(_), None) => {
            problem(ACCESS_KEY, "the secret key is missing", "set both");
            None
        }
        (None, Some(_)) => {
            problem(SECRET_KEY, "the access key is missing", "set both");
            None
        }
    };
    let cache_bytes = settings.get(CACHE_BYTES).unwrap_or_default().trim().parse();
    let cache_bytes = cache_bytes.ok().filter(|bytes| *bytes >= CACHE_BYTES_MIN);
    if cache_bytes.is_none() {
        problem(
            CACHE_BYTES,
            "expected a number of bytes, at least 8388608",
            "leave it out for 64 MiB",
        );
    }
    let [path_style, checksum] = [PATH_STYLE, CHECKSUM].map(|key| {
        let text = settings.get(key).unwrap_or_default().trim();
        if !is_true(text) && !text.eq_ignore_ascii_case("false") {
            problem(key, "invalid boolean", "write true or false");
        }
        is_true(text)
    });
    if !problems.is_empty() {
        return Err(problems);
    }
    Ok(Some(TieredSettings {
        endpoint: endpoint.to_owned(),
        bucket: bucket.to_owned(),
        region,
        prefix: prefix.to_owned(),
        keys,
        path_style,
        checksum,
        credentials_file: given(settings, CREDENTIALS_FILE).map(str::to_owned),
        instance_metadata_endpoint: given(settings, INSTANCE_METADATA).map(str::to_owned),
        ca_file: given(settings, CA_FILE).map(str::to_owned),
        cache_bytes: cache_bytes.unwrap_or(CACHE_BYTES_MIN),
    }))
}

/// Room for what a few readers are at: eight pieces of 1 MiB.
const CACHE_BYTES_MIN: usize = 8 << 20;

/// What somebody has to know who set up tiered storage for Kafka.
#[must_use]
pub fn tiered_doubts(settings: &Settings) -> Vec<String> {
    let mut doubts = Vec::new();
    let is_on = settings.get(SYSTEM).is_some_and(is_true);
    if is_on && given(settings, BUCKET).is_none() {
        doubts.push(format!(
            "{SYSTEM} is true, but no bucket is configured: remote.storage.enable=true is rejected until {BUCKET} is set"
        ));
    }
    if !is_on && given(settings, BUCKET).is_some() {
        doubts.push(format!("{BUCKET} is ignored because {SYSTEM} is false"));
    }
    if let Some(class) = given(settings, PLUG_IN).filter(|_| is_on) {
        doubts.push(format!(
            "{PLUG_IN}: {class} is not loaded; rsm.config.* is ignored, so configure the bucket with thalweg.tiered.s3.*"
        ));
    }
    doubts
}

fn is_true(text: &str) -> bool {
    text.trim().eq_ignore_ascii_case("true")
}

#[cfg(test)]
mod tests {
    use super::super::settings::Origin;
    use super::*;

    fn settings(given: &[(&str, &str)]) -> Settings {
        let mut settings = Settings::with_defaults();
        for (key, value) in given {
            settings.set(key, value, Origin::CommandLine("--override"));
        }
        settings
    }

    #[test]
    fn a_bucket_is_asked_for_by_both_settings() {
        let on = (SYSTEM, "true");
        assert_eq!(tiered_settings(&settings(&[])), Ok(None));
        assert_eq!(tiered_settings(&settings(&[on])), Ok(None));
        assert_eq!(tiered_settings(&settings(&[on, (BUCKET, " ")])), Ok(None));
        assert_eq!(tiered_settings(&settings(&[(BUCKET, "b")])), Ok(None));
        let server = (ENDPOINT, "https://s3.example.com/");
        let found = tiered_settings(&settings(&[on, (BUCKET, "b"), server]));
        let found = found.unwrap().unwrap();
        assert_eq!(found.endpoint, "https://s3.example.com");
        assert!(found.path_style && found.keys.is_none());
        assert_eq!(tiered_doubts(&settings(&[on])).len(), 1);
        assert_eq!(tiered_doubts(&settings(&[(BUCKET, "b")])).len(), 1);
        assert_eq!(tiered_doubts(&settings(&[])).len(), 0);
        let doubts = tiered_doubts(&settings(&[on, (BUCKET, "b"), (PLUG_IN, "io.X")]));
        assert!(doubts[0].contains("io.X is not loaded"));
    }

    #[test]
    fn what_leads_to_no_bucket_is_named() {
        for (key, value) in [
            (ENDPOINT, ""),
            (ENDPOINT, "127.0.0.1:9000"),
            (ENDPOINT, "http://host/path"),
            (BUCKET, "a/b"),
            (PREFIX, "/x"),
            (PREFIX, "a b"),
            (ACCESS_KEY, "x"),
            (SECRET_KEY, "x"),
            (CACHE_BYTES, "1"),
            (PATH_STYLE, "maybe"),
            (CHECKSUM, "sha1"),
            (PREFIX, "./x"),
        ] {
            let server = (ENDPOINT, "http://s3:9000");
            let all = settings(&[(SYSTEM, "true"), (BUCKET, "b"), server, (key, value)]);
            let problems = tiered_settings(&all).unwrap_err();
            assert_eq!(problems.len(), 1, "{key}={value}");
            assert!(problems[0].to_string().starts_with(key), "{}", problems[0]);
        }
    }

    #[test]
    fn a_secret_is_not_shown() {
        assert_eq!(format!("{:?}", Secret("x1y2".to_owned())), "[hidden]");
    }
}
