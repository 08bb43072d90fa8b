//! Finds the inputs of a job that their own jobs have computed again, in new topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use flow_state::Result;
use thalweg_client::Client;

use crate::catalog;
use crate::state::changelog;
use crate::state::lineage::{Lineage, Origins};

/// Makes such inputs start at their first records, and returns whether there are any. A table's new
/// topic has all its rows, so the records of the old one are no loss.
pub(super) async fn start_anew(lineage: &mut Lineage, client: &Arc<Client>) -> Result<bool> {
    let (_, tables) = catalog::readable(client).await?;
    let mut actual_ids = BTreeMap::<String, String>::new();
    for topic in client.metadata(None, false).await?.topics {
        let name = topic.name.map(String::from).unwrap_or_default();
        actual_ids.insert(name, topic.topic_id.to_string());
    }
    let results = tables
        .iter()
        .filter(|it| !it.is_standalone)
        .map(|it| &it.published);
    let mut ids =
        BTreeMap::from_iter(results.filter_map(|it| it.topic().zip(it.own_topic_id.as_ref())));
    // Any producer can have stored a definition, so only the brokers know whether a topic is new.
    ids.retain(|topic, id| actual_ids.get(*topic) == Some(*id));
    let mut has_any = false;
    for source in lineage.sources.values_mut().filter(|it| it.index.is_some()) {
        let id = match Vec::from_iter(source.names())[..] {
            [topic] => ids.get(topic).copied(),
            _ => None,
        };
        if let (Some(id), Origins::Known(origins)) = (id, &mut source.origins)
            && origins.values().any(|it| it.topic_id != *id)
        {
            origins.clear();
            has_any = true;
        }
    }
    Ok(has_any)
}

/// Whether a job has read a table whose topic has since been replaced.
#[doc(hidden)]
pub async fn has_replaced_input(client: &Arc<Client>, job: &str) -> Result<bool> {
    match changelog::read_manifest(client, job)
        .await?
        .and_then(|it| it.lineage)
    {
        Some(mut lineage) => start_anew(&mut lineage, client).await,
        None => Ok(false),
    }
}
