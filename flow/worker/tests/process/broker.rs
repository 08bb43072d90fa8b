//! A single-node broker on loopback.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use tempfile::TempDir;
use thalweg_client::{
    Batch, BatchWriter, Client, FetchError, Fetcher, FetcherConfig, NewTopic, OffsetAt, Producer,
    Security, TopicPartition, parse_bootstrap,
};
use thalweg_model::Timestamp;
use thalweg_model::batch::{NewRecord, Record};
use thalweg_model::compression::Compression;
use thalweg_testkit::{Kafka, Node, NodeConfig, Program, loopback};
use tokio::runtime::Runtime;

use crate::harness::{Process, TIME_LIMIT, free_port, wait_until};

pub(crate) struct Broker {
    node: Option<Node>,
    config: NodeConfig,
    directory: TempDir,
    pub(crate) address: String,
    /// A listener that requires SASL/PLAIN as `alice` with the password `secret`.
    pub(crate) sasl_address: String,
    pub(crate) client: Arc<Client>,
    pub(crate) runtime: Runtime,
}

pub(crate) fn binary() -> PathBuf {
    let built = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("debug/thalweg");
    thalweg_testkit::thalweg::binary(built)
}

pub(crate) fn thalweg() -> Command {
    Command::new(binary())
}

impl Broker {
    pub(crate) fn start() -> Self {
        Self::start_with("")
    }

    /// With further lines of `server.properties`, which override the others.
    pub(crate) fn start_with(overrides: &str) -> Self {
        Self::start_from(std::env::var_os("KAFKA_CLASSPATH"), overrides)
    }

    /// Apache Kafka if there is a class path.
    pub(crate) fn start_from(kafka_classpath: Option<OsString>, overrides: &str) -> Self {
        let directory = TempDir::new().unwrap();
        let program = match kafka_classpath {
            Some(class_path) => Program::Kafka(Kafka::for_tests(class_path)),
            None => Program::Thalweg(binary()),
        };
        let mut config = NodeConfig::new(program, directory.path()).unwrap();
        let [address, sasl_address, controller] =
            [config.port, free_port(), config.controller_port]
                .map(|port| loopback(port).to_string());
        let data = directory.path().join("data").display().to_string();
        config.set(&format!(
            "listeners=PLAINTEXT://{address},SASL_PLAINTEXT://{sasl_address},CONTROLLER://{controller}
            listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
            sasl.enabled.mechanisms=PLAIN
            listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"secret\";
            log.dirs={data}
            offsets.topic.num.partitions=2
            transaction.state.log.num.partitions=2
            group.initial.rebalance.delay.ms=0
            group.min.session.timeout.ms=1000
            thalweg.metrics.listener=
            {overrides}"
        ));

        let client = Arc::new(Client::new(
            parse_bootstrap(&address).unwrap(),
            Duration::from_secs(60),
            Security::default(),
        ));
        let mut broker = Self {
            node: None,
            config,
            directory,
            address,
            sasl_address,
            client,
            runtime: Runtime::new().unwrap(),
        };
        broker.restart();
        broker
    }

    /// Kills the broker with SIGKILL and starts it again.
    pub(crate) fn restart(&mut self) {
        self.node = None;
        let mut node = self
            .config
            .start()
            .unwrap_or_else(|error| panic!("{error}"));
        let is_registered = || {
            self.runtime
                .block_on(self.client.metadata(Some(&[]), false))
                .is_ok_and(|metadata| !metadata.brokers.is_empty())
        };
        node.wait_until(TIME_LIMIT, is_registered).unwrap();
        self.node = Some(node);
    }

    /// Shuts the broker down cleanly. [`Self::restart`] starts it again.
    pub(crate) fn stop(&mut self) {
        self.node.take().unwrap().stop(TIME_LIMIT).unwrap();
    }

    pub(crate) fn signal(&self, name: &str) {
        let signal = thalweg_testkit::signal_named(name).unwrap();
        self.node.as_ref().unwrap().signal(signal).unwrap();
    }

    pub(crate) fn data(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    pub(crate) fn controller_address(&self) -> String {
        loopback(self.config.controller_port).to_string()
    }

    #[cfg(all(feature = "query", feature = "iceberg"))]
    pub(crate) fn log(&self) -> String {
        self.node.as_ref().unwrap().log()
    }

    /// Makes the next starts run this program, which takes the arguments of `thalweg`.
    #[cfg(all(feature = "query", feature = "iceberg"))]
    pub(crate) fn set_program(&mut self, program: PathBuf) {
        self.config.program = Program::Thalweg(program);
    }

    /// Changes lines of `server.properties` for the next start.
    pub(crate) fn set(&mut self, lines: &str) {
        self.config.set(lines);
    }

    /// Kills the broker, replaces one of its directories by a copy of another, and starts it again.
    /// Its log is in `data`.
    pub(crate) fn copy_directory(&mut self, from: &str, to: &str) {
        self.node = None;
        let script = format!("rm -rf {to} && cp -a {from} {to}");
        Process::spawn(
            Command::new("sh")
                .args(["-c", &script])
                .current_dir(&self.directory),
        )
        .succeeds();
        self.restart();
    }

    /// Runs a command of `thalweg`, and returns its output. Arguments are separated by spaces.
    pub(crate) fn admin(&self, arguments: &str) -> String {
        // Without a terminal, these need it for a change that can delete something.
        let asking = [
            "topic alter ",
            "config set ",
            "user delete ",
            "quota delete ",
        ];
        let asks =
            asking.iter().any(|it| arguments.starts_with(it)) && !arguments.contains("--yes");
        Process::spawn(
            thalweg()
                .args(["-b", &self.address])
                .args(arguments.split(' '))
                .args(asks.then_some("--yes")),
        )
        .succeeds()
    }

    pub(crate) fn delete(&self, name: &str) {
        self.runtime
            .block_on(self.client.delete_topic(name))
            .unwrap();
        wait_until("the topic is gone", || {
            let found = self.runtime.block_on(self.client.find_topic(name));
            found.unwrap().is_none()
        });
    }

    pub(crate) fn create(&self, name: &str, partitions: i32) {
        let topic = NewTopic {
            name,
            partitions: Some(partitions),
            replication_factor: None,
            configs: &[("retention.ms", "-1")],
        };
        self.runtime
            .block_on(self.client.ensure_topic(&topic))
            .unwrap();
    }

    pub(crate) fn send(&self, batches: Vec<(TopicPartition, Batch)>) {
        self.runtime
            .block_on(async {
                Producer::idempotent(Arc::clone(&self.client))
                    .await?
                    .send(batches)
                    .await
            })
            .unwrap();
    }

    /// Writes values to partition 0.
    pub(crate) fn produce(&self, topic: &str, values: &[&str]) {
        self.create(topic, 1);
        self.send(batches(topic, 0, values.iter().map(|value| record(value))));
    }

    /// The committed values, partition by partition. Waits for open transactions.
    pub(crate) fn values(&self, topic: &str) -> Vec<String> {
        self.read(topic, |record| text(record.value))
    }

    pub(crate) fn read<T>(&self, topic: &str, convert: impl Fn(Record<'_>) -> T) -> Vec<T> {
        let mut all = Vec::new();
        let read = async {
            let Some(found) = self.client.find_topic(topic).await? else {
                return Ok(());
            };
            let partitions: Vec<i32> = found
                .partitions
                .iter()
                .map(|partition| partition.index)
                .collect();
            for (index, end) in self
                .client
                .list_offsets(topic, &partitions, OffsetAt::Latest)
                .await?
            {
                let mut fetcher = Fetcher::new(Arc::clone(&self.client), FetcherConfig::default());
                let mut offset = self.client.bounds(topic, &[index]).await?[&index].start;
                fetcher.seek(TopicPartition::new(topic, index), offset);
                while offset < end.unwrap() {
                    for fetched in fetcher.poll().await? {
                        offset = fetched.next_offset;
                        fetched.for_each(|record| {
                            all.push(convert(record));
                            Ok::<_, FetchError>(())
                        })?;
                    }
                }
            }
            Ok::<_, FetchError>(())
        };
        self.runtime.block_on(read).unwrap();
        all
    }

    /// The sum of a group's committed offsets.
    pub(crate) fn committed(&self, group: &str) -> i64 {
        self.runtime
            .block_on(self.client.committed_offsets(group))
            .unwrap()
            .values()
            .sum()
    }

    /// A `kafka` table with JSON values on the topic of its name. Each of the further `options`
    /// starts with a comma.
    pub(crate) fn table(&self, name: &str, columns: &str, options: &str) -> String {
        self.table_of("kafka", name, columns, options)
    }

    /// The same for `upsert-kafka`, with the key `k`.
    pub(crate) fn upsert_table(&self, name: &str, columns: &str, options: &str) -> String {
        self.table_of(
            "upsert-kafka",
            name,
            &format!("{columns}, PRIMARY KEY (k) NOT ENFORCED"),
            &format!(", 'key.format' = 'json'{options}"),
        )
    }

    fn table_of(&self, connector: &str, name: &str, columns: &str, options: &str) -> String {
        let address = &self.address;
        format!(
            "CREATE TABLE {name} ({columns}) WITH ('connector' = '{connector}', 'topic' = '{name}', 'properties.bootstrap.servers' = '{address}', 'value.format' = 'json'{options});\n"
        )
    }
}

pub(crate) const EARLIEST: &str = ", 'scan.startup.mode' = 'earliest-offset'";
pub(crate) const BOUNDED: &str = ", 'scan.bounded.mode' = 'latest-offset'";

pub(crate) fn text(bytes: Option<&[u8]>) -> String {
    String::from_utf8_lossy(bytes.unwrap_or(b"null")).into_owned()
}

pub(crate) fn record(value: &str) -> NewRecord<'_> {
    NewRecord {
        timestamp: Timestamp(1_700_000_000_000),
        key: None,
        value: Some(value.as_bytes()),
        headers: &[],
    }
}

/// Small batches, so that there are many.
pub(crate) fn batches<'a>(
    topic: &str,
    partition: i32,
    records: impl IntoIterator<Item = NewRecord<'a>>,
) -> Vec<(TopicPartition, Batch)> {
    let mut writer = BatchWriter::new(4096);
    for record in records {
        writer.push(&record);
    }
    writer
        .finish(Compression::None)
        .unwrap()
        .into_iter()
        .map(|batch| (TopicPartition::new(topic, partition), batch))
        .collect()
}
