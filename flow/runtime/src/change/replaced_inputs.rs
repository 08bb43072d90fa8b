//! Finds the inputs of a job that their own jobs have computed or captured again, in new topics.

use std::sync::Arc;

use flow_state::{Error, Result};
use thalweg_client::Client;

use crate::catalog;
use crate::state::changelog;
use crate::state::lineage::{Lineage, Origins};

/// Makes such inputs start at their first records, and returns whether there are any. A table's new
/// topic has all its rows, so the records of the old one are no loss.
pub(super) async fn start_anew(lineage: &mut Lineage, client: &Arc<Client>) -> Result<bool> {
    let (mut tables, mut has_any) = (None, false);
    for source in lineage.sources.values_mut().filter(|it| it.index.is_some()) {
        let name = match Vec::from_iter(source.names())[..] {
            [topic] => topic.to_owned(),
            _ => continue,
        };
        let Origins::Known(origins) = &mut source.origins else {
            continue;
        };
        // Any producer can have stored a definition, so only the brokers know whether a topic is new.
        let id = match client.find_topic(&name).await.map_err(Error::from) {
            Ok(Some(topic)) => topic.id.to_string(),
            // The source may be in another cluster, or be no topic at all.
            Ok(None) | Err(Error::Failed(_) | Error::Denied(_)) => continue,
            Err(error) => return Err(error),
        };
        if origins.values().all(|it| it.topic_id == id) {
            continue;
        }
        if tables.is_none() {
            tables = Some(catalog::readable(client).await?.1);
        }
        let mut results = tables
            .iter()
            .flatten()
            .filter(|it| !it.is_standalone)
            .map(|it| &it.published);
        if results.any(|it| it.topic() == Some(&name) && it.own_topic_id.as_ref() == Some(&id))
            || catalog::stored::captured(client, &name).await?.is_some()
        {
            origins.clear();
            has_any = true;
        }
    }
    Ok(has_any)
}

/// Whether a job has read a table whose topic has since been replaced.
pub async fn has_replaced_input(client: &Arc<Client>, job: &str) -> Result<bool> {
    match changelog::read_manifest(client, job)
        .await?
        .and_then(|it| it.lineage)
    {
        Some(mut lineage) => start_anew(&mut lineage, client).await,
        None => Ok(false),
    }
}
