//! Shows a job's progress in a consumer group. The job itself resumes from its checkpoints.

use std::time::Duration;

use thalweg_client::{Client, ClientError, Offsets};
use thalweg_model::ErrorCode;
use tokio::sync::watch;
use tokio::time::sleep;

/// The pause between offset commits, which bounds their rate.
const PAUSE: Duration = Duration::from_millis(100);
/// How long the offsets that others have committed must stay the same before a job replaces them.
/// Consumers commit every five seconds by default.
pub const TAKEOVER_DELAY: Duration = Duration::from_secs(6);
/// The metadata of the offsets that jobs commit.
pub const MARK: &str = "thalweg-flow";
/// Starts the name of a group that is one job's own.
const OWN_PREFIX: &str = "thalweg-flow-";

/// How a coordinator refuses a commit from outside a group that has members.
const HAS_MEMBERS: [ErrorCode; 4] = [
    ErrorCode::UnknownMemberId,
    ErrorCode::IllegalGeneration,
    ErrorCode::RebalanceInProgress,
    ErrorCode::StaleMemberEpoch,
];

/// Who else uses a job's group.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum OtherUsers {
    /// Consumers that have joined it.
    Members,
    /// A consumer that assigns its own partitions, as Flink does.
    Committer,
}

/// Commits the latest offsets until their sender is dropped, or until it finds that other consumers
/// use the group.
///
/// The commits are outside any transaction, since only then does the coordinator protect a group's
/// members. The group is left alone from then on: an application that restarts would otherwise skip
/// what the job has read.
pub async fn report_offsets(
    client: &Client,
    group: &str,
    mut latest: watch::Receiver<Offsets>,
    warn: impl Fn(String),
) -> Option<OtherUsers> {
    let mut reporter = Reporter {
        client,
        group,
        inherited: None,
    };
    let mut has_warned = false;
    while latest.changed().await.is_ok() {
        match reporter.commit(&mut latest).await {
            Ok(None) => {}
            Ok(Some(others)) => {
                let users = match others {
                    OtherUsers::Members => "active members",
                    OtherUsers::Committer => "another consumer that commits to the same partitions",
                };
                warn(format!(
                    "warning: group '{group}' has {users}, so this run leaves its offsets alone; give the job a group of its own to see its lag"
                ));
                return Some(others);
            }
            Err(error) => {
                if !std::mem::replace(&mut has_warned, true) {
                    warn(format!(
                        "warning: group '{group}' may not show this job's progress: {error}"
                    ));
                }
                if error.is_transient() && latest.has_changed().is_ok() {
                    latest.mark_changed();
                }
            }
        }

        if latest.has_changed().is_ok() {
            sleep(PAUSE).await;
        }
    }
    None
}

/// Consumers that assign their own partitions are not members, so only their commits reveal them.
struct Reporter<'a> {
    client: &'a Client,
    group: &'a str,
    /// What others had committed before the job's first commit, and the job has not replaced.
    inherited: Option<Offsets>,
}

impl Reporter<'_> {
    /// Commits unless others use the group, and then says who they are.
    async fn commit(
        &mut self,
        latest: &mut watch::Receiver<Offsets>,
    ) -> Result<Option<OtherUsers>, ClientError> {
        let mut foreign = self.foreign_offsets().await?;
        if self.inherited.is_none() {
            self.inherited = Some(foreign.clone());
            if latest.borrow().keys().any(|at| foreign.contains_key(at)) {
                sleep(TAKEOVER_DELAY).await;
                foreign = self.foreign_offsets().await?;
            }
        }

        let offsets = latest.borrow_and_update().clone();
        let inherited = self.inherited.get_or_insert_default();
        foreign.retain(|at, offset| offsets.contains_key(at) && inherited.get(at) != Some(offset));
        if !foreign.is_empty() {
            return Ok(Some(OtherUsers::Committer));
        }

        let committed = self.client.commit_with_metadata(self.group, &offsets, MARK);
        match committed.await {
            Ok(()) => {
                inherited.retain(|at, _| !offsets.contains_key(at));
                Ok(None)
            }
            Err(error) if error.code().is_some_and(|code| HAS_MEMBERS.contains(&code)) => {
                Ok(Some(OtherUsers::Members))
            }
            Err(error) => Err(error),
        }
    }

    /// The offsets that no job has committed.
    async fn foreign_offsets(&self) -> Result<Offsets, ClientError> {
        if self.group.starts_with(OWN_PREFIX) {
            return Ok(Offsets::new());
        }
        let commits = self.client.commits(self.group).await?.into_iter();
        let foreign = commits.filter(|(_, (_, metadata))| metadata != MARK);
        Ok(foreign.map(|(at, (offset, _))| (at, offset)).collect())
    }
}
