//! The replicas on this node: owns the shard, performs its effects, and completes appends and
//! waits.
//!
//! Only this module and `cluster` borrow the shard. Higher layers use [`appends`], [`wait`],
//! [`scan`] and the methods in `queries.rs`.

pub(crate) mod appends;
mod cached_ends;
mod compaction;
mod group_commit;
pub(crate) mod housekeeping;
mod io_threads;
pub(crate) mod lookups;
mod mirrors;
mod producer_limit;
mod queries;
mod retention_holds;
pub(crate) mod scan;
pub(crate) mod scrub;
mod space;
pub(crate) mod wait;
mod worker;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::{Rc, Weak};

use thalweg_log::GroupId;
use thalweg_log::disk::RealDisk;
use thalweg_model::Tick;
use thalweg_replica::{Effect, Shard, WaiterId};
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, mpsc, oneshot};

use self::appends::Appends;
use self::group_commit::GroupCommit;
use self::io_threads::IoThreads;
use crate::clock::Clock;
use crate::config::BrokerConfig;
use crate::config::compaction::CompactionSettings;
use crate::environment::Environment;
use crate::lifecycle::Lifecycle;
use crate::metrics::Metrics;
use crate::net::charge::Total;
use crate::peers::Peers;
use crate::storage::data_dir::DataDir;
use crate::task::spawn_local;

/// Called when the leader or the ISR of a local partition changes.
pub(crate) trait LeaderHook {
    fn leader_changed(&self, group: GroupId);
}

/// The replicas on this node.
#[derive(Debug)]
pub(crate) struct Partitions {
    clock: Clock,
    config: Rc<BrokerConfig>,
    metrics: Rc<Metrics>,
    lifecycle: Rc<Lifecycle>,
    peers: Rc<Peers>,
    shard: RefCell<Shard<RealDisk>>,
    /// An empty list, which the shard gets in exchange for its effects.
    spare_effects: RefCell<Vec<Effect<RealDisk>>>,
    io: IoThreads,
    appends: Rc<RefCell<Appends>>,
    /// Readers that wait for more records.
    fetch_waiters: RefCell<BTreeMap<WaiterId, oneshot::Sender<()>>>,
    leader_hook: OnceCell<Weak<dyn LeaderHook>>,
    /// Decides whether pending appends wait for more.
    group_commit: RefCell<GroupCommit>,
    /// Connections that will send more Produce requests before they get a response.
    pipelining_producers: Total,
    /// The deadline that the timer task sleeps for.
    next_deadline: Cell<Option<Tick>>,
    /// See [`Self::disk_turns`].
    disk_turns: Cell<u64>,
    /// The shard has something to flush.
    work_arrived: Notify,
    /// Pending appends began to wait for more.
    commit_delayed: Notify,
    /// A journal block was written.
    block_written: Notify,
    /// The shard may have an earlier deadline.
    deadline_changed: Notify,
    /// Paused producers may continue.
    capacity_available: Notify,
    /// A disk job finished.
    io_completed: Notify,
    /// A replica was removed, so its files can be deleted.
    partition_removed: Notify,
}

/// Aborts the process if the shard panics, because its state may be inconsistent.
struct AbortOnPanic;

impl Drop for AbortOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            std::process::abort();
        }
    }
}

impl Partitions {
    /// Starts the I/O threads and the tasks that drive the shard.
    pub(crate) fn start(
        env: &Environment,
        peers: &Rc<Peers>,
        shard: Shard<RealDisk>,
    ) -> io::Result<Rc<Self>> {
        let (done, finished) = mpsc::unbounded_channel();
        let partitions = Rc::new(Self {
            clock: env.clock,
            config: Rc::clone(&env.config),
            metrics: Rc::clone(&env.metrics),
            lifecycle: Rc::clone(&env.lifecycle),
            peers: Rc::clone(peers),
            shard: RefCell::new(shard),
            spare_effects: RefCell::default(),
            io: IoThreads::start(&done)?,
            appends: Rc::default(),
            fetch_waiters: RefCell::default(),
            leader_hook: OnceCell::new(),
            group_commit: RefCell::default(),
            pipelining_producers: Total::default(),
            next_deadline: Cell::default(),
            disk_turns: Cell::default(),
            work_arrived: Notify::new(),
            commit_delayed: Notify::new(),
            block_written: Notify::new(),
            deadline_changed: Notify::new(),
            capacity_available: Notify::new(),
            io_completed: Notify::new(),
            partition_removed: Notify::new(),
        });

        worker::spawn(&partitions, finished);
        spawn_local(appends::expire_requests(Rc::clone(&partitions)));
        spawn_local(producer_limit::limit_producers_loop(Rc::clone(&partitions)));
        Ok(partitions)
    }

    /// Starts retention, compaction, the scrub and the checks of the log directories. Topic
    /// settings must be applied first.
    pub(crate) fn start_housekeeping(
        self: &Rc<Self>,
        data: Rc<DataDir>,
        compaction: impl Fn() -> CompactionSettings + 'static,
    ) {
        spawn_local(housekeeping::watch_data_dir(Rc::clone(self), data));
        spawn_local(housekeeping::retention_loop(Rc::clone(self)));
        spawn_local(space::watch(Rc::clone(self)));
        spawn_local(scrub::scrub(Rc::clone(self)));
        spawn_local(housekeeping::reclaim_space_loop(Rc::clone(self)));
        spawn_local(compaction::compaction_loop(Rc::clone(self), compaction));
    }

    pub(crate) fn set_leader_hook(&self, hook: Weak<dyn LeaderHook>) {
        self.leader_hook.get_or_init(|| hook);
    }

    /// Calls the shard. A panic inside ends the process: crash rather than corrupt.
    pub(crate) fn with_shard<T>(&self, call: impl FnOnce(&mut Shard<RealDisk>) -> T) -> T {
        let guard = AbortOnPanic;
        let result = call(&mut self.shard.borrow_mut());
        drop(guard);
        result
    }

    /// Flushes the shard at the end of this turn of the runtime.
    pub(crate) fn schedule_flush(&self) {
        self.work_arrived.notify_one();
    }

    /// Makes the timer task read the shard's next deadline again.
    pub(crate) fn reschedule_timer(&self) {
        self.deadline_changed.notify_one();
    }

    /// Deletes the files of removed replicas soon.
    pub(crate) fn schedule_cleanup(&self) {
        self.partition_removed.notify_one();
    }

    /// Completes when a paused producer should check whether it may continue.
    pub(crate) fn capacity_available(&self) -> Notified<'_> {
        self.capacity_available.notified()
    }

    /// Wakes paused producers.
    pub(crate) fn notify_capacity(&self) {
        self.capacity_available.notify_waiters();
    }

    /// The count of connections that pipeline Produce requests; group commit waits only for those.
    pub(crate) fn pipelining_producers(&self) -> &Total {
        &self.pipelining_producers
    }

    fn on_storage_failed(&self, why: &str) {
        tracing::error!(
            why,
            data = %self.config.data().display(),
            "stable storage failed; no further writes are acknowledged"
        );
        self.lifecycle.fail(why);
    }
}
