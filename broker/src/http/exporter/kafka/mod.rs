//! The same node under the names that dashboards for Apache Kafka ask for: those that Prometheus' JMX exporter makes of
//! Kafka's own numbers, and those of `kafka_exporter`.
//!
//! Numbers of partitions and groups are many. They are looked up by steps, between which everyone else is served, and a
//! page leaves in pieces as it is written. Nothing is kept for it.

mod groups;
pub(super) mod names;
mod partitions;
mod quorum;

use std::io;
use std::rc::Rc;

use thalweg_model::ErrorCode;
use thalweg_wire::ApiKey;

use self::groups::Groups;
use self::names::{PER_PARTITION, PER_POSITION};
use self::partitions::PartitionSamples;
use super::exposition::Exposition;
use super::{Body, Exporter};
use crate::limits::METRICS_PIECE_BYTES;
use crate::metrics::process::Process;

/// Writes all of it behind what the page has already.
pub(super) async fn write(
    exporter: &Rc<Exporter>,
    page: &mut Exposition,
    body: &mut Body,
) -> io::Result<()> {
    node_wide(exporter, page, &Process::read());
    quorum::write(exporter, page);
    topics(exporter, page);
    let partitions = PartitionSamples::look(exporter).await;
    replicas(page, &partitions);
    if exporter.cluster.is_controller() {
        controller(exporter, page, &partitions);
    }
    for (family, number) in PER_PARTITION {
        page.family(*family);
        for partition in &partitions.shown {
            if let Some(number) = number(partition) {
                page.sample(&[&partition.topic, &partition.index], number);
                send_full(page, body).await?;
            }
        }
    }
    let groups = Groups::look(exporter).await;
    groups.write_sums(page);
    for (family, number) in PER_POSITION {
        page.family(*family);
        for position in &groups.shown {
            if let Some(number) = number(position) {
                let labels = [
                    position.group.as_str(),
                    position.topic.as_str(),
                    &position.partition,
                ];
                page.sample(&labels, number);
                send_full(page, body).await?;
            }
        }
    }
    page.family(names::LEFT_OUT);
    page.sample(&["partitions"], partitions.left_out);
    page.sample(&["positions"], groups.left_out);
    body.send(page.take_text()).await
}

/// Sends what there is once it is worth a piece.
async fn send_full(page: &mut Exposition, body: &mut Body) -> io::Result<()> {
    if page.text_len() < METRICS_PIECE_BYTES {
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
    let idle = metrics.idle.share(exporter.clock.tick());
    let threads = exporter.network.threads().all();
    let busy: std::time::Duration = threads.iter().map(|thread| thread.cpu()).sum();
    let mean = u32::try_from(threads.len())
        .ok()
        .and_then(|count| busy.checked_div(count));
    let measure = |mean| metrics.network_idle.measure(exporter.clock.tick(), mean);
    page.one(names::NETWORK_IDLE, mean.map_or(idle, measure));
    page.one(names::HANDLER_IDLE, idle);
    page.one(names::DISK_READ, process.disk_read_bytes);
    page.one(names::DISK_WRITTEN, process.disk_written_bytes);
    page.one(names::OFFLINE_DIRECTORIES, 0);
}

/// Kafka counts fetches of consumers under a name of their own, too, and there are no others here.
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
    recent.look(requests, exporter.clock.tick());
    page.family(names::REQUEST_TIMES);
    for (api, requests) in requests.seen() {
        for (quantile, of_thousand) in QUANTILES {
            let Some(micros) = recent.quantile(api, &requests.duration, of_thousand) else {
                continue;
            };
            let millis = format!("{}.{:03}", micros / 1_000, micros % 1_000);
            for name in names_of(api) {
                page.sample(&[name, quantile], &millis);
            }
        }
    }
}

/// What went through all topics, and through each that anything went through.
fn topics(exporter: &Exporter, page: &mut Exposition) {
    let routes: Vec<_> = {
        let image = exporter.cluster.image();
        let routes = image.topics();
        let routes = routes.filter_map(|topic| exporter.cluster.route_by_id(topic.id));
        routes.filter(|route| route.traffic.is_any()).collect()
    };
    for ((family, number), all) in names::PER_TOPIC
        .iter()
        .zip(names::of_all_topics(&exporter.metrics))
    {
        page.one(*family, all);
        for route in &routes {
            page.sample(&[&route.name], number(&route.traffic));
        }
    }
}

fn replicas(page: &mut Exposition, partitions: &PartitionSamples) {
    page.one(names::LEADERS, partitions.led);
    page.one(names::REPLICAS, partitions.here);
    page.one(names::UNDER_REPLICATED, partitions.under_replicated);
    page.one(names::UNDER_MIN_ISR, partitions.under_min_in_sync);
    page.one(names::AT_MIN_ISR, partitions.at_min_in_sync);
}

/// What is the same for the whole cluster, and therefore told by one node.
fn controller(exporter: &Exporter, page: &mut Exposition, partitions: &PartitionSamples) {
    let image = exporter.cluster.image();
    let live = || {
        image
            .brokers()
            .filter(|broker| exporter.cluster.is_live(broker.id))
    };
    page.one(names::CONTROLLERS, 1);
    page.one(names::OFFLINE, partitions.without_leader);
    page.one(names::TOPICS, image.topics().len());
    page.one(names::PARTITIONS, partitions.all);
    page.one(names::ACTIVE_BROKERS, live().count());
    page.one(
        names::UNCLEAN_ELECTIONS,
        exporter.metrics.quorum.unclean_elections.get(),
    );

    page.one(names::BROKERS, live().count());
    page.family(names::BROKER_INFO);
    for broker in live() {
        let endpoint = broker.endpoints.first();
        let address = endpoint.map(|of| format!("{}:{}", of.host, of.port));
        page.sample(&[&broker.id.0.to_string(), &address.unwrap_or_default()], 1);
    }
    page.family(names::TOPIC_PARTITIONS);
    for topic in image.topics() {
        page.sample(&[&topic.name], topic.partitions.len());
    }
}
