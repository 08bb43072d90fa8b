//! OAUTHBEARER (RFC 7628): a token of somebody whom both sides trust, and extensions, which mean nothing here.

use std::collections::BTreeSet;

use super::SaslError;

/// What ends each part of the message.
const END: char = '\u{1}';

/// What a client says once it was told that its token is refused.
pub const UNDERSTOOD: &[u8] = b"\x01";

/// What a client is told whose token is refused, in place of a reason.
pub const REFUSED: &str = "{\"status\":\"invalid_token\"}";

/// What a client says.
#[derive(Clone, PartialEq, Eq)]
pub struct Shown {
    /// Who it wants to be; nothing if that is for the token to say.
    pub other: Option<String>,
    /// The token.
    pub token: String,
}

impl std::fmt::Debug for Shown {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shown").finish_non_exhaustive()
    }
}

/// What a client says that has a token.
#[must_use]
pub fn show(token: &str) -> String {
    format!("n,,{END}auth=Bearer {token}{END}{END}")
}

impl Shown {
    /// Reads `n,[a=name],` and behind it `key=value` parts, of which `auth` has the token.
    ///
    /// # Errors
    /// It is no such message.
    pub fn read(message: &[u8]) -> Result<Self, SaslError> {
        Self::parts(message).ok_or(SaslError::Malformed("OAUTHBEARER"))
    }

    fn parts(message: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(message).ok()?;
        let (name, rest) = text.strip_prefix("n,")?.split_once(',')?;
        let other = match name {
            "" => None,
            _ => Some(super::scram::named(name.strip_prefix("a=")?)?),
        };
        let pairs = rest.strip_prefix(END)?.strip_suffix(END)?;
        let mut token = None;
        let mut keys = BTreeSet::new();
        for pair in pairs.strip_suffix(END)?.split(END) {
            let (key, value) = pair.split_once('=')?;
            let is_key = !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphabetic());
            let fits = |byte: u8| matches!(byte, b'\t' | b'\r' | b'\n' | b' '..=b'~');
            if !is_key || value.is_empty() || !value.bytes().all(fits) || !keys.insert(key) {
                return None;
            }
            if key == "auth" {
                let (scheme, shown) = value.split_once(' ')?;
                let shown = shown.trim_start_matches(' ');
                let is_token = |byte: u8| {
                    byte.is_ascii_alphanumeric()
                        || matches!(byte, b'-' | b'_' | b'~' | b'+' | b'/' | b'.')
                };
                let bare = shown.trim_end_matches('=');
                if !scheme.eq_ignore_ascii_case("bearer")
                    || bare.is_empty()
                    || !bare.bytes().all(is_token)
                {
                    return None;
                }
                token = Some(shown.to_owned());
            }
        }
        Some(Self {
            other,
            token: token?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_comes_alone_or_with_a_name_and_extensions() {
        let shown = Shown::read(show("a.b-_~+/c==").as_bytes()).unwrap();
        assert_eq!((&*shown.token, shown.other), ("a.b-_~+/c==", None));
        let full = b"n,a=al=2Cice,\x01traceId=1 2\x01auth=bearer  x.y.z\x01\x01";
        let shown = Shown::read(full).unwrap();
        assert_eq!(shown.token, "x.y.z");
        assert_eq!(shown.other.as_deref(), Some("al,ice"));
        assert!(!format!("{shown:?}").contains("x.y.z"));
    }

    #[test]
    fn everything_else_is_refused() {
        for text in [
            "",
            "n,,",
            "n,,\x01\x01",
            "n,,\x01auth=Bearer x\x01",
            "n,,\x01auth=Basic x\x01\x01",
            "n,,\x01auth=Bearer \x01\x01",
            "n,,\x01auth=Bearer a b\x01\x01",
            "n,,\x01auth=Bearer x\x01auth=Bearer y\x01\x01",
            "n,,\x01a-b=c\x01auth=Bearer x\x01\x01",
            "n,,\x01a=\x01auth=Bearer x\x01\x01",
            "n,,\x01a=b\x01\x01",
            "y,,\x01auth=Bearer x\x01\x01",
            "n,b,\x01auth=Bearer x\x01\x01",
        ] {
            let refused = Shown::read(text.as_bytes());
            assert_eq!(
                refused,
                Err(SaslError::Malformed("OAUTHBEARER")),
                "{text:?}"
            );
        }
        assert!(Shown::read(b"n,,\x01auth=Bearer \xff\x01\x01").is_err());
    }
}
