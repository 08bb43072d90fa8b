//! A certificate's subject as Java formats it (RFC 2253): the principal name in Kafka's ACLs.

use x509_parser::asn1_rs::{Any, FromDer, Tag};
use x509_parser::certificate::X509CertificateParser;
use x509_parser::nom::Parser;

/// Attribute types that have a keyword; all others appear as OIDs.
const KEYWORDS: [(&[u8], &str); 9] = [
    (&[0x55, 4, 3], "CN"),
    (&[0x55, 4, 6], "C"),
    (&[0x55, 4, 7], "L"),
    (&[0x55, 4, 8], "ST"),
    (&[0x55, 4, 9], "STREET"),
    (&[0x55, 4, 10], "O"),
    (&[0x55, 4, 11], "OU"),
    (
        &[0x09, 0x92, 0x26, 0x89, 0x93, 0xF2, 0x2C, 0x64, 1, 1],
        "UID",
    ),
    (
        &[0x09, 0x92, 0x26, 0x89, 0x93, 0xF2, 0x2C, 0x64, 1, 25],
        "DC",
    ),
];

/// Identifier octets of strings: UTF-8, printable, T.61, IA5, general, universal, BMP.
const STRING_TAGS: [u8; 7] = [12, 19, 20, 22, 27, 28, 30];

/// The subject of a certificate in DER; `None` if the certificate is malformed.
#[must_use]
pub fn subject(certificate: &[u8]) -> Option<String> {
    let mut parser = X509CertificateParser::new().with_deep_parse_extensions(false);
    let (_, certificate) = parser.parse(certificate).ok()?;
    // The parsed name omits malformed attributes, which could give two subjects one principal.
    let (_, subject) = Any::from_der(certificate.subject().as_raw()).ok()?;
    let mut names = Vec::new();
    for set in contents(subject.data, Tag::Set)? {
        let attributes = contents(set, Tag::Sequence)?.into_iter().map(attribute);
        names.push(attributes.collect::<Option<Vec<_>>>()?.join("+"));
    }
    names.reverse();
    Some(names.join(","))
}

/// The end of a certificate's validity, in seconds since 1970; `None` if it is malformed.
#[must_use]
pub fn not_after(certificate: &[u8]) -> Option<i64> {
    let mut parser = X509CertificateParser::new().with_deep_parse_extensions(false);
    let (_, certificate) = parser.parse(certificate).ok()?;
    Some(certificate.validity().not_after.timestamp())
}

/// The contents of consecutive elements, all of which must have `tag`.
fn contents(mut der: &[u8], tag: Tag) -> Option<Vec<&[u8]>> {
    let mut all = Vec::new();
    while !der.is_empty() {
        let (rest, element) = Any::from_der(der).ok()?;
        all.push((element.tag() == tag).then_some(element.data)?);
        der = rest;
    }
    Some(all)
}

fn attribute(der: &[u8]) -> Option<String> {
    let (der, kind) = Any::from_der(der).ok()?;
    let kind = (kind.tag() == Tag::Oid).then_some(kind.data)?;
    let (rest, value) = Any::from_der(der).ok()?;
    let encoded = der.strip_suffix(rest)?;
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == kind);
    if let Some((_, keyword)) = keyword
        && STRING_TAGS.contains(encoded.first()?)
    {
        let text = escaped(&String::from_utf8_lossy(value.data));
        return Some(format!("{keyword}={text}"));
    }
    let name = keyword.map_or_else(|| dotted_oid(kind), |(_, keyword)| (*keyword).to_owned());
    Some(format!("{name}=#{}", hex::encode(encoded)))
}

/// An OID in dotted form. The library's form is wrong from 2.40 on.
fn dotted_oid(content: &[u8]) -> String {
    let mut all: Vec<u64> = Vec::new();
    let mut number = 0_u64;
    for &byte in content {
        number = number << 7 | u64::from(byte & 0x7F);
        if byte & 0x80 == 0 {
            if all.is_empty() {
                let first = (number / 40).min(2);
                all.push(first);
                number -= first * 40;
            }
            all.push(number);
            number = 0;
        }
    }
    let all: Vec<String> = all.iter().map(u64::to_string).collect();
    all.join(".")
}

fn escaped(text: &str) -> String {
    let is_blank = |c: char| matches!(c, ' ' | '\r');
    let mut escaped = String::with_capacity(text.len());
    for (index, c) in text.char_indices() {
        let is_outside = is_blank(c)
            && (text[..index].chars().all(is_blank) || text[index..].chars().all(is_blank));
        if c == '\0' {
            escaped.push_str("\\00");
            continue;
        }
        if is_outside || ",=+<>#;\"\\".contains(c) {
            escaped.push('\\');
        }
        escaped.push(c);
    }
    escaped
}
