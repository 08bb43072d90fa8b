//! Keeps transactions within their timeout when a quota or a slow network limits the write rate.
//!
//! The allowance is the number of bytes that a transaction should have. It starts small, doubles
//! while transactions are quick, and follows the measured rate when they are not. A transaction
//! that cannot be kept that small, such as the output of one window, gets a longer timeout.

use std::sync::Arc;
use std::time::Duration;

use thalweg_client::{Batch, Client, ClientError, ProduceError, Producer, TopicPartition};
use thalweg_model::ErrorCode;
use thalweg_wire::ApiKey;
use tokio::time::Instant;

/// The client property that sets the timeout.
pub const TRANSACTION_TIMEOUT_KEY: &str = "transaction.timeout.ms";

/// How long the open transaction of a dead job holds back `read_committed` consumers, unless the
/// job starts again.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(60);
/// The default of the brokers' `transaction.max.timeout.ms`.
const BROKER_TIMEOUT_MAX: Duration = Duration::from_secs(15 * 60);
/// No shorter timeout is offered to a broker that refuses longer ones.
const TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// The timeout, divided by the time that a transaction should take.
const MARGIN: u32 = 8;
const ALLOWANCE_FIRST: usize = 256 << 10;
const ALLOWANCE_MIN: usize = 16 << 10;

/// Whether a cluster has transactions, which some hosted services lack.
pub async fn has_transactions(client: &Client) -> Result<bool, ClientError> {
    let connection = client.any().await?;
    Ok(connection.version_of(ApiKey::AddPartitionsToTxn).is_ok())
}

/// Parses the value of [`TRANSACTION_TIMEOUT_KEY`].
pub fn parse_transaction_timeout(text: &str) -> Result<Duration, String> {
    match text.trim().parse::<i32>() {
        Ok(millis @ 1..) => Ok(Duration::from_millis(millis as u64)),
        _ => Err(format!("'{text}' is not a positive number of milliseconds")),
    }
}

/// The transaction that is being written.
struct Open {
    started: Instant,
    bytes: usize,
    timeout: Duration,
}

/// The sizes and timeouts of one producer's transactions.
pub struct Pace {
    timeout: Duration,
    /// Falls when the brokers refuse a timeout.
    timeout_max: Duration,
    allowance: usize,
    open: Option<Open>,
}

impl Pace {
    /// Takes a transactional id. A timeout beyond the brokers' maximum is shortened.
    pub async fn start(
        client: &Arc<Client>,
        id: &str,
        timeout: Option<Duration>,
    ) -> Result<(Self, Producer), ProduceError> {
        let mut pace = Self::new(timeout.unwrap_or(TIMEOUT_DEFAULT));
        loop {
            match Producer::transactional(Arc::clone(client), id, pace.timeout).await {
                Err(error) if is_too_long(&error) && pace.timeout > TIMEOUT_MIN => {
                    pace.timeout = (pace.timeout / 2).min(BROKER_TIMEOUT_MAX);
                    pace.timeout_max = pace.timeout;
                }
                producer => return Ok((pace, producer?)),
            }
        }
    }

    fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            timeout_max: timeout.max(BROKER_TIMEOUT_MAX),
            allowance: ALLOWANCE_FIRST,
            open: None,
        }
    }

    /// The timeout of a transaction that keeps to the allowance.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// The bytes that the next transaction should not exceed.
    pub fn allowance(&self) -> usize {
        self.allowance
    }

    /// Precedes the last write of a transaction.
    pub async fn begin(
        &mut self,
        producer: &mut Producer,
        batches: &[(TopicPartition, Batch)],
    ) -> Result<(), ProduceError> {
        let bytes = batches.iter().map(|(_, batch)| batch.size()).sum();
        if self
            .open
            .as_ref()
            .is_some_and(|open| open.bytes == usize::MAX)
        {
            // The size of a transaction that was written in parts says nothing about the next.
            self.open = None;
            return Ok(());
        }
        self.begin_with(producer, bytes).await
    }

    /// Precedes the first write of a transaction of unknown size, which gets the longest timeout.
    pub async fn begin_unbounded(&mut self, producer: &mut Producer) -> Result<(), ProduceError> {
        self.begin_with(producer, usize::MAX).await
    }

    async fn begin_with(
        &mut self,
        producer: &mut Producer,
        bytes: usize,
    ) -> Result<(), ProduceError> {
        let timeout = loop {
            let timeout = self.timeout_for(bytes);
            match producer.set_transaction_timeout(timeout).await {
                Err(error) if is_too_long(&error) && timeout > self.timeout => {
                    self.timeout_max = self.timeout.max(timeout / 2);
                }
                result => break result.map(|()| timeout)?,
            }
        };

        self.open = Some(Open {
            started: resumes_at(producer),
            bytes,
            timeout,
        });
        Ok(())
    }

    /// Follows the commit.
    pub fn committed(&mut self, producer: &Producer) {
        if let Some(open) = self.open.take() {
            self.measure(open.bytes, resumes_at(producer) - open.started);
        }
    }

    /// Follows a failure, and says so if the transaction has timed out. Brokers only report that
    /// the producer is fenced.
    pub fn explain(&mut self, producer: &Producer) -> Option<String> {
        let open = self.open.take()?;
        if open.started.elapsed() < open.timeout {
            return None;
        }
        let cause = match producer.throttled_until() {
            Some(until) if until > open.started => "a producer quota throttles the writes",
            _ => "the brokers are slow or unavailable",
        };
        Some(format!(
            "a transaction of {} bytes exceeded its timeout of {:?} ({TRANSACTION_TIMEOUT_KEY}) because {cause}",
            open.bytes, open.timeout
        ))
    }

    /// Up to twice the allowance fits into the usual timeout.
    fn timeout_for(&self, bytes: usize) -> Duration {
        let factor = bytes.div_ceil(self.allowance.saturating_mul(2));
        let factor = u32::try_from(factor.next_power_of_two()).unwrap_or(u32::MAX);
        self.timeout.saturating_mul(factor).min(self.timeout_max)
    }

    /// `took` includes the pause that a quota imposes afterwards.
    fn measure(&mut self, bytes: usize, took: Duration) {
        let target = self.timeout / MARGIN;
        let possible = (bytes as f64 * target.div_duration_f64(took)) as usize;
        self.allowance = if took > target {
            possible.max(ALLOWANCE_MIN)
        } else {
            // A quota lets a burst pass, and the time of a small transaction is mostly latency.
            self.allowance.max(possible.min(bytes.saturating_mul(2)))
        };
    }
}

/// When the brokers take the producer's next write.
fn resumes_at(producer: &Producer) -> Instant {
    let now = Instant::now();
    producer.throttled_until().map_or(now, |at| at.max(now))
}

fn is_too_long(error: &ProduceError) -> bool {
    matches!(error, ProduceError::Rejected(cause)
        if cause.code() == Some(ErrorCode::InvalidTransactionTimeout))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_allowance_doubles_while_commits_are_quick_and_small_ones_leave_it() {
        let mut pace = Pace::new(TIMEOUT_DEFAULT);
        for _ in 0..5 {
            pace.measure(pace.allowance(), Duration::from_millis(20));
            pace.measure(200, Duration::from_millis(20));
        }
        assert_eq!(pace.allowance(), 8 << 20);
    }

    #[test]
    fn under_any_quota_each_transaction_fits_its_timeout() {
        for rate in [10_000.0, 100_000.0, 5_000_000.0] {
            // Kafka averages over 11 seconds, so that much passes without a pause.
            let (mut pace, mut burst) = (Pace::new(TIMEOUT_DEFAULT), rate * 11.0);
            for excess in [1, 1, 2, 1, 1, 1, 1, 1, 20, 1, 1, 1, 1] {
                let bytes = pace.allowance() * excess;
                let throttled = (bytes as f64 - burst).max(0.0);
                burst = (burst - bytes as f64).max(0.0);
                let took = Duration::from_secs_f64(throttled / rate + 0.01);
                assert!(took < pace.timeout_for(bytes), "{rate}: {bytes}");
                pace.measure(bytes, took);
            }
            let seconds = pace.allowance() as f64 / rate;
            assert!((7.0..8.0).contains(&seconds), "{rate}: {seconds}");
        }
    }

    #[test]
    fn only_a_large_transaction_gets_a_longer_timeout() {
        let pace = Pace::new(TIMEOUT_DEFAULT);
        let seconds = [0, 512 << 10, 2 << 20, 1 << 30].map(|n| pace.timeout_for(n).as_secs());
        assert_eq!(seconds, [60, 60, 240, 900]);
    }
}
