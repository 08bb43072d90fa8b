//! Carries out the [`Removal`] of deleted topics on the controller.

use std::collections::BTreeMap;
use std::rc::Rc;

use thalweg_model::Uuid;
use thalweg_tiering::{Removal, RemovalAction, names};
use tokio::time::sleep;

use super::Tiered;

pub(super) async fn removal_loop(tiered: Rc<Tiered>) {
    let interval = tiered.config.tier_interval();
    let mut removals = BTreeMap::new();
    loop {
        let deleted = tiered.deleted_topics();
        removals.retain(|id, _| deleted.contains_key(id));
        for (id, folder) in deleted {
            let removal = removals.entry(id).or_insert_with(|| Removal::new(interval));
            tiered.remove(removal, id, &folder).await;
        }
        tokio::select! {
            () = sleep(interval) => {}
            () = tiered.removals.notified() => {}
        }
    }
}

impl Tiered {
    /// The deleted topics whose objects this node has to delete, with their folders.
    fn deleted_topics(&self) -> BTreeMap<Uuid, String> {
        let image = self.cluster.image();
        let is_remover = self.cluster.is_controller() && !self.ownership.needs_claim();
        let recorded = image.tiered_topics().iter();
        recorded
            .filter(|(id, _)| is_remover && image.topic_by_id(**id).is_none())
            .map(|(&id, name)| (id, names::topic_folder(name, id)))
            .collect()
    }

    async fn remove(&self, removal: &mut Removal, id: Uuid, folder: &str) {
        // One listing for each call, so that a slow bucket does not hold up other topics.
        let now = self.clock.tick();
        while let Some(action) = removal.next(now) {
            match action {
                RemovalAction::List => match self.list(folder.to_owned()).await {
                    Ok(found) => removal.listed(found, self.clock.tick()),
                    Err(error) => return self.report_deletion_failure(&error),
                },
                RemovalAction::Delete(name) => {
                    if !self.delete(name).await {
                        return;
                    }
                }
                RemovalAction::AskNodes => {
                    if self.is_released_everywhere(id).await {
                        removal.released();
                    }
                }
                RemovalAction::Forget => {
                    // If this fails, the next controller finds the folder empty.
                    let _retried = self
                        .cluster
                        .command(|controller| controller.remove_tiered_topic(id))
                        .await;
                }
            }
        }
    }
}
