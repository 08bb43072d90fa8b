//! The metrics of edge nodes and their core.

use super::exposition::{Exposition, seconds};
use super::families;
use super::text::Snapshot;

pub(super) fn fill(page: &mut Exposition, now: &Snapshot) {
    let edge = now.edge.clone().unwrap_or_default();
    let partitions = || edge.partitions.iter();
    let micros = |ms: i64| u64::try_from(ms).ok().map(|ms| ms.saturating_mul(1000));
    let contact = partitions()
        .filter_map(|of| micros(of.last_contact_ms))
        .min();
    let backlog: i64 = partitions().map(|of| of.backlog_bytes).sum();
    let dropped: i64 = partitions().map(|of| of.dropped_offsets).sum();
    let stopped = partitions().filter(|of| !of.problem.is_empty()).count();
    for (family, value) in [
        (families::EDGE_BACKLOG, backlog.to_string()),
        (families::EDGE_BUDGET, edge.budget_bytes.to_string()),
        (families::EDGE_FORWARDED, edge.forwarded_bytes.to_string()),
        (families::EDGE_DROPPED, dropped.to_string()),
        (families::EDGE_ERRORS, edge.errors.to_string()),
        (families::EDGE_STOPPED, stopped.to_string()),
        (
            families::EDGE_CONTACT,
            seconds(contact.unwrap_or(now.uptime_micros)),
        ),
    ] {
        page.family(family);
        if now.edge.is_some() {
            page.sample(&[], value);
        }
    }
    page.family(families::CORE_CONTACT);
    for (edge, &ms) in &now.edge_contacts_ms {
        page.sample(&[edge], seconds(micros(ms).unwrap_or(0)));
    }
}
