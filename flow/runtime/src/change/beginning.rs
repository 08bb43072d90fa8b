//! Records what a later change must know of the moment at which a job began to use a table.

use std::sync::Arc;

use flow_connect::tables::source_checkpoints;
use flow_connector_api::table::Context;
use flow_kafka::table::history::{History, flink_group, has_fixed_start, is_transactional};
use flow_kafka::table::{cluster_config, is_kafka};
use flow_plan::Table;
use flow_state::cluster::Cluster;
use flow_state::epoch::Epoch;
use flow_state::{Error, LocalStore, Result};

use super::contents::is_known_to_have_rows;
use super::writers;
use crate::handover::stored;
use crate::job::{Control, Job};
use crate::state::lineage::Origins;
use crate::state::matching::{Matching, Treatment};

/// Whether a sink is a topic that the job writes in its transactions.
pub(crate) fn is_in_transaction(table: &Table, home: &Cluster, context: &Context) -> Result<bool> {
    if !is_kafka(table) || !is_transactional(table) {
        return Ok(false);
    }
    let cluster = cluster_config(&table.options)?.with_defaults(&context.defaults);
    context.runtime.block_on(home.is_named_by(&cluster))
}

/// Whether a job drops the table of a sink when it first starts.
pub(super) fn is_replaced(table: &Table) -> bool {
    table.options.flag(flow_sql::REPLACES_TABLE, false) == Ok(true)
}

/// Completes the lineage for the job's new tables. Returns the checkpoints that make its sources
/// start where that says.
pub(crate) fn record(
    matching: &mut Matching,
    job: &Job,
    store: &Arc<LocalStore>,
    home: &Cluster,
    context: &Context,
    control: &Control,
) -> Result<Epoch> {
    let Matching {
        plan,
        lineage,
        sinks,
        ..
    } = matching;
    let has_cut = stored::checkpoints(store).bytes(stored::CUT)?.is_some();
    let takes_over = job.takeover.take_over && !has_cut;
    for sink in sinks.iter().filter(|it| it.destination.is_updating) {
        let record = lineage
            .sinks
            .entry(sink.destination.id.clone())
            .or_default();
        for at in &sink.destination.sinks {
            record.has_plain_records |=
                takes_over || has_cut || !is_in_transaction(&plan.sinks[*at].table, home, context)?;
        }
        let first = &plan.sinks[sink.destination.sinks[0]];
        if takes_over {
            record.owned_until = writers::ends(first, context)?;
            record.has_unrecorded_rows = true;
        }
        if sink.stored.is_none()
            && sink.treatment == Treatment::Untouched
            && !takes_over
            && !is_replaced(&first.table)
        {
            record.is_shared = is_known_to_have_rows(first, context, control)?;
        }
    }
    if takes_over {
        // The takeover may accept an incomplete input.
        lineage.states.iter_mut().for_each(|it| it.is_exact = false);
        lineage.sinks.values_mut().for_each(|it| it.keys = None);
    }

    // The sources whose rows go through empty state into a sink that has results.
    let filled = sinks
        .iter()
        .filter(|it| it.stored.is_none() && lineage.sinks[&it.destination.id].is_shared);
    let filled = filled
        .filter(|_| !job.change.no_replay && !job.takeover.allow_inexact)
        .flat_map(|it| &it.destination.sinks);
    let overwriting =
        Vec::from_iter(filled.flat_map(|at| plan.derivations().swap_remove(*at).stored_sources));

    let mut epoch = Epoch::default();
    let sources = plan.sources.iter().zip(source_checkpoints(plan, store));
    for (at, ((source, checkpoints), id)) in sources.zip(plan.source_ids()).enumerate() {
        let origins = &mut lineage.sources.entry(id).or_default().origins;
        if !matches!(origins, Origins::Pending) {
            continue;
        } else if takes_over || !is_kafka(&source.table) {
            *origins = Origins::Unknown;
            continue;
        } else if !checkpoints.is_empty()? {
            // The job has started before, but has read no row.
            *origins = checkpoints.all().map_or(Origins::Unknown, Origins::Known);
            continue;
        }
        let found = context.runtime.block_on(async {
            let history = History::open(source, &context.defaults).await?;
            let marked = match flink_group(&source.table)
                .filter(|_| overwriting.contains(&at) && !has_fixed_start(&source.table))
            {
                Some(group) => history.marked(&group).await?,
                None => Default::default(),
            };
            Ok((history.starts().await?, history.extents, marked))
        });
        let (starts, extents, marked) = match found {
            // A sink of the job creates the topic, or else the source reports the error.
            Err(Error::Failed(_) | Error::Denied(_)) => Default::default(),
            found => found?,
        };
        if extents.iter().any(|it| {
            marked
                .get(&it.partition)
                .is_some_and(|offset| (1..=starts[&it.name].offset).contains(offset))
        }) {
            return Err(format!("it would read `{}` from where another job has stopped, without that job's state, and overwrite the results in its sink; \
        use that job's --name, or set 'scan.startup.mode' to 'earliest-offset'. --allow-inexact accepts this", source.table.name).into());
        }
        // The end of a topic moves on before the source looks it up.
        if !has_fixed_start(&source.table)
            && extents
                .iter()
                .all(|it| starts[&it.name].offset >= it.retained.end)
        {
            starts
                .iter()
                .for_each(|(name, start)| epoch.checkpoint(checkpoints.key(name), start));
        }
        *origins = Origins::Known(starts);
    }
    Ok(epoch)
}
