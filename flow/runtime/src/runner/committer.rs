//! Commits one epoch on a second thread while the job computes the next.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::thread::{self, Scope};
use std::time::Duration;

use flow_state::epoch::{Epoch, Route, publish};
use flow_state::{LocalStore, Result, clock};
use thalweg_client::{Client, Producer};
use tokio::runtime::Handle;

use crate::state::changelog::Changelog;

/// Fewer rows do not end an epoch, however slow the brokers are.
const EPOCH_ROWS_MIN: u64 = 512;
/// The limit until a transaction shows how many bytes a row takes.
const EPOCH_ROWS_FIRST: u64 = 1 << 16;

/// An epoch on its way to the committing thread.
struct Submitted {
    epoch: Epoch,
    has_results: bool,
    is_behind: bool,
}

/// What the commit thread says of an epoch.
struct Committed {
    duration: Duration,
    /// The size of the transaction and the allowance for the next, if the job has transactions.
    bytes: Option<(usize, usize)>,
}

/// The job's handle of the thread that commits its epochs.
pub(super) struct Committer {
    epochs: Sender<Submitted>,
    results: Receiver<Result<Committed>>,
    is_busy: bool,
    /// Whether input is waiting. The local store then collects epochs, which would delay the
    /// results of a job that is caught up.
    pub(super) is_behind: bool,
    /// The rows that the job has read and written in all submitted epochs, and in the last commit.
    rows_submitted: u64,
    rows_in_commit: u64,
    /// The rows at which an epoch's transaction would reach its allowance.
    rows_max: u64,
    pub(super) commits: u64,
    pub(super) last_duration: Duration,
    /// The time that the job has spent in [`Self::wait`].
    pub(super) waited: Duration,
}

impl Committer {
    /// The calling thread is unparked after each commit.
    pub(super) fn start<'scope>(
        scope: &'scope Scope<'scope, '_>,
        runtime: Handle,
        store: &'scope LocalStore,
        changelog: Option<Changelog>,
    ) -> Result<Self> {
        let (epochs, queue) = channel();
        let (report, results) = channel();
        let job = thread::current();
        let rows_max = changelog.as_ref().map_or(u64::MAX, |_| EPOCH_ROWS_FIRST);
        let mut writer = Writer {
            store,
            changelog,
            producers: Vec::new(),
        };
        let work = move || {
            for submitted in queue {
                let started = clock::now();
                let result = runtime.block_on(writer.commit(submitted));
                let result = result.map(|()| Committed {
                    duration: started.elapsed(),
                    bytes: writer.changelog.as_ref().map(Changelog::transaction_bytes),
                });
                if report.send(result).is_ok() {
                    job.unpark();
                }
            }
            if let Some(changelog) = &mut writer.changelog {
                runtime.block_on(changelog.close());
            }
        };
        thread::Builder::new()
            .name("commit".to_owned())
            .spawn_scoped(scope, work)
            .map_err(|cause| format!("cannot start a thread: {cause}"))?;
        Ok(Self {
            epochs,
            results,
            is_busy: false,
            is_behind: false,
            rows_submitted: 0,
            rows_in_commit: 0,
            rows_max,
            commits: 0,
            last_duration: Duration::ZERO,
            waited: Duration::ZERO,
        })
    }

    /// Whether the current epoch is as large as the brokers take in good time. `rows` is as in
    /// [`Self::submit`]. A transaction's size is known only afterwards, so rows stand in for it.
    pub(super) fn has_enough(&self, rows: u64) -> bool {
        rows - self.rows_submitted > self.rows_max
    }

    /// Waits for the previous commit, then starts this one unless it is empty. `rows` counts all
    /// that the job has read and written so far.
    pub(super) fn submit(&mut self, epoch: Epoch, rows: u64) -> Result<()> {
        let earlier = std::mem::replace(&mut self.rows_submitted, rows);
        if epoch.is_empty() {
            return Ok(());
        }

        self.wait()?;
        self.rows_in_commit = rows - earlier;
        self.is_busy = true;
        self.epochs
            .send(Submitted {
                epoch,
                has_results: rows > 0,
                is_behind: self.is_behind,
            })
            .or_else(|_| self.finish(None))
    }

    /// Waits until all epochs are committed and handed to the local store.
    pub(super) fn wait(&mut self) -> Result<()> {
        if self.is_busy {
            let started = clock::now();
            self.finish(self.results.recv().ok())?;
            self.waited += started.elapsed();
        }
        Ok(())
    }

    pub(super) fn is_idle(&mut self) -> Result<bool> {
        match self.results.try_recv() {
            Err(TryRecvError::Empty) => {}
            result => self.finish(result.ok())?,
        }
        Ok(!self.is_busy)
    }

    fn finish(&mut self, result: Option<Result<Committed>>) -> Result<()> {
        let committed =
            result.ok_or_else(|| "internal error: the commit thread panicked".to_owned())??;
        if let Some((bytes, allowance)) = committed.bytes {
            self.rows_max = rows_max(self.rows_max, self.rows_in_commit, bytes, allowance);
        }

        self.last_duration = committed.duration;
        self.commits += 1;
        self.is_busy = false;
        Ok(())
    }
}

/// The limit for the next epoch, after one of so many rows made a transaction of so many bytes.
fn rows_max(limit: u64, rows: u64, bytes: usize, allowance: usize) -> u64 {
    if bytes > allowance / 4 {
        ((rows as f64 * allowance as f64 / bytes as f64) as u64).max(EPOCH_ROWS_MIN)
    } else {
        // The fixed costs of a small transaction say nothing about its rows.
        limit.max(rows.saturating_mul(4))
    }
}

/// The state of the committing thread.
struct Writer<'a> {
    store: &'a LocalStore,
    changelog: Option<Changelog>,
    /// The producers of the sinks outside the transaction.
    producers: Vec<(Arc<Client>, Producer)>,
}

impl Writer<'_> {
    async fn commit(&mut self, submitted: Submitted) -> Result<()> {
        let Submitted {
            mut epoch,
            has_results,
            is_behind,
        } = submitted;
        let mut transactional = Vec::new();
        for (route, batches) in std::mem::take(&mut epoch.batches) {
            match route {
                Route::Transaction => transactional.extend(batches),
                // Before the commit, so that a crash repeats these records instead of losing them.
                Route::Direct(client) => drop(self.producer(client).await?.send(batches).await?),
            }
        }
        let position = match &mut self.changelog {
            Some(changelog) => changelog.commit(transactional, &epoch, has_results).await?,
            None => None,
        };
        self.store.write_epoch(&mut epoch, position, is_behind)?;
        for (from, to) in &epoch.renames {
            publish(from, to)?;
        }
        epoch.acknowledgements.into_iter().for_each(|call| call());
        Ok(())
    }

    async fn producer(&mut self, client: Arc<Client>) -> Result<&mut Producer> {
        let known = self
            .producers
            .iter()
            .position(|(other, _)| Arc::ptr_eq(other, &client));
        let index = known.unwrap_or(self.producers.len());
        if known.is_none() {
            self.producers
                .push((Arc::clone(&client), Producer::idempotent(client).await?));
        }
        Ok(&mut self.producers[index].1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_rows_that_fill_transactions_are_limited() {
        // Output to files, a trickle, and 1,000 bytes for each row.
        assert_eq!(rows_max(10_000, 10_000, 200, 1_000_000), 40_000);
        assert_eq!(rows_max(10_000, 2, 200, 1_000_000), 10_000);
        assert_eq!(rows_max(10_000, 8000, 8_000_000, 1_000_000), 1000);
    }
}
