//! The AWS credentials of this process, and requests that are signed with them.
//!
//! `object_store` fetches and renews the credentials, and signs HTTP requests.

mod chain;
mod credentials_file;
pub(crate) mod msk;
mod role;

use std::sync::Arc;

use object_store::StaticCredentialProvider;
use object_store::aws::{AwsAuthorizer, AwsCredential, AwsCredentialProvider};
use object_store::client::{HttpClient, HttpConnector, HttpRequest};

pub use self::chain::Chain;
use self::credentials_file::CredentialsFile;
use crate::http::root_cause;

/// Returns the value of an environment variable, unless it is empty.
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Returns the region that the environment names.
#[must_use]
pub fn process_region() -> Option<String> {
    variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"))
}

/// Returns the endpoint that the environment names for a service, such as `S3`.
#[must_use]
pub fn process_endpoint(service: &str) -> Option<String> {
    variable(&format!("AWS_ENDPOINT_URL_{service}")).or_else(|| variable("AWS_ENDPOINT_URL"))
}

/// Returns the region in the name of a host of AWS, such as `glue.eu-west-1.amazonaws.com`.
#[must_use]
pub fn region_of(host: &str) -> Option<&str> {
    let domains = [".amazonaws.com", ".amazonaws.com.cn", ".on.aws", ".api.aws"];
    let labels = domains
        .iter()
        .find_map(|domain| host.strip_suffix(domain))?;
    let is_region = |label: &&str| {
        label.matches('-').count() >= 2 && label.ends_with(|last: char| last.is_ascii_digit())
    };
    labels.rsplit('.').find(is_region)
}

/// Makes `object_store` use an HTTP client that is already configured.
#[derive(Debug)]
pub struct Prebuilt(pub reqwest::Client);

impl HttpConnector for Prebuilt {
    fn connect(&self, _: &object_store::ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.0.clone()))
    }
}

/// A source of credentials, which renews those that expire.
#[derive(Clone)]
pub struct Credentials(pub AwsCredentialProvider);

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Credentials")
    }
}

impl Credentials {
    /// Creates credentials that never change.
    #[must_use]
    pub fn fixed(key_id: String, secret_key: String, token: Option<String>) -> Self {
        Self(Arc::new(StaticCredentialProvider::new(AwsCredential {
            key_id,
            secret_key,
            token,
        })))
    }

    /// Creates credentials that are read from a shared credentials file for every request.
    #[must_use]
    pub fn of_file(path: String) -> Self {
        Self(Arc::new(CredentialsFile::new(path)))
    }

    /// Returns the credentials that the environment names, or `None` if it names none.
    ///
    /// # Errors
    /// The variables are incomplete or invalid.
    pub fn of_process() -> Result<Option<Self>, String> {
        chain::of_process()
    }

    /// Returns the credentials that the environment names.
    ///
    /// # Errors
    /// It names none, or its variables are incomplete or invalid.
    pub fn required() -> Result<Self, String> {
        Self::of_process()?.ok_or_else(|| chain::MISSING.to_owned())
    }

    async fn current(&self) -> Result<Arc<AwsCredential>, String> {
        let found = self.0.get_credential().await;
        checked(found.map_err(|error| root_cause(&error))?)
    }

    /// Adds the headers of Signature Version 4 to a request.
    ///
    /// # Errors
    /// The credentials cannot be renewed, or the URL or the scope is invalid.
    pub async fn sign(
        &self,
        request: &mut reqwest::Request,
        service: &str,
        region: &str,
    ) -> Result<(), String> {
        let is_name = |text: &str| {
            text.bytes()
                .all(|it| it.is_ascii_alphanumeric() || it == b'-')
        };
        if !is_name(service) || !is_name(region) {
            return Err("an AWS service or region has only letters, digits and '-'".to_owned());
        }
        let credential = self.current().await?;
        let body = request.body().and_then(reqwest::Body::as_bytes);
        let digest = ring::digest::digest(&ring::digest::SHA256, body.unwrap_or_default());

        let mut signed = HttpRequest::new(Vec::new().into());
        let uri = request.url().as_str().parse();
        *signed.uri_mut() = uri.map_err(|error| format!("cannot sign the request: {error}"))?;
        *signed.method_mut() = request.method().clone();
        *signed.headers_mut() = request.headers().clone();
        AwsAuthorizer::new(&credential, service, region)
            .try_authorize(&mut signed, Some(digest.as_ref()))
            .map_err(|error| format!("cannot sign the request: {error}"))?;
        *request.headers_mut() = signed.into_parts().0.headers;
        Ok(())
    }
}

/// Refuses credentials that no HTTP header can hold.
fn checked(credential: Arc<AwsCredential>) -> Result<Arc<AwsCredential>, String> {
    let mut parts = credential.token.iter().chain(Some(&credential.key_id));
    if parts.any(|part| part.contains(char::is_control)) {
        return Err(
            "the access key or session token contains a line break or control character".to_owned(),
        );
    }
    Ok(credential)
}

#[cfg(test)]
mod tests {
    use super::region_of;

    #[test]
    fn the_region_is_read_from_the_hosts_of_aws() {
        for (host, region) in [
            ("glue.eu-west-1.amazonaws.com", Some("eu-west-1")),
            (
                "b-1.a-b-2.c3.kafka.us-gov-west-1.amazonaws.com",
                Some("us-gov-west-1"),
            ),
            (
                "search-logs-x1.cn-north-1.es.amazonaws.com.cn",
                Some("cn-north-1"),
            ),
            ("kafka.eu-west-1.example.com", None),
        ] {
            assert_eq!(region_of(host), region, "{host}");
        }
    }
}
