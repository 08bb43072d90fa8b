//! The size and timeout of an edge's requests, which follow the speed of its connection.

use std::time::Duration;

const BYTES_MIN: usize = 16 << 10;
const BYTES_MAX: usize = 1 << 20;
const TIMEOUT_MIN: Duration = Duration::from_secs(30);
/// A batch of 1 MB takes this long at 14 kbit/s.
const TIMEOUT_MAX: Duration = Duration::from_secs(600);
/// Requests grow while they take less.
const QUICK: Duration = Duration::from_secs(2);

/// The limits of the next request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// Bytes of records; one batch may exceed it.
    pub bytes: usize,
    /// How long the response may take.
    pub timeout: Duration,
}

impl Default for Window {
    fn default() -> Self {
        Self {
            bytes: BYTES_MIN,
            timeout: TIMEOUT_MIN,
        }
    }
}

impl Window {
    /// A request with so many bytes of records was answered.
    pub fn on_response(&mut self, bytes: usize, took: Duration) {
        if bytes == 0 {
            return;
        }
        self.timeout = (took * 4).clamp(TIMEOUT_MIN, TIMEOUT_MAX);
        let wanted = if took < QUICK {
            self.bytes.max(bytes * 2)
        } else {
            self.bytes / 2
        };
        self.bytes = wanted.clamp(BYTES_MIN, BYTES_MAX);
    }

    /// A request failed after this time.
    pub fn on_failure(&mut self, took: Duration) {
        self.bytes = BYTES_MIN;
        self.timeout = (took * 2).clamp(self.timeout, TIMEOUT_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fast_connection_gets_large_requests_and_a_slow_one_more_time() {
        let mut window = Window::default();
        (0..8).for_each(|_| window.on_response(window.bytes, Duration::from_millis(600)));
        assert_eq!(window.bytes, BYTES_MAX);
        (0..8).for_each(|_| window.on_failure(window.timeout));
        window.on_response(0, Duration::ZERO);
        assert_eq!((window.bytes, window.timeout), (BYTES_MIN, TIMEOUT_MAX));
    }
}
