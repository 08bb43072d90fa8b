//! Membership in a group of the classic protocol, with heartbeats in the background and the caller's own assignor.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_model::ErrorCode;
use thalweg_wire::Str;
use thalweg_wire::messages::join_group_request::JoinGroupRequestProtocol;
use thalweg_wire::messages::leave_group_request::MemberIdentity;
use thalweg_wire::messages::sync_group_request::SyncGroupRequestAssignment;
use thalweg_wire::messages::{
    HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, SyncGroupRequest,
};
use tokio::sync::{Notify, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::limits::RETRY_PAUSE_MAX;
use crate::router::CoordinatorKey;
use crate::{Client, ClientError, check};

/// The group to join.
#[derive(Clone, Debug)]
pub struct GroupConfig {
    /// The group id.
    pub group: String,
    /// The kind of group, such as `consumer`.
    pub protocol_type: &'static str,
    /// The name of the assignor.
    pub protocol_name: &'static str,
    /// The coordinator removes a member that is silent, or does not rejoin, for this long.
    pub session_timeout: Duration,
    /// Also how long it takes at most to notice a rebalance.
    pub heartbeat_interval: Duration,
}

/// What members tell the leader, and how the leader divides the work.
pub trait GroupProtocol: Send + Sync + 'static {
    /// This member's metadata for the next rebalance, given the assignment that it still holds.
    fn metadata(&self, assignment: Option<&Bytes>) -> Bytes;
    /// Turns each member's metadata into its assignment; both are keyed by member id. Called on the leader only.
    fn assign(&self, members: &BTreeMap<String, Bytes>) -> BTreeMap<String, Bytes>;
}

/// What a member owns.
#[derive(Clone, Debug)]
pub enum MemberState {
    /// Nothing: it has not joined yet, or its session has expired.
    Unassigned,
    /// An assignment. It stays in force during a rebalance, so the next owner must fence the previous one.
    Assigned(Bytes),
    /// The coordinator rejected the member for good.
    Failed(Arc<ClientError>),
}

/// A member of a group. Dropping it stops the heartbeats without leaving.
#[derive(Debug)]
pub struct Membership {
    state: watch::Receiver<MemberState>,
    rejoin: Arc<Notify>,
    stop: oneshot::Sender<()>,
    task: JoinSet<()>,
}

impl Membership {
    /// Joins in the background, and again after every rebalance or outage.
    pub fn join(client: Arc<Client>, config: GroupConfig, protocol: impl GroupProtocol) -> Self {
        let (publish, state) = watch::channel(MemberState::Unassigned);
        let (stop, stopped) = oneshot::channel();
        let rejoin = Arc::new(Notify::new());
        let mut member = Member {
            coordinator: CoordinatorKey::Group(config.group.clone()),
            client,
            config,
            protocol: Box::new(protocol),
            state: publish,
            rejoin: Arc::clone(&rejoin),
            id: Str::default(),
            last_contact: Instant::now(),
        };
        let mut task = JoinSet::new();
        task.spawn(async move {
            tokio::select! {
                error = member.run() => drop(member.state.send_replace(MemberState::Failed(Arc::new(error)))),
                // If leaving fails, the session expires instead.
                _ = stopped => drop(timeout(RETRY_PAUSE_MAX, member.leave()).await),
            }
        });
        Self {
            state,
            rejoin,
            stop,
            task,
        }
    }

    /// Waits for the next state. Cancel safe.
    pub async fn changed(&mut self) -> MemberState {
        // The channel closes only behind `Failed`, which is then returned again.
        drop(self.state.changed().await);
        self.state.borrow_and_update().clone()
    }

    /// Joins again. The group rebalances if this member leads it or its metadata has changed.
    pub fn rejoin(&self) {
        self.rejoin.notify_one();
    }

    /// Leaves the group, so that the others take over at once.
    pub async fn leave(self) {
        drop(self.stop);
        self.task.join_all().await;
    }
}

struct Member {
    client: Arc<Client>,
    config: GroupConfig,
    coordinator: CoordinatorKey,
    protocol: Box<dyn GroupProtocol>,
    state: watch::Sender<MemberState>,
    rejoin: Arc<Notify>,
    id: Str,
    last_contact: Instant,
}

impl Member {
    async fn run(&mut self) -> ClientError {
        loop {
            let Err(error) = self.run_generation().await else {
                continue;
            };
            match error.code() {
                Some(ErrorCode::RebalanceInProgress | ErrorCode::MemberIdRequired) => {}
                Some(ErrorCode::IllegalGeneration) => self.lose_assignment(),
                Some(ErrorCode::UnknownMemberId) => {
                    self.id = Str::default();
                    self.lose_assignment();
                }
                _ if error.is_transient() => {
                    self.client.forget_coordinator(&self.coordinator);
                    if self.last_contact.elapsed() > self.config.session_timeout {
                        self.lose_assignment();
                    }
                    sleep(self.config.heartbeat_interval).await;
                }
                _ => return error,
            }
        }
    }

    fn lose_assignment(&self) {
        self.state.send_if_modified(|state| {
            matches!(
                std::mem::replace(state, MemberState::Unassigned),
                MemberState::Assigned(_)
            )
        });
    }

    /// Joins, then sends heartbeats until it is time to join again.
    async fn run_generation(&mut self) -> Result<(), ClientError> {
        let generation_id = self.join().await?;
        let request = HeartbeatRequest {
            group_id: (&self.config.group).into(),
            generation_id,
            member_id: self.id.clone(),
            group_instance_id: None,
        };
        loop {
            self.last_contact = Instant::now();
            if timeout(self.config.heartbeat_interval, self.rejoin.notified())
                .await
                .is_ok()
            {
                return Ok(());
            }
            let connection = self
                .client
                .coordinator_connection(&self.coordinator)
                .await?;
            let response = connection
                .send_within(&request, self.config.session_timeout)
                .await?;
            check(response.error_code, &self.coordinator.to_string())?;
        }
    }

    async fn join(&mut self) -> Result<i32, ClientError> {
        let subject = format!("cannot join {}", self.coordinator);
        let connection = self
            .client
            .coordinator_connection(&self.coordinator)
            .await?;
        let metadata = match &*self.state.borrow() {
            MemberState::Assigned(assignment) => self.protocol.metadata(Some(assignment)),
            MemberState::Unassigned | MemberState::Failed(_) => self.protocol.metadata(None),
        };
        let timeout_ms = i32::try_from(self.config.session_timeout.as_millis()).unwrap_or(i32::MAX);
        let request = JoinGroupRequest {
            group_id: (&self.config.group).into(),
            session_timeout_ms: timeout_ms,
            rebalance_timeout_ms: timeout_ms,
            member_id: self.id.clone(),
            protocol_type: self.config.protocol_type.into(),
            protocols: vec![JoinGroupRequestProtocol {
                name: self.config.protocol_name.into(),
                metadata,
            }],
            ..Default::default()
        };
        let within = self.client.timeout() + self.config.session_timeout;
        let joined = connection.send_within(&request, within).await?;
        if !joined.member_id.is_empty() {
            self.id = joined.member_id.detached();
        }
        check(joined.error_code, &subject)?;

        let mut assignments = Vec::new();
        if joined.leader == self.id {
            let members = joined
                .members
                .into_iter()
                .map(|member| (member.member_id.into(), member.metadata));
            for (id, assignment) in self.protocol.assign(&members.collect()) {
                assignments.push(SyncGroupRequestAssignment {
                    member_id: id.into(),
                    assignment,
                });
            }
        }
        let request = SyncGroupRequest {
            group_id: request.group_id,
            generation_id: joined.generation_id,
            member_id: self.id.clone(),
            group_instance_id: None,
            protocol_type: Some(request.protocol_type),
            protocol_name: joined.protocol_name,
            assignments,
        };
        let synced = connection.send_within(&request, within).await?;
        check(synced.error_code, &subject)?;
        self.state
            .send_replace(MemberState::Assigned(synced.assignment));
        Ok(joined.generation_id)
    }

    async fn leave(&self) -> Result<(), ClientError> {
        let request = LeaveGroupRequest {
            group_id: (&self.config.group).into(),
            member_id: self.id.clone(),
            members: vec![MemberIdentity {
                member_id: self.id.clone(),
                ..Default::default()
            }],
        };
        // The old connection may be waiting for a JoinGroup response.
        self.client.forget_coordinator(&self.coordinator);
        let connection = self
            .client
            .coordinator_connection(&self.coordinator)
            .await?;
        connection.send(&request).await.map(drop)
    }
}
