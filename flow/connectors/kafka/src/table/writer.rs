//! The options with which a table writes topics, and how its records join an epoch.

use std::sync::Arc;

use flow_model::Options;
use flow_state::Result;
use flow_state::epoch::{Epoch, Route};
use thalweg_client::{Client, NewTopic};
use thalweg_model::compression::Compression;
use tokio::runtime::Handle;

use crate::client::{self as kafka, Spread, TopicWriter};

/// The option with which a sink fails if its topic does not exist.
pub const NEEDS_TOPIC: &str = "sink.needs-topic";

/// The validated options for writing a table.
#[derive(Clone, Copy)]
pub(super) struct WriterOptions {
    topic: kafka::WriterOptions,
    spread: Spread,
    needs_topic: bool,
}

impl WriterOptions {
    pub(super) fn parse(options: &Options, is_upsert: bool) -> Result<Self, String> {
        let partitioners: &[_] = if is_upsert {
            &["default"]
        } else {
            &["default", "fixed", "round-robin"]
        };
        let partitioner = options.choice("sink.partitioner", partitioners)?;
        let codec = options.choice(
            "properties.compression.type",
            &["none", "gzip", "snappy", "lz4", "zstd"],
        )?;

        Ok(Self {
            topic: kafka::WriterOptions {
                partition: (partitioner == "fixed").then_some(0),
                compression: Compression::ALL.into_iter().find(|it| it.name() == codec),
                batch_bytes: None,
            },
            spread: match partitioner {
                "round-robin" => Spread::RoundRobin,
                _ => Spread::Sticky,
            },
            needs_topic: options.flag(NEEDS_TOPIC, false)?,
        })
    }

    /// Creates the topic with `configs` and the broker's defaults if it does not exist, unless the
    /// table [needs it](NEEDS_TOPIC).
    pub(super) fn open(
        self,
        runtime: &Handle,
        client: &Arc<Client>,
        name: &str,
        configs: &[(&str, &str)],
    ) -> Result<TopicWriter> {
        let topic = match self.needs_topic {
            true => runtime
                .block_on(client.find_topic(name))?
                .ok_or_else(|| format!("topic '{name}' does not exist"))?,
            false => runtime.block_on(client.ensure_topic(&NewTopic {
                name,
                partitions: None,
                replication_factor: None,
                configs,
            }))?,
        };
        let writer = runtime.block_on(TopicWriter::for_topic(client, &topic, self.topic))?;
        Ok(writer.spread(self.spread, fastrand::u16(..)))
    }
}

/// Adds a writer's records to an epoch.
pub(super) fn flush(writer: &mut TopicWriter, route: &Route, epoch: &mut Epoch) -> Result<()> {
    let batches = writer.take()?;
    if !batches.is_empty() {
        epoch.batches.push((route.clone(), batches));
    }
    Ok(())
}
