//! What the owner of a delegation token shows: made of the token's id and a secret of the cluster, so that nobody has to keep it.

use std::num::NonZeroU32;

use base64ct::{Base64, Encoding};
use ring::hmac;

use crate::sasl::{Mechanism, ScramKeys};

/// The secret of a token.
#[must_use]
pub fn secret(key: &str, id: &str) -> Vec<u8> {
    let key = hmac::Key::new(hmac::HMAC_SHA512, key.as_bytes());
    hmac::sign(&key, id.as_bytes()).as_ref().to_vec()
}

/// By what somebody is known who logs in with a token: its secret, as text, is his password.
#[must_use]
pub fn keys(mechanism: Mechanism, secret: &[u8], salt: &[u8], iterations: NonZeroU32) -> ScramKeys {
    let password = Base64::encode_string(secret);
    ScramKeys::of(mechanism, password.as_bytes(), salt, iterations)
}
