//! Lets a format's reader report to its decoder that it has replaced a bad value with NULL.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};

use crate::RecordError;

/// The first such cause since the last [`Self::take`]. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Remark(Arc<(AtomicBool, Mutex<Option<RecordError>>)>);

impl Remark {
    #[cold]
    pub(crate) fn set(&self, cause: RecordError) {
        let (is_set, slot) = &*self.0;
        slot.lock()
            .unwrap_or_else(PoisonError::into_inner)
            .get_or_insert(cause);
        is_set.store(true, Relaxed);
    }

    #[inline]
    pub(crate) fn is_set(&self) -> bool {
        self.0.0.load(Relaxed)
    }

    pub(crate) fn take(&self) -> Option<RecordError> {
        let (is_set, slot) = &*self.0;
        if !is_set.load(Relaxed) {
            return None;
        }
        is_set.store(false, Relaxed);
        slot.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}
