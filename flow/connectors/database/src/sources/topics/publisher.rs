//! Sends envelopes to their topics, together with the changes of the mirror.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use flow_cdc::envelope::{SHARED_KEY, TOMBSTONE_SOURCE, TYPES};
use flow_connector_api::source::{Chunk, Output, Positions};
use flow_connector_api::source_host::{
    CapturedTable, Host, Needed, SOURCE_TYPES_HEADER, TopicLimits,
};
use flow_connector_api::{Context, Record, Result};
use flow_state::{clock, to_json};
use serde_json::json;

use super::event::{Event, may_lack_values};
use super::key_owners::KeyOwners;
use super::ledger::{Ledger, Note, Verdict};
use crate::capture::{Deletion, Names, Parent};
use crate::mirror::{self, Edit, Repair, Rows, Scan};

/// The size of the records after which a part of a chunk, or of a restored mirror, is sent.
const PART_BYTES: usize = 2 << 20;

/// A larger envelope is not stored. The changelog would refuse it, and so does a topic by default.
const STORED_BYTES_MAX: usize = 60 << 20;

/// Stands for all tables of a source that writes one topic.
static SHARED: Names = [String::new(), String::new()];

/// Describes what the stored positions of a source refer to.
pub(crate) fn subject(tables: String, excluded: &[String], has_topic_per_table: bool) -> String {
    // The rows that the topic has would keep a column that is excluded later.
    let tables = match excluded {
        [] => tables,
        columns => format!("{tables} without {}", columns.join(", ")),
    };
    match has_topic_per_table {
        true => format!("with a topic for each of {tables}"),
        false => tables,
    }
}

/// How a source writes its topics.
#[derive(Clone, Copy)]
pub(crate) struct Settings {
    pub(crate) has_mirror: bool,
    pub(crate) has_topic_per_table: bool,
}

/// A topic that is open for writing.
#[derive(Clone)]
struct Topic {
    name: Rc<str>,
    limits: TopicLimits,
}

/// The definition of a topic, and whether the brokers have stored it.
type Described = (Option<CapturedTable>, bool);

/// The records that are not sent yet.
#[derive(Default)]
struct Unsent {
    records: Vec<Record>,
    topics: Vec<Rc<str>>,
    bytes: usize,
}

/// The output of a CDC source. Several of its methods take a `marker`: the TRUNCATE envelope of a
/// table, which gives the origin of the records, and is itself sent only if they cannot be made.
pub(crate) struct Publisher<'a> {
    host: Option<&'a dyn Host>,
    context: &'a Context,
    pub(crate) output: &'a Output,
    settings: Settings,
    sent: Option<RefCell<Ledger>>,
    staged: RefCell<Option<Ledger>>,
    topics: RefCell<BTreeMap<Names, Topic>>,
    key_owners: RefCell<KeyOwners>,
    /// What each topic has been asked to keep, under its key in `topics`.
    needed: RefCell<BTreeMap<Names, Needed>>,
    described: RefCell<BTreeMap<Rc<str>, Described>>,
    unsent: RefCell<Unsent>,
    /// The lowest timestamp that the next record may have.
    timestamp_ms_min: Cell<i64>,
    /// Whether the stored mirror was up to date with the positions.
    is_continued: bool,
    /// Whether the last chunk was partial, so that only another one commits it.
    pub(crate) is_open: Cell<bool>,
}

fn own_event(record: &Record) -> Event<'_> {
    let event = record.value.as_deref().and_then(Event::parse);
    event.expect("a source writes valid envelopes")
}

impl<'a> Publisher<'a> {
    /// Opens the output, and discards a stored mirror that is outdated or no longer wanted.
    pub(crate) async fn open(
        host: &'a dyn Host,
        context: &'a Context,
        output: &'a Output,
        settings: Settings,
        positions: &Positions,
    ) -> Result<Self> {
        let mut publisher = Self {
            host: Some(host),
            settings,
            sent: Some(Ledger::new(Rows::new(host.checkpoints())).into()),
            ..Self::plain(context, output)
        };
        if !publisher.has_mirror() {
            return Ok(publisher);
        }
        // This note is the first entry that a clearing deletes.
        let is_whole: bool = publisher.sent().rows.note(&Names::default())?;
        publisher.is_continued = settings.has_mirror && is_whole && mirror::is_stamped(positions);
        let mut scan = Scan::all();
        while !publisher.is_continued && publisher.sent().rows.clear_some(&mut scan)? {
            publisher.flush(Chunk::default()).await;
        }
        publisher.sent.take_if(|_| !settings.has_mirror);
        Ok(publisher)
    }

    /// Creates an output with one topic and no mirror.
    pub(crate) fn plain(context: &'a Context, output: &'a Output) -> Self {
        Self {
            host: None,
            context,
            output,
            settings: Settings {
                has_mirror: false,
                has_topic_per_table: false,
            },
            sent: None,
            staged: RefCell::default(),
            topics: RefCell::default(),
            key_owners: RefCell::default(),
            needed: RefCell::default(),
            described: RefCell::default(),
            unsent: RefCell::default(),
            timestamp_ms_min: Cell::new(0),
            is_continued: false,
            is_open: Cell::new(false),
        }
    }

    pub(crate) fn has_mirror(&self) -> bool {
        self.sent.is_some()
    }

    pub(crate) fn has_topic_per_table(&self) -> bool {
        self.settings.has_topic_per_table
    }

    fn sent(&self) -> RefMut<'_, Ledger> {
        self.sent
            .as_ref()
            .expect("the source has a mirror")
            .borrow_mut()
    }

    /// Whether consumers may have rows of the table that the mirror lacks.
    pub(crate) fn is_partial(&self, table: &Names) -> Result<bool> {
        Ok(self.has_mirror() && self.sent().note(table)?.is_partial)
    }

    pub(crate) fn set_partial(&self, table: &Names, is_partial: bool) -> Result<()> {
        self.sent()
            .edit_note(table, |note| note.is_partial = is_partial)
    }

    pub(crate) fn has_rows(&self, table: &Names) -> Result<bool> {
        Ok(self.has_mirror() && self.sent().rows.has_rows(table)?)
    }

    /// Returns the columns that records of the table have had.
    pub(crate) fn sent_columns(&self, table: &Names) -> Result<Vec<String>> {
        Ok(self.sent().note(table)?.columns.iter().cloned().collect())
    }

    /// Starts a new mirror in mid-stream, when consumers already have rows of these tables.
    pub(crate) fn adopt(&self, tables: &[Names]) -> Result<()> {
        if self.has_mirror() && !self.is_continued {
            tables
                .iter()
                .try_for_each(|it| self.set_partial(it, true))?;
            self.sent().rows.set_note(&Names::default(), &true)?;
        }
        Ok(())
    }

    /// Starts a new mirror with the rows that the connector wrote before it was reset.
    pub(crate) async fn restore(&self, tables: &[Names]) -> Result<()> {
        let (mut seen, mut expired, mut unknown) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
        for table in tables {
            let Topic {
                name: topic,
                limits,
            } = self.topic(table).await?;
            if seen.insert(Rc::clone(&topic)) && !self.restore_topic(&topic).await? {
                if limits.partitions == 1 {
                    expired.insert(Rc::clone(&topic));
                } else {
                    // No consumer could follow a TRUNCATE.
                    self.context.gap(format_args!(
                        "topic '{topic}' has lost records to retention or compaction, so the source cannot tell which rows its consumers have; delete the topic, empty the copies and reset the consumers"
                    ))?;
                }
            }
            unknown.extend(expired.contains(&topic).then(|| table.clone()));
        }
        self.adopt(&unknown)
    }

    /// Returns false if records of the connector have expired.
    async fn restore_topic(&self, topic: &str) -> Result<bool> {
        let Some(host) = self.host else {
            return Ok(true);
        };
        let mut history = host.history(topic).await?;
        let (mut is_empty, mut bytes) = (true, 0);
        while let Some(record) = history.next().await? {
            if !self.has_mirror() || host.has_transforms() {
                if !host.has_written(&record) {
                    continue;
                }
                self.context.gap(format_args!(
                    "topic '{topic}' has rows of an earlier run, and a source with transforms or without stored rows cannot tell \
                     which of them were deleted since; delete the topic, empty the copies that do not follow it, and start the source again"
                ))?;
                return Ok(true);
            }
            is_empty &= record.value.is_none();
            let event = record.value.as_deref().and_then(Event::parse);
            match event.filter(|it| it.source.name == self.context.name) {
                None => {}
                Some(_) if history.has_expired() => return Ok(false),
                Some(event) if event.op == 't' => self.forget(&event.table()).await?,
                Some(event) => {
                    drop(
                        self.sent()
                            .apply(&event.table(), &event, &record, Vec::new())?,
                    )
                }
            }
            bytes += record.bytes();
            if bytes > PART_BYTES {
                bytes = 0;
                self.flush(Chunk::default()).await;
            }
        }
        if let Some(count) = history.partitions_in_use().filter(|_| !is_empty) {
            // The topic is opened again, so that a reset moves no key to an added partition.
            self.sent()
                .rows
                .set_note(&[String::new(), topic.to_owned()], &count)?;
            self.topics.borrow_mut().retain(|_, it| *it.name != *topic);
        }
        Ok(!(is_empty && history.has_expired()) || host.has_transforms() || !self.has_mirror())
    }

    /// Creates the topics of tables that may have no rows yet, so that consumers can start. Each
    /// flag says whether the table is known to have a key.
    pub(crate) async fn create_topics(&self, tables: &[(Names, bool)]) -> Result<()> {
        if tables.len() != 1 && !self.has_topic_per_table() {
            self.keep(&SHARED, Needed::All).await?;
        }
        for (table, has_key) in tables {
            if *has_key {
                self.keep(table, Needed::LastOfKey(table.join("."))).await?;
            }
            self.topic(table).await?;
            if self.has_mirror() && !self.has_topic_per_table() {
                let key = self.sent().note(table)?.key.clone();
                let columns = key.into_iter().map(|it| it.0).collect();
                self.key_owners.borrow_mut().insert(table, columns);
            }
        }
        Ok(())
    }

    /// Stores the definition of a table with its topic, if that has the table's own records alone.
    pub(crate) async fn describe(
        &self,
        names: &Names,
        table: CapturedTable,
        is_only_table: bool,
    ) -> Result<()> {
        let Some(host) = self.host else {
            return Ok(());
        };
        if !table.key.is_empty() {
            self.keep(names, Needed::LastOfKey(names.join("."))).await?;
        }
        let topic = self.topic(names).await?.name;
        let table = Some(table)
            .filter(|_| (is_only_table || self.has_topic_per_table()) && !host.has_transforms());
        if self
            .described
            .borrow()
            .get(&topic)
            .is_none_or(|it| it.0 != table)
        {
            let is_stored = host.describe(&topic, table.clone()).await;
            self.described
                .borrow_mut()
                .insert(topic, (table, is_stored));
        }
        Ok(())
    }

    /// Names the tables that exist, so that the readers of a dropped or renamed one get a notice.
    pub(crate) async fn set_present(&self, tables: impl Iterator<Item = &Names>) -> Result<()> {
        if let Some(host) = self.host {
            let mut topics = Vec::new();
            for table in tables {
                topics.push(self.topic(table).await?.name.to_string());
            }
            host.retire_all_but(topics).await;
        }
        Ok(())
    }

    /// Returns the names that a table's topic has after its prefix.
    fn suffix<'t>(&self, table: &'t Names) -> &'t Names {
        if self.has_topic_per_table() {
            table
        } else {
            &SHARED
        }
    }

    /// Tells the host if the topic of a table has to keep more than it has been asked to.
    async fn keep(&self, table: &Names, mut needed: Needed) -> Result<()> {
        let Some(host) = self.host else {
            return Ok(());
        };
        // Only the mirror gives each record its whole row, and a transform may change keys.
        if !self.has_mirror() || host.has_transforms() {
            needed = needed.max(Needed::All);
        }
        let suffix = self.suffix(table);
        match (self.needed.borrow().get(suffix), &needed) {
            (Some(Needed::LastOfKey(first)), Needed::LastOfKey(other)) if first != other => {
                needed = Needed::All;
            }
            (Some(known), _) if *known >= needed => return Ok(()),
            _ => {}
        }
        host.keep(&topic_name(&self.context.topic, suffix), needed.clone())
            .await?;
        self.needed.borrow_mut().insert(suffix.clone(), needed);
        Ok(())
    }

    /// Comes before a table's topic gets a record with or without a key.
    async fn admit(&self, table: &Names, has_key: bool) -> Result<()> {
        let needed = match has_key {
            true => Needed::LastOfKey(table.join(".")),
            false if self.host.is_some_and(|it| it.has_transforms()) => Needed::All,
            false => Needed::Keyless,
        };
        self.keep(table, needed).await
    }

    /// Whether a reader can make sense of the table's earlier records only by their keys.
    async fn has_compacted(&self, table: &Names) -> Result<bool> {
        match self.host {
            Some(host) => host.has_compacted(&self.topic(table).await?.name).await,
            None => Ok(false),
        }
    }

    /// Whether the table has had a key, and the mirror has none of its rows.
    fn is_empty_with_key(&self, table: &Names) -> Result<bool> {
        Ok(self.has_mirror()
            && !self.sent().note(table)?.key.is_empty()
            && !self.is_partial(table)?
            && !self.has_rows(table)?)
    }

    /// Opens the topic of a table. With a mirror, it keeps the number of partitions that it had at
    /// first, because consumers could otherwise apply the changes of a row in the wrong order.
    async fn topic(&self, table: &Names) -> Result<Topic> {
        let table = self.suffix(table);
        if let Some(topic) = self.topics.borrow().get(table) {
            return Ok(topic.clone());
        }

        self.keep(table, Needed::Unknown).await?;
        let name = topic_name(&self.context.topic, table);
        let mut limits = TopicLimits {
            partitions: 1,
            record_bytes_max: usize::MAX,
        };
        if let Some(host) = self.host.filter(|_| self.has_mirror()) {
            let note = [String::new(), name.clone()];
            let stored: Option<usize> = self.sent().rows.note(&note)?;
            let count = stored.unwrap_or(usize::MAX);
            limits = host.open(&name, Some(count)).await?;
            if limits.partitions > count {
                limits.partitions = count;
                self.context.log(format_args!(
                    "keeps writing {count} partitions of topic '{name}', so that the changes of each row stay in order"
                ));
            }
            self.sent().rows.set_note(&note, &limits.partitions)?;
        } else if let Some(host) = self.host {
            limits = host.open(&name, None).await?;
        }
        let topic = Topic {
            name: name.into(),
            limits,
        };
        self.topics
            .borrow_mut()
            .insert(table.clone(), topic.clone());
        Ok(topic)
    }

    /// Queues the change of a row, and the tombstone after it.
    fn push_change(&self, topic: &Topic, table: &Names, record: Record, tombstone: Option<Record>) {
        let mut owners = self.key_owners.borrow_mut();
        if let Some(key) = record.key.as_ref().filter(|_| !self.has_topic_per_table())
            && let Some(other) = owners.note(table, key)
        {
            self.context.log(format_args!(
                "tables {} and {} have the same key columns, so compaction of topic '{}' would lose rows; `topic-per-table: true` avoids that",
                other.join("."), table.join("."), topic.name
            ));
        }
        for mut record in [record].into_iter().chain(tombstone) {
            record.headers.extend(
                owners
                    .is_shared(table)
                    .then(|| (SHARED_KEY.into(), Some(Vec::new()))),
            );
            self.push(topic, record);
        }
    }

    fn push(&self, topic: &Topic, mut record: Record) {
        if self.host.is_some_and(|it| it.has_transforms()) {
            // A transform may change the values, or drop the deletion before a tombstone.
            record.headers.retain(|(name, _)| {
                name != TYPES.as_bytes() && name != TOMBSTONE_SOURCE.as_bytes()
            });
        }
        if let Some((Some(table), false)) = self.described.borrow().get(&topic.name)
            && !table.source_types.is_empty()
            && record.value.is_some()
        {
            record.headers.push((
                SOURCE_TYPES_HEADER.into(),
                Some(to_json(&table.source_types)),
            ));
        }
        if self.has_mirror() {
            self.timestamp_ms_min.update(|it| it.max(clock::now_ms()));
            record.timestamp = Some(self.timestamp_ms_min.get());
        }
        let mut unsent = self.unsent.borrow_mut();
        unsent.bytes += record.bytes();
        unsent.records.push(record);
        unsent.topics.push(Rc::clone(&topic.name));
    }

    /// Sends the waiting records and the changes of the mirror in this chunk.
    async fn flush(&self, mut chunk: Chunk) {
        self.is_open.set(chunk.is_partial);
        let Unsent {
            records, topics, ..
        } = self.unsent.take();
        if self.has_mirror() {
            mirror::stamp(&mut chunk.positions);
            chunk.writes = self.sent().rows.take_writes();
        }
        self.output
            .send(Chunk {
                records,
                topics,
                ..chunk
            })
            .await;
    }

    async fn flush_part(&self, origin: &str) {
        self.flush(Chunk {
            is_partial: true,
            ..Chunk::new(origin, Vec::new())
        })
        .await;
        tokio::task::yield_now().await;
    }

    /// Sends a chunk of envelopes, each deletion with its tombstone. `parents` has those of each
    /// record's new row, or is empty.
    pub(crate) async fn send(&self, mut chunk: Chunk, parents: Vec<Vec<Parent>>) -> Result<()> {
        let mut parents = parents.into_iter();
        for mut record in std::mem::take(&mut chunk.records) {
            let (event, parents) = (own_event(&record), parents.next().unwrap_or_default());
            let table = event.table();
            if event.op != 't' || !self.has_mirror() {
                self.admit(&table, record.key.is_some()).await?;
                if record.key.is_none()
                    && self.is_empty_with_key(&table)?
                    && self.has_compacted(&table).await?
                {
                    self.start_over(&Record::new(event.with_rows(None, None)), false)
                        .await?;
                }
            }
            let topic = self.topic(&table).await?;
            let tombstone = tombstone(&event, record.key.as_ref().filter(|_| event.op == 'd'));
            let verdict = match (self.has_mirror(), event.op) {
                (false, _) => Verdict::Unchanged,
                (true, 'r' | 'c' | 'u') if record.bytes() > STORED_BYTES_MAX => Verdict::Unchanged,
                (true, 't') => {
                    self.delete(&record, &Deletion::All).await?;
                    continue;
                }
                (true, _) => self.sent().apply(&table, &event, &record, parents)?,
            };
            match verdict {
                // The row may lack values, or have earlier records under another key.
                Verdict::Unchanged if self.is_partial(&table)? => {
                    self.keep(&table, Needed::All).await?
                }
                Verdict::Unchanged => {}
                Verdict::Dropped => continue,
                Verdict::Completed(value) => {
                    let logged = record.value.replace(value);
                    match record.bytes() <= topic.limits.record_bytes_max {
                        true => record.headers.retain(|(name, _)| name == TYPES.as_bytes()),
                        false => {
                            if logged.as_deref().is_some_and(may_lack_values) {
                                self.keep(&table, Needed::All).await?;
                            }
                            record.value = logged;
                        }
                    }
                }
            }
            self.push_change(&topic, &table, record, tombstone);
            // Small changes of large rows grow when they are completed.
            if self.unsent.borrow().bytes > PART_BYTES {
                self.flush_part(&chunk.origin).await;
            }
        }
        self.flush(chunk).await;
        Ok(())
    }

    /// Starts to stage a table.
    pub(crate) fn begin(&self) -> Result<()> {
        self.staged
            .replace(Some(Ledger::new(self.sent().rows.temporary()?)));
        Ok(())
    }

    pub(crate) fn stage(&self, record: &Record, parents: Vec<Parent>) -> Result<()> {
        let (event, mut staged) = (own_event(record), self.staged.borrow_mut());
        if record.bytes() > STORED_BYTES_MAX && event.op != 'd' {
            let (label, bytes) = (event.table().join("."), record.bytes());
            self.context.log(format_args!(
                "warning: leaves out a row of table {label} that has {bytes} bytes"
            ));
            return Ok(());
        }
        let staged = staged.as_mut().expect("staging has begun");
        staged
            .apply(&event.table(), &event, record, parents)
            .map(drop)
    }

    pub(crate) fn abandon(&self) {
        self.staged.take();
    }

    /// Replaces the table's rows by the staged ones, and sends the difference unless they are a
    /// baseline.
    pub(crate) async fn finish(&self, marker: &Record, is_baseline: bool) -> Result<()> {
        let table = &own_event(marker).table();
        let mut staged = self.staged.take().expect("staging has begun");
        let old = self.sent().note(table)?.clone();
        let new = match staged.rows.has_rows(table)? {
            true => staged.note(table)?.clone(),
            false => old.clone(),
        };

        self.admit(table, new.may_have_key()).await?;

        // Compacted records are of no use once their key is gone, as it may be before a baseline.
        let may_lose_key = is_baseline || (old.may_have_key() && !new.may_have_key());
        let is_unreadable = may_lose_key && self.has_compacted(table).await?;
        let is_baseline = is_baseline && !is_unreadable;

        // A row's deletion under its old key must precede its insertion under the new one, and must
        // name columns that a copy still has.
        let can_change_key = self.topic(table).await?.limits.partitions == 1
            && old.key.iter().all(|(name, _)| new.columns.contains(name));
        let is_lost =
            old.is_partial || !old.has_keys_of(&new) && !can_change_key && self.has_rows(table)?;
        if is_unreadable || is_lost && !is_baseline {
            self.start_over(marker, new.may_have_key()).await?;
        }
        self.sent().edit_note(table, |note| {
            note.columns.extend(new.columns.iter().cloned())
        })?;
        let repair = Repair::towards(table, staged.rows);
        match is_baseline {
            true => self.repair_silently(repair).await?,
            false => self.repair(marker, repair, [&old, &new]).await?,
        }
        self.key_owners.borrow_mut().doubt(table);
        self.sent().edit_note(table, |note| {
            (note.is_partial, note.key, note.types) = (false, new.key, new.types)
        })
    }

    /// Deletes rows of a table, also from the staged ones.
    pub(crate) async fn delete(&self, marker: &Record, rows: &Deletion) -> Result<()> {
        let table = &own_event(marker).table();
        if let Some(staged) = &mut *self.staged.borrow_mut() {
            Repair::deleting(table, rows).complete(&mut staged.rows)?;
        }
        let note = self.sent().note(table)?.clone();
        match rows {
            Deletion::All if note.is_partial => self.start_over(marker, note.may_have_key()).await,
            // The table is being staged, and its rows will be replaced.
            Deletion::ChildrenOf(_) if note.is_partial => Ok(()),
            Deletion::All | Deletion::ChildrenOf(_) => {
                self.repair(marker, Repair::deleting(table, rows), [&note; 2])
                    .await
            }
        }
    }

    /// Sends the edits of a repair. The notes describe the old rows and the new ones.
    async fn repair(&self, marker: &Record, mut repair: Repair, notes: [&Note; 2]) -> Result<()> {
        let event = own_event(marker);
        let topic = self.topic(&event.table()).await?;
        loop {
            let Some(edits) = repair.step(&mut self.sent().rows)? else {
                return Ok(());
            };
            // A sink cannot find a single row without its key.
            if edits
                .iter()
                .any(|it| it.new.is_none() && !is_record_key(&it.key))
            {
                self.start_over(marker, notes[1].may_have_key()).await?;
                repair.restart();
                continue;
            }
            for edit in edits {
                self.push_edit(&topic, &event, edit, notes);
            }
            self.flush_part("a snapshot").await;
        }
    }

    fn push_edit(&self, topic: &Topic, event: &Event<'_>, edit: Edit, notes: [&Note; 2]) {
        let types = &notes[usize::from(edit.new.is_some())].types;
        let record = Record {
            key: is_record_key(&edit.key).then(|| edit.key.clone()),
            headers: Vec::from_iter(
                (!types.is_empty()).then(|| (TYPES.into(), Some(types.clone().into()))),
            ),
            ..Record::new(event.with_rows(edit.old.as_deref(), edit.new.as_deref()))
        };
        if record.bytes() > topic.limits.record_bytes_max
            && edit.old.is_some()
            && edit.new.is_some()
        {
            for (old, new) in [(edit.old, None), (None, edit.new)] {
                self.push_edit(
                    topic,
                    event,
                    Edit {
                        key: edit.key.clone(),
                        old,
                        new,
                    },
                    notes,
                );
            }
            return;
        }
        let tombstone = tombstone(event, record.key.as_ref().filter(|_| edit.new.is_none()));
        self.push_change(topic, &event.table(), record, tombstone);
    }

    async fn repair_silently(&self, mut repair: Repair) -> Result<()> {
        while repair.step(&mut self.sent().rows)?.is_some() {
            self.flush_part("a snapshot").await;
        }
        Ok(())
    }

    /// Empties the mirror of a table. It counts as partial meanwhile, in case of a crash.
    async fn forget(&self, table: &Names) -> Result<()> {
        self.set_partial(table, true)?;
        self.repair_silently(Repair::deleting(table, &Deletion::All))
            .await?;
        self.set_partial(table, false)
    }

    /// Tells consumers to empty a table. A compacted topic needs a key even for that.
    async fn start_over(&self, marker: &Record, has_key: bool) -> Result<()> {
        let table = own_event(marker).table();
        self.admit(&table, has_key).await?;
        let topic = self.topic(&table).await?;
        self.forget(&table).await?;
        let key = has_key.then(|| to_json(&json!({"__truncated": table.join(".")})));
        // Only a timestamp of its own orders the marker against the other partitions.
        self.timestamp_ms_min.update(|it| it + 1);
        self.push(
            &topic,
            Record {
                key,
                ..marker.clone()
            },
        );
        self.timestamp_ms_min.update(|it| it + 1);
        Ok(())
    }
}

/// Tells the key of a record from the digest of a row without a key.
fn is_record_key(key: &[u8]) -> bool {
    key.starts_with(b"{")
}

fn tombstone(event: &Event<'_>, key: Option<&Vec<u8>>) -> Option<Record> {
    key.map(|key| Record {
        key: Some(key.clone()),
        headers: vec![(TOMBSTONE_SOURCE.into(), Some(to_json(&event.source)))],
        ..Record::default()
    })
}

/// Appends a table's names to a prefix. Other bytes than letters, digits and `_` are escaped, so
/// that no two tables share a topic.
fn topic_name(prefix: &str, table: &Names) -> String {
    let mut name = prefix.to_owned();
    for part in table.iter().filter(|it| !it.is_empty()) {
        name.push('.');
        for byte in part.bytes() {
            match byte.is_ascii_alphanumeric() || byte == b'_' {
                true => name.push(byte.into()),
                false => name += &format!("-{byte:02x}"),
            }
        }
    }
    name
}
