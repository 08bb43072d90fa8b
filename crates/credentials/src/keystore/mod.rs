//! Keystores and truststores in PEM, PKCS12 and JKS. The format is detected from the content,
//! because `keytool` writes PKCS12 even to files named `.jks`.

mod ec_key;
mod jks;
mod pem;
mod pkcs12;
mod system_roots;

use rustls::pki_types::{CertificateDer, PrivateKeyDer};

pub use self::pem::inline_pem;
pub use self::system_roots::system_certificates;

/// The magic bytes of a JKS file.
pub const JKS: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];

/// A private key with its certificate chain.
#[derive(Debug)]
pub struct Identity {
    /// The chain, with the leaf certificate first.
    pub chain: Vec<CertificateDer<'static>>,
    /// The private key of the leaf certificate.
    pub key: PrivateKeyDer<'static>,
}

/// The passwords of a store.
#[derive(Clone, Copy, Default)]
pub struct Passwords<'a> {
    /// `ssl.keystore.password`, `ssl.truststore.password`.
    pub store: Option<&'a str>,
    /// `ssl.key.password`; defaults to the store's password.
    pub key: Option<&'a str>,
}

impl std::fmt::Debug for Passwords<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Passwords")
    }
}

/// An error in reading a store.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeystoreError {
    /// The format is not recognized.
    #[error("unknown keystore format; expected PEM, PKCS12 or JKS")]
    Unknown,
    /// The store's password is wrong.
    #[error("the store's password is wrong, or the store is corrupt")]
    Password,
    /// The key is encrypted, and no password was given.
    #[error("the private key is encrypted; set ssl.key.password")]
    NoPassword,
    /// The key's password is wrong.
    #[error("cannot decrypt the private key; check ssl.key.password")]
    KeyPassword,
    /// The cipher or its parameters are not supported.
    #[error(
        "the key or store is encrypted with an unsupported algorithm; convert a key with `openssl pkcs8 -topk8 -v2 aes256`, and a store with `keytool -importkeystore`"
    )]
    Encryption,
    /// The store is truncated or malformed.
    #[error("the store is corrupt: {0}")]
    Damaged(String),
    /// The store has no private key.
    #[error("the keystore contains no private key")]
    NoKey,
    /// The store has no certificate.
    #[error("the store contains no certificate")]
    NoCertificate,
}

#[derive(Debug, Default)]
struct Contents {
    identities: Vec<Identity>,
    /// The certificates trusted when this is a truststore. As in Java, they include the certificate
    /// of each key.
    trusted: Vec<CertificateDer<'static>>,
}

/// Reads the first key of a keystore, with its chain.
///
/// # Errors
/// The store cannot be opened, or lacks a key or its certificate.
pub fn identity(bytes: &[u8], passwords: Passwords<'_>) -> Result<Identity, KeystoreError> {
    let found = open(bytes, passwords)?.identities.into_iter().next();
    let identity = found.ok_or(KeystoreError::NoKey)?;
    if identity.chain.is_empty() {
        return Err(KeystoreError::NoCertificate);
    }
    let Identity { chain, key } = identity;
    let key = ec_key::with_public_key(key, chain.first());
    Ok(Identity { chain, key })
}

/// Reads all certificates of a truststore.
///
/// # Errors
/// The store cannot be opened, or has no certificate.
pub fn trusted(
    bytes: &[u8],
    password: Option<&str>,
) -> Result<Vec<CertificateDer<'static>>, KeystoreError> {
    let passwords = Passwords {
        store: password,
        key: None,
    };
    let found = match kind(bytes)? {
        Kind::Pem => pem::certificates(bytes)?,
        Kind::Pkcs12 => pkcs12::open(bytes, passwords)?.trusted,
        Kind::Jks => jks::open(bytes, passwords, jks::Purpose::Certificates)?.trusted,
    };
    if found.is_empty() {
        return Err(KeystoreError::NoCertificate);
    }
    Ok(found)
}

fn open(bytes: &[u8], passwords: Passwords<'_>) -> Result<Contents, KeystoreError> {
    match kind(bytes)? {
        Kind::Pem => pem::open(bytes, passwords),
        Kind::Pkcs12 => pkcs12::open(bytes, passwords),
        Kind::Jks => jks::open(bytes, passwords, jks::Purpose::Keys),
    }
}

enum Kind {
    Pem,
    Pkcs12,
    Jks,
}

fn kind(bytes: &[u8]) -> Result<Kind, KeystoreError> {
    /// First byte of a sequence in DER.
    const SEQUENCE: u8 = 0x30;
    if bytes.starts_with(&JKS) {
        Ok(Kind::Jks)
    } else if bytes.first() == Some(&SEQUENCE) {
        Ok(Kind::Pkcs12)
    } else if bytes
        .windows(pem::BEGIN.len())
        .any(|text| text == pem::BEGIN)
    {
        Ok(Kind::Pem)
    } else {
        Err(KeystoreError::Unknown)
    }
}
