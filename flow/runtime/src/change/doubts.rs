//! The reasons why a change may repeat, lose or alter results, and their remedies.

use flow_connect::tables::idle_timeout;
use flow_connector_api::table::Context;
use flow_kafka::table::is_kafka;
use flow_plan::{Frame, Keyed, Operator, Table, WindowShape};
use flow_state::Result;

use super::assessment::Change;
use super::input::{Input, is_read_back};
use crate::job::Job;
use crate::state::lineage::Origins;
use crate::state::matching::{Matching, Reading, SinkMatch, Treatment};

const EDIT_REMEDY: &str =
    "--no-replay applies the script to new rows only, and starts changed state empty";
const REWIND_REMEDY: &str = "--from-savepoint and --set-watermark need no replay";

impl Change {
    /// Each scan has its own offsets, so an append-only sink must stay with the one that it has.
    pub(super) fn check_offsets(&mut self, job: &Job) {
        let (
            Matching {
                plan,
                lineage,
                sinks,
                ..
            },
            mut doubts,
        ) = (self.matched(), Vec::new());
        let overlap = |old: &String, new: &String| {
            let [old, new] = [old, new].map(|id| &lineage.sources[id]);
            old.is_pattern() || new.is_pattern() || !old.names().is_disjoint(&new.names())
        };
        for sink in sinks
            .iter()
            .filter(|it| !it.destination.is_updating && !self.stored_lineage().is_reset)
        {
            let Some(before) = sink.stored.as_ref().map(|it| &it.sources) else {
                continue;
            };
            let now = &lineage.sinks[&sink.destination.id].sources;
            if let Some(id) = now.difference(before).find(|new| {
                before
                    .difference(now)
                    .any(|old| lineage.sources.contains_key(old) && overlap(old, new))
            }) {
                doubts.push(format!("`{}` is append-only, and would get the rows of {} from other offsets than before", sink.destination.table(plan).name, lineage.sources[id].location));
            }
        }
        let remedy = "Keep the table that it reads: put options into its WITH clause, and add other topics with UNION ALL. --allow-inexact accepts repeated or missing rows";
        self.plan.has_other_flag |=
            self.plan
                .settle(&job.name, doubts, job.takeover.allow_inexact, remedy);
    }

    /// Checks `--rewind` and `--set-watermark`.
    pub(super) fn check_times(&mut self, job: &Job) {
        let Self { flags, plan, .. } = self;
        if (flags.rewind.is_some() || flags.set_watermark.is_some()) && self.read.is_none() {
            plan.refuse(&job.name, "it has no state to set back; to start a new job at a time, set 'scan.startup.mode' to 'timestamp'");
        }
        let mut tables = job.plan.sources.iter().map(|it| &it.table);
        if let Some(table) = tables.find(|it| flags.rewind.is_some() && !is_kafka(it)) {
            plan.refuse(
                &job.name,
                &format!(
                    "`{}` has no offsets by time; --rebuild reads the table again",
                    table.name
                ),
            );
        }
        let remembering = job.plan.nodes.iter().filter(|node| match &node.operator {
            Operator::Keyed {
                logic: Keyed::MergedWindows(merged),
                ..
            } => matches!(
                merged.shape,
                WindowShape::Growing(_) | WindowShape::Sliding(_)
            ),
            Operator::Keyed { logic, .. } => matches!(
                logic,
                Keyed::Over(_, Frame::Rows(Some(_)) | Frame::Range(Some(_)), _)
                    | Keyed::Sort(Some(_), _)
                    | Keyed::During(_)
                    | Keyed::Pattern(_)
            ),
            _ => false,
        });
        let doubts = remembering.filter(|_| flags.set_watermark.is_some() && !flags.rebuild);
        let doubts = doubts.map(|it| {
            format!(
                "the state of its {} may already include rows of later times",
                it.operator.name()
            )
        });
        plan.has_other_flag |= plan.settle(
            &job.name,
            doubts.collect(),
            job.takeover.allow_inexact,
            "Add --rebuild to compute that state again, or --allow-inexact to keep it",
        );
    }

    /// Checks that a job that goes back reads the same input from there on.
    pub(super) fn check_going_back(&mut self, job: &Job, context: &Context) -> Result<()> {
        let Matching { plan, prints, .. } = self.matched();
        let loops = self.repeating_sinks().filter(|it| is_read_back(plan, it));
        let mut doubts = Vec::from_iter(loops.map(|it| format!("the job reads `{}` too, and would count its rows twice; delete that topic or empty that table, and use --reset", it.name)));
        for (at, id) in plan.source_ids().iter().enumerate() {
            if let Some((savepoint, description)) = &self.savepoint
                && let Some(offsets) = description.offsets.get(id)
            {
                let input = Input::survey(
                    plan,
                    prints,
                    at,
                    &Origins::Known(offsets.clone()),
                    self.stored_lineage(),
                    context,
                )?;
                doubts.extend(input.doubts.iter().map(|it| format!("{it}, but {savepoint} needs them; with 'properties.auto.offset.reset' = 'earliest' the job skips expired records")));
            }
        }
        self.plan.has_other_flag |= self.plan.settle(
            &job.name,
            doubts,
            job.takeover.allow_inexact,
            "--allow-inexact accepts this",
        );
        Ok(())
    }

    /// Returns the append-only sinks that get rows a second time.
    pub(super) fn repeating_sinks(&self) -> impl Iterator<Item = &Table> {
        let (matching, goes_back) = (
            self.matched(),
            self.savepoint.is_some() || self.flags.rewind.is_some(),
        );
        let sinks = matching
            .sinks
            .iter()
            .filter(move |it| goes_back && !it.destination.is_updating && it.stored.is_some());
        sinks.map(|it| it.destination.table(&matching.plan))
    }

    /// Says why a replay may not continue what the job has written to a sink.
    pub(super) fn doubt_about(&self, sink: &SinkMatch) -> Option<String> {
        let Matching {
            plan,
            prints,
            states,
            sources,
            lineage,
            ..
        } = self.matched();
        let stored = sink
            .stored
            .as_ref()
            .filter(|_| sink.treatment != Treatment::Untouched)?;
        let (destination, feeds) = (&sink.destination, sink.destination.upstream(plan));
        let name = &destination.table(plan).name;
        let influence = match sink.treatment {
            Treatment::Repaired => destination
                .nodes
                .iter()
                .find_map(|at| prints[*at].row_influence()),
            _ => states
                .iter()
                .filter(|it| feeds[it.node])
                .find_map(|it| prints[it.node].row_influence()),
        };
        if let Some(influence) = influence {
            return Some(format!(
                "`{name}` depends on {influence}, so a replay gives other results than the job had at the time"
            ));
        } else if destination.is_updating {
            return None;
        }

        let read = destination.sources(plan);
        let timing = lineage.sinks[&destination.id]
            .timing
            .clone()
            .unwrap_or_default();
        let may_be_idle = |at: &usize| {
            plan.settings.idle_timeout_ms > Some(0)
                || idle_timeout(&plan.sources[*at].table.options).is_ok_and(|it| it.is_some())
        };
        let cause = if let Some(at) = read.iter().find(|at| sources[**at] == Reading::Again) {
            format!(
                "`{}` has no log that ends where the job is",
                plan.sources[*at].table.name
            )
        } else if stored.timing.as_ref().map_or_else(
            || !self.stored_lineage().had_windows(&timing),
            |it| *it != timing,
        ) {
            "its windows, their time zone or its waits for the watermark have changed".to_owned()
        } else if let Some(at) = read
            .iter()
            .find(|at| sink.is_current && sources[**at] == Reading::Fresh)
        {
            format!(
                "the replay would use up the earlier rows of `{}`",
                plan.sources[*at].table.name
            )
        } else if !timing.is_empty() && read.len() > 1 && read.iter().any(may_be_idle) {
            "an idle source may have let its results pass early".to_owned()
        } else {
            return None;
        };
        Some(format!(
            "`{name}` is append-only and {cause}, so it may get a result twice or never; a new topic or table gets all results"
        ))
    }

    /// Says how to go on when a replay cannot be exact.
    pub(super) fn remedy(&self) -> String {
        let Matching { plan, sinks, .. } = self.matched();
        let overwritten = sinks
            .iter()
            .filter(|it| it.treatment == Treatment::Repaired && it.stored.is_some());
        let names =
            Vec::from_iter(overwritten.map(|it| format!("`{}`", it.destination.table(plan).name)));
        let loss = if names.is_empty() {
            String::new()
        } else {
            format!(
                ", and overwrites {} with the results of that",
                names.join(", ")
            )
        };
        let gentle = if self.flags.rebuild || self.flags.rewind.is_some() {
            REWIND_REMEDY
        } else {
            EDIT_REMEDY
        };
        format!("{gentle}. --allow-inexact replays what there is{loss}")
    }
}
