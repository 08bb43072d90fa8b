//! The point at which Flink stopped, in the input and in the output of its job.

use std::collections::BTreeMap;
use std::sync::Arc;

use flow_connect::tables::{sink_ids, source_checkpoints};
use flow_connector_api::table::{Context, PartitionOffsets};
use flow_kafka::client::Position;
use flow_kafka::table::history::{Extent, History, flink_group, has_fixed_start};
use flow_kafka::table::is_kafka;
use flow_model::{DataType, Timestamp};
use flow_plan::{Plan, ReleaseTime, Table};
use flow_state::epoch::Epoch;
use flow_state::{LocalStore, Result, from_json};
use serde::{Deserialize, Serialize};

use super::assessment::{Assessment, Boundary};
use super::open_windows::OpenWindows;
use super::{Doubts, savepoint, stored, written};
use crate::job::{Control, Job};
use crate::state::pages::value;

/// It is committed before the first row is read, so that each restart mutes the same results.
#[derive(Clone, Serialize, Deserialize)]
pub struct Cut {
    /// Flink's next offsets, by source. Empty once the replay has reached them.
    pub(super) offsets: BTreeMap<String, PartitionOffsets>,
    /// The rows to withhold, by sink. One that is missing is not muted.
    pub(super) mutes: BTreeMap<String, Mute>,
}

/// Which rows a sink does not get.
#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Mute {
    /// The sink gets no rows of the replay.
    Replay,
    /// The sink gets no rows with at most this time in a column.
    Until {
        column: String,
        millis: i64,
        /// The local end of Flink's last window, if the sink has a [`flow_plan::WindowedInput`].
        window_end: Option<i64>,
        /// Whether the column is an event time, and not the bound of a window.
        is_event_time: bool,
    },
}

/// A new cut, and for each source the positions from which it is reached.
pub(crate) struct Survey {
    pub(crate) cut: Cut,
    pub(crate) doubts: Doubts,
    /// Where the state can be rebuilt from.
    pub(crate) starts: Starts,
    /// Where all of Flink's results can be computed from.
    pub(crate) origins: Starts,
}

type Starts = Vec<BTreeMap<String, Position>>;

impl Survey {
    /// Reads Flink's offsets, and the sinks that are muted by time.
    pub(crate) fn take(
        job: &Job,
        assessment: &Assessment,
        context: &Context,
        control: &Control,
    ) -> Result<Self> {
        let (plan, saved) = (&job.plan, job.takeover.offsets.as_ref());
        let trusts_group = saved.is_none()
            && !job.takeover.verify
            && assessment.boundaries.contains(&Boundary::Offsets);
        let mut survey = Self {
            cut: Cut {
                offsets: BTreeMap::new(),
                mutes: BTreeMap::new(),
            },
            doubts: assessment.doubts.clone(),
            starts: Vec::new(),
            origins: Vec::new(),
        };

        // The offsets come first, so that the later check of them also covers the sinks.
        let mut histories = Vec::new();
        for (source, id) in plan.sources.iter().zip(plan.source_ids()) {
            let history = context
                .runtime
                .block_on(History::open(source, &context.defaults))?;
            let offsets = flink_offsets(&source.table, &history, saved, &mut survey.doubts);
            let offsets = context.runtime.block_on(offsets)?;
            if trusts_group
                && history
                    .extents
                    .iter()
                    .any(|it| offsets[&it.name] < it.retained.end)
            {
                survey.doubts.add(format!(
                    "Flink seldom commits its last offsets when it stops, so it may have read more \
                     of `{}` than its group shows; add --savepoint, or --verify to find out",
                    source.table.name
                ));
            }
            survey.cut.offsets.insert(id, offsets);
            histories.push(history);
        }

        for (index, id) in sink_ids(plan).into_iter().enumerate() {
            let mute = survey.mute(plan, index, assessment.boundaries[index], context, control);
            let mute = mute.map_err(|error| error.in_table(&plan.sinks[index].table.name))?;
            survey.cut.mutes.extend(mute.map(|mute| (id, mute)));
        }

        for (index, history) in histories.iter().enumerate() {
            context
                .runtime
                .block_on(survey.add_starts(plan, assessment, index, history))?;
        }
        Ok(survey)
    }

    fn mute(
        &mut self,
        plan: &Plan,
        index: usize,
        boundary: Boundary,
        context: &Context,
        control: &Control,
    ) -> Result<Option<Mute>> {
        let (sink, mut latest) = (&plan.sinks[index], None);
        let Boundary::Time(column, kind) = boundary else {
            return Ok((boundary == Boundary::Offsets).then_some(Mute::Replay));
        };
        written::read(sink, context, control, &mut |rows| {
            let times = rows.iter().map(|row| &row.values[column]);
            let times = times
                .filter(|it| !it.is_null())
                .map(|it| it.as_timestamp().millis);
            latest = latest.max(times.max());
            Ok(())
        })?;

        if latest.is_none() && is_kafka(&sink.table) {
            let source = written::source_of(sink);
            let history = context
                .runtime
                .block_on(History::open(&source, &context.defaults))?;
            if history.extents.iter().any(|extent| extent.is_truncated) {
                self.doubts.add(format!(
                    "the records that Flink wrote to `{}` have been deleted, so all results are written again",
                    sink.table.name
                ));
            }
        }

        let column = &sink.table.columns[column];
        let local = |millis| match column.data_type {
            DataType::TimestampLtz(_) => {
                context.zone.to_local(Timestamp::from_millis(millis)).millis
            }
            _ => millis,
        };
        let distance_to_end = plan.windowed_input(index).map(|input| match kind {
            ReleaseTime::WindowEnd => 0,
            ReleaseTime::WindowStart => input.size_ms,
            ReleaseTime::Row => 1,
        });
        Ok(Some(Mute::Until {
            column: column.name.clone(),
            millis: latest.unwrap_or(i64::MIN),
            window_end: latest
                .zip(distance_to_end)
                .map(|(time, distance)| local(time).saturating_add(distance)),
            is_event_time: kind == ReleaseTime::Row,
        }))
    }

    /// A source starts as early as the state behind any sink requires.
    async fn add_starts(
        &mut self,
        plan: &Plan,
        assessment: &Assessment,
        source: usize,
        history: &History,
    ) -> Result<()> {
        let ends = &self.cut.offsets[&plan.source_ids()[source]];
        let origin = |extent: &Extent| extent.start.offset.min(ends[&extent.name]);
        let mut starts = ends.clone();
        for (sink, id) in sink_ids(plan).iter().enumerate() {
            if !assessment.derivations[sink]
                .stored_sources
                .contains(&source)
            {
                continue;
            }

            let input = plan.windowed_input(sink);
            let windows = input.as_ref().zip(self.cut.last_window_end(id));
            let windows = windows.map(|(input, last_end)| OpenWindows {
                input,
                last_end,
                zone: plan.settings.zone,
            });
            if windows.is_none() {
                self.doubts
                    .add_gaps(&plan.sources[source].table, &history.extents);
            }
            for extent in &history.extents {
                let start = match &windows {
                    Some(windows) => {
                        windows
                            .start(history, extent, ends[&extent.name], &mut self.doubts)
                            .await?
                    }
                    None => origin(extent),
                };
                starts.insert(extent.name.clone(), start.min(starts[&extent.name]));
            }
        }

        let positions = |offset: &dyn Fn(&Extent) -> i64| {
            let position = |it: &Extent| Position {
                offset: offset(it),
                ..it.start.clone()
            };
            history
                .extents
                .iter()
                .map(|it| (it.name.clone(), position(it)))
                .collect()
        };
        self.starts.push(positions(&|extent| starts[&extent.name]));
        self.origins.push(positions(&origin));
        Ok(())
    }
}

impl Cut {
    /// Whether the job has replayed its input up to the cut.
    pub fn is_reached(&self) -> bool {
        self.offsets.is_empty()
    }

    pub(crate) fn last_window_end(&self, sink: &str) -> Option<i64> {
        match self.mutes.get(sink)? {
            Mute::Until { window_end, .. } => *window_end,
            Mute::Replay => None,
        }
    }

    /// What a store needs for a replay from `starts`.
    pub(crate) fn first_epoch(
        &self,
        plan: &Plan,
        starts: &Starts,
        store: &Arc<LocalStore>,
    ) -> Epoch {
        let mut epoch = Epoch::default();
        epoch.checkpoint(stored::checkpoints(store).key(stored::CUT), self);
        for (checkpoints, positions) in source_checkpoints(plan, store).iter().zip(starts) {
            for (name, position) in positions {
                epoch.checkpoint(checkpoints.key(name), position);
            }
        }
        epoch
    }

    /// Flink's readers do not join their group, so only its commits show that it still runs.
    pub(crate) fn check_unmoved(&self, plan: &Plan, context: &Context) -> Result<()> {
        for (source, id) in plan.sources.iter().zip(plan.source_ids()) {
            let history = context
                .runtime
                .block_on(History::open(source, &context.defaults))?;
            let committed = context.runtime.block_on(history.committed())?;
            for Extent {
                partition, name, ..
            } in &history.extents
            {
                let before = self.offsets.get(&id).and_then(|offsets| offsets.get(name));
                if let Some((before, now)) = before.zip(committed.get(partition))
                    && before < now
                {
                    return Err(format!(
                        "the group is at offset {now} of {name}, beyond the {before} of the \
                         takeover; stop the Flink job, and take it over again with --reset. \
                         If another job uses the group, change 'properties.group.id'"
                    )
                    .into());
                }
            }
        }
        Ok(())
    }
}

/// Fails if the sinks of the job in `store` have results of Flink that its state does not include.
pub(crate) fn check_settled(store: &LocalStore) -> Result<()> {
    if let Some(jobs) = value(store, &stored::key(stored::SUBMITTED))?
        && !from_json::<stored::FlinkJobs>("the jobs of Flink", &jobs)?.is_empty()
    {
        return Err(
            "it was submitted to Flink. Stop it there and start it with --reset --take-over"
                .to_owned()
                .into(),
        );
    }
    if let Some(cut) = value(store, &stored::key(stored::CUT))?
        && !from_json::<Cut>("the cut of a takeover", &cut)?.is_reached()
    {
        return Err("it is still taking over from Flink; let it reach Flink's offsets with the same script first".to_owned().into());
    }
    Ok(())
}

/// Returns the offsets that a savepoint has, or else those of the table's group.
async fn flink_offsets(
    table: &Table,
    history: &History,
    saved: Option<&PartitionOffsets>,
    doubts: &mut Doubts,
) -> Result<PartitionOffsets> {
    let committed = history.committed().await?;
    let is_unknown = saved.is_none() && (committed.is_empty() || flink_group(table).is_none());
    if is_unknown && history.extents.iter().any(|it| it.retained.end > 0) {
        return Err(format!(
            "Flink has committed no offsets for table `{}`; add --savepoint",
            table.name
        )
        .into());
    }

    let mut offsets = PartitionOffsets::new();
    for Extent {
        partition,
        name,
        start,
        retained,
        ..
    } in &history.extents
    {
        let entry = saved.map(|saved| saved.get(name).copied());
        let offset = match entry.flatten() {
            Some(savepoint::EARLIEST) => Some(retained.start),
            Some(offset @ 0..) => Some(offset),
            _ => committed.get(partition).copied(),
        };

        // Flink commits nothing for a partition from which it has not read.
        let is_guess = entry == Some(None) || (offset.is_none() && !has_fixed_start(table));
        if is_guess && !retained.is_empty() {
            doubts.add(format!(
                "Flink has left no offset for {name}, so its records may be processed twice"
            ));
        }

        let offset = offset.unwrap_or(start.offset);
        if !(retained.start..=retained.end).contains(&offset) {
            return Err(format!(
                "Flink is at offset {offset} of {name}, which only has {retained:?}"
            )
            .into());
        }
        offsets.insert(name.clone(), offset);
    }
    Ok(offsets)
}
