//! A timer for a deadline that every request postpones, such as the idle timeout.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::time::{Instant, Sleep, sleep_until};

/// Stays registered with the runtime between waits, and is set again only for an earlier deadline
/// or after it has expired.
#[derive(Debug, Default)]
pub(crate) struct Alarm(Option<Pin<Box<Sleep>>>);

impl Alarm {
    /// Ready at `deadline`, and never without one.
    pub(crate) fn poll(
        &mut self,
        deadline: Option<Instant>,
        context: &mut Context<'_>,
    ) -> Poll<()> {
        let Some(deadline) = deadline else {
            return Poll::Pending;
        };
        let sleep = self
            .0
            .get_or_insert_with(|| Box::pin(sleep_until(deadline)));
        if sleep.deadline() < deadline {
            ready!(sleep.as_mut().poll(context));
        }
        if sleep.deadline() != deadline {
            sleep.as_mut().reset(deadline);
        }
        sleep.as_mut().poll(context)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Waker;
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn timer_is_set_only_for_an_earlier_deadline_or_after_it_expired() {
        let (mut alarm, now) = (Alarm::default(), Instant::now());
        let hours = |count| now + Duration::from_hours(count);
        let set_for = |alarm: &mut Alarm, deadline| {
            let context = &mut Context::from_waker(Waker::noop());
            assert_eq!(alarm.poll(deadline, context), Poll::Pending);
            alarm.0.as_ref().unwrap().deadline()
        };
        assert_eq!(set_for(&mut alarm, Some(hours(2))), hours(2));
        assert_eq!(set_for(&mut alarm, Some(hours(3))), hours(2));
        assert_eq!(set_for(&mut alarm, Some(hours(1))), hours(1));
        poll_fn(|context| alarm.poll(Some(now), context)).await;
        assert_eq!(set_for(&mut alarm, None), now);
        assert_eq!(set_for(&mut alarm, Some(hours(3))), hours(3));
    }
}
