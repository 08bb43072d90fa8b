//! The status of links, on the controller.

use std::rc::Rc;
use std::sync::Arc;

use thalweg_client::{Offsets, TopicPartition};
use thalweg_link::report::Reports;
use thalweg_link::settings::described;
use thalweg_link::survey::{self, Bound};
use thalweg_link::throttle::Progress;
use thalweg_metadata::controller::Refusal;
use thalweg_metadata::record::{LinkSet, MirrorSet, MirrorState};
use thalweg_wire::messages::describe_links_response::{
    DescribedLink, DescribedLinkSetting, DescribedMirror, DescribedMirrorPartition,
};
use tokio::time::timeout;

use super::Links;
use super::admin::truncate_notices;
use super::syncer::LinkSyncer;
use crate::limits::LINK_REPORT_TIMEOUT;

impl Links {
    /// Describes one link, or all.
    pub(crate) async fn describe(
        self: &Rc<Self>,
        name: Option<&str>,
    ) -> Result<Vec<DescribedLink>, Refusal> {
        let image = self.cluster.image();
        if let Some(name) = name.filter(|name| !image.links().contains_key(*name)) {
            return Err(Refusal::no_link(name));
        }
        let links = image
            .links()
            .values()
            .filter(|link| name.is_none_or(|name| *name == *link.name));
        Ok(futures_util::future::join_all(links.map(|link| self.describe_link(link))).await)
    }

    async fn describe_link(self: &Rc<Self>, link: &LinkSet) -> DescribedLink {
        let (image, syncer) = (self.cluster.image(), self.syncer(&link.name));
        let mut mirrors: Vec<_> = image.mirrors_of(&link.name).collect();
        mirrors.sort_by_key(|mirror| &mirror.name);
        let ends = async {
            timeout(
                LINK_REPORT_TIMEOUT,
                source_ends(syncer.as_ref().ok()?, &mirrors),
            )
            .await
            .ok()?
        };

        let (reports, ends) = tokio::join!(self.collect_reports(&link.name), ends);
        let mut notices = syncer.as_ref().map_or_else(
            |reason| vec![reason.clone()],
            |syncer| syncer.notices.borrow().clone(),
        );
        if ends.is_none() {
            notices.push("the source did not respond, so its offsets may be old".to_owned());
        }

        let (ends, mut topics) = (ends.unwrap_or_default(), Vec::new());
        for mirror in mirrors {
            let Some(topic) = image.topic_by_id(mirror.topic) else {
                continue;
            };
            let partitions: Vec<_> = topic
                .indexed()
                .map(|(index, _)| partition(mirror, index.0, &reports, &ends))
                .collect();

            let promoted = partitions
                .iter()
                .filter(|status| status.promoted_offset >= 0);
            if let left @ 1.. = promoted
                .map(|status| (status.source_end_offset - status.promoted_offset).max(0))
                .sum::<i64>()
            {
                notices.push(format!("topic '{}' has {left} offsets at the source beyond its promotion; unless a rollback wrote them, they are missing here: see docs/reference/links.md#late-producers", mirror.name));
            }
            if let missed @ 1.. = reports
                .of(mirror.topic)
                .map(|reported| reported.missed)
                .sum::<u64>()
            {
                notices.push(format!(
                    "topic '{}' lacks {missed} offsets that the source deleted before they were copied",
                    mirror.name
                ));
            }

            let time_left = syncer
                .as_ref()
                .ok()
                .filter(|_| mirror.state == MirrorState::Mirroring);
            let time_left = time_left.and_then(|syncer| {
                syncer
                    .progress
                    .borrow()
                    .get(&mirror.topic)
                    .and_then(Progress::time_left)
            });

            topics.push(DescribedMirror {
                name: (&*mirror.name).into(),
                state: mirror.state.name().into(),
                cause: (&*mirror.cause).into(),
                time_left_ms: time_left
                    .and_then(|left| left.as_millis().try_into().ok())
                    .unwrap_or(-1),
                partitions,
            });
        }

        let settings = described(&link.settings);
        DescribedLink {
            name: (&*link.name).into(),
            source_cluster_id: (&*link.source_cluster).into(),
            is_paused: link.is_paused,
            settings: settings
                .map(|(key, value)| DescribedLinkSetting {
                    key: (&**key).into(),
                    value: (&**value).into(),
                })
                .collect(),
            notices: truncate_notices(notices)
                .into_iter()
                .map(Into::into)
                .collect(),
            topics,
        }
    }
}

async fn source_ends(syncer: &LinkSyncer, mirrors: &[&Arc<MirrorSet>]) -> Option<Offsets> {
    let mut catalog = syncer.catalog().await.ok()?;
    catalog.topics.retain(|name, topic| {
        let found = mirrors.binary_search_by_key(&name, |mirror| &mirror.name);
        found.is_ok_and(|at| mirrors[at].source == topic.id)
    });
    Some(survey::offsets(&syncer.source, &catalog, Bound::End).await)
}

fn partition(
    mirror: &MirrorSet,
    index: i32,
    reports: &Reports,
    source_ends: &Offsets,
) -> DescribedMirrorPartition {
    let report = reports.get(mirror.topic, index);
    let source_end = source_ends
        .get(&TopicPartition::new(Arc::clone(&mirror.name), index))
        .copied();
    DescribedMirrorPartition {
        partition_index: index,
        end_offset: report.map_or(-1, |reported| reported.end),
        source_start_offset: report
            .and_then(|reported| reported.source_start)
            .unwrap_or(-1),
        source_end_offset: source_end.or_else(|| report?.source_end).unwrap_or(-1),
        promoted_offset: report
            .and_then(|reported| reported.promoted_at)
            .unwrap_or(-1),
        problem: report
            .map_or("it has no leader here", |reported| &reported.problem)
            .into(),
    }
}
