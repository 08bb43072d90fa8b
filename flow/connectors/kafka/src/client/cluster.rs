//! How the Kafka source and sink reach the other cluster. They never use the worker's own
//! credentials.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use flow_connector_api::values::Text;
use flow_connector_api::{Context, Result};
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
                    std::fs::read_to_string(&path)
                        .map_err(|cause| format!("cannot read {path}: {cause}"))?
                }
            };
            properties.push((key.to_owned(), text));
        }
    }
    for (key, value) in options {
        properties.push((key.clone(), context.resolve(value)?));
    }
    let servers = parse_bootstrap(&context.resolve(url)?)?;
    let client = Client::new(servers, REQUEST_TIMEOUT, Security::of(&properties)?);
    Ok(Arc::new(client.named("thalweg-flow")))
}
