//! Lists the directories with records that the cluster has continued without, until an operator
//! has removed them (ADR 0047).

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use thalweg_replica::Conflicts;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::Cluster;
use crate::limits::MAINTENANCE_INTERVAL;
use crate::storage::marker::Marker;

/// The names of the directories.
pub(super) type Quarantined = RefCell<BTreeSet<String>>;

/// Stores the list, and drops the directories that are gone.
pub(super) async fn quarantine_loop(cluster: Rc<Cluster>) {
    let text = Marker::Quarantined
        .read(cluster.config.data())
        .unwrap_or_default();
    let mut stored: BTreeSet<_> = text.lines().map(str::to_owned).collect();
    cluster.quarantined.borrow_mut().extend(stored.clone());
    loop {
        let listed = cluster.quarantined.borrow().clone();
        if !listed.is_empty() {
            let (data, before, mut left) = (
                cluster.config.data().to_owned(),
                stored.clone(),
                listed.clone(),
            );
            let saved = spawn_blocking(move || {
                left.retain(|name| !matches!(data.join(name).try_exists(), Ok(false)));
                let lines = Vec::from_iter(left.iter().map(String::as_str)).join("\n");
                (left == before || Marker::Quarantined.write(&data, &lines).is_ok()).then_some(left)
            });
            if let Ok(Some(left)) = saved.await {
                let mut names = cluster.quarantined.borrow_mut();
                names.retain(|name| left.contains(name) || !listed.contains(name));
                stored = left;
            }
        }
        sleep(MAINTENANCE_INTERVAL).await;
    }
}

impl Cluster {
    /// What the replicas do with records that their leaders lack.
    pub(super) fn conflicts(&self) -> Conflicts {
        self.partitions.with_shard(|shard| shard.conflicts())
    }

    /// Adds directories to the list.
    pub(super) fn note_quarantined(&self, names: Vec<String>) {
        for name in names {
            let path = self.config.data().join(&name);
            if self.quarantined.borrow_mut().insert(name) {
                tracing::warn!(
                    "{path} is quarantined, because it may have committed records that the cluster has continued without: read them with `thalweg export TOPIC --partition N --data {path}`",
                    path = path.display()
                );
            }
        }
    }

    /// Counts the quarantined directories, and says what to do.
    pub(super) fn describe_quarantine(&self) -> (usize, String) {
        let (node, count) = (self.broker, self.quarantined.borrow().len());
        let message = format!(
            "node {node} keeps {count} folders with records that the cluster has continued without; \
             the file `quarantined` in its data directory lists them. Read each with `thalweg export \
             TOPIC --partition N --data FOLDER`, and then move it away or delete it"
        );
        (count, message)
    }
}
