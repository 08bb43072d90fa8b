//! A timer for a deadline that every request postpones, such as the idle timeout.

use std::pin::Pin;

use tokio::time::{Instant, Sleep, sleep_until};

/// Stays registered with the runtime between waits, and is set again only for an earlier deadline
/// or after it has expired.
#[derive(Debug, Default)]
pub(crate) struct Alarm(Option<Pin<Box<Sleep>>>);

impl Alarm {
    /// Waits until `deadline`, or forever without one.
    pub(crate) async fn wait(&mut self, deadline: Option<Instant>) {
        let Some(deadline) = deadline else {
            return std::future::pending().await;
        };
        let sleep = self
            .0
            .get_or_insert_with(|| Box::pin(sleep_until(deadline)));
        if sleep.deadline() < deadline {
            sleep.as_mut().await;
        }
        if sleep.deadline() != deadline {
            sleep.as_mut().reset(deadline);
        }
        sleep.await;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn timer_is_set_only_for_an_earlier_deadline_or_after_it_expired() {
        let (mut alarm, now) = (Alarm::default(), Instant::now());
        let hours = |count| now + Duration::from_hours(count);
        let set_for = |alarm: &mut Alarm, deadline| {
            assert_eq!(alarm.wait(deadline).now_or_never(), None);
            alarm.0.as_ref().unwrap().deadline()
        };
        assert_eq!(set_for(&mut alarm, Some(hours(2))), hours(2));
        assert_eq!(set_for(&mut alarm, Some(hours(3))), hours(2));
        assert_eq!(set_for(&mut alarm, Some(hours(1))), hours(1));
        alarm.wait(Some(now)).await;
        assert_eq!(set_for(&mut alarm, None), now);
        assert_eq!(set_for(&mut alarm, Some(hours(3))), hours(3));
    }
}
