//! What a script alone tells about taking its job over from Flink.

use flow_connect::tables::{capabilities, connector_of, location};
use flow_connector_api::table::Output;
use flow_kafka::table::history::flink_group;
use flow_kafka::table::{is_kafka, list};
use flow_model::Changelog;
use flow_plan::{Derivation, Plan, ReleaseTime, Table};

use super::{Doubts, written};
use crate::job::Job;

/// Which results of a sink Flink has written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Boundary {
    /// Flink has written the results of the records before its offsets.
    Offsets,
    /// Flink has written the results up to the latest time in this column of the sink. Offsets
    /// would not tell, because Flink's watermark follows them on a timer.
    Time(usize, ReleaseTime),
    /// The boundary is unknown, and the sink has a key, so all results are written again.
    Unknown,
}

/// How the results that Flink has written are recognized in each sink of a job.
pub struct Assessment {
    /// The derivation of each sink.
    pub(super) derivations: Vec<Derivation>,
    pub(super) boundaries: Vec<Boundary>,
    pub(super) doubts: Doubts,
}

impl Assessment {
    /// Whether all further results of a sink depend on state that the replay rebuilds from the whole input.
    /// The script cannot show whether that is the state which Flink had.
    pub(crate) fn rebuilds_state(&self) -> bool {
        std::iter::zip(&self.derivations, &self.boundaries)
            .any(|(it, boundary)| *boundary == Boundary::Offsets && !it.stored_sources.is_empty())
    }

    /// Fails if there is no way to tell how far Flink has read.
    pub(crate) fn of(job: &Job) -> Result<Self, String> {
        let plan = &job.plan;
        check_sources(plan)?;
        let mut sinks = plan.sinks.iter().map(|sink| &sink.table);
        if let Some(table) = sinks.find(|it| it.options.get(flow_sql::REPLACES_TABLE).is_some()) {
            return Err(format!(
                "the script would drop `{}` with the rows that Flink has written",
                table.name
            ));
        }

        let (derivations, mut doubts) = (plan.derivations(), Doubts::default());
        let mut boundaries = Vec::new();
        for (index, (sink, derivation)) in plan.sinks.iter().zip(&derivations).enumerate() {
            let boundary = boundary(plan, index, derivation, &mut doubts);
            boundaries.push(boundary);
            doubts.add_influences(&sink.table, derivation);
            if !matches!(boundary, Boundary::Time(..)) || plan.windowed_input(index).is_none() {
                for source in &derivation.stored_sources {
                    doubts.add_gaps(&plan.sources[*source].table, &[]);
                }
            }
            if connector_of(&sink.table.options)?.flink_keeps_files_open(&sink.table) {
                doubts.add(format!(
                    "Flink does not finish the open files of `{}` when it stops, so their rows may be missing",
                    sink.table.name
                ));
            }
        }

        for (index, source) in plan.sources.iter().enumerate() {
            let readers = derivations.iter().filter(|it| it.sources.contains(&index));
            let mut earlier = plan.sources[..index].iter();
            let is_shared = (job.flink_jobs > 1 && readers.count() > 1)
                || earlier.any(|other| share_offsets(&other.table, &source.table));
            if is_shared && job.takeover.offsets.is_none() {
                doubts.add(format!(
                    "Flink reads `{}` several times, and only --savepoint shows whether all \
                     readers stopped at the same offsets",
                    source.table.name
                ));
            }
        }
        Ok(Self {
            derivations,
            boundaries,
            doubts,
        })
    }

    /// The paragraph of `explain`.
    pub fn explain(job: &Job) -> String {
        let assessment = match Self::of(job) {
            Ok(assessment) => assessment,
            Err(cause) => return format!("Takeover from Flink: not possible\n  {cause}"),
        };
        let has = |test: fn(&Derivation) -> bool| assessment.derivations.iter().any(test);
        let verdict = if !assessment.doubts.0.is_empty() {
            "not exact"
        } else if has(|it| it.waits_for_watermark) {
            "exact, if the input is still retained and no row is late"
        } else if has(|it| !it.stored_sources.is_empty()) {
            "exact, if the input is still retained"
        } else {
            "exact"
        };

        let mut lines = vec![format!("Takeover from Flink: {verdict}")];
        for (sink, boundary) in job.plan.sinks.iter().zip(assessment.boundaries) {
            let Table { name, columns, .. } = &sink.table;
            lines.push(match boundary {
                Boundary::Offsets => format!("{name}: muted up to Flink's offsets"),
                Boundary::Time(column, _) => {
                    format!("{name}: muted up to its latest `{}`", columns[column].name)
                }
                Boundary::Unknown => format!("{name}: not muted"),
            });
        }
        lines.extend(assessment.doubts.0);
        lines.join("\n  ")
    }
}

fn check_sources(plan: &Plan) -> Result<(), String> {
    if plan.settings.batch || plan.sources.is_empty() || plan.sinks.iter().all(|it| it.is_query) {
        return Err(
            "only a streaming job that reads and writes tables can be taken over".to_owned(),
        );
    }
    match plan.sources.iter().find(|source| !is_kafka(&source.table)) {
        Some(source) => Err(format!(
            "`{}` is no Kafka table, so its input cannot be replayed",
            source.table.name
        )),
        None => Ok(()),
    }
}

fn boundary(plan: &Plan, index: usize, derivation: &Derivation, doubts: &mut Doubts) -> Boundary {
    let table = &plan.sinks[index].table;
    let is_discarded = capabilities(table).is_some_and(|it| it.output == Output::Discarded);
    if !derivation.waits_for_watermark || is_discarded {
        return Boundary::Offsets;
    }

    // A database may round the milliseconds of an event time.
    let times = derivation.release_times.iter().enumerate();
    let times = times.filter_map(|(column, time)| Some(((*time)?, column)));
    let best = times
        .min()
        .filter(|(time, _)| *time != ReleaseTime::Row || is_kafka(table));
    let writers = plan
        .sinks
        .iter()
        .filter(|it| location(&it.table) == location(table));
    let cause = match best {
        _ if !written::is_readable(table) => "cannot be read",
        _ if writers.count() > 1 => "is written by several statements",
        None => "has no timestamp column that follows the watermark, such as `window_end`",
        Some((ReleaseTime::Row, _))
            if derivation.may_precede_watermark
                && plan.sinks[index].changelog != Changelog::Append =>
        {
            "may have rows that are ahead of Flink's watermark"
        }
        Some((time, column)) => return Boundary::Time(column, time),
    };

    let (boundary, outcome) = match plan.sinks[index].changelog {
        Changelog::Upsert => (Boundary::Unknown, "all its rows are written again"),
        Changelog::Append | Changelog::Retract => (
            Boundary::Offsets,
            "the results of Flink's last watermark may be missing or repeated",
        ),
    };
    doubts.add(format!("`{}` {cause}, so {outcome}", table.name));
    boundary
}

/// A pattern may match any topic.
fn share_offsets(a: &Table, b: &Table) -> bool {
    let topics = a.options.get("topic").zip(b.options.get("topic"));
    flink_group(a) == flink_group(b)
        && topics.is_none_or(|(a, b)| list(a).any(|topic| list(b).any(|other| other == topic)))
}
