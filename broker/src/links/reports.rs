//! The controller collects the progress of the mirrored partitions from every node.

use std::rc::Rc;

use bytes::Bytes;
use futures_util::future::join_all;
use prost::Message;
use thalweg_link::report::{FORMAT, NodeReport, PartitionReport, Reports};
use thalweg_metadata::MetadataImage;
use thalweg_metadata::record::MirrorSet;
use thalweg_model::LeaderEpoch;
use thalweg_replica::{MirrorError, MirrorPhase};

use super::Links;
use super::leaders::LedPartition;
use super::slot::Slot;
use crate::limits::LINK_REPORT_TIMEOUT;
use crate::peers::subjects;

pub(super) fn listen(links: &Rc<Links>) {
    let weak = Rc::downgrade(links);
    links
        .peers
        .on_request(subjects::LINK_REPORT, move |caller, name| {
            let links = weak.upgrade().filter(|_| caller.is_member);
            let report = links.map(|links| links.report(&String::from_utf8_lossy(&name)));
            std::future::ready(Bytes::from(report.unwrap_or_default().encode_to_vec()))
        });
}

impl Links {
    fn report(&self, link: &str) -> NodeReport {
        let image = self.cluster.image();
        let reports = self.reports(&image, link).into_iter();
        NodeReport {
            partitions: reports.map(|(_, report)| report).collect(),
            format: FORMAT,
        }
    }

    /// The partitions of a link that this node leads, each with its topic.
    pub(super) fn reports<'i>(
        &self,
        image: &'i MetadataImage,
        link: &'i str,
    ) -> Vec<(&'i MirrorSet, PartitionReport)> {
        let fetchers = self.fetchers.borrow();
        let fetcher = image
            .links()
            .get(link)
            .and_then(|link| fetchers.get(&link.id));
        let slots = fetcher.map(|fetcher| fetcher.state.slots.borrow());
        let partitions = self
            .led_partitions(image, link)
            .into_iter()
            .filter_map(|led| {
                let slot = slots
                    .as_ref()
                    .and_then(|slots| slots.get(&(led.mirror.topic, led.index)));
                Some((&**led.mirror, self.report_of(&led, slot)?))
            });
        partitions.collect()
    }

    fn report_of(&self, led: &LedPartition<'_>, slot: Option<&Slot>) -> Option<PartitionReport> {
        let marks = self.partitions.marks(led.group, None).ok()?;
        let source = slot.and_then(|slot| slot.source);
        let has_own_records =
            led.status.phase == MirrorPhase::Unopened && led.status.end.value() > 0;
        let problem = has_own_records.then(|| MirrorError::NotEmpty.to_string());
        let histories = self.histories.borrow();
        let history = histories.get(&led.mirror.topic);
        let missed = history.and_then(|it| it.missed.borrow().get(&led.index).copied());

        Some(PartitionReport {
            topic: led.mirror.topic.as_bytes().to_vec(),
            index: led.index,
            epoch: self
                .partitions
                .leader_epoch(led.group)
                .map_or(0, LeaderEpoch::value),
            end: marks.high_watermark.value(),
            source_start: source.map(|(start, _)| start.value()),
            source_end: source.map(|(_, end)| end.value()),
            is_settled: slot.is_some_and(|slot| slot.cursor.is_checked())
                && source.is_some_and(|(start, _)| start <= marks.log_start)
                && led.status.end == marks.high_watermark,
            open_transactions: led.status.open_transactions as u64,
            highest_producer: self.partitions.highest_producer(led.group),
            promoted_at: match led.status.phase {
                MirrorPhase::Promoted(offset) => Some(offset.value()),
                MirrorPhase::Unopened | MirrorPhase::Changing | MirrorPhase::Open => None,
            },
            missed: missed.unwrap_or(0),
            has_failed: has_own_records || slot.is_some_and(|slot| slot.has_failed),
            problem: problem
                .or_else(|| slot?.problem.clone())
                .unwrap_or_default(),
        })
    }

    /// The reports of the nodes that respond.
    pub(super) async fn collect_reports(&self, link: &str) -> Reports {
        let request = async |node| {
            if node == self.cluster.node_id() {
                return Some(self.report(link));
            }
            self.cluster.is_live(node).then_some(())?;
            let name = Bytes::copy_from_slice(link.as_bytes());
            let response = self
                .peers
                .request(node, subjects::LINK_REPORT, name, LINK_REPORT_TIMEOUT)
                .await;
            NodeReport::decode(response.ok()?).ok()
        };

        let (image, mut reports) = (self.cluster.image(), Reports::default());
        let responses = join_all(image.nodes().map(|node| request(node.id))).await;
        for report in responses.into_iter().flatten() {
            reports.add(report);
        }
        reports
    }
}
