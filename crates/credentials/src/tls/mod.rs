//! TLS configurations for listeners and clients.
//!
//! `verifier` checks the certificates of the other side, `leaf` adapts legacy certificates for it, and `explain` words its errors.

mod explain;
mod leaf;
mod verifier;

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::CertificateDer;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, RootCertStore, ServerConfig, SupportedProtocolVersion};

pub use self::explain::{explain, explain_io};
use self::leaf::Leaf;
use self::verifier::{ClientVerifier, ServerVerifier, Truststore};
use crate::keystore::Identity;

/// Whether clients show a certificate: `ssl.client.auth`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientCertificates {
    /// Nobody asks for one.
    #[default]
    None,
    /// Who has none comes in, too.
    Requested,
    /// Nobody comes in without.
    Required,
}

/// What a listener asks of those who connect.
#[derive(Debug, Default)]
pub struct Demands {
    /// Whether they show who they are.
    pub certificates: ClientCertificates,
    /// Whose certificates count, and whom they vouch for.
    pub trusted: Vec<CertificateDer<'static>>,
    /// Whether a certificate for `serverAuth` alone is enough, as that of a node that connects to another.
    pub accepts_server_certificates: bool,
    /// `ssl.enabled.protocols`; all if there is none.
    pub protocols: Vec<String>,
    /// `ssl.cipher.suites` under their official names; all if there is none.
    pub ciphers: Vec<String>,
}

/// Why there can be no such listener.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TlsError {
    /// A key that the library does not take.
    #[error("{0}: supported keys are RSA with 2048 to 4096 bits, P-256, P-384 and Ed25519")]
    Key(String),
    /// The certificate is for another key.
    #[error("the private key does not match the first certificate of the chain")]
    KeyMismatch,
    /// The own certificate cannot be used.
    #[error("{0}")]
    Certificate(String),
    /// Nothing that was asked for is there.
    #[error("none of {0} is supported; choose from {1}")]
    Nothing(String, String),
    /// Certificates are asked for that nobody could vouch for.
    #[error("client authentication (mTLS) needs a truststore; set ssl.truststore.location")]
    NoTruststore,
    /// A certificate of the truststore.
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

/// Makes what all connections of a listener share.
///
/// # Errors
/// What was asked for is not to be had.
pub fn server(identity: Identity, demands: Demands) -> Result<Arc<ServerConfig>, TlsError> {
    let mut provider = (*provider()).clone();
    if !demands.ciphers.is_empty() {
        let all = names(&provider);
        let wanted = |name: &String| demands.ciphers.contains(name);
        provider
            .cipher_suites
            .retain(|suite| wanted(&official(suite.suite())));
        if provider.cipher_suites.is_empty() {
            return Err(TlsError::Nothing(demands.ciphers.join(", "), all));
        }
    }
    let provider = Arc::new(provider);
    let versions = versions(&demands.protocols)?;
    let identity = certified(identity, &provider)?;
    let ciphers = demands.ciphers.join(", ");
    let verifier = verifier(&provider, demands)?;
    let config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions)
        .map_err(|_no_suite| {
            TlsError::Nothing(ciphers, "the suites of the enabled protocols".to_owned())
        })?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(identity);
    Ok(Arc::new(config))
}

/// The name of a suite in the registry of such names, which Java uses, too.
fn official(suite: rustls::CipherSuite) -> String {
    suite
        .as_str()
        .unwrap_or_default()
        .replacen("TLS13_", "TLS_", 1)
}

fn names(provider: &CryptoProvider) -> String {
    let names = provider.cipher_suites.iter();
    let names: Vec<_> = names.map(|suite| official(suite.suite())).collect();
    names.join(", ")
}

fn versions(wanted: &[String]) -> Result<Vec<&'static SupportedProtocolVersion>, TlsError> {
    const SERVED: [(&str, &SupportedProtocolVersion); 2] =
        [("TLSv1.3", &TLS13), ("TLSv1.2", &TLS12)];
    let is_wanted = |name: &str| wanted.is_empty() || wanted.iter().any(|wanted| wanted == name);
    let served = SERVED.iter().filter(|(name, _)| is_wanted(name));
    let found: Vec<_> = served.map(|(_, version)| *version).collect();
    if found.is_empty() {
        let all = SERVED.map(|(name, _)| name).join(", ");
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
    let leaf = chain.first().map(|own| Leaf::new(own).into_certificate());
    let matched = CertifiedKey::new(leaf.into_iter().collect(), Arc::clone(&key)).keys_match();
    match matched {
        Ok(()) => Ok(Arc::new(CertifiedKey::new(chain, key).into())),
        Err(rustls::Error::InconsistentKeys(_)) => Err(TlsError::KeyMismatch),
        Err(error) => Err(TlsError::Certificate(explain(&error))),
    }
}

fn verifier(
    provider: &CryptoProvider,
    demands: Demands,
) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    if demands.certificates == ClientCertificates::None {
        return Ok(WebPkiClientVerifier::no_client_auth());
    }
    if demands.trusted.is_empty() {
        return Err(TlsError::NoTruststore);
    }
    let mut roots = RootCertStore::empty();
    for one in &demands.trusted {
        roots
            .add(one.clone())
            .map_err(|error| TlsError::Trusted(explain(&error)))?;
    }
    Ok(Arc::new(ClientVerifier {
        hints: roots.subjects(),
        truststore: Truststore::new(demands.trusted, roots, provider),
        is_mandatory: demands.certificates == ClientCertificates::Required,
        accepts_server_certificates: demands.accepts_server_certificates,
    }))
}

/// How a client knows a server.
#[derive(Debug)]
pub struct ServerProof {
    /// Whose certificates count, and whom they vouch for.
    pub trusted: Vec<CertificateDer<'static>>,
    /// Whether the certificate has to name the host: `ssl.endpoint.identification.algorithm`.
    pub by_name: bool,
}

/// Makes what all connections of a client share.
///
/// # Errors
/// What was asked for is not to be had.
pub fn client(
    proof: ServerProof,
    identity: Option<Identity>,
) -> Result<Arc<ClientConfig>, TlsError> {
    let provider = provider();
    let mut roots = RootCertStore::empty();
    for one in &proof.trusted {
        // A machine's store may have some that are of no use; one is enough.
        let _unusable = roots.add(one.clone());
    }
    if roots.is_empty() {
        return Err(TlsError::Trusted("none of them can be parsed".to_owned()));
    }
    let verifier = Arc::new(ServerVerifier {
        truststore: Truststore::new(proof.trusted, roots, &provider),
        by_name: proof.by_name,
    });
    let identity = identity.map(|own| certified(own, &provider)).transpose()?;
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

/// A client configuration that rejects every server, for libraries that require one even for plaintext.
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
