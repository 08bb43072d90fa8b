//! Counts what each transform does with its records on this node, and keeps its last error.

use std::cell::RefCell;
use std::collections::BTreeSet;

use thalweg_client::transforms::TransformStatus;
use thalweg_metadata::record::Text;
use thalweg_model::{Timestamp, Uuid};
use thalweg_smartmodule_host::Tally;

use super::Transforms;

/// An error can quote a record, so only its start is kept.
const ERROR_CHARS_MAX: usize = 500;

/// The counters of one transform.
#[derive(Debug, Default)]
pub(crate) struct Counters(RefCell<TransformStatus>);

impl Counters {
    pub(crate) fn add(&self, tally: &Tally, now: Timestamp) {
        let mut status = self.0.borrow_mut();
        status.read += tally.read as u64;
        status.passed += tally.passed as u64;
        status.filtered += tally.filtered as u64;
        status.failed += tally.failed as u64;
        if let Some(error) = &tally.last_error {
            let printable = error
                .chars()
                .map(|it| if it.is_control() { ' ' } else { it });
            status.last_error = Some(printable.take(ERROR_CHARS_MAX).collect());
            status.last_error_ms = Some(now.0);
        }
    }

    fn status(&self, kind: &str) -> TransformStatus {
        TransformStatus {
            kind: kind.to_owned(),
            ..self.0.borrow().clone()
        }
    }
}

impl Transforms {
    /// Counts a run of a chain that a client has sent.
    pub(crate) fn count_for_client(&self, topic: &str, tally: &Tally) {
        if let Some(route) = self.cluster.route(topic) {
            let mut counters = self.of_clients.borrow_mut();
            counters
                .entry(route.id)
                .or_default()
                .add(tally, self.clock.now().wall);
        }
    }

    /// The status of each transform of a topic.
    pub(crate) fn status(&self, topic: Uuid) -> Vec<TransformStatus> {
        let produce = self
            .produce_chain(topic)
            .map(|it| it.transforms.counters.status("produce"));
        let view = self.view_chain(topic).map(|it| it.counters.status("view"));
        let client = self
            .of_clients
            .borrow()
            .get(&topic)
            .map(|it| it.status("client"));
        [produce, view, client].into_iter().flatten().collect()
    }

    /// The status of all transforms, each with the name of its topic.
    pub(crate) fn all_status(&self) -> Vec<(Text, TransformStatus)> {
        let mut ids: BTreeSet<Uuid> = self.produce.borrow().keys().copied().collect();
        ids.extend(self.views.borrow().keys());
        ids.extend(self.of_clients.borrow().keys());
        let (image, mut all) = (self.cluster.image(), Vec::new());
        for topic in ids.into_iter().filter_map(|id| image.topic_by_id(id)) {
            all.extend(
                self.status(topic.id)
                    .into_iter()
                    .map(|it| (Text::clone(&topic.name), it)),
            );
        }
        all
    }
}
