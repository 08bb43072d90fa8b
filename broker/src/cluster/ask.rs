//! What a node needs from the controller by itself, wherever that is.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use thalweg_cluster::controller;
use thalweg_cluster::message::{
    Answer, Ask, Join, Names, NamesAndSettings, Nothing, ProducerIds, Question, Refused,
    RegisterAs, Told, uuid,
};
use thalweg_metadata::MetadataRecord;
use thalweg_metadata::config::StaticConfigs;
use thalweg_metadata::config::check_joining_bucket;
use thalweg_metadata::controller::{CreateTopics, Outcome};
use thalweg_metadata::record::Role;
use thalweg_model::{BrokerId, ErrorCode, Offset, check_topic_name};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::Cluster;
use super::commands::CommandError;
use crate::limits::{
    CONTROLLER_AWAITED, CONTROLLER_LOOKED_FOR, ELECTION_AWAITED, LEADERS_AWAITED,
    PREDECESSOR_AWAITED,
};
use crate::peers::{RequestError as PeerError, Subject};
use crate::random::random_uuid;

/// The controller is asked for something: a [`Question`], and an [`Answer`].
pub(super) const CONTROLLER: Subject = Subject(2);

/// Why the controller did not do what it was asked for.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    /// Nobody leads the metadata log.
    #[error(
        "the cluster has had no controller for {} s: a majority of the metadata quorum is unreachable",
        .0.as_secs()
    )]
    NoController(Duration),
    /// Nobody can say whether it happened.
    #[error("{0}")]
    Unknown(String),
    /// The controller refused.
    #[error("{why}")]
    Refused { code: ErrorCode, why: String },
}

impl RequestError {
    /// What a client is told.
    pub(crate) fn code(&self) -> ErrorCode {
        match self {
            Self::NoController(_) | Self::Unknown(_) => ErrorCode::CoordinatorNotAvailable,
            Self::Refused { code, .. } => *code,
        }
    }
}

impl Cluster {
    /// Asks the controller, and looks for it as long as there is none. What the answer rests on is in this node's image when
    /// it is given.
    pub(crate) async fn ask_controller(self: &Rc<Self>, ask: Ask) -> Result<Told, RequestError> {
        let began = Instant::now();
        let deadline = began + CONTROLLER_AWAITED;
        let registers = matches!(ask, Ask::Register(_) | Ask::RegisterAs(_));
        loop {
            let changed = self.leaders_changed.notified();
            let told = if self.is_controller() {
                self.answer(ask.clone()).await
            } else if let Some(controller) = self.controller() {
                self.ask_one(controller, &ask).await?
            } else if registers && began.elapsed() >= ELECTION_AWAITED {
                self.ask_each(&ask).await?
            } else {
                Told::Elsewhere(-1)
            };
            match told {
                Told::Elsewhere(_) => {}
                Told::Unknown(why) => return Err(RequestError::Unknown(why)),
                Told::Refused(Refused { code, why }) => {
                    let code = i16::try_from(code).ok().and_then(ErrorCode::from_code);
                    let code = code.unwrap_or(ErrorCode::UnknownServerError);
                    return Err(RequestError::Refused { code, why });
                }
                told
                @ (Told::Done(_) | Told::Joined(_) | Told::ProducerIds(_) | Told::Frame(_)) => {
                    return Ok(told);
                }
            }
            let news = async {
                tokio::select! {
                    () = changed => {}
                    () = sleep(CONTROLLER_LOOKED_FOR) => {}
                }
            };
            let waited = timeout_at(deadline, news).await;
            waited.map_err(|_elapsed| RequestError::NoController(CONTROLLER_AWAITED))?;
        }
    }

    /// Asks the connected nodes in turn. A node with a new address hears from no controller until it has registered that address.
    async fn ask_each(self: &Rc<Self>, ask: &Ask) -> Result<Told, RequestError> {
        let others = self.others.borrow().clone();
        for node in others.into_iter().filter(|&node| self.peers.is_up(node)) {
            let told = self.ask_one(node, ask).await?;
            if !matches!(told, Told::Elsewhere(_)) {
                return Ok(told);
            }
        }
        Ok(Told::Elsewhere(-1))
    }

    /// Asks another node that is thought to be the controller.
    async fn ask_one(
        self: &Rc<Self>,
        controller: BrokerId,
        ask: &Ask,
    ) -> Result<Told, RequestError> {
        let question = Question {
            ask: Some(ask.clone()),
        };
        let question = Bytes::from(question.encode_to_vec());
        let asked = self
            .peers
            .request(controller, CONTROLLER, question, CONTROLLER_AWAITED);
        let answer = tokio::select! {
            answer = asked => answer,
            // One that stands still would be waited for although there is another.
            () = self.await_deposed(controller) => Err(PeerError::Lost),
        };
        let answer = match answer {
            Ok(answer) => Answer::decode(answer).unwrap_or_default(),
            // A client's request may not be given twice; all else may.
            Err(PeerError::Lost) if matches!(ask, Ask::Forward(_)) => {
                return Err(RequestError::Unknown(PeerError::Lost.to_string()));
            }
            Err(_) => return Ok(Told::Elsewhere(-1)),
        };
        // Whoever registers waits for that by itself, and whoever is refused would in vain.
        if !matches!(ask, Ask::Join(_) | Ask::Register(_) | Ask::RegisterAs(_)) {
            let applied = Offset::from_wire(answer.applied).unwrap_or_default();
            let heard = timeout(LEADERS_AWAITED, self.await_applied(applied)).await;
            // Other answers are right, whether this node has heard of it yet or not.
            if heard.is_err() && *ask == news() {
                let why = "timed out waiting for metadata from the controller".to_owned();
                return Err(RequestError::Unknown(why));
            }
        }
        Ok(answer.told.unwrap_or(Told::Elsewhere(-1)))
    }

    /// Waits until another node is the controller, and for as long again as an answer may be on its way.
    async fn await_deposed(&self, controller: BrokerId) {
        loop {
            let changed = self.leaders_changed.notified();
            if self.controller().is_some_and(|now| now != controller) {
                sleep(ELECTION_AWAITED).await;
                return;
            }
            changed.await;
        }
    }

    /// Answers another node's question.
    pub(super) async fn answer_node(self: &Rc<Self>, is_member: bool, question: Bytes) -> Bytes {
        let ask = Question::read(question).and_then(|question| question.ask);
        let told = match ask {
            // Whoever wants to join knows one node, which need not be the controller.
            Some(ask @ Ask::Join(_)) => match self.ask_controller(ask).await {
                Ok(told) => Some(told),
                Err(RequestError::Refused { code, why }) => Some(refused(code, why)),
                Err(RequestError::Unknown(why)) => Some(Told::Unknown(why)),
                Err(RequestError::NoController(_)) => None,
            },
            Some(ask) if is_member => Some(self.answer(ask).await),
            // What counts is how far the controller is.
            None if !self.is_controller() => Some(Told::Elsewhere(-1)),
            Some(_) | None => None,
        };
        let applied = self.follower.borrow().applied().value();
        Bytes::from(Answer { applied, told }.encode_to_vec())
    }

    /// Does what a node asks for, if this one is the controller.
    async fn answer(self: &Rc<Self>, ask: Ask) -> Told {
        if !self.is_controller() {
            return Told::Elsewhere(self.controller().map_or(-1, |controller| controller.0));
        }
        match ask {
            Ask::Register(record) => self.register(&record, Role::Combined).await,
            Ask::RegisterAs(RegisterAs { record, role }) => match Role::from_code(role) {
                Some(role) => self.register(&record, role).await,
                None => refused(
                    ErrorCode::InvalidRegistration,
                    format!("unknown role {role}"),
                ),
            },
            Ask::CreateTopics(Names { names }) => {
                self.create_automatically(names, &self.start).await
            }
            Ask::CreateTopicsWith(NamesAndSettings { names, settings }) => {
                self.create_automatically(names, &self.start_with(settings))
                    .await
            }
            Ask::ElectUnclean(partitions) => {
                match self
                    .elect_unclean_here(&partitions.ids().unwrap_or_default())
                    .await
                {
                    Ok(()) => Told::Done(Nothing {}),
                    Err(error) => {
                        refused(ErrorCode::EligibleLeadersNotAvailable, error.to_string())
                    }
                }
            }
            Ask::ProducerIds(broker) => self.give_producer_ids(BrokerId(broker)).await,
            Ask::Join(join) => self.take_in(&join).await,
            Ask::Moved(moved) => told(self.command(|of| controller::note_moved(of, &moved)).await),
            Ask::SoleVoters(wanted) => told(
                self.command(|of| controller::choose_sole_voters(of, &wanted))
                    .await,
            ),
            Ask::Damaged(damaged) => told(
                self.command(|of| controller::replace_damaged(of, &damaged))
                    .await,
            ),
            Ask::Corrupt(corrupt) => told(
                self.command(|of| controller::replace_corrupt(of, &corrupt))
                    .await,
            ),
            Ask::Forward(request) => match self.call_hook(|hooks| hooks.serve_forwarded(request)) {
                Some(response) => Told::Frame(response.await),
                None => Told::Elsewhere(-1),
            },
        }
    }

    /// Whether every node reads the records that 0.2.0 does not know.
    pub(super) fn supports_new_records(&self) -> bool {
        let image = self.image();
        let quorum = image.quorum();
        image.allows_sole_voters()
            || quorum.members().nth(1).is_none()
            || quorum
                .members()
                .any(|(node, _)| quorum.role(node) != Role::Combined)
    }

    /// The response to a node whose role cannot be recorded yet.
    fn postpone(&self, node: BrokerId, role: Role) -> Option<Told> {
        let must_wait = self.image().quorum().role(node) != role && !self.supports_new_records();
        let why = "separate roles need all nodes running and upgraded";
        must_wait.then(|| Told::Unknown(why.to_owned()))
    }

    async fn register(self: &Rc<Self>, record: &Bytes, role: Role) -> Told {
        if let Ok(MetadataRecord::BrokerRegistered(node)) = MetadataRecord::decode(record)
            && let Some(later) = self.postpone(node.id, role)
        {
            return later;
        }
        let registered = self
            .command(|of| controller::register_as(of, record, role))
            .await;
        // Its role may have changed.
        match self.command(|of| of.choose_voters()).await {
            Ok(()) => told(registered),
            Err(error) => failed(&error),
        }
    }

    /// Makes a node part of the cluster.
    async fn take_in(self: &Rc<Self>, join: &Join) -> Told {
        let node = BrokerId(join.node);
        if let Some(later) = self.postpone(node, Role::from_code(join.role).unwrap_or_default()) {
            return later;
        }
        let own = self.config.bucket_location();
        if let Err(why) = check_joining_bucket(&self.image(), &own, join.bucket.as_deref()) {
            let why = format!("cannot join the cluster: {why}");
            return refused(ErrorCode::InvalidRequest, why);
        }
        // One that lost its disk may be back before anybody noticed that it was gone.
        let deadline = Instant::now() + PREDECESSOR_AWAITED;
        // One that lost only its metadata log is connected already.
        let is_joiner = || {
            let process = self.peers.process(node);
            process.is_some_and(|process| Some(process) == uuid(&join.incarnation))
        };
        while self.is_live(node) && !is_joiner() {
            if Instant::now() >= deadline {
                let why = format!(
                    "duplicate broker registration: a running node already has node.id {node}; choose another id"
                );
                return refused(ErrorCode::DuplicateBrokerRegistration, why);
            }
            sleep(CONTROLLER_LOOKED_FOR).await;
        }
        let replica = match self.command(|of| controller::take_in(of, join)).await {
            Ok(replica) => replica,
            Err(error) => return failed(&error),
        };
        if let Err(error) = self.command(|of| of.choose_voters()).await {
            return failed(&error);
        }
        tracing::info!("node {} joins the cluster", join.node);
        let image = self.image();
        Told::Joined(controller::joined(&image, self.broker, replica))
    }

    /// Makes those of the topics that are not there, as a client's question does.
    async fn create_automatically(
        self: &Rc<Self>,
        names: Vec<String>,
        start: &StaticConfigs,
    ) -> Told {
        let created = self.command_with(start, |controller| {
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
            match &topic.result {
                Ok(created) => {
                    if let Some(notice) = &created.notice {
                        tracing::info!("{notice}");
                    }
                }
                Err(refusal) => {
                    tracing::warn!(topic = %topic.name, %refusal, "automatic topic creation failed");
                }
            }
        }
        done(created.map(drop))
    }

    /// This node's static settings under a broker's: as in Kafka, those decide about the topics that it creates automatically.
    fn start_with(&self, mut settings: BTreeMap<String, String>) -> StaticConfigs {
        settings.retain(|key, _| is_for_new_topics(key));
        for (key, value) in self.start.iter() {
            settings
                .entry(key.to_owned())
                .or_insert_with(|| value.to_owned());
        }
        StaticConfigs::new(settings)
    }

    async fn give_producer_ids(self: &Rc<Self>, broker: BrokerId) -> Told {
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
            Ok(Ok(block)) => Told::ProducerIds(ProducerIds {
                first: block.first.0,
                length: block.length,
            }),
            Ok(Err(refusal)) => refused(refusal.code, refusal.to_string()),
            Err(error) => failed(&error),
        }
    }

    /// Waits until this node's image has all that the controller's has now: what is missing then does not exist.
    ///
    /// # Errors
    /// There is no controller, or it does not answer.
    pub(crate) async fn catch_up(self: &Rc<Self>) -> Result<(), RequestError> {
        self.ask_controller(news()).await.map(drop)
    }

    /// Has topics made that a client asked for and that are not there.
    pub(crate) async fn create_missing(self: &Rc<Self>, names: impl Iterator<Item = &str>) {
        let image = self.image();
        let is_missing =
            |name: &&str| image.topic(name).is_none() && check_topic_name(name).is_ok();
        let names: Vec<_> = names.filter(is_missing).map(str::to_owned).collect();
        if names.is_empty() {
            return;
        }
        let ask = if image.nodes().count() > image.brokers().len() {
            let given = self.start.iter().filter(|(key, _)| is_for_new_topics(key));
            let settings = given
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect();
            Ask::CreateTopicsWith(NamesAndSettings { names, settings })
        } else {
            Ask::CreateTopics(Names { names })
        };
        let asked = self.ask_controller(ask);
        if let Err(error) = asked.await {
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

/// A question that changes nothing: only what the controller has applied matters.
fn news() -> Ask {
    Ask::CreateTopics(Names { names: Vec::new() })
}

fn told(result: Result<Told, CommandError>) -> Told {
    result.unwrap_or_else(|error| failed(&error))
}

fn done(result: Result<(), CommandError>) -> Told {
    match result {
        Ok(()) => Told::Done(Nothing {}),
        Err(error) => failed(&error),
    }
}

fn failed(error: &CommandError) -> Told {
    match error {
        CommandError::NotController => Told::Elsewhere(-1),
        CommandError::Unknown => Told::Unknown(error.to_string()),
        CommandError::Refused(_) | CommandError::TooLarge(_) => {
            refused(ErrorCode::KafkaStorageError, error.to_string())
        }
    }
}

fn refused(code: ErrorCode, why: String) -> Told {
    Told::Refused(Refused {
        code: i32::from(code.code()),
        why,
    })
}
