//! Classifies the errors of MySQL and MariaDB.

use mysql_async::{DriverError, ServerError};

use crate::Error;

impl From<mysql_async::Error> for Error {
    fn from(error: mysql_async::Error) -> Self {
        use mysql_async::Error::{Driver, Io, Server};
        match error {
            Server(error) => of_server(&error),
            Io(_) | Driver(DriverError::ConnectionClosed | DriverError::PacketOutOfOrder) => {
                Self::unavailable("MySQL")(error)
            }
            Driver(DriverError::PacketTooLarge) => {
                Self::Rejected("MySQL: the statement exceeds max_allowed_packet".into())
            }
            Driver(cause) => Self::Failed(format!("MySQL: {cause}")),
            other => Self::Failed(format!("MySQL: {other}")),
        }
    }
}

/// Sorts an error by its number first, because many have only the general SQLSTATE `HY000`.
fn of_server(error: &ServerError) -> Error {
    let message = format!("MySQL: {}", error.message);
    match (error.code, error.state.get(..2).unwrap_or_default()) {
        // A row or a packet is too large, a value is truncated, missing or malformed, no partition
        // takes the row, a trigger refuses it, or it violates a check.
        (1118 | 1153 | 1265 | 1300 | 1364 | 1366 | 1526 | 1644 | 3819 | 3988, _)
        | (_, "22" | "23") => Error::Rejected(message),
        // The server supports no method of authentication that the client has.
        (1251, _) => Error::Failed(message),
        // A full disk, too many connections, a lock, a read-only server, a table that is being
        // altered, and timeouts. The classes are connections, deadlocks and killed statements.
        (1021 | 1040 | 1041 | 1114 | 1203 | 1205 | 1226 | 1290 | 1412 | 1836, _)
        | (3024 | 3032 | 3169 | 4031, _)
        | (_, "08" | "40" | "70") => Error::Unavailable(message),
        _ => Error::Failed(message),
    }
}
