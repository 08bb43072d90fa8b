//! The error of a statement, from its planning or from its run.

use flow_query::Error;
use flow_sql::SqlError;

/// Why a statement has failed.
pub(in crate::query) enum Failure {
    Planning(SqlError),
    Running(Error),
}

impl From<SqlError> for Failure {
    fn from(error: SqlError) -> Self {
        Self::Planning(error)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Running(error)
    }
}

impl From<flow_state::Error> for Failure {
    fn from(error: flow_state::Error) -> Self {
        Self::Running(match error {
            flow_state::Error::Denied(cause) => Error::denied(cause),
            other => Error::invalid(other),
        })
    }
}
