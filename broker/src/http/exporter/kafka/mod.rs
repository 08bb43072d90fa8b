//! The node's metrics under the names that Apache Kafka dashboards use: those of Prometheus' JMX
//! exporter and those of `kafka_exporter`.
//!
//! Partitions and groups have many samples. They are collected in steps, with other work served in
//! between, and the page is streamed as it is written. Nothing is cached for it.

mod groups;
pub(super) mod names;
mod partitions;
mod quorum;

use std::io;
use std::rc::Rc;

use thalweg_model::ErrorCode;
use thalweg_wire::ApiKey;

use self::groups::Groups;
use self::names::{PER_COMMITTED_OFFSET, PER_PARTITION};
use self::partitions::PartitionSamples;
use super::exposition::Exposition;
use super::{Body, Exporter};
use crate::limits::METRICS_CHUNK_BYTES;
use crate::metrics::process::Process;
use crate::task::pause;

/// Appends the Kafka-compatible metrics to the page.
pub(super) async fn write(
    exporter: &Rc<Exporter>,
    page: &mut Exposition,
    body: &mut Body,
) -> io::Result<()> {
    node_wide(exporter, page, &Process::read());
    quorum::write(exporter, page);
    pause().await;
    topics(exporter, page).await;
    let partitions = PartitionSamples::collect(exporter).await;
    replicas(page, &partitions);
    if exporter.cluster.is_controller() {
        controller(exporter, page, &partitions);
    }

    for (family, value) in PER_PARTITION {
        page.family(*family);
        for partition in &partitions.samples {
            if let Some(value) = value(partition) {
                page.sample(&[&partition.topic, &partition.index], value);
                send_if_full(page, body).await?;
            }
        }
    }

    let groups = Groups::collect(exporter).await;
    groups.write_sums(page).await;
    for (family, value) in PER_COMMITTED_OFFSET {
        page.family(*family);
        for sample in &groups.samples {
            if let Some(value) = value(sample) {
                let labels = [
                    sample.group.as_str(),
                    sample.topic.as_str(),
                    &sample.partition,
                ];
                page.sample(&labels, value);
                send_if_full(page, body).await?;
            }
        }
    }

    page.family(names::LEFT_OUT);
    page.sample(&["partitions"], partitions.omitted);
    page.sample(&["positions"], groups.omitted);
    body.send(page.take_text()).await
}

/// Sends the buffered text once it fills a chunk.
async fn send_if_full(page: &mut Exposition, body: &mut Body) -> io::Result<()> {
    if page.text_len() < METRICS_CHUNK_BYTES {
        return Ok(());
    }
    body.send(page.take_text()).await
}

fn node_wide(exporter: &Exporter, page: &mut Exposition, process: &Process) {
    let metrics = &exporter.metrics;
    page.family(names::REQUESTS);
    for (api, requests) in metrics.requests.seen() {
        for name in names_of(api) {
            page.sample(&[name], requests.received.get());
        }
    }

    page.family(names::REQUEST_ERRORS);
    for ((api, code), count) in metrics.requests.errors() {
        let error = ErrorCode::from_code(code).map_or("UNKNOWN", ErrorCode::name);
        for name in names_of(api) {
            page.sample(&[name, error], count);
        }
    }

    request_times(exporter, page);
    page.family(names::LISTENER_CONNECTIONS);
    for (listener, open) in metrics.connections.by_listener() {
        page.sample(&[&listener, "0"], open);
    }

    let idle = metrics.idle.ratio(exporter.clock.tick());
    let threads = exporter.network.threads().all();
    let busy: std::time::Duration = threads.iter().map(|thread| thread.cpu()).sum();
    let mean = u32::try_from(threads.len())
        .ok()
        .and_then(|count| busy.checked_div(count));
    let measure = |mean| metrics.network_idle.measure(exporter.clock.tick(), mean);
    page.single(names::NETWORK_IDLE, mean.map_or(idle, measure));
    page.single(names::HANDLER_IDLE, idle);

    page.single(names::DISK_READ, process.disk_read_bytes);
    page.single(names::DISK_WRITTEN, process.disk_written_bytes);
    page.single(names::OFFLINE_DIRECTORIES, 0);
}

/// Kafka also counts consumer fetches as `FetchConsumer`, and here all fetches come from consumers.
fn names_of(api: ApiKey) -> impl Iterator<Item = &'static str> {
    let consumers = (api == ApiKey::Fetch).then_some("FetchConsumer");
    std::iter::once(api.spec().name).chain(consumers)
}

fn request_times(exporter: &Exporter, page: &mut Exposition) {
    const QUANTILES: [(&str, u64); 6] = [
        ("0.50", 500),
        ("0.75", 750),
        ("0.95", 950),
        ("0.98", 980),
        ("0.99", 990),
        ("0.999", 999),
    ];

    let (requests, recent) = (&exporter.metrics.requests, &exporter.metrics.recent);
    recent.rotate(requests, exporter.clock.tick());
    page.family(names::REQUEST_TIMES);
    for (api, requests) in requests.seen() {
        for (quantile, permille) in QUANTILES {
            let Some(micros) = recent.quantile(api, &requests.duration, permille) else {
                continue;
            };
            let millis = format!("{}.{:03}", micros / 1_000, micros % 1_000);
            for name in names_of(api) {
                page.sample(&[name, quantile], &millis);
            }
        }
    }
}

/// Writes the total traffic, and that of each topic that had any.
async fn topics(exporter: &Exporter, page: &mut Exposition) {
    let routes: Vec<_> = {
        let image = exporter.cluster.image();
        let routes = image.topics();
        let routes = routes.filter_map(|topic| exporter.cluster.route_by_id(topic.id));
        routes.filter(|route| route.traffic.has_traffic()).collect()
    };
    for ((family, value), total) in names::PER_TOPIC
        .iter()
        .zip(names::topic_totals(&exporter.metrics))
    {
        page.single(*family, total);
        for route in &routes {
            page.sample(&[&route.name], value(&route.traffic));
            pause().await;
        }
    }
}

fn replicas(page: &mut Exposition, partitions: &PartitionSamples) {
    page.single(names::LEADERS, partitions.led);
    page.single(names::REPLICAS, partitions.local_replicas);
    page.single(names::UNDER_REPLICATED, partitions.under_replicated);
    page.single(names::REASSIGNING, partitions.reassigning);
    page.single(names::UNDER_MIN_ISR, partitions.under_min_in_sync);
    page.single(names::AT_MIN_ISR, partitions.at_min_in_sync);
}

/// Writes the cluster-wide metrics, which only the controller reports.
fn controller(exporter: &Exporter, page: &mut Exposition, partitions: &PartitionSamples) {
    let image = exporter.cluster.image();
    let live = || {
        image
            .brokers()
            .filter(|broker| exporter.cluster.is_live(broker.id))
    };
    page.single(names::CONTROLLERS, 1);
    page.single(names::OFFLINE, partitions.without_leader);
    page.single(names::TOPICS, image.topics().len());
    page.single(names::PARTITIONS, partitions.total);
    page.single(names::ACTIVE_BROKERS, live().count());
    page.single(
        names::UNCLEAN_ELECTIONS,
        exporter.metrics.quorum.unclean_elections.get(),
    );

    page.single(names::BROKERS, live().count());
    page.family(names::BROKER_INFO);
    for broker in live() {
        let endpoint = broker.endpoints.first();
        let address = endpoint.map(|endpoint| format!("{}:{}", endpoint.host, endpoint.port));
        page.sample(&[&broker.id.0.to_string(), &address.unwrap_or_default()], 1);
    }
    page.family(names::TOPIC_PARTITIONS);
    for topic in image.topics() {
        page.sample(&[&topic.name], topic.partitions.len());
    }
}
