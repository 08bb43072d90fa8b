//! Keeps the stored definitions and states right for the tables that no running job describes.

use std::collections::BTreeMap;
use std::sync::Arc;

use flow_state::Result;
use flow_state::names::topic_name;
use thalweg_client::Client;
use thalweg_client::tables::{DEFINITION, Entries};

use super::stored::{self, Definition, Writer, entry};
use crate::state::tables::PublishedTables;

/// Tells the readers of a deleted job's tables that it is gone.
pub async fn retire(client: &Client, job: &str) -> Result<()> {
    let (writer, all) = (Writer::of(job), stored::read(client, None).await?);
    let own = all.into_iter().filter(|it| it.1.writer() == Some(&writer));
    client
        .set_table_entries(&own.map(|(topic, it)| (topic, it.retired())).collect())
        .await?;
    Ok(())
}

/// Describes the pool's tables that an earlier release has defined, and retires those whose jobs were
/// deleted in another way than by a command.
pub async fn reconcile(client: &Arc<Client>, is_deployed: impl Fn(&str) -> bool) -> Result<()> {
    if !client.stores_tables().await? {
        return Ok(());
    }
    // A job stores a definition after it has published it, so what is read second is never older.
    let all = stored::read(client, None).await?;
    let (mut jobs, mut wanted) = (BTreeMap::<_, PublishedTables>::new(), BTreeMap::new());
    for table in super::list(client).await?.1 {
        if table.is_standalone {
            let definition = Definition {
                name: table.name.clone(),
                is_view: table.view.is_some(),
                table: table.view.is_none().then_some(table.published),
                watermark: table.watermark,
                ..Definition::default()
            };
            wanted.insert(table.name, definition);
        } else {
            jobs.entry(table.job)
                .or_default()
                .insert(table.name, table.published);
        }
    }
    let of_jobs = jobs
        .iter()
        .flat_map(|(job, tables)| Definition::of_job(job, tables));
    let wanted = Vec::from_iter(of_jobs.chain(wanted));

    let mut entries = Entries::new();
    for (topic, stored) in &all {
        if let Some(writer) = stored
            .writer()
            .filter(|it| it.is_local() && !is_deployed(&it.job))
            && matches!(client.find_topic(&topic_name(&writer.job)).await, Ok(None))
        {
            entries.insert(topic.clone(), stored.retired());
        }
    }
    for (topic, new) in wanted {
        let yields = |old: &Definition| {
            *old != new && (old.is_retired || old.writer == new.writer || new.writer.is_none())
        };
        if all
            .get(&topic)
            .and_then(|it| it.definition.as_ref())
            .is_none_or(yields)
        {
            entries
                .entry(topic)
                .or_default()
                .extend([entry(DEFINITION, Some(&new))]);
        }
    }
    client.set_table_entries(&entries).await?;
    Ok(())
}
