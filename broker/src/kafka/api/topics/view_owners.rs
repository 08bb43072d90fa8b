//! Records who has set a view. It serves only while that principal may read its source.

use thalweg_metadata::MetadataImage;
use thalweg_metadata::controller::{ConfigUpdates, ResourceUpdate};
use thalweg_metadata::record::{MetadataRecord, ViewOwnerSet};
use thalweg_model::Uuid;

use crate::kafka::call::Caller;

fn owned_by(caller: &Caller, topic: Uuid) -> ViewOwnerSet {
    // Without an authorizer nothing was granted, so nothing can be revoked.
    let principal = caller
        .kafka
        .config
        .authorizer()
        .map(|_| caller.peer.login.principal());
    ViewOwnerSet {
        topic,
        principal: principal.as_deref().unwrap_or_default().into(),
        host: caller.peer.address.ip().to_canonical().to_string().into(),
    }
}

/// Makes the caller the owner of the views that these records create.
pub(super) fn add_to_new_views(caller: &Caller, records: &mut Vec<MetadataRecord>) {
    let mut owners = Vec::new();
    for record in records.iter() {
        if let MetadataRecord::TopicViews(view) = record {
            owners.push(MetadataRecord::ViewOwnerSet(owned_by(caller, view.topic)));
        }
    }
    records.append(&mut owners);
}

/// Makes the caller the owner of a view if it sets one of the configs `view.*`, even to the same value.
/// A view without an owner stays so, because that also gives it the tolerance that it had.
pub(super) fn after_update(
    caller: &Caller,
    image: &MetadataImage,
    update: &ResourceUpdate,
) -> Option<MetadataRecord> {
    let sets_view = match &update.updates {
        ConfigUpdates::ReplaceAll(all) => all.iter().any(|(key, _)| key.starts_with("view.")),
        ConfigUpdates::Incremental(changes) => changes.iter().any(|it| it.key.starts_with("view.")),
    };
    let view = image
        .topic(&update.name)
        .filter(|_| sets_view && update.kind == TOPIC)?;
    let (before, after) = (image.view_owner(view.id)?, owned_by(caller, view.id));
    (*before != after).then_some(MetadataRecord::ViewOwnerSet(after))
}

/// Kafka's resource type code for a topic in config requests.
const TOPIC: i8 = 2;
