//! The interface through which the listeners sign in users who have rights of their own, and the
//! log of failed logins.

use std::net::SocketAddr;
use std::sync::Arc;

use async_trait::async_trait;

use crate::{Engine, Interpreter};

/// How much of a name or a cause is logged. Both can have any text of the client.
const LOGGED_BYTES_MAX: usize = 300;

/// Checks the passwords of users.
#[async_trait]
pub trait Authenticator: Send + Sync {
    /// Returns what runs the statements of this user.
    async fn sign_in(&self, name: &str, password: &str) -> Result<Account, LoginError>;
}

/// What runs the statements of one user.
#[derive(Clone)]
pub struct Account {
    /// The engine, whose catalog has the user's tables.
    pub engine: Arc<Engine>,
    /// Runs what is not a plain query.
    pub interpreter: Arc<dyn Interpreter>,
}

/// Why a login has failed. The cause is only logged.
#[derive(Debug, thiserror::Error)]
pub enum LoginError {
    /// The name or the password is wrong.
    #[error("{0}")]
    Denied(String),
    /// The password cannot be checked now.
    #[error("{0}")]
    Unavailable(String),
}

impl LoginError {
    /// What the client is told about [`Self::Unavailable`].
    pub(crate) const OUTAGE: &str =
        "the password cannot be checked, because the brokers do not respond";

    pub(crate) fn wrong_password() -> Self {
        Self::Denied("the name or the password is wrong".to_owned())
    }

    pub(crate) fn log(&self, listener: &str, name: &str, client: SocketAddr) {
        let [name, cause] = [name, &self.to_string()].map(|text| {
            text[..text.floor_char_boundary(LOGGED_BYTES_MAX)].replace(char::is_control, " ")
        });
        tracing::warn!(
            "login of user {name:?} from {client} at the {listener} listener failed: {cause}"
        );
    }
}
