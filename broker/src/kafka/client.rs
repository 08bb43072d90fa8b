//! The client of a connection: its address, principal and throttling.

use std::cell::{Cell, OnceCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use thalweg_metadata::image::BrokerImage;
use thalweg_model::BrokerId;
use thalweg_wire::Str;
use tokio::time::Instant;

use super::inspect::Inspector;
use super::{KafkaApi, stalled_producer};
use crate::net::ConnectionId;
use crate::security::{Authentication, QuotaType, Quotas};
use crate::telemetry::audit::Actor;

/// The state of one connected client.
#[derive(Debug)]
pub(crate) struct Client {
    pub(super) id: ConnectionId,
    /// The client's remote address.
    pub(super) address: SocketAddr,
    /// The name of the listener that accepted the connection.
    pub(super) listener: Rc<str>,
    /// Whether that is the controller listener.
    pub(super) is_at_controller: bool,
    /// Whether it connected to a listener while the node was waiting for other nodes.
    pub(super) is_restricted: bool,
    /// Whether it has a plaintext socket, to which file ranges are sent without a copy.
    pub(super) has_sendfile: bool,
    /// This node's advertised address, if it is chosen per connection.
    pub(super) advertised: Option<(String, u16)>,
    /// The authentication state and principal.
    pub(super) login: Authentication,
    /// When an error response last carried a leader hint.
    pub(super) redirected_at: Cell<Option<Instant>>,
    /// No request is read before this time, because the client exceeded a quota.
    pub(super) muted_until: Cell<Option<Instant>>,
    /// When its last request was answered.
    pub(super) answered_at: Cell<Option<Instant>>,
    pub(super) stall: stalled_producer::Watch,
    /// The name and version of its software, if the node takes client metrics.
    pub(super) software: OnceCell<Box<[String; 2]>>,
    /// Set when its socket moves to a network thread.
    pub(super) inspector: OnceCell<Arc<Inspector>>,
}

impl Client {
    pub(super) fn new(
        kafka: &KafkaApi,
        address: SocketAddr,
        listener: Rc<str>,
        login: Authentication,
    ) -> Self {
        Self {
            id: kafka.network.next_connection_id(),
            address,
            is_at_controller: kafka.config.is_controller_listener(&listener),
            listener,
            is_restricted: false,
            has_sendfile: false,
            advertised: None,
            login,
            redirected_at: Cell::default(),
            muted_until: Cell::default(),
            answered_at: Cell::default(),
            stall: stalled_producer::Watch::default(),
            software: OnceCell::new(),
            inspector: OnceCell::new(),
        }
    }

    /// The client in audit events.
    pub(super) fn actor(&self) -> Actor {
        Actor::new(&self.login.principal(), self.address, &self.listener)
    }

    /// Counts usage towards the client's quota and mutes it if that is exceeded. Returns the
    /// response's `throttle_time_ms`.
    pub(super) fn charge(
        &self,
        kafka: &KafkaApi,
        client: &str,
        flow: QuotaType,
        amount: usize,
    ) -> i32 {
        if !kafka.cluster.has_quotas() {
            return 0;
        }
        self.mute(self.count(kafka, client, flow, amount))
    }

    /// Counts usage towards the client's quota, and returns how long it would have to wait.
    pub(super) fn count(
        &self,
        kafka: &KafkaApi,
        client: &str,
        flow: QuotaType,
        amount: usize,
    ) -> Duration {
        let (image, principal) = (kafka.cluster.image(), self.login.principal());
        kafka.quotas.charge(
            &image,
            user(&principal),
            client,
            flow,
            amount,
            kafka.clock.tick(),
        )
    }

    pub(super) fn has_quota(&self, kafka: &KafkaApi, client: &str, flow: QuotaType) -> bool {
        kafka.cluster.has_quotas()
            && Quotas::applies(
                &kafka.cluster.image(),
                user(&self.login.principal()),
                client,
                flow,
            )
    }

    /// Reads no request for at least that long. Returns the response's `throttle_time_ms`.
    pub(super) fn mute(&self, wait: Duration) -> i32 {
        let millis = i32::try_from(wait.as_millis()).unwrap_or(i32::MAX);
        if millis > 0 {
            let until =
                Instant::now().checked_add(Duration::from_millis(millis.unsigned_abs().into()));
            self.muted_until.set(until.max(self.muted_until.get()));
        }
        millis
    }

    /// The end of the throttling, if the client is currently muted.
    pub(super) fn throttled_until(&self) -> Option<Instant> {
        self.muted_until
            .get()
            .filter(|until| Instant::now() < *until)
    }

    /// The broker's address to advertise to this client; `None` if the broker lacks the client's
    /// listener.
    pub(super) fn endpoint_of(
        &self,
        broker: &BrokerImage,
        node_id: BrokerId,
    ) -> Option<(Str, i32)> {
        let endpoint = broker.endpoint(&self.listener)?;
        let (host, port) = match &self.advertised {
            Some((host, port)) if broker.id == node_id => (&**host, *port),
            Some(_) | None => (&*endpoint.host, endpoint.port),
        };
        Some((Str::from(host), i32::from(port)))
    }
}

/// Quotas name users, not principals.
fn user(principal: &str) -> &str {
    principal.strip_prefix("User:").unwrap_or(principal)
}
