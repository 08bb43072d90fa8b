//! Keys on elliptic curves as Java stores them lack their public half, which the library for TLS wants: the certificate has it.

use pkcs8::PrivateKeyInfoRef;
use pkcs8::der::asn1::{AnyRef, ObjectIdentifier, OctetStringRef};
use pkcs8::der::{Decode, Encode, Reader, SliceReader, Tag, TagNumber, Tagged};
use pkcs8::spki::SubjectPublicKeyInfoRef;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use x509_parser::parse_x509_certificate;

/// Keys on curves.
const CURVES: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.2.1");

/// The field `publicKey` of an `ECPrivateKey` (RFC 5915).
const PUBLIC: Tag = Tag::ContextSpecific {
    constructed: true,
    number: TagNumber(1),
};

/// Adds the public half of a key if that lacks.
pub(super) fn completed(
    key: PrivateKeyDer<'static>,
    certificate: Option<&CertificateDer<'_>>,
) -> PrivateKeyDer<'static> {
    let complete = certificate.and_then(|certificate| complete(&key, certificate));
    complete.unwrap_or(key)
}

fn complete(
    key: &PrivateKeyDer<'_>,
    certificate: &CertificateDer<'_>,
) -> Option<PrivateKeyDer<'static>> {
    let PrivateKeyDer::Pkcs8(key) = key else {
        return None;
    };
    let key = PrivateKeyInfoRef::from_der(key.secret_pkcs8_der()).ok()?;
    if key.algorithm.oid != CURVES {
        return None;
    }
    let mut reader = SliceReader::new(key.private_key.as_bytes()).ok()?;
    let half = reader.sequence(|inner| {
        let _version = u8::decode(inner)?;
        let secret: &OctetStringRef = Decode::decode(inner)?;
        let mut is_whole = false;
        while !inner.is_finished() {
            let tag = AnyRef::decode(inner)?.tag();
            is_whole |= tag.number() == TagNumber(1) && tag.is_context_specific();
        }
        Ok::<_, pkcs8::der::Error>((!is_whole).then_some(secret.as_bytes()))
    });
    let secret = half.ok()??;
    let (_, certificate) = parse_x509_certificate(certificate).ok()?;
    let public = SubjectPublicKeyInfoRef::from_der(certificate.public_key().raw).ok()?;
    let whole = encode(&key, secret, &public).ok()?;
    Some(PrivatePkcs8KeyDer::from(whole).into())
}

fn encode(
    key: &PrivateKeyInfoRef<'_>,
    secret: &[u8],
    public: &SubjectPublicKeyInfoRef<'_>,
) -> pkcs8::der::Result<Vec<u8>> {
    let fields = [
        1_u8.to_der()?,
        OctetStringRef::new(secret)?.to_der()?,
        AnyRef::new(PUBLIC, &public.subject_public_key.to_der()?)?.to_der()?,
    ];
    let inner = AnyRef::new(Tag::Sequence, &fields.concat())?.to_der()?;
    PrivateKeyInfoRef::new(key.algorithm, OctetStringRef::new(&inner)?).to_der()
}
