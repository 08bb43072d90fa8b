//! Classifies the errors of Qdrant.

use qdrant_client::QdrantError;

use crate::Error;

impl From<QdrantError> for Error {
    fn from(error: QdrantError) -> Self {
        let (QdrantError::ResponseError { status }
        | QdrantError::ResourceExhaustedError { status, .. }) = &error
        else {
            return Self::Failed(format!("Qdrant: {error}"));
        };
        let message = format!("Qdrant: {}", status.message());
        match status.code().into() {
            // INVALID_ARGUMENT and NOT_FOUND.
            3 | 5 => Self::Rejected(message),
            // PERMISSION_DENIED, UNIMPLEMENTED and UNAUTHENTICATED.
            7 | 12 | 16_i32 => Self::Failed(message),
            _ => Self::Unavailable(message),
        }
    }
}
