//! Validates JSON Web Tokens (RFC 7519) against a JSON Web Key Set (RFC 7517).
//!
//! The algorithms are a fixed list, and each key is used only with algorithms of its type. So a
//! token cannot waive its signature, or have a public key used as an HMAC secret. The claims are
//! not parsed until the signature is verified.

use std::collections::BTreeSet;

use base64ct::{Base64UrlUnpadded, Encoding};
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use serde_json::{Map, Value};

/// The longest token accepted. One that lists many groups has about 10 KiB.
const BYTES_MAX: usize = 256 << 10;

/// The longest header, which is parsed before verification. With a certificate chain it has about 8
/// KiB.
const HEADER_BYTES_MAX: usize = 16 << 10;

/// The most characters of a token's field that are logged.
const LOGGED_CHARS_MAX: usize = 80;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Algorithm {
    Rs256,
    Rs384,
    Rs512,
    Ps256,
    Ps384,
    Ps512,
    Es256,
    Es384,
    EdDsa,
}

impl Algorithm {
    const ALL: [(&'static str, Self); 9] = [
        ("RS256", Self::Rs256),
        ("RS384", Self::Rs384),
        ("RS512", Self::Rs512),
        ("PS256", Self::Ps256),
        ("PS384", Self::Ps384),
        ("PS512", Self::Ps512),
        ("ES256", Self::Es256),
        ("ES384", Self::Es384),
        ("EdDSA", Self::EdDsa),
    ];

    fn of(name: &str) -> Option<Self> {
        let mut all = Self::ALL.into_iter();
        Some(all.find(|(known, _)| *known == name)?.1)
    }
}

#[derive(Clone, PartialEq, Eq)]
enum PublicKey {
    Rsa { n: Vec<u8>, e: Vec<u8> },
    P256(Vec<u8>),
    P384(Vec<u8>),
    Ed25519(Vec<u8>),
}

#[derive(Clone, PartialEq, Eq)]
struct Key {
    id: Option<String>,
    /// The only algorithm that the key may be used with, if it declares one.
    algorithm: Option<Algorithm>,
    public: PublicKey,
}

/// The public keys of token issuers (JWKS).
#[derive(Clone, Default, PartialEq, Eq)]
pub struct KeySet(Vec<Key>);

impl std::fmt::Debug for KeySet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let names = self.0.iter().map(|key| key.id.as_deref().unwrap_or("?"));
        f.debug_list().entries(names).finish()
    }
}

/// An error in parsing a key set.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeySetError {
    /// The document is not a JWKS.
    #[error("invalid JWKS: {0}")]
    Foreign(String),
    /// None of its keys is usable.
    #[error("the JWKS has no RSA, P-256, P-384 or Ed25519 signing key ({0} unsupported keys)")]
    Nothing(usize),
}

fn text<'a>(fields: &'a Map<String, Value>, name: &str) -> Option<&'a str> {
    fields.get(name)?.as_str()
}

fn decode(text: &str) -> Option<Vec<u8>> {
    Base64UrlUnpadded::decode_vec(text.trim_end_matches('=')).ok()
}

impl KeySet {
    /// Parses a JWKS, skipping unsupported keys.
    ///
    /// # Errors
    /// The document is invalid or has no usable key.
    pub fn read(json: &[u8]) -> Result<Self, KeySetError> {
        let value: Value = serde_json::from_slice(json)
            .map_err(|error| KeySetError::Foreign(error.to_string()))?;
        let keys = value.get("keys").and_then(Value::as_array);
        let keys =
            keys.ok_or_else(|| KeySetError::Foreign("the `keys` array is missing".to_owned()))?;
        let usable = keys.iter().filter_map(|key| Key::read(key.as_object()?));
        let usable: Vec<Key> = usable.collect();
        if usable.is_empty() {
            return Err(KeySetError::Nothing(keys.len()));
        }
        Ok(Self(usable))
    }

    /// Whether the set has the key that the token names, or any key if it names none. Also true for
    /// a malformed token or an unsupported algorithm, where other keys would not help.
    #[must_use]
    pub fn has_key_for(&self, token: &str) -> bool {
        let Ok(parts) = Parts::of(token) else {
            return true;
        };
        match (parts.algorithm(), text(&parts.header, "kid")) {
            (Err(_), _) => true,
            (Ok(_), None) => !self.0.is_empty(),
            (Ok(_), Some(id)) => self.0.iter().any(|key| key.id.as_deref() == Some(id)),
        }
    }

    /// Validates a token at `now_ms`, in milliseconds since 1970, and returns its subject.
    ///
    /// # Errors
    /// The token is malformed, or its signature or a claim is invalid.
    pub fn check(
        &self,
        token: &str,
        expected: &TokenRequirements,
        now_ms: i64,
    ) -> Result<Bearer, TokenError> {
        let parts = Parts::of(token)?;
        if !expected.is_signed {
            if text(&parts.header, "alg") != Some("none") || !parts.signature.is_empty() {
                return Err(TokenError::Signed);
            }
            return expected.validate_claims(&parts.claims()?, now_ms);
        }

        let algorithm = parts.algorithm()?;
        let id = text(&parts.header, "kid");
        let mut candidates = (self.0.iter())
            .filter(|key| id.is_none() || key.id.as_deref() == id)
            .filter(|key| key.algorithm.is_none_or(|only| only == algorithm))
            .peekable();
        if candidates.peek().is_none() {
            return Err(TokenError::Key(for_log(id.unwrap_or("(no kid)"))));
        }

        let signature = decode(parts.signature).ok_or(TokenError::Malformed)?;
        let signed = parts.signed.as_bytes();
        if !candidates.any(|key| key.public.verifies(algorithm, signed, &signature)) {
            return Err(TokenError::Signature);
        }

        expected.validate_claims(&parts.claims()?, now_ms)
    }
}

/// A token with a parsed header.
struct Parts<'a> {
    header: Map<String, Value>,
    claims: &'a str,
    /// The encoded header and claims, which the signature covers.
    signed: &'a str,
    signature: &'a str,
}

impl<'a> Parts<'a> {
    fn of(token: &'a str) -> Result<Self, TokenError> {
        if token.len() > BYTES_MAX {
            return Err(TokenError::Malformed);
        }
        let (signed, signature) = token.rsplit_once('.').ok_or(TokenError::Malformed)?;
        let (header, claims) = signed.split_once('.').ok_or(TokenError::Malformed)?;
        let header = Some(header).filter(|header| header.len() <= HEADER_BYTES_MAX);
        let header = header.and_then(object).ok_or(TokenError::Malformed)?;
        // `crit` lists extensions that must be understood, and none is supported.
        if header.contains_key("crit") {
            return Err(TokenError::Malformed);
        }
        Ok(Self {
            header,
            claims,
            signed,
            signature,
        })
    }

    fn algorithm(&self) -> Result<Algorithm, TokenError> {
        let name = text(&self.header, "alg").unwrap_or("(missing)");
        Algorithm::of(name).ok_or_else(|| TokenError::Algorithm(for_log(name)))
    }

    fn claims(&self) -> Result<Map<String, Value>, TokenError> {
        object(self.claims).ok_or(TokenError::Malformed)
    }
}

/// Truncates and escapes untrusted text for logging.
fn for_log(text: &str) -> String {
    let chars = text.chars().take(LOGGED_CHARS_MAX);
    chars.flat_map(char::escape_debug).collect()
}

/// Decodes a token's header or claims.
fn object(part: &str) -> Option<Map<String, Value>> {
    serde_json::from_slice(&decode(part)?).ok()
}

impl Key {
    fn read(key: &Map<String, Value>) -> Option<Self> {
        if text(key, "use").is_some_and(|purpose| purpose != "sig") {
            return None;
        }

        let number = |name: &str| decode(text(key, name)?);
        let point = |length: usize| {
            let mut point = vec![4];
            for name in ["x", "y"] {
                let coordinate = number(name)?;
                if coordinate.len() > length {
                    return None;
                }
                point.resize(point.len() + length - coordinate.len(), 0);
                point.extend(coordinate);
            }
            Some(point)
        };

        let public = match (text(key, "kty")?, text(key, "crv")) {
            ("RSA", _) => PublicKey::Rsa {
                n: trimmed(&number("n")?),
                e: trimmed(&number("e")?),
            },
            ("EC", Some("P-256")) => PublicKey::P256(point(32)?),
            ("EC", Some("P-384")) => PublicKey::P384(point(48)?),
            ("OKP", Some("Ed25519")) => PublicKey::Ed25519(number("x")?),
            _ => return None,
        };
        let algorithm = match text(key, "alg") {
            Some(name) => Some(Algorithm::of(name)?),
            None => None,
        };
        Some(Self {
            id: text(key, "kid").map(str::to_owned),
            algorithm,
            public,
        })
    }
}

/// Strips the leading zero bytes that some providers add.
fn trimmed(number: &[u8]) -> Vec<u8> {
    let zeros = number.iter().take_while(|byte| **byte == 0).count();
    number[zeros..].to_vec()
}

impl PublicKey {
    /// Whether the signature is valid for this key.
    fn verifies(&self, algorithm: Algorithm, message: &[u8], sign: &[u8]) -> bool {
        let rsa = |kind: &signature::RsaParameters| match self {
            Self::Rsa { n, e } => RsaPublicKeyComponents { n, e }
                .verify(kind, message, sign)
                .is_ok(),
            Self::P256(_) | Self::P384(_) | Self::Ed25519(_) => false,
        };
        match (algorithm, self) {
            (Algorithm::Rs256, _) => rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
            (Algorithm::Rs384, _) => rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
            (Algorithm::Rs512, _) => rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
            (Algorithm::Ps256, _) => rsa(&signature::RSA_PSS_2048_8192_SHA256),
            (Algorithm::Ps384, _) => rsa(&signature::RSA_PSS_2048_8192_SHA384),
            (Algorithm::Ps512, _) => rsa(&signature::RSA_PSS_2048_8192_SHA512),
            (Algorithm::Es256, Self::P256(point)) => {
                let key = UnparsedPublicKey::new(&signature::ECDSA_P256_SHA256_FIXED, point);
                key.verify(message, sign).is_ok()
            }
            (Algorithm::Es384, Self::P384(point)) => {
                let key = UnparsedPublicKey::new(&signature::ECDSA_P384_SHA384_FIXED, point);
                key.verify(message, sign).is_ok()
            }
            (Algorithm::EdDsa, Self::Ed25519(key)) => {
                let key = UnparsedPublicKey::new(&signature::ED25519, key);
                key.verify(message, sign).is_ok()
            }
            (Algorithm::Es256 | Algorithm::Es384 | Algorithm::EdDsa, _) => false,
        }
    }
}

/// The requirements that a token must meet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenRequirements {
    /// The accepted audiences; any if empty.
    pub audiences: Vec<String>,
    /// The required issuer. If `None`, any issuer with a known key is accepted.
    pub issuer: Option<String>,
    /// The allowed clock skew.
    pub skew_ms: i64,
    /// Whether tokens must be signed. If not, only unsecured tokens are accepted, and a client can
    /// claim any identity.
    pub is_signed: bool,
    /// The required scopes.
    pub scopes: Vec<String>,
    /// The claim that holds the scopes.
    pub scope_claim: String,
    /// The claim that holds the principal name.
    pub name_claim: String,
}

/// The subject of a valid token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bearer {
    /// The principal name.
    pub name: String,
    /// The token's expiry, in milliseconds since 1970.
    pub ends_ms: i64,
}

/// The reason why a token is rejected. It is not revealed to the client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The token is not a well-formed JWT.
    #[error("the token is not a well-formed JWT")]
    Malformed,
    /// The token is signed, but the listener accepts only unsecured tokens.
    #[error("the token is signed, but this listener accepts only unsecured tokens")]
    Signed,
    /// The algorithm is not supported.
    #[error(
        "unsupported token algorithm {0}; use RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384 or EdDSA"
    )]
    Algorithm(String),
    /// The signing key is unknown.
    #[error("the signing key {0} is not in the JWKS at sasl.oauthbearer.jwks.endpoint.url")]
    Key(String),
    /// The token is forged or altered.
    #[error("the token's signature is invalid")]
    Signature,
    /// The token has expired or is not yet valid.
    #[error("the token {0}")]
    Time(&'static str),
    /// The audience or the issuer does not match.
    #[error("the token's {0} is {1}, which does not match {2}")]
    Other(&'static str, String, &'static str),
    /// A claim is missing or invalid.
    #[error("the token's {0} claim is missing or invalid")]
    Claim(String),
}

impl TokenRequirements {
    fn validate_claims(
        &self,
        claims: &Map<String, Value>,
        now_ms: i64,
    ) -> Result<Bearer, TokenError> {
        let time = |name: &str| match claims.get(name) {
            None => Ok(None),
            Some(value) => match value.as_f64() {
                #[expect(
                    clippy::cast_possible_truncation,
                    reason = "the cast saturates, so an excessive value stays excessive"
                )]
                Some(seconds) => Ok(Some((seconds * 1000.0) as i64)),
                None => Err(TokenError::Claim(name.to_owned())),
            },
        };

        let (expires_at, issued_at, not_before) = (time("exp")?, time("iat")?, time("nbf")?);
        let missing = |name: &str| TokenError::Claim(name.to_owned());
        let expires_at = expires_at.ok_or_else(|| missing("exp"))?;
        if issued_at.is_none() && self.is_signed {
            return Err(missing("iat"));
        }
        if now_ms.saturating_sub(self.skew_ms) >= expires_at {
            return Err(TokenError::Time("has expired"));
        }
        if not_before.is_some_and(|not_before| now_ms.saturating_add(self.skew_ms) < not_before) {
            return Err(TokenError::Time("is not valid yet"));
        }
        if issued_at
            .max(not_before)
            .is_some_and(|not_before| expires_at < not_before)
        {
            return Err(TokenError::Time("expires before it becomes valid"));
        }

        let issuer = text(claims, "iss").unwrap_or("missing");
        if (self.issuer.as_ref()).is_some_and(|expected| expected != issuer) {
            let key = "sasl.oauthbearer.expected.issuer";
            return Err(TokenError::Other("issuer", for_log(issuer), key));
        }
        let audiences = strings(claims.get("aud"));
        let audiences = audiences.ok_or_else(|| TokenError::Claim("aud".to_owned()))?;
        let is_expected = |name: &&str| self.audiences.iter().any(|expected| expected == name);
        if !self.audiences.is_empty() && !audiences.iter().any(is_expected) {
            let key = "sasl.oauthbearer.expected.audience";
            return Err(TokenError::Other(
                "audience",
                for_log(&audiences.join(", ")),
                key,
            ));
        }

        // As in Kafka, the scopes of a signed token must be well-formed, even if none is required.
        let scopes = strings(claims.get(&self.scope_claim)).unwrap_or_default();
        let scopes: Vec<&str> = scopes.into_iter().map(str::trim).collect();
        let unique: BTreeSet<&str> = scopes.iter().copied().collect();
        let is_well_formed = unique.len() == scopes.len() && !unique.contains("");
        let mut needed = self.scopes.iter().map(String::as_str);
        if self.is_signed && !is_well_formed || !needed.all(|scope| unique.contains(scope)) {
            return Err(TokenError::Claim(self.scope_claim.clone()));
        }

        let name = text(claims, &self.name_claim).unwrap_or_default().trim();
        if name.is_empty() {
            return Err(TokenError::Claim(self.name_claim.clone()));
        }
        Ok(Bearer {
            name: name.to_owned(),
            ends_ms: expires_at,
        })
    }
}

/// Reads a claim that is a string or an array of strings. Returns `None` for any other type.
fn strings(value: Option<&Value>) -> Option<Vec<&str>> {
    match value {
        None => Some(Vec::new()),
        Some(Value::String(one)) => Some(vec![one]),
        Some(Value::Array(several)) => several.iter().map(Value::as_str).collect(),
        Some(_) => None,
    }
}
