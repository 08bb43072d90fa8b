//! Signed tokens (RFC 7519) by which somebody else says who a client is, and the keys that they are known by (RFC 7517).
//!
//! The algorithms are a fixed list, and a key is used with its own kind only: a token cannot say that it needs no signature, nor that
//! a public key is a secret. What a token says of its owner is not even read before its signature is known to be right.

use std::collections::BTreeSet;

use base64ct::{Base64UrlUnpadded, Encoding};
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use serde_json::{Map, Value};

/// Longest token that is looked at. Those with many groups of a user have some 10 KiB.
const BYTES_MAX: usize = 256 << 10;

/// Longest first part of it, which anybody may have written. With a chain of certificates it has some 8 KiB.
const HEAD_BYTES_MAX: usize = 16 << 10;

/// So much of what a token says is repeated in a log.
const SAID_CHARS_MAX: usize = 80;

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
enum Public {
    Rsa { n: Vec<u8>, e: Vec<u8> },
    P256(Vec<u8>),
    P384(Vec<u8>),
    Ed25519(Vec<u8>),
}

#[derive(Clone, PartialEq, Eq)]
struct Key {
    id: Option<String>,
    /// The only one that it is for, if it says so.
    algorithm: Option<Algorithm>,
    public: Public,
}

/// The keys of those who make tokens.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct KeySet(Vec<Key>);

impl std::fmt::Debug for KeySet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let names = self.0.iter().map(|key| key.id.as_deref().unwrap_or("?"));
        f.debug_list().entries(names).finish()
    }
}

/// Why a key set is of no use.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeySetError {
    /// Another document.
    #[error("invalid JWKS: {0}")]
    Foreign(String),
    /// It has none that could be used.
    #[error("the JWKS has no RSA, P-256, P-384 or Ed25519 signing key ({0} unsupported keys)")]
    Nothing(usize),
}

fn text<'a>(of: &'a Map<String, Value>, name: &str) -> Option<&'a str> {
    of.get(name)?.as_str()
}

fn decode(text: &str) -> Option<Vec<u8>> {
    Base64UrlUnpadded::decode_vec(text.trim_end_matches('=')).ok()
}

impl KeySet {
    /// Reads the JSON of a provider. Keys of other kinds are passed over.
    ///
    /// # Errors
    /// There is nothing to know a token by.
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

    /// Whether the key that a token names is here; also if it names none, or is none that would be believed.
    #[must_use]
    pub fn knows(&self, token: &str) -> bool {
        let Ok(parts) = Parts::of(token) else {
            return true;
        };
        match (parts.algorithm(), text(&parts.head, "kid")) {
            (Err(_), _) => true,
            (Ok(_), None) => !self.0.is_empty(),
            (Ok(_), Some(id)) => self.0.iter().any(|key| key.id.as_deref() == Some(id)),
        }
    }

    /// Looks at a token at a time in milliseconds since 1970; whom it is about.
    ///
    /// # Errors
    /// Why it is not believed.
    pub fn check(
        &self,
        token: &str,
        expected: &Expected,
        now_ms: i64,
    ) -> Result<Bearer, TokenError> {
        let parts = Parts::of(token)?;
        if !expected.is_signed {
            if text(&parts.head, "alg") != Some("none") || !parts.signature.is_empty() {
                return Err(TokenError::Signed);
            }
            return expected.look(&parts.claims()?, now_ms);
        }
        let algorithm = parts.algorithm()?;
        let id = text(&parts.head, "kid");
        let mut fitting = (self.0.iter())
            .filter(|key| id.is_none() || key.id.as_deref() == id)
            .filter(|key| key.algorithm.is_none_or(|only| only == algorithm))
            .peekable();
        if fitting.peek().is_none() {
            return Err(TokenError::Key(said(id.unwrap_or("(no kid)"))));
        }
        let signature = decode(parts.signature).ok_or(TokenError::Malformed)?;
        let signed = parts.signed.as_bytes();
        if !fitting.any(|key| key.public.made(algorithm, signed, &signature)) {
            return Err(TokenError::Signature);
        }
        expected.look(&parts.claims()?, now_ms)
    }
}

/// A token whose first part has been read.
struct Parts<'a> {
    head: Map<String, Value>,
    claims: &'a str,
    /// Both of them, as the signature is about them.
    signed: &'a str,
    signature: &'a str,
}

impl<'a> Parts<'a> {
    fn of(token: &'a str) -> Result<Self, TokenError> {
        if token.len() > BYTES_MAX {
            return Err(TokenError::Malformed);
        }
        let (signed, signature) = token.rsplit_once('.').ok_or(TokenError::Malformed)?;
        let (head, claims) = signed.split_once('.').ok_or(TokenError::Malformed)?;
        let head = Some(head).filter(|head| head.len() <= HEAD_BYTES_MAX);
        let head = head.and_then(object).ok_or(TokenError::Malformed)?;
        // What it says there would have to be understood, and nothing of that kind is.
        if head.contains_key("crit") {
            return Err(TokenError::Malformed);
        }
        Ok(Self {
            head,
            claims,
            signed,
            signature,
        })
    }

    fn algorithm(&self) -> Result<Algorithm, TokenError> {
        let name = text(&self.head, "alg").unwrap_or("nothing");
        Algorithm::of(name).ok_or_else(|| TokenError::Algorithm(said(name)))
    }

    fn claims(&self) -> Result<Map<String, Value>, TokenError> {
        object(self.claims).ok_or(TokenError::Malformed)
    }
}

/// What somebody says, as a log can have it.
fn said(text: &str) -> String {
    let letters = text.chars().take(SAID_CHARS_MAX);
    letters.flat_map(char::escape_debug).collect()
}

/// The object that a part of a token is.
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
                let half = number(name)?;
                if half.len() > length {
                    return None;
                }
                point.resize(point.len() + length - half.len(), 0);
                point.extend(half);
            }
            Some(point)
        };
        let public = match (text(key, "kty")?, text(key, "crv")) {
            ("RSA", _) => Public::Rsa {
                n: trimmed(&number("n")?),
                e: trimmed(&number("e")?),
            },
            ("EC", Some("P-256")) => Public::P256(point(32)?),
            ("EC", Some("P-384")) => Public::P384(point(48)?),
            ("OKP", Some("Ed25519")) => Public::Ed25519(number("x")?),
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

/// A number without the noughts that some providers put in front of it.
fn trimmed(number: &[u8]) -> Vec<u8> {
    let noughts = number.iter().take_while(|byte| **byte == 0).count();
    number[noughts..].to_vec()
}

impl Public {
    /// Whether the key's owner made this signature.
    fn made(&self, algorithm: Algorithm, message: &[u8], sign: &[u8]) -> bool {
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

/// What a token has to say beside its signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expected {
    /// For whom it was made: one of these; anybody if there are none.
    pub audiences: Vec<String>,
    /// Who made it; anybody whose key is known if there is none.
    pub issuer: Option<String>,
    /// How far clocks may be apart.
    pub skew_ms: i64,
    /// Whether anybody vouches for it. If not, only tokens without a signature are taken, and everybody can be anybody.
    pub is_signed: bool,
    /// What it has to be good for.
    pub scopes: Vec<String>,
    /// Which claim names what it is good for.
    pub scope_claim: String,
    /// Which claim names whom it is about.
    pub name_claim: String,
}

/// Whom a token is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bearer {
    /// The name.
    pub name: String,
    /// When it ends, in milliseconds since 1970.
    pub ends_ms: i64,
}

/// Why a token is not believed. Clients are only told that it is not.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// No token of three parts.
    #[error("the token is not a well-formed JWT")]
    Malformed,
    /// It has a signature, and nobody could tell whose.
    #[error("the token is signed, but this listener accepts only unsecured tokens")]
    Signed,
    /// None of the list.
    #[error(
        "unsupported token algorithm {0}; use RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384 or EdDSA"
    )]
    Algorithm(String),
    /// Whoever made it is not known.
    #[error("the signing key {0} is not in the JWKS at sasl.oauthbearer.jwks.endpoint.url")]
    Key(String),
    /// Somebody else made it, or changed it.
    #[error("the token's signature is invalid")]
    Signature,
    /// It is over, or has not begun.
    #[error("the token {0}")]
    Time(&'static str),
    /// It is for others, or by others.
    #[error("the token's {0} is {1}, which does not match {2}")]
    Other(&'static str, String, &'static str),
    /// A claim that is missing or is something else.
    #[error("the token's {0} claim is missing or invalid")]
    Claim(String),
}

impl Expected {
    fn look(&self, claims: &Map<String, Value>, now_ms: i64) -> Result<Bearer, TokenError> {
        let time = |name: &str| match claims.get(name) {
            None => Ok(None),
            Some(value) => match value.as_f64() {
                #[expect(
                    clippy::cast_possible_truncation,
                    reason = "what is far too large stays far too large"
                )]
                Some(seconds) => Ok(Some((seconds * 1000.0) as i64)),
                None => Err(TokenError::Claim(name.to_owned())),
            },
        };
        let (ends, made, begins) = (time("exp")?, time("iat")?, time("nbf")?);
        let missing = |name: &str| TokenError::Claim(name.to_owned());
        let ends = ends.ok_or_else(|| missing("exp"))?;
        if made.is_none() && self.is_signed {
            return Err(missing("iat"));
        }
        if now_ms.saturating_sub(self.skew_ms) >= ends {
            return Err(TokenError::Time("has expired"));
        }
        if begins.is_some_and(|begins| now_ms.saturating_add(self.skew_ms) < begins) {
            return Err(TokenError::Time("is not valid yet"));
        }
        if made.max(begins).is_some_and(|begins| ends < begins) {
            return Err(TokenError::Time("expires before it becomes valid"));
        }
        let issuer = text(claims, "iss").unwrap_or("missing");
        if (self.issuer.as_ref()).is_some_and(|expected| expected != issuer) {
            let key = "sasl.oauthbearer.expected.issuer";
            return Err(TokenError::Other("issuer", said(issuer), key));
        }
        let audiences = strings(claims.get("aud"));
        let audiences = audiences.ok_or_else(|| TokenError::Claim("aud".to_owned()))?;
        let is_meant = |name: &&str| self.audiences.iter().any(|expected| expected == name);
        if !self.audiences.is_empty() && !audiences.iter().any(is_meant) {
            let key = "sasl.oauthbearer.expected.audience";
            return Err(TokenError::Other(
                "audience",
                said(&audiences.join(", ")),
                key,
            ));
        }
        // What it is good for is for somebody else to say, but who vouches for it has to say it properly, as in Kafka.
        let scopes = strings(claims.get(&self.scope_claim)).unwrap_or_default();
        let scopes: Vec<&str> = scopes.into_iter().map(str::trim).collect();
        let unique: BTreeSet<&str> = scopes.iter().copied().collect();
        let is_proper = unique.len() == scopes.len() && !unique.contains("");
        let mut needed = self.scopes.iter().map(String::as_str);
        if self.is_signed && !is_proper || !needed.all(|scope| unique.contains(scope)) {
            return Err(TokenError::Claim(self.scope_claim.clone()));
        }
        let name = text(claims, &self.name_claim).unwrap_or_default().trim();
        if name.is_empty() {
            return Err(TokenError::Claim(self.name_claim.clone()));
        }
        Ok(Bearer {
            name: name.to_owned(),
            ends_ms: ends,
        })
    }
}

/// What may be one text or several; nothing if it is something else.
fn strings(value: Option<&Value>) -> Option<Vec<&str>> {
    match value {
        None => Some(Vec::new()),
        Some(Value::String(one)) => Some(vec![one]),
        Some(Value::Array(several)) => several.iter().map(Value::as_str).collect(),
        Some(_) => None,
    }
}
