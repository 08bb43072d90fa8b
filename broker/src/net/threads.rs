//! The network threads: each runs the sockets that are handed to it (ADR 0045).

use std::cell::Cell;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use thalweg_platform::{ThreadId, platform};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::LocalSet;

use super::charge::{Charge, Total};
use super::descriptors::threads_max;
use super::relief::{Connections, Relief};
use crate::limits::{COLD_READERS_MAX, NETWORK_THREADS_DEFAULT_MAX};
use crate::metrics::Transfers;
use crate::metrics::process::{scheduled_time, thread_cpu};
use crate::task::spawn_local;

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The threads of a node; none if the shard thread does their work. They end when this is dropped.
#[derive(Debug, Default)]
pub(crate) struct Threads {
    all: Vec<NetworkThread>,
    /// Where the search for the least loaded thread starts, so that ties rotate.
    next: Cell<usize>,
    /// Set if the only thread takes connections just when the shard thread is saturated.
    relief: Option<Relief>,
}

#[derive(Debug)]
pub(crate) struct NetworkThread {
    pub(super) index: usize,
    pub(crate) name: String,
    pub(crate) transfers: Arc<Transfers>,
    id: ThreadId,
    tasks: UnboundedSender<Task>,
    connections: Total,
}

/// The default thread count. With two cores, the handoff pays only when one of them is not enough.
/// Above that, a quarter is left for the shard and disk threads.
fn default_count(cores: usize) -> usize {
    match cores {
        0 | 1 => 0,
        _ => (cores * 3 / 4).min(NETWORK_THREADS_DEFAULT_MAX),
    }
}

impl Threads {
    /// Starts `count` threads, or by default as many as suit the CPU affinity and cgroup quota of
    /// the process.
    pub(crate) fn start(count: Option<usize>) -> io::Result<Self> {
        let cores = || thread::available_parallelism().map_or(1, usize::from);
        let limit = threads_max();
        let is_relief = count.is_none() && cores() == 2;
        let count = count.unwrap_or_else(|| default_count(cores()).min(limit));
        if count > limit {
            let reason = format!("the limit of open files allows {limit} threads, not {count}");
            return Err(io::Error::other(reason));
        }
        if count > 0 && !is_relief {
            tracing::info!("using {count} network threads on {} cores", cores());
        }
        let all = (0..count).map(NetworkThread::start);
        Ok(Self {
            all: all.collect::<io::Result<_>>()?,
            next: Cell::new(0),
            relief: is_relief.then(Relief::default),
        })
    }

    pub(crate) fn all(&self) -> &[NetworkThread] {
        &self.all
    }

    /// The thread to which a client's connection should move now, if any. `open` counts the node's
    /// connections.
    pub(crate) fn choose_for_client(&self, open: usize) -> Option<&NetworkThread> {
        let Some(relief) = &self.relief else {
            return self.choose();
        };
        let thread = self.all.first()?;
        let moved = thread.connections();
        let is_admitted = relief.admits(Connections { open, moved }, || thread.exact_cpu());
        is_admitted.then_some(thread)
    }

    /// The thread with the fewest connections, among those that are always in use.
    pub(crate) fn choose(&self) -> Option<&NetworkThread> {
        let count = if self.relief.is_some() {
            0
        } else {
            self.all.len()
        };
        let order = (0..count).map(|step| (self.next.get() + step) % count);
        let chosen = order.min_by_key(|&index| self.all[index].connections.get())?;
        self.next.set(chosen + 1);
        Some(&self.all[chosen])
    }
}

impl NetworkThread {
    fn start(index: usize) -> io::Result<Self> {
        let runtime = crate::runtime::build("cold-reads", COLD_READERS_MAX)?;
        let (tasks, receiver) = unbounded_channel();
        let (report, id) = mpsc::channel();
        let name = format!("net-{index}");
        thread::Builder::new().name(name.clone()).spawn(move || {
            if report.send(platform().thread_id()).is_ok() {
                // A local set is woken once for many tasks; the runtime's own queue makes a system
                // call for each.
                LocalSet::new().block_on(&runtime, run(receiver));
            }
        })?;
        Ok(Self {
            index,
            name,
            transfers: Arc::default(),
            id: id.recv().map_err(io::Error::other)?,
            tasks,
            connections: Total::default(),
        })
    }

    /// Runs the task of a connection. If the thread has ended, the task is dropped.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let counted = self.count_connection();
        self.spawn_uncounted(async move {
            task.await;
            drop(counted);
        });
    }

    pub(super) fn spawn_uncounted(&self, task: impl Future<Output = ()> + Send + 'static) {
        let _dropped = self.tasks.send(Box::pin(task));
    }

    /// Counts a connection until the result is dropped.
    pub(super) fn count_connection(&self) -> Charge {
        let mut counted = Charge::new(&self.connections);
        counted.set(1);
        counted
    }

    pub(crate) fn connections(&self) -> usize {
        self.connections.get()
    }

    pub(crate) fn cpu(&self) -> Duration {
        thread_cpu(self.id)
    }

    fn exact_cpu(&self) -> Duration {
        scheduled_time(self.id)
    }
}

async fn run(mut receiver: UnboundedReceiver<Task>) {
    while let Some(task) = receiver.recv().await {
        spawn_local(task);
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    #[test]
    fn the_default_follows_the_cores() {
        let counts = [1, 2, 3, 4, 8, 16, 128].map(default_count);
        assert_eq!(counts, [0, 1, 2, 3, 6, 8, 8]);
    }

    #[test]
    fn connections_go_to_the_least_loaded_thread() {
        assert!(Threads::start(Some(0)).unwrap().choose().is_none());
        let threads = Threads::start(Some(3)).unwrap();
        threads.all()[1].spawn(pending());
        threads.all()[1].spawn(pending());
        for _ in 0..4 {
            threads.choose().unwrap().spawn(pending());
        }
        let loads = threads.all().iter().map(NetworkThread::connections);
        assert_eq!(loads.collect::<Vec<_>>(), [2, 2, 2]);
    }
}
