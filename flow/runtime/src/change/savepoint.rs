//! Takes a savepoint from a job's changelog and sinks, while the job keeps running.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use flow_connect::tables::{connector_of, location};
use flow_connector_api::table::{Context, PartitionOffsets};
use flow_kafka::table::history::History;
use flow_kafka::table::{cluster_config, is_kafka, set_servers};
use flow_model::{Changelog, Zone};
use flow_plan::{Plan, Settings, Sink};
use flow_state::cluster::Cluster;
use flow_state::directory::Directory;
use flow_state::{Checkpoints, Error, LocalStore, MemoryBudget, Result, clock, to_json};

use super::authors::Authors;
use super::contents::{Contents, Until, is_in_catalog, is_readable};
use super::identities::{Order, loose_identity};
use super::outboxes::{OUTBOX_TIMEOUT, await_outboxes};
use super::sink_check::SinkCheck;
use crate::difference::{Identity, RowSet};
use crate::handover::{cut, written};
use crate::job::{Control, Job, reading_context};
use crate::state::changelog;
use crate::state::direct;
use crate::state::follower::Follower;
use crate::state::held_rows::HeldRows;
use crate::state::journal::{self, Journal, Request};
use crate::state::lineage::{Lineage, Pairing, Positions, SinkRecord};
use crate::state::marks::Mark;
use crate::state::pages::{entries, pages};
use crate::state::savepoints::rows_id;
pub use crate::state::savepoints::{Description, Savepoint};
use crate::state::version::Destination;
use crate::state::written_keys::{WrittenKeys, records_keys};

const BUDGET: MemoryBudget = MemoryBudget::SCRATCH;
/// The starts of the keys of watermarks and of the checkpoints of sources.
const SOURCE_PREFIXES: [&[u8]; 2] = [&[0; 4], b"\xffcsource "];
/// How often the tables are read, if the job restarts meanwhile.
const ATTEMPTS_MAX: usize = 3;

/// An updating sink whose rows are saved.
struct Saved<'a> {
    sink: Sink,
    /// The id of its destination.
    id: &'a str,
    record: &'a SinkRecord,
}

/// Returns the start of the keys under which a savepoint has the rows with this id.
pub(crate) fn rows_prefix(id: u64) -> Vec<u8> {
    [b"\xffs", &id.to_be_bytes()[..]].concat()
}

/// Stores a savepoint, and passes its warnings to `warn`. `job` says how to reach the sinks that are
/// not topics of `home`. No message shows a secret of the job. It needs a multi-threaded runtime.
pub fn take(
    savepoint: &Savepoint,
    job: Option<Job>,
    home: &Cluster,
    warn: &dyn Fn(&str),
) -> Result<Description> {
    let job = job.map(|it| it.in_cluster(&home.config));
    job.iter()
        .try_for_each(|it| it.check_credentials(&home.config))?;
    let secrets = job.as_ref().map(Job::known_secrets).unwrap_or_default();
    let plan = job.map(|it| it.plan);
    let plan = plan.unwrap_or_else(|| Arc::new(Plan::new(Settings::new(Zone::UTC))));
    let context = reading_context(&savepoint.job, plan.settings.zone, &home.config);
    let taker = Taker {
        savepoint,
        plan: &plan,
        home,
        context,
        control: Control::default(),
        warn: &|text| warn(&secrets.redact(text)),
    };
    tokio::task::block_in_place(|| taker.take()).map_err(|error| secrets.redact_error(error))
}

/// What taking one savepoint needs.
struct Taker<'a> {
    savepoint: &'a Savepoint,
    plan: &'a Plan,
    home: &'a Cluster,
    context: Context,
    control: Control,
    warn: &'a dyn Fn(&str),
}

impl Taker<'_> {
    fn take(&self) -> Result<Description> {
        let (runtime, client, job) = (
            &self.context.runtime,
            &self.home.client,
            &self.savepoint.job,
        );
        runtime.block_on(self.savepoint.check_new(client))?;
        let read_manifest = || runtime.block_on(changelog::read_manifest(client, job));
        let manifest = read_manifest()?
            .ok_or_else(|| format!("job '{job}' has stored nothing in this cluster"))?;
        manifest.check_format(job)?;
        let is_settled = |it: &&Lineage| {
            it.script.is_some() && it.sinks.values().all(|it| it.is_retired || !it.is_stale)
        };
        let lineage = manifest.lineage.as_ref().filter(is_settled).ok_or_else(|| {
            format!("only a SQL job that has run with this release, and is not in the middle of a change, has savepoints; start job '{job}' first")
        })?;
        let mut sinks = self.sinks(lineage)?;

        // These ends count for the partitions for which no commit has recorded one.
        let mut topics = Vec::new();
        for (id, saved) in sinks.iter().filter(|(_, it)| is_kafka(&it.sink.table)) {
            let source = written::source_of(&saved.sink);
            topics.push((
                *id,
                runtime.block_on(History::open(&source, &self.context.defaults))?,
            ));
        }
        let directory = Directory::scratch()?;
        let mut follower = Follower::new(Arc::clone(client), job, directory.path.clone(), BUDGET);
        runtime.block_on(follower.catch_up(|| false))?;
        let rows = self.read_tables(&sinks, &mut follower)?;
        let (store, taken_at_ms) = (
            Arc::new(follower.into_store().ok_or(Error::Fenced)?),
            clock::now_ms(),
        );
        cut::check_settled(&store)?;
        for (id, saved) in &sinks {
            if records_keys(&saved.sink) && !saved.record.has_unrecorded_rows {
                remove_other_rows(&saved.sink, *id, &rows, &store, self.warn)?;
            }
        }
        let recorded = changelog::recorded_ends(&store)?;
        for (id, history) in &topics {
            let ends = self.ends(&sinks[id], history, &recorded)?;
            let (saved, until) = (&sinks[id], Until::Offsets(&ends));
            let order = Order::of(&written::source_of(&saved.sink), history);
            let mut contents = self.contents(saved, *id, order, &rows);
            contents.read(until, &self.context, &self.control)?;
            add_held_rows(saved, &mut contents, &store)?;
            let obstacle = match contents.rows.tally()?.unmatched {
                0 if !contents.rows.has_guesses()? => continue,
                0 => "its retractions do not tell which of its rows remain",
                _ => "it retracts rows that it never got",
            };
            self.warn_of_lack(&saved.sink, obstacle);
            sinks.remove(id);
        }
        for (id, saved) in sinks.iter().filter(|(_, it)| !is_kafka(&it.sink.table)) {
            let mut contents = self.contents(saved, *id, Order::Unknown, &rows);
            add_held_rows(saved, &mut contents, &store)?;
        }
        if to_json(&read_manifest()?) != to_json(&manifest) {
            return Err(
                format!("job '{job}' was changed meanwhile; take the savepoint again").into(),
            );
        }

        let states = lineage.states.iter().map(|it| it.prefix.to_vec());
        let prefixes = states
            .chain(SOURCE_PREFIXES.map(<[u8]>::to_vec))
            .chain(Mark::ALL.map(Mark::key))
            .map(|it| (&store, it))
            .chain(sinks.keys().map(|it| (&rows, rows_prefix(*it))));
        let mut writer = runtime.block_on(self.savepoint.writer(client))?;
        for page in
            prefixes.flat_map(|(store, prefix)| pages(store, &prefix, BUDGET.state_growth()))
        {
            runtime.block_on(writer.write(&page?))?;
        }
        runtime.block_on(
            writer.finish(
                taken_at_ms,
                manifest.clone(),
                offsets(lineage, &store)?,
                sinks
                    .iter()
                    .filter_map(|(id, it)| Some((*id, it.record.contents?)))
                    .collect(),
            ),
        )
    }

    /// Returns the updating sinks whose rows can be read, by the id of those rows.
    fn sinks<'a>(&self, lineage: &'a Lineage) -> Result<BTreeMap<u64, Saved<'a>>> {
        let Self {
            plan,
            home,
            context,
            control,
            ..
        } = self;
        let (destinations, mut sinks) = (Destination::all(plan), BTreeMap::new());
        for (id, record) in lineage
            .sinks
            .iter()
            .filter(|(_, it)| it.is_updating && !it.is_retired)
        {
            let (Some(shape), Some(contents)) = (&record.shape, record.contents) else {
                continue;
            };
            let table = match destinations.iter().find(|it| it.id == *id) {
                Some(destination) => shape.connected_as(destination.table(plan))?,
                None => {
                    let mut table = shape.table(id)?;
                    set_servers(&mut table.options, &home.config);
                    let is_complete = connector_of(&table.options)
                        .and_then(|it| it.check_sink(&table))
                        .is_ok();
                    if record.has_plain_records || !is_complete {
                        return Err(format!("a savepoint has the rows of {id}, which only the job's script can reach; add --file").into());
                    }
                    table
                }
            };
            let changelog = connector_of(&table.options)?.check_sink(&table)?;
            let sink = Sink {
                table,
                changelog,
                is_query: false,
            };
            let obstacle = match changelog {
                _ if !is_readable(&sink.table) => Some("it cannot be read".to_owned()),
                Changelog::Retract if !is_kafka(&sink.table) => {
                    Some("its changes have no offsets".to_owned())
                }
                Changelog::Retract => SinkCheck {
                    plan,
                    home: &home.client,
                    context,
                    control,
                }
                .lost_changes(&sink)?,
                Changelog::Upsert | Changelog::Append => None,
            };
            match obstacle {
                Some(cause) => self.warn_of_lack(&sink, &cause),
                None => sinks.extend([(rows_id(id, contents), Saved { sink, id, record })]),
            }
        }
        Ok(sinks)
    }

    /// Returns the offsets up to which a topic has the results of the saved state.
    fn ends(
        &self,
        saved: &Saved<'_>,
        history: &History,
        recorded: &PartitionOffsets,
    ) -> Result<PartitionOffsets> {
        let (runtime, mut labels) = (&self.context.runtime, Vec::new());
        let cluster =
            cluster_config(&saved.sink.table.options)?.with_defaults(&self.context.defaults);
        if runtime.block_on(self.home.is_named_by(&cluster))? {
            labels.push(String::new());
        }
        if saved.record.has_plain_records {
            labels.push(direct::label(
                &runtime.block_on(direct::cluster_id(&history.client))?,
            ));
        }
        let ends = history.extents.iter().map(|extent| {
            let ends = labels
                .iter()
                .filter_map(|it| recorded.get(&format!("{it}{}", extent.name)));
            (
                extent.name.clone(),
                *ends.max().unwrap_or(&extent.retained.end),
            )
        });
        Ok(ends.collect())
    }

    /// Returns the reader of a sink's rows, which are in the given `order`.
    fn contents(
        &self,
        saved: &Saved<'_>,
        id: u64,
        order: Order,
        store: &Arc<LocalStore>,
    ) -> Contents {
        let Saved { sink, record, .. } = saved;
        let mut identity = Identity::of(sink, &BTreeSet::new());
        identity.replaces = order != Order::Unknown && identity.lead_with(&record.copied_key);
        if !identity.is_key && !identity.replaces {
            identity = loose_identity(sink, &record.volatile_columns, record.pairing);
            identity.is_ordered = match order {
                Order::Total => true,
                Order::OfKeys => record.pairing != Pairing::Always,
                Order::Unknown => false,
            };
        }
        let rows = RowSet::new(store, rows_prefix(id), identity).tallied();
        let mut contents = Contents::new(sink, rows, false, BUDGET);
        contents.authors = match saved.record.has_unrecorded_rows {
            true => Authors::possible(saved.record),
            false => Authors::Producers(
                Arc::clone(&self.home.client),
                Box::new(saved.record.clone()),
            ),
        };
        contents
    }

    /// Returns a store with the rows of the sinks that have no offsets. They are of the same
    /// commit as the state that the follower has afterwards.
    fn read_tables(
        &self,
        sinks: &BTreeMap<u64, Saved<'_>>,
        follower: &mut Follower,
    ) -> Result<Arc<LocalStore>> {
        let (runtime, client, job) = (
            &self.context.runtime,
            &self.home.client,
            &self.savepoint.job,
        );
        let tables = Vec::from_iter(sinks.iter().filter(|(_, it)| !is_kafka(&it.sink.table)));
        if tables.is_empty() {
            return LocalStore::temporary(BUDGET).map(Arc::new);
        }
        let mut request = Request::start(runtime, client, job)?;
        for attempt in 0..ATTEMPTS_MAX {
            let mut look = || journal::progress(runtime.block_on(follower.catch_up(|| false))?);
            let (first, start) = request.await_receipt(attempt > 0, &mut look)?;
            if tables.iter().any(|(_, it)| is_in_catalog(&it.sink.table)) {
                // Only a job that runs empties its outboxes. The next attempt gives it more time to respond.
                let timeout = first.map_or(Duration::ZERO, |_| OUTBOX_TIMEOUT);
                match runtime.block_on(await_outboxes(client, job, timeout, &self.control)) {
                    Err(Error::Failed(_) | Error::Denied(_)) if first.is_none() && attempt == 0 => {
                        continue;
                    }
                    result => result?,
                }
            }
            let (store, mut read) = (Arc::new(LocalStore::temporary(BUDGET)?), Vec::new());
            for (id, saved) in &tables {
                let mut contents = self.contents(saved, **id, Order::Unknown, &store);
                contents.read(Until::End, &self.context, &self.control)?;
                read.push((saved.id, contents.rows));
            }

            match (first, request.await_receipt(first.is_some(), &mut look)?) {
                (None, (None, end)) if end == start => return Ok(store),
                (Some(first), (Some(last), _)) if first.journal == last.journal => {}
                _ => continue,
            }
            for (id, mut rows) in read {
                Journal::of(id).for_each_row(
                    follower.store().ok_or(Error::Fenced)?,
                    &mut |row| {
                        rows.apply(&row);
                        rows.store_beyond(BUDGET.collected_rows())
                    },
                )?;
                rows.store_beyond(0)?;
            }
            return Ok(store);
        }
        Err(
            format!("job '{job}' has restarted or stalled each time that its tables were read")
                .into(),
        )
    }

    fn warn_of_lack(&self, sink: &Sink, cause: &str) {
        let place = location(&sink.table);
        (self.warn)(&format!(
            "the savepoint lacks the rows of {place}, because {cause}"
        ));
    }
}

/// Applies the rows that the job's `state` still holds for a sink to the saved ones.
fn add_held_rows(saved: &Saved<'_>, contents: &mut Contents, state: &LocalStore) -> Result<()> {
    for held in HeldRows::of(saved.id, state)? {
        if !held.header.shape.serves(&saved.sink.table) {
            return Err(format!(
                "rows with other columns wait for {}; let the job write them first",
                saved.id
            )
            .into());
        }
        contents.add(&held.rows)?;
    }
    Ok(())
}

/// Removes the saved rows of a table whose keys the job's `state` lacks.
fn remove_other_rows(
    sink: &Sink,
    id: u64,
    rows: &Arc<LocalStore>,
    state: &LocalStore,
    warn: &dyn Fn(&str),
) -> Result<()> {
    let open = || RowSet::new(rows, rows_prefix(id), Identity::of(sink, &BTreeSet::new()));
    let (mut kept, mut keys, mut others) = (open(), WrittenKeys::of(&sink.table), 0_u64);
    open().for_each(&mut |entry| {
        let values = entry.values();
        if !keys.contains(&values, state)? {
            kept.add(&values, -1);
            others += 1;
        }
        kept.store_beyond(BUDGET.collected_rows())
    })?;
    if others > 0 {
        warn(&format!(
            "the savepoint leaves out {others} rows of {}, whose keys the job has not written",
            location(&sink.table)
        ));
    }
    kept.store_beyond(0)
}

/// Returns the offsets of the job's Kafka sources, by their ids.
pub(super) fn offsets(
    lineage: &Lineage,
    store: &LocalStore,
) -> Result<BTreeMap<String, Positions>> {
    let mut all = BTreeMap::new();
    for (id, source) in lineage
        .sources
        .iter()
        .filter(|(_, it)| it.location.starts_with("topic"))
    {
        let prefix = Checkpoints::key_of(&format!("source {id} {}", source.location), "");
        // The mark of a source that has ended is no position.
        let positions = entries(store, &prefix)?
            .into_iter()
            .filter_map(|(key, value)| {
                Some((
                    String::from_utf8_lossy(&key[prefix.len()..]).into_owned(),
                    serde_json::from_slice(&value).ok()?,
                ))
            });
        all.insert(id.clone(), positions.collect());
    }
    Ok(all)
}
