//! `qdrant-sink`: upserts points over gRPC, and waits until they are applied.

use std::time::Duration;

use async_trait::async_trait;
use flow_connector_api::sink::{Batching, Sink, Writer};
use flow_connector_api::values::{Text, parse_url};
use flow_connector_api::{Context, Endpoint, Result};
use serde::Deserialize;

const TIMEOUT: Duration = Duration::from_secs(60);
/// Earlier servers do not know the field in which the client sends a vector.
const VERSION_MIN: [u32; 2] = [1, 13];

/// The section `qdrant` of a `qdrant-sink`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Qdrant {
    url: Text,
    api_key: Option<Text>,
}

fn parse_server(text: &str) -> Result<url::Url, String> {
    parse_url("url", text, &["https", "http"])
}

impl Endpoint for Qdrant {
    fn guarantee(&self) -> &'static str {
        "at least once; a repeated point overwrites itself"
    }

    fn check(&self) -> Result<(), String> {
        self.url.check(parse_server)
    }
}

#[async_trait(?Send)]
impl Sink for Qdrant {
    async fn open<'a>(&'a self, context: &'a Context) -> Result<Box<dyn Writer + 'a>> {
        let url = parse_server(&context.resolve(&self.url)?)?;
        let key = self.api_key.as_ref().map(|key| context.resolve(key));
        let config = qdrant_client::Qdrant::from_url(url.as_str())
            .api_key(key.transpose()?)
            .timeout(TIMEOUT)
            .skip_compatibility_check();
        let client = config.build()?;

        let version = client.health_check().await?.version;
        let numbers = version.split('.').map_while(|part| part.parse().ok());
        if Vec::from_iter(numbers)
            .get(..2)
            .is_some_and(|it: &[u32]| it < &VERSION_MIN[..])
        {
            return Err(
                format!("Qdrant {version} is too old; the sink needs 1.13 or later").into(),
            );
        }
        Ok(Box::new(client))
    }

    fn batching(&self) -> Batching {
        Batching::at_once(256)
    }
}
