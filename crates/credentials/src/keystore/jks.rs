//! JKS, Java's own format until version 9: entries in a row, keys under a cipher made of SHA-1, and a digest of all.

use pkcs8::der::asn1::{AnyRef, ObjectIdentifier, OctetStringRef};
use pkcs8::der::{Decode, Reader as _, SliceReader};
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::{Contents, Identity, KeystoreError, Passwords};

/// Bytes of a SHA-1 digest, and of the salt of a key.
const DIGEST: usize = 20;
/// What Sun's engineers put between password and entries.
const PEPPER: &[u8] = b"Mighty Aphrodite";
/// The cipher of keys.
const KEY_PROTECTOR: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.4.1.42.2.17.1.1");

/// What somebody opens a store for. A truststore's keys need no password.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wanted {
    Keys,
    Certificates,
}

pub(super) fn open(
    bytes: &[u8],
    passwords: Passwords<'_>,
    wanted: Wanted,
) -> Result<Contents, KeystoreError> {
    let Some((body, digest)) = bytes.split_last_chunk::<DIGEST>() else {
        return Err(short());
    };
    if let Some(password) = passwords.store {
        let found = sha1(&[&utf16(password), PEPPER, body]);
        if found != *digest {
            return Err(KeystoreError::Password);
        }
    }
    let mut reader = Reader(body);
    let _magic = reader.number()?;
    let version = reader.number()?;
    let mut contents = Contents::default();
    // A number in the file reserves no memory: each entry has to be there.
    for _ in 0..reader.number()? {
        let tag = reader.number()?;
        let _alias = reader.text()?;
        let _created = reader.take(8)?;
        match tag {
            1 => {
                let key = reader.long()?;
                let mut chain = Vec::new();
                for _ in 0..reader.number()? {
                    chain.push(reader.certificate(version)?);
                }
                contents.trusted.extend(chain.first().cloned());
                if wanted == Wanted::Keys {
                    let password = passwords.key.or(passwords.store);
                    let key = decrypt(key, password.ok_or(KeystoreError::NoPassword)?)?;
                    contents.identities.push(Identity { chain, key });
                }
            }
            2 => contents.trusted.push(reader.certificate(version)?),
            _ => {
                return Err(KeystoreError::Damaged(format!(
                    "unknown JKS entry type {tag}"
                )));
            }
        }
    }
    Ok(contents)
}

fn short() -> KeystoreError {
    KeystoreError::Damaged("unexpected end of file".to_owned())
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], KeystoreError> {
        let (taken, rest) = self.0.split_at_checked(length).ok_or_else(short)?;
        self.0 = rest;
        Ok(taken)
    }

    fn number(&mut self) -> Result<u32, KeystoreError> {
        let bytes = self.take(4)?.first_chunk().ok_or_else(short)?;
        Ok(u32::from_be_bytes(*bytes))
    }

    fn text(&mut self) -> Result<&'a [u8], KeystoreError> {
        let bytes = self.take(2)?.first_chunk().ok_or_else(short)?;
        self.take(usize::from(u16::from_be_bytes(*bytes)))
    }

    fn long(&mut self) -> Result<&'a [u8], KeystoreError> {
        let length = usize::try_from(self.number()?).map_err(|_huge| short())?;
        self.take(length)
    }

    fn certificate(&mut self, version: u32) -> Result<CertificateDer<'static>, KeystoreError> {
        if version >= 2 {
            let _kind = self.text()?;
        }
        Ok(CertificateDer::from(self.long()?.to_vec()))
    }
}

/// A password as Java hashes it.
fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

fn sha1(parts: &[&[u8]]) -> [u8; DIGEST] {
    let mut context = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    parts.iter().for_each(|part| context.update(part));
    let mut digest = [0; DIGEST];
    digest.copy_from_slice(context.finish().as_ref());
    digest
}

/// Takes a key out of Sun's cipher: what is hashed with the password again and again is laid over it.
fn decrypt(der: &[u8], password: &str) -> Result<PrivateKeyDer<'static>, KeystoreError> {
    let hidden = protected(der).map_err(|error| KeystoreError::Damaged(error.to_string()))?;
    let (salt, rest) = hidden.split_at_checked(DIGEST).ok_or_else(short)?;
    let (hidden, digest) = rest.split_last_chunk::<DIGEST>().ok_or_else(short)?;
    let password = utf16(password);
    let mut over = sha1(&[&password, salt]);
    let mut plain = Vec::with_capacity(hidden.len());
    for block in hidden.chunks(DIGEST) {
        plain.extend(block.iter().zip(over).map(|(byte, over)| byte ^ over));
        over = sha1(&[&password, &over]);
    }
    if sha1(&[&password, &plain]) != *digest {
        return Err(KeystoreError::KeyPassword);
    }
    Ok(PrivatePkcs8KeyDer::from(plain).into())
}

/// What is inside of `SEQUENCE { SEQUENCE { cipher, parameters }, OCTET STRING }`.
fn protected(der: &[u8]) -> pkcs8::der::Result<&[u8]> {
    let mut reader = SliceReader::new(der)?;
    reader.sequence(|inner| {
        let cipher = inner.sequence(|cipher| {
            let name = ObjectIdentifier::decode(cipher)?;
            let _parameters = Option::<AnyRef<'_>>::decode(cipher)?;
            Ok::<_, pkcs8::der::Error>(name)
        })?;
        if cipher != KEY_PROTECTOR {
            return Err(pkcs8::der::ErrorKind::OidUnknown { oid: cipher }.into());
        }
        let hidden: &OctetStringRef = Decode::decode(inner)?;
        Ok(hidden.as_bytes())
    })
}
