//! An encrypted conversation of two processes in one partition, so that READ on its topic reveals
//! nothing.
//!
//! | record key | value | meaning |
//! |---|---|---|
//! | `hello-1` | the caller's X25519 public key | any worker may respond |
//! | `offer` and the caller's key | a worker's public key | the caller takes the first |
//! | the sender's key | a sealed message; null closes | an empty message is a heartbeat |
//!
//! Keys are used once. WRITE on the topic is what authenticates both ends.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use ring::agreement::{EphemeralPrivateKey, UnparsedPublicKey, X25519, agree_ephemeral};
use ring::hkdf::{HKDF_SHA256, Salt};
use ring::rand::SystemRandom;
use thalweg_model::Timestamp;
use thalweg_model::batch::NewRecord;
use thalweg_model::compression::Compression;
use tokio::time::{Instant, timeout_at};

use crate::{
    BatchWriter, Client, ClientError, FetchError, Fetcher, FetcherConfig, NewTopic, Pool,
    ProduceError, Producer, TopicPartition,
};

/// The topic of the tunnels to the default pool of workers.
const TOPIC: &str = thalweg_model::QUERIES_TOPIC;
/// How often each end must send something.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
/// After this long without a message, the other end is considered dead.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);
/// A worker looks for the topic each second, and sees only later records, so the caller repeats its
/// hello.
const HELLO_INTERVAL: Duration = Duration::from_millis(500);
const HELLOS_MAX: usize = 10;
/// Callers whose repeated hellos a worker recognizes.
const CALLERS_REMEMBERED: usize = 256;
/// Also the topic's `max.message.bytes`.
const MESSAGE_BYTES_MAX: usize = 16 << 20;
const HELLO: &[u8] = b"hello-1";
const OFFER: &[u8] = b"offer";

/// Why a tunnel cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TunnelError {
    /// No worker responded to the hello.
    #[error(
        "no worker accepts SQL; start `thalweg-flow worker`, on a secured cluster with `--console on` and READ and WRITE on topic '{TOPIC}'"
    )]
    NoWorker,
    /// The other end has been silent for too long.
    #[error("the connection to the worker was lost")]
    Lost,
    /// A key is invalid, or a message was sealed for another key.
    #[error("a message in topic '{TOPIC}' cannot be decrypted")]
    Crypto,
    /// The topic cannot be found or created.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// It cannot be read.
    #[error(transparent)]
    Fetch(#[from] FetchError),
    /// It cannot be written.
    #[error(transparent)]
    Produce(#[from] ProduceError),
}

impl From<ring::error::Unspecified> for TunnelError {
    fn from(_: ring::error::Unspecified) -> Self {
        Self::Crypto
    }
}

type Result<T> = std::result::Result<T, TunnelError>;

/// Reads the records of one key.
struct Inbox {
    partition: TopicPartition,
    fetcher: Fetcher,
    /// Fetched keys and values, each with its offset.
    pending: VecDeque<(Vec<u8>, Option<Vec<u8>>, i64)>,
}

impl Inbox {
    fn at(client: &Arc<Client>, partition: TopicPartition, offset: i64) -> Self {
        let config = FetcherConfig {
            read_committed: false,
            ..FetcherConfig::default()
        };
        let mut fetcher = Fetcher::new(Arc::clone(client), config);
        fetcher.seek(partition.clone(), offset);
        Self {
            partition,
            fetcher,
            pending: VecDeque::new(),
        }
    }

    async fn at_end(client: &Arc<Client>, topic: &str) -> Result<Self> {
        let bounds = client.bounds(topic, &[0]).await?;
        let end = bounds.get(&0).map_or(0, |it| it.end);
        Ok(Self::at(client, TopicPartition::new(topic, 0), end))
    }

    /// The next value of `key`, and its offset. Cancel safe.
    async fn next(&mut self, key: &[u8]) -> Result<(Option<Vec<u8>>, i64)> {
        loop {
            while let Some((found, value, offset)) = self.pending.pop_front() {
                if found == key {
                    return Ok((value, offset));
                }
            }
            for fetched in self.fetcher.poll().await? {
                fetched.for_each(|record| {
                    let key = record.key.unwrap_or_default().to_vec();
                    let value = record.value.map(<[u8]>::to_vec);
                    self.pending.push_back((key, value, record.offset.value()));
                    Ok::<_, FetchError>(())
                })?;
            }
        }
    }
}

async fn write(
    producer: &mut Producer,
    partition: &TopicPartition,
    key: &[u8],
    value: Option<&[u8]>,
) -> Result<()> {
    #[expect(clippy::disallowed_methods, reason = "a producer stamps its records")]
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let mut writer = BatchWriter::new(MESSAGE_BYTES_MAX);
    writer.push(&NewRecord {
        timestamp: Timestamp(now.map_or(0, |it| i64::try_from(it.as_millis()).unwrap_or(0))),
        key: Some(key),
        value,
        headers: &[],
    });
    let batches = writer.finish(Compression::None);
    let batches = batches.expect("no codec is involved").into_iter();
    producer
        .send(batches.map(|it| (partition.clone(), it)).collect())
        .await?;
    Ok(())
}

/// The keys of one side of a key exchange.
struct KeyPair {
    private: EphemeralPrivateKey,
    public: Vec<u8>,
}

fn key_pair() -> Result<KeyPair> {
    let private = EphemeralPrivateKey::generate(&X25519, &SystemRandom::new())?;
    let public = private.compute_public_key()?.as_ref().to_vec();
    Ok(KeyPair { private, public })
}

/// The messages of one sender. Their count is the nonce, so none can be left out or repeated.
struct Direction {
    sender: Vec<u8>,
    key: LessSafeKey,
    count: u64,
}

impl Direction {
    fn new(secret: &[u8], sender: &[u8], receiver: &[u8]) -> Result<Self> {
        let (key, info) = (
            Salt::new(HKDF_SHA256, HELLO).extract(secret),
            [sender, receiver],
        );
        Ok(Self {
            sender: sender.to_vec(),
            key: LessSafeKey::new(UnboundKey::from(key.expand(&info, &CHACHA20_POLY1305)?)),
            count: 0,
        })
    }

    fn nonce(&mut self) -> Nonce {
        self.count += 1;
        let mut nonce = [0; 12];
        nonce[4..].copy_from_slice(&self.count.to_be_bytes());
        Nonce::assume_unique_for_key(nonce)
    }
}

/// One end of a tunnel.
pub struct Tunnel {
    producer: Producer,
    inbox: Inbox,
    outgoing: Direction,
    incoming: Direction,
    last_received: Instant,
}

impl std::fmt::Debug for Tunnel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tunnel").finish_non_exhaustive()
    }
}

impl Tunnel {
    fn new(
        producer: Producer,
        inbox: Inbox,
        KeyPair { private, public }: KeyPair,
        other: &[u8],
    ) -> Result<Self> {
        let secret = agree_ephemeral(
            private,
            &UnparsedPublicKey::new(&X25519, other),
            <[u8]>::to_vec,
        )?;
        Ok(Self {
            producer,
            inbox,
            outgoing: Direction::new(&secret, &public, other)?,
            incoming: Direction::new(&secret, other, &public)?,
            last_received: Instant::now(),
        })
    }

    /// Connects to the first worker of the pool that responds. Creates the topic if it is missing.
    pub async fn connect(client: Arc<Client>, pool: &Pool) -> Result<Self> {
        let name = pool.queries_topic();
        let bytes = MESSAGE_BYTES_MAX.to_string();
        let brokers = client.metadata(Some(&[]), false).await?.brokers.len();
        let topic = NewTopic {
            name: &name,
            partitions: Some(1),
            replication_factor: (brokers >= 3).then_some(3),
            configs: &[
                ("cleanup.policy", "delete"),
                ("retention.ms", "600000"),
                ("retention.bytes", "268435456"),
                ("segment.bytes", "67108864"),
                ("max.message.bytes", &bytes),
            ],
        };

        client.ensure_topic(&topic).await?;
        let mut inbox = Inbox::at_end(&client, &name).await?;
        let (mut producer, keys) = (Producer::idempotent(client).await?, key_pair()?);

        let offer = [OFFER, &keys.public].concat();
        for _ in 0..HELLOS_MAX {
            write(&mut producer, &inbox.partition, HELLO, Some(&keys.public)).await?;
            if let Ok(found) = timeout_at(Instant::now() + HELLO_INTERVAL, inbox.next(&offer)).await
            {
                return Self::new(producer, inbox, keys, &found?.0.unwrap_or_default());
            }
        }

        Err(TunnelError::NoWorker)
    }

    /// Sends a message. An empty one is a heartbeat.
    pub async fn send(&mut self, mut message: Vec<u8>) -> Result<()> {
        let (nonce, direction) = (self.outgoing.nonce(), &self.outgoing);
        direction
            .key
            .seal_in_place_append_tag(nonce, Aad::empty(), &mut message)?;
        let (partition, key) = (&self.inbox.partition, &direction.sender);
        write(&mut self.producer, partition, key, Some(&message)).await
    }

    /// The next message that is not a heartbeat; none once the other end has closed. Cancel safe.
    pub async fn receive(&mut self) -> Result<Option<Vec<u8>>> {
        loop {
            let next = self.inbox.next(&self.incoming.sender);
            let next = timeout_at(self.last_received + IDLE_TIMEOUT, next).await;
            let Some(mut message) = next.map_err(|_elapsed| TunnelError::Lost)??.0 else {
                return Ok(None);
            };
            self.last_received = Instant::now();
            let nonce = self.incoming.nonce();
            let length = self
                .incoming
                .key
                .open_in_place(nonce, Aad::empty(), &mut message)?
                .len();
            if length > 0 {
                message.truncate(length);
                return Ok(Some(message));
            }
        }
    }

    /// Closes the tunnel. If that fails, the other end times out.
    pub async fn close(mut self) {
        let (partition, key) = (&self.inbox.partition, &self.outgoing.sender);
        drop(write(&mut self.producer, partition, key, None).await);
    }
}

/// A worker's listener for new callers.
pub struct Listener {
    client: Arc<Client>,
    inbox: Inbox,
    recent: VecDeque<Vec<u8>>,
}

impl std::fmt::Debug for Listener {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Listener").finish_non_exhaustive()
    }
}

/// A caller's hello.
#[derive(Debug)]
pub struct Invitation {
    client: Arc<Client>,
    partition: TopicPartition,
    caller: Vec<u8>,
    offset: i64,
}

impl Listener {
    /// Starts at the end of the pool's topic; none if it does not exist yet.
    pub async fn open(client: Arc<Client>, pool: &Pool) -> Result<Option<Self>> {
        let topic = pool.queries_topic();
        if client.find_topic(&topic).await?.is_none() {
            return Ok(None);
        }
        Ok(Some(Self {
            inbox: Inbox::at_end(&client, &topic).await?,
            client,
            recent: VecDeque::new(),
        }))
    }

    /// Waits for a new caller.
    pub async fn next(&mut self) -> Result<Invitation> {
        loop {
            if let (Some(caller), offset) = self.inbox.next(HELLO).await?
                && !self.recent.contains(&caller)
            {
                self.recent.push_front(caller.clone());
                self.recent.truncate(CALLERS_REMEMBERED);
                return Ok(Invitation {
                    client: Arc::clone(&self.client),
                    partition: self.inbox.partition.clone(),
                    caller,
                    offset,
                });
            }
        }
    }
}

impl Invitation {
    /// Makes an offer, and returns the tunnel with its first message; none if the caller has taken
    /// another worker.
    pub async fn accept(self) -> Result<Option<(Tunnel, Vec<u8>)>> {
        let inbox = Inbox::at(&self.client, self.partition, self.offset);
        let (mut producer, keys) = (Producer::idempotent(self.client).await?, key_pair()?);
        write(
            &mut producer,
            &inbox.partition,
            &[OFFER, &self.caller].concat(),
            Some(&keys.public),
        )
        .await?;
        let mut tunnel = Tunnel::new(producer, inbox, keys, &self.caller)?;
        match tunnel.receive().await {
            Err(TunnelError::Crypto | TunnelError::Lost) => Ok(None),
            first => Ok(first?.map(|first| (tunnel, first))),
        }
    }
}
