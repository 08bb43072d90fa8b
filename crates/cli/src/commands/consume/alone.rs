//! Reading without a group.

use std::collections::BTreeMap;

use super::added::AddedPartitions;
use super::positions::{Position, Positions};
use super::printer::Printer;
use super::reader::Reader;
use super::start_at::StartAt;
use crate::client::{Client, ClientError, OffsetAt, Topic, TopicPartition};
use crate::clock;
use crate::commands::answers::{chosen_partitions, existing_topic};
use crate::commands::interrupt::Interrupt;
use crate::failure::Failure;
use crate::output::{Output, Progress, counted};
use crate::session::Session;
use crate::time_text::TimeSpec;

/// What is read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Plan<'a> {
    pub(super) topics: &'a [String],
    pub(super) partitions: &'a [i32],
    pub(super) start: StartAt,
    /// Where reading ends, if not at the end.
    pub(super) until: Option<TimeSpec>,
    /// Whether records of open and aborted transactions are left out.
    pub(super) committed: bool,
    pub(super) follow: bool,
}

/// Reads until the end, or for ever.
pub(super) async fn run(
    session: &mut Session,
    plan: Plan<'_>,
    printer: &mut Printer,
) -> Result<(), Failure> {
    let Session { client, out, .. } = session;
    let (mut positions, mut followed) = (Vec::new(), Vec::new());
    for name in plan.topics {
        let topic = existing_topic(client, name).await?;
        positions.extend(ranges(client, out, plan, &topic).await?);
        if plan.follow && plan.partitions.is_empty() {
            followed.push(topic);
        }
    }
    let mut added = AddedPartitions::watch(client, &followed);
    if plan.follow && out.notices_on_terminal() {
        out.notice("Waiting for new records; press Ctrl-C to stop. Use --from-beginning to read existing records.");
    }
    printer.begin(out)?;
    let mut reader = Reader::new(client, plan.committed, Positions::new(positions));
    // Records on the terminal are progress enough.
    let progress = Progress::start(out, "consumed", out.is_terminal());
    let mut interrupt = Interrupt::listen()?;
    let mut interrupted = false;
    while !interrupted && !printer.is_full() && !reader.is_finished() {
        tokio::select! {
            arrived = reader.next(out) => {
                let arrived = match arrived {
                    Ok(arrived) => arrived,
                    Err(failure) if printer.printed() > 0 => {
                        return Err(failure.but(left_off(printer, reader.positions())));
                    }
                    Err(failure) => return Err(failure),
                };
                let before = printer.printed();
                reader.print(&arrived, out, printer).await?;
                progress.add(printer.printed() - before);
            }
            partitions = added.next() => reader.add(partitions),
            () = interrupt.wait() => interrupted = true,
        }
    }
    drop(progress);
    if printer.printed() == 0 && !plan.follow && out.notices_on_terminal() {
        out.notice("No records found.");
    }
    if interrupted && (!plan.follow || printer.lacks_some()) {
        let failure = Failure::new("interrupted by a signal before all records were consumed");
        return Err(failure.but(left_off(printer, reader.positions())));
    }
    reader.finish()
}

/// The start and stop offsets in one topic.
async fn ranges(
    client: &Client,
    out: &mut Output,
    plan: Plan<'_>,
    topic: &Topic,
) -> Result<Vec<(TopicPartition, Position)>, Failure> {
    let name = topic.name.as_str();
    let partitions = chosen_partitions(topic, plan.partitions)?;
    let bounds = client.bounds(name, &partitions).await?;
    for (&partition, &bounds) in &bounds {
        if let Some(notice) = plan.start.elsewhere(partition, bounds) {
            out.notice(format!("topic '{name}' {notice}"));
        }
    }
    let starts = plan.start.resolve(client, name, &bounds).await?;
    let stops = stops(client, plan, name, &partitions).await?;
    let position = |(partition, next)| {
        let end = bounds.get(&partition).map(|bounds| bounds.end);
        let until = stops.get(&partition).copied().flatten();
        let stop = until.or(end).filter(|_| !plan.follow);
        (
            TopicPartition::new(name, partition),
            Position { next, stop },
        )
    };
    Ok(starts.into_iter().map(position).collect())
}

/// Where reading ends before the end: at a time, or where a transaction is open.
async fn stops(
    client: &Client,
    plan: Plan<'_>,
    topic: &str,
    partitions: &[i32],
) -> Result<BTreeMap<i32, Option<i64>>, ClientError> {
    let stable = if plan.committed {
        let stable = OffsetAt::LastStable;
        client.list_offsets(topic, partitions, stable).await?
    } else {
        BTreeMap::new()
    };
    let Some(time) = plan.until else {
        return Ok(stable);
    };
    let time = OffsetAt::Time(time.resolve(clock::now()));
    let mut stops = client.list_offsets(topic, partitions, time).await?;
    for (partition, stop) in &mut stops {
        let stable = stable.get(partition).copied().flatten();
        *stop = (*stop).into_iter().chain(stable).min();
    }
    Ok(stops)
}

/// How much was written, and how to go on.
fn left_off(printer: &Printer, positions: &Positions) -> String {
    let written = i64::try_from(printer.printed()).unwrap_or(i64::MAX);
    let written = format!("{} written", counted(written, "record"));
    let mut left = positions.offsets().into_iter();
    match (left.next(), left.next()) {
        (Some((TopicPartition { partition, .. }, next)), None) => {
            format!("{written}; resume with --partition {partition} --offset {next}")
        }
        _ => written,
    }
}
