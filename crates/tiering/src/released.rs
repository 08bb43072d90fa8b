//! Methods under the names that earlier releases gave them. The project itself calls none of them.

use thalweg_model::Timestamp;

use crate::list::Object;

impl Object {
    #[doc(hidden)]
    pub fn youngest(&self) -> Timestamp {
        self.retention_timestamp()
    }
}
