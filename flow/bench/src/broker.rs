//! A single-node broker on loopback, and reading and writing its topics.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use tempfile::TempDir;
use thalweg_client::{
    BatchWriter, Client, Fetcher, FetcherConfig, NewTopic, OffsetAt, Producer, Security,
    TopicPartition, parse_bootstrap,
};
use thalweg_model::Timestamp;
use thalweg_model::batch::{NewRecord, Record};
use thalweg_model::compression::Compression;
use thalweg_testkit::{Node, NodeConfig, Program};
use tokio::runtime::Runtime;

use crate::{Arguments, Result};

const PARTITIONS: [i32; 4] = [0, 1, 2, 3];
const TIMEOUT: Duration = Duration::from_secs(60);
const BATCH_BYTES: usize = 128 << 10;
const RECORDS_PER_SEND: usize = 50_000;

/// A number that chooses the partition, and the value.
pub(crate) type Message = (u64, String);

pub(crate) struct Broker {
    node: Node,
    /// The `thalweg-flow` that runs the jobs.
    pub(crate) worker: PathBuf,
    pub(crate) directory: TempDir,
    pub(crate) address: String,
    client: Arc<Client>,
    runtime: Runtime,
}

impl Broker {
    pub(crate) fn start(arguments: &Arguments) -> Result<Self> {
        let worker = match &arguments.worker {
            Some(path) => std::path::absolute(path)?,
            None => std::env::current_exe()?.with_file_name("thalweg-flow"),
        };
        let directory = TempDir::with_prefix("flow-bench-")?;
        let program = Program::Thalweg(std::path::absolute(&arguments.broker)?);
        let mut config = NodeConfig::new(program, directory.path())?;
        config.set(
            "log.record.validation=header
            log.cleaner.enable=false
            offsets.topic.num.partitions=2
            transaction.state.log.num.partitions=2
            thalweg.metrics.listener=",
        );
        let mut node = config.start()?;

        let address = config.address().to_string();
        let client = Client::new(parse_bootstrap(&address)?, TIMEOUT, Security::default());
        let runtime = Runtime::new()?;
        node.wait_until(TIMEOUT, || {
            let metadata = runtime.block_on(client.metadata(Some(&[]), false));
            metadata.is_ok_and(|metadata| !metadata.brokers.is_empty())
        })?;
        Ok(Self {
            node,
            worker,
            directory,
            address,
            client: Arc::new(client),
            runtime,
        })
    }

    /// The result of `work`, and the CPU seconds that the broker used meanwhile.
    pub(crate) fn cpu_during<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<(T, f64)> {
        let before = self.node.pid().usage()?.cpu_seconds;
        let done = work()?;
        Ok((done, self.node.pid().usage()?.cpu_seconds - before))
    }

    /// Returns the size of the record batches in the topics of jobs and tables.
    pub(crate) fn stored_bytes(&self) -> Result<usize> {
        self.runtime.block_on(async {
            let mut bytes = 0;
            let topics = self.client.metadata(None, false).await?.topics.into_iter();
            for topic in topics.filter(|it| !it.is_internal) {
                let name = topic.name.map(String::from).unwrap_or_default();
                for partition in 0..topic.partitions.len() as i32 {
                    let mut fetcher = self.reader_of(&name, &[partition]).fetcher;
                    while let Some(fetched) = fetcher.poll().await?.pop() {
                        bytes += fetched
                            .batches
                            .iter()
                            .map(|it| it.bytes().len())
                            .sum::<usize>();
                        if fetched.next_offset >= fetched.end_offset {
                            break;
                        }
                    }
                }
            }
            Ok(bytes)
        })
    }

    pub(crate) fn create(&self, name: &str) -> Result {
        self.runtime.block_on(self.client.ensure_topic(&NewTopic {
            name,
            partitions: Some(PARTITIONS.len() as i32),
            replication_factor: None,
            configs: &[],
        }))?;
        Ok(())
    }

    pub(crate) fn delete(&self, topic: &str) -> Result {
        self.runtime.block_on(self.client.delete_topic(topic))?;
        Ok(())
    }

    /// Creates the topic if it does not exist.
    pub(crate) fn writer<'a>(&'a self, topic: &'a str) -> Result<Writer<'a>> {
        self.create(topic)?;
        let producer = Producer::idempotent(Arc::clone(&self.client));
        Ok(Writer {
            producer: self.runtime.block_on(producer)?,
            runtime: &self.runtime,
            topic,
        })
    }

    /// Reads committed records from the start.
    pub(crate) fn reader(&self, topic: &str) -> Reader<'_> {
        self.reader_of(topic, &PARTITIONS)
    }

    pub(crate) fn reader_of(&self, topic: &str, partitions: &[i32]) -> Reader<'_> {
        let mut fetcher = Fetcher::new(Arc::clone(&self.client), FetcherConfig::default());
        for &partition in partitions {
            fetcher.seek(TopicPartition::new(topic, partition), 0);
        }
        Reader {
            runtime: &self.runtime,
            fetcher,
            offsets: 0,
        }
    }

    /// Visits all committed records of a topic that is no longer written.
    pub(crate) fn read_all(&self, topic: &str, visit: impl FnMut(Record<'_>)) -> Result {
        self.read_partitions(topic, &PARTITIONS, visit)
    }

    pub(crate) fn read_partitions(
        &self,
        topic: &str,
        partitions: &[i32],
        mut visit: impl FnMut(Record<'_>),
    ) -> Result {
        let ends = self
            .client
            .list_offsets(topic, partitions, OffsetAt::Latest);
        let ends = self.runtime.block_on(ends)?;
        let mut offsets = 0;
        for (_, end) in ends {
            offsets += end.ok_or("a partition has no end offset")?;
        }
        let mut reader = self.reader_of(topic, partitions);
        while reader.offsets < offsets {
            reader.poll(&mut visit)?;
        }
        Ok(())
    }
}

pub(crate) struct Writer<'a> {
    runtime: &'a Runtime,
    producer: Producer,
    topic: &'a str,
}

impl Writer<'_> {
    pub(crate) fn write(&mut self, messages: impl Iterator<Item = Message>) -> Result {
        let timestamp = Timestamp(UNIX_EPOCH.elapsed()?.as_millis() as i64);
        let mut messages = messages.peekable();
        while messages.peek().is_some() {
            let mut writers = PARTITIONS.map(|_| BatchWriter::new(BATCH_BYTES));
            for (choice, value) in messages.by_ref().take(RECORDS_PER_SEND) {
                writers[choice as usize % PARTITIONS.len()].push(&NewRecord {
                    timestamp,
                    key: None,
                    value: Some(value.as_bytes()),
                    headers: &[],
                });
            }
            let mut batches = Vec::new();
            for (partition, mut writer) in PARTITIONS.into_iter().zip(writers) {
                for batch in writer.finish(Compression::None)? {
                    batches.push((TopicPartition::new(self.topic, partition), batch));
                }
            }
            self.runtime.block_on(self.producer.send(batches))?;
        }
        Ok(())
    }
}

pub(crate) struct Reader<'a> {
    runtime: &'a Runtime,
    fetcher: Fetcher,
    /// The sum of the partitions' positions.
    offsets: i64,
}

impl Reader<'_> {
    /// Visits the records of the next response.
    pub(crate) fn poll(&mut self, mut visit: impl FnMut(Record<'_>)) -> Result {
        let polled = self
            .runtime
            .block_on(async { tokio::time::timeout(TIMEOUT, self.fetcher.poll()).await });
        for fetched in polled.map_err(|_| format!("no result within {TIMEOUT:?}"))?? {
            self.offsets += fetched.next_offset - fetched.offset;
            fetched.for_each(|record| -> Result {
                visit(record);
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Visits values as they arrive, until there have been at least `count`.
    pub(crate) fn take(&mut self, mut count: u64, mut visit: impl FnMut(&[u8])) -> Result {
        while count > 0 {
            self.poll(|record| {
                count = count.saturating_sub(1);
                visit(record.value.unwrap_or_default());
            })?;
        }
        Ok(())
    }
}
