//! Alternates the shard thread between replication and all other work.
//!
//! Ordinary tasks share a budget of time, the turn. Once it is used up they wait in a fair queue,
//! until the runtime has polled its sockets and timers, and every urgent task that is ready has run.
//! A thread that often becomes idle never uses up a turn, and its tasks run in Tokio's order.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use tokio::task::yield_now;
use tokio::time::Instant;

use super::fair_queue::{Account, FairQueue};
use super::stalls::{Stall, Stalls};

/// The length of a turn. Ending one costs a few microseconds, and a write waits for about four.
const TURN_MIN: Duration = Duration::from_millis(4);

/// A turn is as long as replication took before it, up to this, so that clients are not starved.
const TURN_MAX: Duration = Duration::from_millis(16);

/// Tokio runs 61 tasks at a time. If this many of them joined the queue, more are probably ready.
const BACKLOG_TASKS: usize = 16;

thread_local! {
    /// The state of a thread that takes turns. Like the runtime, it belongs to the thread.
    static TURNS: RefCell<Option<Turns>> = const { RefCell::new(None) };
}

fn with_turns<T>(call: impl FnOnce(&mut Turns) -> T) -> Option<T> {
    TURNS.with_borrow_mut(|turns| turns.as_mut().map(call))
}

struct Turns {
    queue: FairQueue<Waker>,
    /// What was left of the turn when the current step began.
    remaining: Duration,
    /// When the current step began, if a task is running.
    step_start: Option<Instant>,
    /// What the current step works on.
    cause: &'static str,
    /// The task that begins the next turn, while it waits for the end of this one.
    renewal: Option<Waker>,
    stalls: Stalls,
}

impl Turns {
    /// Wakes the task that has to run next.
    fn hand_on(&mut self) {
        if self.remaining.is_zero() {
            self.renewal.take().into_iter().for_each(Waker::wake);
        } else if let Some(first) = self.queue.first() {
            first.wake_by_ref();
        }
    }
}

/// Makes the tasks of this thread's local set take turns. The result must run as an urgent task.
pub(crate) fn take_turns() -> impl Future<Output = ()> {
    TURNS.set(Some(Turns {
        queue: FairQueue::new(),
        remaining: TURN_MIN,
        step_start: None,
        cause: "",
        renewal: None,
        stalls: Stalls::new(Instant::now()),
    }));
    renew_turns()
}

async fn renew_turns() {
    let waiting = || with_turns(|turns| turns.queue.len()).unwrap_or(0);
    loop {
        poll_fn(|context| {
            let is_over = with_turns(|turns| {
                turns.renewal = Some(context.waker().clone());
                turns
                    .renewal
                    .take_if(|_| turns.remaining.is_zero())
                    .is_some()
            });
            if is_over == Some(true) {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;

        // The first yield ends behind the tasks that sockets and timers wake. The second ends behind
        // the group commit that these ask for.
        let ended = Instant::now();
        yield_now().await;
        loop {
            let before = waiting();
            yield_now().await;
            if waiting() < before + BACKLOG_TASKS {
                break;
            }
        }
        with_turns(|turns| {
            turns.remaining = ended.elapsed().clamp(TURN_MIN, TURN_MAX);
            turns.hand_on();
        });
    }
}

/// Begins a new turn, because the thread has nothing to run.
pub(crate) fn on_idle() {
    with_turns(|turns| turns.remaining = TURN_MIN);
}

/// Whether the running task should yield. That is never so on other threads than the shard's.
pub(crate) fn is_turn_over() -> bool {
    with_turns(|turns| {
        turns
            .step_start
            .is_some_and(|start| start.elapsed() >= turns.remaining)
    }) == Some(true)
}

/// Names what the running task works on from now on, for the metrics of stalls.
pub(crate) fn attribute_to(cause: &'static str) {
    with_turns(|turns| turns.cause = cause);
}

/// The longest recent step of each cause.
pub(crate) fn longest_stalls() -> Vec<(&'static str, Stall)> {
    with_turns(|turns| turns.stalls.longest(Instant::now())).unwrap_or_default()
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Class {
    Urgent,
    Ordinary,
}

/// The future of a task, which is polled only when its class may run.
pub(crate) struct Scheduled<T> {
    future: LocalBoxFuture<'static, T>,
    task: Task,
}

impl<T> Scheduled<T> {
    pub(crate) fn new(
        future: LocalBoxFuture<'static, T>,
        class: Class,
        cause: &'static str,
    ) -> Self {
        let account = Account::default();
        Self {
            future,
            task: Task {
                class,
                cause,
                account,
            },
        }
    }
}

impl<T> Future for Scheduled<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        if !self.task.begin_step(context.waker()) {
            return Poll::Pending;
        }
        let polled = self.future.as_mut().poll(context);
        self.task.end_step();
        polled
    }
}

struct Task {
    class: Class,
    cause: &'static str,
    account: Account,
}

impl Task {
    /// Returns false if the task has to wait.
    fn begin_step(&mut self, waker: &Waker) -> bool {
        let begin = |turns: &mut Turns| {
            let is_open = !turns.remaining.is_zero();
            let may_run = self.class == Class::Urgent
                || turns
                    .queue
                    .admit(&mut self.account, is_open, || waker.clone());
            if may_run {
                let now = Instant::now();
                turns.stalls.begin_step(now);
                (turns.step_start, turns.cause) = (Some(now), self.cause);
            }
            may_run
        };
        with_turns(begin).unwrap_or(true)
    }

    fn end_step(&mut self) {
        with_turns(|turns| {
            let Some(start) = turns.step_start.take() else {
                return;
            };
            let elapsed = start.elapsed();
            self.cause = turns.cause;
            let cost = turns.stalls.end_step(self.cause, start, elapsed);
            if self.class == Class::Ordinary {
                let nanos = u64::try_from(cost.as_nanos()).unwrap_or(0);
                turns.queue.charge(&mut self.account, nanos);
                turns.remaining = turns.remaining.saturating_sub(elapsed);
                turns.hand_on();
            }
        });
    }
}

impl Drop for Task {
    /// A task that was cancelled or has panicked may be the one that the others wait for.
    fn drop(&mut self) {
        with_turns(|turns| {
            turns.queue.leave(&mut self.account);
            turns.hand_on();
        });
    }
}
