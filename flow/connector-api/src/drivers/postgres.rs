//! Classifies the errors of PostgreSQL.

use pgwire_replication::PgWireError;

use crate::Error;

impl From<tokio_postgres::Error> for Error {
    fn from(error: tokio_postgres::Error) -> Self {
        match error.as_db_error() {
            Some(error) => of_state(error.code().code(), error.message()),
            None => Self::unavailable("PostgreSQL")(error),
        }
    }
}

/// Sorts an error of the server by its SQLSTATE.
pub(crate) fn of_state(code: &str, message: &str) -> Error {
    let message = format!("PostgreSQL: {message}");
    match code.get(..2).unwrap_or_default() {
        // Cardinality, data, constraints, limits of one row, and exceptions raised by triggers.
        "21" | "22" | "23" | "54" | "P0" => Error::Rejected(message),
        // Connections, a standby, deadlocks, resources, a shutdown, and I/O.
        "08" | "25" | "40" | "53" | "57" | "58" => Error::Unavailable(message),
        // An object or a lock is in use.
        _ if code == "55006" || code == "55P03" => Error::Unavailable(message),
        _ => Error::Failed(message),
    }
}

impl From<PgWireError> for Error {
    fn from(error: PgWireError) -> Self {
        match &error {
            PgWireError::Server(text) => match text.rsplit_once("SQLSTATE") {
                Some((_, code)) => of_state(
                    code.trim_start_matches([' ', ':']).trim_end_matches(')'),
                    text,
                ),
                None => Self::Failed(format!("PostgreSQL: {text}")),
            },
            PgWireError::Auth(_) | PgWireError::MessageTooLarge { .. } => {
                Self::Failed(format!("PostgreSQL: {error}"))
            }
            _ => Self::Unavailable(format!("PostgreSQL: {error}")),
        }
    }
}
