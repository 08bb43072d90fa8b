//! A connection to one broker. Requests are pipelined, and responses are matched to them in order.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::marker::PhantomData;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use rustls::pki_types::ServerName;
use thalweg_credentials::sasl::{BEARER_ERROR_ACK, Mechanism, ScramClient};
use thalweg_model::ErrorCode;
use thalweg_wire::frame::{FrameStatus, decode_response, frame_status, request_frame};
use thalweg_wire::header::RequestHeader;
use thalweg_wire::messages::{
    ApiVersionsRequest, ApiVersionsResponse, ProduceRequest, SaslAuthenticateRequest,
    SaslHandshakeRequest,
};
use thalweg_wire::{ApiKey, Request, Str};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, split};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;

use crate::limits::{CONNECT_TIMEOUT, QUEUED_REQUESTS_MAX, RESPONSE_BYTES_MAX, THROTTLE_MAX};
use crate::security::SaslCredentials;
use crate::token::TokenSource;
use crate::versions::ApiRanges;
use crate::{Address, Boxed, ClientError, Retry, Security, lock, produce_frame};

/// A request whose response has not been read.
pub(crate) struct InFlight<R> {
    version: i16,
    response: oneshot::Receiver<Bytes>,
    request: PhantomData<fn(R)>,
}

/// An encoded request.
struct Frame {
    correlation_id: i32,
    pieces: Vec<Bytes>,
}

/// A frame to send, and the caller that awaits its response.
struct Outgoing {
    frame: Vec<Bytes>,
    pending: Option<PendingResponse>,
}

#[derive(Debug)]
struct PendingResponse {
    correlation_id: i32,
    reply: oneshot::Sender<Bytes>,
}

/// State that a connection shares with its reader and writer tasks.
#[derive(Debug, Default)]
struct Shared {
    pending: Mutex<VecDeque<PendingResponse>>,
    /// Set once the connection has closed.
    close_reason: OnceLock<String>,
    /// Whether TLS failed, in which case a retry would fail too.
    is_tls_error: AtomicBool,
    /// Whether the server responded with HTTP, or with TLS to plain text.
    is_other_protocol: AtomicBool,
}

impl Shared {
    fn close(&self, cause: String) {
        self.close_reason.get_or_init(|| cause);
        lock(&self.pending).clear();
    }
}

/// A connection to one broker, with negotiated API versions.
#[derive(Debug)]
pub struct Connection {
    address: Address,
    timeout: Duration,
    versions: ApiRanges,
    outgoing: mpsc::Sender<Outgoing>,
    next_id: AtomicI32,
    client_name: &'static str,
    /// Shortly before the SASL session ends (KIP-368); a new connection then takes over.
    expires: OnceLock<Instant>,
    /// Until then the broker reads no request, because of a quota (KIP-219).
    muted_until: Mutex<Instant>,
    /// When a Metadata response first listed brokers.
    listed_brokers_at: OnceLock<Instant>,
    shared: Arc<Shared>,
    /// The reader and the writer, which end when this is dropped.
    _tasks: JoinSet<()>,
}

impl Connection {
    /// Connects, negotiates API versions, and authenticates if SASL is configured.
    pub(crate) fn open<'a>(
        address: Address,
        wait: Duration,
        security: &'a Security,
        client_name: &'static str,
    ) -> Boxed<'a, Self> {
        Box::pin(async move {
            let mut has_renewed_token = false;
            let mut retry = Retry::within(wait);
            loop {
                let connected = connect(&address, security).await;
                let (input, output) = connected.map_err(|cause| ClientError::Connect {
                    address: address.clone(),
                    cause,
                    known: false,
                })?;
                let connection =
                    Self::from_stream(input, output, address.clone(), wait, client_name).await?;
                let Some(credentials) = &security.sasl else {
                    return Ok(connection);
                };

                // A broker closes the connection after it has refused a cached token.
                match connection.authenticate(credentials).await {
                    Err(ClientError::Token(_)) if !has_renewed_token => has_renewed_token = true,
                    Err(error) if error.code() == Some(ErrorCode::ThrottlingQuotaExceeded) => {
                        drop(connection);
                        retry.spread();
                        retry.after(error).await?;
                    }
                    result => return result.map(|()| connection),
                }
            }
        })
    }

    /// Starts the I/O tasks on an open stream, and negotiates API versions.
    pub(crate) async fn from_stream(
        input: Input,
        output: Output,
        address: Address,
        wait: Duration,
        client_name: &'static str,
    ) -> Result<Self, ClientError> {
        let shared = Arc::new(Shared::default());
        let (outgoing, queue) = mpsc::channel(QUEUED_REQUESTS_MAX);
        let mut tasks = JoinSet::new();
        tasks.spawn(write_requests(output, queue, Arc::clone(&shared)));
        tasks.spawn(read_responses(input, Arc::clone(&shared)));

        let mut connection = Self {
            address,
            timeout: wait,
            versions: ApiRanges::default(),
            outgoing,
            next_id: AtomicI32::new(0),
            client_name,
            expires: OnceLock::new(),
            muted_until: Mutex::new(Instant::now()),
            listed_brokers_at: OnceLock::new(),
            shared,
            _tasks: tasks,
        };

        connection.versions = connection.negotiate().await?;
        Ok(connection)
    }

    /// Whether it can no longer be used.
    pub fn has_ended(&self) -> bool {
        self.shared.close_reason.get().is_some()
            || self.expires.get().is_some_and(|at| *at <= Instant::now())
    }

    /// Whether the broker is a Thalweg node whose start waits for other nodes.
    pub(crate) fn is_waiting(&self) -> bool {
        let serves = |key| self.versions.highest_common(key).is_some();
        serves(ApiKey::DescribeProblems) && !serves(ApiKey::Metadata)
    }

    /// Whether the broker keeps its metadata in ZooKeeper.
    pub(crate) fn has_zookeeper(&self) -> bool {
        self.versions.has_zookeeper()
    }

    /// The time since the first call, which follows the first response that lists brokers.
    pub(crate) fn time_with_brokers(&self) -> Duration {
        self.listed_brokers_at.get_or_init(Instant::now).elapsed()
    }

    /// Takes the `throttle_time_ms` of a response, and returns when the broker reads requests
    /// again. Timeouts start only then.
    pub(crate) fn throttle(&self, throttle_time_ms: i32) -> Option<Instant> {
        let millis = u64::try_from(throttle_time_ms).ok().filter(|ms| *ms > 0)?;
        let until = Instant::now() + Duration::from_millis(millis).min(THROTTLE_MAX);
        let mut muted_until = lock(&self.muted_until);
        *muted_until = until.max(*muted_until);
        Some(until)
    }

    /// The negotiated version of an API.
    pub fn version_of(&self, key: ApiKey) -> Result<i16, ClientError> {
        self.versions
            .highest_common(key)
            .ok_or_else(|| ClientError::Unsupported {
                address: self.address.clone(),
                api: key.spec().name,
            })
    }

    /// Sends a request and waits for its response, with the connection's default timeout.
    pub async fn send<R: Request>(&self, request: &R) -> Result<R::Response, ClientError> {
        self.send_within(request, self.timeout).await
    }

    /// Sends a request with its own timeout, for requests that the broker may hold.
    pub async fn send_within<R: Request>(
        &self,
        request: &R,
        within: Duration,
    ) -> Result<R::Response, ClientError> {
        self.send_with(request, i16::MAX, within).await
    }

    /// Sends a request in a version no higher than `version_max`, for callers that need a field
    /// that later versions drop.
    pub async fn send_at_most<R: Request>(
        &self,
        request: &R,
        version_max: i16,
    ) -> Result<R::Response, ClientError> {
        self.send_with(request, version_max, self.timeout).await
    }

    /// Sends a request in a version no higher than `version_max`, with its own timeout.
    pub(crate) async fn send_with<R: Request>(
        &self,
        request: &R,
        version_max: i16,
        within: Duration,
    ) -> Result<R::Response, ClientError> {
        let version = self.version_of(R::KEY)?.min(version_max);
        let frame = self.exchange(request, version, within).await?;
        self.decode::<R>(&frame, version)
    }

    /// Sends a request that has no response (a produce request with `acks=0`), in a version no
    /// higher than `version_max`.
    pub(crate) async fn send_oneway<R: Request>(
        &self,
        request: &R,
        version_max: i16,
    ) -> Result<(), ClientError> {
        let version = self.version_of(R::KEY)?.min(version_max);
        let frame = self.frame(request, version)?.pieces;
        let outgoing = Outgoing {
            frame,
            pending: None,
        };
        let sent = self.outgoing.send(outgoing).await;
        match sent {
            Ok(()) => Ok(()),
            Err(_) => Err(self.disconnected(R::KEY.spec().name)),
        }
    }

    /// Queues a request that the caller encoded, without its length. The future yields the
    /// response, if one is due, and has no timeout.
    pub async fn relay(
        &self,
        request: &[u8],
        has_response: bool,
    ) -> Result<impl Future<Output = Option<Bytes>> + use<>, ClientError> {
        let length = u32::try_from(request.len()).unwrap_or(u32::MAX);
        let mut frame = BytesMut::from(&length.to_be_bytes()[..]);
        frame.extend_from_slice(request);
        let id = request.get(4..).and_then(<[u8]>::first_chunk);
        let (reply, response) = oneshot::channel();
        let pending = id.filter(|_| has_response).map(|id| PendingResponse {
            correlation_id: i32::from_be_bytes(*id),
            reply,
        });
        let frame = vec![frame.freeze()];
        match self.outgoing.send(Outgoing { frame, pending }).await {
            Ok(()) => Ok(async { response.await.ok() }),
            Err(_) => Err(self.disconnected("a relayed request")),
        }
    }

    /// Queues a request in a version no higher than `version_max`, without a copy of its batches.
    /// Requests reach the broker in the order of these calls.
    pub(crate) async fn start(
        &self,
        request: &ProduceRequest,
        version_max: i16,
    ) -> Result<InFlight<ProduceRequest>, ClientError> {
        let version = self.version_of(ApiKey::Produce)?.min(version_max);
        let header = self.header(ApiKey::Produce, version);
        let frame = Frame {
            correlation_id: header.correlation_id,
            pieces: produce_frame::pieces(request, &header)?,
        };
        Ok(InFlight {
            version,
            response: self.enqueue(ApiKey::Produce, frame, self.timeout).await?,
            request: PhantomData,
        })
    }

    /// Waits for the response to a request that [`Self::start`] queued.
    pub(crate) async fn finish<R: Request>(
        &self,
        request: InFlight<R>,
    ) -> Result<R::Response, ClientError> {
        let frame = self.wait(R::KEY, self.timeout, request.response).await?;
        self.decode::<R>(&frame, request.version)
    }

    /// Only the encoding depends on the type of the request.
    fn exchange<R: Request>(
        &self,
        request: &R,
        version: i16,
        within: Duration,
    ) -> Boxed<'_, Bytes> {
        self.exchange_frame(R::KEY, self.frame(request, version), within)
    }

    fn exchange_frame(
        &self,
        key: ApiKey,
        frame: Result<Frame, ClientError>,
        within: Duration,
    ) -> Boxed<'_, Bytes> {
        Box::pin(async move {
            let response = self.enqueue(key, frame?, within).await?;
            self.wait(key, within, response).await
        })
    }

    async fn enqueue(
        &self,
        key: ApiKey,
        Frame {
            correlation_id,
            pieces: frame,
        }: Frame,
        within: Duration,
    ) -> Result<oneshot::Receiver<Bytes>, ClientError> {
        let (reply, response) = oneshot::channel();
        let pending = Some(PendingResponse {
            correlation_id,
            reply,
        });
        let queued = self.outgoing.send(Outgoing { frame, pending });
        self.wait(key, within, queued).await?;
        Ok(response)
    }

    /// Waits on one of the connection's channels, which close when it ends.
    async fn wait<T, E>(
        &self,
        key: ApiKey,
        within: Duration,
        channel: impl Future<Output = Result<T, E>>,
    ) -> Result<T, ClientError> {
        let api = key.spec().name;
        let muted_for = lock(&self.muted_until).duration_since(Instant::now());
        match timeout(within.saturating_add(muted_for), channel).await {
            Ok(Ok(value)) => Ok(value),
            Ok(Err(_)) => Err(self.disconnected(api)),
            Err(_) => {
                // Later responses would queue behind the missing one.
                self.shared.close("a request timed out".to_owned());
                Err(ClientError::Timeout {
                    address: self.address.clone(),
                    api,
                    within,
                })
            }
        }
    }

    fn header(&self, key: ApiKey, version: i16) -> RequestHeader {
        RequestHeader {
            key,
            version,
            correlation_id: self.next_id.fetch_add(1, Ordering::Relaxed),
            client_id: Some(Str::from_static(self.client_name)),
        }
    }

    fn frame<R: Request>(&self, request: &R, version: i16) -> Result<Frame, ClientError> {
        let header = self.header(R::KEY, version);
        Ok(Frame {
            correlation_id: header.correlation_id,
            pieces: vec![request_frame(request, &header)?.freeze()],
        })
    }

    fn decode<R: Request>(&self, frame: &Bytes, version: i16) -> Result<R::Response, ClientError> {
        let decoded = decode_response::<R::Response>(frame, version);
        let (_, response) = decoded.map_err(|cause| ClientError::Decode {
            address: self.address.clone(),
            api: R::KEY.spec().name,
            cause,
        })?;
        Ok(response)
    }

    /// Sends ApiVersions in the newest version. A broker that lacks it responds in version 0 with
    /// the versions that it supports (KIP-511).
    async fn negotiate(&self) -> Result<ApiRanges, ClientError> {
        let request = ApiVersionsRequest {
            client_software_name: Str::from_static(self.client_name),
            client_software_version: Str::from_static(env!("CARGO_PKG_VERSION")),
            ..ApiVersionsRequest::default()
        };
        let version_max = ApiKey::ApiVersions.spec().max_stable_version();
        let mut version = version_max;
        let mut frame = self.exchange(&request, version, self.timeout).await?;
        if is_unsupported_version(&frame) {
            let refused = self.decode::<ApiVersionsRequest>(&frame, 0)?;
            let offered = ApiRanges::of(&refused.api_keys).highest_common(ApiKey::ApiVersions);
            version = offered.unwrap_or(0);
            frame = self.exchange(&request, version, self.timeout).await?;
        }
        let response: ApiVersionsResponse = self.decode::<ApiVersionsRequest>(&frame, version)?;
        crate::check(response.error_code, "ApiVersions")?;
        Ok(ApiRanges::of(&response.api_keys))
    }

    /// Authenticates with SASL.
    async fn authenticate(&self, credentials: &SaslCredentials) -> Result<(), ClientError> {
        let (mechanism, name, password, is_token) = match credentials {
            SaslCredentials::Password {
                mechanism,
                name,
                password,
                is_token,
            } => (mechanism, name, password, *is_token),
            SaslCredentials::Token(source) => return self.authenticate_with_token(source).await,
            #[cfg(feature = "aws")]
            SaslCredentials::AwsIam => return self.authenticate_with_iam().await,
        };

        let subject = format!("SASL authentication failed for user {name}");
        self.sasl_handshake(mechanism.name(), &subject).await?;
        if *mechanism == Mechanism::Plain {
            let message = format!("\0{name}\0{password}");
            self.sasl_authenticate(message, &subject).await?;
            return Ok(());
        }

        let mut nonce = [0; 16];
        getrandom::fill(&mut nonce).map_err(|error| self.handshake_error(&error.to_string()))?;
        let nonce = hex::encode(nonce);
        let begin = if is_token {
            ScramClient::begin_with_token
        } else {
            ScramClient::begin
        };

        let (first, client) = begin(*mechanism, name, password, &nonce);
        let challenge = self.sasl_authenticate(first, &subject).await?;
        let (last, expected) = client
            .prove(&challenge)
            .map_err(|error| self.handshake_error(&error.to_string()))?;
        if self.sasl_authenticate(last, &subject).await? != expected {
            return Err(self.handshake_error("the broker's SCRAM signature is invalid"));
        }

        Ok(())
    }

    /// Authenticates with an OAUTHBEARER token.
    async fn authenticate_with_token(&self, source: &TokenSource) -> Result<(), ClientError> {
        let token = source.token().await.map_err(ClientError::Token)?;
        let result = self.send_token(source, &token.value).await;

        // The provider may have revoked a token or rotated its keys since the token was cached.
        if let Err(error) = &result
            && error.code() == Some(ErrorCode::SaslAuthenticationFailed)
        {
            source.discard(&token.value).await;
            if token.was_cached {
                return Err(ClientError::Token(error.to_string()));
            }
        }
        result
    }

    async fn send_token(&self, source: &TokenSource, token: &str) -> Result<(), ClientError> {
        let subject = "SASL OAUTHBEARER authentication failed";
        self.sasl_handshake(Mechanism::OauthBearer.name(), subject)
            .await?;
        if !self
            .sasl_authenticate(source.initial_response(token), subject)
            .await?
            .is_empty()
        {
            // A challenge means failure. The broker sends its error after this acknowledgement.
            self.sasl_authenticate(BEARER_ERROR_ACK, subject).await?;
        }
        Ok(())
    }

    #[cfg(feature = "aws")]
    async fn authenticate_with_iam(&self) -> Result<(), ClientError> {
        let subject = "SASL AWS_MSK_IAM authentication failed";
        let message = crate::aws::msk::message(&self.address.host).await;
        let message = message.map_err(ClientError::Token)?;
        self.sasl_handshake(crate::security::MSK_IAM, subject)
            .await?;
        self.sasl_authenticate(message, subject).await.map(drop)
    }

    async fn sasl_handshake(
        &self,
        mechanism: &'static str,
        subject: &str,
    ) -> Result<(), ClientError> {
        let request = SaslHandshakeRequest {
            mechanism: Str::from(mechanism),
        };
        let response = self.send(&request).await?;
        crate::check(response.error_code, subject)
    }

    async fn sasl_authenticate(
        &self,
        message: impl Into<Bytes>,
        subject: &str,
    ) -> Result<Bytes, ClientError> {
        let auth_bytes = message.into();
        let response = self.send(&SaslAuthenticateRequest { auth_bytes }).await?;
        let message = response.error_message.as_ref();
        // MSK reports its limit on logins per second with the code of a wrong password.
        let is_throttled = response.error_code == ErrorCode::SaslAuthenticationFailed.code()
            && message.is_some_and(|text| text.as_str().contains("Too many connects"));
        let code = if is_throttled {
            ErrorCode::ThrottlingQuotaExceeded.code()
        } else {
            response.error_code
        };
        crate::check_text(code, message, subject)?;
        if let Ok(lifetime_ms @ 1..) = u32::try_from(response.session_lifetime_ms) {
            let usable = Duration::from_millis(lifetime_ms.into()) * 4 / 5;
            self.expires.get_or_init(|| Instant::now() + usable);
        }
        Ok(response.auth_bytes)
    }

    /// The error for a failed SCRAM exchange, such as one where the broker cannot be verified.
    fn handshake_error(&self, reason: &str) -> ClientError {
        ClientError::Refused {
            address: self.address.clone(),
            cause: reason.to_owned(),
        }
    }

    fn disconnected(&self, api: &'static str) -> ClientError {
        let ended = self.shared.close_reason.get().cloned();
        let cause = ended.unwrap_or_else(|| "the connection was closed".to_owned());
        let address = self.address.clone();
        if self.shared.is_other_protocol.load(Ordering::Relaxed) {
            ClientError::Connect {
                address,
                cause: io::Error::new(io::ErrorKind::Unsupported, cause),
                known: false,
            }
        } else if self.shared.is_tls_error.load(Ordering::Relaxed) {
            ClientError::Refused { address, cause }
        } else {
            ClientError::Disconnected {
                address,
                api,
                cause,
            }
        }
    }
}

/// Whether the error code after the correlation id is `UNSUPPORTED_VERSION`.
fn is_unsupported_version(frame: &[u8]) -> bool {
    let code = ErrorCode::UnsupportedVersion.code().to_be_bytes();
    frame.get(4..6) == Some(&code[..])
}

type Input = Box<dyn AsyncRead + Unpin + Send>;
type Output = Box<dyn AsyncWrite + Unpin + Send>;

async fn connect(address: &Address, security: &Security) -> io::Result<(Input, Output)> {
    let connecting = TcpStream::connect((address.host.as_str(), address.port));
    let stream = timeout(CONNECT_TIMEOUT, connecting)
        .await
        .unwrap_or_else(|_| {
            Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "connection timed out",
            ))
        })?;
    stream.set_nodelay(true)?;
    let Some(tls) = &security.tls else {
        let (input, output) = stream.into_split();
        return Ok((Box::new(input), Box::new(output)));
    };

    let name = ServerName::try_from(address.host.clone()).map_err(io::Error::other)?;
    let handshake = TlsConnector::from(Arc::clone(tls)).connect(name, stream);
    let stream = timeout(CONNECT_TIMEOUT, handshake)
        .await
        .unwrap_or_else(|_| {
            Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "the listener does not use TLS",
            ))
        });
    let stream = stream.map_err(thalweg_credentials::tls::explain_io)?;
    let (input, output) = split(stream);
    Ok((Box::new(input), Box::new(output)))
}

async fn write_requests(
    mut output: Output,
    mut queue: mpsc::Receiver<Outgoing>,
    shared: Arc<Shared>,
) {
    while let Some(Outgoing { frame, pending }) = queue.recv().await {
        lock(&shared.pending).extend(pending);
        if shared.close_reason.get().is_some() {
            return lock(&shared.pending).clear();
        }
        if let Err(cause) = write_frame(&mut output, &frame).await {
            return shared.close(cause.to_string());
        }
    }
}

async fn write_frame(output: &mut Output, pieces: &[Bytes]) -> io::Result<()> {
    let mut slices = Vec::from_iter(pieces.iter().map(|piece| IoSlice::new(piece)));
    let mut rest = &mut slices[..];
    while !rest.is_empty() {
        match output.write_vectored(rest).await? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            written => IoSlice::advance_slices(&mut rest, written),
        }
    }
    // TLS may buffer the encrypted bytes.
    output.flush().await
}

async fn read_responses(mut input: Input, shared: Arc<Shared>) {
    loop {
        let response = match read_frame(&mut input).await {
            Ok(response) => response,
            Err(cause) => {
                let inner = cause.get_ref();
                let refused = inner.is_some_and(|inner| inner.is::<rustls::Error>());
                shared.is_tls_error.store(refused, Ordering::Relaxed);
                let is_other_protocol = cause.kind() == io::ErrorKind::Unsupported;
                shared
                    .is_other_protocol
                    .store(is_other_protocol, Ordering::Relaxed);
                return shared.close(describe(&cause));
            }
        };
        let expected = lock(&shared.pending).pop_front();
        match expected {
            Some(pending) if response.starts_with(&pending.correlation_id.to_be_bytes()) => {
                // The caller may have stopped waiting, in which case the response is dropped.
                drop(pending.reply.send(response));
            }
            _ => return shared.close("the response has an unexpected correlation ID".to_owned()),
        }
    }
}

fn describe(cause: &io::Error) -> String {
    if cause.kind() == io::ErrorKind::UnexpectedEof {
        "end of the stream".to_owned()
    } else {
        cause.to_string()
    }
}

async fn read_frame(input: &mut Input) -> io::Result<Bytes> {
    let mut length = [0; 4];
    input.read_exact(&mut length).await?;

    let other_protocol = match &length {
        b"HTTP" => Some("this port serves HTTP, not the Kafka protocol"),
        // A TLS alert starts so. As a length, the bytes would exceed the limit.
        [0x15, 0x03, ..] => {
            Some("this port requires TLS, but security.protocol is not SSL or SASL_SSL")
        }
        _ => None,
    };
    if let Some(text) = other_protocol {
        return Err(io::Error::new(io::ErrorKind::Unsupported, text));
    }

    let status = frame_status(&length, RESPONSE_BYTES_MAX)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    let missing = match status {
        FrameStatus::Need(missing) => missing,
        FrameStatus::Frame(_) => 0,
    };

    let mut frame = BytesMut::with_capacity(missing);
    let mut input = input.take(missing as u64);
    while frame.len() < missing {
        if input.read_buf(&mut frame).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }

    Ok(frame.freeze())
}
