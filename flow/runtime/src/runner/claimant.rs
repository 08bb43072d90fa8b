//! Makes a runner the owner of its job, and restores the job's state.

use std::path::PathBuf;
use std::sync::Arc;

use flow_kafka::table as kafka;
use flow_model::Changelog as Changes;
use flow_state::cluster::Cluster;
use flow_state::{Error, LocalStore, Result};

use super::draft::Setting;
use crate::change::Change;
use crate::change::outboxes::check_outboxes;
use crate::job::Phase;
use crate::state::changelog::{self, Changelog};
use crate::state::groups::ForeignGroups;
use crate::state::owner::Owner;
use crate::state::tables::PublishedTables;

/// What a runner remembers from one claim of its job to the next.
pub(super) struct Claimant {
    pub(super) token: u64,
    /// The job's subdirectory of the state directory.
    pub(super) directory: PathBuf,
    /// An open copy of the job's state, which the next restore completes.
    pub(super) standby: Option<LocalStore>,
    /// Whether it has staged states. It tries that once, since the old version may keep restarting.
    pub(super) has_staged: bool,
    has_claimed: bool,
    groups: ForeignGroups,
}

impl Claimant {
    pub(super) fn new(directory: PathBuf, standby: Option<LocalStore>) -> Self {
        Self {
            token: fastrand::u64(..),
            directory,
            standby,
            has_staged: false,
            has_claimed: false,
            groups: ForeignGroups::default(),
        }
    }

    /// Returns a claimant for the previous version, which does not count as another owner.
    pub(super) fn for_predecessor(&mut self) -> Self {
        Self {
            token: self.token,
            directory: self.directory.clone(),
            standby: self.standby.take(),
            has_staged: false,
            has_claimed: self.has_claimed,
            groups: self.groups.clone(),
        }
    }

    pub(super) fn owner(&self, home: &Cluster, job: &str) -> Owner {
        Owner::new(Arc::clone(&home.client), job, self.token)
    }

    /// Keeps a zombie from fencing the rightful runner.
    pub(super) async fn check_not_replaced(&self, home: &Cluster, job: &str) -> Result<()> {
        if self.has_claimed && changelog::read_owner(&home.client, job).await? != Some(self.token) {
            return Err(Error::Fenced);
        }
        Ok(())
    }

    /// Fences the previous runner, and publishes `tables`. Staged states start at `adopted`.
    pub(super) async fn claim(
        &mut self,
        setting: Setting<'_>,
        change: &Change,
        tables: &PublishedTables,
        adopted: Option<i64>,
    ) -> Result<Changelog> {
        let Setting { job, home, .. } = setting;
        setting.control.check_stop()?;
        self.check_not_replaced(home, &job.name).await?;
        let of_connector = job
            .connector
            .as_ref()
            .and_then(|it| it.transaction_timeout());
        let timeout = kafka::transaction_timeout(&job.plan, &home.config)?.max(of_connector);
        let (mut changelog, stored) = Changelog::claim(
            &home.client,
            &job.name,
            self.token,
            tables,
            timeout,
            self.groups.clone(),
            changelog::Succession {
                adopted,
                has_claimed: self.has_claimed,
            },
        )
        .await?;
        self.has_claimed = true;
        if !change.is_based_on(stored.as_ref()) {
            return Err(Error::Interrupted(
                "its previous runner has just stored another manifest".to_owned(),
            ));
        }
        if change.removes_sink() {
            check_outboxes(&home.client, &job.name, "changed").await?;
        }
        let updating = job
            .plan
            .sinks
            .iter()
            .filter(|it| it.changelog != Changes::Append && job.is_sql());
        let topics = updating
            .filter_map(|it| it.table.options.get("topic"))
            .flat_map(kafka::list);
        changelog.updating_topics = topics.map(str::to_owned).collect();
        Ok(changelog)
    }

    pub(super) async fn restore(
        &mut self,
        setting: Setting<'_>,
        changelog: &Changelog,
    ) -> Result<Arc<LocalStore>> {
        let progress = |remaining| {
            setting.control.status.send_modify(|status| {
                (status.phase, status.restore_remaining) = (Phase::Restoring, remaining)
            });
            setting.control.check_stop()
        };
        let restored = changelog.restore(
            self.standby.take(),
            &self.directory,
            setting.memory,
            progress,
        );
        restored.await.map(Arc::new)
    }
}
