//! The [`Client`]: caches metadata and connections, and routes requests to leaders and
//! coordinators.

use std::collections::BTreeMap;
use std::io;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use thalweg_model::{ErrorCode, Uuid};
use thalweg_wire::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use thalweg_wire::messages::{FindCoordinatorRequest, FindCoordinatorResponse, MetadataResponse};
use thalweg_wire::{ApiKey, Request, Str};
use tokio::io::{DuplexStream, split};
use tokio::time::timeout;

use crate::controller::{is_for_controller, is_misdirected};
use crate::limits::{CREATION_TIMEOUT, NEXT_BROKER_DELAY};
use crate::security::SaslCredentials;
use crate::{Address, Boxed, ClientError, Connection, Retry, Security, check, check_text, lock};

/// The group or transactional id that a coordinator is looked up by.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CoordinatorKey {
    Group(String),
    Transaction(String),
}

impl std::fmt::Display for CoordinatorKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Group(id) => write!(f, "group '{id}'"),
            Self::Transaction(id) => write!(f, "transactional id '{id}'"),
        }
    }
}

/// A topic's metadata.
#[derive(Clone, Debug)]
pub struct Topic {
    /// Its name.
    pub name: String,
    /// Its id; nil with old brokers.
    pub id: Uuid,
    /// Whether it is an internal topic.
    pub internal: bool,
    /// Its partitions by number.
    pub partitions: Vec<Partition>,
}

impl Topic {
    /// The leader of a partition and its leader epoch.
    pub fn leader(&self, index: i32) -> Result<(i32, i32), ClientError> {
        let found = self
            .partitions
            .binary_search_by_key(&index, |partition| partition.index);
        let partition = found.ok().map(|at| &self.partitions[at]);
        partition
            .and_then(|partition| Some((partition.leader?, partition.epoch)))
            .ok_or_else(|| ClientError::NoLeader {
                topic: self.name.clone(),
                partition: index,
            })
    }
}

/// Whether two ids can belong to one topic. A cluster has no ids before its inter-broker protocol
/// is upgraded to 2.8, and then assigns them to the topics that exist.
pub fn is_same_topic(earlier: Uuid, later: Uuid) -> bool {
    earlier == later || earlier.is_nil() || later.is_nil()
}

/// A partition's metadata.
#[derive(Clone, Debug)]
pub struct Partition {
    /// Its number.
    pub index: i32,
    /// The leading broker, if there is one.
    pub leader: Option<i32>,
    /// The leader's epoch.
    pub epoch: i32,
    /// Brokers that hold it.
    pub replicas: Vec<i32>,
    /// Brokers that are in sync.
    pub isr: Vec<i32>,
    /// Brokers whose replicas are offline.
    pub offline: Vec<i32>,
}

/// Opens a connection to the broker of an id, or to any.
struct InProcess(Box<dyn Fn(Option<i32>) -> DuplexStream + Send + Sync>);

impl std::fmt::Debug for InProcess {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("InProcess")
    }
}

/// Chooses which of two failures to connect is reported: a node that waits, or else the last one.
fn more_telling(earlier: ClientError, last: ClientError) -> ClientError {
    if earlier.is_waiting_node() {
        earlier
    } else {
        last
    }
}

/// A client of one cluster.
#[derive(Debug)]
pub struct Client {
    name: &'static str,
    bootstrap: Vec<Address>,
    timeout: Duration,
    security: Security,
    in_process: Option<InProcess>,
    any_broker: Mutex<Option<Arc<Connection>>>,
    brokers: Mutex<BTreeMap<i32, Arc<Connection>>>,
    addresses: Mutex<BTreeMap<i32, Address>>,
    topics: Mutex<BTreeMap<String, Arc<Topic>>>,
    coordinators: Mutex<BTreeMap<CoordinatorKey, Arc<Connection>>>,
    /// Whether a connection to any broker has succeeded yet.
    has_connected: AtomicBool,
    /// How many addresses the next search for any broker skips.
    rotation: AtomicUsize,
}

impl Client {
    /// Creates a client with these bootstrap servers.
    pub fn new(bootstrap: Vec<Address>, timeout: Duration, security: Security) -> Self {
        Self {
            name: "thalweg-cli",
            bootstrap,
            timeout,
            security,
            in_process: None,
            any_broker: Mutex::default(),
            brokers: Mutex::default(),
            addresses: Mutex::default(),
            topics: Mutex::default(),
            coordinators: Mutex::default(),
            has_connected: AtomicBool::new(false),
            rotation: AtomicUsize::new(0),
        }
    }

    /// A client inside a broker. `connect` gives an authenticated connection to the broker of an
    /// id, or to any.
    pub fn in_process(
        connect: impl Fn(Option<i32>) -> DuplexStream + Send + Sync + 'static,
        timeout: Duration,
    ) -> Self {
        Self {
            in_process: Some(InProcess(Box::new(connect))),
            ..Self::new(Vec::new(), timeout, Security::default())
        }
    }

    async fn open_in_process(
        &self,
        via: &InProcess,
        broker: Option<i32>,
    ) -> Result<Connection, ClientError> {
        let (input, output) = split((via.0)(broker));
        let address = broker.and_then(|id| lock(&self.addresses).get(&id).cloned());
        let address = address.unwrap_or_else(|| Address {
            host: "localhost".to_owned(),
            port: 0,
        });
        Connection::from_stream(
            Box::new(input),
            Box::new(output),
            address,
            self.timeout,
            self.name,
        )
        .await
    }

    /// Sets the client id and software name that brokers see.
    #[must_use]
    pub fn named(self, name: &'static str) -> Self {
        Self { name, ..self }
    }

    /// The name with which this client signs in, if it has a password.
    pub fn user_name(&self) -> Option<&str> {
        match &self.security.sasl {
            Some(SaslCredentials::Password { name, is_token, .. }) if !is_token => Some(name),
            _ => None,
        }
    }

    /// The request timeout.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// The request timeout, for the `timeout_ms` field of requests.
    pub fn timeout_ms(&self) -> i32 {
        i32::try_from(self.timeout.as_millis()).unwrap_or(i32::MAX)
    }

    /// A connection to any broker.
    ///
    /// # Panics
    /// If the client was given no bootstrap address.
    pub fn any(&self) -> Boxed<'_, Arc<Connection>> {
        Box::pin(async move {
            if let Some(connection) = usable(lock(&self.any_broker).as_ref()) {
                return Ok(connection);
            }
            let mut addresses: Vec<Address> = lock(&self.addresses).values().cloned().collect();
            addresses.retain(|address| !self.bootstrap.contains(address));
            addresses.splice(..0, self.bootstrap.iter().cloned());
            let skipped = self.rotation.load(Ordering::Relaxed) % addresses.len().max(1);
            addresses.rotate_left(skipped);
            let connection = Arc::new(match &self.in_process {
                Some(via) => self.open_in_process(via, None).await?,
                None => self.open_any(&addresses).await?,
            });
            *lock(&self.any_broker) = Some(Arc::clone(&connection));
            Ok(connection)
        })
    }

    /// Connections to all bootstrap servers that respond, including those that wait for other nodes
    /// and so serve only the requests that explain or end that wait.
    pub async fn bootstrap_nodes(&self) -> Vec<Connection> {
        let mut connections = Vec::new();
        for address in &self.bootstrap {
            let opening =
                Connection::open(address.clone(), self.timeout, &self.security, self.name);
            connections.extend(opening.await);
        }
        connections
    }

    /// Makes [`Self::any`] connect to the next broker.
    pub(crate) fn try_next_broker(&self) {
        self.rotation.fetch_add(1, Ordering::Relaxed);
        lock(&self.any_broker).take();
    }

    /// Tries the addresses in order, without waiting long for any: a broker that hangs must not
    /// hide the others.
    fn open_any<'a>(&'a self, addresses: &'a [Address]) -> Boxed<'a, Connection> {
        Box::pin(async move {
            let (address, rest) = addresses
                .split_first()
                .expect("the bootstrap list is not empty");
            let mut first = pin!(self.open(address.clone()));
            if rest.is_empty() {
                return first.await;
            }
            let mut others = self.open_any(rest);
            let opened = match timeout(NEXT_BROKER_DELAY, &mut first).await {
                Ok(opened) => opened,
                Err(_) => tokio::select! {
                    opened = &mut first => opened,
                    opened = &mut others => match opened {
                        Ok(connection) => return Ok(connection),
                        Err(error) => return first.await.map_err(|last| more_telling(error, last)),
                    },
                },
            };
            match opened {
                Ok(connection) => Ok(connection),
                Err(error) => others.await.map_err(|last| more_telling(error, last)),
            }
        })
    }

    /// Sends a request to any broker, or to the controller if it must go there. The request must be
    /// safe to retry.
    pub async fn send<R: Request>(&self, request: &R) -> Result<R::Response, ClientError> {
        let mut retry = Retry::within(self.timeout);
        let mut is_redirected = false;
        loop {
            let sent = match self.destination(R::KEY, is_redirected).await {
                Ok(connection) => connection.send(request).await,
                Err(error) => Err(error),
            };
            match sent {
                Ok(response) if is_for_controller(R::KEY) && is_misdirected(&response) => {
                    is_redirected = true;
                    if !retry.pause().await {
                        return Ok(response);
                    }
                }
                Ok(response) => return Ok(response),
                Err(error) => retry.after(error).await?,
            }
        }
    }

    /// The connection to one broker.
    pub fn broker(&self, id: i32) -> Boxed<'_, Arc<Connection>> {
        Box::pin(async move {
            if let Some(connection) = usable(lock(&self.brokers).get(&id)) {
                return Ok(connection);
            }
            let connection = Arc::new(self.separate(id).await?);
            let mut brokers = lock(&self.brokers);
            brokers.insert(id, Arc::clone(&connection));
            Ok(connection)
        })
    }

    /// Opens a dedicated connection to one broker, for requests that the broker may hold.
    pub fn separate(&self, id: i32) -> Boxed<'_, Connection> {
        Box::pin(async move {
            if let Some(via) = &self.in_process {
                return self.open_in_process(via, Some(id)).await;
            }
            let known = lock(&self.addresses).get(&id).cloned();
            let address = match known {
                Some(address) => address,
                None => {
                    self.metadata(Some(&[]), false).await?;
                    let now = lock(&self.addresses).get(&id).cloned();
                    now.ok_or_else(|| unknown_broker(id))?
                }
            };
            self.open(address).await
        })
    }

    async fn open(&self, address: Address) -> Result<Connection, ClientError> {
        match Connection::open(address.clone(), self.timeout, &self.security, self.name).await {
            Ok(connection) if connection.is_waiting() => Err(ClientError::Connect {
                address,
                cause: io::Error::new(
                    io::ErrorKind::ResourceBusy,
                    "the node is waiting for other nodes",
                ),
                known: self.has_connected.load(Ordering::Relaxed),
            }),
            Ok(connection) => {
                self.has_connected.store(true, Ordering::Relaxed);
                Ok(connection)
            }
            Err(ClientError::Connect { address, cause, .. }) => Err(ClientError::Connect {
                address,
                cause,
                known: self.has_connected.load(Ordering::Relaxed),
            }),
            Err(error) => Err(error),
        }
    }

    /// Remembers where the brokers of a response listen.
    pub(crate) fn note_addresses(&self, response: &MetadataResponse) {
        let mut addresses = lock(&self.addresses);
        for broker in &response.brokers {
            let port = u16::try_from(broker.port).unwrap_or(0);
            let host = broker.host.as_str().to_owned();
            addresses.insert(broker.node_id, Address { host, port });
        }
    }

    /// All topics, by name; those with an error are left out.
    pub async fn all_topics(&self) -> Result<Vec<Topic>, ClientError> {
        let response = self.metadata(None, false).await?;
        let mut topics: Vec<Topic> = response
            .topics
            .into_iter()
            .filter(|topic| topic.error_code == ErrorCode::None.code())
            .map(topic_of)
            .collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(topics)
    }

    /// A topic's metadata, from the cache if possible.
    pub async fn topic(&self, name: &str) -> Result<Arc<Topic>, ClientError> {
        let known = lock(&self.topics).get(name).cloned();
        match known {
            Some(topic) => Ok(topic),
            None => self.refreshed(name, false).await,
        }
    }

    /// Fetches a topic's current metadata. With `create`, the broker may create the topic, and the
    /// call waits for its leaders.
    pub fn refreshed<'a>(&'a self, name: &'a str, create: bool) -> Boxed<'a, Arc<Topic>> {
        Box::pin(async move {
            let mut retry = Retry::within(self.timeout);
            let mut creation = Retry::within(self.timeout.min(CREATION_TIMEOUT));
            loop {
                let error = match self.refresh_once(name, create).await {
                    Ok(topic) => return Ok(topic),
                    Err(error) => error,
                };
                // A topic that is being created is unknown for a moment, if the broker creates
                // topics at all.
                if create && error.code() == Some(ErrorCode::UnknownTopicOrPartition) {
                    creation.after_if(error, true).await?;
                } else {
                    retry.after(error).await?;
                }
            }
        })
    }

    async fn refresh_once(&self, name: &str, create: bool) -> Result<Arc<Topic>, ClientError> {
        let response = self.metadata(Some(&[name]), create).await?;
        let described = response.topics.into_iter().next();
        let described = described.ok_or_else(|| ClientError::Kafka {
            subject: format!("topic '{name}'"),
            code: ErrorCode::UnknownTopicOrPartition,
            message: None,
        })?;
        check(described.error_code, &format!("topic '{name}'"))?;
        let topic = Arc::new(topic_of(described));
        if create && let Some(partition) = topic.partitions.iter().find(|p| p.leader.is_none()) {
            return Err(ClientError::NoLeader {
                topic: name.to_owned(),
                partition: partition.index,
            });
        }
        let mut topics = lock(&self.topics);
        topics.insert(name.to_owned(), Arc::clone(&topic));
        Ok(topic)
    }

    /// Drops a topic's cached metadata, after an error has shown it to be stale.
    pub fn forget(&self, topic: &str) {
        lock(&self.topics).remove(topic);
    }

    /// The broker that coordinates a group.
    pub fn coordinator<'a>(&'a self, group: &'a str) -> Boxed<'a, i32> {
        Box::pin(async move {
            let mut retry = Retry::within(self.timeout);
            let key = CoordinatorKey::Group(group.to_owned());
            loop {
                match self.coordinator_once(&key).await {
                    Ok(id) => return Ok(id),
                    Err(error) => retry.after(error).await?,
                }
            }
        })
    }

    /// Sends a request to a coordinator until `error_code` finds no transient error in the
    /// response.
    ///
    /// Also returns whether an attempt got no response, and so may still reach the broker.
    pub(crate) async fn send_to_coordinator<R: Request>(
        &self,
        key: &CoordinatorKey,
        request: &R,
        version_max: i16,
        error_code: impl Fn(&R::Response) -> i16,
    ) -> Result<(R::Response, bool), ClientError> {
        let mut retry = Retry::promptly_within(self.timeout);
        let mut lost_response = false;

        loop {
            let attempt = async {
                let connection = self.coordinator_connection(key).await?;
                let response = connection.send_at_most(request, version_max).await?;
                check(
                    error_code(&response),
                    &format!("{} for {key}", R::KEY.spec().name),
                )?;
                Ok(response)
            };
            let error: ClientError = match attempt.await {
                Ok(response) => return Ok((response, lost_response)),
                Err(error) => error,
            };
            lost_response |= error.code().is_none();
            if error.code() != Some(ErrorCode::ConcurrentTransactions) {
                self.forget_coordinator(key);
            }
            retry.after_transient(error).await?;
        }
    }

    /// A dedicated connection to the coordinator, so that its requests do not wait behind records.
    pub(crate) fn coordinator_connection<'a>(
        &'a self,
        key: &'a CoordinatorKey,
    ) -> Boxed<'a, Arc<Connection>> {
        Box::pin(async move {
            if let Some(connection) = usable(lock(&self.coordinators).get(key)) {
                return Ok(connection);
            }
            let broker = self.coordinator_once(key).await?;
            let connection = Arc::new(self.separate(broker).await?);
            lock(&self.coordinators).insert(key.clone(), Arc::clone(&connection));
            Ok(connection)
        })
    }

    pub(crate) fn forget_coordinator(&self, key: &CoordinatorKey) {
        lock(&self.coordinators).remove(key);
    }

    async fn coordinator_once(&self, key: &CoordinatorKey) -> Result<i32, ClientError> {
        let (key_type, id) = match key {
            CoordinatorKey::Group(id) => (0, id),
            CoordinatorKey::Transaction(id) => (1, id),
        };
        let request = FindCoordinatorRequest {
            key: id.into(),
            key_type,
            coordinator_keys: vec![id.into()],
        };

        let connection = self.any().await?;
        let batched = connection.version_of(ApiKey::FindCoordinator)? >= 4;
        let response = connection.send(&request).await?;
        let found = if batched {
            response.coordinators.into_iter().next().unwrap_or_default()
        } else {
            one_coordinator(response)
        };

        let subject = format!("coordinator of {key}");
        check_text(found.error_code, found.error_message.as_ref(), &subject)?;
        let port = u16::try_from(found.port).unwrap_or(0);
        let host = found.host.as_str().to_owned();
        let address = Address { host, port };
        lock(&self.addresses).insert(found.node_id, address);
        Ok(found.node_id)
    }
}

fn one_coordinator(
    response: FindCoordinatorResponse,
) -> thalweg_wire::messages::find_coordinator_response::Coordinator {
    thalweg_wire::messages::find_coordinator_response::Coordinator {
        key: Str::default(),
        node_id: response.node_id,
        host: response.host,
        port: response.port,
        error_code: response.error_code,
        error_message: response.error_message,
    }
}

fn usable(connection: Option<&Arc<Connection>>) -> Option<Arc<Connection>> {
    connection.filter(|known| !known.has_ended()).cloned()
}

fn unknown_broker(id: i32) -> ClientError {
    ClientError::Kafka {
        subject: format!("broker {id}"),
        code: ErrorCode::BrokerNotAvailable,
        message: None,
    }
}

fn topic_of(described: MetadataResponseTopic) -> Topic {
    let mut partitions: Vec<Partition> =
        described.partitions.into_iter().map(partition_of).collect();
    partitions.sort_by_key(|partition| partition.index);
    Topic {
        name: described.name.map(String::from).unwrap_or_default(),
        id: described.topic_id,
        internal: described.is_internal,
        partitions,
    }
}

fn partition_of(described: MetadataResponsePartition) -> Partition {
    Partition {
        index: described.partition_index,
        leader: (described.leader_id >= 0).then_some(described.leader_id),
        epoch: described.leader_epoch,
        replicas: described.replica_nodes,
        isr: described.isr_nodes,
        offline: described.offline_replicas,
    }
}
