//! The test harness: runs a `thalweg` process and talks to it with a small synchronous Kafka
//! client.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use thalweg_model::batch::{
    BatchBuilder, BatchOptions, NewRecord, ProducerStamp, StoredBatch, checksum,
};
use thalweg_model::{LeaderEpoch, Offset, Timestamp};
pub(crate) use thalweg_testkit::thalweg::METRICS_DEFAULT;
use thalweg_testkit::{Error, Node, Output, Pid, after_shell, loopback, signal_named, thalweg};
use thalweg_wire::frame::{decode_response, request_frame};
use thalweg_wire::header::RequestHeader;
use thalweg_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use thalweg_wire::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use thalweg_wire::messages::metadata_request::MetadataRequestTopic;
use thalweg_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use thalweg_wire::messages::{
    FetchRequest, FetchResponse, IncrementalAlterConfigsRequest, InitProducerIdRequest,
    MetadataRequest, ProduceRequest,
};
use thalweg_wire::{Request, Str};

pub(crate) const THREADS: &str = "thalweg.network.threads";

/// Both ways to sync several files.
pub(crate) const IO_URING: [&str; 2] = [
    "thalweg.disk.io.uring.enable=true",
    "thalweg.disk.io.uring.enable=false",
];

/// In a long test run, a broker may replay a large journal on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(600);

/// The timeout of the tests' sockets. It is longer than a busy machine may stall, and far shorter
/// than the broker's default `connections.max.idle.ms`.
pub(crate) const SOCKET_TIMEOUT: Duration = Duration::from_secs(90);

const POLL_PAUSE_MIN: Duration = Duration::from_millis(10);
const POLL_PAUSE_MAX: Duration = Duration::from_millis(250);

/// A broker process; killed when dropped.
pub(crate) struct Broker {
    node: Node,
    pub(crate) port: u16,
    pub(crate) data: PathBuf,
    /// The address of its metrics listener, if it has one.
    pub(crate) metrics: Option<String>,
    /// The startup time that it reports.
    pub(crate) ready_ms: u64,
}

/// Reserves a port for the current test.
pub(crate) fn next_port() -> u16 {
    thalweg_testkit::free_port().unwrap()
}

impl Broker {
    /// Starts a broker on a free port and waits for its ready line.
    pub(crate) fn start(data: &Path) -> Self {
        Self::start_with(data, &[])
    }

    pub(crate) fn start_with(data: &Path, overrides: &[&str]) -> Self {
        Self::start_on(data, next_port(), overrides).unwrap_or_else(|log| panic!("{log}"))
    }

    /// Starts a broker in a working directory, to which `data` is relative.
    pub(crate) fn start_in(folder: &Path, data: &Path) -> Self {
        let port = next_port();
        let mut command = Self::command(data, port, &[]);
        command.current_dir(folder);
        Self::await_ready(command, &folder.join(data), port).unwrap_or_else(|log| panic!("{log}"))
    }

    /// Starts a broker on a given port. If it exits instead, the error is its log output.
    pub(crate) fn start_on(data: &Path, port: u16, overrides: &[&str]) -> Result<Self, String> {
        Self::await_ready(Self::command(data, port, overrides), data, port)
    }

    /// Starts a broker after a shell line, such as one that sets a limit.
    pub(crate) fn start_limited(data: &Path, port: u16, line: &str) -> Result<Self, String> {
        let command = after_shell(line, &Self::command(data, port, &[]));
        Self::await_ready(command, data, port)
    }

    /// The command that starts a broker.
    pub(crate) fn command(data: &Path, port: u16, overrides: &[&str]) -> Command {
        // Production machines get network threads by default; a test machine may not.
        let threads = format!("{THREADS}={}", env_number("THALWEG_TEST_THREADS", 3));
        let has_threads = overrides.iter().any(|it| it.starts_with(THREADS));
        let default = (!has_threads).then_some(threads.as_str());

        let binary = thalweg::binary(env!("CARGO_BIN_EXE_thalweg"));
        let settings = default.iter().chain(overrides);
        let mut command = thalweg::start(&binary, data, loopback(port), settings);
        command.env("THALWEG_PLATFORM", crate::platforms::chosen());
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// Starts a broker that may never get ready, and does not wait.
    pub(crate) fn start_no_wait(data: &Path, port: u16, overrides: &[&str]) -> Self {
        Self::spawn(Self::command(data, port, overrides), data, port)
    }

    /// Runs a command that starts a broker, and does not wait.
    pub(crate) fn spawn(mut command: Command, data: &Path, port: u16) -> Self {
        Self {
            node: Node::spawn(&mut command, Output::Memory).unwrap(),
            port,
            data: data.to_path_buf(),
            metrics: None,
            ready_ms: 0,
        }
    }

    /// Runs a command and waits for the ready line. If it exits instead, the error is its log
    /// output.
    pub(crate) fn await_ready(command: Command, data: &Path, port: u16) -> Result<Self, String> {
        let mut broker = Self::spawn(command, data, port);
        let banner = match broker.node.wait_for_banner(START_TIMEOUT) {
            Ok(banner) => banner,
            Err(Error::Exited { status, log }) if !status.success() => return Err(log),
            Err(error) => panic!("{error}"),
        };
        broker.metrics = banner.metrics;
        broker.ready_ms = banner.ready_ms;
        Ok(broker)
    }

    /// A counter of `/proc/PID/io`, such as `read_bytes`.
    pub(crate) fn io_counter(&self, name: &str) -> usize {
        let counters = std::fs::read_to_string(format!("/proc/{}/io", self.pid())).unwrap();
        let mut values = counters.lines().filter_map(|line| line.split_once(": "));
        let (_, value) = values.find(|(counter, _)| *counter == name).unwrap();
        value.parse().unwrap()
    }

    /// Sends SIGKILL and waits.
    pub(crate) fn kill(mut self) -> (PathBuf, u16) {
        self.node.kill().unwrap();
        (self.data, self.port)
    }

    /// Sends SIGTERM and waits.
    pub(crate) fn terminate(&mut self) -> ExitStatus {
        self.signal("TERM");
        self.node.wait().unwrap()
    }

    /// Sends the process a signal by its name.
    pub(crate) fn signal(&self, name: &str) {
        self.node.signal(signal_named(name).unwrap()).unwrap();
    }

    pub(crate) fn pid(&self) -> u32 {
        self.node.id()
    }

    /// Whether a signal has suspended the process.
    pub(crate) fn is_stopped(&self) -> bool {
        self.node.pid().is_stopped()
    }

    /// Waits for the process to exit; `None` if it keeps running or a signal killed it.
    pub(crate) fn wait_for_exit(&mut self) -> Option<i32> {
        let status = self.node.wait_timeout(Duration::from_secs(40));
        status.unwrap()?.code()
    }

    /// The log output of the process so far.
    pub(crate) fn log(&self) -> String {
        self.node.log()
    }

    pub(crate) fn connect(&self) -> Client {
        Client::connect(self.port).unwrap()
    }

    /// Resident memory in KiB.
    pub(crate) fn resident_kib(&self) -> u64 {
        self.node.pid().usage().unwrap().resident_bytes / 1024
    }

    /// CPU time so far, in hundredths of a second.
    pub(crate) fn cpu_ticks(&self) -> u64 {
        self.node.pid().cpu_ticks().unwrap().into()
    }

    pub(crate) fn is_running(&mut self) -> bool {
        self.node.try_wait().unwrap().is_none()
    }
}

/// Polls until the condition holds. Returns false after 40 seconds.
pub(crate) fn eventually(condition: impl FnMut() -> bool) -> bool {
    // Longer than a busy machine may take for anything that a test waits for.
    eventually_within(Duration::from_secs(40), condition)
}

/// Sends a process a signal by its name.
pub(crate) fn signal(process: &Child, name: &str) {
    let signal = signal_named(name).unwrap();
    Pid::of(process).signal(signal).unwrap();
}

/// Polls until the condition holds. Returns false if it does not hold after the timeout.
///
/// Each pause is a fifth of the time waited so far, since some conditions start a process.
pub(crate) fn eventually_within(timeout: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let start = Instant::now();
    loop {
        let waited = start.elapsed();
        if condition() {
            return true;
        }
        if waited >= timeout {
            return false;
        }
        std::thread::sleep((start.elapsed() / 5).clamp(POLL_PAUSE_MIN, POLL_PAUSE_MAX));
    }
}

/// A blocking Kafka connection.
pub(crate) struct Client {
    stream: TcpStream,
    correlation_id: i32,
}

impl Client {
    pub(crate) fn connect(port: u16) -> io::Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(SOCKET_TIMEOUT))?;
        Ok(Self {
            stream,
            correlation_id: 0,
        })
    }

    pub(crate) fn call<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> io::Result<R::Response> {
        let frame = self.frame(request, version)?;
        self.stream.write_all(&frame)?;
        let (correlation_id, response) = self.read_response::<R>(version)?;
        assert_eq!(
            correlation_id, self.correlation_id,
            "responses arrive in order"
        );
        Ok(response)
    }

    /// Sends two requests in one write, so that the second arrives before the broker responds to
    /// the first.
    pub(crate) fn call_pipelined<A: Request, B: Request>(
        &mut self,
        first: &A,
        first_version: i16,
        second: &B,
        second_version: i16,
    ) -> io::Result<(A::Response, B::Response)> {
        let mut frames = self.frame(first, first_version)?.to_vec();
        frames.extend_from_slice(&self.frame(second, second_version)?);
        self.stream.write_all(&frames)?;
        let (_, first) = self.read_response::<A>(first_version)?;
        let (correlation_id, second) = self.read_response::<B>(second_version)?;
        assert_eq!(
            correlation_id, self.correlation_id,
            "responses arrive in order"
        );
        Ok((first, second))
    }

    fn frame<R: Request>(&mut self, request: &R, version: i16) -> io::Result<BytesMut> {
        self.correlation_id += 1;
        let header = RequestHeader {
            key: R::KEY,
            version,
            correlation_id: self.correlation_id,
            client_id: Some(Str::from("test")),
        };
        request_frame(request, &header).map_err(io::Error::other)
    }

    /// Reads the next response and its correlation id.
    fn read_response<R: Request>(&mut self, version: i16) -> io::Result<(i32, R::Response)> {
        let body = self.receive_frame()?;
        let (header, response) =
            decode_response::<R::Response>(&body, version).map_err(io::Error::other)?;
        Ok((header.correlation_id, response))
    }

    /// Sends a request without waiting for its response.
    pub(crate) fn send<R: Request>(&mut self, request: &R, version: i16) -> io::Result<()> {
        let frame = self.frame(request, version)?;
        self.stream.write_all(&frame)
    }

    /// Reads the response to the oldest outstanding request.
    pub(crate) fn receive_response<R: Request>(&mut self, version: i16) -> io::Result<R::Response> {
        Ok(self.read_response::<R>(version)?.1)
    }

    /// Waits until a response begins or the broker closes the connection, and reads nothing.
    pub(crate) fn await_response(&self) -> io::Result<()> {
        self.stream.peek(&mut [0]).map(drop)
    }

    /// Sends bytes as they are.
    pub(crate) fn send_raw(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes)
    }

    /// Reads one frame and strips its length prefix.
    pub(crate) fn receive_frame(&mut self) -> io::Result<Bytes> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let mut body = vec![0; usize::try_from(i32::from_be_bytes(length)).unwrap()];
        self.stream.read_exact(&mut body)?;
        Ok(body.into())
    }

    /// Makes sure that the topic exists.
    pub(crate) fn create_topic(&mut self, topic: &str) -> io::Result<()> {
        self.send_create_topic(topic)?;
        let response = self.receive_response::<MetadataRequest>(9)?;
        assert_eq!(response.topics[0].error_code, 0);
        Ok(())
    }

    /// Sends the request of [`Self::create_topic`] without waiting for the response.
    pub(crate) fn send_create_topic(&mut self, topic: &str) -> io::Result<()> {
        let request = MetadataRequest {
            topics: Some(vec![MetadataRequestTopic {
                name: Some(Str::from(topic)),
                ..MetadataRequestTopic::default()
            }]),
            allow_auto_topic_creation: true,
            ..MetadataRequest::default()
        };
        self.send(&request, 9)
    }

    /// The leader of a topic's first partition, and its epoch.
    pub(crate) fn leader_and_epoch(&mut self, topic: &str) -> Option<(i32, i32)> {
        let request = MetadataRequest {
            topics: Some(vec![MetadataRequestTopic {
                name: Some(Str::from(topic)),
                ..MetadataRequestTopic::default()
            }]),
            allow_auto_topic_creation: false,
            ..MetadataRequest::default()
        };
        let response = self.call(&request, 9).ok()?;
        let partition = response.topics.first()?.partitions.first()?;
        (partition.leader_id >= 0).then_some((partition.leader_id, partition.leader_epoch))
    }

    pub(crate) fn init_producer_id(&mut self) -> io::Result<i64> {
        let request = InitProducerIdRequest {
            transactional_id: None,
            producer_id: -1,
            producer_epoch: -1,
            ..InitProducerIdRequest::default()
        };
        let response = self.call(&request, 4)?;
        assert_eq!(response.error_code, 0);
        Ok(response.producer_id)
    }

    /// Sets a dynamic config of a topic (resource type 2) or a broker (4). Returns the error code.
    pub(crate) fn set_config(&mut self, kind: i8, resource: &str, name: &str, value: &str) -> i16 {
        let request = IncrementalAlterConfigsRequest {
            resources: vec![AlterConfigsResource {
                resource_type: kind,
                resource_name: Str::from(resource),
                configs: vec![AlterableConfig {
                    name: Str::from(name),
                    config_operation: 0,
                    value: Some(Str::from(value)),
                }],
            }],
            validate_only: false,
        };
        self.call(&request, 1).unwrap().responses[0].error_code
    }

    /// Produces a batch with `acks=all`. Returns the error code and the base offset.
    pub(crate) fn produce(
        &mut self,
        topic: &str,
        partition: i32,
        records: Bytes,
    ) -> io::Result<(i16, i64)> {
        let response = self.call(&produce_request(topic, partition, records), 9)?;
        let partition = &response.responses[0].partition_responses[0];
        Ok((partition.error_code, partition.base_offset))
    }

    /// Reads the offset and value of every record in a partition.
    pub(crate) fn read_all(
        &mut self,
        topic: &str,
        partition: i32,
    ) -> io::Result<Vec<(i64, Vec<u8>)>> {
        self.read_from(topic, partition, 0)
    }

    /// Reads a partition from `start` to its end.
    pub(crate) fn read_from(
        &mut self,
        topic: &str,
        partition: i32,
        start: i64,
    ) -> io::Result<Vec<(i64, Vec<u8>)>> {
        let mut records: Vec<(i64, Vec<u8>)> = Vec::new();
        loop {
            let from = records.last().map_or(start, |(offset, _)| offset + 1);
            let fetched = self.read_some(topic, partition, from)?;
            if fetched.is_empty() {
                return Ok(records);
            }
            records.extend(fetched);
        }
    }

    /// Fetches once, and returns the offset and value of each record.
    pub(crate) fn read_some(
        &mut self,
        topic: &str,
        partition: i32,
        from: i64,
    ) -> io::Result<Vec<(i64, Vec<u8>)>> {
        let response = self.fetch(topic, partition, from)?;
        let data = &response.responses[0].partitions[0];
        if data.error_code != 0 {
            let message = format!("error {}", data.error_code);
            return Err(io::Error::other(message));
        }

        let mut bytes = data.records.clone().unwrap_or_default();
        let mut records = Vec::new();
        while !bytes.is_empty() {
            let batch = StoredBatch::split_first(&mut bytes).map_err(io::Error::other)?;
            if batch.header().attributes.is_control() && batch.header().producer().is_none() {
                continue; // A view's progress marker.
            }
            for record in batch.unpack().map_err(io::Error::other)?.records() {
                let record = record.map_err(io::Error::other)?;
                let value = record.value.unwrap_or_default().to_vec();
                // A fetch returns whole batches, so the first may start before the fetch offset.
                if record.offset.value() >= from {
                    records.push((record.offset.value(), value));
                }
            }
        }

        Ok(records)
    }

    /// Fetches once, and returns the raw response.
    pub(crate) fn fetch(
        &mut self,
        topic: &str,
        partition: i32,
        from: i64,
    ) -> io::Result<FetchResponse> {
        self.call(&fetch_request(topic, partition, from), 11)
    }
}

/// A Fetch request (version 11) for one partition that does not wait for records.
pub(crate) fn fetch_request(topic: &str, partition: i32, from: i64) -> FetchRequest {
    FetchRequest {
        max_wait_ms: 0,
        min_bytes: 1,
        max_bytes: 8 << 20,
        session_epoch: -1,
        topics: vec![FetchTopic {
            topic: Str::from(topic),
            partitions: vec![FetchPartition {
                partition,
                fetch_offset: from,
                current_leader_epoch: -1,
                partition_max_bytes: 8 << 20,
                ..FetchPartition::default()
            }],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    }
}

/// A Produce request for one batch, with `acks=all`.
pub(crate) fn produce_request(topic: &str, partition: i32, records: Bytes) -> ProduceRequest {
    ProduceRequest {
        acks: -1,
        timeout_ms: 10_000,
        topic_data: vec![topic_produce_data(topic, partition, records)],
        ..ProduceRequest::default()
    }
}

pub(crate) fn topic_produce_data(topic: &str, partition: i32, records: Bytes) -> TopicProduceData {
    TopicProduceData {
        name: Str::from(topic),
        partition_data: vec![PartitionProduceData {
            index: partition,
            records: Some(records),
        }],
        ..TopicProduceData::default()
    }
}

/// A batch of records with these values.
pub(crate) fn batch(values: &[Vec<u8>], producer: Option<ProducerStamp>) -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions {
        producer,
        ..BatchOptions::default()
    });
    for value in values {
        builder.push(&NewRecord {
            timestamp: Timestamp::NONE,
            key: None,
            value: Some(value),
            headers: &[],
        });
    }
    let batch = builder.finish().unwrap();
    batch
        .assign(Offset::ZERO, LeaderEpoch::ZERO)
        .bytes()
        .clone()
}

/// Recomputes the length and the checksum of a modified batch.
pub(crate) fn resealed(mut batch: BytesMut) -> Bytes {
    let length = u32::try_from(batch.len() - 12).unwrap();
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    let crc = checksum(&batch);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    batch.freeze()
}

/// Reads a number from an environment variable.
pub(crate) fn env_number(name: &str, default: u64) -> u64 {
    std::env::var(name)
        .ok()
        .and_then(|value| value.parse().ok())
        .unwrap_or(default)
}
