//! Compares the catalog with the stored state of each table, about once a second and before the
//! first change that follows DDL, and acts on what PostgreSQL has not sent.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use flow_connector_api::source::{Positions, position};
use flow_connector_api::{Error, Result};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::catalog::{Catalog, CatalogReader, Column, Description};
use super::envelope::definition;
use super::first_row::Verdict;
use super::moment::Moment;
use super::session::Session;
use super::tracked::{Finding, Probes, Tracked, Unread};
use crate::capture::{Names, Notice, Policy};

const PUBLICATION: &str = "publication";
const HORIZON: &str = "horizon";
const TABLE_PREFIX: &str = "table ";
const REPLACES: &str = "has taken the name of another table";

const INTERVAL_MIN: Duration = Duration::from_secs(1);
const INTERVAL_MAX: Duration = Duration::from_secs(5);
/// Between those limits, the pause is this many times as long as the check.
const PAUSE_RATIO: u32 = 20;
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Concurrent DDL can make a reading fail, but hardly so many in a row.
const FAILURES_MAX: u32 = 5;
const TIMEOUTS_UNTIL_WARNING: u32 = 10;
/// A commit is sent before it is visible. That lasts if it waits for a synchronous standby.
const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(2);
/// Giving up before `deadlock_timeout` keeps the check from making a user's transaction fail.
const BEGIN: &str =
    "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL lock_timeout = '200ms'";

/// The stored state that is not of one table.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Publication {
    /// The stored copy of [`Catalog::memberships`].
    memberships: BTreeSet<u32>,
    /// The tables that records in the topic may name.
    names: BTreeSet<Names>,
}

/// Watches the catalog for changes of tables that replication does not send.
pub(super) struct Monitor<'a> {
    session: &'a Session<'a>,
    pub(super) reader: CatalogReader<'a>,
    tables: BTreeMap<u32, Tracked>,
    changed: BTreeSet<u32>,
    publication: Publication,
    /// The publication in the checkpoint; `None` until the first check of a new connector, or of
    /// one from an earlier release.
    stored_publication: Option<Publication>,
    /// No transaction before this one has truncated a partition since it was last compared.
    horizon: i64,
    moment: Moment,
    due: Instant,
    failures: u32,
    timeouts: u32,
    /// The warnings that would otherwise be repeated by each check.
    logged: BTreeSet<String>,
    /// False once the server has refused a slot for a baseline.
    pub(super) takes_baselines: bool,
    /// For the reader of a SQL job's table, which applies the policy itself.
    pub(super) notices: Vec<(Names, Notice)>,
}

impl<'a> Monitor<'a> {
    pub(super) async fn new(session: &'a Session<'a>, positions: &Positions) -> Result<Self> {
        let mut tables = BTreeMap::new();
        for name in positions.keys().filter(|it| it.starts_with(TABLE_PREFIX)) {
            let tracked = position::<Tracked>(positions, name)?;
            tables.extend(tracked.map(|tracked| (tracked.table.oid, tracked)));
        }

        let stored_publication = position::<Publication>(positions, PUBLICATION)?;
        Ok(Self {
            session,
            reader: CatalogReader::new(&session.client, &session.publication).await?,
            tables,
            changed: BTreeSet::new(),
            publication: stored_publication.clone().unwrap_or_default(),
            stored_publication,
            horizon: position(positions, HORIZON)?.unwrap_or(0),
            moment: Moment::default(),
            due: Instant::now(),
            failures: 0,
            timeouts: 0,
            logged: BTreeSet::new(),
            notices: Vec::new(),
            takes_baselines: true,
        })
    }

    pub(super) fn table(&self, oid: u32) -> Option<&Tracked> {
        self.tables.get(&oid)
    }

    pub(super) fn table_mut(&mut self, oid: u32) -> Option<&mut Tracked> {
        let tracked = self.tables.get_mut(&oid)?;
        self.changed.insert(oid);
        Some(tracked)
    }

    pub(super) fn published(&self, names: &Names) -> Option<&Description> {
        let present = self.tables.values().filter(|it| it.left_at.is_none());
        present.map(|it| &it.table).find(|it| it.names == *names)
    }

    pub(super) fn has_unread(&self) -> bool {
        self.tables.values().any(|table| table.unread.is_some())
    }

    pub(super) fn has_doubts(&self) -> bool {
        self.tables
            .values()
            .any(|it| it.left_at.is_none() && it.has_doubts())
    }

    /// Whether a table should be read only to fill the mirror.
    pub(super) fn needs_baseline(&self, tracked: &Tracked) -> Result<bool> {
        Ok(self.takes_baselines
            && tracked.left_at.is_none()
            && !tracked.has_doubts()
            && self.session.publisher.is_partial(&tracked.table.names)?)
    }

    pub(super) fn needs_snapshot(&self) -> Result<bool> {
        for tracked in self.tables.values() {
            if tracked.unread.is_some() || self.needs_baseline(tracked)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the names of the tracked tables.
    pub(super) fn names(&self) -> Vec<Names> {
        self.tables
            .values()
            .map(|it| it.table.names.clone())
            .collect()
    }

    /// Returns each tracked table, and whether it has a key.
    pub(super) fn keys(&self) -> Vec<(Names, bool)> {
        let tables = self.tables.values().map(|it| &it.table);
        tables
            .map(|it| (it.names.clone(), it.key.is_some()))
            .collect()
    }

    /// Returns the names that records in the topic may have.
    pub(super) fn used_names(&self) -> Vec<Names> {
        self.publication.names.iter().cloned().collect()
    }

    /// Forgets the tables, whose history has ended with the slot.
    pub(super) fn start_over(&mut self) {
        self.changed
            .extend(std::mem::take(&mut self.tables).into_keys());
        self.stored_publication = None;
    }

    /// Whether the topic has records of more than one table.
    pub(super) fn has_several_tables(&self) -> bool {
        self.publication.names.len() > 1 && !self.session.publisher.has_topic_per_table()
    }

    pub(super) fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Notes that records will name this table. Returns whether earlier ones may have.
    pub(super) fn use_name(&mut self, names: &Names) -> bool {
        !self.publication.names.insert(names.clone())
    }

    /// Notes that tables were read at a moment that can be before the last check.
    pub(super) fn rewind(&mut self, moment: &Moment) {
        self.horizon = self.horizon.min(moment.horizon);
        self.moment = Moment::default();
        self.due = Instant::now();
    }

    /// The state that has changed since the last call. It must be committed no later than the
    /// records that follow.
    pub(super) fn take_positions(&mut self) -> Vec<(String, Option<Value>)> {
        fn json(state: impl Serialize) -> Value {
            serde_json::to_value(state).expect("its keys are strings and numbers")
        }

        let mut positions = vec![(HORIZON.to_owned(), Some(json(self.horizon)))];
        if self.stored_publication.as_ref() != Some(&self.publication) {
            self.stored_publication = Some(self.publication.clone());
            positions.push((PUBLICATION.to_owned(), Some(json(&self.publication))));
        }
        for oid in std::mem::take(&mut self.changed) {
            let state = self.tables.get(&oid).map(json);
            positions.push((format!("{TABLE_PREFIX}{oid}"), state));
        }
        positions
    }

    /// Refuses tables that cannot be captured, before anything is stored.
    pub(super) async fn validate(&mut self) -> Result<()> {
        let (catalog, _) = self.observe().await?;
        self.check_supported(&catalog)
    }

    /// Takes the tables as they are now for the start of their history, if none is stored.
    /// `has_records` says whether the topic is to be taken to have records of them.
    pub(super) async fn adopt(&mut self, needs_snapshot: bool, has_records: bool) -> Result<()> {
        if self.stored_publication.is_some() {
            return Ok(());
        }

        let (catalog, probes) = self.observe().await?;
        self.horizon = catalog.moment.horizon;
        self.publication.memberships = catalog.memberships;
        for table in catalog.tables {
            if has_records {
                self.use_name(&table.names);
            }
            self.notify(None, &table);
            let mut tracked = Tracked::new(table, &probes.nonempty);
            tracked.unread = needs_snapshot.then_some(Unread::Rows);
            self.changed.insert(tracked.table.oid);
            self.tables.insert(tracked.table.oid, tracked);
        }
        Ok(())
    }

    /// Checks the tables, unless one of them is locked.
    pub(super) async fn check_if_due(&mut self, stream_lsn: u64) -> Result<()> {
        if Instant::now() < self.due {
            return Ok(());
        }

        let started = Instant::now();
        if let Some((catalog, probes)) = self.try_observe().await? {
            self.apply(catalog, &probes, stream_lsn).await?;
        }
        let pause = match self.tables.values().any(Tracked::has_suspects) {
            true => INTERVAL_MIN / 2,
            false => (started.elapsed() * PAUSE_RATIO).clamp(INTERVAL_MIN, INTERVAL_MAX),
        };
        self.due = Instant::now() + pause;
        Ok(())
    }

    pub(super) async fn check(&mut self, stream_lsn: u64) -> Result<()> {
        let (catalog, probes) = self.observe().await?;
        self.apply(catalog, &probes, stream_lsn).await
    }

    /// Makes sure that the DDL of this transaction and of all before it has been checked.
    pub(super) async fn check_after(&mut self, transaction: u32, stream_lsn: u64) -> Result<()> {
        let deadline = Instant::now() + VISIBILITY_TIMEOUT;
        while !self.moment.has_seen(transaction) && Instant::now() < deadline {
            self.check(stream_lsn).await?;
            if !self.moment.has_seen(transaction) {
                sleep(RETRY_PAUSE).await;
            }
        }
        Ok(())
    }

    /// Notes that the stream has a change of a table under the name that it had then.
    pub(super) fn on_change(&mut self, oid: u32, names: &Names) -> Result<()> {
        if self.table(oid).is_some_and(Tracked::is_skipped) || !self.session.captures(names) {
            return Ok(());
        }
        if self.table(oid).is_none() {
            let label = names.join(".");
            self.warn_once(format!(
                "table {label} was published only for a time, so the topic has only some of its changes"
            ));
        }

        let (is_known, publisher) = (self.use_name(names), self.session.publisher);
        // The catalog does not show a name that the table has had only between two checks.
        if self.table(oid).is_some_and(|it| it.table.names != *names)
            && publisher.has_mirror()
            && (publisher.has_topic_per_table() || !is_known)
        {
            self.report(oid, Finding::rows("was changed under another name"))?;
        }
        match self.successor(oid, names).map(|it| it.table.oid) {
            Some(successor) => self.report(successor, Finding::rows(REPLACES)),
            None => Ok(()),
        }
    }

    /// The published table that now has the name which another had.
    pub(super) fn successor(&self, oid: u32, names: &Names) -> Option<&Tracked> {
        self.tables.values().find(|other| {
            other.table.oid != oid && other.table.names == *names && other.left_at.is_none()
        })
    }

    /// Acts on what the stream has shown about the first rows of a table's partitions.
    pub(super) fn settle(&mut self, oid: u32, verdicts: &[(u32, Verdict)]) -> Result<()> {
        if verdicts.is_empty() {
            return Ok(());
        }
        let finding = self.table_mut(oid).and_then(|it| it.settle(verdicts));
        finding.map_or(Ok(()), |finding| self.report(oid, finding))
    }

    /// Acts on a finding as the policy says.
    pub(super) fn report(&mut self, oid: u32, Finding { cause, unread }: Finding) -> Result<()> {
        let session = self.session;
        let tracked = self.table_mut(oid);
        let Some(tracked) = tracked.filter(|it| !it.is_skipped() && it.left_at.is_none()) else {
            return Ok(());
        };

        if let Some(request) = session.request {
            let is_affected = |column: &Column| match &unread {
                Unread::Rows => true,
                Unread::Columns(numbers) => {
                    numbers.contains(&column.number) && request.uses(&column.name)
                }
            };
            if tracked.table.columns.iter().any(is_affected) {
                let names = tracked.table.names.clone();
                self.notices.push((names, Notice::Unsent(cause)));
            }
            return Ok(());
        }

        let message = format!(
            "table {} {cause}; the stream does not show what that did to its rows",
            tracked.table.label()
        );
        match session.policy {
            Policy::Snapshot => {
                let remedy = "so the source reads the table again (see `on-unsent-change`)";
                session.warn(format_args!("{message}, {remedy}"));
                tracked.require(unread);
            }
            Policy::Warn => session.warn(format_args!("{message}, so copies of it may now differ")),
            Policy::Stop => {
                let remedy = "`on-unsent-change: snapshot` reads it again, and `warn` goes on";
                return Err(format!("{message}; {remedy}").into());
            }
        }
        Ok(())
    }

    /// Tells the reader of a SQL job's table about names and keys, which it cannot follow as
    /// records can.
    fn notify(&mut self, before: Option<&Description>, now: &Description) {
        let Some(request) = self.session.request else {
            return;
        };
        let Some(before) = before.filter(|it| it.names == now.names) else {
            self.notices
                .extend(before.map(|it| (it.names.clone(), Notice::Dropped)));
            self.notices.push((now.names.clone(), Notice::Appeared));
            return;
        };

        if before.key != now.key {
            self.notices.push((now.names.clone(), Notice::Reordered));
        }
        for old in before.published_columns() {
            let new = now.published_columns().find(|it| it.number == old.number);
            let is_used = request.uses(&old.name) || new.is_some_and(|it| request.uses(&it.name));
            if is_used && new.is_none_or(|it| it.name != old.name) {
                let cause = format!("had column {:?} dropped or renamed", old.name);
                self.notices
                    .push((now.names.clone(), Notice::Unsent(cause)));
            }
        }
    }

    fn warn_once(&mut self, message: String) {
        if !self.logged.contains(&message) {
            self.session.warn(&message);
            self.logged.insert(message);
        }
    }

    /// Reports a loss that reading the table again would not end.
    fn refuse(&mut self, message: String) -> Result<()> {
        if self.session.policy != Policy::Warn {
            return Err(format!("{message}; `on-unsent-change: warn` goes on without them").into());
        }
        self.warn_once(message);
        Ok(())
    }

    async fn observe(&mut self) -> Result<(Catalog, Probes)> {
        loop {
            match self.try_observe().await? {
                Some(observation) => return Ok(observation),
                None => sleep(RETRY_PAUSE).await,
            }
        }
    }

    /// Reads the catalog and probes the tables. Returns `None` if DDL is in the way.
    async fn try_observe(&mut self) -> Result<Option<(Catalog, Probes)>> {
        self.session.client.batch_execute(BEGIN).await?;
        let observation = self.read_catalog().await;
        // This also fails if the connection is the reason.
        self.session.client.batch_execute("ROLLBACK").await?;

        let error = match observation {
            Ok(observation) => {
                (self.failures, self.timeouts) = (0, 0);
                return Ok(Some(observation));
            }
            Err(error) => error,
        };
        match error {
            Error::Unavailable(_) | Error::Throttled(..) => self.timeouts += 1,
            _ if self.failures < FAILURES_MAX => self.failures += 1,
            Error::Rejected(_) | Error::Failed(_) => return Err(error),
        }
        if self.timeouts == TIMEOUTS_UNTIL_WARNING {
            self.warn_once(format!("waits to check its tables for DDL: {error}"));
        }
        Ok(None)
    }

    /// Returns the captured tables, in which the excluded columns are marked.
    pub(super) async fn read_tables(&self) -> Result<Catalog> {
        let mut catalog = self.reader.read().await?;
        catalog
            .tables
            .retain(|table| self.session.captures(&table.names));
        self.session.exclusions.apply(&mut catalog.tables)?;
        Ok(catalog)
    }

    async fn read_catalog(&self) -> Result<(Catalog, Probes)> {
        let catalog = self.read_tables().await?;
        let (mut probes, mut changed) = (Probes::default(), Vec::new());
        for table in &catalog.tables {
            let Some(tracked) = self.table(table.oid).filter(|it| it.left_at.is_none()) else {
                changed.extend(table.partitions.keys());
                continue;
            };
            changed.extend(tracked.changed_partitions(table));
            if tracked.is_skipped() {
                continue;
            }

            for (oid, holder) in tracked.rewritten(table) {
                let rewrite = self.reader.rewrite(*oid, holder, self.horizon).await?;
                probes.rewrites.insert(*oid, rewrite);
            }
            for (oid, row) in &tracked.first_rows {
                if let Some(partition) = table.partitions.get(oid)
                    && row.needs_look()
                    && catalog.moment.has_seen(row.transaction)
                {
                    let is_present = self.reader.has_row(table, partition, row).await?;
                    probes.first_rows.insert(*oid, is_present);
                }
            }
        }
        probes.nonempty = self.reader.nonempty(changed).await?;
        Ok((catalog, probes))
    }

    async fn apply(&mut self, catalog: Catalog, probes: &Probes, stream_lsn: u64) -> Result<()> {
        let mut columns = catalog.tables.iter().flat_map(|it| &it.columns);
        if columns.any(|it| it.is_generated && !it.is_published) && self.session.owns_publication()
        {
            self.session.unblock_updates().await?;
        }
        self.session.publish_listed().await?;
        self.check_supported(&catalog)?;
        let published: BTreeSet<_> = catalog.tables.iter().map(|table| table.oid).collect();
        self.check_children(&catalog, &published).await?;

        self.horizon = catalog.moment.horizon;
        self.moment = catalog.moment;
        self.check_departures(&published, stream_lsn)?;
        for table in catalog.tables {
            let oid = table.oid;
            let known = self.tables.remove(&oid).filter(|it| it.left_at.is_none());
            self.notify(known.as_ref().map(|it| &it.table), &table);
            let (tracked, finding) = match known.clone() {
                Some(tracked) => self.compare(tracked, table, probes, stream_lsn)?,
                None => self.admit(table, probes, stream_lsn),
            };

            if known.as_ref() != Some(&tracked) {
                self.changed.insert(oid);
            }
            self.tables.insert(oid, tracked);
            finding.map_or(Ok(()), |finding| self.report(oid, finding))?;
        }
        self.publication.memberships = catalog.memberships;
        self.describe().await
    }

    /// Stores the definitions of the tables with their topics. One that is about to be read again keeps
    /// the definition that its records have.
    pub(super) async fn describe(&self) -> Result<()> {
        let present = self.tables.values().filter(|it| it.left_at.is_none());
        let is_only_table = present.clone().count() == 1;
        for Tracked { table, unread, .. } in present.clone() {
            if unread.is_none() || !self.publication.names.contains(&table.names) {
                self.session
                    .publisher
                    .describe(&table.names, definition(table), is_only_table)
                    .await?;
            }
        }
        let names = present.map(|it| &it.table.names);
        self.session.publisher.set_present(names).await
    }

    fn compare(
        &self,
        mut tracked: Tracked,
        table: Description,
        probes: &Probes,
        stream_lsn: u64,
    ) -> Result<(Tracked, Option<Finding>)> {
        let (before, label) = (&tracked.table, table.label());
        let is_renamed = before.names != table.names;
        if is_renamed {
            let old = before.label();
            self.session
                .warn(format_args!("table {old} is now named {label}"));
        }
        for Column { name, .. } in before.published_columns() {
            if !table.published_columns().any(|now| now.name == *name) {
                self.session.warn(format_args!(
                    "table {label} no longer has column {name:?}, so its records lack it"
                ));
            }
        }

        let replaces = is_renamed && self.publication.names.contains(&table.names);
        let publisher = self.session.publisher;
        let renamed = Vec::from_iter(before.published_columns().filter(|old| {
            publisher.has_mirror()
                && table
                    .published_columns()
                    .any(|new| new.number == old.number && new.name != old.name)
        }));
        // A copy that is altered in the same way has rows which were never sent under these names.
        let has_other_keys = renamed
            .iter()
            .any(|it| before.key.is_none() || before.is_key(&it.name));
        let has_new_topic = is_renamed && publisher.has_topic_per_table();
        if has_other_keys || publisher.has_mirror() && is_renamed && !replaces {
            publisher.set_partial(&table.names, true)?;
        }
        // The earlier records of the topic lack the new names, so its readers need all rows again.
        let renamed = renamed
            .first()
            .map(|it| Finding::rows(format!("had column {:?} renamed", it.name)));
        let renamed = renamed.or_else(|| {
            (has_new_topic && publisher.has_mirror())
                .then(|| Finding::rows("was renamed, and has a new topic"))
        });
        let finding = tracked.compare(table, probes, &self.moment, stream_lsn);
        let replaced = replaces.then(|| Finding::rows(REPLACES));
        Ok((tracked, replaced.or(renamed).or(finding)))
    }

    /// Starts to track a table that was not published at the last check.
    fn admit(
        &self,
        table: Description,
        probes: &Probes,
        stream_lsn: u64,
    ) -> (Tracked, Option<Finding>) {
        let mut created_in = table.created_in.iter();
        let is_all_in_stream = created_in.any(|id| self.publication.memberships.contains(id))
            && !self.publication.names.contains(&table.names)
            && [0, table.oid].contains(&table.storage)
            && !table.columns.iter().any(|it| table.hides_values(it, 0));
        if !is_all_in_stream {
            let finding = Finding::rows("has joined the publication");
            return (Tracked::new(table, &probes.nonempty), Some(finding));
        }

        let mut at_creation = table.clone();
        at_creation.partitions.clear();
        let mut tracked = Tracked::new(at_creation, &BTreeSet::new());
        let finding = tracked.compare(table, probes, &self.moment, stream_lsn);
        (tracked, finding)
    }

    fn check_departures(&mut self, published: &BTreeSet<u32>, stream_lsn: u64) -> Result<()> {
        let gone = self.tables.keys().filter(|oid| !published.contains(oid));
        for oid in gone.copied().collect::<Vec<_>>() {
            match self.tables[&oid].left_at {
                Some(lsn) if lsn < stream_lsn => drop(self.tables.remove(&oid)),
                Some(_) => continue,
                None if self.session.request.is_some() => {
                    self.notices
                        .push((self.tables[&oid].table.names.clone(), Notice::Dropped));
                    self.tables
                        .entry(oid)
                        .and_modify(|it| it.on_departure(self.moment.lsn));
                }
                None => {
                    let message = format!(
                        "table {} was dropped or has left publication '{}'; copies of it keep their rows and get no further changes",
                        self.tables[&oid].table.label(),
                        self.session.publication
                    );
                    match self.session.policy {
                        Policy::Stop => self.refuse(message)?,
                        Policy::Snapshot | Policy::Warn => self.session.warn(message),
                    }
                    let tracked = self.tables.entry(oid);
                    tracked.and_modify(|it| it.on_departure(self.moment.lsn));
                }
            }
            self.changed.insert(oid);
        }
        Ok(())
    }

    /// Names what is left out for as long as the tables and the publication stay as they are.
    fn check_supported(&mut self, catalog: &Catalog) -> Result<()> {
        let request = self.session.request;
        if !catalog.omitted.is_empty() {
            let (name, omitted) = (&self.session.publication, catalog.omitted.join(", "));
            let message = format!("publication '{name}' does not publish {omitted}");
            match request.is_some() && omitted != "TRUNCATE" {
                true => self.refuse(message)?,
                false => {
                    self.warn_once(format!("{message}, so copies will differ from its tables"))
                }
            }
        }

        for table in &catalog.tables {
            table.check_key()?;
            let is_lacking = |it: &&Column| {
                !it.is_published && request.is_some_and(|request| request.uses(&it.name))
            };
            if let Some(Column { name, .. }) = table.columns.iter().find(is_lacking) {
                let label = table.label();
                self.refuse(format!(
                    "PostgreSQL does not publish the values of column {name:?} of table {label}"
                ))?;
            }

            let is_exposed = |column: &&Column| {
                column.may_be_omitted
                    && !table.is_key(&column.name)
                    && request.is_none_or(|it| it.uses(&column.name))
            };
            if !self.session.has_mirror
                && let Some(Column { name, .. }) = table.published_columns().find(is_exposed)
            {
                self.warn_once(format!(
                    "updates of table {} lack large values of column {name:?} that they do not change, which jobs and compacted topics need; set REPLICA IDENTITY FULL on the table",
                    table.label()
                ));
            }

            let columns = table.columns.iter();
            for Column { name, .. } in
                columns.filter(|it| it.is_generated && !it.is_published && !it.is_excluded)
            {
                self.warn_once(format!(
                    "table {} has the generated column {name:?}, which is not published; it is NULL in a copy unless it is generated there too",
                    table.label()
                ));
            }
            for partition in table.partitions.values().filter(|it| !it.is_logged) {
                self.refuse(format!(
                    "table {} has the unlogged or foreign partition {}, whose changes PostgreSQL does not send",
                    table.label(),
                    partition.name
                ))?;
            }
        }
        Ok(())
    }

    /// A publication includes only the children that a table had when it was added.
    async fn check_children(&mut self, catalog: &Catalog, published: &BTreeSet<u32>) -> Result<()> {
        for table in &catalog.tables {
            for child in table.children.iter().filter(|it| !published.contains(it)) {
                let Some((name, obstacle)) = self.session.publish_table(*child).await? else {
                    continue;
                };
                let message = format!(
                    "table {name} inherits from {}, but its changes are not captured: {obstacle}",
                    table.label()
                );
                match self.session.tables {
                    [] => self.warn_once(message),
                    _ => self.refuse(message)?,
                }
            }
        }
        Ok(())
    }
}
