//! Reads what earlier releases have stored: manifests without a lineage, which releases up to 0.4.0
//! wrote, and jobs with other rules or without a stored state of their tables, as up to 0.5.0.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flow_connect::tables::location;
use flow_connector_api::table::Context;
use flow_plan::{Operator, Plan};
use flow_state::names::job_name;
use flow_state::{Error, Result, clock};
use thalweg_client::Client;
use thalweg_client::tables::{Entries, STATE};

use crate::catalog::stored::{self, Activity, State, Writer, entry};
use crate::change::Change;
use crate::job::Job;
use crate::state::changelog;
use crate::state::lineage::{Lineage, Origins, SinkRecord, SourceRecord, StateRecord};
use crate::state::manifest::{Manifest, StoredState};
use crate::state::matching::Scope;
use crate::state::shape::Shape;
use crate::state::tables::PublishedTables;
use crate::state::version::Destination;

impl Manifest {
    /// Returns the lineage, or what can be inferred of it from the tables that the job has
    /// `published`, and from the names in a later `plan`.
    pub(crate) fn lineage_for(&self, plan: &Plan, published: &PublishedTables) -> Lineage {
        if let Some(lineage) = &self.lineage {
            return lineage.clone();
        }
        let mut lineage = Lineage::default();
        for (index, (id, place)) in self.sources.iter().enumerate() {
            let record = SourceRecord {
                index: Some(index),
                table: id
                    .rsplit_once('#')
                    .map_or(&**id, |(table, _)| table)
                    .to_owned(),
                location: place.clone(),
                origins: Origins::Unknown,
                ..SourceRecord::default()
            };
            lineage.sources.insert(id.clone(), record);
        }

        let mut places = BTreeMap::from_iter(
            plan.sinks
                .iter()
                .map(|it| (&*it.table.name, location(&it.table))),
        );
        let mut removed = self.sinks.clone();
        removed.retain(|place| !places.values().any(|it| it == place));
        lineage.sinks = self
            .sinks
            .iter()
            .map(|it| {
                (
                    it.clone(),
                    SinkRecord {
                        is_unverified: true,
                        sources: self.sources.keys().cloned().collect(),
                        ..SinkRecord::default()
                    },
                )
            })
            .collect();
        for (name, table) in published {
            let place = format!("topic '{}'", table.topic().unwrap_or_default());
            let writers = published.values().filter(|it| it.topic() == table.topic());
            if let (Some(record), 1) = (lineage.sinks.get_mut(&place), writers.count()) {
                record.shape = Some(Shape(table.clone()));
            }
            places.insert(name, place);
        }

        for StoredState {
            name,
            schema,
            prefix,
        } in self.states.iter().cloned()
        {
            let is_mid_stream = self.mid_stream.contains(&prefix);
            let mut record = StateRecord {
                name,
                schema,
                prefix,
                is_mid_stream,
                ..StateRecord::default()
            };
            record.sinks = match places.get(record.name_parts().0) {
                Some(place) => [place.clone()].into(),
                None if removed.is_empty() => self.sinks.clone(),
                None => removed.clone(),
            };
            lineage.states.push(record);
        }
        lineage
    }
}

impl Lineage {
    /// Whether the states that an earlier release has described have these windows.
    pub(crate) fn had_windows(&self, timing: &BTreeSet<String>) -> bool {
        timing.iter().all(|text| {
            let (windows, kind) = (
                text.split(" zone ").next().unwrap_or_default(),
                text.split(' ').next().unwrap_or_default(),
            );
            self.states.iter().any(|it| {
                it.schema.contains(&format!(" {windows}")) || it.name.contains(&format!("/{kind}("))
            })
        })
    }
}

impl Change {
    /// Describes the state that an earlier release has left, from its script if that is known.
    pub(crate) fn infer_lineage(
        &mut self,
        job: &Job,
        home: &Arc<Client>,
        context: &Context,
    ) -> Result<()> {
        if self.read.is_none() {
            self.stored.lineage = Some(Lineage::default());
            return Ok(());
        }
        let previous = job
            .previous
            .as_ref()
            .filter(|_| !self.migrates)
            .and_then(|it| it.manifest().matched(&self.stored, Scope::Changes));
        if let Some((_, manifest)) =
            previous.filter(|(it, _)| !it.replays() && it.losses.is_empty())
        {
            self.stored = manifest;
            return Ok(());
        }
        if let Some(conflict) = self.next.conflict_of_scans(&self.stored) {
            self.plan.refuse(&job.name, &format!("{conflict}; start the job once with its previous script, so that this release can tell them apart"));
        }
        let published = context
            .runtime
            .block_on(changelog::read_tables(home, &job.name))?;
        self.stored.lineage = Some(self.stored.lineage_for(&job.plan, &published));
        Ok(())
    }

    /// Prepares the lineage of a job that had the rules of release 0.5.0 for a `plan` by today's. The job
    /// then continues, is rebuilt or is refused as after any edit.
    pub(crate) fn migrate_lineage(&mut self, plan: &Plan) {
        let lineage = self.stored.lineage.get_or_insert_default();
        // A sum has its old fingerprint even if it has overflowed and begun again. So a replay replaces
        // each state that it computes.
        for state in &mut lineage.states {
            state.is_exact = false;
        }

        for destination in Destination::all(plan) {
            let is_exact = destination.sinks.iter().any(|it| plan.is_exact(*it));
            if let Some(record) = lineage.sinks.get_mut(&destination.id) {
                // Without a fingerprint, nothing shows that the rows are those of today's rules.
                record.is_stale |= is_exact && record.contents.is_none();
            }
            // The sink of a view holds the changes that it has yet to write. That job held none back, so
            // it has this state already, without entries.
            let held = plan.states().into_iter().filter(|it| {
                matches!(plan.nodes[it.node].operator, Operator::Sink(_))
                    && destination.nodes.contains(&it.node)
            });
            lineage.states.extend(held.map(|it| StateRecord {
                name: it.name,
                schema: it.schema,
                prefix: it.prefix,
                ..StateRecord::default()
            }));
        }
    }
}

/// Stores a state for each job of this pool that has stored none, as one of release 0.5.0. Nothing would
/// tell when such a job stops, so the views on its tables have a notice until it stores its own.
pub async fn stand_in(client: &Arc<Client>) -> Result<()> {
    if !client.stores_tables().await? {
        return Ok(());
    }
    let states = stored::read(client, None).await?.into_values();
    let states = states
        .filter_map(|it| it.state)
        .filter(|it| !it.is_stand_in);
    let announced = BTreeSet::from_iter(states.map(|it| it.writer));
    let topics = client.metadata(None, false).await?.topics.into_iter();
    let topics = Vec::from_iter(topics.filter_map(|it| it.name.map(String::from)));
    let mut manifests = BTreeMap::new();
    for topic in &topics {
        if let Some(writer) = job_name(topic).map(Writer::of)
            && !announced.contains(&writer)
        {
            match changelog::read_manifest(client, &writer.job).await {
                // The job was just deleted, or these credentials may not read its changelog.
                Err(Error::Failed(_) | Error::Denied(_)) => {}
                manifest => manifests.extend(manifest?.map(|it| (writer, it))),
            }
        }
    }

    // A job that has started meanwhile keeps its own state.
    let (mut all, mut entries) = (stored::read(client, None).await?, Entries::new());
    for topic in topics {
        let stored = all.remove(&topic).unwrap_or_default();
        let writer = match (&stored.state, &stored.definition) {
            (Some(_), _) => None,
            (None, Some(_)) => stored.writer().filter(|it| it.is_local()),
            (None, None) => manifests
                .iter()
                .rfind(|it| it.1.is_source_of(&topic))
                .map(|it| it.0),
        };
        if let Some(writer) = writer.cloned() {
            let state = State {
                writer,
                is_stand_in: true,
                activity: Activity::Stopped,
                at_ms: clock::now_ms(),
                ..State::default()
            };
            entries.insert(topic, [entry(STATE, Some(&state))].into());
        }
    }
    client.set_table_entries(&entries).await?;
    Ok(())
}
