//! TLS configurations for listeners and clients.
//!
//! `verifier` checks the peer's certificates, `leaf` adapts legacy certificates for it, and
//! `explain` describes its errors.

mod explain;
mod leaf;
mod verifier;

use std::sync::Arc;

use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::CertificateDer;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, RootCertStore, ServerConfig, SupportedProtocolVersion};

pub use self::explain::{explain, explain_io};
use self::leaf::Leaf;
use self::verifier::{AnyServer, ClientVerifier, ServerVerifier, Truststore};
use crate::keystore::Identity;

/// Whether clients must present a certificate: `ssl.client.auth`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientCertificates {
    /// No certificate is requested.
    #[default]
    None,
    /// A certificate is requested, but optional.
    Requested,
    /// A certificate is required.
    Required,
}

/// The TLS options of a listener.
#[derive(Debug, Default)]
pub struct ListenerOptions {
    /// Whether clients must present a certificate.
    pub certificates: ClientCertificates,
    /// The truststore for client certificates.
    pub trusted: Vec<CertificateDer<'static>>,
    /// Whether to accept a certificate with only `serverAuth` usage, such as that of another node.
    pub accepts_server_certificates: bool,
    /// `ssl.enabled.protocols`; all if empty.
    pub protocols: Vec<String>,
    /// `ssl.cipher.suites`, by their IANA names; all if empty.
    pub ciphers: Vec<String>,
}

/// An invalid TLS configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TlsError {
    /// The TLS library does not support the private key.
    #[error("{0}: supported keys are RSA with 2048 to 4096 bits, P-256, P-384 and Ed25519")]
    Key(String),
    /// The certificate is for another key.
    #[error("the private key does not match the first certificate of the chain")]
    KeyMismatch,
    /// The local certificate cannot be used.
    #[error("{0}")]
    Certificate(String),
    /// None of the requested protocols or cipher suites is supported.
    #[error("none of {0} is supported; choose from {1}")]
    Nothing(String, String),
    /// Client authentication is enabled without a truststore.
    #[error("client authentication (mTLS) needs a truststore; set ssl.truststore.location")]
    NoTruststore,
    /// A certificate in the truststore is invalid.
    #[error("invalid certificate in the truststore: {0}")]
    Trusted(String),
}

fn provider() -> Arc<CryptoProvider> {
    #[expect(
        deprecated,
        reason = "the other library has a post-quantum key exchange, and 10 MB of C"
    )]
    Arc::new(ring::default_provider())
}

/// Builds the TLS configuration of a listener.
///
/// # Errors
/// The identity or truststore is unusable, or no requested protocol or cipher suite is supported.
pub fn server(identity: Identity, options: ListenerOptions) -> Result<Arc<ServerConfig>, TlsError> {
    let mut provider = (*provider()).clone();
    if !options.ciphers.is_empty() {
        let all = names(&provider);
        let wanted = |name: &String| options.ciphers.contains(name);
        provider
            .cipher_suites
            .retain(|suite| wanted(&iana_name(suite.suite())));
        if provider.cipher_suites.is_empty() {
            return Err(TlsError::Nothing(options.ciphers.join(", "), all));
        }
    }

    let provider = Arc::new(provider);
    let versions = versions(&options.protocols)?;
    let identity = certified(identity, &provider)?;
    let ciphers = options.ciphers.join(", ");
    let verifier = verifier(&provider, options)?;
    let config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions)
        .map_err(|_no_suite| {
            TlsError::Nothing(ciphers, "the suites of the enabled protocols".to_owned())
        })?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(identity);
    Ok(Arc::new(config))
}

/// The IANA name of a cipher suite, which Java uses too.
fn iana_name(suite: rustls::CipherSuite) -> String {
    suite
        .as_str()
        .unwrap_or_default()
        .replacen("TLS13_", "TLS_", 1)
}

fn names(provider: &CryptoProvider) -> String {
    let names = provider.cipher_suites.iter();
    let names: Vec<_> = names.map(|suite| iana_name(suite.suite())).collect();
    names.join(", ")
}

fn versions(wanted: &[String]) -> Result<Vec<&'static SupportedProtocolVersion>, TlsError> {
    const SUPPORTED: [(&str, &SupportedProtocolVersion); 2] =
        [("TLSv1.3", &TLS13), ("TLSv1.2", &TLS12)];
    let is_wanted = |name: &str| wanted.is_empty() || wanted.iter().any(|wanted| wanted == name);
    let enabled = SUPPORTED.iter().filter(|(name, _)| is_wanted(name));
    let found: Vec<_> = enabled.map(|(_, version)| *version).collect();
    if found.is_empty() {
        let all = SUPPORTED.map(|(name, _)| name).join(", ");
        return Err(TlsError::Nothing(wanted.join(", "), all));
    }
    Ok(found)
}

/// Loads the key, and checks that the first certificate belongs to it.
fn certified(
    identity: Identity,
    provider: &CryptoProvider,
) -> Result<Arc<SingleCertAndKey>, TlsError> {
    let Identity { chain, key } = identity;
    let key = provider.key_provider.load_private_key(key);
    let key = key.map_err(|error| TlsError::Key(error.to_string()))?;
    let leaf = chain
        .first()
        .map(|local| Leaf::new(local).into_certificate());
    let matched = CertifiedKey::new(leaf.into_iter().collect(), Arc::clone(&key)).keys_match();
    match matched {
        Ok(()) => Ok(Arc::new(CertifiedKey::new(chain, key).into())),
        Err(rustls::Error::InconsistentKeys(_)) => Err(TlsError::KeyMismatch),
        Err(error) => Err(TlsError::Certificate(explain(&error))),
    }
}

fn verifier(
    provider: &CryptoProvider,
    options: ListenerOptions,
) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    if options.certificates == ClientCertificates::None {
        return Ok(WebPkiClientVerifier::no_client_auth());
    }
    if options.trusted.is_empty() {
        return Err(TlsError::NoTruststore);
    }
    let mut roots = RootCertStore::empty();
    for certificate in &options.trusted {
        roots
            .add(certificate.clone())
            .map_err(|error| TlsError::Trusted(explain(&error)))?;
    }
    Ok(Arc::new(ClientVerifier {
        hints: roots.subjects(),
        truststore: Truststore::new(options.trusted, roots, provider),
        is_mandatory: options.certificates == ClientCertificates::Required,
        accepts_server_certificates: options.accepts_server_certificates,
    }))
}

/// The options by which a client verifies servers.
#[derive(Debug)]
pub struct ServerVerification {
    /// The truststore for server certificates.
    pub trusted: Vec<CertificateDer<'static>>,
    /// Whether the certificate has to name the host: `ssl.endpoint.identification.algorithm`.
    pub by_name: bool,
}

/// Builds the TLS configuration of a client.
///
/// # Errors
/// The identity or truststore is unusable.
pub fn client(
    verification: ServerVerification,
    identity: Option<Identity>,
) -> Result<Arc<ClientConfig>, TlsError> {
    let provider = provider();
    let mut roots = RootCertStore::empty();
    for certificate in &verification.trusted {
        // A system store may contain unusable certificates; one usable one is enough.
        let _unusable = roots.add(certificate.clone());
    }
    if roots.is_empty() {
        return Err(TlsError::Trusted("none of them can be parsed".to_owned()));
    }

    let verifier = Arc::new(ServerVerifier {
        truststore: Truststore::new(verification.trusted, roots, &provider),
        by_name: verification.by_name,
    });
    client_with(provider, verifier, identity)
}

/// Builds the TLS configuration of a client that encrypts, but accepts any server.
///
/// # Errors
/// The identity is unusable.
pub fn unverified_client(identity: Option<Identity>) -> Result<Arc<ClientConfig>, TlsError> {
    let provider = provider();
    let truststore = Truststore::new(Vec::new(), RootCertStore::empty(), &provider);
    client_with(provider, Arc::new(AnyServer { truststore }), identity)
}

fn client_with(
    provider: Arc<CryptoProvider>,
    verifier: Arc<dyn ServerCertVerifier>,
    identity: Option<Identity>,
) -> Result<Arc<ClientConfig>, TlsError> {
    let identity = identity
        .map(|local| certified(local, &provider))
        .transpose()?;
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13, &TLS12])
        .map_err(|error| TlsError::Key(error.to_string()))?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let config = match identity {
        Some(identity) => builder.with_client_cert_resolver(identity),
        None => builder.with_no_client_auth(),
    };
    Ok(Arc::new(config))
}

/// A client configuration that rejects every server, for libraries that require one even for
/// plaintext.
///
/// # Panics
/// Never: the provider supports TLS 1.3.
#[must_use]
pub fn trusting_nothing() -> ClientConfig {
    ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .expect("ring supports TLS 1.3")
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth()
}
