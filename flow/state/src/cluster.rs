//! The connection settings and the client of a Kafka cluster.

use std::sync::Arc;
use std::time::Duration;

use thalweg_client::{Address, Client, Security};

use crate::{Error, Result, secrets};

/// The timeout for one request, and for the retries of one operation. After it a job restarts from
/// its last commit.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

const TOKEN_ENDPOINT: &str = "sasl.oauthbearer.token.endpoint.url";
/// The ends of the properties that name a file with a private key.
const KEY_FILES: [&str; 4] = [
    "ssl.keystore.location",
    "ssl.keystore.file",
    "ssl.key.location",
    "ssl.certificate.location",
];

/// Bootstrap servers and Kafka client properties.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct ClusterConfig {
    /// The bootstrap servers; empty if the command line names no cluster.
    pub bootstrap: Vec<Address>,
    /// Later entries win.
    pub properties: Vec<(String, String)>,
}

/// A connected cluster.
#[derive(Clone)]
pub struct Cluster {
    /// Its client.
    pub client: Arc<Client>,
    /// The cluster id and the brokers' ids and addresses. The id alone is not unique: compose files
    /// copy it from one another.
    identity: (Option<String>, Vec<(i32, String, i32)>),
    /// How it is reached.
    pub config: ClusterConfig,
}

impl ClusterConfig {
    /// Whether both name a common server.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.bootstrap
            .iter()
            .any(|address| other.bootstrap.contains(address))
    }

    /// Adds the properties of `defaults`, unless those are credentials for another cluster. They go
    /// only to the servers and to the token endpoint that `defaults` names.
    pub fn with_defaults(&self, defaults: &Self) -> Self {
        let mut config = self.clone();
        if !defaults.bootstrap.is_empty() {
            if !self.overlaps(defaults) {
                return config;
            } else if !defaults.properties.is_empty() {
                config.bootstrap.clone_from(&defaults.bootstrap);
            }
        }
        let has_other_endpoint = self.property(TOKEN_ENDPOINT).is_some_and(|own| {
            defaults
                .property(TOKEN_ENDPOINT)
                .is_some_and(|it| it != own)
        });
        let is_login =
            |key: &str| key == "sasl.jaas.config" || key.starts_with("sasl.oauthbearer.");
        let inherited = defaults.properties.iter();
        let inherited = inherited.filter(|(key, _)| !(has_other_endpoint && is_login(key)));
        config.properties.splice(..0, inherited.cloned());
        config
    }

    /// Returns the value of a client property.
    pub fn property(&self, key: &str) -> Option<&str> {
        let found = self.properties.iter().rfind(|(name, _)| name == key);
        found.map(|(_, value)| value.trim())
    }

    /// Returns the files from which the properties take a private key or a token.
    pub fn credential_files(&self) -> Vec<&str> {
        let files = self.properties.iter().filter_map(|(key, value)| {
            if key.ends_with(TOKEN_ENDPOINT) {
                let path = value.trim().strip_prefix("file:")?;
                return Some(path.strip_prefix("//").unwrap_or(path));
            }
            KEY_FILES
                .iter()
                .any(|it| key.ends_with(it))
                .then_some(value.trim())
        });
        // The options of a login module can name the key for a token endpoint.
        let logins = self
            .properties
            .iter()
            .filter(|(key, _)| key.ends_with("sasl.jaas.config"));
        let options = logins.flat_map(|(_, line)| line.split("ssl.keystore.location").skip(1));
        let in_logins = options.filter_map(|rest| {
            let value = rest.trim_start().strip_prefix('=')?.trim_start();
            match value.strip_prefix(['"', '\'']) {
                Some(quoted) => quoted.split(['"', '\'']).next(),
                None => value.split([' ', ';']).next(),
            }
        });
        files
            .chain(in_logins)
            .filter(|path| !path.is_empty())
            .collect()
    }

    /// Returns the TLS and SASL settings, with the current values of the secrets that they refer to.
    pub fn security(&self) -> Result<Security> {
        let mut properties = self.properties.clone();
        for (key, value) in &mut properties {
            // A command may lack the secrets that the workers have.
            *value = secrets::resolve(key, value, None).map_err(Error::Interrupted)?;
        }
        Ok(Security::of(&properties)?)
    }

    /// Connects to the first server that responds.
    pub async fn connect(&self) -> Result<Cluster> {
        let security = self.security()?;
        let client = Arc::new(
            Client::new(self.bootstrap.clone(), REQUEST_TIMEOUT, security).named("thalweg-flow"),
        );
        let metadata = client.metadata(Some(&[]), false).await?;
        let brokers = metadata
            .brokers
            .into_iter()
            .map(|broker| (broker.node_id, broker.host.into(), broker.port));
        Ok(Cluster {
            client,
            identity: (metadata.cluster_id.map(String::from), brokers.collect()),
            config: self.clone(),
        })
    }
}

impl Cluster {
    /// A client with the command line's name. Thalweg announces its own APIs, such as those of
    /// SmartModules, to no other.
    pub fn extended_client(&self) -> Result<Client> {
        let security = self.config.security()?;
        Ok(Client::new(
            self.config.bootstrap.clone(),
            REQUEST_TIMEOUT,
            security,
        ))
    }

    /// Returns the cluster id, which is empty if the brokers have none.
    pub fn id(&self) -> &str {
        self.identity.0.as_deref().unwrap_or_default()
    }

    /// Whether `config` leads to this cluster. Connects to it unless they share a server.
    pub async fn is_named_by(&self, config: &ClusterConfig) -> Result<bool> {
        Ok(self.config.overlaps(config) || self.is_same(&config.connect().await?))
    }

    /// Whether both are the same cluster, however their bootstrap servers are spelled.
    pub fn is_same(&self, other: &Self) -> bool {
        let ((id, brokers), (other_id, other_brokers)) = (&self.identity, &other.identity);
        id == other_id
            && (self.config.overlaps(&other.config)
                || brokers.iter().any(|broker| other_brokers.contains(broker)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(servers: &str, properties: &[(&str, &str)]) -> ClusterConfig {
        let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
        ClusterConfig {
            bootstrap: thalweg_client::parse_bootstrap(servers).unwrap(),
            properties: properties.iter().map(owned).collect(),
        }
    }

    #[test]
    fn the_key_of_a_login_module_is_a_credential() {
        let line = r#"M required clientId="a" ssl.keystore.location="/keys/a b.p12";"#;
        let worker = config("a:1", &[("sasl.jaas.config", line)]);
        assert_eq!(worker.credential_files(), ["/keys/a b.p12"]);
    }

    #[test]
    fn credentials_go_only_to_the_servers_and_the_endpoint_of_their_process() {
        let secret = "sasl.oauthbearer.client.secret";
        let worker = config("a:1,b:1", &[(TOKEN_ENDPOINT, "https://own"), (secret, "s")]);

        assert!(config("other:1,a:1", &[]).with_defaults(&worker) == worker);
        assert_eq!(config("other:1", &[]).with_defaults(&worker).properties, []);
        for (endpoint, sent) in [("https://own", Some("s")), ("https://other", None)] {
            let merged = config("a:1", &[(TOKEN_ENDPOINT, endpoint)]).with_defaults(&worker);
            assert_eq!(merged.property(secret), sent);
        }
    }
}
