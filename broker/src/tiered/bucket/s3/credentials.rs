//! Chooses the source of S3 credentials. A source is used only if a setting or an environment
//! variable names it.

use std::sync::Arc;

use async_trait::async_trait;
use object_store::aws::{
    AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential, AwsCredentialProvider,
};
use object_store::{CredentialProvider, StaticCredentialProvider};
use thalweg_cli::http::root_cause;
use thalweg_metadata::start::TieredSettings;

use super::credentials_file::CredentialsFile;
use super::transport::{Route, Transport};
use super::{builder, variable};

const ACCESS_KEY: &str = "AWS_ACCESS_KEY_ID";
const SHARED_FILE: &str = "AWS_SHARED_CREDENTIALS_FILE";
const WEB_IDENTITY: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
const STS_ENDPOINT: &str = "AWS_ENDPOINT_URL_STS";
const CONTAINER_PATH: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
const CONTAINER_URL: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
const INSTANCE_METADATA: &str = "thalweg.tiered.s3.instance.metadata.endpoint";

/// The base URL that ECS defines for [`CONTAINER_PATH`].
const ECS_AGENT: &str = "http://169.254.170.2";

/// A provider whose errors name the setting or variable that selected it.
#[derive(Debug)]
struct Source {
    name: &'static str,
    provider: AwsCredentialProvider,
}

/// The first configured source; `None` for unsigned requests.
pub(super) fn provider(settings: &TieredSettings) -> Result<Option<AwsCredentialProvider>, String> {
    let (name, provider) = if let Some((id, secret)) = settings.keys.clone() {
        ("thalweg.tiered.s3.access.key", fixed(id, secret.0, None))
    } else if let Some(path) = settings.credentials_file.clone() {
        ("thalweg.tiered.s3.credentials.file", file(path))
    } else if let Some((id, secret)) = variable(ACCESS_KEY).zip(variable("AWS_SECRET_ACCESS_KEY")) {
        (ACCESS_KEY, fixed(id, secret, variable("AWS_SESSION_TOKEN")))
    } else if let Some(path) = variable(WEB_IDENTITY) {
        (WEB_IDENTITY, web_identity(settings, path)?)
    } else if let Some(path) = variable(SHARED_FILE) {
        (SHARED_FILE, file(path))
    } else if let Some(path) = variable(CONTAINER_PATH) {
        let url = format!("{ECS_AGENT}/{}", path.trim_start_matches('/'));
        (CONTAINER_PATH, container(settings, CONTAINER_PATH, &url)?)
    } else if let Some(url) = variable(CONTAINER_URL) {
        (CONTAINER_URL, container(settings, CONTAINER_URL, &url)?)
    } else if let Some(url) = &settings.instance_metadata_endpoint {
        (INSTANCE_METADATA, instance_metadata(settings, url)?)
    } else {
        tracing::warn!(
            "no S3 credentials are configured, so requests are unsigned; see docs/reference/tiered-storage.md"
        );
        return Ok(None);
    };

    tracing::info!("using S3 credentials from {name}");
    Ok(Some(Arc::new(Source { name, provider })))
}

fn fixed(key_id: String, secret_key: String, token: Option<String>) -> AwsCredentialProvider {
    Arc::new(StaticCredentialProvider::new(AwsCredential {
        key_id,
        secret_key,
        token,
    }))
}

fn file(path: String) -> AwsCredentialProvider {
    let profile = variable("AWS_PROFILE").unwrap_or_else(|| "default".to_owned());
    Arc::new(CredentialsFile { path, profile })
}

fn web_identity(settings: &TieredSettings, path: String) -> Result<AwsCredentialProvider, String> {
    let role = variable("AWS_ROLE_ARN")
        .ok_or_else(|| format!("{WEB_IDENTITY} is set without AWS_ROLE_ARN; set both"))?;
    let session = variable("AWS_ROLE_SESSION_NAME").unwrap_or_else(|| "thalweg".to_owned());
    let url = variable(STS_ENDPOINT)
        .unwrap_or_else(|| format!("https://sts.{}.amazonaws.com", settings.region));
    let transport = Transport::new(STS_ENDPOINT, &url, settings, Route::Sts)?;
    provider_of(
        builder(settings, transport)
            .with_config(Key::WebIdentityTokenFile, path)
            .with_config(Key::RoleArn, role)
            .with_config(Key::RoleSessionName, session)
            .with_config(Key::StsEndpoint, url),
    )
}

fn container(
    settings: &TieredSettings,
    source: &str,
    url: &str,
) -> Result<AwsCredentialProvider, String> {
    let transport = Transport::new(source, url, settings, Route::Container)?;
    provider_of(
        builder(settings, transport)
            .with_config(Key::ContainerCredentialsFullUri, url)
            // Without a token file the library falls back to instance metadata. The token is
            // optional, so the transport adds it.
            .with_config(Key::ContainerAuthorizationTokenFile, "/dev/null"),
    )
}

fn instance_metadata(
    settings: &TieredSettings,
    url: &str,
) -> Result<AwsCredentialProvider, String> {
    let transport = Transport::new(INSTANCE_METADATA, url, settings, Route::InstanceMetadata)?;
    provider_of(builder(settings, transport).with_metadata_endpoint(url.trim_end_matches('/')))
}

/// The library exposes its refreshing providers only through a client.
fn provider_of(builder: AmazonS3Builder) -> Result<AwsCredentialProvider, String> {
    let client = builder.build().map_err(|error| error.to_string())?;
    Ok(Arc::clone(client.credentials()))
}

#[async_trait]
impl CredentialProvider for Source {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let failed = |cause: &str| object_store::Error::Generic {
            store: "S3",
            source: format!("cannot get credentials from {}: {cause}", self.name).into(),
        };
        let found = self.provider.get_credential().await;
        let found = found.map_err(|error| failed(&root_cause(&error)))?;
        let is_invalid = |text: &str| text.contains(char::is_control);
        if is_invalid(&found.key_id) || found.token.as_deref().is_some_and(is_invalid) {
            return Err(failed(
                "the access key or session token contains a line break or control character",
            ));
        }
        Ok(found)
    }
}
