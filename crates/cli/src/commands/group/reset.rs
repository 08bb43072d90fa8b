//! `thalweg group reset-offsets`.

use std::collections::BTreeMap;

use clap::{ArgGroup, Args};
use serde::Serialize;

use super::offsets::{self, Committer, Offsets};
use super::{list, shares, state};
use crate::client::{Bounds, Client, ClientError, OffsetAt};
use crate::clock;
use crate::commands::checks::{existing_topic, select_partitions};
use crate::failure::Failure;
use crate::output::Row;
use crate::session::Session;
use crate::time_text::{TimeSpec, parse_time};

/// Arguments of `thalweg group reset-offsets`.
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("where").required(true).args(["topic", "all_topics"]))]
pub(crate) struct ResetArgs {
    /// Group ID
    group: String,
    /// A topic, or some partitions of it as TOPIC:0,1; may be repeated
    #[arg(long, value_name = "TOPIC[:PARTITIONS]", value_parser = selection)]
    topic: Vec<Selection>,
    /// All topics for which the group has committed offsets
    #[arg(long)]
    all_topics: bool,
    #[command(flatten)]
    target: Target,
    /// Only show the new offsets; this is the default
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,
    /// Commit the new offsets
    #[arg(long)]
    execute: bool,
    /// Do not ask for confirmation before creating a group
    #[arg(short, long)]
    yes: bool,
}

#[derive(Args, Clone, Copy, Debug)]
#[group(required = true, multiple = false)]
struct Target {
    /// Reset to the earliest offset
    #[arg(long)]
    to_earliest: bool,
    /// Reset to the latest offset
    #[arg(long)]
    to_latest: bool,
    /// Reset to this offset, or to the nearest one in range
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    to_offset: Option<i64>,
    /// Reset to the first record with this timestamp or a later one
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    to_datetime: Option<TimeSpec>,
    /// Shift the offsets by this number, which may be negative
    #[arg(long, value_name = "RECORDS", allow_negative_numbers = true)]
    shift_by: Option<i64>,
}

/// A topic and some of its partitions; an empty list selects all.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Selection {
    topic: String,
    partitions: Vec<i32>,
}

fn selection(text: &str) -> Result<Selection, String> {
    let (topic, partitions) = match text.split_once(':') {
        None => (text, Vec::new()),
        Some((topic, list)) => {
            let numbers = list.split(',').map(|part| part.trim().parse::<i32>());
            let numbers: Result<Vec<i32>, _> = numbers.collect();
            (
                topic,
                numbers.map_err(|error| format!("invalid partition list '{list}': {error}"))?,
            )
        }
    };
    if topic.is_empty() {
        return Err("expected TOPIC or TOPIC:0,1".to_owned());
    }
    Ok(Selection {
        topic: topic.to_owned(),
        partitions,
    })
}

#[derive(Serialize)]
struct ResetRow {
    topic: String,
    partition: i32,
    before: Option<i64>,
    after: i64,
    done: bool,
}

impl Row for ResetRow {
    const HEADERS: &'static [&'static str] = &["TOPIC", "PARTITION", "BEFORE", "AFTER"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.topic.clone(),
            self.partition.to_string(),
            self.before
                .map_or_else(|| "-".to_owned(), |before| before.to_string()),
            self.after.to_string(),
        ]
    }
}

pub(crate) async fn execute(session: &mut Session, args: &ResetArgs) -> Result<(), Failure> {
    let client = &session.client;
    let group = args.group.as_str();
    let known = state::describe(client, group).await?;
    let share = if known.is_unknown() {
        shares::state(client, group).await?
    } else {
        None
    };
    let is_share_group = share.is_some();
    let state = share.unwrap_or(known);
    if !state.is_idle() {
        let count = state.members.len();
        return Err(Failure::new(format!("cannot reset the offsets of group '{group}'"))
            .why(format!(
                "the group is active (members: {count})"
            ))
            .fix(format!(
                "stop its consumers first; `thalweg group describe {group} --members` names them"
            )));
    }

    let before = if is_share_group {
        share_start_offsets(client, group).await?
    } else {
        offsets::fetch(client, group, None).await?
    };
    let fresh = state.is_unknown() && before.is_empty();
    let similar = if fresh {
        list::similar(client, group).await
    } else {
        None
    };

    let chosen = partitions_to_reset(client, args, &before).await?;
    let mut after = Offsets::new();
    for (topic, partitions) in &chosen {
        let new_offsets =
            targets(client, topic, partitions, args.target, before.get(topic)).await?;
        after.insert(topic.clone(), new_offsets);
    }
    if args.execute {
        if let Some(similar) = &similar {
            let prompt =
                format!("Group '{group}' does not exist, but '{similar}' does. Create '{group}'?");
            session.out.ask(args.yes, &prompt)?;
        }
        if is_share_group {
            shares::alter_offsets(client, group, &after).await?;
        } else {
            commit(client, group, &after).await?;
        }
    }

    let mut rows = Vec::new();
    for (topic, partitions) in after {
        for (partition, after) in partitions {
            let before = before.get(&topic).and_then(|all| all.get(&partition));
            rows.push(ResetRow {
                topic: topic.clone(),
                partition,
                before: before.copied(),
                after,
                done: args.execute,
            });
        }
    }

    session.out.rows(&rows)?;
    if fresh {
        let verb = if args.execute { "is" } else { "would be" };
        let suggestion = similar.map(|similar| format!("; did you mean '{similar}'?"));
        let suggestion = suggestion.unwrap_or_default();
        session
            .out
            .notice(format!("Group '{group}' {verb} new{suggestion}"));
    }
    if !args.execute {
        session
            .out
            .notice("Dry run: pass --execute to commit these offsets.");
    }
    Ok(())
}

async fn commit(client: &Client, group: &str, offsets: &Offsets) -> Result<(), ClientError> {
    let coordinator = client.coordinator(group).await?;
    let connection = client.broker(coordinator).await?;
    let non_member = Committer {
        group,
        generation: -1,
        member_id: "",
    };
    offsets::commit(&connection, non_member, offsets).await
}

/// A share group's start offsets in the partitions that it has consumed.
async fn share_start_offsets(client: &Client, group: &str) -> Result<Offsets, ClientError> {
    let topics = shares::describe_offsets(client, group).await?.into_iter();
    let starts = topics.map(|(topic, partitions)| {
        let known = partitions.into_iter();
        let known = known.filter_map(|(partition, progress)| Some((partition, progress.start?)));
        (topic, known.collect())
    });
    Ok(starts.collect())
}

async fn partitions_to_reset(
    client: &Client,
    args: &ResetArgs,
    before: &Offsets,
) -> Result<BTreeMap<String, Vec<i32>>, Failure> {
    let mut chosen: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    if args.all_topics {
        for (topic, partitions) in before {
            chosen.insert(topic.clone(), partitions.keys().copied().collect());
        }
        if chosen.is_empty() {
            return Err(
                Failure::new(format!("group '{}' has no committed offsets", args.group))
                    .fix("name topics with --topic"),
            );
        }
    }
    for selection in &args.topic {
        let topic = existing_topic(client, &selection.topic).await?;
        let partitions = select_partitions(&topic, &selection.partitions)?;
        chosen
            .entry(selection.topic.clone())
            .or_default()
            .extend(partitions);
    }
    Ok(chosen)
}

/// The new offset of each partition, clamped to its log.
async fn targets(
    client: &Client,
    topic: &str,
    partitions: &[i32],
    target: Target,
    before: Option<&BTreeMap<i32, i64>>,
) -> Result<BTreeMap<i32, i64>, Failure> {
    let bounds = client.bounds(topic, partitions).await?;
    let timed = match target.to_datetime {
        Some(time) => {
            let time = OffsetAt::Time(time.resolve(clock::now()));
            client.list_offsets(topic, partitions, time).await?
        }
        None => BTreeMap::new(),
    };
    let mut new_offsets = BTreeMap::new();
    for (partition, Bounds { start, end }) in bounds {
        let current = before.and_then(|all| all.get(&partition)).copied();
        let time = timed.get(&partition).copied().flatten();
        new_offsets.insert(partition, target.offset(start, end, current, time));
    }
    Ok(new_offsets)
}

impl Target {
    fn offset(self, start: i64, end: i64, current: Option<i64>, time: Option<i64>) -> i64 {
        let wanted = if self.to_earliest {
            start
        } else if self.to_latest {
            end
        } else if let Some(offset) = self.to_offset {
            offset
        } else if let Some(records) = self.shift_by {
            current.unwrap_or(start).saturating_add(records)
        } else {
            // If all records are older than the timestamp, reset to the end.
            time.unwrap_or(end)
        };
        wanted.clamp(start, end.max(start))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONE: Target = Target {
        to_earliest: false,
        to_latest: false,
        to_offset: None,
        to_datetime: None,
        shift_by: None,
    };

    #[test]
    fn targets_are_clamped_to_the_log() {
        let offset = |target: Target| target.offset(10, 20, Some(15), None);
        assert_eq!(
            offset(Target {
                to_earliest: true,
                ..NONE
            }),
            10
        );
        assert_eq!(
            offset(Target {
                to_latest: true,
                ..NONE
            }),
            20
        );
        assert_eq!(
            offset(Target {
                to_offset: Some(3),
                ..NONE
            }),
            10
        );
        assert_eq!(
            offset(Target {
                to_offset: Some(12),
                ..NONE
            }),
            12
        );
        assert_eq!(
            offset(Target {
                shift_by: Some(-2),
                ..NONE
            }),
            13
        );
        assert_eq!(
            offset(Target {
                shift_by: Some(99),
                ..NONE
            }),
            20
        );
        let timed = Target {
            to_datetime: Some(TimeSpec::Ago(1)),
            ..NONE
        };
        assert_eq!(timed.offset(10, 20, None, Some(17)), 17);
        assert_eq!(timed.offset(10, 20, None, None), 20);
    }

    #[test]
    fn selections_name_topics_and_partitions() {
        let some = |topic: &str, partitions: &[i32]| {
            Ok(Selection {
                topic: topic.to_owned(),
                partitions: partitions.to_vec(),
            })
        };
        assert_eq!(selection("t"), some("t", &[]));
        assert_eq!(selection("t:0, 2"), some("t", &[0, 2]));
        for bad in ["", ":1", "t:", "t:x"] {
            assert!(selection(bad).is_err(), "{bad:?}");
        }
    }
}
