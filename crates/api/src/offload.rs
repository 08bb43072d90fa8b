//! Work whose time depends on its input runs beside the HTTP thread, which also answers the probes.

use tokio::task::spawn_blocking;

use crate::error::{ApiError, ApiResult};

/// Input that is parsed in about the time that another thread takes to wake.
const INLINE_BYTES_MAX: usize = 8 << 10;

pub(crate) async fn offload<T: Send + 'static>(
    work: impl FnOnce() -> ApiResult<T> + Send + 'static,
) -> ApiResult<T> {
    let done = spawn_blocking(work).await;
    done.map_err(|error| ApiError::new(500, error.to_string()))?
}

/// For work that is linear in so many bytes.
pub(crate) async fn offload_large<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> ApiResult<T> + Send + 'static,
) -> ApiResult<T> {
    if bytes <= INLINE_BYTES_MAX {
        work()
    } else {
        offload(work).await
    }
}
