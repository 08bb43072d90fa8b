//! The metrics of what a node can run out of: memory, producer ids and valid certificates.

use thalweg_replica::ProducerTotals;

use super::exposition::Exposition;
use super::text::Snapshot;
use super::{Exporter, families};
use crate::memory::PRODUCER_STATE_BYTES;
use crate::security::Expiry;

#[derive(Clone, Debug, Default)]
pub(super) struct Resources {
    memory_limit: usize,
    response_bytes: usize,
    producers: ProducerTotals,
    producers_max: usize,
    certificates: Vec<(String, Expiry)>,
}

impl Resources {
    pub(super) fn collect(exporter: &Exporter) -> Self {
        let listeners = exporter.config.certificates().into_iter();
        Self {
            memory_limit: exporter.config.memory().bytes(),
            response_bytes: exporter.network.response_bytes(),
            producers: exporter.partitions.producer_totals(),
            producers_max: exporter.config.memory().producers(),
            certificates: listeners
                .map(|(name, it)| (name.to_owned(), it.expiry()))
                .collect(),
        }
    }
}

pub(super) fn fill(page: &mut Exposition, snapshot: &Snapshot) {
    let (resources, producers) = (&snapshot.resources, snapshot.resources.producers);
    page.single(families::MEMORY_LIMIT, resources.memory_limit);
    page.family(families::MEMORY);
    page.sample(&["requests"], snapshot.large_requests_bytes);
    page.sample(&["responses"], resources.response_bytes);
    page.sample(&["appends"], snapshot.shard.pending_bytes);
    page.sample(&["tail_cache"], snapshot.shard.tail_bytes);
    page.sample(&["producers"], producers.states * PRODUCER_STATE_BYTES);

    page.single(families::PRODUCER_IDS, producers.states);
    page.single(families::PRODUCER_IDS_LIMIT, resources.producers_max);
    page.family(families::PRODUCERS_EVICTED);
    page.sample(&["idle"], producers.evicted_idle);
    page.sample(&["oldest"], producers.evicted_oldest);
    page.single(families::PRODUCERS_REFUSED, producers.refused);

    page.family(families::CERTIFICATE_EXPIRY);
    for (listener, expiry) in &resources.certificates {
        for (certificate, end) in [("own", expiry.own), ("issuer", expiry.issuer)] {
            if let Some(end) = end {
                page.sample(&[listener, certificate], end.0 / 1_000);
            }
        }
    }
}
