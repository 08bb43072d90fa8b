//! SASL SCRAM (RFC 5802) as Kafka implements it: names and passwords are not normalized, unknown
//! extensions are ignored, and channel binding is not validated.

use std::num::NonZeroU32;

use base64ct::{Base64, Encoding};
use ring::{digest, hmac, pbkdf2};

use super::{Mechanism, SaslError, constant_time_eq};

/// The highest iteration count that the client accepts from a server: about a second of work.
const ITERATIONS_MAX: u32 = 1_000_000;

/// The credential that the server stores for a password.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramKeys {
    /// The salt, which gives equal passwords different keys.
    pub salt: Vec<u8>,
    /// The PBKDF2 iteration count.
    pub iterations: u32,
    /// `StoredKey`, which verifies the client's proof.
    pub stored: Vec<u8>,
    /// `ServerKey`, which signs the server's proof.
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

/// Computes `SaltedPassword`, which admin clients send instead of the password.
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
    /// Derives the keys from a password.
    #[must_use]
    pub fn of(mechanism: Mechanism, password: &[u8], salt: &[u8], iterations: NonZeroU32) -> Self {
        let salted = salted(mechanism, password, salt, iterations);
        Self::of_salted(mechanism, &salted, salt, iterations)
    }

    /// Decoy keys for an unknown user. They are the same on every attempt, as a real user's are,
    /// and no password matches them.
    #[must_use]
    pub fn for_unknown_user(
        mechanism: Mechanism,
        secret: &str,
        name: &str,
        iterations: NonZeroU32,
    ) -> Self {
        let key = hmac::Key::new(hash(mechanism).hmac, secret.as_bytes());
        let derived = |label: &str| {
            let derived = hmac::sign(&key, format!("{label} {name}").as_bytes());
            derived.as_ref().to_vec()
        };
        let mut salt = derived("salt");
        salt.truncate(16);
        Self {
            salt,
            iterations: iterations.get(),
            stored: derived("stored"),
            server: derived("server"),
        }
    }

    /// Derives the keys from a salted password, as `kafka-configs` and Kafka's admin client send
    /// it.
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

/// The extension that marks the name as a delegation token ID.
const TOKEN_EXTENSION: &str = ",tokenauth=true";

/// The client-first message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScramFirst {
    /// The user name.
    pub name: String,
    /// Whether the name is a delegation token ID, with the token's HMAC as the password.
    pub is_token: bool,
    nonce: String,
    /// The message without its GS2 header.
    bare: String,
}

impl ScramFirst {
    /// Parses `n,,n=name,r=nonce`.
    ///
    /// # Errors
    /// The message is malformed, or its authorization ID differs from the user name.
    pub fn read(message: &[u8]) -> Result<Self, SaslError> {
        Self::parse(message).unwrap_or(Err(SaslError::Malformed("SCRAM")))
    }

    fn parse(message: &[u8]) -> Option<Result<Self, SaslError>> {
        let text = std::str::from_utf8(message).ok()?;
        let (binding, rest) = text.split_once(',')?;
        let (authorization_id, bare) = rest.split_once(',')?;
        if !matches!(binding, "n" | "y") {
            return None;
        }

        let (name, rest) = bare.strip_prefix("n=")?.split_once(',')?;
        let nonce = rest.strip_prefix("r=")?.split(',').next()?;
        let is_token = rest
            .to_ascii_lowercase()
            .split(',')
            .any(|extension| *extension == TOKEN_EXTENSION[1..]);
        if name.is_empty() || nonce.is_empty() {
            return None;
        }

        let name = unescape_name(name)?;
        if !authorization_id.is_empty()
            && unescape_name(authorization_id.strip_prefix("a=")?)? != name
        {
            return Some(Err(SaslError::OtherName));
        }
        Some(Ok(Self {
            name,
            is_token,
            nonce: nonce.to_owned(),
            bare: bare.to_owned(),
        }))
    }

    /// Returns the server-first message, and the state that awaits the client's proof. `nonce` is
    /// the server's random text.
    #[must_use]
    pub fn challenge(
        self,
        mechanism: Mechanism,
        keys: ScramKeys,
        nonce: &str,
    ) -> (String, ScramServer) {
        let nonce = format!("{}{nonce}", self.nonce);
        let salt = Base64::encode_string(&keys.salt);
        let server_first = format!("r={nonce},s={salt},i={}", keys.iterations);
        let server = ScramServer {
            mechanism,
            keys,
            auth_message: format!("{},{server_first}", self.bare),
            nonce,
            name: self.name,
        };
        (server_first, server)
    }
}

/// `=2C` stands for a comma and `=3D` for `=` in a name.
pub(super) fn unescape_name(text: &str) -> Option<String> {
    let mut parts = text.split('=');
    let mut name = parts.next()?.to_owned();
    for part in parts {
        let (c, rest) = if let Some(rest) = part.strip_prefix("2C") {
            (',', rest)
        } else {
            ('=', part.strip_prefix("3D")?)
        };
        name.push(c);
        name.push_str(rest);
    }
    Some(name)
}

/// A server that awaits the proof.
#[derive(Clone, Debug)]
pub struct ScramServer {
    mechanism: Mechanism,
    keys: ScramKeys,
    auth_message: String,
    nonce: String,
    name: String,
}

impl ScramServer {
    /// Verifies the client-final message, `c=…,r=nonce,p=proof`. Returns the user name and the
    /// server-final message.
    ///
    /// # Errors
    /// The message is malformed, or its nonce or proof is wrong.
    pub fn finish(self, message: &[u8]) -> Result<(String, String), SaslError> {
        let malformed = || SaslError::Malformed("SCRAM");
        let text = std::str::from_utf8(message).map_err(|_error| malformed())?;
        let (without_proof, proof) = text.rsplit_once(",p=").ok_or_else(malformed)?;
        let mut parts = without_proof.split(',');
        let binding = parts.next().filter(|part| part.starts_with("c="));
        let nonce = parts.next().and_then(|part| part.strip_prefix("r="));
        let (Some(_binding), Some(nonce)) = (binding, nonce) else {
            return Err(malformed());
        };

        // librdkafka before 2.6.1 prepends its own nonce a second time, and signs that.
        if !nonce.ends_with(&self.nonce) {
            return Err(SaslError::Credentials);
        }

        let proof = Base64::decode_vec(proof).map_err(|_error| malformed())?;
        let hash = hash(self.mechanism);
        let auth_message = format!("{},{without_proof}", self.auth_message);
        let sign =
            |key: &[u8]| hmac::sign(&hmac::Key::new(hash.hmac, key), auth_message.as_bytes());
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
        if !constant_time_eq(stored.as_ref(), &self.keys.stored) {
            return Err(SaslError::Credentials);
        }

        let server = sign(&self.keys.server);
        Ok((
            self.name,
            format!("v={}", Base64::encode_string(server.as_ref())),
        ))
    }
}

/// A client that has sent its first message.
#[derive(Clone)]
pub struct ScramClient {
    mechanism: Mechanism,
    password: Vec<u8>,
    nonce: String,
    bare: String,
}

impl ScramClient {
    /// Starts an exchange and returns the client-first message. `nonce` is random text without
    /// commas.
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

    /// Like [`Self::begin`], with a delegation token's ID and HMAC.
    #[must_use]
    pub fn begin_with_token(
        mechanism: Mechanism,
        id: &str,
        secret: &str,
        nonce: &str,
    ) -> (String, Self) {
        let (first, client) = Self::begin(mechanism, id, secret, nonce);
        let bare = client.bare + TOKEN_EXTENSION;
        (first + TOKEN_EXTENSION, Self { bare, ..client })
    }

    /// Takes the server-first message. Returns the client-final message and the expected
    /// server-final message.
    ///
    /// # Errors
    /// The server's message is invalid.
    pub fn prove(self, server_first: &[u8]) -> Result<(String, String), SaslError> {
        self.proof(server_first)
            .ok_or(SaslError::Malformed("SCRAM"))
    }

    fn proof(self, server_first: &[u8]) -> Option<(String, String)> {
        let server_first = std::str::from_utf8(server_first).ok()?;
        let mut parts = server_first.split(',');
        let nonce = parts.next()?.strip_prefix("r=")?;
        let salt = Base64::decode_vec(parts.next()?.strip_prefix("s=")?).ok()?;
        let iterations = parts.next()?.strip_prefix("i=")?.parse().ok()?;
        // Without a limit, a server could keep the client busy indefinitely.
        let iterations =
            NonZeroU32::new(iterations).filter(|count| count.get() <= ITERATIONS_MAX)?;
        if !nonce.starts_with(&self.nonce) {
            return None;
        }

        let hash = hash(self.mechanism);
        let salted = salted(self.mechanism, &self.password, &salt, iterations);
        let keys = ScramKeys::of_salted(self.mechanism, &salted, &salt, iterations);
        let client_final = format!("c=biws,r={nonce}");
        let auth_message = format!("{},{server_first},{client_final}", self.bare);
        let sign = |key: &[u8], text: &[u8]| hmac::sign(&hmac::Key::new(hash.hmac, key), text);

        let client = sign(&salted, b"Client Key");
        let signature = sign(&keys.stored, auth_message.as_bytes());
        let proof = client.as_ref().iter().zip(signature.as_ref());
        let proof: Vec<_> = proof.map(|(key, signature)| key ^ signature).collect();
        let server = sign(&keys.server, auth_message.as_bytes());
        let proof = Base64::encode_string(&proof);
        let expected = Base64::encode_string(server.as_ref());
        Some((format!("{client_final},p={proof}"), format!("v={expected}")))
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
    fn rfc_example_exchange_is_reproduced() {
        let salt = Base64::decode_vec("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        let iterations = NonZeroU32::new(4096).unwrap();
        let keys = ScramKeys::of(Mechanism::ScramSha256, b"pencil", &salt, iterations);
        let first = ScramFirst::read(b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO").unwrap();
        assert_eq!(first.name, "user");
        let server_nonce = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let (server_first, server) = first.challenge(Mechanism::ScramSha256, keys, server_nonce);
        assert_eq!(
            server_first,
            format!("r=rOprNGfwEbeRWgbNEkqO{server_nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096")
        );
        let proof = "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        let client_final = format!("c=biws,r=rOprNGfwEbeRWgbNEkqO{server_nonce},p={proof}");
        let (name, server_final) = server.clone().finish(client_final.as_bytes()).unwrap();
        assert_eq!(name, "user");
        assert_eq!(
            server_final,
            "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="
        );

        let other_nonce = client_final.replace("r=rOpr", "r=xOpr");
        assert_eq!(
            server.clone().finish(other_nonce.as_bytes()),
            Err(SaslError::Credentials)
        );
        let other_proof = client_final.replace("dHzb", "dHzc");
        assert_eq!(
            server.clone().finish(other_proof.as_bytes()),
            Err(SaslError::Credentials)
        );
        assert!(server.finish(b"c=biws,p=x").is_err());
    }

    #[test]
    fn client_and_server_authenticate_each_other() {
        let iterations = NonZeroU32::new(4096).unwrap();
        for mechanism in [Mechanism::ScramSha256, Mechanism::ScramSha512] {
            let keys = ScramKeys::of(mechanism, "pä=,".as_bytes(), b"salt", iterations);
            let exchange = |password: &str| {
                let (first, client) = ScramClient::begin(mechanism, "a=,b", password, "x");
                let first = ScramFirst::read(first.as_bytes()).unwrap();
                let (server_first, server) = first.challenge(mechanism, keys.clone(), "y");
                let (client_final, expected) = client.prove(server_first.as_bytes()).unwrap();
                (server.finish(client_final.as_bytes()), expected)
            };
            let (outcome, expected) = exchange("pä=,");
            assert_eq!(outcome, Ok(("a=,b".to_owned(), expected)));
            assert_eq!(exchange("pa=,").0, Err(SaslError::Credentials));
        }

        let (_, client) = ScramClient::begin(Mechanism::ScramSha256, "a", "b", "x");
        for server_first in [
            "",
            "r=y,s=c2FsdA==,i=4096",
            "r=xy,s=c2FsdA==,i=2000000000",
            "e=other",
        ] {
            assert!(
                client.clone().prove(server_first.as_bytes()).is_err(),
                "{server_first}"
            );
        }
    }

    #[test]
    fn names_may_have_commas_and_extensions_are_ignored() {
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
