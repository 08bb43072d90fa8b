//! Signs the clients of the query listeners in at the brokers. Their statements then have their own
//! credentials, and none of this process.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use flow_kafka::table::registry;
use flow_query::{Account, Authenticator, Engine, LoginError};
use flow_runtime::catalog::lock;
use flow_runtime::job::Environment;
use flow_state::cluster::ClusterConfig;
use flow_state::{Error, Result};

use super::catalog::ClusterCatalog;
use super::changes::Origin;
use super::postgres::Connection;

/// The users whose connections and copies of tables outlast their sessions. An Arrow client signs
/// in for each query.
const ACCOUNTS_MAX: usize = 32;
const REGISTRY_URL: &str = "schema.registry.url";

/// The users of the cluster that this process serves.
pub(super) struct ClusterUsers {
    pub(super) login: Login,
    pub(super) engine: Arc<Engine>,
    pub(super) catalog: Arc<ClusterCatalog>,
    pub(super) environment: Environment,
    pub(super) allows_writes: bool,
    /// The latest comes first.
    pub(super) accounts: Mutex<VecDeque<(ClusterConfig, Account)>>,
}

/// The connection settings of this process without its credentials.
pub(super) struct Login {
    cluster: ClusterConfig,
    /// Whether the process signs in at its schema registry, so that its users must too.
    has_registry_login: bool,
}

impl Login {
    /// Fails unless the brokers of `process` identify their clients by SASL.
    pub(super) fn new(process: &ClusterConfig, mechanism: &str) -> Result<Self> {
        let protocol = process.property("security.protocol").unwrap_or("PLAINTEXT");
        if !protocol.to_ascii_uppercase().starts_with("SASL_") {
            return Err(format!("--query-sasl needs a security.protocol of SASL_SSL or SASL_PLAINTEXT, but it is {protocol}").into());
        }
        // With SASL, a client certificate opens the connection but does not decide its principal.
        let is_shared = |key: &str| {
            key == "security.protocol"
                || key.starts_with("ssl.")
                || key.starts_with("schema.registry.ssl.truststore.")
        };
        let mut cluster = process.clone();
        cluster.properties.retain(|(key, _)| is_shared(key));
        cluster
            .properties
            .push(("sasl.mechanism".to_owned(), mechanism.to_owned()));
        let url = process.property(REGISTRY_URL);
        if url.is_some() {
            let address = registry::url_of_process(&process.properties);
            cluster.properties.push((REGISTRY_URL.to_owned(), address));
        }
        let mut keys = process.properties.iter().map(|(key, _)| key);
        let has_login = keys.any(|key| key.contains("basic.auth.") || key.contains("bearer.auth."));
        Ok(Self {
            cluster,
            has_registry_login: url.is_some_and(|url| has_login || url.contains('@')),
        })
    }

    /// Returns the settings of a user, or `None` if they would refer to a secret of this process.
    fn of(&self, name: &str, password: &str) -> Option<ClusterConfig> {
        let user_info = format!("{name}:{password}");
        if user_info.contains("${{") {
            return None;
        }
        // Unlike `sasl.password`, a JAAS line keeps the spaces around a password.
        let [name, password] =
            [name, password].map(|it| it.replace('\\', r"\\").replace('"', r#"\""#));
        let line = format!(r#"LoginModule required username="{name}" password="{password}";"#);
        let mut cluster = self.cluster.clone();
        cluster
            .properties
            .push(("sasl.jaas.config".to_owned(), line));
        if self.has_registry_login {
            cluster.properties.extend([
                (
                    "basic.auth.credentials.source".to_owned(),
                    "USER_INFO".to_owned(),
                ),
                ("basic.auth.user.info".to_owned(), user_info),
            ]);
        }
        Some(cluster)
    }
}

impl ClusterUsers {
    fn open_account(&self, cluster: &ClusterConfig) -> Account {
        let catalog = Arc::new(self.catalog.for_user(cluster.clone()));
        let engine = Arc::new(self.engine.with_catalog(catalog.clone()));
        let environment = Environment {
            cluster: cluster.clone(),
            ..self.environment.clone()
        };
        Account {
            interpreter: Connection::open(
                Origin::ClusterUser,
                (Arc::clone(&engine), catalog),
                environment,
                self.allows_writes,
            ),
            engine,
        }
    }
}

#[async_trait]
impl Authenticator for ClusterUsers {
    async fn sign_in(&self, name: &str, password: &str) -> Result<Account, LoginError> {
        let is_reference =
            || LoginError::Denied("the name or the password contains ${{".to_owned());
        let cluster = self.login.of(name, password).ok_or_else(is_reference)?;
        // Each login goes to the brokers, which may have changed the password or deleted the user.
        cluster.connect().await.map_err(|error| match error {
            Error::Interrupted(cause) => LoginError::Unavailable(cause),
            Error::Failed(_)
            | Error::Denied(_)
            | Error::Row(..)
            | Error::Fenced
            | Error::Stopped => LoginError::Denied(error.to_string()),
        })?;

        let mut accounts = lock(&self.accounts);
        let known = accounts.iter().position(|(it, _)| *it == cluster);
        let known = known.and_then(|index| accounts.remove(index));
        let account = known.map_or_else(|| self.open_account(&cluster), |(_, it)| it);
        accounts.push_front((cluster, account.clone()));
        accounts.truncate(ACCOUNTS_MAX);
        Ok(account)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_gets_none_of_the_credentials_of_the_process() {
        let properties = [
            ("security.protocol", "SASL_SSL"),
            ("ssl.truststore.location", "ca.pem"),
            ("sasl.mechanisms", "PLAIN"),
            ("sasl.username", "own"),
            ("sasl.password", "own"),
            (REGISTRY_URL, "https://own:own@registry"),
            ("schema.registry.bearer.auth.token", "own"),
            ("schema.registry.ssl.keystore.location", "own"),
        ];
        let process = ClusterConfig {
            bootstrap: Vec::new(),
            properties: properties
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into(),
        };
        let login = Login::new(&process, "SCRAM-SHA-256").unwrap();
        let user = login.of("ann", "pw").unwrap();
        assert!(user.properties.iter().all(|(_, it)| !it.contains("own")));
        assert_eq!(user.property("ssl.truststore.location"), Some("ca.pem"));
        assert_eq!(user.property("basic.auth.user.info"), Some("ann:pw"));
        assert!(login.of("own", "${{ secrets.PASSWORD }}").is_none());
        assert!(Login::new(&ClusterConfig::default(), "PLAIN").is_err());
    }
}
