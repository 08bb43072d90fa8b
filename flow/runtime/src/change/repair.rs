//! Decides how an updating sink gets the difference between two versions, and whether it can.

use flow_connect::tables::location;
use flow_connector_api::table::PartitionOffsets;
use flow_kafka::table::history::History;
use flow_kafka::table::{is_kafka, owns_topic};
use flow_model::Changelog;
use flow_plan::Sink;
use flow_state::names::job_name;
use flow_state::{Error, Result};

use super::authors::Authors;
use super::contents::{is_in_catalog, is_known_to_have_rows, is_readable};
use super::identities::Identities;
use super::plan::{ChangePlan, Consent};
use super::sink_check::SinkCheck;
use super::writers::{self, Guard};
use crate::handover::written;
use crate::job::change::OtherRows;
use crate::state::changelog;
use crate::state::matching::SinkMatch;
use crate::state::shape::Shape;
use crate::state::written_keys::records_keys;

const OTHER_ROWS: &str = "so a row that the script does not produce may be another writer's; \
    --other-rows delete deletes all such rows, and --other-rows keep none";
pub(crate) const NEW_TABLE: &str = "write to a new topic or table, which gets all results";

/// How the difference is found for one destination.
pub(crate) struct Repair {
    /// The definition with which its rows are read and taken back.
    pub(crate) old: Sink,
    pub(crate) identities: Identities,
    /// Whether every row is written again, because its form changes or it cannot be compared.
    pub(crate) is_reshaped: bool,
    /// Whether its rows are read. Otherwise all new rows are written.
    pub(crate) reads: bool,
    /// Whether the rows that the new version lacks are deleted.
    pub(crate) deletes: bool,
    /// Whether new and changed rows are written.
    pub(crate) adds: bool,
    /// Whose records or files are read, and so can be deleted.
    pub(crate) authors: Authors,
    /// Whether a row is deleted only if the job has recorded its key.
    pub(crate) checks_keys: bool,
    /// The check that those rows are the job's own, if one remains to be made.
    pub(crate) guard: Option<Guard>,
    /// The offsets before which all records in its topics count as the job's own afterwards.
    pub(super) owned_until: PartitionOffsets,
}

impl SinkCheck<'_> {
    /// Refuses a definition whose rows cannot replace the stored ones. Returns the stored
    /// definition if they can.
    pub(super) fn stored_shape<'a>(
        &self,
        matched: &'a SinkMatch,
        outcome: &mut ChangePlan,
    ) -> Result<Option<&'a Shape>> {
        let sink = &self.plan.sinks[matched.destination.sinks[0]];
        let table = &sink.table;
        let Some((stored, shape)) = matched
            .stored
            .as_ref()
            .and_then(|it| Some((it, it.shape.as_ref()?)))
        else {
            return Ok(None);
        };
        let conflict =
            if !stored.is_updating && !matched.destination.is_updating && !owns_topic(table) {
                None
            } else if is_kafka(table) || is_in_catalog(table) {
                let mut shapes = [shape].into_iter().chain(&stored.earlier_shapes);
                shapes.find_map(|it| it.conflict(table, owns_topic(table) || is_in_catalog(table)))
            } else {
                (sink.changelog == Changelog::Retract && shape.differs_from(table))
                    .then(|| "definition".to_owned())
            };
        let Some(conflict) = conflict else {
            return Ok(Some(shape));
        };

        let old = Sink {
            table: shape.connected_as(table)?,
            ..sink.clone()
        };
        if owns_topic(table) || is_known_to_have_rows(&old, self.context, self.control)? {
            let remedy = if owns_topic(table) {
                "--reset creates the table again"
            } else {
                NEW_TABLE
            };
            outcome.needs_new_table = true;
            outcome.has_other_flag |= owns_topic(table);
            let conflict = format!("the {conflict} of `{}`", table.name);
            outcome.refuse(
                &self.context.job,
                &format!(
                    "{conflict} has changed, so new rows cannot replace those that it has; {remedy}"
                ),
            );
            outcome.conflict.get_or_insert(conflict);
        }
        Ok(None)
    }

    /// Plans a repair. If it `is_settled`, a reset has already looked for other writers.
    pub(super) fn repair(
        &self,
        matched: &SinkMatch,
        other_rows: Option<OtherRows>,
        is_settled: bool,
        outcome: &mut ChangePlan,
    ) -> Result<Repair> {
        let (job, sinks) = (&self.context.job, &matched.destination.sinks);
        let sink = &self.plan.sinks[sinks[0]];
        let (table, is_upsert) = (&sink.table, sink.changelog == Changelog::Upsert);
        let name = &table.name;
        if sinks
            .iter()
            .any(|at| Shape::of(table).differs_from(&self.plan.sinks[*at].table))
        {
            outcome.refuse(job, &format!("several statements write {} with different columns or formats; let them all insert into `{name}`, or apply the script to new rows only with --no-replay", location(table)));
            outcome.consents.insert(Consent::NoReplay);
        }

        let shape = self.stored_shape(matched, outcome)?;
        // Only a database shows its rows with the new columns before they are written.
        let hides_columns = is_upsert && (is_kafka(table) || is_in_catalog(table));
        let derivations = self.plan.derivations();
        let varies = |at: &usize| !derivations[*at].volatile_columns.is_empty();
        let is_reshaped = shape.map_or(hides_columns, |it| it.differs_from(table))
            || (!is_upsert && sinks.iter().any(varies));
        let mut old = sink.clone();
        if let Some(shape) = shape.filter(|_| is_reshaped && is_kafka(table)) {
            old.table = shape.connected_as(table)?;
        }

        let keeps = other_rows == Some(OtherRows::Keep);
        let deletes = other_rows.map_or(!matched.keeps_keys, |_| !keeps);
        let (record, deletes_own) = (
            matched.stored.clone().unwrap_or_default(),
            deletes && other_rows.is_none(),
        );
        let (authors, owned_until) = match other_rows {
            Some(OtherRows::Delete) => (Authors::All, writers::ends(sink, self.context)?),
            None if deletes => (self.own_authors(sink, &record)?, record.owned_until),
            Some(OtherRows::Keep) | None => (Authors::possible(&record), record.owned_until),
        };
        if keeps && !matched.keeps_keys {
            let removal = if is_readable(table) {
                "use --rebuild --other-rows delete"
            } else {
                "it must be emptied before --rebuild --other-rows keep"
            };
            outcome.warnings.push(format!(
                "`{name}` keeps the rows that the job no longer produces; to remove them, {removal}"
            ));
        }
        if deletes && !is_readable(table) && (matched.stored.is_some() || other_rows.is_some()) {
            outcome.refuse(job, &format!("`{name}` cannot be read, so the rows that the script no longer produces cannot be found; --other-rows keep leaves them"));
            outcome.consents.insert(Consent::KeepOtherRows);
        } else if deletes_own
            && !is_settled
            && let Some(evidence) = self.other_writer(matched, sink)?
        {
            let caveat = if is_upsert {
                ""
            } else {
                ", so that a changed row stays beside its successor"
            };
            outcome.refuse(job, &format!("{evidence}, {OTHER_ROWS}{caveat}"));
            outcome.consents.extend(Consent::OTHER_ROWS);
        }
        if !is_upsert && let Some(loss) = self.lost_changes(&old)? {
            outcome.refuse(
                job,
                &format!(
                    "{loss}, so the rows that the readers of `{name}` have are unknown; {NEW_TABLE}"
                ),
            );
        }

        let is_unsure = deletes_own && !is_settled && outcome.refusal.is_none();
        Ok(Repair {
            guard: if is_unsure {
                self.guard(matched, sink, shape)?
            } else {
                None
            },
            authors,
            checks_keys: deletes_own && records_keys(sink),
            owned_until,
            identities: self.identities(matched, &old)?,
            old,
            is_reshaped,
            reads: is_readable(table) && (deletes || !(is_reshaped || (keeps && is_upsert))),
            deletes,
            adds: true,
        })
    }

    /// Returns the check for a table that has rows.
    fn guard(
        &self,
        matched: &SinkMatch,
        sink: &Sink,
        shape: Option<&Shape>,
    ) -> Result<Option<Guard>> {
        if !records_keys(sink) || matched.stored.is_none() {
            return Ok(None);
        }
        let mut sink = sink.clone();
        if let Some(shape) = shape.filter(|_| is_kafka(&sink.table) || is_in_catalog(&sink.table)) {
            sink.table = shape.connected_as(&sink.table)?;
        }
        let refusal = format!(
            "`{}` has keys that the job has not recorded as its own, {OTHER_ROWS}",
            sink.table.name
        );
        Ok(is_known_to_have_rows(&sink, self.context, self.control)?
            .then_some(Guard { sink, refusal }))
    }

    /// Says why a sink may have rows of another writer.
    fn other_writer(&self, matched: &SinkMatch, sink: &Sink) -> Result<Option<String>> {
        let name = &sink.table.name;
        if matched.stored.as_ref().is_none_or(|it| it.is_shared)
            && is_known_to_have_rows(sink, self.context, self.control)?
        {
            return Ok(Some(format!("`{name}` had rows before this job wrote it")));
        }
        let other_job = self.context.runtime.block_on(async {
            let topics = self.home.all_topics().await?;
            let jobs = topics.iter().filter_map(|it| job_name(&it.name));
            for job in jobs.filter(|it| *it != self.context.job) {
                match changelog::read_manifest(self.home, job).await {
                    Ok(Some(other)) if other.writes(&location(&sink.table)) => {
                        return Ok(Some(format!("job '{job}' writes `{name}` too")));
                    }
                    // These credentials may not read that job's changelog.
                    Ok(_) | Err(Error::Failed(_) | Error::Denied(_)) => {}
                    Err(error) => return Err(error),
                }
            }
            Ok(None)
        })?;
        match (other_job, &matched.stored) {
            (None, Some(stored)) => Ok(self
                .unknown_author(sink, stored)?
                .map(|it| format!("`{name}` has {it}"))),
            (other_job, _) => Ok(other_job),
        }
    }

    /// Says why a topic of changes may no longer have all of them.
    pub(super) fn lost_changes(&self, sink: &Sink) -> Result<Option<String>> {
        if !is_kafka(&sink.table) || !is_known_to_have_rows(sink, self.context, self.control)? {
            return Ok(None);
        }
        self.context.runtime.block_on(async {
            let history = History::open(&written::source_of(sink), &self.context.defaults).await?;
            Ok(match history.extents.iter().find(|it| it.is_truncated) {
                Some(it) => Some(format!(
                    "{} no longer has its records before offset {}",
                    it.name, it.retained.start
                )),
                None => history
                    .compacted_topic()
                    .await?
                    .map(|topic| format!("topic '{topic}' is compacted")),
            })
        })
    }
}
