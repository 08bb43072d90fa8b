//! The audit topic. Events are queued at once, and a task appends them until they are committed.

mod backlog;
mod event;

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use serde_json::json;
use thalweg_metadata::config::ConfigResource;
use thalweg_metadata::controller::audit_configs;
use thalweg_metadata::start::AuditRetention;
use thalweg_model::acl::{Operation, ResourceType};
use thalweg_model::batch::{CheckedBatch, RawBatch};
use thalweg_model::{AUDIT_TOPIC, LeaderEpoch, Offset, Uuid};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

use self::backlog::Backlog;
pub(crate) use self::event::{Action, Activity, Actor, Event, Resource, Status};
use super::limits::{APPEND_BACKOFF, AUDIT_APPEND_MAX, AUDIT_FLUSH_MAX, AUDIT_WINDOW};
use super::queue::Warnings;
use super::{Loss, Losses, topics};
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::environment::Environment;
use crate::random::random_uuid;
use crate::security::ANONYMOUS;
use crate::task::spawn_local;

/// How often dropped events are reported, and the topic's configs compared with the settings.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Audit {
    clock: Clock,
    cluster: Rc<Cluster>,
    losses: Losses,
    backlog: RefCell<Backlog>,
    queued: Notify,
    /// A batch has left the backlog and is not committed yet.
    is_writing: Cell<bool>,
    written: Notify,
    /// Together they identify a record, which a retry may duplicate.
    run: Uuid,
    sequence: Cell<u64>,
}

impl Audit {
    pub(super) fn start(
        env: &Environment,
        cluster: &Rc<Cluster>,
        retention: AuditRetention,
        losses: &Losses,
    ) -> Rc<Self> {
        if env.config.authorizer().is_none() {
            tracing::warn!(
                "there is no authorizer, so every client can read {AUDIT_TOPIC}; set authorizer.class.name"
            );
        }

        let audit = Rc::new(Self {
            clock: env.clock,
            cluster: Rc::clone(cluster),
            losses: losses.clone(),
            backlog: RefCell::default(),
            queued: Notify::new(),
            is_writing: Cell::new(false),
            written: Notify::new(),
            run: random_uuid(),
            sequence: Cell::new(0),
        });

        spawn_local(Rc::clone(&audit).write());
        spawn_local(Rc::clone(&audit).maintenance_loop(retention));
        audit
    }

    pub(crate) fn record(&self, event: Event) {
        self.change(|backlog| backlog.push(event, self.clock.now().wall));
    }

    /// Records an authentication, with the reason if it failed.
    pub(crate) fn login(&self, actor: Actor, mechanism: &'static str, failure: Option<&str>) {
        self.record(Event {
            actor,
            action: Action::Login(mechanism),
            status: failure.map_or(Status::Success, |reason| {
                Status::Failure(super::clipped(reason))
            }),
        });
    }

    /// Records the principal of a client's certificate, or why its TLS handshake failed.
    pub(crate) fn handshake(
        &self,
        address: SocketAddr,
        listener: &str,
        result: Result<&str, &str>,
    ) {
        let actor = Actor::new(result.unwrap_or(ANONYMOUS), address, listener);
        self.login(actor, "TLS", result.err());
    }

    /// Records that the ACLs denied a request an operation.
    pub(crate) fn denial(&self, actor: Actor, api: &str, (operation, kind, name): Denied<'_>) {
        self.record(Event {
            actor,
            action: Action::Denial {
                api: api.to_owned(),
                operation: operation.name(),
                resource: Resource::new(kind.name(), name),
            },
            status: Status::Failure("denied by ACLs".to_owned()),
        });
    }

    /// Writes what is left before the node stops.
    pub(crate) async fn flush(&self) {
        self.change(Backlog::close_window);
        self.report_loss();
        let deadline = Instant::now() + AUDIT_FLUSH_MAX;
        while self.is_writing.get() || !self.backlog.borrow().is_empty() {
            let stalled = deadline.min(Instant::now() + AUDIT_APPEND_MAX);
            if timeout_at(stalled, self.written.notified()).await.is_err() {
                tracing::error!("the last audit events are lost: {AUDIT_TOPIC} is unavailable");
                return;
            }
        }
    }

    /// `change` returns the number of events that it dropped.
    fn change(&self, change: impl FnOnce(&mut Backlog) -> u64) {
        let mut backlog = self.backlog.borrow_mut();
        self.losses.add(Loss::AuditEvents, change(&mut backlog));
        if !backlog.is_empty() {
            self.queued.notify_one();
        }
    }

    fn report_loss(&self) {
        self.backlog.borrow_mut().report_loss();
        self.queued.notify_one();
    }

    async fn write(self: Rc<Self>) {
        let mut warnings = Warnings::default();
        loop {
            let batch = self.next_batch();
            self.is_writing.set(batch.is_some());
            self.written.notify_waiters();
            let Some(batch) = batch else {
                self.queued.notified().await;
                continue;
            };
            let batch = batch.assign(Offset::ZERO, LeaderEpoch::ZERO);
            let copy = || {
                RawBatch(batch.bytes()[..].into())
                    .check()
                    .expect("it was checked before")
            };
            while let Err(cause) = topics::append(&self.cluster, AUDIT_TOPIC, copy()).await {
                warnings.warn(format_args!(
                    "cannot write to {AUDIT_TOPIC}, retrying: {cause}"
                ));
                sleep(APPEND_BACKOFF).await;
            }
        }
    }

    fn next_batch(&self) -> Option<CheckedBatch> {
        let (now, image) = (self.clock.now().wall, self.cluster.image());
        let mut records = std::iter::from_fn(|| {
            let mut record = self.backlog.borrow_mut().pop(now)?;
            self.sequence.set(self.sequence.get() + 1);
            record["metadata"] = json!({
                "version": "1.3.0",
                "uid": format!("{}-{}", self.run, self.sequence.get()),
                "product": {"name": "Thalweg", "vendor_name": "Thalweg", "version": env!("CARGO_PKG_VERSION")},
            });
            record["unmapped"] =
                json!({"node_id": self.cluster.node_id().0, "cluster_id": image.cluster_id()});
            Some((None, record.to_string()))
        });
        topics::next_batch(&mut records, now).map(|(batch, _)| batch)
    }

    async fn maintenance_loop(self: Rc<Self>, retention: AuditRetention) {
        let (resource, wanted) = (
            ConfigResource::Topic(AUDIT_TOPIC.into()),
            audit_configs(retention),
        );

        let mut window = Instant::now();
        loop {
            sleep(MAINTENANCE_INTERVAL).await;
            if window.elapsed() >= AUDIT_WINDOW {
                window = Instant::now();
                self.change(Backlog::close_window);
            }
            self.report_loss();
            let image = self.cluster.image();
            let differs = image.topic(AUDIT_TOPIC).is_some() && *image.configs(&resource) != wanted;
            if differs && self.cluster.is_controller() {
                let configured = self.cluster.command(|it| it.configure_audit(retention));
                if let Err(error) = configured.await {
                    tracing::warn!(%error, "cannot set the retention of {AUDIT_TOPIC}");
                }
            }
        }
    }
}

/// An operation on a resource of a type and name.
pub(crate) type Denied<'a> = (Operation, ResourceType, &'a str);

/// Changes whose request is in progress. If it is abandoned, as when its client disconnects, they
/// are recorded as they are.
#[derive(Debug)]
pub(crate) struct Pending {
    audit: Rc<Audit>,
    pub(crate) events: Vec<Event>,
}

impl Pending {
    pub(crate) fn new(audit: &Rc<Audit>, events: Vec<Event>) -> Self {
        let audit = Rc::clone(audit);
        Self { audit, events }
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        for event in self.events.drain(..) {
            self.audit.record(event);
        }
    }
}
