//! Copies a job's committed positions to consumer groups, without ever holding back a commit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use flow_kafka::client::{OtherUsers, TAKEOVER_DELAY, report_offsets};
use flow_state::Error;
use thalweg_client::{Client, Offsets};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// How long a job that ends waits for the last offsets to reach their groups.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(10).saturating_add(TAKEOVER_DELAY);

/// The groups in which a job has found other consumers. They are remembered across its restarts.
#[derive(Clone, Default)]
pub struct ForeignGroups(watch::Sender<BTreeMap<String, OtherUsers>>);

/// A consumer group, with the latest offsets to report to it.
struct Group {
    client: Arc<Client>,
    name: String,
    latest: watch::Sender<Offsets>,
}

/// A task for each group.
pub(super) struct GroupReporter {
    foreign: ForeignGroups,
    groups: Vec<Group>,
    tasks: JoinSet<()>,
}

impl GroupReporter {
    pub(super) fn new(foreign: ForeignGroups) -> Self {
        Self {
            foreign,
            groups: Vec::new(),
            tasks: JoinSet::new(),
        }
    }

    /// Takes offsets whose transaction has committed.
    pub(super) fn report(&mut self, client: &Arc<Client>, name: &str, offsets: &Offsets) {
        if self.foreign.0.borrow().contains_key(name) {
            return;
        }
        let is_it = |group: &Group| group.name == name && Arc::ptr_eq(&group.client, client);
        let index = self.groups.iter().position(is_it);
        let index = index.unwrap_or_else(|| self.start(client, name));
        self.groups[index]
            .latest
            .send_modify(|latest| latest.extend(offsets.clone()));
    }

    /// A group to which a consumer outside it commits the job's partitions.
    pub(super) fn contested(&self) -> Option<String> {
        let groups = self.foreign.0.borrow();
        let found = groups
            .iter()
            .find(|(_, users)| **users == OtherUsers::Committer);
        found.map(|(name, _)| name.clone())
    }

    /// Waits a while for the offsets that are not committed yet.
    pub(super) async fn flush(&mut self) {
        self.groups.clear();
        let all = std::mem::take(&mut self.tasks).join_all();
        if tokio::time::timeout(FLUSH_TIMEOUT, all).await.is_err() {
            tracing::warn!(
                "a consumer group does not show the job's last offsets, because its coordinator is unavailable"
            );
        }
    }

    fn start(&mut self, client: &Arc<Client>, name: &str) -> usize {
        let (latest, changes) = watch::channel(Offsets::new());
        self.groups.push(Group {
            client: Arc::clone(client),
            name: name.to_owned(),
            latest,
        });

        let (client, name, foreign) = (Arc::clone(client), name.to_owned(), self.foreign.clone());
        self.tasks.spawn(async move {
            let warn = |warning: String| flow_state::log::relay(&warning);
            if let Some(users) = report_offsets(&client, &name, changes, warn).await {
                foreign
                    .0
                    .send_modify(|groups| groups.extend([(name, users)]));
            }
        });
        self.groups.len() - 1
    }
}

/// The error for a group that has a commit of someone else.
pub(crate) fn still_runs(group: &str) -> Error {
    Error::Failed(format!(
        "another consumer commits to group '{group}', so the Flink job still runs and results \
         would be written twice; stop it. If another job uses the group, change 'properties.group.id'"
    ))
}
