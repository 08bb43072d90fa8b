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
use crate::security::{Flow, Login, Quotas};
use crate::telemetry::audit::Actor;

/// Who is at the other end.
#[derive(Debug)]
pub(crate) struct Client {
    pub(super) id: ConnectionId,
    /// Where it connects from.
    pub(super) address: SocketAddr,
    /// Name of the listener that it came to.
    pub(super) listener: Rc<str>,
    /// That is the controller listener.
    pub(super) is_at_controller: bool,
    /// Where it reaches this node, if that is for each client to tell.
    pub(super) reaches: Option<(String, u16)>,
    /// Who it says it is, if it has to.
    pub(super) login: Login,
    /// When a refusal last named a partition's new leader.
    pub(super) sent_on: Cell<Option<Instant>>,
    /// Until when nothing is read from it: it had more than its quota.
    pub(super) muted: Cell<Option<Instant>>,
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
        login: Login,
    ) -> Self {
        Self {
            id: kafka.network.next_connection_id(),
            address,
            is_at_controller: kafka.config.is_controller_listener(&listener),
            listener,
            reaches: None,
            login,
            sent_on: Cell::default(),
            muted: Cell::default(),
            stall: stalled_producer::Watch::default(),
            software: OnceCell::new(),
            inspector: OnceCell::new(),
        }
    }

    /// The client in audit events.
    pub(super) fn actor(&self) -> Actor {
        Actor::new(&self.login.principal(), self.address, &self.listener)
    }

    /// Counts usage towards the client's quota and mutes it if that is exceeded. Returns the response's `throttle_time_ms`.
    pub(super) fn charge(&self, kafka: &KafkaApi, client: &str, flow: Flow, amount: usize) -> i32 {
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
        flow: Flow,
        amount: usize,
    ) -> Duration {
        let (image, principal) = (kafka.cluster.image(), self.login.principal());
        kafka.quotas.charge(
            &image,
            (user(&principal), client),
            (flow, amount),
            kafka.clock.tick(),
        )
    }

    pub(super) fn has_quota(&self, kafka: &KafkaApi, client: &str, flow: Flow) -> bool {
        kafka.cluster.has_quotas()
            && Quotas::applies(
                &kafka.cluster.image(),
                (user(&self.login.principal()), client),
                flow,
            )
    }

    /// Reads no request for at least that long. Returns the response's `throttle_time_ms`.
    pub(super) fn mute(&self, wait: Duration) -> i32 {
        let millis = i32::try_from(wait.as_millis()).unwrap_or(i32::MAX);
        if millis > 0 {
            let until =
                Instant::now().checked_add(Duration::from_millis(millis.unsigned_abs().into()));
            self.muted.set(until.max(self.muted.get()));
        }
        millis
    }

    /// Until when nothing is read, if that is not over.
    pub(super) fn is_muted_until(&self) -> Option<Instant> {
        self.muted.get().filter(|until| Instant::now() < *until)
    }

    /// Where this client finds a broker; `None` if the broker has no such listener.
    pub(super) fn finds(&self, broker: &BrokerImage, own: BrokerId) -> Option<(Str, i32)> {
        let endpoint = broker.endpoint(&self.listener)?;
        let (host, port) = match &self.reaches {
            Some((host, port)) if broker.id == own => (&**host, *port),
            Some(_) | None => (&*endpoint.host, endpoint.port),
        };
        Some((Str::from(host), i32::from(port)))
    }
}

/// Quotas name users, not principals.
fn user(principal: &str) -> &str {
    principal.strip_prefix("User:").unwrap_or(principal)
}
