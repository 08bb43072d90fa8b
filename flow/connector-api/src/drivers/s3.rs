//! Classifies the errors of S3.

use crate::Error;

/// The body of an error response can repeat the request's credentials. Its code says enough.
pub fn error_code(body: &str) -> Option<&str> {
    Some(body.split_once("<Code>")?.1.split_once('<')?.0)
}

/// Only what may pass is retried: failures of the server, conflicts and damage on the way.
pub fn classify(status: u16, code: &str) -> Error {
    let message = format!("S3 responded with {code}");
    match (status, code) {
        (_, "RequestTimeout" | "IncompleteBody" | "BadDigest" | "XAmzContentSHA256Mismatch")
        | (304 | 307 | 408 | 409 | 412 | 425 | 429 | 499 | 500 | 502.., _) => {
            Error::Unavailable(message)
        }
        _ => Error::Failed(message),
    }
}

impl From<object_store::Error> for Error {
    fn from(error: object_store::Error) -> Self {
        let cause = thalweg_client::http::root_cause(&error);
        let status = cause.split_once("status code: ");
        let status = status.and_then(|(_, rest)| rest.get(..3)?.parse::<u16>().ok());
        match (status, error_code(&cause)) {
            (Some(status), Some(code)) => classify(status, code),
            (Some(status), None) => classify(status, &format!("status {status}")),
            (None, Some(code)) => Self::Unavailable(format!("S3 responded with {code}")),
            (None, None) => Self::Unavailable(format!("S3: {cause}")),
        }
    }
}
