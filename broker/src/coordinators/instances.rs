//! The life cycle that all coordinators share. There is an instance for each partition that this
//! node leads.
//!
//! An instance belongs to one leader epoch. It first replays its log in steps, without blocking a
//! thread, and is unloaded when the epoch ends. A request that arrives during the replay waits
//! briefly, and then gets `COORDINATOR_LOAD_IN_PROGRESS`.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use thalweg_cluster::coordinator_epoch::is_current;
use thalweg_coordinator::runtime::{
    Append, AppendFailure, AppendId, BatchError, BatchKind, Effects, ReplyToken,
};
use thalweg_log::GroupId;
use thalweg_model::backoff::Backoff;
use thalweg_model::batch::{CheckedBatch, StoredBatch};
use thalweg_model::{ErrorCode, LeaderEpoch, Now, Offset, Tick, Timestamp};
use thalweg_replica::{Acks, AppendError, Origin};
use thalweg_wire::codec::EncodeError;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::{Coordinators, markers};
use crate::limits::COORDINATOR_LOAD_TIMEOUT;
use crate::partition::appends::{AppendWait, Outcome};
use crate::task::{pause, spawn_local};

/// The pause after a failed load doubles between these bounds.
const RELOAD_PAUSE_MIN: Duration = Duration::from_millis(250);
const RELOAD_PAUSE_MAX: Duration = Duration::from_secs(30);

/// The appends, replies and jobs that one step of a coordinator produces.
pub(crate) type EffectsOf<K> = Effects<<K as Kind>::Record, <K as Kind>::Reply, <K as Kind>::Job>;

/// A kind of coordinator, which is a state machine over the log of one partition.
pub(crate) trait Kind: Sized + fmt::Debug + 'static {
    /// The topic that keeps its state.
    const TOPIC: &'static str;
    type Record: fmt::Debug;
    type Reply: fmt::Debug;
    type Job;
    /// The state machine while it replays its log.
    type Loader: Default;

    fn instances(coordinators: &Coordinators) -> &Instances<Self>;

    /// Replays a committed batch. A corrupt record is skipped and returned as the error.
    fn replay(loader: &mut Self::Loader, batch: &StoredBatch) -> Result<(), BatchError>;
    /// Creates the state machine after the whole log has been replayed.
    async fn begin(
        coordinators: &Rc<Coordinators>,
        loader: Self::Loader,
        epoch: LeaderEpoch,
    ) -> (Self, EffectsOf<Self>);
    /// Encodes an append that is not a transaction marker.
    fn to_batch(append: &Append<Self::Record>, at: Timestamp) -> Result<CheckedBatch, EncodeError>;

    /// The oldest open append is committed, with its first record at `base`.
    fn committed(&mut self, now: Now, id: AppendId, base: Offset) -> EffectsOf<Self>;
    fn failed(&mut self, now: Now, id: AppendId, failure: AppendFailure) -> EffectsOf<Self>;
    fn next_deadline(&self) -> Option<Tick>;
    /// Fires the timers. Stored state expires by the time `expiry`.
    fn on_tick(&mut self, now: Now, expiry: Timestamp) -> EffectsOf<Self>;
    fn unload(self, now: Now) -> EffectsOf<Self>;

    /// Performs I/O for the state machine, and reports the result to it.
    fn perform(coordinators: &Rc<Coordinators>, instance: InstanceId, job: Self::Job);
}

/// Identifies an instance by its partition and leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct InstanceId {
    pub(crate) partition: i32,
    group: GroupId,
    epoch: LeaderEpoch,
}

/// All coordinators of one kind.
#[derive(Debug)]
pub(crate) struct Instances<K: Kind> {
    instances: RefCell<BTreeMap<i32, Instance<K>>>,
    replies: RefCell<BTreeMap<ReplyToken, oneshot::Sender<K::Reply>>>,
    last_token: Cell<u64>,
    deadline_changed: Notify,
    /// Notified when a load has finished or failed.
    loaded: Notify,
}

#[derive(Debug)]
struct Instance<K> {
    id: InstanceId,
    /// None while the log is being replayed.
    active: Option<Active<K>>,
    /// Whether the load has failed, so that requests do not wait for its retries.
    is_unreadable: bool,
}

#[derive(Debug)]
struct Active<K> {
    machine: K,
    /// The appends in flight, in order. `None` stands for one that could not be encoded.
    appends: mpsc::UnboundedSender<(AppendId, Option<AppendWait>)>,
}

/// The reply to a request that a coordinator has accepted.
#[derive(Debug)]
pub(crate) struct PendingReply<R>(oneshot::Receiver<R>);

impl<R> PendingReply<R> {
    pub(crate) async fn reply(self) -> Result<R, ErrorCode> {
        // A coordinator replies to every token, so this fails only at shutdown.
        self.0.await.map_err(|_gone| ErrorCode::NotCoordinator)
    }
}

enum AppendResult {
    Committed(Offset),
    Failed(AppendFailure),
    /// The records may or may not be committed. The next load finds out.
    Unknown,
}

impl<K: Kind> Default for Instances<K> {
    fn default() -> Self {
        Self {
            instances: RefCell::default(),
            replies: RefCell::default(),
            last_token: Cell::new(0),
            deadline_changed: Notify::new(),
            loaded: Notify::new(),
        }
    }
}

impl<K: Kind> Instances<K> {
    /// The partitions whose coordinators are loaded.
    pub(crate) fn ready(&self) -> Vec<i32> {
        let instances = self.instances.borrow();
        let ready = instances
            .iter()
            .filter(|(_, instance)| instance.active.is_some());
        ready.map(|(partition, _)| *partition).collect()
    }

    /// Visits every loaded coordinator.
    pub(crate) fn each(&self, mut visit: impl FnMut(&K)) {
        let instances = self.instances.borrow();
        let ready = instances
            .values()
            .filter_map(|instance| instance.active.as_ref());
        ready.for_each(|active| visit(&active.machine));
    }

    /// The partitions that have an instance, including those that are still loading.
    pub(crate) fn partitions(&self) -> Vec<i32> {
        self.instances.borrow().keys().copied().collect()
    }

    /// Calls a coordinator if it is loaded.
    pub(crate) fn call<T>(&self, partition: i32, call: impl FnOnce(&mut K) -> T) -> Option<T> {
        let mut instances = self.instances.borrow_mut();
        let active = instances.get_mut(&partition)?.active.as_mut()?;
        let result = call(&mut active.machine);
        drop(instances);
        self.deadline_changed.notify_one();
        Some(result)
    }

    fn put(&self, id: InstanceId, active: Option<Active<K>>) {
        let instance = Instance {
            id,
            active,
            is_unreadable: false,
        };
        self.instances.borrow_mut().insert(id.partition, instance);
    }

    fn id_of(&self, partition: i32) -> Option<InstanceId> {
        let instances = self.instances.borrow();
        instances.get(&partition).map(|instance| instance.id)
    }

    fn contains(&self, id: InstanceId) -> bool {
        self.id_of(id.partition) == Some(id)
    }

    fn next_token(&self) -> ReplyToken {
        self.last_token.set(self.last_token.get() + 1);
        ReplyToken(self.last_token.get())
    }

    fn next_deadline(&self) -> Option<Tick> {
        let mut next = None;
        self.each(|machine| {
            next = next.into_iter().chain(machine.next_deadline()).min();
        });
        next
    }
}

impl Coordinators {
    /// Submits a request to a partition's coordinator. The reply is sent once all records that it
    /// depends on are committed.
    pub(crate) async fn submit<K: Kind>(
        self: &Rc<Self>,
        partition: i32,
        request: impl FnOnce(&mut K, Now, ReplyToken) -> EffectsOf<K>,
    ) -> Result<PendingReply<K::Reply>, ErrorCode> {
        let instances = K::instances(self);
        let token = instances.next_token();
        let effects = self.call(partition, |machine, now| request(machine, now, token));
        let effects = effects.await?;

        let (sender, receiver) = oneshot::channel();
        instances.replies.borrow_mut().insert(token, sender);
        self.execute_effects::<K>(partition, effects);
        Ok(PendingReply(receiver))
    }

    /// Waits until a partition's coordinator is loaded, and calls it.
    pub(crate) async fn call<K: Kind, T>(
        self: &Rc<Self>,
        partition: i32,
        call: impl FnOnce(&mut K, Now) -> T,
    ) -> Result<T, ErrorCode> {
        self.await_loaded::<K>(partition).await?;
        let now = self.clock.now();
        let result = K::instances(self).call(partition, |machine| call(machine, now));
        result.ok_or(ErrorCode::NotCoordinator)
    }

    /// Passes an event to a loaded coordinator, and executes its effects.
    pub(crate) fn apply_if_loaded<K: Kind>(
        self: &Rc<Self>,
        partition: i32,
        event: impl FnOnce(&mut K, Now) -> EffectsOf<K>,
    ) {
        let now = self.clock.now();
        if let Some(effects) = K::instances(self).call(partition, |machine| event(machine, now)) {
            self.execute_effects::<K>(partition, effects);
        }
    }

    /// As [`Self::apply_if_loaded`], but drops the event if the instance has been replaced.
    pub(crate) fn report<K: Kind>(
        self: &Rc<Self>,
        instance: InstanceId,
        event: impl FnOnce(&mut K, Now) -> EffectsOf<K>,
    ) {
        if K::instances(self).contains(instance) {
            self.apply_if_loaded(instance.partition, event);
        }
    }

    /// Whether a coordinator still leads its partition in the same epoch.
    pub(crate) fn is_current<K: Kind>(&self, instance: InstanceId) -> bool {
        let led_in = self.partitions.leader_epoch(instance.group);
        K::instances(self).contains(instance) && is_current(instance.epoch, led_in)
    }

    async fn await_loaded<K: Kind>(self: &Rc<Self>, partition: i32) -> Result<(), ErrorCode> {
        let deadline = Instant::now() + COORDINATOR_LOAD_TIMEOUT;
        loop {
            let loaded = K::instances(self).loaded.notified();
            if self.ensure_instance::<K>(partition)? {
                return Ok(());
            }
            let waited = timeout_at(deadline, loaded).await;
            waited.map_err(|_elapsed| ErrorCode::CoordinatorLoadInProgress)?;
        }
    }

    /// Starts an instance for the current leader epoch if there is none, and returns whether it is
    /// loaded.
    pub(crate) fn ensure_instance<K: Kind>(
        self: &Rc<Self>,
        partition: i32,
    ) -> Result<bool, ErrorCode> {
        let route = self.cluster.route(K::TOPIC);
        let group = route.and_then(|route| route.group(partition));
        let group = group.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let epoch = self.partitions.leader_epoch(group);
        let instances = K::instances(self);
        if let Some(epoch) = epoch {
            let id = InstanceId {
                partition,
                group,
                epoch,
            };
            if let Some(instance) = instances.instances.borrow().get(&partition)
                && instance.id == id
            {
                return if instance.is_unreadable {
                    Err(ErrorCode::NotCoordinator)
                } else {
                    Ok(instance.active.is_some())
                };
            }
        }

        self.unload_instance::<K>(partition);
        let epoch = epoch.ok_or(ErrorCode::NotCoordinator)?;
        let id = InstanceId {
            partition,
            group,
            epoch,
        };
        instances.put(id, None);
        spawn_local(load::<K>(Rc::clone(self), id));
        Ok(false)
    }

    /// Unloads an instance whose leader epoch has ended.
    pub(crate) fn unload_if_stale<K: Kind>(self: &Rc<Self>, partition: i32) {
        let instance = K::instances(self).id_of(partition);
        if instance.is_some_and(|instance| !self.is_current::<K>(instance)) {
            self.unload_instance::<K>(partition);
        }
    }

    /// Removes an instance, and fails the requests that wait for it.
    fn unload_instance<K: Kind>(self: &Rc<Self>, partition: i32) {
        let instances = K::instances(self);
        let removed = instances.instances.borrow_mut().remove(&partition);
        if let Some(active) = removed.and_then(|instance| instance.active) {
            let effects = active.machine.unload(self.clock.now());
            instances.send(effects.replies);
        }
    }

    /// Ends a load that was overtaken by a leader change, and wakes the waiting requests.
    fn cancel_loading<K: Kind>(self: &Rc<Self>, id: InstanceId) {
        let instances = K::instances(self);
        if instances.contains(id) {
            self.unload_instance::<K>(id.partition);
        }
        instances.loaded.notify_waiters();
    }

    /// Appends a coordinator's records, sends its replies and starts its jobs.
    pub(crate) fn execute_effects<K: Kind>(self: &Rc<Self>, partition: i32, effects: EffectsOf<K>) {
        let instances = K::instances(self);
        let id = instances.id_of(partition);
        let id = id.expect("effects come from a coordinator that is loaded");
        for append in effects.appends {
            let now = self.clock.now().wall;
            let (batch, from) = match &append.form {
                BatchKind::Marker(end) => (Ok(markers::batch(end, now)), markers::origin(end)),
                BatchKind::Plain | BatchKind::InTransaction(_) => {
                    (K::to_batch(&append, now), Origin::Coordinator)
                }
            };
            let wait = match batch {
                Ok(batch) => Some(
                    self.partitions
                        .append(vec![(id.group, batch)], from, Acks::All),
                ),
                Err(error) => {
                    let topic = K::TOPIC;
                    tracing::error!(topic, partition, %error, "cannot encode a coordinator record");
                    None
                }
            };
            let instances = instances.instances.borrow();
            if let Some(active) = instances
                .get(&partition)
                .and_then(|instance| instance.active.as_ref())
            {
                // The receiver lives as long as the instance.
                let _gone = active.appends.send((append.id, wait));
            }
        }

        instances.send(effects.replies);
        for job in effects.jobs {
            K::perform(self, id, job);
        }
        instances.deadline_changed.notify_one();
    }
}

impl<K: Kind> Instances<K> {
    fn send(&self, replies: Vec<(ReplyToken, K::Reply)>) {
        for (token, reply) in replies {
            if let Some(sender) = self.replies.borrow_mut().remove(&token) {
                // The receiver is dropped when its connection closes.
                let _gone = sender.send(reply);
            }
        }
    }
}

/// Replays a partition's log, or returns `None` if the leader epoch ends first.
///
/// A failed replay starts over, because its cause can pass. For example, the node may have had no
/// free descriptor, or the log start offset may have overtaken the scan.
async fn replay<K: Kind>(coordinators: &Coordinators, id: InstanceId) -> Option<K::Loader> {
    let (topic, partition) = (K::TOPIC, id.partition);
    let mut retry_pause = RELOAD_PAUSE_MIN;
    loop {
        let mut loader = K::Loader::default();
        let mut damaged = None;
        let scanned = coordinators.partitions.scan_by_steps(id.group, |batch| {
            damaged = K::replay(&mut loader, batch)
                .err()
                .or_else(|| damaged.take());
        });
        let scanned = scanned.await;
        if !coordinators.is_current::<K>(id) {
            return None;
        }
        let Err(error) = scanned else {
            if let Some(error) = damaged {
                tracing::warn!(topic, partition, %error, "skipped a corrupt coordinator record");
            }
            return Some(loader);
        };

        drop(loader);
        tracing::error!(topic, partition, %error, "the coordinator cannot load its partition, and will retry");
        let instances = K::instances(coordinators);
        if let Some(instance) = instances.instances.borrow_mut().get_mut(&partition) {
            instance.is_unreadable = true;
        }
        instances.loaded.notify_waiters();
        sleep(retry_pause).await;
        retry_pause = Backoff::new(RELOAD_PAUSE_MIN, RELOAD_PAUSE_MAX).after(retry_pause);
    }
}

/// Replays a partition's log, and activates its coordinator.
async fn load<K: Kind>(coordinators: Rc<Coordinators>, id: InstanceId) {
    let Some(loader) = replay::<K>(&coordinators, id).await else {
        return coordinators.cancel_loading::<K>(id);
    };
    let (machine, effects) = K::begin(&coordinators, loader, id.epoch).await;
    if !coordinators.is_current::<K>(id) {
        return coordinators.cancel_loading::<K>(id);
    }

    let (appends, outcomes) = mpsc::unbounded_channel();
    let instances = K::instances(&coordinators);
    instances.put(id, Some(Active { machine, appends }));
    spawn_local(report_outcomes::<K>(Rc::clone(&coordinators), id, outcomes));
    coordinators.execute_effects::<K>(id.partition, effects);
    instances.loaded.notify_waiters();
}

/// Reports the results of a coordinator's appends to it, in their order.
async fn report_outcomes<K: Kind>(
    coordinators: Rc<Coordinators>,
    instance: InstanceId,
    mut outcomes: mpsc::UnboundedReceiver<(AppendId, Option<AppendWait>)>,
) {
    while let Some((id, wait)) = outcomes.recv().await {
        pause().await;
        let ended = match wait {
            Some(wait) => ended(wait.outcome().await),
            None => AppendResult::Failed(AppendFailure::TooLarge),
        };
        match ended {
            AppendResult::Committed(base) => {
                coordinators.report::<K>(instance, |machine, now| machine.committed(now, id, base));
            }
            AppendResult::Failed(failure) => {
                coordinators.report::<K>(instance, |machine, now| machine.failed(now, id, failure));
            }
            AppendResult::Unknown => {
                if K::instances(&coordinators).contains(instance) {
                    coordinators.unload_instance::<K>(instance.partition);
                    // If this node is still the leader, load again now, because there may be
                    // transactions to complete.
                    let _not_leader = coordinators.ensure_instance::<K>(instance.partition);
                }
                return;
            }
        }
    }
}

fn ended(outcome: Outcome) -> AppendResult {
    let error = match outcome {
        Some(Ok(appended)) => return AppendResult::Committed(appended.base),
        Some(Err(error)) => error,
        None => return AppendResult::Unknown,
    };
    match error {
        AppendError::UnknownPartition
        | AppendError::NotLeader
        | AppendError::NotEnoughReplicasAfterAppend
        | AppendError::StorageFailed => AppendResult::Unknown,
        AppendError::NotEnoughReplicas => AppendResult::Failed(AppendFailure::NotEnoughReplicas),
        AppendError::Overloaded => AppendResult::Failed(AppendFailure::TimedOut),
        AppendError::Producer(_) => AppendResult::Failed(AppendFailure::Fenced),
        AppendError::Write(_) => AppendResult::Failed(AppendFailure::Storage),
    }
}

/// Fires the timers of all coordinators of one kind.
pub(crate) async fn run_timers<K: Kind>(coordinators: Rc<Coordinators>) {
    let instances = K::instances(&coordinators);
    loop {
        let next = instances.next_deadline();
        let sleep = sleep_until(coordinators.clock.instant(next.unwrap_or_default()));
        tokio::select! {
            () = sleep, if next.is_some() => {}
            () = instances.deadline_changed.notified() => continue,
        }
        let now = coordinators.clock.now().tick;
        for partition in instances.ready() {
            let due = instances.call(partition, |machine| machine.next_deadline());
            if due.flatten().is_some_and(|due| due <= now) {
                let expiry = coordinators.clock.for_expiry().wall;
                coordinators
                    .apply_if_loaded::<K>(partition, |machine, now| machine.on_tick(now, expiry));
                pause().await;
            }
        }
    }
}
