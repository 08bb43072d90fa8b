//! `kafka-source`: copies a topic of another cluster, with keys, headers and timestamps.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use async_trait::async_trait;
use flow_connector_api::source::{Chunk, Output, Positions, Source};
use flow_connector_api::source_host::Host;
use flow_connector_api::values::{Size, Text};
use flow_connector_api::{Context, Endpoint, Result};
use serde::Deserialize;
use thalweg_client::{OffsetAt, Offsets, TopicPartition, parse_bootstrap};
use tokio::sync::watch;

use crate::client::{
    self as kafka, ClientOptions, Partitions, ReaderOptions, Recovery, Start, Tls, TopicReader,
};

/// The section `kafka` of a `kafka-source`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Kafka {
    url: Text,
    topic: Option<String>,
    group: Option<String>,
    #[serde(default)]
    partition: Partitions,
    fetch_max_bytes_per_partition: Option<Size>,
    #[serde(default)]
    options: ClientOptions,
    security: Option<Tls>,
    /// Whether other consumers have used the group. It is then left alone after a reconnect too.
    #[serde(skip)]
    is_group_shared: AtomicBool,
}

impl Endpoint for Kafka {
    fn guarantee(&self) -> &'static str {
        "exactly once"
    }

    fn subject(&self) -> Option<String> {
        self.topic.as_ref().map(|name| format!("topic '{name}'"))
    }

    fn check(&self) -> Result<(), String> {
        self.url.check(parse_bootstrap)
    }
}

#[async_trait(?Send)]
impl Source for Kafka {
    async fn read(
        &self,
        _: &dyn Host,
        context: &Context,
        mut positions: Positions,
        output: &Output,
    ) -> Result<()> {
        let client = kafka::connect(context, &self.url, &self.options, self.security.as_ref())?;
        let topic = self.topic.as_deref().unwrap_or(&context.topic);
        if let Some(group) = self.group.as_ref().filter(|_| positions.is_empty()) {
            let mut offsets = client.committed_offsets(group).await?;
            offsets.retain(|at, _| *at.topic == *topic);
            let named = offsets.into_iter();
            positions.extend(named.map(|(at, offset)| (at.partition.to_string(), offset.into())));
        }
        let options = ReaderOptions {
            partitions: self.partition.clone(),
            start: Start::FromBeginning(0),
            fetch_bytes: Size::fetch_bytes(self.fetch_max_bytes_per_partition),
        };
        let recovery = Recovery {
            rewinds: true,
            reset: context.continues_after_gap.then_some(OffsetAt::Earliest),
        };
        let mut reader = TopicReader::open(&client, topic, &options, &positions, recovery).await?;
        context.refuse_loop(topic, &reader.id)?;
        let mut first = Chunk::default().at(kafka::TOPIC_ID, &reader.id);
        for (partition, offset) in reader.starts.clone() {
            reader.seek(partition, offset);
            first = first.at(partition.to_string(), offset);
        }
        output.send(first).await;
        output.set_connected();

        let (committed, changes) = watch::channel(Offsets::new());
        let copying = async {
            loop {
                for polled in reader.poll().await? {
                    let (at, next) = (
                        TopicPartition::new(topic, polled.partition),
                        polled.next_offset,
                    );
                    let mut chunk = Chunk::new(format!("{at} offset"), polled.records);
                    let epoch = kafka::epoch_position(at.partition, next, &polled.leader_epochs);
                    chunk.positions.push(epoch);
                    let (chunk, committed) =
                        (chunk.at(at.partition.to_string(), next), committed.clone());
                    let note =
                        move |_| committed.send_modify(|offsets| offsets.extend([(at, next)]));
                    output.send(chunk.then(note)).await;
                }
                for warning in reader.take_warnings() {
                    context.log(warning);
                }
                output.set_lag(reader.lag());
            }
        };
        // The group only shows the lag. The connector resumes from its own positions.
        let reporting = async {
            let group = self.group.as_ref();
            if let Some(group) = group.filter(|_| !self.is_group_shared.load(Relaxed)) {
                let warn = |warning| context.log(warning);
                let is_shared = kafka::report_offsets(&client, group, changes, warn)
                    .await
                    .is_some();
                self.is_group_shared.store(is_shared, Relaxed);
            }
            std::future::pending().await
        };
        tokio::select! {
            result = copying => result,
            result = reporting => result,
        }
    }
}
