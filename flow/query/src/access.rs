//! TLS and passwords of the listeners.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use pgwire::api::auth::sasl::scram::{SCRAM_ITERATIONS, gen_salted_password, random_nonce};
use pgwire::api::auth::{AuthSource, LoginInfo, Password};
use pgwire::error::PgWireResult;
use ring::hmac;
use subtle::ConstantTimeEq;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ServerConfig, crypto};

use crate::{Authenticator, Interpreter};

/// What the listeners require of clients. By default, nothing.
#[derive(Clone, Default)]
pub struct Access {
    pub(crate) tls: Option<TlsAcceptor>,
    pub(crate) users: Option<Arc<Users>>,
    pub(crate) accounts: Option<Arc<dyn Authenticator>>,
    pub(crate) interpreter: Option<Arc<dyn Interpreter>>,
}

impl Access {
    /// Lets the clients of the PostgreSQL listener run more than plain queries.
    pub fn interpret_with(&mut self, interpreter: Arc<dyn Interpreter>) {
        self.interpreter = Some(interpreter);
    }

    /// Requires a user that `accounts` signs in. Its account replaces the listener's engine and
    /// interpreter.
    pub fn require_accounts(&mut self, accounts: Arc<dyn Authenticator>) {
        self.accounts = Some(accounts);
    }

    /// Requires TLS, with a certificate chain and its key from PEM files.
    pub fn require_tls(&mut self, certificate: &Path, key: &Path) -> Result<(), String> {
        let chain = CertificateDer::pem_file_iter(certificate)
            .and_then(Iterator::collect)
            .map_err(|cause| {
                format!(
                    "cannot read certificates from {}: {cause}",
                    certificate.display()
                )
            })?;
        let pem = std::fs::read(key)
            .map_err(|cause| format!("cannot read {}: {cause}", key.display()))?;
        // The parser's error may quote the key.
        let secret = PrivateKeyDer::from_pem_slice(&pem)
            .map_err(|_| format!("{} holds no unencrypted PEM private key", key.display()))?;
        #[expect(deprecated, reason = "the project uses ring throughout")]
        let config =
            ServerConfig::builder_with_provider(Arc::new(crypto::ring::default_provider()))
                .with_safe_default_protocol_versions()
                .and_then(|builder| {
                    builder
                        .with_no_client_auth()
                        .with_single_cert(chain, secret)
                })
                .map_err(|cause| {
                    format!(
                        "cannot use the certificate {}: {cause}",
                        certificate.display()
                    )
                })?;
        self.tls = Some(Arc::new(config).into());
        Ok(())
    }

    /// Requires one of these names and its password.
    pub fn require_users(&mut self, passwords: BTreeMap<String, String>) {
        let mut users = Users {
            key: hmac::Key::new(hmac::HMAC_SHA256, random_nonce().as_bytes()),
            hashes: BTreeMap::new(),
        };
        for (name, password) in passwords {
            let hash = users.hash(&name, &password);
            users.hashes.insert(name, hash);
        }
        self.users = Some(Arc::new(users));
    }
}

/// Unknown names get a salt and a hash too, so that responses do not tell which names exist.
pub(crate) struct Users {
    key: hmac::Key,
    hashes: BTreeMap<String, Vec<u8>>,
}

impl Users {
    fn derive(&self, purpose: &str, name: &str) -> Vec<u8> {
        hmac::sign(&self.key, format!("{purpose}:{name}").as_bytes())
            .as_ref()
            .to_vec()
    }

    fn hash(&self, name: &str, password: &str) -> Vec<u8> {
        gen_salted_password(password, &self.derive("salt", name), SCRAM_ITERATIONS)
    }

    fn expected(&self, name: &str) -> Vec<u8> {
        let decoy = self.derive("decoy", name);
        self.hashes.get(name).cloned().unwrap_or(decoy)
    }

    pub(crate) fn verify(&self, name: &str, password: &str) -> bool {
        self.hash(name, password).ct_eq(&self.expected(name)).into()
    }
}

impl std::fmt::Debug for Users {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.hashes.keys()).finish()
    }
}

#[expect(
    elided_lifetimes_in_paths,
    reason = "the signature must be written as in the trait"
)]
#[async_trait]
impl AuthSource for Users {
    async fn get_password(&self, login: &LoginInfo) -> PgWireResult<Password> {
        let name = login.user().unwrap_or_default();
        Ok(Password::new(
            Some(self.derive("salt", name)),
            self.expected(name),
        ))
    }
}
