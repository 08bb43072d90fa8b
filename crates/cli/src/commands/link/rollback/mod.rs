//! `thalweg link rollback`: produces the committed records since a promotion to the source, and
//! translates group offsets.
//!
//! Every partition is checked before anything is written.

mod batches;
mod checkpoint;
mod copy;
mod deletions;
mod divergence;
mod left_behind;
mod offsets;

use std::collections::BTreeMap;
use std::sync::Arc;

use clap::Args;
use serde::Serialize;
use thalweg_link::groups::GroupOffsets;

use self::checkpoint::{Checkpoint, Checkpoints};
use self::copy::Copier;
use self::divergence::Resumption;
use super::CompareArgs;
use super::scan::{bounds, offset};
use super::status::describe;
use crate::client::{Client, OffsetAt, TopicPartition};
use crate::failure::Failure;
use crate::output::{Row, counted};
use crate::session::Session;

#[derive(Args, Debug)]
pub(super) struct RollbackArgs {
    #[command(flatten)]
    compared: CompareArgs,
    /// Continue even if records written to this cluster since the promotion expired or were deleted
    #[arg(long)]
    allow_missing_records: bool,
}

/// A promoted partition in both clusters.
struct Route {
    source: Arc<Client>,
    local: Arc<Client>,
    partition: TopicPartition,
    promoted: i64,
    /// Whether the promotion may have dropped source records below `promoted`.
    is_forced: bool,
    /// The local log start offset.
    start: i64,
    /// The local log end offset.
    end: i64,
}

/// The result of the rollback for one partition.
#[derive(Serialize)]
struct RollbackRow {
    topic: String,
    partition: i32,
    promoted_offset: i64,
    records: i64,
    /// Tombstones written for keys whose local tombstones were compacted away.
    tombstones: i64,
    /// Keys that are missing locally but kept at the source, because a forced promotion may be the
    /// cause.
    doubtful_keys: usize,
}

impl Row for RollbackRow {
    const HEADERS: &'static [&'static str] =
        &["TOPIC", "PARTITION", "PROMOTED AT", "RECORDS COPIED BACK"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.topic.clone(),
            self.partition.to_string(),
            self.promoted_offset.to_string(),
            self.records.to_string(),
        ]
    }
}

fn refusal() -> Failure {
    Failure::new("nothing was copied back")
}

pub(super) async fn execute(session: &mut Session, args: &RollbackArgs) -> Result<(), Failure> {
    let CompareArgs {
        link,
        source,
        topics,
    } = &args.compared;
    let link = describe(&session.client, &link.name, topics).await?;
    let source = source.connect(Some(&link), session.timeout).await?;
    let local = Arc::clone(&session.client);
    let mut routes = BTreeMap::new();
    for topic in link
        .topics
        .iter()
        .filter(|mirror| *mirror.state == *"promoted")
    {
        for mirror in &topic.partitions {
            let partition = TopicPartition::new(topic.name.as_str(), mirror.partition_index);
            let promoted = mirror.promoted_offset;
            let is_forced = !topic.cause.is_empty();
            let route = Route::new(&source, &local, partition, promoted, is_forced).await?;
            routes.insert(route.partition.clone(), route);
        }
    }
    let mut groups = offsets::of_groups(&local, |partition| routes.contains_key(partition)).await?;
    let checkpoints = Checkpoints::take(&mut groups, &link.source_cluster_id);
    let starts = check(session, args, &routes, &checkpoints, &groups).await?;

    let copied_earlier = routes
        .keys()
        .zip(starts.iter().map(|it| it.first..=it.source))
        .collect();
    let (mut copier, mut rows) = (Copier::new(checkpoints), Vec::new());
    for (route, checkpoint) in routes.values().zip(starts) {
        let committed = offsets::Translation::new(&mut groups, route);
        let row = Box::pin(copier.copy(route, checkpoint, committed)).await?;
        if row.tombstones > 0 {
            session.out.notice(format!(
                "{}: wrote {} that compaction has removed on this cluster",
                route.partition,
                counted(row.tombstones, "tombstone")
            ));
        }
        if row.doubtful_keys > 0 {
            session.out.notice(format!(
                "warning: {} keeps {} at the source: either deleted on this cluster, or abandoned by the forced promotion",
                route.partition,
                counted(row.doubtful_keys as u64, "key")
            ));
        }
        rows.push(row);
    }
    for (partition, route) in &routes {
        if offset(&local, partition, OffsetAt::Latest).await? != route.end {
            return Err(Failure::new(format!(
                "{partition} is still being written on this cluster"
            ))
            .fix("stop its producers, and run the command again"));
        }
    }
    for warning in offsets::advance(&source, groups, &copied_earlier).await? {
        session.out.notice(format!("warning: {warning}"));
    }
    if rows.is_empty() {
        let name = &link.name;
        session.out.notice(format!(
            "nothing to copy back: no selected topic of link '{name}' is promoted"
        ));
    }
    session.out.rows(&rows)?;
    let named = Box::pin(name_what_stays(session, &source, &link.name, &routes)).await;
    named.map_err(|failure| {
        failure.partly_done(
            "the records and offsets are copied back, but what stays behind is not known",
        )
    })
}

async fn name_what_stays(
    session: &mut Session,
    source: &Client,
    link: &str,
    routes: &BTreeMap<TopicPartition, Route>,
) -> Result<(), Failure> {
    let link = describe(&session.client, link, &[]).await?;
    let mirrors = link
        .topics
        .iter()
        .filter(|it| matches!(it.state.as_str(), "mirroring" | "failed"));
    let mirrors = mirrors.map(|it| it.name.as_str()).collect();
    let copied = routes.keys().map(|it| &*it.topic).collect();
    let found = left_behind::find(source, &session.client, &copied, &mirrors).await?;
    for item in &found {
        session.out.notice(format!("warning: {item}"));
    }
    if !found.is_empty() {
        session
            .out
            .notice("To copy what you still need, see docs/reference/links.md#what-stays-behind.");
    }
    Ok(())
}

/// Finds where the copy of each partition starts. Warns of accepted data loss, and fails on any
/// other.
async fn check(
    session: &mut Session,
    args: &RollbackArgs,
    routes: &BTreeMap<TopicPartition, Route>,
    checkpoints: &Checkpoints,
    groups: &BTreeMap<String, GroupOffsets>,
) -> Result<Vec<Checkpoint>, Failure> {
    let (mut starts, mut warnings, mut losses) = (Vec::new(), Vec::new(), Vec::new());
    for (partition, route) in routes {
        let saved = checkpoints.saved_for(route);
        let Resumption {
            checkpoint,
            may_duplicate: repeats,
        } = Box::pin(divergence::resume(route, saved)).await?;
        starts.push(checkpoint);
        if repeats {
            warnings.push(format!(
                "{partition} has been cleaned since an interrupted run, so some records from offset {} on may be copied twice",
                checkpoint.local
            ));
        }
        let needed = saved.map_or(route.promoted, |saved| saved.local);
        if needed < route.start {
            let loss = format!(
                "{partition} no longer has offsets {needed} to {}, which were written since the promotion",
                route.start - 1
            );
            if route.is_purged_by_streams(groups) {
                warnings.push(format!("{loss}; Kafka Streams has processed them"));
            } else if args.allow_missing_records {
                warnings.push(loss);
            } else {
                losses.push(loss);
            }
        }
    }

    if !losses.is_empty() {
        let failure = losses.into_iter().fold(refusal(), Failure::why);
        return Err(failure.fix("copy the rest with --allow-missing-records"));
    }

    for warning in warnings {
        session.out.notice(format!("warning: {warning}"));
    }
    Ok(starts)
}

impl Route {
    async fn new(
        source: &Arc<Client>,
        local: &Arc<Client>,
        partition: TopicPartition,
        promoted: i64,
        is_forced: bool,
    ) -> Result<Self, Failure> {
        if promoted < 0 {
            return Err(refusal().why(format!(
                "{partition} has no leader, or was added after the promotion"
            )));
        }

        let (start, end) = bounds(local, &partition).await?;
        if end != offset(local, &partition, OffsetAt::Latest).await? {
            return Err(refusal().why(format!(
                "{partition} is still being written on this cluster, or has an open transaction"
            )));
        }

        Ok(Self {
            source: Arc::clone(source),
            local: Arc::clone(local),
            partition,
            promoted,
            is_forced,
            start,
            end,
        })
    }

    /// Whether this is a repartition topic whose only reader, the application that it is named
    /// after, is past the deleted records.
    fn is_purged_by_streams(&self, groups: &BTreeMap<String, GroupOffsets>) -> bool {
        let topic = &self.partition.topic;
        topic.ends_with("-repartition")
            && groups.iter().any(|(group, offsets)| {
                let committed = offsets.get(&self.partition);
                topic.starts_with(&format!("{group}-"))
                    && committed.is_some_and(|committed| committed.offset >= self.start)
            })
    }
}
