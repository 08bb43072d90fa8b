//! The credentials that the cluster stores, and that can thus be revoked while a client uses them.

use thalweg_credentials::sasl::Mechanism;
use thalweg_metadata::MetadataImage;

/// What a client has signed in with.
#[derive(Clone, Debug)]
pub(crate) enum StoredCredential {
    /// The password of this user. A new password keeps the connection, so that it can be rotated.
    Scram(Mechanism, String),
    /// The delegation token with this id.
    Token(String),
}

impl StoredCredential {
    /// The milliseconds for which it stays valid unless the image changes. `None` if it is revoked.
    pub(crate) fn remaining_ms(&self, image: &MetadataImage, now_ms: i64) -> Option<u64> {
        match self {
            Self::Scram(mechanism, user) => {
                image.scram(user, mechanism.number()?).map(|_| u64::MAX)
            }
            Self::Token(id) => {
                let remaining = image.delegation_token(id)?.ends_ms.saturating_sub(now_ms);
                u64::try_from(remaining).ok()
            }
        }
    }
}
