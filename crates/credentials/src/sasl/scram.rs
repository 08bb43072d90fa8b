//! SCRAM (RFC 5802) as Kafka speaks it: names and passwords are taken as they are, unknown extensions are passed over, and the
//! channel binding is not looked at.

use std::num::NonZeroU32;

use base64ct::{Base64, Encoding};
use ring::{digest, hmac, pbkdf2};

use super::{Mechanism, SaslError, is_same};

/// Most times that a client hashes its password for a server: a second of work.
const ITERATIONS_MAX: u32 = 1_000_000;

/// What is kept of a password.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramKeys {
    /// Makes equal passwords different.
    pub salt: Vec<u8>,
    /// How often it was hashed.
    pub iterations: u32,
    /// By which the client is known.
    pub stored: Vec<u8>,
    /// By which the server is known.
    pub server: Vec<u8>,
}

impl std::fmt::Debug for ScramKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ScramKeys")
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}

#[derive(Clone, Copy)]
struct Hash {
    digest: &'static digest::Algorithm,
    hmac: hmac::Algorithm,
    pbkdf2: pbkdf2::Algorithm,
}

fn hash(mechanism: Mechanism) -> Hash {
    match mechanism {
        Mechanism::ScramSha512 => Hash {
            digest: &digest::SHA512,
            hmac: hmac::HMAC_SHA512,
            pbkdf2: pbkdf2::PBKDF2_HMAC_SHA512,
        },
        Mechanism::ScramSha256 | Mechanism::Plain | Mechanism::OauthBearer => Hash {
            digest: &digest::SHA256,
            hmac: hmac::HMAC_SHA256,
            pbkdf2: pbkdf2::PBKDF2_HMAC_SHA256,
        },
    }
}

/// Hashes a password as often as is wanted: what administrators send instead of it.
#[must_use]
pub fn salted(
    mechanism: Mechanism,
    password: &[u8],
    salt: &[u8],
    iterations: NonZeroU32,
) -> Vec<u8> {
    let hash = hash(mechanism);
    let mut salted = vec![0; hash.digest.output_len()];
    pbkdf2::derive(hash.pbkdf2, iterations, salt, password, &mut salted);
    salted
}

impl ScramKeys {
    /// Those of a password.
    #[must_use]
    pub fn of(mechanism: Mechanism, password: &[u8], salt: &[u8], iterations: NonZeroU32) -> Self {
        let salted = salted(mechanism, password, salt, iterations);
        Self::of_salted(mechanism, &salted, salt, iterations)
    }

    /// Those of a name that nobody has: the same each time, as a user's would be, and no password fits them.
    #[must_use]
    pub fn of_nobody(
        mechanism: Mechanism,
        secret: &str,
        name: &str,
        iterations: NonZeroU32,
    ) -> Self {
        let key = hmac::Key::new(hash(mechanism).hmac, secret.as_bytes());
        let made = |of: &str| {
            let made = hmac::sign(&key, format!("{of} {name}").as_bytes());
            made.as_ref().to_vec()
        };
        let mut salt = made("salt");
        salt.truncate(16);
        Self {
            salt,
            iterations: iterations.get(),
            stored: made("stored"),
            server: made("server"),
        }
    }

    /// Those of what a client made of its password: how `kafka-configs` and Kafka's administration send it.
    #[must_use]
    pub fn of_salted(
        mechanism: Mechanism,
        salted: &[u8],
        salt: &[u8],
        iterations: NonZeroU32,
    ) -> Self {
        let hash = hash(mechanism);
        let key = hmac::Key::new(hash.hmac, salted);
        let client = hmac::sign(&key, b"Client Key");
        Self {
            salt: salt.to_vec(),
            iterations: iterations.get(),
            stored: digest::digest(hash.digest, client.as_ref())
                .as_ref()
                .to_vec(),
            server: hmac::sign(&key, b"Server Key").as_ref().to_vec(),
        }
    }
}

/// Says that a name is the id of a delegation token.
const TOKEN: &str = ",tokenauth=true";

/// A client's first message: who wants in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScramFirst {
    /// The name.
    pub name: String,
    /// Whether that is the id of a delegation token, and its secret the password.
    pub is_token: bool,
    nonce: String,
    /// The message without its head.
    bare: String,
}

impl ScramFirst {
    /// Reads `n,,n=name,r=nonce`.
    ///
    /// # Errors
    /// It is no such message, or its sender wants to act for somebody else.
    pub fn read(message: &[u8]) -> Result<Self, SaslError> {
        Self::parts(message).unwrap_or(Err(SaslError::Malformed("SCRAM")))
    }

    fn parts(message: &[u8]) -> Option<Result<Self, SaslError>> {
        let text = std::str::from_utf8(message).ok()?;
        let (binding, rest) = text.split_once(',')?;
        let (other, bare) = rest.split_once(',')?;
        if !matches!(binding, "n" | "y") {
            return None;
        }
        let (name, rest) = bare.strip_prefix("n=")?.split_once(',')?;
        let nonce = rest.strip_prefix("r=")?.split(',').next()?;
        let is_token = rest
            .to_ascii_lowercase()
            .split(',')
            .any(|of| *of == TOKEN[1..]);
        if name.is_empty() || nonce.is_empty() {
            return None;
        }
        let name = named(name)?;
        if !other.is_empty() && named(other.strip_prefix("a=")?)? != name {
            return Some(Err(SaslError::OtherName));
        }
        Some(Ok(Self {
            name,
            is_token,
            nonce: nonce.to_owned(),
            bare: bare.to_owned(),
        }))
    }

    /// What the server says, and who awaits the answer. `nonce` is random text of its own.
    #[must_use]
    pub fn answer(
        self,
        mechanism: Mechanism,
        keys: ScramKeys,
        nonce: &str,
    ) -> (String, ScramServer) {
        let nonce = format!("{}{nonce}", self.nonce);
        let salt = Base64::encode_string(&keys.salt);
        let said = format!("r={nonce},s={salt},i={}", keys.iterations);
        let server = ScramServer {
            mechanism,
            keys,
            talk: format!("{},{said}", self.bare),
            nonce,
            name: self.name,
        };
        (said, server)
    }
}

/// `=2C` stands for a comma and `=3D` for `=` in a name.
pub(super) fn named(text: &str) -> Option<String> {
    let mut parts = text.split('=');
    let mut name = parts.next()?.to_owned();
    for part in parts {
        let (letter, rest) = if let Some(rest) = part.strip_prefix("2C") {
            (',', rest)
        } else {
            ('=', part.strip_prefix("3D")?)
        };
        name.push(letter);
        name.push_str(rest);
    }
    Some(name)
}

/// A server that awaits the proof.
#[derive(Clone, Debug)]
pub struct ScramServer {
    mechanism: Mechanism,
    keys: ScramKeys,
    talk: String,
    nonce: String,
    name: String,
}

impl ScramServer {
    /// Reads `c=…,r=nonce,p=proof`; the name of who has logged in, and the server's own proof.
    ///
    /// # Errors
    /// It is no such message, or no proof.
    pub fn finish(self, message: &[u8]) -> Result<(String, String), SaslError> {
        let malformed = || SaslError::Malformed("SCRAM");
        let text = std::str::from_utf8(message).map_err(|_error| malformed())?;
        let (said, proof) = text.rsplit_once(",p=").ok_or_else(malformed)?;
        let mut parts = said.split(',');
        let binding = parts.next().filter(|part| part.starts_with("c="));
        let nonce = parts.next().and_then(|part| part.strip_prefix("r="));
        let (Some(_binding), Some(nonce)) = (binding, nonce) else {
            return Err(malformed());
        };
        // librdkafka before 2.6.1 puts its own half before it once more, and signs that.
        if !nonce.ends_with(&self.nonce) {
            return Err(SaslError::Credentials);
        }
        let proof = Base64::decode_vec(proof).map_err(|_error| malformed())?;
        let hash = hash(self.mechanism);
        let talk = format!("{},{said}", self.talk);
        let sign = |key: &[u8]| hmac::sign(&hmac::Key::new(hash.hmac, key), talk.as_bytes());
        let signature = sign(&self.keys.stored);
        if proof.len() != signature.as_ref().len() {
            return Err(SaslError::Credentials);
        }
        let client: Vec<u8> = proof
            .iter()
            .zip(signature.as_ref())
            .map(|(proof, signature)| proof ^ signature)
            .collect();
        let stored = digest::digest(hash.digest, &client);
        if !is_same(stored.as_ref(), &self.keys.stored) {
            return Err(SaslError::Credentials);
        }
        let server = sign(&self.keys.server);
        Ok((
            self.name,
            format!("v={}", Base64::encode_string(server.as_ref())),
        ))
    }
}

/// A client that has said who it is.
#[derive(Clone)]
pub struct ScramClient {
    mechanism: Mechanism,
    password: Vec<u8>,
    nonce: String,
    bare: String,
}

impl ScramClient {
    /// Begins; `nonce` is random text without commas. The first message.
    #[must_use]
    pub fn begin(mechanism: Mechanism, name: &str, password: &str, nonce: &str) -> (String, Self) {
        let name = name.replace('=', "=3D").replace(',', "=2C");
        let bare = format!("n={name},r={nonce}");
        let client = Self {
            mechanism,
            password: password.as_bytes().to_vec(),
            nonce: nonce.to_owned(),
            bare: bare.clone(),
        };
        (format!("n,,{bare}"), client)
    }

    /// The same with the id of a delegation token and its secret.
    #[must_use]
    pub fn begin_with_token(
        mechanism: Mechanism,
        id: &str,
        secret: &str,
        nonce: &str,
    ) -> (String, Self) {
        let (first, client) = Self::begin(mechanism, id, secret, nonce);
        let bare = client.bare + TOKEN;
        (first + TOKEN, Self { bare, ..client })
    }

    /// Answers the server; the last message, and what the server has to say then.
    ///
    /// # Errors
    /// It said something else than a server does.
    pub fn prove(self, said: &[u8]) -> Result<(String, String), SaslError> {
        self.proof(said).ok_or(SaslError::Malformed("SCRAM"))
    }

    fn proof(self, said: &[u8]) -> Option<(String, String)> {
        let said = std::str::from_utf8(said).ok()?;
        let mut parts = said.split(',');
        let nonce = parts.next()?.strip_prefix("r=")?;
        let salt = Base64::decode_vec(parts.next()?.strip_prefix("s=")?).ok()?;
        let iterations = parts.next()?.strip_prefix("i=")?.parse().ok()?;
        // Whoever could name any number would keep this side busy for ever.
        let iterations = NonZeroU32::new(iterations).filter(|of| of.get() <= ITERATIONS_MAX)?;
        if !nonce.starts_with(&self.nonce) {
            return None;
        }
        let hash = hash(self.mechanism);
        let salted = salted(self.mechanism, &self.password, &salt, iterations);
        let keys = ScramKeys::of_salted(self.mechanism, &salted, &salt, iterations);
        let last = format!("c=biws,r={nonce}");
        let talk = format!("{},{said},{last}", self.bare);
        let sign = |key: &[u8], text: &[u8]| hmac::sign(&hmac::Key::new(hash.hmac, key), text);
        let client = sign(&salted, b"Client Key");
        let signature = sign(&keys.stored, talk.as_bytes());
        let proof = client.as_ref().iter().zip(signature.as_ref());
        let proof: Vec<_> = proof.map(|(key, signature)| key ^ signature).collect();
        let server = sign(&keys.server, talk.as_bytes());
        let proof = Base64::encode_string(&proof);
        let expected = Base64::encode_string(server.as_ref());
        Some((format!("{last},p={proof}"), format!("v={expected}")))
    }
}

impl std::fmt::Debug for ScramClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ScramClient")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The exchange of RFC 7677.
    #[test]
    fn the_exchange_of_the_standard_comes_out() {
        let salt = Base64::decode_vec("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        let iterations = NonZeroU32::new(4096).unwrap();
        let keys = ScramKeys::of(Mechanism::ScramSha256, b"pencil", &salt, iterations);
        let first = ScramFirst::read(b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO").unwrap();
        assert_eq!(first.name, "user");
        let own = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let (said, server) = first.answer(Mechanism::ScramSha256, keys, own);
        assert_eq!(
            said,
            format!("r=rOprNGfwEbeRWgbNEkqO{own},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096")
        );
        let proof = "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        let last = format!("c=biws,r=rOprNGfwEbeRWgbNEkqO{own},p={proof}");
        let (name, own_proof) = server.clone().finish(last.as_bytes()).unwrap();
        assert_eq!(name, "user");
        assert_eq!(own_proof, "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");

        let other_nonce = last.replace("r=rOpr", "r=xOpr");
        assert_eq!(
            server.clone().finish(other_nonce.as_bytes()),
            Err(SaslError::Credentials)
        );
        let other_proof = last.replace("dHzb", "dHzc");
        assert_eq!(
            server.clone().finish(other_proof.as_bytes()),
            Err(SaslError::Credentials)
        );
        assert!(server.finish(b"c=biws,p=x").is_err());
    }

    #[test]
    fn a_client_and_a_server_know_each_other() {
        let iterations = NonZeroU32::new(4096).unwrap();
        for mechanism in [Mechanism::ScramSha256, Mechanism::ScramSha512] {
            let keys = ScramKeys::of(mechanism, "pä=,".as_bytes(), b"salt", iterations);
            let talk = |password: &str| {
                let (first, client) = ScramClient::begin(mechanism, "a=,b", password, "x");
                let first = ScramFirst::read(first.as_bytes()).unwrap();
                let (said, server) = first.answer(mechanism, keys.clone(), "y");
                let (last, expected) = client.prove(said.as_bytes()).unwrap();
                (server.finish(last.as_bytes()), expected)
            };
            let (known, expected) = talk("pä=,");
            assert_eq!(known, Ok(("a=,b".to_owned(), expected)));
            assert_eq!(talk("pa=,").0, Err(SaslError::Credentials));
        }
        let (_, client) = ScramClient::begin(Mechanism::ScramSha256, "a", "b", "x");
        for said in [
            "",
            "r=y,s=c2FsdA==,i=4096",
            "r=xy,s=c2FsdA==,i=2000000000",
            "e=other",
        ] {
            assert!(client.clone().prove(said.as_bytes()).is_err(), "{said}");
        }
    }

    #[test]
    fn names_may_have_commas_and_extensions_are_passed_over() {
        let first = ScramFirst::read(b"n,a=a=2Cb=3D,n=a=2Cb=3D,r=x,tokenauth=true").unwrap();
        assert_eq!(first.name, "a,b=");
        assert_eq!(
            ScramFirst::read(b"n,a=bob,n=alice,r=x"),
            Err(SaslError::OtherName)
        );
        for text in [
            "",
            "n,,",
            "n,,n=,r=x",
            "n,,n=a",
            "n,,n=a=2X,r=x",
            "p=tls,,n=a,r=x",
            "n,b,n=a,r=x",
        ] {
            let refused = ScramFirst::read(text.as_bytes());
            assert_eq!(refused, Err(SaslError::Malformed("SCRAM")), "{text}");
        }
    }
}
