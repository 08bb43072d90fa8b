//! The JSON form of stored values.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::Result;

/// Encodes a stored value.
pub fn to_json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("stored types have string keys only")
}

/// Decodes a stored value. `what` names it in the error.
pub fn from_json<T: DeserializeOwned>(what: &str, bytes: &[u8]) -> Result<T> {
    Ok(serde_json::from_slice(bytes).map_err(|cause| format!("cannot decode {what}: {cause}"))?)
}
