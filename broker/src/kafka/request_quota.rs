//! The `request_percentage` quota: the time spent inspecting a request and in its handler, without the time that it waits.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use thalweg_wire::ApiKey;
use thalweg_wire::header::RequestHeader;
use tokio::time::Instant;

use super::answer::{Answer, Call, Client, Reply};
use super::{KafkaApi, throttle_field};
use crate::net::piece::Piece;
use crate::security::Flow;

/// Whether the request counts towards a quota. Authentication does not.
pub(super) fn applies(call: &Call) -> bool {
    let client = call.header.client_id.as_deref().unwrap_or_default();
    call.kafka.cluster.image().has_request_quotas()
        && call.peer.has_quota(&call.kafka, client, Flow::RequestTime)
        && call.peer.login.is_over()
        && !matches!(
            call.header.key,
            ApiKey::SaslHandshake | ApiKey::SaslAuthenticate
        )
}

/// Runs a handler, charges its time, and throttles the client if the quota is exceeded.
pub(super) fn metered(call: Call, handle: fn(Call) -> Reply) -> Reply {
    let mut meter = Meter {
        kafka: Rc::clone(&call.kafka),
        peer: Rc::clone(&call.peer),
        header: call.header.clone(),
        spent: call
            .inspection
            .as_ref()
            .map_or(Duration::ZERO, |it| it.spent),
    };
    match meter.measure(|| handle(call)) {
        Reply::Now(answer) => Reply::Now(meter.finish(answer)),
        Reply::Later(future) => Reply::later(meter.follow(future)),
        Reply::Ordering(order, future) => Reply::Ordering(order, Box::pin(meter.follow(future))),
    }
}

struct Meter {
    kafka: Rc<KafkaApi>,
    peer: Rc<Client>,
    header: RequestHeader,
    spent: Duration,
}

impl Meter {
    fn measure<R>(&mut self, work: impl FnOnce() -> R) -> R {
        let start = Instant::now();
        let result = work();
        self.spent += start.elapsed();
        result
    }

    async fn follow(mut self, mut future: Pin<Box<dyn Future<Output = Answer>>>) -> Answer {
        let answer = poll_fn(|context| self.measure(|| future.as_mut().poll(context))).await;
        self.finish(answer)
    }

    fn finish(&self, mut answer: Answer) -> Answer {
        let client = self.header.client_id.as_deref().unwrap_or_default();
        let micros = usize::try_from(self.spent.as_micros()).unwrap_or(usize::MAX);
        let wait = self
            .peer
            .count(&self.kafka, client, Flow::RequestTime, micros.max(1));
        // As in Kafka, a Produce with acks=0 is not throttled: no response could tell the client.
        if let Answer::Frame(pieces) = &mut answer
            && let millis @ 1.. = self.peer.mute(wait)
            && let Some(Piece::Bytes(frame)) = pieces.first_mut()
            && let Some(raised) =
                throttle_field::raise(frame, (self.header.key, self.header.version), millis)
        {
            *frame = raised;
        }
        answer
    }
}
