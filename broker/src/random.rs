//! Random ids from the operating system.

use thalweg_model::Uuid;

/// The operating system's random number generator failed.
#[derive(Debug, thiserror::Error)]
#[error("cannot get random bytes from the operating system: {0}")]
pub(crate) struct RandomError(String);

pub(crate) fn random_bytes() -> Result<[u8; 16], RandomError> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| RandomError(error.to_string()))?;
    Ok(bytes)
}

/// A random id.
///
/// # Panics
/// If the operating system has no random bytes any more; it had some at the start.
pub(crate) fn random_uuid() -> Uuid {
    Uuid::from_random(random_bytes().expect("the operating system had random bytes before"))
}
