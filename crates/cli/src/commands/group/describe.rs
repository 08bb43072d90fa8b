//! `thalweg group describe`.

use clap::Args;
use serde::Serialize;

use super::lag;
use super::state::MemberState;
use crate::client::groups::lag::{GroupLag, PartitionLag};
use crate::failure::Failure;
use crate::output::{Format, Row, list};
use crate::session::Session;

/// Arguments of `thalweg group describe`.
#[derive(Args, Debug)]
pub(crate) struct DescribeArgs {
    /// Group IDs
    #[arg(required_unless_present = "all", conflicts_with = "all")]
    names: Vec<String>,
    /// Describe all groups
    #[arg(long)]
    all: bool,
    /// Also list the members and their assignments
    #[arg(long)]
    members: bool,
}

#[derive(Serialize)]
struct Described {
    group: String,
    state: String,
    protocol: String,
    coordinator: i32,
    total_lag: Option<i64>,
    offsets: Vec<PartitionLag>,
    members: Vec<MemberState>,
}

impl Row for PartitionLag {
    const HEADS: &'static [&'static str] = &[
        "TOPIC",
        "PARTITION",
        "COMMITTED",
        "END",
        "LAG",
        "CLIENT",
        "HOST",
    ];

    fn cells(&self) -> Vec<String> {
        let number = |value: Option<i64>| value.map_or_else(|| "-".to_owned(), |v| v.to_string());
        let text = |value: &Option<String>| value.clone().unwrap_or_else(|| "-".to_owned());
        vec![
            self.topic.clone(),
            self.partition.to_string(),
            number(self.committed),
            number(self.end),
            number(self.lag),
            text(&self.client_id),
            text(&self.host),
        ]
    }
}

impl Row for MemberState {
    const HEADS: &'static [&'static str] = &["MEMBER", "INSTANCE", "CLIENT", "HOST", "PARTITIONS"];

    fn cells(&self) -> Vec<String> {
        let shares = self.partitions.iter();
        let shares = shares.map(|(topic, partitions)| format!("{topic}:{}", list(partitions)));
        let shares: Vec<String> = shares.collect();
        vec![
            self.member_id.clone(),
            self.instance_id.clone().unwrap_or_else(|| "-".to_owned()),
            self.client_id.clone(),
            self.host.clone(),
            if shares.is_empty() {
                "-".to_owned()
            } else {
                shares.join(" ")
            },
        ]
    }
}

/// Runs the command.
pub(crate) async fn execute(session: &mut Session, args: &DescribeArgs) -> Result<(), Failure> {
    let (found, failed) = lag::of_groups(&session.client, &args.names).await?;
    let all: Vec<Described> = found.into_iter().map(Described::of).collect();
    if session.out.format() == Format::Json {
        session.out.json(&all)?;
        return failed.outcome(|failure| session.out.failure(&failure));
    }
    for (position, group) in all.iter().enumerate() {
        if position > 0 {
            session.out.gap()?;
        }
        show(session, group, args.members)?;
    }
    failed.outcome(|failure| session.out.failure(&failure))
}

impl Described {
    fn of(group: GroupLag) -> Self {
        Self {
            total_lag: group.total(),
            group: group.name,
            state: group.state.state,
            protocol: group.state.protocol,
            coordinator: group.state.coordinator,
            offsets: group.partitions,
            members: group.state.members,
        }
    }
}

fn show(session: &mut Session, group: &Described, members: bool) -> Result<(), Failure> {
    let out = &mut session.out;
    let lag = group.total_lag.map(|lag| lag.to_string());
    let lag = lag.unwrap_or_default();
    let or_dash = |text: &str| if text.is_empty() { "-" } else { text }.to_owned();
    out.facts(&[
        ("group", group.group.clone()),
        ("state", group.state.clone()),
        ("protocol", or_dash(&group.protocol)),
        ("coordinator", group.coordinator.to_string()),
        ("members", group.members.len().to_string()),
        ("lag", or_dash(&lag)),
    ])?;
    out.gap()?;
    out.rows(&group.offsets)?;
    if members {
        out.gap()?;
        out.rows(&group.members)?;
    }
    Ok(())
}
