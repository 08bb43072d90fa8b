//! Fills the `/metrics` page with the values of all [`families`].

use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use thalweg_client::transforms::TransformStatus;
use thalweg_metadata::record::Text;
use thalweg_model::ErrorCode;

use super::exposition::{Exposition, Names, Scale, seconds};
use super::resources::{self, Resources};
use super::{Body, Exporter, families, kafka};
use crate::links::{MirrorStats, STATES};
use crate::metrics::process::{Process, Volume, own_thread_cpu};
use crate::metrics::{CloseCategory, Metrics, Transfers};
use crate::scheduler::stalls::Stall;
use crate::scheduler::turns::longest_stalls;
use crate::task::pause;
use crate::tiered::TierTotals;

/// The values that are read at scrape time rather than counted.
#[derive(Clone, Debug, Default)]
pub(super) struct Snapshot {
    pub(super) uptime_micros: u64,
    /// When the process began, in milliseconds since 1970.
    pub(super) started_ms: i64,
    pub(super) process: Process,
    pub(super) volume: Option<Volume>,

    pub(super) shard: thalweg_replica::Gauges,
    pub(super) cached_acknowledgements: u64,
    pub(super) compaction: thalweg_replica::CompactionTotals,
    pub(super) compaction_due_bytes: u64,
    pub(super) tiered: TierTotals,
    pub(super) edge: Option<crate::edge::EdgeTotals>,
    pub(super) edge_contacts_ms: BTreeMap<String, i64>,
    /// By link and topic.
    pub(super) links: BTreeMap<(Text, Text), MirrorStats>,
    pub(super) transforms: Vec<(Text, TransformStatus)>,
    pub(super) telemetry_dropped: Vec<(&'static str, u64)>,
    pub(super) large_requests_bytes: usize,
    /// Bytes received, bytes sent and stalls.
    pub(super) transfers: [u64; 3],
    pub(super) shard_cpu: Duration,
    pub(super) shard_utilization: f64,
    pub(super) stalls: Vec<(&'static str, Stall)>,
    pub(super) elections: u64,
    pub(super) peer_timeouts: u64,
    /// Name, CPU time and connections of each.
    pub(super) network_threads: Vec<(String, Duration, usize)>,
    pub(super) fetch_sessions: usize,
    pub(super) problems: Vec<(&'static str, i32)>,
    pub(super) balancer: thalweg_cluster::balancer::Status,
    pub(super) resources: Resources,
    pub(super) topics: usize,
    /// Groups by the names of their states.
    pub(super) groups: Vec<(&'static str, usize)>,
}

impl Snapshot {
    async fn collect(exporter: &Exporter) -> Self {
        // Each of these visits all groups or all partitions.
        let groups = exporter.coordinators.groups().by_state().await;
        let problems = exporter.cluster.problem_counts();
        pause().await;
        let tiered = exporter.tiered.tier_totals();
        pause().await;
        let compaction_due_bytes = exporter
            .partitions
            .compaction_due_bytes(exporter.clock.now());
        pause().await;

        let now = exporter.clock.now();
        let since_start = i64::try_from(now.tick.0 / 1_000).unwrap_or(i64::MAX);
        let threads = exporter.network.threads().all();
        let transfers = threads.iter().map(|thread| &*thread.transfers);
        let inline = &*exporter.metrics.connections.transfers;
        Self {
            transfers: Transfers::sum(transfers.chain([inline])),
            stalls: longest_stalls(),
            elections: exporter.partitions.elections(),
            peer_timeouts: exporter.partitions.peer_timeouts(),
            shard_cpu: own_thread_cpu(),
            shard_utilization: 1.0 - exporter.metrics.idle.ratio(now.tick),
            network_threads: threads
                .iter()
                .map(|thread| (thread.name.clone(), thread.cpu(), thread.connections()))
                .collect(),
            uptime_micros: now.tick.0,
            started_ms: now.wall.0 - since_start,
            process: Process::read(),
            volume: Volume::of(exporter.config.data()),

            shard: exporter.partitions.gauges(),
            cached_acknowledgements: exporter.partitions.cached_acknowledgements(),
            compaction: exporter.partitions.compaction_totals(),
            compaction_due_bytes,
            tiered,
            edge: exporter.edges.forwarded(None),
            edge_contacts_ms: exporter.edges.contacts_ms(),
            links: exporter.links.stats(),
            transforms: exporter.kafka.transforms.all_status(),
            telemetry_dropped: exporter.telemetry.dropped(),
            large_requests_bytes: exporter.network.request_bytes(),
            fetch_sessions: exporter.kafka.fetch_session_count(),
            problems,
            balancer: exporter.cluster.balancer_status().unwrap_or_default(),
            resources: Resources::collect(exporter),
            topics: exporter.cluster.image().topics().len(),
            groups,
        }
    }
}

/// The whole page.
pub(in crate::http) async fn write(
    exporter: &Rc<Exporter>,
    names: Names,
    body: &mut Body,
) -> io::Result<()> {
    let mut page = fill(&exporter.metrics, &Snapshot::collect(exporter).await, names);
    kafka::write(exporter, &mut page, body).await
}

pub(super) fn fill(metrics: &Metrics, snapshot: &Snapshot, names: Names) -> Exposition {
    let mut page = Exposition::new(names);
    page.family(families::BUILD)
        .sample(&[env!("CARGO_PKG_VERSION")], 1);
    page.single(families::UPTIME, seconds(snapshot.uptime_micros));
    page.single(families::WITHHELD, u8::from(names == Names::Withheld));
    connections(&mut page, metrics, snapshot);
    threads(&mut page, snapshot);
    requests(&mut page, metrics);
    produce(&mut page, metrics);
    fetch(&mut page, metrics, snapshot);

    journal(&mut page, metrics, snapshot);
    compaction(&mut page, snapshot);
    tiered(&mut page, snapshot.tiered);
    links(&mut page, snapshot);
    transforms(&mut page, snapshot);
    super::edge::fill(&mut page, snapshot);
    page.family(families::TELEMETRY_DROPPED);
    for (kind, count) in &snapshot.telemetry_dropped {
        page.sample(&[kind], count);
    }
    cluster(&mut page, snapshot);
    resources::fill(&mut page, snapshot);
    process(&mut page, snapshot);
    page
}

fn connections(page: &mut Exposition, metrics: &Metrics, snapshot: &Snapshot) {
    let connections = &metrics.connections;
    page.single(families::CONNECTIONS, connections.open());
    page.single(families::ACCEPTED, connections.accepted.get());
    page.family(families::ENDED);
    for (reason, count) in CloseCategory::ALL.iter().zip(&connections.closed) {
        page.sample(&[reason.label()], count.get());
    }
    let [received, sent, stalls] = snapshot.transfers;
    page.single(families::RECEIVED_BYTES, received);
    page.single(families::SENT_BYTES, sent);
    page.single(families::SEND_STALLS, stalls);
    page.single(families::REQUEST_MEMORY, snapshot.large_requests_bytes);
}

fn threads(page: &mut Exposition, snapshot: &Snapshot) {
    page.single(families::SHARD_UTILIZATION, snapshot.shard_utilization);
    page.family(families::SHARD_STALL);
    for (cause, stall) in &snapshot.stalls {
        page.sample(&[cause], stall.elapsed.as_secs_f64());
    }
    page.family(families::SHARD_STALL_CPU);
    for (cause, stall) in &snapshot.stalls {
        page.sample(&[cause], stall.cpu.as_secs_f64());
    }
    page.single(families::ELECTIONS, snapshot.elections);
    page.single(families::PEER_TIMEOUTS, snapshot.peer_timeouts);
    page.family(families::THREAD_CPU);
    page.sample(&["shard"], snapshot.shard_cpu.as_secs_f64());
    for (name, cpu, _) in &snapshot.network_threads {
        page.sample(&[name], cpu.as_secs_f64());
    }
    page.family(families::THREAD_CONNECTIONS);
    for (name, _, connections) in &snapshot.network_threads {
        page.sample(&[name], connections);
    }
}

fn requests(page: &mut Exposition, metrics: &Metrics) {
    page.family(families::REQUESTS);
    for (api, requests) in metrics.requests.seen() {
        page.sample(&[api.spec().name], requests.received.get());
    }
    page.family(families::REQUEST_DURATION);
    for (api, requests) in metrics.requests.seen() {
        page.histogram(&[api.spec().name], Scale::Micros, &requests.duration);
    }
    page.family(families::REQUEST_ERRORS);
    for ((api, code), count) in metrics.requests.errors() {
        let name = ErrorCode::from_code(code).map_or("UNKNOWN", ErrorCode::name);
        page.sample(&[api.spec().name, name], count);
    }
}

fn produce(page: &mut Exposition, metrics: &Metrics) {
    let produce = &metrics.produce;
    page.single(families::PRODUCE_BATCHES, produce.batches.get());
    page.single(families::PRODUCE_RECORDS, produce.records.get());
    page.single(families::PRODUCE_BYTES, produce.bytes.get());
    page.family(families::PRODUCE_STAGE);
    for (stage, times) in [
        ("check", &produce.check),
        ("queue", &produce.queue),
        ("journal", &produce.journal),
        ("acknowledge", &produce.acknowledge),
    ] {
        page.histogram(&[stage], Scale::Micros, times);
    }
}

fn fetch(page: &mut Exposition, metrics: &Metrics, snapshot: &Snapshot) {
    let fetch = &metrics.fetch;
    page.family(families::FETCH_BYTES);
    page.sample(&["memory"], fetch.memory_bytes.get());
    page.sample(&["file"], fetch.file_bytes.get());
    page.family(families::FETCH_STAGE);
    page.histogram(&["read"], Scale::Micros, &fetch.read);
    page.histogram(&["wait"], Scale::Micros, &fetch.wait);
    page.single(families::FETCHES_WAITING, snapshot.shard.fetches_waiting);
    page.single(families::FETCH_SESSIONS, snapshot.fetch_sessions);
    page.single(families::TAIL_CACHE, snapshot.shard.tail_bytes);
}

fn journal(page: &mut Exposition, metrics: &Metrics, snapshot: &Snapshot) {
    let journal = &metrics.journal;
    page.single(families::APPENDS_PENDING, snapshot.shard.pending_bytes);
    page.single(families::JOURNAL_IN_FLIGHT, snapshot.shard.blocks_in_flight);
    page.family(families::JOURNAL_WRITE)
        .histogram(&[], Scale::Micros, &journal.write);
    page.family(families::JOURNAL_BLOCK_BYTES).histogram(
        &[],
        Scale::Unscaled,
        &journal.block_bytes,
    );
    page.family(families::JOURNAL_BLOCK_ENTRIES).histogram(
        &[],
        Scale::Unscaled,
        &journal.block_entries,
    );
    page.single(families::JOURNAL_BULK, snapshot.shard.bulk_bytes);
    page.single(families::JOURNAL_RING, snapshot.shard.journal_bytes);
    page.single(families::JOURNAL_FREE, snapshot.shard.journal_free_bytes);
    page.single(
        families::WRITE_CACHE_BATCHES,
        snapshot.cached_acknowledgements,
    );

    page.family(families::PROBLEMS);
    for (kind, count) in &snapshot.problems {
        page.sample(&[kind], count);
    }
    page.family(families::BALANCER_MOVES)
        .sample(&[], snapshot.balancer.moves_left);
    page.family(families::BALANCER_STALLS)
        .sample(&[], snapshot.balancer.stalls.len());
    page.family(families::CHECKPOINT)
        .histogram(&[], Scale::Micros, &journal.checkpoint);
}

fn compaction(page: &mut Exposition, snapshot: &Snapshot) {
    let totals = &snapshot.compaction;
    page.family(families::COMPACTIONS);
    page.sample(&["done"], totals.passes);
    page.sample(&["failed"], totals.failed);
    page.family(families::COMPACTION_BYTES);
    page.sample(&["keys"], totals.bytes_looked_at);
    page.sample(&["before"], totals.bytes_before);
    page.sample(&["after"], totals.bytes_after);
    page.single(families::COMPACTION_DUE, snapshot.compaction_due_bytes);
}

fn tiered(page: &mut Exposition, totals: TierTotals) {
    page.family(families::TIERED_BYTES);
    page.sample(&["copied"], totals.copied_bytes);
    page.sample(&["fetched"], totals.fetched_bytes);
    page.family(families::TIERED_FAILURES);
    page.sample(&["copy"], totals.failed_copies);
    page.sample(&["read"], totals.failed_reads);
    page.sample(&["removal"], totals.failed_removals);
    page.single(families::TIERED_WAITING, totals.waiting_bytes);
}

fn links(page: &mut Exposition, snapshot: &Snapshot) {
    page.family(families::LINK_PARTITIONS);
    for ((link, topic), stats) in &snapshot.links {
        for state in STATES {
            let count = stats.states.iter().filter(|other| **other == state).count();
            page.sample(&[link, topic, state], count);
        }
    }

    let mut each = |family, value: fn(&MirrorStats) -> Option<u64>| {
        page.family(family);
        for ((link, topic), stats) in &snapshot.links {
            if let Some(value) = value(stats) {
                page.sample(&[link, topic], value);
            }
        }
    };

    each(families::LINK_LAG, |stats| stats.lag);
    each(families::LINK_LAG_BYTES, MirrorStats::lag_bytes);
    each(families::LINK_BYTES, |stats| Some(stats.totals.bytes));
    each(families::LINK_RECORDS, |stats| Some(stats.totals.records));
    each(families::LINK_ERRORS, |stats| Some(stats.totals.errors));
    each(families::LINK_MISSED, |stats| Some(stats.totals.missed));
}

fn transforms(page: &mut Exposition, snapshot: &Snapshot) {
    let mut fill = |family, value: fn(&TransformStatus) -> u64| {
        page.family(family);
        for (topic, status) in &snapshot.transforms {
            page.sample(&[topic, &status.kind], value(status));
        }
    };
    fill(families::TRANSFORM_READ, |it| it.read);
    fill(families::TRANSFORM_PASSED, |it| it.passed);
    fill(families::TRANSFORM_FILTERED, |it| it.filtered);
    fill(families::TRANSFORM_FAILED, |it| it.failed);
    fill(families::TRANSFORM_ERROR, |it| {
        it.last_error_ms.unwrap_or(0).unsigned_abs() / 1_000
    });
}

fn cluster(page: &mut Exposition, snapshot: &Snapshot) {
    page.single(families::TOPICS, snapshot.topics);
    page.single(families::PARTITIONS, snapshot.shard.partitions);
    page.single(families::PARTITIONS_LED, snapshot.shard.partitions_led);
    page.family(families::GROUPS);
    for (state, count) in &snapshot.groups {
        page.sample(&[state], count);
    }
    page.single(families::OPEN_SEGMENTS, snapshot.shard.open_files);
    page.family(families::VOLUME);
    if let Some(volume) = &snapshot.volume {
        page.sample(&[], volume.bytes);
    }
    page.family(families::VOLUME_FREE);
    if let Some(volume) = &snapshot.volume {
        page.sample(&[], volume.free_bytes);
    }
}

fn process(page: &mut Exposition, snapshot: &Snapshot) {
    let process = &snapshot.process;
    let cpu = u64::try_from(process.cpu.as_micros()).unwrap_or(u64::MAX);
    page.single(families::CPU, seconds(cpu));
    page.single(families::RESIDENT, process.resident_bytes);
    page.single(families::VIRTUAL, process.virtual_bytes);
    page.single(families::OPEN_FDS, process.open_fds);
    match process.max_fds {
        Some(max) => page.single(families::MAX_FDS, max),
        None => page.single(families::MAX_FDS, "+Inf"),
    }
    page.single(families::THREADS, process.threads);
    let started = u64::try_from(snapshot.started_ms).unwrap_or_default();
    page.single(families::START_TIME, seconds(started.saturating_mul(1_000)));
}

#[cfg(test)]
mod tests {
    use std::fmt::Write;

    use super::super::families::{ALL, Family, Kind};
    use super::*;

    #[test]
    fn every_family_is_shown_once_and_in_order() {
        let page = fill(&Metrics::default(), &Snapshot::default(), Names::Shown);
        assert_eq!(page.families(), ALL);
    }

    #[test]
    fn histogram_names_have_units_and_counter_names_end_in_total() {
        for family in ALL {
            let is_total = family.name.ends_with("_total");
            assert_eq!(is_total, family.kind == Kind::Counter, "{}", family.name);
            let has_unit = ["_seconds", "_bytes", "_entries"]
                .iter()
                .any(|unit| family.name.ends_with(unit));
            assert!(
                has_unit || family.kind != Kind::Histogram,
                "{}",
                family.name
            );
        }
    }

    fn list(families: &[Family]) -> String {
        let mut list = String::new();
        for family in families {
            let labels = if family.labels.is_empty() {
                String::new()
            } else {
                format!("{{{}}}", family.labels.join(","))
            };
            let (name, kind) = (family.name, family.kind.name());
            writeln!(list, "- `{name}{labels}` ({kind}): {}", family.help).unwrap();
        }
        list
    }

    #[test]
    fn the_page_of_the_metrics_is_up_to_date() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/metrics.md");
        let mut text = std::fs::read_to_string(path).unwrap();
        for (section, families) in [("# Metrics", ALL), ("## Kafka's names", kafka::names::ALL)] {
            let section = text.find(section).unwrap();
            let start = section + text[section..].find("- `").unwrap();
            let end = start + text[start..].find("\n\n").unwrap() + 1;
            if std::env::var_os("THALWEG_UPDATE_DOCS").is_some() {
                text.replace_range(start..end, &list(families));
                std::fs::write(path, &text).unwrap();
            }
            assert!(
                text[start..].starts_with(&list(families)),
                "stale: run THALWEG_UPDATE_DOCS=1 cargo test -p thalweg-broker the_page_of_the_metrics"
            );
        }
    }
}
