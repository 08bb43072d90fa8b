//! Commits one epoch on a second thread while the job computes the next.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::thread::{self, Scope};
use std::time::Duration;

use thalweg_client::{Client, Producer};
use tokio::runtime::Handle;

use crate::connectors::filesystem::publish;
use crate::epoch::{Epoch, Route};
use crate::log::log;
use crate::state::LocalStore;
use crate::state::changelog::Changelog;
use crate::{Result, clock};

pub(super) struct Committer {
    epochs: Sender<(Epoch, bool)>,
    results: Receiver<Result<Duration>>,
    is_busy: bool,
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
        let mut writer = Writer {
            store,
            changelog,
            producers: Vec::new(),
            has_warned: false,
        };
        let work = move || {
            for (epoch, has_results) in queue {
                let started = clock::now();
                let result = runtime.block_on(writer.commit(epoch, has_results));
                if report.send(result.map(|()| started.elapsed())).is_ok() {
                    job.unpark();
                }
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
            commits: 0,
            last_duration: Duration::ZERO,
            waited: Duration::ZERO,
        })
    }

    /// Waits for the previous commit, then starts this one. `has_results` says whether the job has processed any row yet.
    pub(super) fn submit(&mut self, epoch: Epoch, has_results: bool) -> Result<()> {
        self.wait()?;
        self.is_busy = true;
        self.epochs
            .send((epoch, has_results))
            .or_else(|_| self.finish(None))
    }

    /// Waits until all epochs are committed and in the local store.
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

    fn finish(&mut self, result: Option<Result<Duration>>) -> Result<()> {
        self.last_duration =
            result.ok_or_else(|| "internal error: the commit thread panicked".to_owned())??;
        self.commits += 1;
        self.is_busy = false;
        Ok(())
    }
}

struct Writer<'a> {
    store: &'a LocalStore,
    changelog: Option<Changelog>,
    /// For the sinks outside the transaction.
    producers: Vec<(Arc<Client>, Producer)>,
    has_warned: bool,
}

impl Writer<'_> {
    async fn commit(&mut self, mut epoch: Epoch, has_results: bool) -> Result<()> {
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
        self.store.write(epoch.state(), position.as_ref())?;
        for (from, to) in &epoch.renames {
            publish(from, to)?;
        }
        for (route, group, offsets) in &epoch.group_offsets {
            if let Route::Direct(client) = route
                && let Err(error) = client.commit_offsets(group, offsets).await
                && !std::mem::replace(&mut self.has_warned, true)
            {
                log(format_args!(
                    "warning: consumer lag will not show this job's progress: {error}"
                ));
            }
        }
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
