//! The SASL mechanisms. Kafka carries their messages in `SaslAuthenticate`.

mod bearer;
pub mod initial_users;
mod plain;
mod scram;

pub use bearer::{BEARER_ERROR_ACK, BearerMessage, REFUSED, bearer_message};
pub use plain::Plain;
pub use scram::{ScramClient, ScramFirst, ScramKeys, ScramServer, salted};

/// A SASL mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mechanism {
    /// User name and password in clear text, for TLS connections.
    Plain,
    /// RFC 5802 with SHA-256.
    ScramSha256,
    /// RFC 5802 with SHA-512.
    ScramSha512,
    /// A token from a trusted issuer (RFC 7628).
    OauthBearer,
}

impl Mechanism {
    /// All supported mechanisms.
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

    /// Kafka's code for a SCRAM mechanism, as used in credential requests and records.
    #[must_use]
    pub fn number(self) -> Option<i8> {
        match self {
            Self::Plain | Self::OauthBearer => None,
            Self::ScramSha256 => Some(1),
            Self::ScramSha512 => Some(2),
        }
    }

    /// The SCRAM mechanism with this code.
    #[must_use]
    pub fn numbered(number: i8) -> Option<Self> {
        let mut all = Self::ALL.into_iter();
        all.find(|mechanism| mechanism.number() == Some(number))
    }

    /// The mechanism with this name.
    #[must_use]
    pub fn of(name: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|mechanism| mechanism.name() == name)
    }
}

/// An authentication failure. The messages are Kafka's, and clients show them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SaslError {
    /// Not a message of this mechanism.
    #[error("Authentication failed: Invalid {0} message")]
    Malformed(&'static str),
    /// The authorization ID differs from the user name.
    #[error(
        "Authentication failed: Client requested an authorization id that is different from username"
    )]
    OtherName,
    /// An unknown user or a wrong password, in PLAIN.
    #[error("Authentication failed: Invalid username or password")]
    Password,
    /// An unknown user or a wrong password, in the other mechanisms.
    #[error("Authentication failed: Invalid user credentials")]
    Credentials,
    /// The token failed validation.
    #[error("{REFUSED}")]
    Token,
    /// Re-authentication used a different mechanism.
    #[error(
        "SASL mechanism '{0}' requested by client is not supported for re-authentication of mechanism '{1}'"
    )]
    OtherMechanism(&'static str, &'static str),
    /// Re-authentication yielded a different principal.
    #[error("Cannot change principals during re-authentication from {0}: {1}")]
    OtherPrincipal(String, String),
}

/// Compares secrets without leaking their content through timing.
#[must_use]
pub fn constant_time_eq(one: &[u8], other: &[u8]) -> bool {
    use ring::hmac::{HMAC_SHA256, Key, sign, verify};
    let key = Key::new(HMAC_SHA256, b"same");
    verify(&key, one, sign(&key, other).as_ref()).is_ok()
}
