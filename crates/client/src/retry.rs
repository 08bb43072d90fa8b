//! Retries with exponential backoff until a deadline.

use std::time::Duration;

use thalweg_model::backoff::Backoff;
use tokio::time::Instant;

use crate::ClientError;
use crate::limits::{RETRY_PAUSE_MAX, RETRY_PAUSE_MIN, RETRY_PAUSE_SHORT};

/// The backoff state of one operation.
#[derive(Debug)]
pub struct Retry {
    deadline: Instant,
    pause: Duration,
}

impl Retry {
    /// Allows retries for this long.
    pub fn within(duration: Duration) -> Self {
        Self {
            deadline: Instant::now() + duration,
            pause: RETRY_PAUSE_MIN,
        }
    }

    /// As [`Self::within`], for conditions that usually pass in a few milliseconds.
    pub(crate) fn promptly_within(duration: Duration) -> Self {
        Self {
            pause: RETRY_PAUSE_SHORT,
            ..Self::within(duration)
        }
    }

    /// Lengthens the next pause at random, up to twice, so that clients which were refused together
    /// do not return together.
    pub(crate) fn spread(&mut self) {
        self.pause += self.pause * (getrandom::u32().unwrap_or_default() % 100) / 100;
    }

    /// As [`Self::after`], for every [transient](ClientError::is_transient) error.
    pub(crate) async fn after_transient(&mut self, error: ClientError) -> Result<(), ClientError> {
        let is_transient = error.is_transient();
        self.after_if(error, is_transient).await
    }

    /// Waits before the next attempt. Returns the error if it is not retriable or the deadline is
    /// reached.
    pub async fn after(&mut self, error: ClientError) -> Result<(), ClientError> {
        self.after_if(error, false).await
    }

    /// As [`Self::after`]; with `force_retry`, any error counts as retriable.
    pub async fn after_if(
        &mut self,
        error: ClientError,
        force_retry: bool,
    ) -> Result<(), ClientError> {
        let may_retry = force_retry || error.is_retriable();
        if may_retry && self.pause().await {
            Ok(())
        } else {
            Err(error)
        }
    }

    /// Waits before the next attempt, unless time is up.
    pub(crate) async fn pause(&mut self) -> bool {
        if Instant::now() + self.pause > self.deadline {
            return false;
        }
        tokio::time::sleep(self.pause).await;
        self.pause = Backoff::new(RETRY_PAUSE_SHORT, RETRY_PAUSE_MAX).after(self.pause);
        true
    }
}
