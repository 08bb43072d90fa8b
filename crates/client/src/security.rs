//! TLS and SASL settings, read from Kafka client properties with Java's or librdkafka's names.

use std::collections::BTreeMap;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;
use thalweg_credentials::jaas;
use thalweg_credentials::keystore::{self, Passwords, inline_pem};
use thalweg_credentials::sasl::Mechanism;
use thalweg_credentials::tls::{self, ServerVerification};

use crate::token::TokenSource;

/// librdkafka's property names, with their Java equivalents.
const LIBRDKAFKA_ALIASES: [(&str, &str); 8] = [
    ("sasl.mechanisms", "sasl.mechanism"),
    ("ssl.ca.location", "ssl.truststore.location"),
    ("ssl.certificate.location", "ssl.keystore.location"),
    ("ssl.ca.pem", "ssl.truststore.certificates"),
    ("ssl.certificate.pem", "ssl.keystore.certificate.chain"),
    ("ssl.key.pem", "ssl.keystore.key"),
    ("ssl.keystore.file", "ssl.keystore.location"),
    ("enable.ssl.certificate.verification", ""),
];

pub(crate) enum SaslCredentials {
    /// A user name and password.
    Password {
        mechanism: Mechanism,
        name: String,
        password: String,
        /// Whether these are the id and the secret of a delegation token.
        is_token: bool,
    },
    Token(TokenSource),
    /// The AWS credentials of this process.
    #[cfg(feature = "aws")]
    AwsIam,
}

/// The SASL mechanism with which Amazon MSK authenticates IAM principals.
pub(crate) const MSK_IAM: &str = "AWS_MSK_IAM";

/// The TLS and SASL settings of connections.
#[derive(Default)]
pub struct Security {
    /// `None` for plaintext.
    pub(crate) tls: Option<Arc<ClientConfig>>,
    /// `None` without SASL authentication.
    pub(crate) sasl: Option<SaslCredentials>,
}

impl std::fmt::Debug for Security {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Security")
            .field("tls", &self.tls.is_some())
            .field("sasl", &self.sasl.is_some())
            .finish()
    }
}

pub(crate) fn in_java_names(
    pairs: &[(String, String)],
) -> Result<BTreeMap<String, String>, String> {
    let mut settings = BTreeMap::new();
    for (key, value) in pairs {
        let alias = LIBRDKAFKA_ALIASES.iter().find(|(name, _)| name == key);
        let key = match alias {
            Some((_, "")) if value.trim().eq_ignore_ascii_case("true") => continue,
            Some((name, "")) => {
                return Err(format!(
                    "{name} must be true: certificates are always verified; set ssl.ca.location to trust the broker's CA"
                ));
            }
            Some((_, java)) => (*java).to_owned(),
            None => key.clone(),
        };
        settings.insert(key, value.trim().to_owned());
    }
    Ok(settings)
}

impl Security {
    /// Reads the security settings from client properties, and ignores all others.
    pub fn of(pairs: &[(String, String)]) -> Result<Self, String> {
        let settings = in_java_names(pairs)?;
        let get = |key: &str| {
            let value = settings.get(key).map(String::as_str);
            value.filter(|value| !value.is_empty())
        };

        let protocol = get("security.protocol")
            .unwrap_or("PLAINTEXT")
            .to_ascii_uppercase();
        let (with_tls, with_sasl) = match protocol.as_str() {
            "PLAINTEXT" => (false, false),
            "SSL" => (true, false),
            "SASL_PLAINTEXT" => (false, true),
            "SASL_SSL" => (true, true),
            _ => {
                return Err(format!(
                    "security.protocol is {protocol}: use PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"
                ));
            }
        };

        // An empty value disables hostname verification, as in Java.
        let verify_hostname = settings
            .get("ssl.endpoint.identification.algorithm")
            .is_none_or(|algorithm| !matches!(algorithm.as_str(), "" | "none"));
        let tls = with_tls
            .then(|| tls_config(&get, verify_hostname))
            .transpose()?;
        let sasl = with_sasl.then(|| sasl_credentials(&get)).transpose()?;
        Ok(Self { tls, sasl })
    }

    /// Refuses a `sasl.mechanism` that this client lacks, without reading any file.
    pub fn check_mechanism(name: &str) -> Result<(), String> {
        if cfg!(feature = "aws") && name.trim().eq_ignore_ascii_case(MSK_IAM) {
            return Ok(());
        }
        mechanism(name.trim()).map(drop)
    }
}

/// The TLS config for servers other than brokers, from truststore settings. Without any, it uses
/// the system's CA certificates.
///
/// # Errors
/// The settings are invalid, or the system has no CA certificates.
pub fn trust(settings: &[(String, String)]) -> Result<Arc<ClientConfig>, String> {
    let get = |key: &str| {
        let mut settings = settings.iter();
        let found = settings.find(|(name, _)| name == key);
        found.map(|(_, value)| value.as_str())
    };
    tls_config(&get, true)
}

fn tls_config<'a>(
    get: &dyn Fn(&str) -> Option<&'a str>,
    verify_hostname: bool,
) -> Result<Arc<ClientConfig>, String> {
    let trusted = trusted(get)?.map_or_else(system_certificates, Ok)?;
    tls::client(
        ServerVerification {
            trusted,
            by_name: verify_hostname,
        },
        identity(get)?,
    )
    .map_err(|error| error.to_string())
}

fn read(key: &str, path: &str) -> Result<Vec<u8>, String> {
    std::fs::read(path).map_err(|error| format!("{key}: {path} cannot be read: {error}"))
}

/// The certificates of the truststore, if one is set.
pub(crate) fn trusted<'a>(
    get: &dyn Fn(&str) -> Option<&'a str>,
) -> Result<Option<Vec<CertificateDer<'static>>>, String> {
    let key = "ssl.truststore.location";
    let trusted = match (get("ssl.truststore.certificates"), get(key)) {
        (Some(text), _) => keystore::trusted(inline_pem(text).as_bytes(), None)
            .map_err(|error| format!("cannot load ssl.truststore.certificates: {error}"))?,
        (None, Some(path)) => {
            let password = get("ssl.truststore.password");
            keystore::trusted(&read(key, path)?, password)
                .map_err(|error| format!("{key}: cannot load {path}: {error}"))?
        }
        (None, None) => return Ok(None),
    };
    Ok(Some(trusted))
}

/// The client's certificate and key, if they are set.
pub(crate) fn identity<'a>(
    get: &dyn Fn(&str) -> Option<&'a str>,
) -> Result<Option<keystore::Identity>, String> {
    let key = "ssl.keystore.location";
    let passwords = Passwords {
        store: get("ssl.keystore.password"),
        key: get("ssl.key.password"),
    };
    let inline = (
        get("ssl.keystore.key"),
        get("ssl.keystore.certificate.chain"),
    );

    let identity = match (inline, get(key)) {
        ((Some(private_key), Some(chain)), None) => {
            let identity = keystore::identity(
                (inline_pem(private_key) + &inline_pem(chain)).as_bytes(),
                passwords,
            );
            Some(identity.map_err(|error| format!("cannot load ssl.keystore.key: {error}"))?)
        }
        ((Some(_), _) | (_, Some(_)), None) => {
            return Err(
                "ssl.keystore.key and ssl.keystore.certificate.chain must be set together"
                    .to_owned(),
            );
        }
        ((None, None), None) => None,
        (_, Some(path)) => {
            let mut bytes = read(key, path)?;
            // librdkafka has the key in a file of its own.
            if let Some(path) = get("ssl.key.location") {
                bytes.push(b'\n');
                bytes.extend(read("ssl.key.location", path)?);
            }
            let identity = keystore::identity(&bytes, passwords);
            Some(identity.map_err(|error| format!("{key}: cannot load {path}: {error}"))?)
        }
    };

    Ok(identity)
}

/// The certificates that the system trusts.
fn system_certificates() -> Result<Vec<CertificateDer<'static>>, String> {
    keystore::system_certificates()
        .ok_or_else(|| "no system CA certificates found: set ssl.truststore.location".to_owned())
}

/// MSK offers IAM under two mechanisms, and Java selects the second by its callback handler.
#[cfg(feature = "aws")]
fn uses_iam(mechanism: &str, handler: Option<&str>) -> bool {
    mechanism.eq_ignore_ascii_case(MSK_IAM)
        || handler.is_some_and(|class| class.ends_with(".IAMOAuthBearerLoginCallbackHandler"))
}

fn mechanism(name: &str) -> Result<Mechanism, String> {
    Mechanism::of(&name.to_ascii_uppercase()).ok_or_else(|| {
        let mut all = Mechanism::ALL.map(Mechanism::name).to_vec();
        all.extend(cfg!(feature = "aws").then_some(MSK_IAM));
        format!("sasl.mechanism is {name}: use one of {}", all.join(", "))
    })
}

fn sasl_credentials<'a>(get: &dyn Fn(&str) -> Option<&'a str>) -> Result<SaslCredentials, String> {
    let modules = get("sasl.jaas.config").map(jaas::logins).transpose();
    let modules = modules.map_err(|error| format!("sasl.jaas.config: {error}"))?;
    let module = modules.into_iter().flatten().next();
    let mut options = module.map(|module| module.options).unwrap_or_default();

    let name = get("sasl.mechanism").unwrap_or("GSSAPI");
    #[cfg(feature = "aws")]
    if uses_iam(name, get("sasl.login.callback.handler.class")) {
        return crate::aws::msk::check_options(&options).map(|()| SaslCredentials::AwsIam);
    }
    let mechanism = mechanism(name)?;
    if mechanism == Mechanism::OauthBearer {
        return TokenSource::of(get, &options).map(SaslCredentials::Token);
    }

    let name = get("sasl.username").map(str::to_owned);
    let name = name.or_else(|| options.remove("username"));
    let password = get("sasl.password").map(str::to_owned);
    let password = password.or_else(|| options.remove("password"));
    let is_token = options
        .get("tokenauth")
        .is_some_and(|value| value.eq_ignore_ascii_case("true"));

    Ok(SaslCredentials::Password {
        mechanism,
        is_token,
        name: name
            .ok_or("SASL authentication requires sasl.username, or username in sasl.jaas.config")?,
        password: password
            .ok_or("SASL authentication requires sasl.password, or password in sasl.jaas.config")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str) -> Result<Security, String> {
        let pairs = text.lines().filter_map(|line| line.split_once('='));
        let pairs: Vec<_> = pairs
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect();
        Security::of(&pairs)
    }

    #[test]
    fn java_and_librdkafka_names_both_configure_sasl() {
        for text in [
            "security.protocol=sasl_plaintext\nsasl.mechanisms=PLAIN\nsasl.username=a\nsasl.password=b",
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
             sasl.jaas.config=x.PlainLoginModule required username=\"a\" password=\"b\";",
        ] {
            let sasl = of(text)
                .map(|security| security.sasl)
                .unwrap()
                .expect("SASL is configured");
            let SaslCredentials::Password {
                mechanism,
                name,
                password,
                is_token: false,
            } = sasl
            else {
                panic!("a password is given");
            };
            assert_eq!(
                (mechanism, &*name, &*password),
                (Mechanism::Plain, "a", "b")
            );
        }
        let plain = of("acks=all").unwrap();
        assert!(plain.tls.is_none() && plain.sasl.is_none());
    }

    #[test]
    fn invalid_settings_are_explained() {
        for (text, expected) in [
            ("security.protocol=TLS", "use PLAINTEXT, SSL"),
            ("security.protocol=SASL_PLAINTEXT", "use one of PLAIN"),
            (
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER",
                "OAUTHBEARER needs a token",
            ),
            (
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN",
                "requires sasl.username",
            ),
            (
                "security.protocol=SSL\nssl.ca.location=/nowhere/ca.pem",
                "/nowhere/ca.pem cannot be read",
            ),
            (
                "enable.ssl.certificate.verification=false",
                "always verified",
            ),
        ] {
            let error = of(text).expect_err(text);
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn tokenauth_ignores_case() {
        let text = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n\
                    sasl.jaas.config=x.ScramLoginModule required username=\"a\" password=\"b\" \
                    tokenauth=\"True\";";
        let sasl = of(text).unwrap().sasl;
        assert!(matches!(
            sasl,
            Some(SaslCredentials::Password { is_token: true, .. })
        ));
    }
}
