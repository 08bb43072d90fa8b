//! Chooses the source of credentials, for both programs. A source is used only if a setting or an
//! environment variable names it.

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;
use rustls::ClientConfig;

use super::credentials_file::CredentialsFile;
use super::role::Role;
use super::{Credentials, process_endpoint, process_region, variable};
use crate::http::root_cause;

const ACCESS_KEY: &str = "AWS_ACCESS_KEY_ID";
const SECRET_KEY: &str = "AWS_SECRET_ACCESS_KEY";
const SHARED_FILE: &str = "AWS_SHARED_CREDENTIALS_FILE";
const WEB_IDENTITY: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
const CONTAINER_PATH: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
const CONTAINER_URL: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
/// AWS's clients fall back to the instance metadata service. Here it needs this variable.
const INSTANCE_ROLE: &str = "THALWEG_AWS_INSTANCE_ROLE";

/// The base URL that ECS defines for [`CONTAINER_PATH`].
const ECS_AGENT: &str = "http://169.254.170.2";
/// The URL that EC2 defines for its metadata service.
const INSTANCE_METADATA: &str = "http://169.254.169.254";

pub(super) const MISSING: &str = "this process has no AWS credentials; give it a role through web identity or its \
    container, set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY or AWS_SHARED_CREDENTIALS_FILE, or set \
    THALWEG_AWS_INSTANCE_ROLE=true";

/// A value, and the name of the setting or variable that it comes from.
type Named<T> = (&'static str, T);

/// Loads the certificates that verify an HTTPS endpoint.
pub(super) type Trust<'a> = &'a dyn Fn() -> Result<Arc<ClientConfig>, String>;

/// What a program's settings add to the environment.
#[derive(Debug, Default)]
pub struct Chain {
    /// Credentials that come before all others.
    pub configured: Option<Named<Credentials>>,
    /// The URL of the instance metadata service, which also allows its use.
    pub instance_endpoint: Option<Named<String>>,
    /// The region of STS.
    pub region: Option<String>,
    /// The name of a web identity's session, unless the environment has one.
    pub session_name: Option<String>,
}

/// All users in a process share one provider, and so its cached credentials.
pub(super) fn of_process() -> Result<Option<Credentials>, String> {
    static CHOSEN: OnceLock<Result<Option<Credentials>, String>> = OnceLock::new();
    let choose = || {
        let chosen = Chain::default().choose(&|| crate::trust(&[]))?;
        Ok(chosen.map(|(_, credentials)| credentials))
    };
    CHOSEN.get_or_init(choose).clone()
}

impl Chain {
    /// Returns the first source that is configured, with its name. It sends no request.
    ///
    /// # Errors
    /// The settings of that source are incomplete or invalid.
    pub fn choose(self, trust: Trust<'_>) -> Result<Option<Named<Credentials>>, String> {
        let chosen = self.first(trust)?;
        Ok(chosen.map(|(name, inner)| (name, Credentials(Arc::new(Source { name, inner })))))
    }

    fn first(self, trust: Trust<'_>) -> Result<Option<Named<Credentials>>, String> {
        let of_role = |name: &'static str, role: Role, url: &str| {
            let credentials = role.credentials(url, trust);
            credentials
                .map(|credentials| (name, credentials))
                .map_err(|cause| format!("cannot use {name}: {cause}"))
        };
        let file = variable(SHARED_FILE);
        let has_keys = |path: &String| CredentialsFile::new(path.clone()).read().is_ok();

        Ok(Some(if let Some(configured) = self.configured {
            configured
        } else if let Some((id, secret)) = variable(ACCESS_KEY).zip(variable(SECRET_KEY)) {
            let token = variable("AWS_SESSION_TOKEN");
            (ACCESS_KEY, Credentials::fixed(id, secret, token))
        } else if let Some(token_file) = variable(WEB_IDENTITY) {
            let role = Role::WebIdentity {
                token_file,
                arn: variable("AWS_ROLE_ARN").ok_or_else(|| {
                    format!("{WEB_IDENTITY} is set without AWS_ROLE_ARN; set both")
                })?,
                session_name: variable("AWS_ROLE_SESSION_NAME").or(self.session_name),
            };
            let region = self.region.or_else(process_region);
            let region = region.as_deref().unwrap_or("us-east-1");
            let url = process_endpoint("STS")
                .unwrap_or_else(|| format!("https://sts.{region}.amazonaws.com"));
            of_role(WEB_IDENTITY, role, &url)?
        } else if let Some(path) = file.clone().filter(has_keys) {
            (SHARED_FILE, Credentials::of_file(path))
        } else if let Some(path) = variable(CONTAINER_PATH) {
            let url = format!("{ECS_AGENT}/{}", path.trim_start_matches('/'));
            of_role(CONTAINER_PATH, Role::Container, &url)?
        } else if let Some(url) = variable(CONTAINER_URL) {
            of_role(CONTAINER_URL, Role::Container, &url)?
        } else if let Some((name, url)) = self.instance_endpoint.or_else(allowed_instance) {
            of_role(name, Role::Instance, &url)?
        } else if let Some(path) = file {
            // The file may get its keys later. Until then each request says what it lacks.
            (SHARED_FILE, Credentials::of_file(path))
        } else if variable(ACCESS_KEY).is_some() || variable(SECRET_KEY).is_some() {
            return Err(format!(
                "set both {ACCESS_KEY} and {SECRET_KEY}, or neither"
            ));
        } else {
            return Ok(None);
        }))
    }
}

/// Returns the URL of the instance metadata service, if the environment allows its use.
fn allowed_instance() -> Option<Named<String>> {
    variable(INSTANCE_ROLE).filter(|value| value.eq_ignore_ascii_case("true"))?;
    let url = variable("AWS_EC2_METADATA_SERVICE_ENDPOINT");
    Some((
        INSTANCE_ROLE,
        url.unwrap_or_else(|| INSTANCE_METADATA.to_owned()),
    ))
}

/// A provider whose errors name the setting or variable that selected it.
#[derive(Debug)]
struct Source {
    name: &'static str,
    inner: Credentials,
}

#[async_trait]
impl CredentialProvider for Source {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let found = self.inner.0.get_credential().await;
        let found = found.map_err(|error| root_cause(&error));
        found
            .and_then(super::checked)
            .map_err(|cause| object_store::Error::Generic {
                store: "S3",
                source: format!("cannot get AWS credentials from {}: {cause}", self.name).into(),
            })
    }
}
