//! The controller's work for a link: it copies topics, configs, ACLs, quotas and group offsets, and
//! records the states that the leaders report.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use thalweg_client::{Client, ClientError, Offsets, TopicPartition};
use thalweg_link::blocker::{Blocker, Obstacle};
use thalweg_link::configs::{follow, is_view};
use thalweg_link::groups::{GroupSync, Pass, Synced};
use thalweg_link::report::{PartitionReport, Reports};
use thalweg_link::settings::Selection;
use thalweg_link::survey::{self, Catalog};
use thalweg_link::throttle::Progress;
use thalweg_metadata::Controller;
use thalweg_metadata::acl::Acl;
use thalweg_metadata::controller::{AlterQuotas, Outcome};
use thalweg_metadata::record::{LinkSet, MirrorSet, MirrorState};
use thalweg_model::Uuid;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{Links, Running, source};
use crate::config::BrokerConfig;
use crate::limits::{
    LINK_POLL, LINK_RENEW_INTERVAL, LINK_SOURCE_TIMEOUT, LINK_SYNC_INTERVAL, LINK_TOPICS_AT_ONCE,
    MAINTENANCE_INTERVAL,
};
use crate::random::random_uuid;
use crate::task::in_turns;

/// Notices about what is not copied, or the reason why the whole pass failed.
type Notices = Result<Vec<String>, String>;

/// The state that a link has copied. It survives a settings change, but not a controller failover.
#[derive(Debug, Default)]
struct Copied {
    groups: Mutex<GroupSync>,
    /// The source's quotas in the last pass.
    quotas: RefCell<Vec<AlterQuotas>>,
}

#[derive(Debug)]
pub(super) struct LinkSyncer {
    pub(super) link: Arc<LinkSet>,
    pub(super) selection: Selection,
    pub(super) source: Client,
    copied: Rc<Copied>,
    pub(super) notices: RefCell<Vec<String>>,
    pub(super) progress: RefCell<BTreeMap<Uuid, Progress>>,
}

fn unreadable(error: &ClientError) -> Blocker {
    let obstacle = if matches!(error, ClientError::Connect { .. }) {
        Obstacle::SourceUnreachable
    } else {
        Obstacle::SourceUnreadable
    };
    obstacle.because(format!("cannot read the source: {error}"))
}

impl LinkSyncer {
    pub(super) fn new(config: &BrokerConfig, link: Arc<LinkSet>) -> Result<Self, String> {
        Ok(Self {
            selection: Selection::of(&link.settings)?,
            source: source::client(config, &link, LINK_SOURCE_TIMEOUT)?,
            link,
            copied: Rc::default(),
            notices: RefCell::default(),
            progress: RefCell::default(),
        })
    }

    /// The source's topics. Another cluster at its address is an error, unless the link is new.
    pub(super) async fn catalog(&self) -> Result<Catalog, Blocker> {
        let catalog = survey::catalog(&self.source, None).await;
        let catalog = catalog.map_err(|error| unreadable(&error))?;
        let (known, found) = (&*self.link.source_cluster, &catalog.cluster_id);
        if !known.is_empty() && known != found {
            return Err(
                format!("the source's address belongs to cluster {found}, not to {known}").into(),
            );
        }
        Ok(catalog)
    }
}

/// Runs a syncer for each link while this node is the controller, and records failures and
/// promotions.
pub(super) async fn supervise_loop(links: Rc<Links>) {
    loop {
        let changed = links.cluster.image_changed();
        let (image, is_controller) = (links.cluster.image(), links.cluster.is_controller());
        let is_wanted = |syncer: &LinkSyncer| {
            image
                .links()
                .get(&syncer.link.name)
                .is_some_and(|link| link.id == syncer.link.id)
        };
        links
            .syncers
            .borrow_mut()
            .retain(|_, running| is_controller && is_wanted(&running.state));
        if image.links().is_empty() {
            changed.await;
            continue;
        }
        let mut is_promoting = false;
        for link in image
            .links()
            .values()
            .filter(|link| is_controller && !image.is_link_finished(&link.name))
        {
            is_promoting |= image
                .mirrors_of(&link.name)
                .any(|mirror| mirror.state == MirrorState::Promoting);
            links.record_states(link).await;
        }
        sleep(LINK_POLL).await;
        if !is_promoting {
            let _due = timeout(MAINTENANCE_INTERVAL, changed).await;
        }
    }
}

impl Links {
    /// The syncer for the link's current settings.
    pub(super) fn syncer(self: &Rc<Self>, name: &str) -> Result<Rc<LinkSyncer>, String> {
        let image = self.cluster.image();
        let link = image.links().get(name).ok_or("the link was deleted")?;
        let mut syncers = self.syncers.borrow_mut();
        let known = syncers
            .get(&link.id)
            .map(|running| Rc::clone(&running.state));
        if let Some(current) = known.clone().filter(|known| known.link == *link) {
            return Ok(current);
        }

        let state = Rc::new(LinkSyncer {
            copied: known
                .map(|known| Rc::clone(&known.copied))
                .unwrap_or_default(),
            ..LinkSyncer::new(&self.config, Arc::clone(link))?
        });
        let mut tasks = JoinSet::new();
        tasks.spawn_local(in_turns(Rc::clone(self).sync_loop(Rc::clone(&state))));
        syncers.insert(
            link.id,
            Running {
                state: Rc::clone(&state),
                _tasks: tasks,
            },
        );

        Ok(state)
    }

    async fn record_states(self: &Rc<Self>, link: &LinkSet) {
        let (syncer, image) = (self.syncer(&link.name).ok(), self.cluster.image());
        let reports = self.collect_reports(&link.name).await;
        let (mut failed, mut promoted) = (Vec::new(), Vec::new());
        for mirror in image.mirrors_of(&link.name) {
            let partitions = image
                .topic_by_id(mirror.topic)
                .map_or(0, |topic| topic.partitions.len());
            let reports = || reports.of(mirror.topic);
            if mirror.state == MirrorState::Promoting
                && reports()
                    .filter(|report| report.promoted_at.is_some())
                    .count()
                    == partitions
            {
                tracing::info!("link {}: topic {} is promoted", link.name, mirror.name);
                promoted.push((mirror.topic, &*mirror.cause));
            } else if mirror.state == MirrorState::Mirroring
                && let Some(report) = reports().find(|partition| partition.has_failed)
            {
                let cause = format!("partition {}: {}", report.index, report.problem);
                tracing::error!(
                    "link {}: topic {} has failed: {cause}",
                    link.name,
                    mirror.name
                );
                failed.push((mirror.topic, cause));
            }

            let lags: Vec<_> = reports().filter_map(PartitionReport::lag).collect();
            if let Some(syncer) = syncer.as_ref().filter(|_| lags.len() == partitions) {
                let mut progress = syncer.progress.borrow_mut();
                progress
                    .entry(mirror.topic)
                    .or_default()
                    .note(self.clock.tick(), lags.iter().sum());
            }
        }

        let failed: Vec<_> = failed
            .iter()
            .map(|(topic, cause)| (*topic, cause.as_str()))
            .collect();
        for (topics, state) in [
            (failed, MirrorState::Failed),
            (promoted, MirrorState::Promoted),
        ] {
            if !topics.is_empty() {
                let _retried = self
                    .cluster
                    .command(|controller| controller.advance_mirrors(&topics, state))
                    .await;
            }
        }
    }

    async fn sync_loop(self: Rc<Self>, syncer: Rc<LinkSyncer>) {
        let name = &syncer.link.name;
        while !syncer.link.is_paused && !self.cluster.image().is_link_finished(name) {
            let notices = match self.sync_metadata(&syncer, false).await {
                Ok(mut notices) => {
                    let (image, reports) = (self.cluster.image(), self.collect_reports(name).await);
                    let mirrors: Vec<_> = image.mirrors_of(name).cloned().collect();
                    let synced = self
                        .sync_group_offsets(&syncer, &mirrors, &reports, false)
                        .await;
                    notices.extend(synced.map_or_else(
                        |reason| vec![reason],
                        |synced| [group_warnings(&synced), synced.errors].concat(),
                    ));
                    notices
                }
                Err(blocker) => vec![blocker.reason],
            };
            let before = syncer.notices.replace(notices.clone());
            for notice in notices.iter().filter(|notice| !before.contains(notice)) {
                tracing::warn!("link {name}: {notice}");
            }
            sleep(LINK_SYNC_INTERVAL).await;
        }

        syncer.notices.take();
    }

    async fn apply(
        &self,
        command: impl FnOnce(&Controller<'_>) -> Outcome<Vec<String>>,
    ) -> Notices {
        self.cluster
            .command(command)
            .await
            .map_err(|error| error.to_string())
    }

    /// The ACLs that the link has to copy, or why its mirrors would lack their protection.
    pub(super) async fn source_acls(
        &self,
        syncer: &LinkSyncer,
    ) -> Result<Option<BTreeSet<Acl>>, String> {
        if !syncer.selection.copies_acls {
            return Ok(None);
        }
        let (cause, remedy) = match survey::acls(&syncer.source).await {
            Ok(Some(_)) if self.config.authorizer().is_none() => (
                "the source has ACLs, and this cluster has no authorizer, so every client could read the mirrors".to_owned(),
                "set authorizer.class.name on all nodes",
            ),
            Ok(acls) => return Ok(acls),
            Err(error) => (
                format!("the source's ACLs cannot be read: {error}"),
                "give the link's principal DESCRIBE on the source cluster",
            ),
        };
        Err(format!(
            "{cause}; {remedy}, or do without the ACLs with --copy-acls false"
        ))
    }

    /// Copies ACLs, quotas, topics and their configs once. ACLs come first, so that they protect
    /// new topics.
    pub(super) async fn sync_metadata(
        &self,
        syncer: &LinkSyncer,
        is_first: bool,
    ) -> Result<Vec<String>, Blocker> {
        let LinkSyncer {
            link,
            selection,
            source,
            ..
        } = syncer;

        let (mut catalog, mut notices) = (syncer.catalog().await?, Vec::new());
        let mut may_add_topics = true;
        match self.source_acls(syncer).await {
            Ok(None) => {}
            Ok(Some(acls)) => notices.extend(
                self.apply(|controller| controller.follow_acls(link, &acls, is_first, random_uuid))
                    .await?,
            ),
            Err(reason) => {
                notices.push(format!("no new topic is mirrored: {reason}"));
                may_add_topics = false;
            }
        }

        if selection.copies_quotas {
            notices.extend(match survey::quotas(source).await {
                Ok(quotas) => {
                    let before = syncer.copied.quotas.borrow().clone();
                    let notices = self
                        .apply(|controller| controller.follow_quotas(link, &quotas, &before))
                        .await?;
                    syncer.copied.quotas.replace(quotas);
                    notices
                }
                Err(error) => vec![format!("quotas are not copied: {error}")],
            });
        }

        let names = catalog.topics.keys().map(|name| &**name);
        notices.extend(selection.topics.unmatched("topic", &names));
        catalog.topics.retain(|name, _| selection.has_topic(name));
        let missing = selection
            .topics
            .literals()
            .filter(|name| !catalog.topics.contains_key(*name));
        notices.extend(missing.map(|name| format!("topic '{name}' does not exist at the source, or the link's principal lacks DESCRIBE on it")));

        if !may_add_topics {
            let image = self.cluster.image();
            catalog.topics.retain(|name, _| image.topic(name).is_some());
        }

        let configs = survey::configs(source, catalog.topics.keys()).await;
        let mut topics = Vec::new();
        for (name, configs) in configs.map_err(|error| unreadable(&error))? {
            match (catalog.topics.get(&name), configs) {
                (Some(_), Ok(configs)) if is_view(&configs) => {
                    notices.push(format!("topic '{name}' is a view, and is not copied"));
                }
                (Some(topic), Ok(configs)) => topics.push(follow(&name, topic, &configs).0),
                (Some(_), Err(reason)) => {
                    notices.push(format!(
                        "topic '{name}' does not follow the source: {reason}"
                    ));
                }
                (None, _) => {}
            }
        }

        for chunk in topics.chunks(LINK_TOPICS_AT_ONCE) {
            let now = self.clock.now().wall;
            notices.extend(
                self.apply(|controller| controller.follow_topics(link, chunk, now, random_uuid))
                    .await?,
            );
        }
        Ok(notices)
    }

    /// Copies the offsets that groups have committed for these topics.
    pub(super) async fn sync_group_offsets(
        &self,
        syncer: &LinkSyncer,
        mirrors: &[Arc<MirrorSet>],
        reports: &Reports,
        is_last: bool,
    ) -> Result<Synced, String> {
        let mut ends = Offsets::new();
        for mirror in mirrors
            .iter()
            .filter(|topic| topic.state == MirrorState::Mirroring)
        {
            // Offsets of a log that may have diverged say nothing about this one.
            let trusted = reports
                .of(mirror.topic)
                .filter(|report| report.source_end.is_some() && report.problem.is_empty());
            ends.extend(trusted.map(|report| {
                (
                    TopicPartition::new(Arc::clone(&mirror.name), report.index),
                    report.end,
                )
            }));
        }

        let groups = self.config.groups(&self.cluster.image());
        let retention = Duration::from_millis(groups.offsets_retention_ms.unsigned_abs());
        let pass = Pass {
            now: self.clock.tick(),
            renew_after: LINK_RENEW_INTERVAL.min(retention / 4),
            source: &syncer.source,
            local: self.local.get().ok_or("the controller is starting")?,
            groups: &syncer.selection.groups,
            ends: &ends,
            is_last,
        };

        let synced = syncer.copied.groups.lock().await.run(pass).await;
        synced.map_err(|error| format!("group offsets are not copied: {error}"))
    }
}

fn group_warnings(synced: &Synced) -> Vec<String> {
    let kept = |group| {
        format!(
            "group '{group}' has joined or committed here, so its offsets are no longer copied; the promotion compares them with the source's"
        )
    };
    let kept = synced.local.iter().map(kept);
    kept.chain(synced.unmatched.iter().cloned()).collect()
}
