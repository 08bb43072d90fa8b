//! Connections from a URL, with the parameters of MySQL's and MariaDB's JDBC drivers.

use std::time::Duration;

use flow_connector_api::tls::{Files, Verification};
use flow_connector_api::values::{parse_url, percent_decode};
use flow_connector_api::{Error, Result};
use mysql_async::{Conn, DriverError, OptsBuilder, SslOpts};

use super::tunnel::{KEEPALIVE, Tunnel};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// The session settings that give a statement the same meaning, whatever the server's defaults.
const SETTINGS: &str = "SET NAMES utf8mb4, time_zone = '+00:00', autocommit = 1, \
    sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION'";
/// Parts of the names of parameters that are refused if they are unknown, because ignoring them
/// could weaken a connection or change its results. The others tune the Java driver.
const SIGNIFICANT: [&str; 8] = [
    "ssl",
    "certificate",
    "keystore",
    "truststore",
    "socketfactory",
    "proxy",
    "sessionvariables",
    "initsql",
];

/// Whether a connection uses TLS, and whether it verifies the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum SslMode {
    Disabled,
    Preferred,
    Required,
    /// A trusted CA has signed the certificate, which may name another host.
    Signed,
    Verified,
}

/// A server and how to log in to it.
#[derive(Clone)]
pub struct Server {
    /// The account.
    pub user: Option<String>,
    /// Its password.
    pub password: Option<String>,
    /// The default database of a connection.
    pub database: Option<String>,
    /// `serverTimezone` or `connectionTimeZone`. A connection starts in UTC whatever it says.
    pub time_zone: Option<String>,
    host: String,
    port: u16,
    ssl_mode: Option<SslMode>,
    /// From the parameters that `sslMode` has replaced, and overrides.
    legacy_ssl_mode: Option<SslMode>,
    files: Files,
}

impl Server {
    /// The default port.
    pub const PORT: u16 = 3306;

    /// A server without an account, which is reached with TLS if it offers that.
    pub fn new(host: &str, port: u16) -> Self {
        Self {
            user: None,
            password: None,
            database: None,
            time_zone: None,
            host: host.trim_matches(['[', ']']).to_owned(),
            port,
            ssl_mode: None,
            legacy_ssl_mode: None,
            files: Files::default(),
        }
    }

    /// Parses `[jdbc:]mysql://user:password@host:port/database?key=value`, also with `mariadb`.
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim().trim_start_matches("jdbc:");
        let (scheme, rest) = text.split_once("://").unwrap_or_default();
        let hosts = rest
            .split(['/', '?'])
            .next()
            .and_then(|it| it.rsplit('@').next());
        if scheme.contains(':') || hosts.is_some_and(|it| it.contains([',', '('])) {
            return Err("`url`: lists of hosts and modes such as loadbalance are not supported for MySQL; name the primary or a router, as in mysql://HOST:PORT/DATABASE".to_owned());
        }
        let url = parse_url("url", text, &["mysql", "mariadb"])?;
        let decoded = |text: &str| (!text.is_empty()).then(|| percent_decode(text));

        let host = url.host_str().unwrap_or_default();
        let mut server = Self::new(host, url.port().unwrap_or(Self::PORT));
        server.user = decoded(url.username());
        server.password = url.password().and_then(decoded);
        server.database = decoded(url.path().trim_matches('/'));

        for pair in url.query().unwrap_or_default().split('&') {
            if let Some((key, value)) = pair.split_once('=') {
                let applied = server.set(key.trim_start_matches("amp;"), &percent_decode(value));
                applied.map_err(|cause| format!("`url`: {cause}"))?;
            }
        }

        // Errors of the server and of the file system quote these.
        let path = server.files.truststore.as_ref().and_then(|it| it.to_str());
        let shown = [
            server.user.as_deref(),
            server.database.as_deref(),
            Some(host),
            path,
        ];
        if shown
            .iter()
            .flatten()
            .any(|it| it.to_lowercase().contains("password="))
        {
            return Err("`url`: parameters start with ? and have & between them".to_owned());
        }
        Ok(server)
    }

    /// Applies a parameter of the JDBC driver.
    pub fn set(&mut self, key: &str, value: &str) -> Result<(), String> {
        let normalized = |text: &str| text.to_lowercase().replace(['-', '_'], "");
        let mut switch = |on: SslMode, off: Option<SslMode>| {
            let mode = match &*normalized(value) {
                "true" | "yes" | "1" => Some(on),
                "false" | "no" | "0" => off,
                _ => return Err(format!("{key} must be true or false")),
            };
            // As in Connector/J, `useSSL=false` overrides the others.
            self.legacy_ssl_mode = match [self.legacy_ssl_mode, mode] {
                both if both.contains(&Some(SslMode::Disabled)) => Some(SslMode::Disabled),
                [old, new] => old.max(new),
            };
            Ok(())
        };

        let path = || {
            Some(
                value
                    .trim_start_matches("file://")
                    .trim_start_matches("file:")
                    .into(),
            )
        };

        match &*normalized(key) {
            "usessl" => switch(SslMode::Required, Some(SslMode::Disabled))?,
            "requiressl" => switch(SslMode::Required, None)?,
            "verifyservercertificate" => switch(SslMode::Signed, None)?,
            "trustservercertificate" => switch(SslMode::Preferred, Some(SslMode::Verified))?,
            "sslmode" => {
                self.ssl_mode = Some(match &*normalized(value) {
                    "disabled" | "disable" => SslMode::Disabled,
                    "preferred" => SslMode::Preferred,
                    "required" | "trust" => SslMode::Required,
                    "verifyca" => SslMode::Signed,
                    "verifyidentity" | "verifyfull" => SslMode::Verified,
                    _ => {
                        return Err(format!(
                            "{key} must be DISABLED, PREFERRED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY"
                        ));
                    }
                });
            }
            "sslca"
            | "serversslcert"
            | "trustcertificatekeystoreurl"
            | "truststore"
            | "ssltruststore" => self.files.truststore = path(),
            "trustcertificatekeystorepassword" | "truststorepassword" | "ssltruststorepassword" => {
                self.files.truststore_password = Some(value.to_owned())
            }
            "sslcert" => self.files.certificate = path(),
            "sslkey" | "clientcertificatekeystoreurl" | "keystore" | "sslkeystore" => {
                self.files.key = path()
            }
            "clientcertificatekeystorepassword" | "keystorepassword" | "sslkeystorepassword" => {
                self.files.key_password = Some(value.to_owned())
            }
            // The type of a keystore is recognized by its content.
            "trustcertificatekeystoretype"
            | "clientcertificatekeystoretype"
            | "keystoretype"
            | "truststoretype" => {}
            "user" => self.user = Some(value.to_owned()),
            "password" => self.password = Some(value.to_owned()),
            "servertimezone" | "connectiontimezone" => self.time_zone = Some(value.to_owned()),
            name if SIGNIFICANT.iter().any(|part| name.contains(part)) => {
                return Err(format!(
                    "the parameter {key} is not supported; TLS is set with sslMode, sslCa, sslCert and sslKey"
                ));
            }
            _ => {}
        }
        Ok(())
    }

    /// The host and the port, which messages may show.
    pub fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    fn ssl_mode(&self) -> SslMode {
        match self.ssl_mode.or(self.legacy_ssl_mode) {
            Some(SslMode::Disabled) => SslMode::Disabled,
            // A public CA signs the certificate of any owner of a domain.
            Some(SslMode::Signed) if self.files.truststore.is_some() => SslMode::Signed,
            Some(SslMode::Signed) => SslMode::Verified,
            _ if self.files.truststore.is_some() => SslMode::Verified,
            _ if self.files.has_identity() => self
                .ssl_mode
                .or(self.legacy_ssl_mode)
                .map_or(SslMode::Required, |it| it.max(SslMode::Required)),
            mode => mode.unwrap_or(SslMode::Preferred),
        }
    }

    /// Opens a tunnel if the connection has files of its own. The library reads only PEM, and
    /// cannot verify a chain without the host's name.
    async fn tunnel(&self, mode: SslMode) -> Result<Option<Tunnel>> {
        let verification = match mode {
            SslMode::Disabled => return Ok(None),
            _ if self.files.truststore.is_none() && !self.files.has_identity() => return Ok(None),
            SslMode::Preferred | SslMode::Required => Verification::Nothing,
            SslMode::Signed => Verification::Chain,
            SslMode::Verified => Verification::Host,
        };
        let opened = Tunnel::open(&self.host, self.port, self.files.client(verification)?).await;
        opened.map(Some).map_err(Error::unavailable(self.failure()))
    }

    fn failure(&self) -> String {
        format!("cannot connect to MySQL at {}", self.address())
    }

    fn options(&self, mode: SslMode) -> OptsBuilder {
        let tls = SslOpts::default().with_danger_accept_invalid_certs(mode != SslMode::Verified);

        // No handler for LOAD DATA LOCAL is set, so a server cannot ask for a file of the worker.
        // With `prefer_socket` it could name a Unix socket to connect to.
        OptsBuilder::default()
            .ip_or_hostname(&self.host)
            .tcp_port(self.port)
            .prefer_socket(false)
            .tcp_keepalive(Some(KEEPALIVE))
            .user(self.user.as_ref())
            .pass(self.password.as_ref())
            .db_name(self.database.as_ref())
            .ssl_opts((mode != SslMode::Disabled).then_some(tls))
            // IAM and LDAP logins send the password itself, which only a verified server may get.
            .enable_cleartext_plugin(self.ssl_mode() >= SslMode::Signed)
            .setup(vec![SETTINGS])
    }

    /// Opens a connection with UTF-8, UTC, autocommit and the strict SQL mode.
    pub async fn connect(&self) -> Result<Conn> {
        self.connect_with(|options| options).await
    }

    /// Connects with further options of the client.
    pub async fn connect_with(&self, adjust: fn(OptsBuilder) -> OptsBuilder) -> Result<Conn> {
        let mode = self.ssl_mode();
        let connecting = async {
            let connected = match self.tunnel(mode).await? {
                Some(tunnel) => {
                    let options = self
                        .options(SslMode::Disabled)
                        .socket(Some(tunnel.socket()));
                    let connected = tunnel.serve(Conn::new(adjust(options))).await;
                    connected.map_err(Error::unavailable(self.failure()))?
                }
                None => match Conn::new(adjust(self.options(mode))).await {
                    Err(mysql_async::Error::Driver(DriverError::NoClientSslFlagFromServer))
                        if mode == SslMode::Preferred =>
                    {
                        Conn::new(adjust(self.options(SslMode::Disabled))).await
                    }
                    other => other,
                },
            };
            match connected {
                Err(error @ mysql_async::Error::Io(_)) => Err(Error::unavailable(self.failure())(error)),
                Err(mysql_async::Error::Driver(DriverError::CleartextPluginDisabled)) => Err(format!(
                    "{}: the account logs in with a clear-text password; set sslMode=VERIFY_CA and sslCa, or VERIFY_IDENTITY",
                    self.failure()
                )
                .into()),
                other => Ok(other?),
            }
        };
        let connected = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await;
        connected.map_err(Error::unavailable(self.failure()))?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parameters_of_jdbc_urls_choose_the_tls_mode() {
        for (query, mode) in [
            ("characterEncoding=utf8", SslMode::Preferred),
            ("useUnicode=true&amp;useSSL=false", SslMode::Disabled),
            (
                "useSSL=true&verifyServerCertificate=false",
                SslMode::Required,
            ),
            (
                "verifyServerCertificate=true&useSSL=true",
                SslMode::Verified,
            ),
            ("sslMode=VERIFY_CA&useSSL=false", SslMode::Verified),
            (
                "useSSL=false&verifyServerCertificate=true",
                SslMode::Disabled,
            ),
            ("requireSSL=true&useSSL=false", SslMode::Disabled),
            (
                "useSSL=true&verifyServerCertificate=true&trustCertificateKeyStoreUrl=file:a.jks",
                SslMode::Signed,
            ),
            ("ssl-ca=ca.pem", SslMode::Verified),
            ("sslMode=VERIFY_CA&sslCa=ca.pem", SslMode::Signed),
            ("sslCert=a.pem&sslKey=b.pem", SslMode::Required),
        ] {
            let server = Server::parse(&format!("jdbc:mysql://db/shop?{query}")).unwrap();
            assert_eq!(server.ssl_mode(), mode, "{query}");
        }
    }

    #[test]
    fn a_list_of_hosts_is_refused_by_name() {
        for rest in [
            "//a:1,b:2/d",
            "//u:p@a,b",
            "loadbalance://a/d",
            "//address=(host=a)/d",
        ] {
            let error = Server::parse(&format!("jdbc:mysql:{rest}")).err().unwrap();
            assert!(error.contains("lists of hosts"), "{rest}: {error}");
        }
        assert_eq!(
            Server::parse("mysql://u:p,(@a:1/d?x=1,2")
                .unwrap()
                .address(),
            "a:1"
        );
    }

    #[test]
    fn errors_do_not_show_the_password() {
        for rest in [":port", "?sslMode=on", "?socksProxyPassword=secret"] {
            let parsed = Server::parse(&format!("mysql://app:secret@db{rest}"));
            assert!(!parsed.err().unwrap().contains("secret"));
        }
    }
}
