//! Commits one epoch on a second thread while the job computes the next.
//!
//! An epoch that is too large for memory comes in parts. They go to one open transaction and to the
//! local store, which is rebuilt if that transaction is lost.

use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::thread::{self, Scope};
use std::time::{Duration, Instant};

use flow_state::epoch::{Epoch, Route, publish};
use flow_state::{LocalStore, Position, Result, clock};
use tokio::runtime::Handle;

use crate::state::changelog::{Changelog, PROBE_KEY};
use crate::state::direct::DirectProducers;

/// Fewer rows do not end an epoch, however slow the brokers are.
const EPOCH_ROWS_MIN: u64 = 512;
/// The limit until a transaction shows how many bytes a row takes.
const EPOCH_ROWS_FIRST: u64 = 1 << 16;

/// An epoch on its way to the committing thread.
struct Submitted {
    epoch: Epoch,
    has_results: bool,
    has_late_rows: bool,
    is_behind: bool,
    /// Whether the transaction stays open.
    is_part: bool,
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
    /// When the first part of the open transaction was sent.
    pub(super) opened_at: Option<Instant>,
    /// Whether input is waiting. The local store then collects epochs, which would delay the
    /// results of a job that is caught up.
    pub(super) is_behind: bool,
    /// Whether this run has dropped a row as late.
    pub(super) has_late_rows: bool,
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
            producers: DirectProducers::default(),
            deferred: None,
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
                if writer.deferred.is_some() {
                    let _ends_with_the_next_claim = runtime.block_on(changelog.abort());
                }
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
            opened_at: None,
            is_behind: false,
            has_late_rows: false,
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
    pub(super) fn submit(&mut self, mut epoch: Epoch, rows: u64) -> Result<()> {
        if self.opened_at.is_some() {
            epoch.checkpoint(PROBE_KEY.to_vec(), &true);
        }
        let earlier = std::mem::replace(&mut self.rows_submitted, rows);
        if epoch.is_empty() {
            return Ok(());
        }

        self.wait()?;
        self.rows_in_commit = rows - earlier;
        self.opened_at = None;
        self.send(epoch, rows > 0)
    }

    /// Waits for the previous commit or part, then adds this part to the next commit.
    pub(super) fn submit_part(&mut self, part: Epoch, rows: u64) -> Result<()> {
        self.wait()?;
        self.rows_submitted = rows;
        self.opened_at.get_or_insert_with(clock::now);
        self.send(part, false)
    }

    fn send(&mut self, epoch: Epoch, has_results: bool) -> Result<()> {
        self.is_busy = true;
        self.epochs
            .send(Submitted {
                epoch,
                has_results,
                is_behind: self.is_behind,
                is_part: self.opened_at.is_some(),
                has_late_rows: self.has_late_rows,
            })
            .or_else(|_| self.finish(None))
    }

    /// Commits entries before the epoch to which they belong. It does not count as an epoch.
    pub(super) fn commit_ahead(&mut self, epoch: Epoch) -> Result<()> {
        if epoch.is_empty() {
            return Ok(());
        }
        self.wait()?;
        let before = (self.rows_max, self.commits);
        self.send(epoch, false)?;
        self.wait()?;
        (self.rows_max, self.commits) = before;
        Ok(())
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
        self.is_busy = false;
        if self.opened_at.is_some() {
            return Ok(());
        }

        if let Some((bytes, allowance)) = committed.bytes {
            self.rows_max = rows_max(self.rows_max, self.rows_in_commit, bytes, allowance);
        }

        self.last_duration = committed.duration;
        self.commits += 1;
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
    producers: DirectProducers,
    /// What the parts of the open transaction have left to do after its commit.
    deferred: Option<Epoch>,
}

impl Writer<'_> {
    async fn commit(&mut self, submitted: Submitted) -> Result<()> {
        let Submitted {
            mut epoch,
            has_results,
            is_behind,
            has_late_rows,
            is_part,
        } = submitted;
        if let Some(changelog) = self.changelog.as_mut().filter(|_| has_late_rows) {
            changelog.note_late_rows();
        }
        if let Some(changelog) = self.changelog.as_mut().filter(|_| self.deferred.is_none()) {
            let direct = epoch
                .batches
                .iter()
                .filter(|it| matches!(it.0, Route::Direct(_)));
            // A fenced runner must not overwrite the rows of the next version.
            if direct
                .flat_map(|it| &it.1)
                .any(|(at, _)| changelog.updating_topics.contains(&*at.topic))
            {
                changelog.confirm().await?;
            }
        }
        let mut transactional = Vec::new();
        for (route, batches) in std::mem::take(&mut epoch.batches) {
            match route {
                Route::Transaction => transactional.extend(batches),
                // Before the commit, so that a crash repeats these records instead of losing them.
                Route::Direct(client) => {
                    self.producers
                        .send(client, batches, self.changelog.as_mut())
                        .await?;
                }
            }
        }
        let was_open = self.deferred.is_some();
        if let Some(deferred) = &mut self.deferred {
            epoch.renames.splice(..0, deferred.renames.drain(..));
            epoch
                .acknowledgements
                .splice(..0, deferred.acknowledgements.drain(..));
        }
        if is_part {
            let mut position = self.store.position();
            let epoch = self.deferred.insert(epoch);
            if let Some(changelog) = &mut self.changelog {
                if !was_open {
                    changelog.begin_unbounded().await?;
                }
                changelog.send(transactional).await?;
                changelog.send_state(epoch).await?;
                // No changelog has this claim, so a restart rebuilds the store.
                position = Some(Position::new(fastrand::u64(..), 0));
            }
            return self.store.write_epoch(epoch, position, true);
        }

        self.deferred = None;
        let position = match &mut self.changelog {
            Some(changelog) => changelog.commit(transactional, &epoch, has_results).await?,
            // The store relies on each write having its position.
            None => self.store.position(),
        };
        self.store.write_epoch(&mut epoch, position, is_behind)?;
        for (from, to) in &epoch.renames {
            publish(from, to)?;
        }
        epoch.acknowledgements.into_iter().for_each(|call| call());
        Ok(())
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
