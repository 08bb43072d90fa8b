//! `thalweg topic describe`.

use clap::Args;
use serde::Serialize;
use thalweg_client::transforms::TransformStatus;
use thalweg_model::{Timestamp, Uuid};
use thalweg_wire::messages::describe_compaction_response::CompactedPartition;

use crate::client::{OffsetAt, Partition};
use crate::commands::checks::{Failures, existing_topic};
use crate::commands::settings::{self, Kind, Setting};
use crate::failure::Failure;
use crate::output::{Format, Row, list};
use crate::session::Session;
use crate::time_text::show_time;

/// Arguments of `thalweg topic describe`.
#[derive(Args, Debug)]
pub(crate) struct DescribeArgs {
    /// Topic names
    #[arg(required = true)]
    names: Vec<String>,
    /// Show all configs, including defaults
    #[arg(long)]
    all_configs: bool,
}

#[derive(Serialize)]
struct TopicDescription {
    name: String,
    #[serde(serialize_with = "crate::record::as_text")]
    id: Uuid,
    internal: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    view_of: Option<String>,
    partitions: Vec<PartitionRow>,
    /// One row for each compacted partition.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    compaction: Vec<CompactionRow>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    transforms: Vec<TransformStatus>,
    configs: Vec<Setting>,
}

#[derive(Serialize)]
struct PartitionRow {
    partition: i32,
    leader: Option<i32>,
    leader_epoch: i32,
    replicas: Vec<i32>,
    in_sync: Vec<i32>,
    offline: Vec<i32>,
    start_offset: Option<i64>,
    end_offset: Option<i64>,
}

impl Row for PartitionRow {
    const HEADERS: &'static [&'static str] = &[
        "PARTITION",
        "LEADER",
        "EPOCH",
        "REPLICAS",
        "IN SYNC",
        "OFFLINE",
        "START",
        "END",
    ];

    fn cells(&self) -> Vec<String> {
        let number = |value: Option<i64>| value.map_or_else(|| "-".to_owned(), |v| v.to_string());
        vec![
            self.partition.to_string(),
            number(self.leader.map(i64::from)),
            self.leader_epoch.to_string(),
            list(&self.replicas),
            list(&self.in_sync),
            list(&self.offline),
            number(self.start_offset),
            number(self.end_offset),
        ]
    }
}

/// The compaction progress of a partition.
#[derive(Serialize)]
struct CompactionRow {
    partition: i32,
    /// `None` if the partition was never compacted.
    last_compacted: Option<String>,
    compacted_to: i64,
    dirty_bytes: i64,
    reclaimed_bytes: i64,
}

impl CompactionRow {
    fn new(partition: &CompactedPartition) -> Self {
        let last = Timestamp(partition.last_pass_ms);
        Self {
            partition: partition.partition_index,
            last_compacted: (last != Timestamp::NONE).then(|| show_time(last)),
            compacted_to: partition.compacted_to,
            dirty_bytes: partition.dirty_bytes,
            reclaimed_bytes: partition.reclaimed_bytes,
        }
    }
}

impl Row for CompactionRow {
    const HEADERS: &'static [&'static str] = &[
        "PARTITION",
        "LAST COMPACTED",
        "UP TO",
        "DIRTY BYTES",
        "RECLAIMED BYTES",
    ];

    fn cells(&self) -> Vec<String> {
        vec![
            self.partition.to_string(),
            self.last_compacted
                .clone()
                .unwrap_or_else(|| "never".to_owned()),
            self.compacted_to.to_string(),
            self.dirty_bytes.to_string(),
            self.reclaimed_bytes.to_string(),
        ]
    }
}

impl Row for TransformStatus {
    const HEADERS: &'static [&'static str] = &[
        "TRANSFORM",
        "READ",
        "PASSED",
        "FILTERED",
        "FAILED",
        "LAST ERROR",
    ];

    fn cells(&self) -> Vec<String> {
        let last_error = match (self.last_error_ms, &self.last_error) {
            (Some(at), Some(text)) => format!("{} {text}", show_time(Timestamp(at))),
            (None, _) | (_, None) => "-".to_owned(),
        };
        vec![
            self.kind.clone(),
            self.read.to_string(),
            self.passed.to_string(),
            self.filtered.to_string(),
            self.failed.to_string(),
            last_error,
        ]
    }
}

pub(crate) async fn execute(session: &mut Session, args: &DescribeArgs) -> Result<(), Failure> {
    let mut all = Vec::new();
    let mut failures = Failures::default();
    for name in &args.names {
        match describe(session, name, args.all_configs).await {
            Ok(described) => all.push(described),
            Err(failure) => failures.add(failure),
        }
    }

    if session.out.format() == Format::Json {
        session.out.json(&all)?;
        return failures.finish(|failure| session.out.failure(&failure));
    }
    for (position, topic) in all.iter().enumerate() {
        if position > 0 {
            session.out.blank_line()?;
        }
        show(session, topic)?;
    }
    failures.finish(|failure| session.out.failure(&failure))
}

async fn describe(
    session: &Session,
    name: &str,
    all_configs: bool,
) -> Result<TopicDescription, Failure> {
    let client = &session.client;
    let topic = existing_topic(client, name).await?;
    let with_leader = topic.partitions.iter().filter(|p| p.leader.is_some());
    let with_leader: Vec<i32> = with_leader.map(|p| p.index).collect();
    let starts = client
        .list_offsets(name, &with_leader, OffsetAt::Earliest)
        .await?;
    let ends = client
        .list_offsets(name, &with_leader, OffsetAt::Latest)
        .await?;
    let row = |partition: &Partition| PartitionRow {
        partition: partition.index,
        leader: partition.leader,
        leader_epoch: partition.epoch,
        replicas: partition.replicas.clone(),
        in_sync: partition.isr.clone(),
        offline: partition.offline.clone(),
        start_offset: starts.get(&partition.index).copied().flatten(),
        end_offset: ends.get(&partition.index).copied().flatten(),
    };

    let compaction = client.compaction(name, &with_leader).await?;
    let mut configs = settings::read(client, Kind::Topic, name, &[]).await?;
    let transforms = if configs.iter().any(Setting::is_transform) {
        client.transform_status(name).await?
    } else {
        Vec::new()
    };
    if !all_configs {
        configs.retain(|setting| setting.source() == "topic");
    }

    Ok(TopicDescription {
        name: topic.name.clone(),
        id: topic.id,
        internal: topic.internal,
        view_of: settings::view_sources(client, [name]).await?.remove(name),
        partitions: topic.partitions.iter().map(row).collect(),
        compaction: compaction.values().map(CompactionRow::new).collect(),
        transforms,
        configs,
    })
}

fn show(session: &mut Session, topic: &TopicDescription) -> Result<(), Failure> {
    let out = &mut session.out;
    let mut facts = vec![
        ("topic", topic.name.clone()),
        ("id", topic.id.to_string()),
        ("partitions", topic.partitions.len().to_string()),
        (
            "internal",
            if topic.internal { "yes" } else { "no" }.to_owned(),
        ),
    ];
    facts.extend(topic.view_of.clone().map(|source| ("view of", source)));
    out.key_values(&facts)?;
    out.blank_line()?;
    out.rows(&topic.partitions)?;
    if !topic.compaction.is_empty() {
        out.blank_line()?;
        out.rows(&topic.compaction)?;
    }
    if let Some(first) = topic.transforms.first() {
        out.blank_line()?;
        out.rows(&topic.transforms)?;
        if !first.missing_brokers.is_empty() {
            out.notice(format!(
                "The counts lack these brokers, which did not report: {}",
                list(&first.missing_brokers)
            ));
        }
    }
    if !topic.configs.is_empty() {
        out.blank_line()?;
        out.rows(&topic.configs)?;
    }
    Ok(())
}
