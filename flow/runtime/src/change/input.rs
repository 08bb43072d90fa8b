//! Finds out whether a source still has the input that a job has read.

use flow_connect::tables::{connector_of, location};
use flow_connector_api::table::Context;
use flow_kafka::client::Position;
use flow_kafka::table::history::{History, falls_back_to_earliest, has_fixed_start};
use flow_kafka::table::{cluster_config, is_kafka, is_upsert_kafka, reads};
use flow_plan::{Fingerprint, Keyed, Operator, Plan, Table};
use flow_state::{Error, Result};
use thalweg_client::is_same_topic;

use super::authors::unless_failed;
use crate::state::lineage::{Lineage, Origins, Positions};
use crate::state::matching::start_of;

/// What a replay can read of one source.
#[derive(Default)]
pub(super) struct Input {
    /// Where the replay starts in each partition of a Kafka table.
    pub(super) starts: Positions,
    /// The number of offsets from there to the end.
    pub(super) records: u64,
    /// Whether compaction may have removed records, even if the final results do not need them.
    pub(super) is_compacted: bool,
    /// Why results from this input may differ from those over all that the job has read.
    pub(super) doubts: Vec<String>,
}

/// Whether the results need more of a source than the last row of each key.
fn needs_history(plan: &Plan, prints: &[Fingerprint], source: usize) -> bool {
    let mut is_fed = Vec::new();
    let table = &plan.sources[source].table;
    // A result of one row has upserts without a key.
    (table.primary_key.is_empty() && !is_upsert_kafka(&table.options))
        || plan.nodes.iter().zip(prints).any(|(node, print)| {
            let is_source = matches!(node.operator, Operator::Source(at, _) if at == source);
            let follows = is_source || node.inputs.iter().any(|input| is_fed[*input]);
            is_fed.push(follows);
            let is_join = matches!(
                node.operator,
                Operator::Keyed {
                    logic: Keyed::Join(_),
                    ..
                }
            );
            let begins_to_wait = node
                .inputs
                .iter()
                .all(|input| prints[*input].timing != print.timing);
            follows && !is_source && !is_join && begins_to_wait
        })
}

/// Moves the starts of a new table back to where other tables of the job began in the same
/// partitions, since its group's offsets may be the job's own. Returns whether there are any.
fn inherit_origins(
    starts: &mut Positions,
    table: &Table,
    history: &History,
    stored: &Lineage,
) -> bool {
    let (is_fixed, mut has_inherited) = (has_fixed_start(table), false);
    let is_latest = table
        .options
        .get("scan.startup.mode")
        .is_some_and(|it| it.eq_ignore_ascii_case("latest-offset"));
    let records = stored
        .sources
        .values()
        .filter(|it| !is_latest || it.start.is_none_or(|it| it == start_of(table)));
    for record in records.filter(|it| it.location.starts_with("topic")) {
        for extent in &history.extents {
            let is_read = record.is_pattern() || record.names().contains(&*extent.partition.topic);
            let recorded = match &record.origins {
                Origins::Known(origins) => origins.get(&extent.name).map(|it| it.offset),
                Origins::Pending | Origins::Unknown => None,
            };
            let start = starts
                .get_mut(&extent.name)
                .filter(|it| !is_fixed || it.offset <= extent.retained.start);
            if let Some(start) = start.filter(|_| is_read) {
                start.offset = start.offset.min(recorded.unwrap_or(0));
                has_inherited = true;
            }
        }
    }
    has_inherited
}

/// Whether a job reads what it writes to this table.
pub(super) fn is_read_back(plan: &Plan, sink: &Table) -> bool {
    let topic = sink
        .options
        .get("topic")
        .zip(cluster_config(&sink.options).ok());
    plan.sources.iter().any(|source| match &topic {
        Some((topic, cluster)) => reads(&source.table, cluster, topic),
        None => {
            location(&source.table) == location(sink)
                && source.table.options.get("url") == sink.options.get("url")
        }
    })
}

impl Input {
    /// A new source begins no later in a partition than the sources in `stored` have.
    pub(super) fn survey(
        plan: &Plan,
        prints: &[Fingerprint],
        index: usize,
        origins: &Origins,
        stored: &Lineage,
        context: &Context,
    ) -> Result<Self> {
        let (source, mut input) = (&plan.sources[index], Self::default());
        let (table, mut is_new) = (&source.table, matches!(origins, Origins::Pending));
        if !is_kafka(table) {
            if !is_new && !connector_of(&table.options)?.can_be_read_again(table) {
                input.doubts.push(format!(
                    "`{}` cannot give the rows again that the job has read",
                    table.name
                ));
            }
            return Ok(input);
        }

        let topic = table.options.get("topic");
        let is_written = topic.is_some()
            && plan
                .sinks
                .iter()
                .any(|it| it.table.options.get("topic") == topic);
        let history = match context
            .runtime
            .block_on(History::open(source, &context.defaults))
        {
            // The job itself creates the topic.
            Err(Error::Failed(_) | Error::Denied(_)) if is_written => return Ok(input),
            history => history.map_err(|error| error.in_table(&table.name))?,
        };
        match origins {
            Origins::Pending => {
                let mut starts = context.runtime.block_on(history.starts())?;
                is_new = !inherit_origins(&mut starts, table, &history, stored);
                input.start_at(&history, &starts);
            }
            Origins::Known(origins) => input.start_at(&history, origins),
            Origins::Unknown => {
                let origins = history.extents.iter().filter(|it| !it.is_truncated);
                input.start_at(
                    &history,
                    &origins
                        .map(|it| (it.name.clone(), it.start.clone()))
                        .collect(),
                );
                if !has_fixed_start(table) && !falls_back_to_earliest(table) {
                    input.doubts.push(format!("the job has not recorded where it began to read `{}`, so a replay starts at the first record", table.name));
                }
            }
        }
        let lengths = history
            .extents
            .iter()
            .map(|it| it.retained.end - input.starts[&it.name].offset);
        input.records = lengths.map(|length| length.max(0).unsigned_abs()).sum();

        if !is_new && let Some(topic) = context.runtime.block_on(history.compacted_topic())? {
            input.is_compacted = true;
            if needs_history(plan, prints, index) {
                input.doubts.push(format!("topic '{topic}' is compacted, so it may have lost records that the job has read"));
            }
        } else if !is_new && needs_history(plan, prints, index) {
            for at in history
                .extents
                .iter()
                .map(|it| &it.partition)
                .filter(|it| it.partition == 0)
            {
                let configs = context
                    .runtime
                    .block_on(history.client.topic_configs(&at.topic));
                if unless_failed(configs.map_err(Error::from))?.is_none() {
                    input.doubts.push(format!("topic '{}' may be compacted; with DESCRIBE_CONFIGS on it, the job can find that out", at.topic));
                }
            }
        }
        Ok(input)
    }

    /// Says how much of `table` is read.
    pub(super) fn describe(&self, table: &Table) -> String {
        match is_kafka(table) {
            true => format!("`{}`: up to {} records", table.name, self.records),
            false => format!("`{}`: the whole table", table.name),
        }
    }

    fn start_at(&mut self, history: &History, origins: &Positions) {
        let mut gaps = Vec::new();
        for extent in &history.extents {
            let (name, first) = (&extent.name, extent.retained.start);
            let is_replaced =
                |origin: &&Position| match (origin.topic_id.parse(), extent.start.topic_id.parse())
                {
                    (Ok(then), Ok(now)) => !is_same_topic(then, now),
                    _ => true,
                };
            let mut origin = origins.get(name);
            if origin.take_if(|it| is_replaced(it)).is_some() {
                gaps.push(format!(
                    "topic '{}' was deleted with the records that the job has read",
                    extent.partition.topic
                ));
            }
            let offset = origin.map_or(0, |it| it.offset);
            if offset < first {
                gaps.push(format!(
                    "{name} no longer has its records before offset {first}"
                ));
            }
            self.starts.insert(
                name.clone(),
                Position {
                    offset: offset.max(first),
                    ..extent.start.clone()
                },
            );
        }
        let missing = origins
            .keys()
            .filter(|name| !self.starts.contains_key(*name));
        gaps.extend(
            missing.map(|name| format!("{name}, which the job has read, no longer exists")),
        );
        self.doubts.extend(gaps.into_iter().next());
    }
}
