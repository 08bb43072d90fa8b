//! PLAIN (RFC 4616): `[other name] NUL name NUL password`.

use super::SaslError;

/// What a client says.
#[derive(Clone, PartialEq, Eq)]
pub struct Plain {
    /// Who it says it is.
    pub name: String,
    /// Its password.
    pub password: String,
}

impl std::fmt::Debug for Plain {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Plain")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl Plain {
    /// Reads the only message.
    ///
    /// # Errors
    /// It is none, or its sender wants to act for somebody else.
    pub fn read(message: &[u8]) -> Result<Self, SaslError> {
        let malformed = SaslError::Malformed("SASL/PLAIN");
        let text = std::str::from_utf8(message).map_err(|_error| malformed.clone())?;
        let parts: Vec<_> = text.split('\0').collect();
        let [other, name, password] = parts[..] else {
            return Err(malformed);
        };
        if name.is_empty() || password.is_empty() {
            return Err(malformed);
        }
        if !other.is_empty() && other != name {
            return Err(SaslError::OtherName);
        }
        Ok(Self {
            name: name.to_owned(),
            password: password.to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_and_a_password_come_in_one_message() {
        for text in ["\0alice\0pässword", "alice\0alice\0pässword"] {
            let plain = Plain::read(text.as_bytes()).unwrap();
            assert_eq!((&*plain.name, &*plain.password), ("alice", "pässword"));
            assert!(!format!("{plain:?}").contains("pässword"));
        }
    }

    #[test]
    fn whoever_wants_to_be_another_one_is_refused() {
        assert_eq!(Plain::read(b"bob\0alice\0pw"), Err(SaslError::OtherName));
        for text in ["", "alice", "alice\0pw", "\0alice\0", "\0\0pw", "\0a\0b\0c"] {
            let refused = Plain::read(text.as_bytes());
            assert_eq!(refused, Err(SaslError::Malformed("SASL/PLAIN")), "{text:?}");
        }
        assert!(Plain::read(b"\0\xff\0pw").is_err());
    }
}
