//! S3 through `object_store`. Callers block; one thread, started by the first request, drives the
//! connections.

mod transport;

use std::io;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use object_store::aws::{AmazonS3, AmazonS3Builder, AwsCredentialProvider, Checksum};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{BackoffConfig, ObjectStoreExt, RetryConfig};
use ring::digest::{Context, SHA256};
use thalweg_cli::http::root_cause;
use thalweg_client::aws::{Chain, Credentials};
use thalweg_metadata::start::TieredSettings;
use tokio::runtime::{Builder, Handle};

use self::transport::{Transport, trust};
use super::{Content, Store};

/// Larger objects are uploaded in parts of this size; an upload holds one part in memory.
const PART_BYTES: usize = 8 << 20;

/// Keeps one transient error from restarting a multipart upload. Callers retry through longer
/// outages.
const RETRY: RetryConfig = RetryConfig {
    backoff: BackoffConfig {
        init_backoff: Duration::from_millis(50),
        max_backoff: Duration::from_millis(500),
        base: 3.0,
    },
    max_retries: 2,
    retry_timeout: Duration::from_secs(10),
};

/// Error codes of servers that reject or require `x-amz-checksum-sha256`.
const CHECKSUM_ERRORS: [&str; 6] = [
    "InvalidArgument",
    "InvalidPart",
    "InvalidRequest",
    "MalformedXML",
    "MissingContentMD5",
    "NotImplemented",
];

/// `object_store` paths cannot hold every valid prefix (`a//b/`), so the prefix's folder is kept
/// out of them.
#[derive(Debug)]
struct S3 {
    /// Addresses the folder.
    objects: AmazonS3,
    /// The same with a checksum header in uploads, unless the settings forbid it.
    checksummed: Option<AmazonS3>,
    /// Object Lock buckets require that header, and some servers reject it. A rejected upload
    /// switches to the other form.
    omits_checksum: AtomicBool,
    /// Addresses the bucket, and returns keys without the folder.
    listings: AmazonS3,
    /// The prefix up to and including its last slash.
    folder: String,
    /// The rest of the prefix.
    stem: String,
    runtime: Mutex<Option<Handle>>,
}

pub(super) fn open(settings: &TieredSettings) -> Result<Box<dyn Store>, String> {
    let (endpoint, bucket) = (&settings.endpoint, &settings.bucket);
    let url = if settings.path_style {
        format!("{endpoint}/{bucket}")
    } else {
        endpoint.replacen("://", &format!("://{bucket}."), 1)
    };

    let transport = Transport::new(&url, settings)?;
    let credentials = credentials(settings)?;

    let stem_at = settings.prefix.rfind('/').map_or(0, |slash| slash + 1);
    let (folder, stem) = settings.prefix.split_at(stem_at);
    let folder_url = match folder.strip_suffix('/') {
        Some(folder) => format!("{url}/{folder}"),
        None => url.clone(),
    };
    let objects = client(
        settings,
        &folder_url,
        transport.clone(),
        credentials.clone(),
    );

    let build = |client: AmazonS3Builder| client.build().map_err(|error| error.to_string());
    Ok(Box::new(S3 {
        checksummed: settings
            .checksum
            .then(|| build(objects.clone().with_checksum_algorithm(Checksum::SHA256)))
            .transpose()?,
        omits_checksum: AtomicBool::new(false),
        objects: build(objects)?,
        listings: build(client(
            settings,
            &url,
            transport.for_listings(folder),
            credentials,
        ))?,
        folder: folder.to_owned(),
        stem: stem.to_owned(),
        runtime: Mutex::default(),
    }))
}

/// Returns `None` for unsigned requests.
fn credentials(settings: &TieredSettings) -> Result<Option<AwsCredentialProvider>, String> {
    let keys = settings.keys.clone().map(|(id, secret)| {
        (
            "thalweg.tiered.s3.access.key",
            Credentials::fixed(id, secret.0, None),
        )
    });
    let file = settings.credentials_file.clone().map(Credentials::of_file);
    let instance = settings.instance_metadata_endpoint.clone();
    let chain = Chain {
        configured: keys.or_else(|| Some(("thalweg.tiered.s3.credentials.file", file?))),
        instance_endpoint: instance
            .map(|url| ("thalweg.tiered.s3.instance.metadata.endpoint", url)),
        region: Some(settings.region.clone()),
        session_name: Some("thalweg".to_owned()),
    };
    // STS may be a public service although the bucket has a private CA.
    let Some((name, credentials)) = chain.choose(&|| trust(settings, true))? else {
        tracing::warn!(
            "no S3 credentials are configured, so requests are unsigned; see docs/reference/tiered-storage.md"
        );
        return Ok(None);
    };
    tracing::info!("using S3 credentials from {name}");
    Ok(Some(credentials.0))
}

fn client(
    settings: &TieredSettings,
    url: &str,
    transport: Transport,
    credentials: Option<AwsCredentialProvider>,
) -> AmazonS3Builder {
    let builder = AmazonS3Builder::new()
        .with_bucket_name(&settings.bucket)
        .with_region(&settings.region)
        .with_retry(RETRY)
        .with_http_connector(transport)
        .with_endpoint(url)
        // The URL includes the bucket in either style.
        .with_virtual_hosted_style_request(true)
        .with_disable_bulk_delete(true);
    match credentials {
        Some(credentials) => builder.with_credentials(credentials),
        // Without any keys the library would set up its instance metadata provider.
        None => builder
            .with_access_key_id("")
            .with_secret_access_key("")
            .with_skip_signature(true),
    }
}

/// An environment variable; an empty one counts as unset.
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

impl S3 {
    fn runtime(&self) -> io::Result<Handle> {
        let mut started = self.runtime.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(handle) = &*started {
            return Ok(handle.clone());
        }
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        std::thread::Builder::new()
            .name("tiered-http".to_owned())
            .spawn(move || runtime.block_on(std::future::pending::<()>()))?;
        Ok(started.insert(handle).clone())
    }

    fn wait<T>(&self, request: impl Future<Output = object_store::Result<T>>) -> io::Result<T> {
        let runtime = self.runtime()?;
        // The library logs every retry; callers report a lasting failure once a minute.
        let silent = tracing::Dispatch::none();
        let run = || tracing::dispatcher::with_default(&silent, || runtime.block_on(request));
        // It also panics if a value from a server is invalid in the next request. The calling
        // thread must survive that.
        let result = catch_unwind(AssertUnwindSafe(run))
            .map_err(|_panic| io::Error::other("the request could not be built"))?;
        result.map_err(|error| {
            if matches!(error, object_store::Error::NotFound { .. }) {
                return io::Error::new(io::ErrorKind::NotFound, root_cause(&error));
            }
            io::Error::other(root_cause(&error))
        })
    }

    fn upload(&self, client: &AmazonS3, path: &Path, content: Content<'_>) -> io::Result<()> {
        if usize::try_from(content.1).is_ok_and(|length| length <= PART_BYTES) {
            let whole = parts(content).next().transpose()?.unwrap_or_default();
            return self.wait(client.put(path, whole.into())).map(drop);
        }
        let mut upload = self.wait(client.put_multipart(path))?;
        let result = parts(content)
            .try_for_each(|part| self.wait(upload.put_part(part?.into())))
            .and_then(|()| self.wait(upload.complete()));
        if result.is_err()
            && let Err(error) = self.wait(upload.abort())
        {
            tracing::debug!(%error, "failed to abort the multipart upload of {path}");
        }
        result.map(drop)
    }

    fn path(&self, name: &str) -> io::Result<Path> {
        Path::parse(format!("{}{name}", self.stem)).map_err(io::Error::other)
    }
}

/// Reads content in parts. The last part is returned only if the whole matches its SHA-256.
fn parts((reader, length, expected): Content<'_>) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    let mut digest = Context::new(&SHA256);
    (0..length).step_by(PART_BYTES).map(move |position| {
        let left = usize::try_from(length - position).unwrap_or(usize::MAX);
        let mut part = vec![0; left.min(PART_BYTES)];
        reader.read_exact(&mut part)?;
        digest.update(&part);
        if left <= PART_BYTES && hex::encode(digest.clone().finish()) != expected {
            let cause = "the local segment changed after it was verified; check the disk";
            return Err(io::Error::other(cause));
        }
        Ok(part)
    })
}

impl Store for S3 {
    fn put(&self, name: &str, content: Content<'_>) -> io::Result<()> {
        let path = self.path(name)?;
        let Some(checksummed) = &self.checksummed else {
            return self.upload(&self.objects, &path, content);
        };
        let omits = self.omits_checksum.load(Ordering::Relaxed);
        let (client, other) = if omits {
            (&self.objects, "with")
        } else {
            (checksummed, "without")
        };
        self.upload(client, &path, content).map_err(|error| {
            let text = error.to_string();
            if !CHECKSUM_ERRORS.iter().any(|code| text.contains(code)) {
                return error;
            }
            self.omits_checksum.store(!omits, Ordering::Relaxed);
            io::Error::other(format!("{text}; retrying {other} x-amz-checksum-sha256"))
        })
    }

    fn get(&self, name: &str, range: Range<u64>) -> io::Result<Vec<u8>> {
        let bytes = self.wait(self.objects.get_range(&self.path(name)?, range))?;
        Ok(bytes.into())
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        self.wait(self.objects.delete(&self.path(name)?))
    }

    fn list(&self, prefix: &str) -> io::Result<Vec<String>> {
        let prefix = format!("{}{}{prefix}", self.folder, self.stem);
        let mut names = Vec::new();
        let mut options = PaginatedListOptions::default();
        loop {
            let page = self.wait(self.listings.list_paginated(Some(&prefix), options.clone()))?;
            // Empty objects are folder markers of other tools, which a path cannot address.
            for object in page.result.objects.iter().filter(|object| object.size > 0) {
                let name = object.location.as_ref().strip_prefix(&self.stem);
                names.extend(name.map(str::to_owned));
            }
            // Some servers end a listing with an empty token.
            let token = page.page_token.filter(|token| !token.is_empty());
            if token.is_none() {
                return Ok(names);
            }
            if token == options.page_token {
                return Err(io::Error::other("the server repeats a continuation token"));
            }
            options.page_token = token;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tiered::digest::sha256;

    #[test]
    fn the_last_part_is_withheld_if_the_content_changed() {
        let mut bytes = vec![7; PART_BYTES + 1];
        let (length, sum) = (u64::try_from(bytes.len()).unwrap(), sha256(&bytes));
        let sizes = |mut bytes: &[u8]| -> Vec<_> {
            let parts = parts((&mut bytes, length, &sum));
            parts.map(|part| Some(part.ok()?.len())).collect()
        };
        assert_eq!(sizes(&bytes), [Some(PART_BYTES), Some(1)]);
        bytes[0] = 8;
        assert_eq!(sizes(&bytes), [Some(PART_BYTES), None]);
    }
}
