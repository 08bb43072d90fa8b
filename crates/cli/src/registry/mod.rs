//! The schema registry of a cluster, and records that are encoded with its schemas.

mod access;
#[cfg(feature = "schemas")]
mod coding;
#[cfg(not(feature = "schemas"))]
#[path = "no_coding.rs"]
mod coding;

use std::sync::Arc;
use std::time::Duration;

use clap::{Args, ValueEnum};

pub(crate) use self::access::RegistryAccess;
pub(crate) use self::coding::{Decoder, Encoder};
use crate::client::http::Method;
use crate::client::{Address, Client, DEFAULT_PORT, RegistryClient, RegistryError};
use crate::failure::Failure;
use crate::output::Output;
use crate::properties::last;

/// The port of a broker's HTTP listener, unless it is configured.
pub(crate) const DEFAULT_HTTP_PORT: u16 = 9644;

/// The URL of the registry that belongs to the cluster of the environment.
pub(crate) const REGISTRY_VARIABLE: &str = "THALWEG_REGISTRY";

/// How long `produce` waits to learn whether its topic has a schema.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// The option that names a registry.
#[derive(Args, Debug)]
pub(crate) struct RegistryArgs {
    /// Schema registry URL [default: the property schema.registry.url, else THALWEG_REGISTRY, else
    /// port 9644 of a bootstrap server on port 9092, else over the Kafka connection]
    #[arg(long, value_name = "URL", global = true)]
    registry: Option<String>,
}

/// The connection settings that locate the registry.
#[derive(Default)]
pub(crate) struct RegistrySettings {
    pub(crate) brokers: Vec<Address>,
    pub(crate) properties: Vec<(String, String)>,
    /// The value of [`REGISTRY_VARIABLE`], unless options or a profile select the cluster.
    pub(crate) variable: Option<String>,
    pub(crate) cluster: Option<Arc<Client>>,
    pub(crate) timeout: Duration,
}

impl RegistrySettings {
    pub(crate) fn client(&self, args: &RegistryArgs) -> Result<RegistryAccess, Failure> {
        // If the broker is not on the default port, the default HTTP port may belong to another
        // cluster.
        let colocated = self.brokers.iter().find(|it| it.port == DEFAULT_PORT);
        let colocated = colocated.map(|it| Address {
            port: DEFAULT_HTTP_PORT,
            ..it.clone()
        });
        let default = colocated.map(|address| format!("http://{address}"));
        let url = args
            .registry
            .as_deref()
            .or_else(|| last(&self.properties, "schema.registry.url"));

        let Some(url) = url.or(self.variable.as_deref()).or(default.as_deref()) else {
            let cluster = self.cluster.clone().map(RegistryAccess::Cluster);
            return cluster.ok_or_else(|| {
                Failure::new("the URL of the schema registry is not known").fix(SET_URL)
            });
        };

        RegistryClient::new(url, &self.properties, &self.brokers, self.timeout)
            .map(|client| RegistryAccess::Http(Box::new(client)))
            .map_err(|reason| Failure::new("invalid schema registry settings").why(reason))
    }
}

const SET_URL: &str =
    "pass --registry URL with a broker's HTTP listener, or set the property schema.registry.url";

impl From<RegistryError> for Failure {
    fn from(error: RegistryError) -> Self {
        match error.status {
            None => Self::new("cannot use the schema registry").why(error.message).fix(SET_URL),
            Some(401) => Self::new(error.message).fix(
                "set the property basic.auth.user.info=USER:PASSWORD; SASL credentials are sent only to a bootstrap server's host, over HTTPS or loopback",
            ),
            Some(404) if error.error_code == Some(404) => Self::new("the URL is not that of a schema registry").fix(SET_URL),
            Some(_) => Self::new(error.message),
        }
    }
}

/// The options of `thalweg produce` that choose schemas.
#[derive(Args, Debug)]
#[command(next_help_heading = "Schemas")]
pub(crate) struct EncodeArgs {
    /// Encode JSON values with a schema: `topic` for the latest of TOPIC-value, an id,
    /// SUBJECT[@VERSION], or `none` [default: `topic` if it exists, for values without a schema id]
    #[arg(long, value_name = "SCHEMA")]
    value_schema: Option<String>,
    /// Encode keys likewise; `topic` is the latest of TOPIC-key
    #[arg(long, value_name = "SCHEMA")]
    key_schema: Option<String>,
    /// Protobuf message of the values [default: the first]
    #[arg(long, value_name = "NAME", requires = "value_schema")]
    value_message: Option<String>,
    /// Protobuf message of the keys [default: the first]
    #[arg(long, value_name = "NAME", requires = "key_schema")]
    key_message: Option<String>,
    #[command(flatten)]
    registry: RegistryArgs,
}

/// The options of `thalweg consume` for decoding.
#[derive(Args, Debug)]
#[command(next_help_heading = "Schemas")]
pub(crate) struct DecodeArgs {
    /// Decode Avro, Protobuf and JSON Schema to JSON: values, or with --decode=key,value also keys
    #[arg(long, value_name = "PARTS", value_enum, value_delimiter = ',', num_args = 0..=1,
          require_equals = true, default_missing_value = "value")]
    decode: Vec<Decoded>,
    #[command(flatten)]
    registry: RegistryArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Decoded {
    Key,
    Value,
}

/// A record's decoded key and value, each `None` if unchanged; or the reason why decoding failed. Each
/// has the name of its schema, and whether the data has Protobuf fields that the JSON lacks.
pub(crate) type Plain = Result<[Option<(Vec<u8>, (String, bool))>; 2], String>;

/// The schema of keys or of values.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(
    not(feature = "schemas"),
    expect(dead_code, reason = "the edge build has no codecs")
)]
struct Wanted<'a> {
    schema: &'a str,
    message: Option<&'a str>,
}

impl EncodeArgs {
    /// Returns the schemas of keys and of values. An `implied` part gets that of the topic.
    fn wanted(&self, implied: [bool; 2]) -> [Option<Wanted<'_>>; 2] {
        let parts = [
            (&self.key_schema, &self.key_message, implied[0]),
            (&self.value_schema, &self.value_message, implied[1]),
        ];
        parts.map(|(schema, message, is_implied)| {
            let schema = is_implied.then_some("topic").or(schema.as_deref());
            Some(Wanted {
                schema: schema.filter(|it| *it != "none")?,
                message: message.as_deref(),
            })
        })
    }

    /// No address is guessed for the registry unless an option asks for a schema.
    fn access(&self, settings: &RegistrySettings) -> Result<RegistryAccess, Failure> {
        let is_named = self.registry.registry.is_some()
            || settings.variable.is_some()
            || last(&settings.properties, "schema.registry.url").is_some()
            || self.wanted([false; 2]).iter().any(Option::is_some);
        match settings.cluster.clone().filter(|_| !is_named) {
            Some(cluster) => Ok(RegistryAccess::Cluster(cluster)),
            None => settings.client(&self.registry),
        }
    }

    /// Returns for keys and for values whether the topic has a schema, although no option chooses
    /// one. A registry that fails counts as one without schemas, with a warning.
    pub(crate) async fn implied(
        &self,
        settings: &RegistrySettings,
        topic: &str,
        out: &mut Output,
    ) -> [bool; 2] {
        let mut found = [false; 2];
        let Ok(registry) = self.access(settings) else {
            out.notice(unknown_schemas(
                topic,
                "the schema registry's settings are invalid",
            ));
            return found;
        };
        let parts = [("key", &self.key_schema), ("value", &self.value_schema)];
        for ((part, _), found) in parts.iter().zip(&mut found).filter(|it| it.0.1.is_none()) {
            let subject = format!("{topic}-{part}");
            let path = ["subjects", &subject, "versions", "latest"];
            let lookup = Box::pin(registry.send(Method::GET, &path, &[], None));
            // Kafka and the edge build have no registry of their own.
            let is_own = matches!(registry, RegistryAccess::Cluster(_));
            let cause = match tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await {
                Ok(Ok(_)) => {
                    *found = true;
                    continue;
                }
                Ok(Err(error)) if error.is_missing() || (is_own && !error.is_transient) => continue,
                Ok(Err(error)) => error.message,
                Err(_elapsed) => "the schema registry did not respond".to_owned(),
            };
            out.notice(unknown_schemas(topic, &cause));
            break;
        }
        found
    }

    /// The encoder for the schemas that the options name, if they name any.
    pub(crate) async fn load_named(
        &self,
        settings: &RegistrySettings,
        topic: &str,
    ) -> Result<Option<Encoder>, Failure> {
        if self.wanted([false; 2]).iter().all(Option::is_none) {
            return Ok(None);
        }
        self.load(settings, topic, [false; 2]).await.map(Some)
    }

    pub(crate) async fn load(
        &self,
        settings: &RegistrySettings,
        topic: &str,
        implied: [bool; 2],
    ) -> Result<Encoder, Failure> {
        let unnamed = [&self.key_schema, &self.value_schema].map(Option::is_none);
        let (access, wanted) = (self.access(settings)?, self.wanted(implied));
        Box::pin(Encoder::load(access, topic, wanted, unnamed)).await
    }
}

fn unknown_schemas(topic: &str, cause: &str) -> String {
    format!(
        "Warning: the schemas of topic '{topic}' are not known, so data is stored as it is: {cause}"
    )
}

impl DecodeArgs {
    /// A decoder for the parts that reach the transform steps undecoded, if there can be one.
    pub(crate) fn for_steps(&self, settings: &RegistrySettings) -> Option<Decoder> {
        let parts = [Decoded::Key, Decoded::Value].map(|it| !self.decode.contains(&it));
        Decoder::new(settings.client(&self.registry).ok()?, parts).ok()
    }

    pub(crate) fn load(&self, settings: &RegistrySettings) -> Result<Option<Decoder>, Failure> {
        let parts = [Decoded::Key, Decoded::Value].map(|it| self.decode.contains(&it));
        (!self.decode.is_empty())
            .then(|| Decoder::new(settings.client(&self.registry)?, parts))
            .transpose()
    }
}
