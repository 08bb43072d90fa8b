//! How connectors reach a bucket.

mod bucket;
mod encryption;
mod files;
mod settings;
mod store;

use std::time::Duration;

use flow_connector_api::http::client_builder;
use flow_connector_api::values::{Text, parse_url};
use flow_connector_api::{Context, Result};
use object_store::path::Path;
use thalweg_client::aws::{self, Credentials};

pub(crate) use bucket::Bucket;
pub use bucket::Object;
pub(crate) use encryption::Encryption;
pub use files::Files;
pub use settings::{Settings, setting_name};
pub use store::Store;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Declares an `s3` section: the keys of the bucket, and further ones. Serde cannot flatten a
/// struct and refuse unknown keys.
macro_rules! s3_section {
    ($name:ident { $($(#[$attribute:meta])* $key:ident: $kind:ty,)* }) => {
        #[derive(serde::Deserialize)]
        #[serde(deny_unknown_fields)]
        /// The section `s3` of a connector file.
        pub struct $name {
            bucket: flow_connector_api::values::Text,
            #[serde(default)]
            prefix: String,
            region: Option<flow_connector_api::values::Text>,
            endpoint: Option<flow_connector_api::values::Text>,
            access_key_id: Option<flow_connector_api::values::Text>,
            secret_access_key: Option<flow_connector_api::values::Text>,
            session_token: Option<flow_connector_api::values::Text>,
            $($(#[$attribute])* $key: $kind,)*
        }

        impl $name {
            fn location(&self) -> $crate::s3::Location<'_> {
                $crate::s3::Location {
                    bucket: &self.bucket,
                    prefix: &self.prefix,
                    region: self.region.as_ref(),
                    endpoint: self.endpoint.as_ref(),
                    keys: [self.access_key_id.as_ref(), self.secret_access_key.as_ref()],
                    session_token: self.session_token.as_ref(),
                }
            }
        }
    };
}
pub(crate) use s3_section;

/// The keys of an `s3` section that name a bucket and its credentials.
pub(crate) struct Location<'a> {
    pub(crate) bucket: &'a Text,
    pub(crate) prefix: &'a str,
    pub(crate) region: Option<&'a Text>,
    pub(crate) endpoint: Option<&'a Text>,
    pub(crate) keys: [Option<&'a Text>; 2],
    pub(crate) session_token: Option<&'a Text>,
}

fn parse_endpoint(text: &str) -> Result<url::Url, String> {
    parse_url("endpoint", text, &["https", "http"])
}

impl Location<'_> {
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.keys[0].is_some() != self.keys[1].is_some() {
            return Err("set both `access_key_id` and `secret_access_key`, or neither".to_owned());
        }
        self.directory()?;
        self.endpoint
            .map_or(Ok(()), |url| url.check(parse_endpoint))
    }

    pub(crate) fn directory(&self) -> Result<Path, String> {
        Path::parse(self.prefix).map_err(|cause| format!("`prefix`: {cause}"))
    }

    /// What the keys in the directory start with.
    pub(crate) fn key_prefix(&self) -> Result<String, String> {
        Ok(match self.directory()?.as_ref() {
            "" => String::new(),
            directory => format!("{directory}/"),
        })
    }

    pub(crate) fn open(&self, context: &Context) -> Result<Bucket> {
        let resolve = |text: Option<&Text>| text.map(|text| context.resolve(text)).transpose();
        let access = Access {
            bucket: context.resolve(self.bucket)?,
            region: resolve(self.region)?,
            endpoint: resolve(self.endpoint)?,
            access_key: resolve(self.keys[0])?,
            secret_key: resolve(self.keys[1])?,
            session_token: resolve(self.session_token)?,
        };
        access.open()
    }
}

/// A bucket and how to log in to it. Without keys, the credentials of the process are used at its
/// own endpoint, and other requests are anonymous.
pub struct Access {
    /// Its name.
    pub bucket: String,
    /// The bucket's region; by default that in the endpoint's name, or `us-east-1`.
    pub region: Option<String>,
    /// The server's URL; by default that of AWS in the region.
    pub endpoint: Option<String>,
    /// The id of the key.
    pub access_key: Option<String>,
    /// Its secret.
    pub secret_key: Option<String>,
    /// The token that belongs to temporary credentials.
    pub session_token: Option<String>,
}

impl Access {
    fn open(&self) -> Result<Bucket> {
        let own_endpoint = aws::process_endpoint("S3");
        let mut endpoint = self.endpoint.clone();
        let credentials = match self.access_key.clone().zip(self.secret_key.clone()) {
            Some((id, key)) => Some(Credentials::fixed(id, key, self.session_token.clone())),
            // The worker's own credentials never go to another host that a script names.
            None if endpoint.is_none()
                || is_same_url(endpoint.as_deref(), own_endpoint.as_deref()) =>
            {
                endpoint = own_endpoint;
                Credentials::of_process()?
            }
            None => None,
        };

        let region = self.region.clone().or(region_of(endpoint.as_deref()));
        let region = region.unwrap_or("us-east-1".to_owned());
        // It becomes a part of the host that gets the credentials.
        if endpoint.is_none() {
            check_region(&region)?;
        }
        let endpoint = endpoint.unwrap_or(format!("https://s3.{region}.amazonaws.com"));
        let client = client_builder(&parse_endpoint(&endpoint)?)?;
        let client = client.connect_timeout(TIMEOUT).read_timeout(TIMEOUT * 5);
        Ok(Bucket {
            client: client.build().map_err(|cause| cause.to_string())?,
            url: format!("{}/{}", endpoint.trim().trim_end_matches('/'), self.bucket),
            region,
            credentials,
            encryption: None,
        })
    }
}

/// Returns the region that the host of an endpoint names.
fn region_of(endpoint: Option<&str>) -> Option<String> {
    let url = parse_endpoint(endpoint?).ok()?;
    // Older names have the form `s3-REGION`.
    Some(
        aws::region_of(url.host_str()?)?
            .trim_start_matches("s3-")
            .to_owned(),
    )
}

fn check_region(name: &str) -> Result<(), String> {
    match name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') {
        true => Ok(()),
        false => Err("the S3 region must be a name such as eu-west-1".to_owned()),
    }
}

fn is_same_url(one: Option<&str>, other: Option<&str>) -> bool {
    let parse = |text: Option<&str>| parse_endpoint(text?).ok();
    parse(one).is_some_and(|url| Some(url) == parse(other))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(region: Option<&str>, endpoint: Option<&str>) -> Result<Bucket> {
        let access = Access {
            bucket: "b".to_owned(),
            region: region.map(str::to_owned),
            endpoint: endpoint.map(str::to_owned),
            access_key: Some("id".to_owned()),
            secret_key: Some("key".to_owned()),
            session_token: None,
        };
        access.open()
    }

    #[test]
    fn a_region_comes_from_the_endpoint_and_cannot_name_a_host() {
        for (endpoint, region) in [
            ("http://s3.eu-west-1.amazonaws.com", "eu-west-1"),
            ("http://s3-eu-west-1.amazonaws.com", "eu-west-1"),
            ("http://127.0.0.1:9000", "us-east-1"),
        ] {
            assert_eq!(open(None, Some(endpoint)).unwrap().region, region);
        }
        assert!(open(Some("x@127.0.0.1/"), None).is_err());
    }
}
