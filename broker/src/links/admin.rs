//! Creates, changes and deletes links, on the controller.

use std::rc::Rc;
use std::sync::Arc;

use thalweg_link::Action;
use thalweg_link::blocker::{Blocker, Obstacle};
use thalweg_link::settings::{Settings, altered};
use thalweg_metadata::Controller;
use thalweg_metadata::controller::{Outcome, Refusal};
use thalweg_metadata::record::LinkSet;
use thalweg_model::ErrorCode;
use thalweg_wire::messages::AlterLinkRequest;
use tokio::time::timeout;

use super::Links;
use super::syncer::LinkSyncer;
use crate::limits::{LINK_NOTICES_MAX, LINK_REQUEST_TIMEOUT};
use crate::random::random_uuid;

pub(super) fn invalid(reason: impl Into<String>) -> Refusal {
    Refusal::new(ErrorCode::InvalidRequest, reason)
}

/// What a response says besides its error.
#[derive(Debug, Default)]
pub(crate) struct Details {
    /// Warnings, or the reasons for a refusal.
    pub(crate) notices: Vec<String>,
    pub(crate) obstacle: Option<Obstacle>,
}

impl Details {
    fn refuse(&mut self, blocker: Blocker) -> Refusal {
        self.obstacle = Some(blocker.obstacle);
        invalid(blocker.reason)
    }
}

/// Truncates notices to the number that a response may have.
pub(super) fn truncate_notices(mut notices: Vec<String>) -> Vec<String> {
    if let Some(more @ 1..) = notices.len().checked_sub(LINK_NOTICES_MAX) {
        notices.truncate(LINK_NOTICES_MAX);
        notices.push(format!("and {more} more"));
    }
    notices
}

impl Links {
    /// Carries out a request.
    pub(crate) async fn alter(
        self: &Rc<Self>,
        request: &AlterLinkRequest,
    ) -> (Result<(), Refusal>, Details) {
        let mut details = Details::default();
        let result = timeout(
            LINK_REQUEST_TIMEOUT,
            Box::pin(self.execute(request, &mut details)),
        )
        .await;
        let timed_out = |_elapsed| {
            Err(Refusal::new(
                ErrorCode::RequestTimedOut,
                "the source did not respond in time",
            ))
        };
        details.notices = truncate_notices(details.notices);
        (result.unwrap_or_else(timed_out), details)
    }

    async fn execute(
        self: &Rc<Self>,
        request: &AlterLinkRequest,
        details: &mut Details,
    ) -> Result<(), Refusal> {
        let (image, name) = (self.cluster.image(), request.name.as_str());
        let settings = request.settings.iter();
        let settings: Settings = settings
            .map(|setting| (setting.key.as_str().into(), setting.value.as_str().into()))
            .collect();
        let link = || {
            image
                .links()
                .get(name)
                .ok_or_else(|| Refusal::no_link(name))
        };

        match Action::from_code(request.action).ok_or_else(|| invalid("unknown action"))? {
            Action::Create => self.create(name, settings, details).await,
            Action::Alter => {
                let link = link()?;
                let settings = altered(&link.settings, &settings);
                let changed = LinkSet {
                    settings: settings.clone(),
                    ..(**link).clone()
                };
                LinkSyncer::new(&self.config, Arc::new(changed))
                    .map_err(invalid)?
                    .catalog()
                    .await
                    .map_err(|it| details.refuse(it))?;
                self.command(|controller| {
                    controller.alter_link(link, |link| link.settings = settings)
                })
                .await
            }
            action @ (Action::Pause | Action::Resume) => {
                let link = link()?;
                self.command(|controller| {
                    controller.alter_link(link, |link| link.is_paused = action == Action::Pause)
                })
                .await
            }
            Action::Promote => self.promote(link()?, request, details).await,
            Action::Delete => {
                self.command(|controller| controller.delete_link(name, request.delete_topics))
                    .await
            }
        }
    }

    async fn command(
        &self,
        command: impl FnOnce(&Controller<'_>) -> Outcome<Result<(), Refusal>>,
    ) -> Result<(), Refusal> {
        self.cluster
            .command(command)
            .await
            .map_err(|error| error.refusal())?
    }

    async fn create(
        self: &Rc<Self>,
        name: &str,
        settings: Settings,
        details: &mut Details,
    ) -> Result<(), Refusal> {
        let mut link = LinkSet {
            name: name.into(),
            id: random_uuid(),
            source_cluster: Arc::default(),
            settings,
            is_paused: false,
        };

        let trial = LinkSyncer::new(&self.config, Arc::new(link.clone())).map_err(invalid)?;
        let (catalog, image) = (
            trial.catalog().await.map_err(|it| details.refuse(it))?,
            self.cluster.image(),
        );
        if image.cluster_id() == Some(&catalog.cluster_id) {
            return Err(invalid("the source has this cluster's id"));
        }

        let names = catalog.topics.keys();
        let mut conflicts =
            names.filter(|topic| trial.selection.has_topic(topic) && image.topic(topic).is_some());
        if let Some(topic) = conflicts
            .next()
            .filter(|_| !image.links().contains_key(name))
        {
            return Err(invalid(format!(
                "this cluster already has the topic '{topic}'; delete it, or leave it out with --exclude"
            )));
        }

        self.source_acls(&trial).await.map_err(invalid)?;

        link.source_cluster = catalog.cluster_id.into();
        self.command(|controller| controller.create_link(link.clone()))
            .await?;
        tracing::info!("link {name} to cluster {} is created", link.source_cluster);
        let synced = self.sync_metadata(&trial, true).await;
        details.notices = synced.unwrap_or_else(|it| vec![it.reason]);
        Ok(())
    }
}
