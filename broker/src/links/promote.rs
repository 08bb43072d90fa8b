//! The cutover, on the controller: checks both clusters, copies group offsets a last time, and begins the promotion.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use thalweg_link::cutover::Observed;
use thalweg_link::groups;
use thalweg_link::survey::{self, Bound};
use thalweg_metadata::controller::Refusal;
use thalweg_metadata::record::{LinkSet, MirrorSet, MirrorState};
use thalweg_model::{ErrorCode, ProducerId};
use thalweg_wire::messages::AlterLinkRequest;
use tokio::time::{sleep, timeout};

use super::Links;
use super::admin::invalid;
use super::keeper::group_warnings;
use crate::limits::{LINK_QUIET, LINK_SOURCE_TIMEOUT};

impl Links {
    /// When this returns, the leaders are told to promote. The keeper records that they have.
    pub(super) async fn promote(
        self: &Rc<Self>,
        link: &LinkSet,
        request: &AlterLinkRequest,
        notices: &mut Vec<String>,
    ) -> Result<(), Refusal> {
        if self.chosen(link, request)?.is_empty() {
            return Ok(());
        }
        let mut checked = Vec::new();
        let checking = self.obstacles(link, request, (&mut checked, notices));
        let obstacles = if request.force {
            timeout(LINK_SOURCE_TIMEOUT, checking)
                .await
                .unwrap_or_else(|_| Err("the source did not respond".to_owned()))
        } else {
            checking.await
        };
        let obstacles = obstacles.unwrap_or_else(|why| vec![why]);
        if !obstacles.is_empty() && !request.force {
            *notices = obstacles;
            return Err(Refusal::new(
                ErrorCode::PolicyViolation,
                "the cutover is not safe",
            ));
        }
        notices.extend(
            obstacles
                .iter()
                .map(|why| format!("promoted although {why}")),
        );
        let mirrors = if request.force {
            self.chosen(link, request)?
        } else {
            checked
        };
        let reports = self.gather(&link.name).await;
        let partitions = || mirrors.iter().flat_map(|mirror| reports.of(mirror.topic));
        if partitions().any(|of| of.open_transactions > 0) {
            notices.push("open transactions are aborted; one that spans partitions may be committed in some of them only".to_owned());
        }
        let highest = ProducerId(
            partitions()
                .filter_map(|of| of.highest_producer)
                .max()
                .unwrap_or(-1),
        );
        let cause = if obstacles.is_empty() {
            ""
        } else {
            "the promotion was forced"
        };
        let topics: Vec<_> = mirrors.iter().map(|mirror| (mirror.topic, cause)).collect();
        let begun = self
            .cluster
            .command(|of| of.promote_mirrors(&topics, highest))
            .await;
        begun.map_err(|error| error.refusal())
    }

    /// The topics of the request whose promotion has not begun.
    fn chosen(
        &self,
        link: &LinkSet,
        request: &AlterLinkRequest,
    ) -> Result<Vec<Arc<MirrorSet>>, Refusal> {
        let image = self.cluster.image();
        let mut mirrors: Vec<_> = image.mirrors_of(&link.name).cloned().collect();
        if let Some(name) = request
            .topics
            .iter()
            .find(|name| mirrors.iter().all(|of| *of.name != ***name))
        {
            return Err(invalid(format!(
                "link '{}' has no topic '{name}'",
                link.name
            )));
        }
        if mirrors.is_empty() {
            return Err(invalid(format!("link '{}' has no topics", link.name)));
        }
        mirrors.retain(|of| {
            matches!(of.state, MirrorState::Mirroring | MirrorState::Failed)
                && (request.topics.is_empty()
                    || request.topics.iter().any(|name| **name == *of.name))
        });
        Ok(mirrors)
    }

    /// What speaks against promoting the topics that end up in `checked`.
    async fn obstacles(
        self: &Rc<Self>,
        link: &LinkSet,
        request: &AlterLinkRequest,
        (checked, notices): (&mut Vec<Arc<MirrorSet>>, &mut Vec<String>),
    ) -> Result<Vec<String>, String> {
        if link.is_paused {
            return Err("the link is paused".to_owned());
        }
        let keeper = self.keeper(&link.name)?;
        // A topic that is new at the source must not be left behind.
        let unfollowed = self.follow_source(&keeper, false).await?;
        *checked = self
            .chosen(link, request)
            .map_err(|refusal| refusal.to_string())?;
        let mut catalog = keeper.catalog().await?;
        let mut obstacles = Vec::new();
        if request.topics.is_empty() {
            let image = self.cluster.image();
            let mirrored: BTreeSet<_> = image.mirrors_of(&link.name).map(|of| &of.name).collect();
            let missing = catalog
                .topics
                .keys()
                .filter(|name| keeper.selection.has_topic(name) && !mirrored.contains(name));
            obstacles.extend(missing.map(|name| format!("topic '{name}' is not mirrored; see the link's status, or leave it out with --exclude")));
        }
        let names: BTreeSet<_> = checked.iter().map(|of| &of.name).collect();
        catalog.topics.retain(|name, _| names.contains(name));
        let before = survey::offsets(&keeper.source, &catalog, Bound::End).await;
        sleep(LINK_QUIET).await;
        let reports = self.gather(&link.name).await;
        let synced = self
            .follow_groups(&keeper, (checked, &reports), true)
            .await?;
        let observed = Observed {
            source_ends: [
                before,
                survey::offsets(&keeper.source, &catalog, Bound::End).await,
            ],
            catalog,
            reports,
        };
        obstacles.extend(
            checked
                .iter()
                .filter_map(|mirror| observed.obstacle(mirror)),
        );
        let active = synced
            .active
            .iter()
            .filter(|_| !request.allow_active_groups);
        obstacles.extend(
            active.map(|group| {
                format!("group '{group}' has members at the source; stop its consumers")
            }),
        );
        notices.extend([unfollowed, group_warnings(&synced)].concat());
        obstacles.extend(synced.errors);
        // A forced promotion keeps them: its source may have lost them.
        if let Some(local) = self.local.get().filter(|_| obstacles.is_empty()) {
            for (group, stale) in &synced.stale {
                let deleted = groups::delete(local, group, stale).await;
                deleted.map_err(|error| {
                    format!("cannot delete offsets of group '{group}': {error}")
                })?;
                notices.push(format!("the source has deleted or expired offsets of group '{group}', so they are deleted here too"));
            }
        }
        Ok(obstacles)
    }
}
