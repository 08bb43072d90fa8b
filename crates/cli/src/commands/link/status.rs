//! `thalweg link status`.

use std::collections::BTreeMap;

use clap::Args;
use serde::Serialize;
use thalweg_wire::messages::DescribeLinksRequest;
use thalweg_wire::messages::describe_links_response::{
    DescribedLink, DescribedMirror, DescribedMirrorPartition,
};

use crate::client::{Client, check_text};
use crate::failure::Failure;
use crate::output::{Format, Row};
use crate::session::Session;

#[derive(Args, Debug)]
pub(super) struct StatusArgs {
    /// Name of the link [default: all]
    name: Option<String>,
}

#[derive(Serialize)]
struct LinkStatus<'a> {
    name: &'a str,
    source_cluster_id: &'a str,
    paused: bool,
    settings: BTreeMap<&'a str, &'a str>,
    notices: Vec<&'a str>,
    topics: Vec<TopicStatus<'a>>,
}

#[derive(Serialize)]
struct TopicStatus<'a> {
    #[serde(skip)]
    link: &'a str,
    name: &'a str,
    state: &'a str,
    lag: Option<i64>,
    percent: Option<i128>,
    time_left_ms: Option<i64>,
    cause: Option<String>,
    partitions: Vec<PartitionStatus>,
}

#[derive(Serialize)]
struct PartitionStatus {
    partition: i32,
    end_offset: Option<i64>,
    source_end_offset: Option<i64>,
    promoted_offset: Option<i64>,
}

impl Row for TopicStatus<'_> {
    const HEADERS: &'static [&'static str] = &[
        "LINK",
        "TOPIC",
        "STATE",
        "LAG",
        "COPIED",
        "TIME LEFT",
        "CAUSE",
    ];

    fn cells(&self) -> Vec<String> {
        let time = |ms: i64| {
            format!(
                "{}:{:02}:{:02}",
                ms / 3_600_000,
                ms / 60_000 % 60,
                ms / 1000 % 60
            )
        };
        let optional = [
            self.lag.map(|lag| lag.to_string()),
            self.percent.map(|percent| format!("{percent}%")),
            self.time_left_ms.map(time),
            self.cause.clone(),
        ];
        let optional = optional
            .into_iter()
            .map(|cell| cell.unwrap_or_else(|| "-".to_owned()));
        [self.link, self.name, self.state]
            .into_iter()
            .map(str::to_owned)
            .chain(optional)
            .collect()
    }
}

/// Names the offsets from which the source has further records, because only the link knows them.
pub(super) async fn warn_of_late_records(session: &mut Session, name: &str) {
    let Ok(link) = describe(&session.client, name, &[]).await else {
        return;
    };
    for topic in &link.topics {
        let partitions = topic.partitions.iter();
        let late: Vec<_> = partitions
            .filter(|it| (0..it.source_end_offset).contains(&it.promoted_offset))
            .map(|it| {
                format!(
                    "partition {} from offset {}",
                    it.partition_index, it.promoted_offset
                )
            })
            .collect();
        if !late.is_empty() {
            session.out.notice(format!(
                "warning: topic '{}' has records at the source beyond its promotion, in {}; unless a rollback wrote \
                 them, they are missing here: see docs/reference/links.md#late-producers",
                topic.name,
                late.join(", ")
            ));
        }
    }
}

fn non_negative(offset: i64) -> Option<i64> {
    (offset >= 0).then_some(offset)
}

/// The number of offsets at the source, and how many of them are not yet copied.
fn size_and_lag(partition: &DescribedMirrorPartition) -> Option<(i64, i64)> {
    let copied =
        non_negative(partition.promoted_offset).or_else(|| non_negative(partition.end_offset))?;
    let (start, end) = (
        partition.source_start_offset.max(0),
        non_negative(partition.source_end_offset)?,
    );
    Some((end - start, (end - copied.max(start)).max(0)))
}

fn topic_status<'a>(link: &'a DescribedLink, mirror: &'a DescribedMirror) -> TopicStatus<'a> {
    let extents: Option<Vec<_>> = mirror.partitions.iter().map(size_and_lag).collect();
    let sums = extents.map(|all| {
        all.iter()
            .fold((0, 0), |sum, extent| (sum.0 + extent.0, sum.1 + extent.1))
    });

    let stopped = mirror
        .partitions
        .iter()
        .find(|partition| !partition.problem.is_empty());
    let problem = stopped.map(|partition| {
        format!(
            "partition {}: {}",
            partition.partition_index, partition.problem
        )
    });
    let state = match mirror.state.as_str() {
        "mirroring" if link.is_paused => "paused",
        "mirroring" if stopped.is_some() => "stopped",
        state => state,
    };

    let lag = sums.map(|(_, lag)| lag);
    TopicStatus {
        link: &link.name,
        name: &mirror.name,
        state,
        lag,
        percent: sums.map(|(all, lag)| {
            (i128::from(all - lag) * 100)
                .checked_div(all.into())
                .unwrap_or(100)
        }),
        time_left_ms: non_negative(mirror.time_left_ms)
            .filter(|_| state == "mirroring" && lag > Some(0)),
        cause: (!mirror.cause.is_empty())
            .then(|| mirror.cause.to_string())
            .or(problem),
        partitions: mirror
            .partitions
            .iter()
            .map(|partition| PartitionStatus {
                partition: partition.partition_index,
                end_offset: non_negative(partition.end_offset),
                source_end_offset: non_negative(partition.source_end_offset),
                promoted_offset: non_negative(partition.promoted_offset),
            })
            .collect(),
    }
}

async fn describe_all(client: &Client, name: Option<&str>) -> Result<Vec<DescribedLink>, Failure> {
    let response = client
        .send(&DescribeLinksRequest {
            name: name.map(Into::into),
        })
        .await?;
    check_text(
        response.error_code,
        response.error_message.as_ref(),
        "cannot describe links",
    )?;
    Ok(response.links)
}

/// Describes one link, limited to `topics` unless that is empty.
pub(super) async fn describe(
    client: &Client,
    name: &str,
    topics: &[String],
) -> Result<DescribedLink, Failure> {
    let mut link = describe_all(client, Some(name))
        .await?
        .pop()
        .unwrap_or_default();
    if let Some(topic) = topics
        .iter()
        .find(|topic| link.topics.iter().all(|mirror| *mirror.name != ***topic))
    {
        return Err(Failure::new(format!(
            "link '{name}' has no topic '{topic}'"
        )));
    }
    link.topics
        .retain(|mirror| topics.is_empty() || topics.iter().any(|topic| *mirror.name == **topic));
    Ok(link)
}

pub(super) async fn execute(session: &mut Session, args: &StatusArgs) -> Result<(), Failure> {
    let described = describe_all(&session.client, args.name.as_deref()).await?;
    let links = described.iter().map(|link| LinkStatus {
        name: &link.name,
        source_cluster_id: &link.source_cluster_id,
        paused: link.is_paused,
        settings: link
            .settings
            .iter()
            .map(|setting| (setting.key.as_str(), setting.value.as_str()))
            .collect(),
        notices: link.notices.iter().map(|notice| &**notice).collect(),
        topics: link
            .topics
            .iter()
            .map(|mirror| topic_status(link, mirror))
            .collect(),
    });

    if session.out.format() == Format::Json {
        return Ok(session.out.json(&links.collect::<Vec<_>>())?);
    }

    let rows: Vec<_> = links.flat_map(|link| link.topics).collect();
    session.out.rows_or(
        &rows,
        "no mirror topics found; start with `thalweg link plan --source HOST:PORT`",
    )?;

    for link in &described {
        if link.topics.is_empty() {
            session
                .out
                .notice(format!("link '{}' has no topics", link.name));
        }
        for notice in &link.notices {
            session
                .out
                .notice(format!("link '{}': {notice}", link.name));
        }
    }
    Ok(())
}
