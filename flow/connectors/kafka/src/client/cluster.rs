//! How the Kafka source and sink reach the other cluster. They never use the worker's own
//! credentials.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use flow_connector_api::values::Text;
use flow_connector_api::{Context, Result};
use flow_state::allowed_paths;
use flow_state::cluster::ClusterConfig;
use serde::Deserialize;
use thalweg_client::{Client, Security, parse_bootstrap};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Client properties, under the names of librdkafka or of the Java client.
pub(crate) type ClientOptions = BTreeMap<String, Text>;

/// The key `security` of a `kafka` section.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Tls {
    security_protocol: Option<Text>,
    ssl_key: Option<Pem>,
    ssl_cert: Option<Pem>,
    ssl_ca: Option<Pem>,
}

/// A certificate or a key, as a file name or as text.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Pem {
    File(Text),
    Pem(Text),
}

pub(crate) fn connect(
    context: &Context,
    url: &Text,
    options: &ClientOptions,
    tls: Option<&Tls>,
) -> Result<Arc<Client>> {
    let mut properties = Vec::new();
    if let Some(tls) = tls {
        let protocol = tls.security_protocol.as_ref();
        let protocol = protocol.map_or(Ok("ssl".to_owned()), |text| context.resolve(text))?;
        properties.push(("security.protocol".to_owned(), protocol));
        for (key, pem) in [
            ("ssl.keystore.key", &tls.ssl_key),
            ("ssl.keystore.certificate.chain", &tls.ssl_cert),
            ("ssl.truststore.certificates", &tls.ssl_ca),
        ] {
            let text = match pem {
                None => continue,
                Some(Pem::Pem(text)) => context.resolve(text)?,
                Some(Pem::File(path)) => {
                    let path = context.resolve(path)?;
                    let bytes = match key {
                        "ssl.truststore.certificates" => std::fs::read(&path),
                        _ => allowed_paths::read(&path),
                    };
                    let bytes = bytes.map_err(|cause| format!("cannot read {path}: {cause}"))?;
                    String::from_utf8(bytes).map_err(|_| format!("{path} is not a PEM file"))?
                }
            };
            properties.push((key.to_owned(), text));
        }
    }
    for (key, value) in options {
        properties.push((key.clone(), context.secrets.substitute(key, &value.0)?));
    }
    let cluster = ClusterConfig {
        bootstrap: parse_bootstrap(&context.resolve(url)?)?,
        properties,
    };
    for path in cluster.credential_files() {
        allowed_paths::check(path).map_err(|cause| format!("cannot read {path}: {cause}"))?;
    }
    let security = Security::of(&cluster.properties)?;
    let client = Client::new(cluster.bootstrap, REQUEST_TIMEOUT, security);
    Ok(Arc::new(client.named("thalweg-flow")))
}
