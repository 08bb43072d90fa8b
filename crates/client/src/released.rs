//! Methods under the names that earlier releases gave them. The project itself calls none of them.

use thalweg_wire::Request;

use crate::ClientError;
use crate::connection::Connection;

impl Connection {
    #[doc(hidden)]
    pub async fn send_unanswered<R: Request>(&self, request: &R) -> Result<(), ClientError> {
        self.send_oneway(request).await
    }
}
