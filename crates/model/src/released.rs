//! Methods under the names that earlier releases gave them. The project itself calls none of them.

use crate::Offset;
use crate::batch::{CheckedBatch, RawBatch, RecordError, StoredBatch, Unpacked};
use crate::compression::Compression;

impl RawBatch {
    #[doc(hidden)]
    pub fn plain_bytes_about(bytes: &[u8]) -> u64 {
        Self::uncompressed_size_hint(bytes)
    }
}

impl StoredBatch {
    #[doc(hidden)]
    pub fn reaching_to(&self, next: Offset) -> Self {
        self.extended_to(next)
    }
}

impl Unpacked {
    #[doc(hidden)]
    pub fn of_checked(batch: &CheckedBatch) -> Result<Self, RecordError> {
        Self::from_checked(batch)
    }
}

impl Compression {
    #[doc(hidden)]
    pub fn plain_bytes_about(self, data: &[u8]) -> u64 {
        self.uncompressed_size_hint(data)
    }

    #[doc(hidden)]
    pub fn is_unreadable_elsewhere(self, data: &[u8]) -> Option<&'static str> {
        self.client_incompatibility(data)
    }
}
