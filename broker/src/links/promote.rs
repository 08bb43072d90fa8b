//! The cutover, on the controller: checks both clusters, copies group offsets a last time, and
//! begins the promotion.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use thalweg_link::blocker::{Blocker, Obstacle};
use thalweg_link::cutover::Observed;
use thalweg_link::groups;
use thalweg_link::positions::differences;
use thalweg_link::survey::{self, Bound, Catalog};
use thalweg_metadata::config::ConfigResource;
use thalweg_metadata::controller::Refusal;
use thalweg_metadata::record::{LinkSet, MirrorSet, MirrorState};
use thalweg_model::{ErrorCode, ProducerId};
use thalweg_wire::messages::AlterLinkRequest;
use tokio::time::{sleep, timeout};

use super::admin::{Details, invalid};
use super::syncer::LinkSyncer;
use super::{Links, positions};
use crate::limits::{LINK_QUIET, LINK_REPORT_TIMEOUT, LINK_SOURCE_TIMEOUT};

impl Links {
    /// Commits the start of the promotion, which the leaders then carry out. The syncer records its
    /// completion.
    pub(super) async fn promote(
        self: &Rc<Self>,
        link: &LinkSet,
        request: &AlterLinkRequest,
        Details { notices, obstacle }: &mut Details,
    ) -> Result<(), Refusal> {
        if self.selected_mirrors(link, request)?.is_empty() {
            return Ok(());
        }

        let mut checked = Vec::new();
        let checking = self.blockers(link, request, &mut checked, notices);
        let blockers = if request.force {
            timeout(LINK_SOURCE_TIMEOUT, checking)
                .await
                .unwrap_or_else(|_| Err("the source did not respond".into()))
        } else {
            checking.await
        };

        let is_unchecked = blockers.is_err();
        let blockers = blockers.unwrap_or_else(|reason| vec![reason]);
        if !blockers.is_empty() && !request.force {
            *obstacle = blockers.iter().map(|it| it.obstacle).min();
            *notices = blockers.into_iter().map(|it| it.reason).collect();
            return Err(Refusal::new(
                ErrorCode::PolicyViolation,
                "the cutover is not safe",
            ));
        }
        notices.extend(
            blockers
                .iter()
                .map(|it| format!("promoted although {}", it.reason)),
        );

        let mirrors = if request.force {
            self.selected_mirrors(link, request)?
        } else {
            checked
        };
        let reports = self.collect_reports(&link.name).await;
        if let Some(local) = self.local.get().filter(|_| is_unchecked) {
            let ends = positions::ends(&mirrors, &reports);
            let warnings = timeout(LINK_REPORT_TIMEOUT, positions::uncompared(local, &ends));
            notices.extend(warnings.await.unwrap_or_default());
        }
        let partitions = || mirrors.iter().flat_map(|mirror| reports.of(mirror.topic));
        if partitions().any(|report| report.open_transactions > 0) {
            notices.push("open transactions are aborted; one that spans partitions may be committed in some of them only".to_owned());
        }
        let highest = ProducerId(
            partitions()
                .filter_map(|report| report.highest_producer)
                .max()
                .unwrap_or(-1),
        );

        let cause = if blockers.is_empty() {
            ""
        } else {
            "the promotion was forced"
        };
        let topics: Vec<_> = mirrors.iter().map(|mirror| (mirror.topic, cause)).collect();
        let started = self
            .cluster
            .command(|controller| controller.promote_mirrors(&topics, highest))
            .await;
        started.map_err(|error| error.refusal())
    }

    /// The topics of the request whose promotion has not begun.
    fn selected_mirrors(
        &self,
        link: &LinkSet,
        request: &AlterLinkRequest,
    ) -> Result<Vec<Arc<MirrorSet>>, Refusal> {
        let image = self.cluster.image();
        let mut mirrors: Vec<_> = image.mirrors_of(&link.name).cloned().collect();
        let known: BTreeSet<&str> = mirrors.iter().map(|mirror| &*mirror.name).collect();
        let named: BTreeSet<&str> = request.topics.iter().map(|name| &**name).collect();
        if let Some(name) = named.difference(&known).next() {
            return Err(invalid(format!(
                "link '{}' has no topic '{name}'",
                link.name
            )));
        }

        if mirrors.is_empty() {
            return Err(invalid(format!("link '{}' has no topics", link.name)));
        }
        mirrors.retain(|mirror| {
            matches!(mirror.state, MirrorState::Mirroring | MirrorState::Failed)
                && (named.is_empty() || named.contains(&*mirror.name))
        });
        Ok(mirrors)
    }

    /// The topics that would store what the source masks or drops, because a module is missing here.
    async fn missing_transforms(
        &self,
        syncer: &LinkSyncer,
        catalog: &Catalog,
    ) -> Result<Vec<Blocker>, String> {
        const KEY: &str = "produce.transforms";
        let all = survey::configs(&syncer.source, catalog.topics.keys()).await;
        let all = all.map_err(|error| format!("the source's configs cannot be read: {error}"))?;
        let (image, mut blockers) = (self.cluster.image(), Vec::new());
        for (name, configs) in all {
            let wanted = configs
                .ok()
                .and_then(|mut it| it.remove(KEY))
                .map(|it| it.value);
            let present = image
                .configs(&ConfigResource::Topic(Arc::clone(&name)))
                .get(KEY);
            if wanted
                .is_some_and(|it| !it.is_empty() && present.is_none_or(|present| **present != *it))
            {
                blockers.push(
                    format!(
                        "topic '{name}' lacks the source's {KEY}; the link's status names the cause"
                    )
                    .into(),
                );
            }
        }
        Ok(blockers)
    }

    /// Selects the topics to promote into `checked`, and returns the reasons why promoting them is
    /// unsafe.
    async fn blockers(
        self: &Rc<Self>,
        link: &LinkSet,
        request: &AlterLinkRequest,
        checked: &mut Vec<Arc<MirrorSet>>,
        notices: &mut Vec<String>,
    ) -> Result<Vec<Blocker>, Blocker> {
        if link.is_paused {
            return Err(Obstacle::Paused.because("the link is paused"));
        }

        let syncer = self.syncer(&link.name)?;
        // A topic that is new at the source must not be left behind.
        let sync_notices = self.sync_metadata(&syncer, false).await?;
        *checked = self
            .selected_mirrors(link, request)
            .map_err(|refusal| refusal.to_string())?;

        let mut catalog = syncer.catalog().await?;
        let mut blockers = Vec::<Blocker>::new();
        if request.topics.is_empty() {
            let image = self.cluster.image();
            let mirrored: BTreeSet<_> = image
                .mirrors_of(&link.name)
                .map(|mirror| &mirror.name)
                .collect();
            let missing = catalog
                .topics
                .keys()
                .filter(|name| syncer.selection.has_topic(name) && !mirrored.contains(name));
            blockers.extend(missing.map(|name| format!("topic '{name}' is not mirrored; see the link's status, or leave it out with --exclude").into()));
        }

        let names: BTreeSet<_> = checked.iter().map(|mirror| &mirror.name).collect();
        catalog.topics.retain(|name, _| names.contains(name));
        blockers.extend(self.missing_transforms(&syncer, &catalog).await?);
        let before = survey::offsets(&syncer.source, &catalog, Bound::End).await;
        sleep(LINK_QUIET).await;
        let reports = self.collect_reports(&link.name).await;
        let synced = self
            .sync_group_offsets(&syncer, checked, &reports, true)
            .await?;
        let local = self.local.get().ok_or("the controller is starting")?;
        let ends = positions::ends(checked, &reports);
        let differences = differences(&syncer.source, local, &syncer.selection.groups, &ends)
            .await
            .map_err(|error| format!("group offsets cannot be compared: {error}"))?;
        let observed = Observed {
            source_ends: [
                before,
                survey::offsets(&syncer.source, &catalog, Bound::End).await,
            ],
            catalog,
            reports,
        };

        blockers.extend(checked.iter().filter_map(|mirror| observed.blocker(mirror)));
        let active = synced
            .active
            .iter()
            .filter(|_| !request.allow_active_groups);
        blockers.extend(active.map(|group| {
            format!("group '{group}' has members at the source; stop its consumers").into()
        }));
        notices.extend([sync_notices, synced.unmatched].concat());
        blockers.extend(synced.errors.into_iter().map(Blocker::from));
        blockers.extend(
            differences
                .iter()
                .filter_map(|it| positions::blocker(request, it)),
        );

        if blockers.is_empty() || request.force {
            for difference in &differences {
                notices.push(positions::settle(local, request, difference).await?);
            }
        }

        // A forced promotion keeps stale group offsets, because the source may have lost them.
        if blockers.is_empty() {
            for (group, stale) in &synced.stale {
                let deleted = groups::delete(local, group, stale).await;
                deleted.map_err(|error| {
                    format!("cannot delete offsets of group '{group}': {error}")
                })?;
                notices.push(format!("the source has deleted or expired offsets of group '{group}', so they are deleted here too"));
            }
        }

        Ok(blockers)
    }
}
