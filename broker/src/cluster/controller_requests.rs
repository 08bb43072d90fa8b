//! A node's internal requests to the controller: how they are sent and how they are handled.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use thalweg_cluster::controller;
use thalweg_cluster::message::{
    Answer, ControllerCommand, ControllerReply, Join, Names, NamesAndSettings, Nothing,
    ProducerIds, Question, Refused, RegisterAs, uuid,
};
use thalweg_metadata::config::StaticConfigs;
use thalweg_metadata::config::check_joining_bucket;
use thalweg_metadata::controller::{CreateTopics, Outcome};
use thalweg_metadata::record::Role;
use thalweg_model::{BrokerId, ErrorCode, Offset, check_topic_name};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::Cluster;
use super::commands::CommandError;
use crate::limits::{
    CONTROLLER_POLL_INTERVAL, CONTROLLER_TIMEOUT, ELECTION_GRACE_PERIOD, NEW_LEADERS_TIMEOUT,
    PREDECESSOR_TIMEOUT,
};
use crate::peers::{RequestError as PeerError, subjects};
use crate::random::random_uuid;

/// Why a request to the controller failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    /// The metadata log has no leader.
    #[error(
        "the cluster has had no controller for {} s: a majority of the metadata quorum is unreachable",
        .0.as_secs()
    )]
    NoController(Duration),
    /// The request may or may not have taken effect.
    #[error("{0}")]
    Unknown(String),
    /// The controller refused.
    #[error("{reason}")]
    Refused { code: ErrorCode, reason: String },
}

impl RequestError {
    /// The error code for a client.
    pub(crate) fn code(&self) -> ErrorCode {
        match self {
            Self::NoController(_) | Self::Unknown(_) => ErrorCode::CoordinatorNotAvailable,
            Self::Refused { code, .. } => *code,
        }
    }
}

impl Cluster {
    /// Sends a request to the controller, retrying while there is none. Except for joins and
    /// registrations, it then waits until this node's image has the metadata behind the response.
    pub(crate) async fn request_controller(
        self: &Rc<Self>,
        request: ControllerCommand,
    ) -> Result<ControllerReply, RequestError> {
        let started = Instant::now();
        let deadline = started + CONTROLLER_TIMEOUT;
        let is_registration = matches!(
            request,
            ControllerCommand::Register(_) | ControllerCommand::RegisterAs(_)
        );
        loop {
            let changed = self.leaders_changed.notified();
            let response = if self.is_controller() {
                self.handle_controller_request(request.clone()).await
            } else if let Some(controller) = self.controller() {
                self.send_to_controller(controller, &request).await?
            } else if is_registration && started.elapsed() >= ELECTION_GRACE_PERIOD {
                self.try_each_peer(&request).await?
            } else {
                ControllerReply::Elsewhere(-1)
            };
            match response {
                ControllerReply::Elsewhere(_) => {}
                ControllerReply::Unknown(reason) => return Err(RequestError::Unknown(reason)),
                ControllerReply::Refused(Refused { code, why: reason }) => {
                    let code = i16::try_from(code).ok().and_then(ErrorCode::from_code);
                    let code = code.unwrap_or(ErrorCode::UnknownServerError);
                    return Err(RequestError::Refused { code, reason });
                }
                response @ (ControllerReply::Done(_)
                | ControllerReply::Joined(_)
                | ControllerReply::ProducerIds(_)
                | ControllerReply::Frame(_)) => {
                    return Ok(response);
                }
            }
            let retry_due = async {
                tokio::select! {
                    () = changed => {}
                    () = sleep(CONTROLLER_POLL_INTERVAL) => {}
                }
            };
            let waited = timeout_at(deadline, retry_due).await;
            waited.map_err(|_elapsed| RequestError::NoController(CONTROLLER_TIMEOUT))?;
        }
    }

    /// Tries the connected nodes in turn. The controller cannot reach a node with a new address
    /// until the node has registered that address.
    async fn try_each_peer(
        self: &Rc<Self>,
        request: &ControllerCommand,
    ) -> Result<ControllerReply, RequestError> {
        let others = self.peer_ids.borrow().clone();
        for node in others.into_iter().filter(|&node| self.peers.is_up(node)) {
            let response = self.send_to_controller(node, request).await?;
            if !matches!(response, ControllerReply::Elsewhere(_)) {
                return Ok(response);
            }
        }
        Ok(ControllerReply::Elsewhere(-1))
    }

    /// Sends a request to another node that is assumed to be the controller.
    async fn send_to_controller(
        self: &Rc<Self>,
        controller: BrokerId,
        request: &ControllerCommand,
    ) -> Result<ControllerReply, RequestError> {
        let envelope = Question {
            ask: Some(request.clone()),
        };
        let envelope = Bytes::from(envelope.encode_to_vec());
        let pending = self.peers.request(
            controller,
            subjects::CONTROLLER,
            envelope,
            CONTROLLER_TIMEOUT,
        );
        let reply = tokio::select! {
            reply = pending => reply,
            // Do not keep waiting for a stalled controller once it has a successor.
            () = self.await_new_controller(controller) => Err(PeerError::Lost),
        };

        let reply = match reply {
            Ok(reply) => Answer::decode(reply).unwrap_or_default(),
            // A forwarded client request must not be sent twice; all others can be retried.
            Err(PeerError::Lost) if matches!(request, ControllerCommand::Forward(_)) => {
                return Err(RequestError::Unknown(PeerError::Lost.to_string()));
            }
            Err(_) => return Ok(ControllerReply::Elsewhere(-1)),
        };

        // A node that joins or registers waits for the metadata later, and a rejected one would
        // never receive it.
        if !matches!(
            request,
            ControllerCommand::Join(_)
                | ControllerCommand::Register(_)
                | ControllerCommand::RegisterAs(_)
        ) {
            let applied = Offset::from_wire(reply.applied).unwrap_or_default();
            let caught_up = timeout(NEW_LEADERS_TIMEOUT, self.await_applied(applied)).await;
            // Only a catch-up fails: other responses are valid even if the local image lags.
            if caught_up.is_err() && *request == noop_request() {
                let reason = "timed out waiting for metadata from the controller".to_owned();
                return Err(RequestError::Unknown(reason));
            }
        }

        Ok(reply.told.unwrap_or(ControllerReply::Elsewhere(-1)))
    }

    /// Waits until another node is the controller, plus a grace period for a response in flight.
    async fn await_new_controller(&self, controller: BrokerId) {
        loop {
            let changed = self.leaders_changed.notified();
            if self.controller().is_some_and(|now| now != controller) {
                sleep(ELECTION_GRACE_PERIOD).await;
                return;
            }
            changed.await;
        }
    }

    /// Serves another node's controller request.
    pub(super) async fn serve_controller_request(
        self: &Rc<Self>,
        is_member: bool,
        envelope: Bytes,
    ) -> Bytes {
        let request = Question::read(envelope).and_then(|envelope| envelope.ask);
        let response = match request {
            // A joining node contacts any member, which forwards to the controller.
            Some(request @ ControllerCommand::Join(_)) => {
                match self.request_controller(request).await {
                    Ok(response) => Some(response),
                    Err(RequestError::Refused { code, reason }) => Some(refused(code, reason)),
                    Err(RequestError::Unknown(reason)) => Some(ControllerReply::Unknown(reason)),
                    Err(RequestError::NoController(_)) => None,
                }
            }
            Some(request) if is_member => Some(self.handle_controller_request(request).await),
            // An empty request reads the applied offset, and only the controller's counts.
            None if !self.is_controller() => Some(ControllerReply::Elsewhere(-1)),
            Some(_) | None => None,
        };
        let applied = self.follower.borrow().applied().value();
        Bytes::from(
            Answer {
                applied,
                told: response,
            }
            .encode_to_vec(),
        )
    }

    /// Executes a request, or redirects it if this node is not the controller.
    async fn handle_controller_request(
        self: &Rc<Self>,
        request: ControllerCommand,
    ) -> ControllerReply {
        if !self.is_controller() {
            return ControllerReply::Elsewhere(
                self.controller().map_or(-1, |controller| controller.0),
            );
        }

        match request {
            ControllerCommand::Register(record) => self.register(&record, Role::Combined).await,
            ControllerCommand::RegisterAs(RegisterAs { record, role }) => {
                match Role::from_code(role) {
                    Some(role) => self.register(&record, role).await,
                    None => refused(
                        ErrorCode::InvalidRegistration,
                        format!("unknown role {role}"),
                    ),
                }
            }
            ControllerCommand::CreateTopics(Names { names }) => {
                self.create_automatically(names, &self.static_configs).await
            }
            ControllerCommand::CreateTopicsWith(NamesAndSettings { names, settings }) => {
                self.create_automatically(names, &self.merged_static_configs(settings))
                    .await
            }
            ControllerCommand::ElectUnclean(partitions) => {
                match self
                    .elect_unclean_as_controller(&partitions.ids().unwrap_or_default())
                    .await
                {
                    Ok(()) => ControllerReply::Done(Nothing {}),
                    Err(error) => {
                        refused(ErrorCode::EligibleLeadersNotAvailable, error.to_string())
                    }
                }
            }
            ControllerCommand::ProducerIds(broker) => {
                self.allocate_producer_ids(BrokerId(broker)).await
            }
            ControllerCommand::Join(join) => self.admit_node(&join).await,
            ControllerCommand::Moved(moved) => to_response(
                self.command(|controller| controller::complete_reassignments(controller, &moved))
                    .await,
            ),
            ControllerCommand::SoleVoters(changes) => to_response(
                self.command(|controller| controller::choose_sole_voters(controller, &changes))
                    .await,
            ),
            ControllerCommand::Damaged(damaged) => to_response(
                self.command(|controller| controller::replace_damaged(controller, &damaged))
                    .await,
            ),
            ControllerCommand::Corrupt(corrupt) => to_response(
                self.command(|controller| controller::replace_corrupt(controller, &corrupt))
                    .await,
            ),
            ControllerCommand::Forward(request) => {
                match self.call_hook(|hooks| hooks.serve_forwarded(request)) {
                    Some(response) => ControllerReply::Frame(response.await),
                    None => ControllerReply::Elsewhere(-1),
                }
            }
        }
    }

    async fn register(self: &Rc<Self>, record: &Bytes, role: Role) -> ControllerReply {
        let registered = self
            .command(|controller| controller::register(controller, record, role))
            .await;
        // Its role may have changed.
        match self.command(|controller| controller.choose_voters()).await {
            Ok(()) => to_response(registered),
            Err(error) => failed(&error),
        }
    }

    /// Admits a node to the cluster.
    async fn admit_node(self: &Rc<Self>, join: &Join) -> ControllerReply {
        let node = BrokerId(join.node);
        let own_bucket = self.config.bucket_location();
        let bucket = join.bucket.as_deref().unwrap_or_default();
        if let Err(reason) = check_joining_bucket(&self.image(), &own_bucket, bucket) {
            let reason = format!("cannot join the cluster: {reason}");
            return refused(ErrorCode::InvalidRequest, reason);
        }

        // A node that lost its disk may return before its previous process is seen to be down.
        let deadline = Instant::now() + PREDECESSOR_TIMEOUT;
        // A node that lost only its metadata log is already connected.
        let is_joiner = || {
            let process = self.peers.incarnation(node);
            process.is_some_and(|process| Some(process) == uuid(&join.incarnation))
        };
        while self.is_live(node) && !is_joiner() {
            if Instant::now() >= deadline {
                let reason = format!(
                    "duplicate broker registration: a running node already has node.id {node}; choose another id"
                );
                return refused(ErrorCode::DuplicateBrokerRegistration, reason);
            }
            sleep(CONTROLLER_POLL_INTERVAL).await;
        }

        // The format is checked within the command, so that no other one raises it meanwhile.
        let admitted = self.command(|controller| {
            let Outcome { mut records, reply } = controller::admit(controller, join);
            let reply = (join.format >= controller.image().format().into()).then_some(reply);
            records.retain(|_| reply.is_some());
            Outcome { records, reply }
        });
        let replica = match admitted.await {
            Ok(Some(replica)) => replica,
            Ok(None) => {
                let reason = "cannot join the cluster: it has data format 6, which this node's release cannot read; upgrade this node to 0.7.0 or later";
                return refused(ErrorCode::InvalidRequest, reason.to_owned());
            }
            Err(error) => return failed(&error),
        };
        if let Err(error) = self.command(|controller| controller.choose_voters()).await {
            return failed(&error);
        }

        tracing::info!("node {} joins the cluster", join.node);
        let image = self.image();
        ControllerReply::Joined(controller::join_response(&image, self.broker, replica))
    }

    /// Auto-creates those of the topics that do not exist.
    async fn create_automatically(
        self: &Rc<Self>,
        names: Vec<String>,
        static_configs: &StaticConfigs,
    ) -> ControllerReply {
        let created = self.command_with(static_configs, |controller| {
            let is_missing = |name: &String| controller.image().topic(name).is_none();
            let missing = names.iter().filter(|name| is_missing(name));
            let command = CreateTopics {
                topics: missing
                    .map(|name| controller.automatic_topic(name))
                    .collect(),
                validate_only: false,
            };
            controller.create_topics(&command, random_uuid)
        });

        let created = created.await;
        for topic in created.iter().flatten() {
            if let Err(refusal) = &topic.result {
                tracing::warn!(topic = %topic.name, %refusal, "automatic topic creation failed");
            }
        }

        done(created.map(drop))
    }

    /// Overlays the requesting broker's settings on this node's static settings. As in Kafka, that
    /// broker's settings govern the topics that it auto-creates.
    fn merged_static_configs(&self, mut settings: BTreeMap<String, String>) -> StaticConfigs {
        settings.retain(|key, _| is_for_new_topics(key));
        for (key, value) in self.static_configs.iter() {
            settings
                .entry(key.to_owned())
                .or_insert_with(|| value.to_owned());
        }
        StaticConfigs::new(settings)
    }

    async fn allocate_producer_ids(self: &Rc<Self>, broker: BrokerId) -> ControllerReply {
        let given = self.command(
            |controller| match controller.allocate_producer_ids(broker) {
                Ok(Outcome { records, reply }) => Outcome {
                    records,
                    reply: Ok(reply),
                },
                Err(refusal) => Outcome {
                    records: Vec::new(),
                    reply: Err(refusal),
                },
            },
        );

        match given.await {
            Ok(Ok(block)) => ControllerReply::ProducerIds(ProducerIds {
                first: block.first.0,
                length: block.length,
            }),
            Ok(Err(refusal)) => refused(refusal.code, refusal.to_string()),
            Err(error) => failed(&error),
        }
    }

    /// Waits until this node's image has caught up with the controller's current one. Anything
    /// still missing afterwards does not exist.
    ///
    /// # Errors
    /// There is no controller, or it does not respond.
    pub(crate) async fn catch_up(self: &Rc<Self>) -> Result<(), RequestError> {
        self.request_controller(noop_request()).await.map(drop)
    }

    /// Requests auto-creation of the topics that a client named and that do not exist.
    pub(crate) async fn create_missing(self: &Rc<Self>, names: impl Iterator<Item = &str>) {
        let image = self.image();
        let is_missing =
            |name: &&str| image.topic(name).is_none() && check_topic_name(name).is_ok();
        let names: Vec<_> = names.filter(is_missing).map(str::to_owned).collect();
        if names.is_empty() {
            return;
        }

        let request = if image.nodes().count() > image.brokers().len() {
            let given = self
                .static_configs
                .iter()
                .filter(|(key, _)| is_for_new_topics(key));
            let settings = given
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect();
            ControllerCommand::CreateTopicsWith(NamesAndSettings { names, settings })
        } else {
            ControllerCommand::CreateTopics(Names { names })
        };

        let pending = self.request_controller(request);
        if let Err(error) = pending.await {
            tracing::warn!(%error, "cannot request automatic topic creation from the controller");
        }
    }
}

fn is_for_new_topics(key: &str) -> bool {
    let prefixes = [
        "num.partitions",
        "default.replication.factor",
        "offsets.topic.",
        "transaction.state.log.",
        "share.coordinator.state.topic.",
    ];
    prefixes.iter().any(|prefix| key.starts_with(prefix))
}

/// A request that changes nothing, sent only to learn the controller's applied offset.
fn noop_request() -> ControllerCommand {
    ControllerCommand::CreateTopics(Names { names: Vec::new() })
}

fn to_response(result: Result<ControllerReply, CommandError>) -> ControllerReply {
    result.unwrap_or_else(|error| failed(&error))
}

fn done(result: Result<(), CommandError>) -> ControllerReply {
    match result {
        Ok(()) => ControllerReply::Done(Nothing {}),
        Err(error) => failed(&error),
    }
}

fn failed(error: &CommandError) -> ControllerReply {
    match error {
        CommandError::NotController => ControllerReply::Elsewhere(-1),
        CommandError::Unknown => ControllerReply::Unknown(error.to_string()),
        CommandError::Refused(_) | CommandError::TooLarge(_) => {
            refused(ErrorCode::KafkaStorageError, error.to_string())
        }
    }
}

fn refused(code: ErrorCode, reason: String) -> ControllerReply {
    ControllerReply::Refused(Refused {
        code: i32::from(code.code()),
        why: reason,
    })
}

/// The response of a node that is stopping. An empty one would pass for the controller's.
pub(super) fn not_controller_response() -> Bytes {
    let response = Answer {
        applied: 0,
        told: Some(ControllerReply::Elsewhere(-1)),
    };
    Bytes::from(response.encode_to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stopping_node_reports_no_controller_offset() {
        let response = Answer::decode(not_controller_response()).unwrap();
        assert_eq!(response.controller_offset(), None);
    }
}
