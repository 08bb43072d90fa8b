//! Stores a running job's definitions and its state with the topics that it writes.
//!
//! The job does not depend on the controller for this: what cannot be stored now is stored later.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use flow_connector_api::source_host::CapturedTable;
use flow_state::{Result, clock};
use thalweg_client::Client;
use thalweg_client::tables::{DEFINITION, Entries, INPUTS, STATE};
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;

use super::stored::{
    self, Activity, Caveats, Definition, RENEWAL_MS, State, Stored, Writer, entry,
};
use crate::state::tables::PublishedTables;

const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// The topics of one run of a job. It stores nothing before the job is claimed.
#[derive(Clone, Default)]
pub(crate) struct Outputs {
    claimed: Arc<Mutex<Option<Claimed>>>,
    /// The caveats that readers have been given.
    pub(crate) caveats: watch::Sender<Caveats>,
}

struct Claimed {
    client: Arc<Client>,
    state: State,
    inputs: String,
    topics: BTreeSet<String>,
    /// The topics of `CREATE TABLE`, which keep their definitions and have no state.
    standalone: BTreeSet<String>,
    /// The topics that the job has had before.
    earlier: BTreeSet<String>,
    /// The topics that only a worker has taken for those of this job, by their names.
    presumed: BTreeSet<String>,
    /// The topics whose tables the source no longer captures.
    retired: BTreeSet<String>,
    /// The topics whose states say that an earlier run has set records aside. Any producer can name
    /// this job in a state, so one counts only when the job writes its topic.
    set_aside_in: BTreeSet<String>,
    unwritten: Entries,
    /// Whether the last write has met an outage. One that was refused waits for the next renewal.
    is_interrupted: bool,
}

impl Claimed {
    fn add(&mut self, topic: &str, definition: Option<(String, String)>) {
        if !self.standalone.contains(topic) {
            self.topics.insert(topic.to_owned());
            self.state.caveats.has_set_aside |= self.set_aside_in.contains(topic);
            let mut state = self.state.clone();
            if self.retired.contains(topic) {
                state.activity = Activity::Retired;
            }
            let entries = self.unwritten.entry(topic.to_owned()).or_default();
            entries.extend([
                entry(STATE, Some(&state)),
                (INPUTS.to_owned(), self.inputs.clone()),
            ]);
            entries.extend(definition);
        }
    }

    async fn write(&mut self) {
        let stored = timeout(
            WRITE_TIMEOUT,
            self.client.set_table_entries(&self.unwritten),
        )
        .await;
        self.is_interrupted = !matches!(stored, Ok(Ok(_)));
        for topic in stored.into_iter().flatten().flatten() {
            self.unwritten.remove(&topic);
        }
    }
}

impl Outputs {
    /// Follows each claim of the job. `caveats` gets those of its last run, if they are known
    /// and it `keeps_results`.
    pub(crate) async fn open(
        &self,
        client: &Arc<Client>,
        (job, run): (&str, u64),
        tables: Option<&PublishedTables>,
        inputs: &BTreeSet<String>,
        keeps_results: bool,
        caveats: impl AsyncFnOnce(Option<Caveats>) -> Caveats,
    ) -> Result<()> {
        let mut slot = self.claimed.lock().await;
        let (writer, all) = (Writer::of(job), stored::read(client, None).await?);
        let own = BTreeMap::from_iter(all.iter().filter(|it| it.1.writer() == Some(&writer)));
        // A connector has no `tables`, and adds its topics when it has connected.
        let definitions = tables.map(|it| Definition::of_job(job, it));
        // The producer of any other topic can name this job in a state.
        let mut written = own.iter().filter(|(topic, _)| {
            definitions
                .as_ref()
                .is_some_and(|it| it.contains_key(**topic))
        });
        let earlier = slot
            .as_ref()
            .map(|it| &it.state)
            .or(written.find_map(|it| it.1.state.as_ref().filter(|it| !it.is_stand_in)));
        let caveats = caveats(
            earlier
                .filter(|_| keeps_results)
                .map(|it| it.caveats.clone()),
        )
        .await;
        self.caveats.send_replace(caveats.clone());
        let is_standalone =
            |it: &Stored| it.definition.as_ref().is_some_and(|it| it.writer.is_none());
        let has_set_aside = |it: &Stored| {
            keeps_results && it.state.as_ref().is_some_and(|it| it.caveats.has_set_aside)
        };
        let (presumed, earlier) = own
            .keys()
            .map(|it| (*it).clone())
            .partition(|it| all[it].state.as_ref().is_some_and(|it| it.is_stand_in));
        let claimed = slot.insert(Claimed {
            client: Arc::clone(client),
            state: State {
                writer,
                run,
                is_stand_in: false,
                is_unfilled: false,
                activity: Activity::Running,
                at_ms: clock::now_ms(),
                caveats,
            },
            inputs: Vec::from_iter(inputs.iter().map(String::as_str)).join(","),
            topics: BTreeSet::new(),
            standalone: all
                .iter()
                .filter(|it| is_standalone(it.1))
                .map(|it| it.0.clone())
                .collect(),
            earlier,
            presumed,
            retired: BTreeSet::new(),
            set_aside_in: own
                .iter()
                .filter(|it| has_set_aside(it.1))
                .map(|it| (*it.0).clone())
                .collect(),
            unwritten: Entries::new(),
            is_interrupted: false,
        });

        for (topic, stored) in own {
            if definitions
                .as_ref()
                .is_some_and(|it| !it.contains_key(topic))
            {
                claimed.unwritten.insert(topic.clone(), stored.retired());
            }
        }
        for (topic, definition) in definitions.iter().flatten() {
            claimed.add(topic, Some(entry(DEFINITION, Some(definition))));
        }
        claimed.write().await;
        Ok(())
    }

    /// Stores nothing more until the next claim. A topic that is about to be replaced must not get the
    /// state of its predecessor, by which it would pass for filled.
    pub(crate) async fn release(&self) {
        *self.claimed.lock().await = None;
    }

    /// Tries again to store what is missing.
    pub(crate) async fn flush(&self) {
        if let Some(claimed) = &mut *self.claimed.lock().await {
            claimed.write().await;
        }
    }

    /// Adds a topic of a source connector.
    pub(crate) async fn add(&self, topic: &str) {
        if let Some(claimed) = &mut *self.claimed.lock().await {
            claimed.add(topic, None);
            claimed.write().await;
        }
    }

    /// Stores or removes the definition of a captured table, and returns whether that has succeeded.
    pub(crate) async fn describe(&self, topic: &str, table: Option<CapturedTable>) -> bool {
        let Some(claimed) = &mut *self.claimed.lock().await else {
            return false;
        };
        let definition = table.map(|table| Definition {
            writer: Some(claimed.state.writer.clone()),
            name: topic.to_owned(),
            is_only_output: true,
            captured: Some((table, clock::now_ms())),
            ..Definition::default()
        });
        claimed.add(topic, Some(entry(DEFINITION, definition.as_ref())));
        claimed.write().await;
        !claimed.unwritten.contains_key(topic)
    }

    /// Tells the readers of all other topics of a source that their tables get no further changes.
    pub(crate) async fn retire_all_but(&self, current: &BTreeSet<String>) {
        let Some(claimed) = &mut *self.claimed.lock().await else {
            return;
        };
        let retired = &(&claimed.topics | &claimed.earlier) - current;
        let changed = &retired ^ &claimed.retired;
        claimed.set_aside_in.retain(|it| current.contains(it));
        claimed.retired = retired;
        for topic in &changed {
            claimed.add(topic, None);
            if !current.contains(topic) {
                // Another job may take the topic, so its state is not renewed.
                claimed.earlier.extend(claimed.topics.take(topic));
            }
        }
        let foreign = &(&std::mem::take(&mut claimed.presumed) - current) - &changed;
        for topic in &foreign {
            claimed
                .unwritten
                .insert(topic.clone(), [entry(STATE, None::<&State>)].into());
        }
        if !changed.is_empty() || !foreign.is_empty() {
            claimed.write().await;
        }
    }

    /// Edits the state, and stores it if it has changed or is due.
    pub(crate) async fn update(&self, edit: impl FnOnce(&mut State)) {
        let Some(claimed) = &mut *self.claimed.lock().await else {
            return;
        };
        let (before, now_ms) = (claimed.state.clone(), clock::now_ms());
        edit(&mut claimed.state);
        if claimed.state != before || claimed.is_interrupted || now_ms - before.at_ms > RENEWAL_MS {
            claimed.state.at_ms = now_ms;
            for topic in claimed.topics.clone() {
                claimed.add(&topic, None);
            }
            claimed.write().await;
            self.caveats.send_replace(claimed.state.caveats.clone());
        }
    }

    /// Gives up the topics whose state is no longer that of this run, as after a successor has started.
    pub(crate) async fn drop_superseded(&self) -> Result<()> {
        if let Some(claimed) = &mut *self.claimed.lock().await {
            let all = stored::read(&claimed.client, None).await?;
            let is_own =
                |it: &State| it.run == claimed.state.run && it.activity != Activity::Retired;
            claimed.topics.retain(|topic| {
                all.get(topic)
                    .and_then(|it| it.state.as_ref())
                    .is_some_and(is_own)
            });
            claimed.unwritten.clear();
        }
        Ok(())
    }
}
