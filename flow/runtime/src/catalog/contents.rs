//! What a topic holds, as a sink needs to know it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use flow_kafka::table::registry;
use flow_plan::Table;
use flow_sql::ROW_PER_RECORD;
use flow_state::Result;
use flow_state::cluster::ClusterConfig;
use serde::de::IgnoredAny;
use thalweg_client::Client;

use super::records::Records;
use super::sample::Sample;
use super::stored::{self, Activity, STARTING, TableStates};
use super::topic::TopicDefinition;

/// Enough records at each end of a topic to recognize change events.
const SAMPLE_RECORDS: usize = 64;

/// What the stored definition of a topic says.
#[derive(PartialEq)]
pub(crate) enum Contents {
    /// The rows of a view, of `CREATE TABLE`, or of an updating table of a job.
    Rows(Box<Table>),
    /// The events of a table that one of our sources captures.
    Captured {
        name: String,
        key: Vec<String>,
        columns: BTreeSet<String>,
    },
    /// There is no definition, or one of a topic to which a job only adds records.
    Records,
}

impl Contents {
    pub(crate) async fn of(client: &Client, cluster: &ClusterConfig, topic: &str) -> Result<Self> {
        let stored = stored::read(client, Some(topic)).await?.remove(topic);
        let Some(definition) = stored.and_then(|it| it.definition) else {
            return Ok(Self::Records);
        };
        Ok(match (definition.captured, definition.table) {
            (Some((table, _)), _) => Self::Captured {
                columns: serde_json::from_str::<BTreeMap<String, IgnoredAny>>(&table.types)
                    .unwrap_or_default()
                    .into_keys()
                    .collect(),
                name: table.name,
                key: table.key,
            },
            (_, Some(it)) if it.owns_topic() || it.has_changes() || definition.writer.is_none() => {
                let table = it.to_table(&definition.name)?;
                Self::Rows(registry::with_own_registry(&table, cluster, None).into())
            }
            _ => Self::Records,
        })
    }
}

/// Whether a topic keeps only the last record of each key.
pub(crate) async fn is_compacted(client: &Client, topic: &str) -> Result<bool> {
    TableStates::read(client, topic)
        .await?
        .is_compacted(client, topic)
        .await
}

/// Whether a topic without a definition is a table anyway: it is compacted, or has changes.
pub(crate) async fn has_changes(
    client: &Arc<Client>,
    cluster: &ClusterConfig,
    topic: &str,
) -> Result<bool> {
    let (records, sample) = (Records::new(Arc::clone(client), 0), Mutex::default());
    Sample::update(&sample, &records, topic, SAMPLE_RECORDS, None).await?;
    let (topic, cluster) = (topic.to_owned(), cluster.clone());
    let inspect = move || {
        // A sink need not be able to use the schemas of its records.
        let typed = TopicDefinition::infer(&topic, &sample, &cluster, None)
            .ok()
            .and_then(|it| it.typed);
        let sample = super::lock(&sample);
        sample.is_compacted
            || sample.has_changes
            || typed.is_some_and(|it| it.options.get(ROW_PER_RECORD).is_none())
    };
    Ok(tokio::task::spawn_blocking(inspect)
        .await
        .map_err(|cause| format!("internal error: {cause}"))?)
}

/// Whether the job that writes a table is starting. A replaced one writes the rows of its new query then,
/// and stores their definition only afterwards.
pub(crate) async fn is_starting(client: &Client, topic: &str) -> Result<bool> {
    let state = TableStates::read(client, topic).await?.states.remove(topic);
    Ok(state.is_some_and(|it| {
        it.activity == Activity::Running && it.caveats.incomplete.as_deref() == Some(STARTING)
    }))
}
