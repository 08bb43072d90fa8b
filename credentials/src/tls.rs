//! What a listener with TLS is made of.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::version::{TLS12, TLS13};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, RootCertStore,
    ServerConfig, SignatureScheme, SupportedProtocolVersion,
};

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
    let verifier = verifier(&provider, demands.certificates, demands.trusted)?;
    let config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions)
        .map_err(|error| TlsError::Key(error.to_string()))?
        .with_client_cert_verifier(verifier)
        .with_single_cert(identity.chain, identity.key)
        .map_err(|error| TlsError::Key(error.to_string()))?;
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

fn verifier(
    provider: &Arc<CryptoProvider>,
    wanted: ClientCertificates,
    trusted: Vec<CertificateDer<'static>>,
) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    if wanted == ClientCertificates::None {
        return Ok(WebPkiClientVerifier::no_client_auth());
    }
    if trusted.is_empty() {
        return Err(TlsError::NoTruststore);
    }
    let mut roots = RootCertStore::empty();
    for one in &trusted {
        roots
            .add(one.clone())
            .map_err(|error| TlsError::Trusted(error.to_string()))?;
    }
    let builder =
        WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(provider));
    let builder = match wanted {
        ClientCertificates::Requested => builder.allow_unauthenticated(),
        ClientCertificates::None | ClientCertificates::Required => builder,
    };
    let by_chain = builder
        .build()
        .map_err(|error| TlsError::Trusted(error.to_string()))?;
    Ok(Arc::new(Verifier { trusted, by_chain }))
}

/// Takes who is in the truststore himself, as Java does: a certificate that signed itself vouches for nobody else.
#[derive(Debug)]
struct Verifier {
    trusted: Vec<CertificateDer<'static>>,
    by_chain: Arc<dyn ClientCertVerifier>,
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.by_chain.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.by_chain.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        if self.trusted.iter().any(|one| one == end_entity) {
            return Ok(ClientCertVerified::assertion());
        }
        self.by_chain
            .verify_client_cert(end_entity, intermediates, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.by_chain.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.by_chain.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.by_chain.supported_verify_schemes()
    }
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
    let by_chain =
        WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider));
    let by_chain = by_chain
        .build()
        .map_err(|error| TlsError::Trusted(error.to_string()))?;
    let verifier = Arc::new(ServerVerifier { proof, by_chain });
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13, &TLS12])
        .map_err(|error| TlsError::Key(error.to_string()))?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let config = match identity {
        Some(Identity { chain, key }) => builder
            .with_client_auth_cert(chain, key)
            .map_err(|error| TlsError::Key(error.to_string()))?,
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

/// Takes a server that is in the truststore itself, as Java does, and any name if nobody cares.
#[derive(Debug)]
struct ServerVerifier {
    proof: ServerProof,
    by_chain: Arc<WebPkiServerVerifier>,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let known = if self.proof.trusted.iter().any(|one| one == end_entity) {
            let parsed = ParsedCertificate::try_from(end_entity)?;
            verify_server_name(&parsed, server_name).map(|()| ServerCertVerified::assertion())
        } else {
            // The name is looked at last.
            self.by_chain.verify_server_cert(
                end_entity,
                intermediates,
                server_name,
                ocsp_response,
                now,
            )
        };
        match known {
            Err(rustls::Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if !self.proof.by_name => Ok(ServerCertVerified::assertion()),
            known => known,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.by_chain.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.by_chain.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.by_chain.supported_verify_schemes()
    }
}
