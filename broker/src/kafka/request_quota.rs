//! The `request_percentage` quota: the time spent inspecting a request and in its handler, without
//! the time that it waits.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use thalweg_wire::ApiKey;
use thalweg_wire::header::RequestHeader;
use tokio::time::Instant;

use super::call::{Call, Client, Outcome, Reply};
use super::{KafkaApi, throttle_field};
use crate::net::messages::Payload;
use crate::net::piece::Piece;
use crate::records::write::Order;
use crate::security::QuotaType;

/// Whether the request counts towards a quota. Authentication does not.
pub(super) fn applies(call: &Call) -> bool {
    let client = call.header.client_id.as_deref().unwrap_or_default();
    call.kafka.cluster.image().has_request_quotas()
        && call
            .peer
            .has_quota(&call.kafka, client, QuotaType::RequestTime)
        && call.peer.login.is_complete()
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
        spent: call.decoded.as_ref().map_or(Duration::ZERO, |it| it.spent),
    };
    match meter.measure(|| handle(call)) {
        Reply::Now(outcome) => Reply::Now(meter.finish(outcome)),
        Reply::Appending(mut appending) => {
            appending.throttle(meter.peer.mute(meter.count()));
            Reply::Appending(appending)
        }
        Reply::Later(future) => Reply::later(meter.measure_future(future, None)),
        Reply::Ordering(order, future) => Reply::Ordering(
            order.clone(),
            Box::pin(meter.measure_future(future, Some(order))),
        ),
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

    async fn measure_future(
        mut self,
        mut future: Pin<Box<dyn Future<Output = Outcome>>>,
        order: Option<Order>,
    ) -> Outcome {
        let outcome = poll_fn(|context| self.measure(|| future.as_mut().poll(context))).await;
        self.spent += order.map_or(Duration::ZERO, |it| it.validation_time());
        self.finish(outcome)
    }

    /// Charges the time spent, and returns how long the client has to wait.
    fn count(&self) -> Duration {
        let client = self.header.client_id.as_deref().unwrap_or_default();
        let micros = usize::try_from(self.spent.as_micros()).unwrap_or(usize::MAX);
        self.peer
            .count(&self.kafka, client, QuotaType::RequestTime, micros.max(1))
    }

    fn finish(&self, outcome: Outcome) -> Outcome {
        let wait = self.count();
        // As in Kafka, a Produce with acks=0 is not throttled: no response could tell the client.
        let Outcome::Frame(payload) = outcome else {
            return outcome;
        };
        let millis @ 1.. = self.peer.mute(wait) else {
            return Outcome::Frame(payload);
        };
        let mut pieces = match payload.into_pieces() {
            Ok(pieces) => pieces,
            Err(reason) => return Outcome::Close(reason),
        };
        if let Some(Piece::Bytes(frame)) = pieces.first_mut()
            && let Some(raised) =
                throttle_field::raise(frame, self.header.key, self.header.version, millis)
        {
            *frame = raised;
        }
        Outcome::Frame(Payload::Encoded(pieces))
    }
}
