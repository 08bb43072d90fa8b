//! The exchanges of SASL, on the side of a server. Kafka carries their messages in `SaslAuthenticate`.

mod bearer;
pub mod initial_users;
mod plain;
mod scram;

pub use bearer::{REFUSED, Shown, UNDERSTOOD, show};
pub use plain::Plain;
pub use scram::{ScramClient, ScramFirst, ScramKeys, ScramServer, salted};

/// How somebody logs in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mechanism {
    /// Name and password as they are: for connections with TLS.
    Plain,
    /// RFC 5802 with SHA-256.
    ScramSha256,
    /// The same with SHA-512.
    ScramSha512,
    /// A token of somebody whom both sides trust (RFC 7628).
    OauthBearer,
}

impl Mechanism {
    /// All that are served.
    pub const ALL: [Self; 4] = [
        Self::Plain,
        Self::ScramSha256,
        Self::ScramSha512,
        Self::OauthBearer,
    ];

    /// Its name on the wire and in settings.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
            Self::OauthBearer => "OAUTHBEARER",
        }
    }

    /// Kafka's number of it, in requests and records about users of SCRAM.
    #[must_use]
    pub fn number(self) -> Option<i8> {
        match self {
            Self::Plain | Self::OauthBearer => None,
            Self::ScramSha256 => Some(1),
            Self::ScramSha512 => Some(2),
        }
    }

    /// The one of a number.
    #[must_use]
    pub fn numbered(number: i8) -> Option<Self> {
        let mut all = Self::ALL.into_iter();
        all.find(|mechanism| mechanism.number() == Some(number))
    }

    /// The one of a name.
    #[must_use]
    pub fn of(name: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|mechanism| mechanism.name() == name)
    }
}

/// Why nobody is logged in. The texts are Kafka's, and clients show them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SaslError {
    /// Not a message of this mechanism.
    #[error("Authentication failed: Invalid {0} message")]
    Malformed(&'static str),
    /// Somebody wants to be somebody else.
    #[error(
        "Authentication failed: Client requested an authorization id that is different from username"
    )]
    OtherName,
    /// A name that nobody has, or another password.
    #[error("Authentication failed: Invalid username or password")]
    Password,
    /// The same, as the other mechanisms say it.
    #[error("Authentication failed: Invalid user credentials")]
    Credentials,
    /// A token that is not believed.
    #[error("{REFUSED}")]
    Token,
    /// Somebody logs in again, and in another way.
    #[error(
        "SASL mechanism '{0}' requested by client is not supported for re-authentication of mechanism '{1}'"
    )]
    OtherMechanism(&'static str, &'static str),
    /// Somebody logs in again, and is somebody else.
    #[error("Cannot change principals during re-authentication from {0}: {1}")]
    OtherPrincipal(String, String),
}

/// Compares secrets in a time that tells nothing of them.
#[must_use]
pub fn is_same(one: &[u8], other: &[u8]) -> bool {
    use ring::hmac::{HMAC_SHA256, Key, sign, verify};
    let key = Key::new(HMAC_SHA256, b"same");
    verify(&key, one, sign(&key, other).as_ref()).is_ok()
}
