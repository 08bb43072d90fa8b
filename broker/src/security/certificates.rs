//! A listener's keystore and truststore. They are loaded at startup, and reloaded when their files
//! change.

use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection};
use thalweg_credentials::keystore::{self, Identity, Passwords, inline_pem};
use thalweg_credentials::mapping::Mapping;
use thalweg_credentials::subject::{not_after, subject};
use thalweg_credentials::tls::{self, ClientCertificates, ListenerOptions, ServerVerification};
use thalweg_metadata::start::Problem;
use thalweg_model::Timestamp;

use super::listener_settings::ListenerSettings;

/// The files of a keystore that is a directory, as in a TLS secret of Kubernetes.
const SECRET_FILES: [&str; 2] = ["tls.key", "tls.crt"];

/// The source of a keystore or truststore.
#[derive(Clone)]
enum Store {
    File(PathBuf),
    /// PEM in the settings themselves.
    Text(String),
}

/// The TLS settings of a listener.
struct TlsSettings {
    keystore: Store,
    keystore_password: Option<String>,
    key_password: Option<String>,
    truststore: Option<Store>,
    truststore_password: Option<String>,
    clients: ClientCertificates,
    /// Whether a client may present a certificate for `serverAuth` alone.
    accepts_server_certificates: bool,
    /// Whether the certificate of another node has to name its host.
    verifies_hostname: bool,
    protocols: Vec<String>,
    ciphers: Vec<String>,
}

/// The name of the offending setting, and the error message.
type Failure = (&'static str, String);

/// When the certificates of a keystore expire.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Expiry {
    pub(crate) own: Option<Timestamp>,
    /// The earliest among the rest of the chain.
    pub(crate) issuer: Option<Timestamp>,
}

impl Expiry {
    fn of(identity: &Identity) -> Self {
        let mut ends = (identity.chain.iter()).map(|it| Some(Timestamp(not_after(it)? * 1_000)));
        Self {
            own: ends.next().flatten(),
            issuer: ends.flatten().min(),
        }
    }
}

/// A listener's loaded TLS configuration.
pub(crate) struct Certificates {
    tls_settings: TlsSettings,
    /// Maps the subjects of client certificates to principal names.
    principal_mapping: Mapping,
    current: RefCell<Arc<ServerConfig>>,
    expiry: Cell<Expiry>,
    /// The configuration for outgoing connections, if this node uses these certificates for them.
    client_config: RefCell<Option<Arc<ClientConfig>>>,
    /// Modification times of the keystore and truststore at the last check.
    modified_times: Cell<[Option<SystemTime>; 2]>,
}

impl std::fmt::Debug for Certificates {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The fields are omitted because they hold passwords and keys.
        f.debug_struct("Certificates").finish_non_exhaustive()
    }
}

impl Certificates {
    pub(super) fn from_settings(
        settings: &ListenerSettings<'_>,
        has_sasl: bool,
    ) -> Result<Self, Problem> {
        Self::load(
            settings,
            TlsSettings::from_settings(settings, has_sasl)?,
            false,
        )
    }

    /// Loads the controller listener's certificates, which this node also presents to its peers.
    /// Without SASL, the certificate authenticates a peer.
    pub(super) fn for_nodes(
        settings: &ListenerSettings<'_>,
        has_sasl: bool,
    ) -> Result<Self, Problem> {
        let mut tls_settings = TlsSettings::from_settings(settings, has_sasl)?;
        // Kafka needs `clientAuth` in a node's certificate only where client authentication is
        // required.
        tls_settings.accepts_server_certificates =
            tls_settings.clients != ClientCertificates::Required;
        if !has_sasl {
            tls_settings.clients = ClientCertificates::Required;
        }
        Self::load(settings, tls_settings, true)
    }

    /// Loads the inter-broker listener's certificates for both ends of a connection. As Kafka does,
    /// it checks that a broker with these settings would accept its own certificate.
    pub(super) fn between_brokers(
        settings: &ListenerSettings<'_>,
        has_sasl: bool,
    ) -> Result<Self, Problem> {
        let mut tls_settings = TlsSettings::from_settings(settings, has_sasl)?;
        // Nodes dial the controller listener's host, which this certificate need not name.
        tls_settings.verifies_hostname = false;
        tls_settings.accepts_server_certificates = true;
        let certificates = Self::load(settings, tls_settings, true)?;
        certificates.connect_to_itself().map_err(|error| {
            settings.problem(
                certificates.tls_settings.truststore_setting(),
                &format!("brokers with these settings cannot connect to each other: {error}"),
                "add the issuer of the brokers' certificates to the truststore",
            )
        })?;
        Ok(certificates)
    }

    /// Runs a handshake in memory.
    fn connect_to_itself(&self) -> Result<(), Box<dyn std::error::Error>> {
        let config = self.client_config().ok_or("no certificate is configured")?;
        let mut sender = Connection::from(ClientConnection::new(config, "localhost".try_into()?)?);
        let mut receiver = Connection::from(ServerConnection::new(self.current())?);
        while sender.wants_write() {
            let mut flight = Vec::new();
            while sender.write_tls(&mut flight)? > 0 {}
            let mut unread = &flight[..];
            while !unread.is_empty() {
                receiver.read_tls(&mut unread)?;
                receiver.process_new_packets()?;
            }
            std::mem::swap(&mut sender, &mut receiver);
        }
        Ok(())
    }

    fn load(
        settings: &ListenerSettings<'_>,
        tls_settings: TlsSettings,
        is_client: bool,
    ) -> Result<Self, Problem> {
        let names = "ssl.principal.mapping.rules";
        let names = Mapping::read(settings.get(names).unwrap_or_default())
            .map_err(|error| settings.problem(names, &error.to_string(), "correct the value"))?;
        let modified_times = tls_settings.modified_times();
        let to_problem = |(key, reason): Failure| {
            settings.problem(
                key,
                &reason,
                "see docs/reference/security.md for the supported formats",
            )
        };
        let (server_config, expiry) = tls_settings.build_server().map_err(to_problem)?;
        let client_config = is_client.then(|| tls_settings.build_client());
        let client_config = client_config.transpose().map_err(to_problem)?;
        Ok(Self {
            tls_settings,
            principal_mapping: names,
            current: RefCell::new(server_config),
            expiry: Cell::new(expiry),
            client_config: RefCell::new(client_config),
            modified_times: Cell::new(modified_times),
        })
    }

    /// Whether clients must present a certificate.
    pub(crate) fn authenticates_clients(&self) -> bool {
        self.tls_settings.clients == ClientCertificates::Required
    }

    /// The server configuration for new connections.
    pub(crate) fn current(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current.borrow())
    }

    pub(crate) fn expiry(&self) -> Expiry {
        self.expiry.get()
    }

    /// The configuration for connections to other nodes.
    pub(crate) fn client_config(&self) -> Option<Arc<ClientConfig>> {
        self.client_config.borrow().clone()
    }

    /// The principal name for a certificate; `None` if no mapping rule matches.
    pub(crate) fn principal_name(&self, certificate: &[u8]) -> Option<String> {
        self.principal_mapping.name(&subject(certificate)?)
    }

    /// Reloads the files if they changed, and returns whether it did. The key and certificate may
    /// be written one after the other, so the previous configuration stays until they match.
    pub(crate) fn reload_if_changed(&self) -> Result<bool, String> {
        let modified_times = self.tls_settings.modified_times();
        if modified_times == self.modified_times.replace(modified_times) {
            return Ok(false);
        }
        let (server_config, expiry) = self
            .tls_settings
            .build_server()
            .map_err(|(key, reason)| format!("{key}: {reason}"))?;
        if self.client_config().is_some() {
            let client_config = self.tls_settings.build_client();
            let client_config =
                client_config.map_err(|(key, reason)| format!("{key}: {reason}"))?;
            *self.client_config.borrow_mut() = Some(client_config);
        }
        *self.current.borrow_mut() = server_config;
        self.expiry.set(expiry);
        Ok(true)
    }
}

impl TlsSettings {
    fn from_settings(settings: &ListenerSettings<'_>, has_sasl: bool) -> Result<Self, Problem> {
        let text = |key: &str| settings.get(key).map(str::to_owned);
        let file = |key: &str| {
            settings
                .get(key)
                .map(|path| Store::File(PathBuf::from(path)))
        };

        let keystore = match (
            settings.get("ssl.keystore.key"),
            settings.get("ssl.keystore.certificate.chain"),
        ) {
            (Some(key), Some(chain)) => Some(Store::Text(inline_pem(key) + &inline_pem(chain))),
            (Some(_), None) | (None, Some(_)) => {
                let reason =
                    "one of ssl.keystore.key and ssl.keystore.certificate.chain is missing";
                return Err(settings.problem("ssl.keystore.key", reason, "give both, in PEM"));
            }
            (None, None) => file("ssl.keystore.location"),
        };
        let Some(keystore) = keystore else {
            let reason = "TLS needs a key and a certificate";
            let remedy = "set it to a file in PEM, PKCS12 or JKS";
            return Err(settings.problem("ssl.keystore.location", reason, remedy));
        };

        // As in Kafka, a SASL listener honours only the listener-prefixed setting.
        let clients = "ssl.client.auth";
        let clients = if has_sasl {
            settings.get_prefixed(clients)
        } else {
            settings.get(clients)
        };

        let truststore = settings.get("ssl.truststore.certificates");
        let truststore = truststore.map(|text| Store::Text(inline_pem(text)));
        Ok(Self {
            keystore,
            keystore_password: text("ssl.keystore.password"),
            key_password: text("ssl.key.password"),
            truststore: truststore.or_else(|| file("ssl.truststore.location")),
            truststore_password: text("ssl.truststore.password"),
            clients: match clients {
                Some("required") => ClientCertificates::Required,
                Some("requested") => ClientCertificates::Requested,
                None | Some("none") => ClientCertificates::None,
                Some(other) => {
                    let reason = format!("{other} is not required, requested or none");
                    return Err(settings.problem(
                        "ssl.client.auth",
                        &reason,
                        "use one of these values",
                    ));
                }
            },
            accepts_server_certificates: false,
            verifies_hostname: settings
                .get("ssl.endpoint.identification.algorithm")
                .is_some(),
            protocols: settings.list("ssl.enabled.protocols"),
            ciphers: settings.list("ssl.cipher.suites"),
        })
    }

    fn modified_times(&self) -> [Option<SystemTime>; 2] {
        [Some(&self.keystore), self.truststore.as_ref()].map(|store| match store {
            Some(Store::File(path)) => {
                let all = SECRET_FILES
                    .map(|name| path.join(name))
                    .into_iter()
                    .chain([path.clone()]);
                all.filter_map(|path| path.metadata().ok()?.modified().ok())
                    .max()
            }
            Some(Store::Text(_)) | None => None,
        })
    }

    fn keystore_setting(&self) -> &'static str {
        match self.keystore {
            Store::File(_) => "ssl.keystore.location",
            Store::Text(_) => "ssl.keystore.key",
        }
    }

    fn truststore_setting(&self) -> &'static str {
        match self.truststore {
            Some(Store::Text(_)) => "ssl.truststore.certificates",
            Some(Store::File(_)) | None => "ssl.truststore.location",
        }
    }

    fn identity(&self) -> Result<Identity, Failure> {
        let key = self.keystore_setting();
        let passwords = Passwords {
            store: self.keystore_password.as_deref(),
            key: self.key_password.as_deref(),
        };
        let identity = keystore::identity(&read(key, &self.keystore)?, passwords);
        identity.map_err(|error| (key, load_error(&self.keystore, &error)))
    }

    fn trusted(&self) -> Result<Vec<CertificateDer<'static>>, Failure> {
        let key = self.truststore_setting();
        let Some(store) = &self.truststore else {
            return Ok(Vec::new());
        };
        let password = self.truststore_password.as_deref();
        let trusted = keystore::trusted(&read(key, store)?, password);
        trusted.map_err(|error| (key, load_error(store, &error)))
    }

    /// Builds the configuration for connections to other nodes.
    fn build_client(&self) -> Result<Arc<ClientConfig>, Failure> {
        let trusted = match self.truststore {
            Some(_) => self.trusted()?,
            None => keystore::system_certificates().ok_or_else(|| {
                let reason = "it is not set, and the system has no CA certificates";
                (self.truststore_setting(), reason.to_owned())
            })?,
        };
        let verification = ServerVerification {
            trusted,
            by_name: self.verifies_hostname,
        };
        let client_config = tls::client(verification, Some(self.identity()?));
        client_config.map_err(|error| (self.truststore_setting(), error.to_string()))
    }

    fn build_server(&self) -> Result<(Arc<ServerConfig>, Expiry), Failure> {
        let identity = self.identity()?;
        let expiry = Expiry::of(&identity);
        let mut requirements = ListenerOptions {
            certificates: self.clients,
            accepts_server_certificates: self.accepts_server_certificates,
            protocols: self.protocols.clone(),
            ciphers: self.ciphers.clone(),
            ..ListenerOptions::default()
        };
        if self.clients != ClientCertificates::None {
            requirements.trusted = self.trusted()?;
        }

        let config = tls::server(identity, requirements);
        config.map(|config| (config, expiry)).map_err(|error| {
            let key = match error {
                tls::TlsError::NoTruststore => "ssl.client.auth",
                tls::TlsError::Trusted(_) => self.truststore_setting(),
                tls::TlsError::Nothing(..) => "ssl.enabled.protocols",
                tls::TlsError::Key(_)
                | tls::TlsError::KeyMismatch
                | tls::TlsError::Certificate(_) => self.keystore_setting(),
            };
            (key, error.to_string())
        })
    }
}

fn read(key: &'static str, store: &Store) -> Result<Vec<u8>, Failure> {
    match store {
        Store::Text(text) => Ok(text.clone().into_bytes()),
        Store::File(path) if !path.exists() && is_key_material(&path.to_string_lossy()) => Err((
            key,
            "it must be the path of a file, not the file's content".to_owned(),
        )),
        Store::File(path) if path.is_dir() && key == "ssl.keystore.location" => {
            let [private, chain] =
                SECRET_FILES.map(|name| read(key, &Store::File(path.join(name))));
            Ok([private?, chain?].join(&b'\n'))
        }
        Store::File(path) => std::fs::read(path)
            .map_err(|error| (key, format!("{} cannot be read: {error}", path.display()))),
    }
}

/// Whether text is PEM, or the base64 of PEM, PKCS12 or JKS.
fn is_key_material(text: &str) -> bool {
    text.contains("-----BEGIN")
        || ["LS0tLS1", "MII", "/u3+7"]
            .iter()
            .any(|start| text.starts_with(start))
}

fn load_error(store: &Store, error: &keystore::KeystoreError) -> String {
    match store {
        Store::Text(_) => format!("the value is invalid: {error}"),
        Store::File(path) => format!("cannot load {}: {error}", path.display()),
    }
}
