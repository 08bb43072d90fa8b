//! The shell that every kind of coordinator has: a seat for each partition that this node leads.
//!
//! A seat belongs to one leader epoch. It is taken when the partition is served here, at first with a
//! machine that still reads its log, and left when another epoch begins. The log is read by steps, and no
//! thread waits for it; who asks meanwhile is kept for a moment and then told to try again.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;

use thalweg_cluster::seat::is_kept;
use thalweg_coordinator::runtime::{
    Append, AppendFailure, AppendId, BatchError, Effects, Form, ReplyToken,
};
use thalweg_log::GroupId;
use thalweg_model::batch::{CheckedBatch, StoredBatch};
use thalweg_model::{ErrorCode, LeaderEpoch, Now, Offset, Tick, Timestamp};
use thalweg_replica::{Acks, AppendError, Origin};
use thalweg_wire::codec::EncodeError;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::{Coordinators, markers};
use crate::limits::COORDINATOR_LOAD_PATIENCE;
use crate::partition::appends::{AppendWait, Outcome};
use crate::task::spawn_local;

/// What a step of a coordinator wants done.
pub(crate) type Wanted<K> = Effects<<K as Kind>::Record, <K as Kind>::Reply, <K as Kind>::Job>;

/// A kind of coordinator: a machine over the log of one partition, and how it is fed.
pub(crate) trait Kind: Sized + fmt::Debug + 'static {
    /// The topic that keeps its state.
    const TOPIC: &'static str;
    type Record: fmt::Debug;
    type Reply: fmt::Debug;
    type Job;
    /// The machine while it reads its log.
    type Loader: Default;

    fn seats(coordinators: &Coordinators) -> &Seats<Self>;

    /// Takes up a committed batch; what is damaged is passed over and named.
    fn replay(loader: &mut Self::Loader, batch: &StoredBatch) -> Result<(), BatchError>;
    /// The log is read.
    async fn begin(
        coordinators: &Rc<Coordinators>,
        loader: Self::Loader,
        epoch: LeaderEpoch,
    ) -> (Self, Wanted<Self>);
    /// The batch of an append that is no marker.
    fn to_batch(append: &Append<Self::Record>, at: Timestamp) -> Result<CheckedBatch, EncodeError>;

    /// The oldest open append is committed, with its first record at `base`.
    fn committed(&mut self, now: Now, id: AppendId, base: Offset) -> Wanted<Self>;
    fn failed(&mut self, now: Now, id: AppendId, failure: AppendFailure) -> Wanted<Self>;
    fn next_deadline(&self) -> Option<Tick>;
    fn on_tick(&mut self, now: Now) -> Wanted<Self>;
    fn unload(self, now: Now) -> Wanted<Self>;

    /// Does what the machine cannot, and tells it.
    fn perform(coordinators: &Rc<Coordinators>, seat: SeatId, job: Self::Job);
}

/// A partition in the epoch that its coordinator leads it in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SeatId {
    pub(crate) partition: i32,
    group: GroupId,
    epoch: LeaderEpoch,
}

/// All coordinators of one kind.
#[derive(Debug)]
pub(crate) struct Seats<K: Kind> {
    seats: RefCell<BTreeMap<i32, Seat<K>>>,
    replies: RefCell<BTreeMap<ReplyToken, oneshot::Sender<K::Reply>>>,
    last_token: Cell<u64>,
    deadline_changed: Notify,
    /// A machine has read its log, or cannot.
    loaded: Notify,
}

#[derive(Debug)]
struct Seat<K> {
    id: SeatId,
    /// None while the machine reads its log.
    sitting: Option<Sitting<K>>,
    /// The log cannot be read. It is not tried again for every question: another epoch tries anew.
    is_unreadable: bool,
}

#[derive(Debug)]
struct Sitting<K> {
    machine: K,
    /// Appends whose outcome the machine has to be told, in order; none could not be written at all.
    appends: mpsc::UnboundedSender<(AppendId, Option<AppendWait>)>,
}

/// A question whose coordinator has it.
#[derive(Debug)]
pub(crate) struct Asked<R>(oneshot::Receiver<R>);

impl<R> Asked<R> {
    pub(crate) async fn answer(self) -> Result<R, ErrorCode> {
        // A coordinator answers every token; it is gone only with the node.
        self.0.await.map_err(|_gone| ErrorCode::NotCoordinator)
    }
}

/// What became of an append.
enum Ended {
    Committed(Offset),
    Failed(AppendFailure),
    /// Nobody here can say: the next coordinator finds it in the log or not.
    Unknown,
}

impl<K: Kind> Default for Seats<K> {
    fn default() -> Self {
        Self {
            seats: RefCell::default(),
            replies: RefCell::default(),
            last_token: Cell::new(0),
            deadline_changed: Notify::new(),
            loaded: Notify::new(),
        }
    }
}

impl<K: Kind> Seats<K> {
    /// Partitions whose machines are ready.
    pub(crate) fn ready(&self) -> Vec<i32> {
        let seats = self.seats.borrow();
        let ready = seats.iter().filter(|(_, seat)| seat.sitting.is_some());
        ready.map(|(partition, _)| *partition).collect()
    }

    /// Shows every machine that is ready.
    pub(crate) fn each(&self, mut visit: impl FnMut(&K)) {
        let seats = self.seats.borrow();
        let ready = seats.values().filter_map(|seat| seat.sitting.as_ref());
        ready.for_each(|sitting| visit(&sitting.machine));
    }

    /// Partitions whose seats are taken.
    pub(crate) fn taken(&self) -> Vec<i32> {
        self.seats.borrow().keys().copied().collect()
    }

    /// Calls a machine, if it is ready.
    pub(crate) fn call<T>(&self, partition: i32, call: impl FnOnce(&mut K) -> T) -> Option<T> {
        let mut seats = self.seats.borrow_mut();
        let sitting = seats.get_mut(&partition)?.sitting.as_mut()?;
        let result = call(&mut sitting.machine);
        drop(seats);
        self.deadline_changed.notify_one();
        Some(result)
    }

    fn put(&self, id: SeatId, sitting: Option<Sitting<K>>) {
        let seat = Seat {
            id,
            sitting,
            is_unreadable: false,
        };
        self.seats.borrow_mut().insert(id.partition, seat);
    }

    fn id_of(&self, partition: i32) -> Option<SeatId> {
        let seats = self.seats.borrow();
        seats.get(&partition).map(|seat| seat.id)
    }

    fn is_taken(&self, id: SeatId) -> bool {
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
    /// Asks the coordinator of a partition; the answer comes when all that it rests on is committed.
    pub(crate) async fn ask<K: Kind>(
        self: &Rc<Self>,
        partition: i32,
        ask: impl FnOnce(&mut K, Now, ReplyToken) -> Wanted<K>,
    ) -> Result<Asked<K::Reply>, ErrorCode> {
        let seats = K::seats(self);
        let token = seats.next_token();
        let effects = self.call(partition, |machine, now| ask(machine, now, token));
        let effects = effects.await?;
        let (sender, receiver) = oneshot::channel();
        seats.replies.borrow_mut().insert(token, sender);
        self.carry_out_for::<K>(partition, effects);
        Ok(Asked(receiver))
    }

    /// Calls the coordinator of a partition once it has read its log.
    pub(crate) async fn call<K: Kind, T>(
        self: &Rc<Self>,
        partition: i32,
        call: impl FnOnce(&mut K, Now) -> T,
    ) -> Result<T, ErrorCode> {
        self.await_seat::<K>(partition).await?;
        let now = self.clock.now();
        let result = K::seats(self).call(partition, |machine| call(machine, now));
        result.ok_or(ErrorCode::NotCoordinator)
    }

    /// Calls the coordinator of a partition if it is ready, and does what it wants.
    pub(crate) fn tell<K: Kind>(
        self: &Rc<Self>,
        partition: i32,
        tell: impl FnOnce(&mut K, Now) -> Wanted<K>,
    ) {
        let now = self.clock.now();
        if let Some(effects) = K::seats(self).call(partition, |machine| tell(machine, now)) {
            self.carry_out_for::<K>(partition, effects);
        }
    }

    /// As [`Self::tell`], if it is still the one in the same epoch.
    pub(crate) fn report<K: Kind>(
        self: &Rc<Self>,
        seat: SeatId,
        tell: impl FnOnce(&mut K, Now) -> Wanted<K>,
    ) {
        if K::seats(self).is_taken(seat) {
            self.tell(seat.partition, tell);
        }
    }

    /// Whether a coordinator still leads its partition in the same epoch.
    pub(crate) fn is_seated<K: Kind>(&self, seat: SeatId) -> bool {
        let led_in = self.partitions.leader_epoch(seat.group);
        K::seats(self).is_taken(seat) && is_kept(seat.epoch, led_in)
    }

    async fn await_seat<K: Kind>(self: &Rc<Self>, partition: i32) -> Result<(), ErrorCode> {
        let deadline = Instant::now() + COORDINATOR_LOAD_PATIENCE;
        loop {
            let loaded = K::seats(self).loaded.notified();
            if self.take_seat::<K>(partition)? {
                return Ok(());
            }
            let waited = timeout_at(deadline, loaded).await;
            waited.map_err(|_elapsed| ErrorCode::CoordinatorLoadInProgress)?;
        }
    }

    /// Brings a seat up to who leads the partition; whether its machine is ready.
    pub(crate) fn take_seat<K: Kind>(self: &Rc<Self>, partition: i32) -> Result<bool, ErrorCode> {
        let route = self.cluster.route(K::TOPIC);
        let group = route.and_then(|route| route.group(partition));
        let group = group.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let epoch = self.partitions.leader_epoch(group);
        let seats = K::seats(self);
        if let Some(epoch) = epoch {
            let id = SeatId {
                partition,
                group,
                epoch,
            };
            if let Some(seat) = seats.seats.borrow().get(&partition)
                && seat.id == id
            {
                return if seat.is_unreadable {
                    Err(ErrorCode::NotCoordinator)
                } else {
                    Ok(seat.sitting.is_some())
                };
            }
        }
        self.leave_seat::<K>(partition);
        let epoch = epoch.ok_or(ErrorCode::NotCoordinator)?;
        let id = SeatId {
            partition,
            group,
            epoch,
        };
        seats.put(id, None);
        spawn_local(load::<K>(Rc::clone(self), id));
        Ok(false)
    }

    /// Leaves a seat whose partition is led in another epoch by now, or elsewhere.
    pub(crate) fn leave_stale_seat<K: Kind>(self: &Rc<Self>, partition: i32) {
        let seat = K::seats(self).id_of(partition);
        if seat.is_some_and(|seat| !self.is_seated::<K>(seat)) {
            self.leave_seat::<K>(partition);
        }
    }

    /// Sends everyone away who waits for a coordinator that is none any more.
    fn leave_seat<K: Kind>(self: &Rc<Self>, partition: i32) {
        let seats = K::seats(self);
        let left = seats.seats.borrow_mut().remove(&partition);
        if let Some(sitting) = left.and_then(|seat| seat.sitting) {
            let effects = sitting.machine.unload(self.clock.now());
            seats.send(effects.replies);
        }
    }

    /// Another one leads by now: whoever asks next finds out who.
    fn give_up_loading<K: Kind>(self: &Rc<Self>, id: SeatId) {
        let seats = K::seats(self);
        if seats.is_taken(id) {
            self.leave_seat::<K>(id.partition);
        }
        seats.loaded.notify_waiters();
    }

    /// Appends a coordinator's records, sends its answers and begins its jobs.
    pub(crate) fn carry_out_for<K: Kind>(self: &Rc<Self>, partition: i32, effects: Wanted<K>) {
        let seats = K::seats(self);
        let id = seats.id_of(partition);
        let id = id.expect("effects come from a coordinator in its seat");
        for append in effects.appends {
            let now = self.clock.now().wall;
            let (batch, from) = match &append.form {
                Form::Marker(end) => (Ok(markers::batch(end, now)), markers::origin(end)),
                Form::Plain | Form::InTransaction(_) => {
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
            let seats = seats.seats.borrow();
            if let Some(sitting) = seats.get(&partition).and_then(|seat| seat.sitting.as_ref()) {
                // The receiver lives as long as the seat.
                let _gone = sitting.appends.send((append.id, wait));
            }
        }
        seats.send(effects.replies);
        for job in effects.jobs {
            K::perform(self, id, job);
        }
        seats.deadline_changed.notify_one();
    }
}

impl<K: Kind> Seats<K> {
    fn send(&self, replies: Vec<(ReplyToken, K::Reply)>) {
        for (token, reply) in replies {
            if let Some(sender) = self.replies.borrow_mut().remove(&token) {
                // A receiver that is gone belonged to a connection that is gone.
                let _gone = sender.send(reply);
            }
        }
    }
}

/// Lets a coordinator read its log and begin.
async fn load<K: Kind>(coordinators: Rc<Coordinators>, id: SeatId) {
    let (topic, partition) = (K::TOPIC, id.partition);
    let mut loader = K::Loader::default();
    let mut damaged = None;
    let scanned = coordinators.partitions.scan_by_steps(id.group, |batch| {
        damaged = K::replay(&mut loader, batch)
            .err()
            .or_else(|| damaged.take());
    });
    let scanned = scanned.await;
    let seats = K::seats(&coordinators);
    if !coordinators.is_seated::<K>(id) {
        return coordinators.give_up_loading::<K>(id);
    }
    if let Err(error) = scanned {
        tracing::error!(topic, partition, %error, "the coordinator cannot load its partition");
        if let Some(seat) = seats.seats.borrow_mut().get_mut(&partition) {
            seat.is_unreadable = true;
        }
        return seats.loaded.notify_waiters();
    }
    if let Some(error) = damaged {
        tracing::warn!(topic, partition, %error, "skipped a corrupt coordinator record");
    }
    let (machine, effects) = K::begin(&coordinators, loader, id.epoch).await;
    if !coordinators.is_seated::<K>(id) {
        return coordinators.give_up_loading::<K>(id);
    }
    let (appends, outcomes) = mpsc::unbounded_channel();
    seats.put(id, Some(Sitting { machine, appends }));
    spawn_local(report_outcomes::<K>(Rc::clone(&coordinators), id, outcomes));
    coordinators.carry_out_for::<K>(partition, effects);
    seats.loaded.notify_waiters();
}

/// Tells a coordinator what became of its records, in their order.
async fn report_outcomes<K: Kind>(
    coordinators: Rc<Coordinators>,
    seat: SeatId,
    mut outcomes: mpsc::UnboundedReceiver<(AppendId, Option<AppendWait>)>,
) {
    while let Some((id, wait)) = outcomes.recv().await {
        let ended = match wait {
            Some(wait) => ended(wait.outcome(&coordinators.partitions).await),
            None => Ended::Failed(AppendFailure::TooLarge),
        };
        match ended {
            Ended::Committed(base) => {
                coordinators.report::<K>(seat, |machine, now| machine.committed(now, id, base));
            }
            Ended::Failed(failure) => {
                coordinators.report::<K>(seat, |machine, now| machine.failed(now, id, failure));
            }
            Ended::Unknown => {
                if K::seats(&coordinators).is_taken(seat) {
                    coordinators.leave_seat::<K>(seat.partition);
                    // Where it is led here still, the next one has to see to it: there may be transactions to end.
                    let _elsewhere = coordinators.take_seat::<K>(seat.partition);
                }
                return;
            }
        }
    }
}

fn ended(outcome: Outcome) -> Ended {
    let error = match outcome {
        Some(Ok(appended)) => return Ended::Committed(appended.base),
        Some(Err(error)) => error,
        None => return Ended::Unknown,
    };
    match error {
        AppendError::UnknownPartition
        | AppendError::NotLeader
        | AppendError::NotEnoughReplicasAfterAppend
        | AppendError::StorageFailed => Ended::Unknown,
        AppendError::NotEnoughReplicas => Ended::Failed(AppendFailure::NotEnoughReplicas),
        AppendError::Overloaded => Ended::Failed(AppendFailure::TimedOut),
        AppendError::Producer(_) => Ended::Failed(AppendFailure::Fenced),
        AppendError::Write(_) => Ended::Failed(AppendFailure::Storage),
    }
}

/// Keeps the deadlines of all coordinators of a kind.
pub(crate) async fn keep_deadlines<K: Kind>(coordinators: Rc<Coordinators>) {
    let seats = K::seats(&coordinators);
    loop {
        let next = seats.next_deadline();
        let sleep = sleep_until(coordinators.clock.instant(next.unwrap_or_default()));
        tokio::select! {
            () = sleep, if next.is_some() => {}
            () = seats.deadline_changed.notified() => continue,
        }
        let now = coordinators.clock.now().tick;
        for partition in seats.ready() {
            let due = seats.call(partition, |machine| machine.next_deadline());
            if due.flatten().is_some_and(|due| due <= now) {
                coordinators.tell::<K>(partition, K::on_tick);
            }
        }
    }
}
