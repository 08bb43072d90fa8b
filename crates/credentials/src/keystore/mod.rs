//! Keystores and truststores: PEM, PKCS12 and JKS, told by their first bytes. `keytool` writes PKCS12 into files that are called `.jks`.

mod curve;
mod jks;
mod machine;
mod pem;
mod pkcs12;

use rustls::pki_types::{CertificateDer, PrivateKeyDer};

pub use self::machine::of_this_machine;
pub use self::pem::inline_pem;

/// First bytes of a store in Java's own format.
pub const JKS: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];

/// A private key with its certificate and those above it.
#[derive(Debug)]
pub struct Identity {
    /// The own certificate first.
    pub chain: Vec<CertificateDer<'static>>,
    /// Its key.
    pub key: PrivateKeyDer<'static>,
}

/// What opens a store.
#[derive(Clone, Copy, Default)]
pub struct Passwords<'a> {
    /// `ssl.keystore.password`, `ssl.truststore.password`.
    pub store: Option<&'a str>,
    /// `ssl.key.password`; that of the store if there is none.
    pub key: Option<&'a str>,
}

impl std::fmt::Debug for Passwords<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Passwords")
    }
}

/// Why a store gives nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeystoreError {
    /// Its first bytes are those of no store.
    #[error("unknown keystore format; expected PEM, PKCS12 or JKS")]
    Unknown,
    /// The password opens nothing.
    #[error("the store's password is wrong, or the store is corrupt")]
    Password,
    /// A key is encrypted, and nobody said with what.
    #[error("the private key is encrypted; set ssl.key.password")]
    NoPassword,
    /// The key's own password opens nothing.
    #[error("cannot decrypt the private key; check ssl.key.password")]
    KeyPassword,
    /// The cipher, or its parameters.
    #[error(
        "the key or store is encrypted with an unsupported algorithm; convert a key with `openssl pkcs8 -topk8 -v2 aes256`, and a store with `keytool -importkeystore`"
    )]
    Encryption,
    /// It ends too early, or says what cannot be.
    #[error("the store is corrupt: {0}")]
    Damaged(String),
    /// Nothing to prove who one is.
    #[error("the keystore contains no private key")]
    NoKey,
    /// Nothing to know others by.
    #[error("the store contains no certificate")]
    NoCertificate,
}

/// What a store holds.
#[derive(Debug, Default)]
struct Contents {
    identities: Vec<Identity>,
    /// What it trusts as a truststore. As in Java, that includes the certificate of each key.
    trusted: Vec<CertificateDer<'static>>,
}

/// Takes the first key of a keystore.
///
/// # Errors
/// There is none, or it does not open.
pub fn identity(bytes: &[u8], passwords: Passwords<'_>) -> Result<Identity, KeystoreError> {
    let found = open(bytes, passwords)?.identities.into_iter().next();
    let identity = found.ok_or(KeystoreError::NoKey)?;
    if identity.chain.is_empty() {
        return Err(KeystoreError::NoCertificate);
    }
    let Identity { chain, key } = identity;
    let key = curve::completed(key, chain.first());
    Ok(Identity { chain, key })
}

/// Takes all certificates of a truststore.
///
/// # Errors
/// There is none, or it does not open.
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
        Kind::Jks => jks::open(bytes, passwords, jks::Wanted::Certificates)?.trusted,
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
        Kind::Jks => jks::open(bytes, passwords, jks::Wanted::Keys),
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
