//! How far each table has been read, and what DDL does to that.

use std::collections::{BTreeMap, BTreeSet};

use flow_connector_api::source::{Positions, position};
use flow_connector_api::{Context, Error, Result};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{
    Deletion, Emptied, Extent, Key, Mirror, Names, Notice, Policy, PositionChanges, Request,
    Truncation, stored,
};

const PREFIX: &str = "rows ";
/// Under constant unsent writes, a table rests this many times as long as its last reading took.
const REST_RATIO: u32 = 4;
const REPLACED: &str = "has taken the name of another table";
const REORDERED: &str = "had its key altered during its snapshot";
const CASCADED: &str = "may have been changed by a foreign key's cascade";

/// The rows that the consumer has, and whose changes it therefore gets.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Cursor {
    Nothing,
    UpTo(Key),
    All,
}

/// The stored snapshot progress of one table.
#[derive(Serialize, Deserialize)]
struct Table {
    names: Names,
    cursor: Cursor,
    /// Whether the consumer has been sent any.
    has_rows: bool,
    /// Whether the table has to be read again, while its changes are still passed on.
    #[serde(default)]
    is_stale: bool,
    /// Whether the table was dropped, while the consumer still has its rows.
    #[serde(default)]
    is_gone: bool,
    /// Whether the mirror lacks rows that were sent.
    #[serde(skip)]
    is_partial: bool,
    /// Whether its baseline has failed in this run.
    #[serde(skip)]
    skips_baseline: bool,
    /// When the rest after its last reading ends.
    #[serde(skip)]
    due: Option<Instant>,
}

impl Table {
    fn needs_reading(&self) -> bool {
        let is_due = || self.due.is_none_or(|due| due <= Instant::now());
        self.cursor != Cursor::All
            || (self.is_stale || self.is_partial && !self.skips_baseline)
                && !self.is_gone
                && is_due()
    }
}

/// What the reader needs of the changes of a table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Demand {
    Nothing,
    RowsAndKeys,
    Rows,
}

/// A reading of a table whose rows are staged. After a restart it begins anew.
struct Pass {
    cursor: Cursor,
    /// Whether an unsent write may have changed rows that are already staged.
    is_outdated: bool,
}

fn stored_tables(positions: &Positions) -> Result<BTreeMap<Names, Table>> {
    let mut tables = BTreeMap::new();
    for name in positions.keys().filter(|name| name.starts_with(PREFIX)) {
        let table = position::<Table>(positions, name)?;
        tables.extend(table.map(|table| (table.names.clone(), table)));
    }
    Ok(tables)
}

/// Returns the tables of which the consumer has been sent rows.
pub(crate) fn tables_with_rows(positions: &Positions) -> Result<Vec<Names>> {
    let tables = stored_tables(positions)?.into_values();
    Ok(tables.filter(|it| it.has_rows).map(|it| it.names).collect())
}

/// Tracks the snapshot progress of all captured tables.
pub(crate) struct Progress<'a> {
    pub(super) request: &'a Request,
    pub(super) context: &'a Context,
    pub(super) mirror: Option<&'a dyn Mirror>,
    tables: BTreeMap<Names, Table>,
    changed: BTreeSet<Names>,
    /// The positions in a log that is lost, until their deletion is sent.
    lost_positions: PositionChanges,
    /// The table that is being read, until that ends or has to begin again.
    reading: Option<(Names, Option<Pass>)>,
    /// The rows that the mirror has yet to delete.
    pub(super) deletions: Vec<(Names, Deletion)>,
    /// The table of which a chunk is being read.
    pub(super) current: Option<Names>,
    last_warning: String,
    /// What each table was last warned of, which each cascade or statement would repeat.
    last_causes: BTreeMap<Names, String>,
}

impl<'a> Progress<'a> {
    pub(crate) fn new(
        request: &'a Request,
        context: &'a Context,
        positions: &Positions,
        mirror: Option<&'a dyn Mirror>,
    ) -> Result<Self> {
        let mut progress = Self {
            request,
            context,
            mirror,
            tables: stored_tables(positions)?,
            changed: BTreeSet::new(),
            lost_positions: Vec::new(),
            reading: None,
            deletions: Vec::new(),
            current: None,
            last_warning: String::new(),
            last_causes: BTreeMap::new(),
        };
        for names in tables_with_rows(positions)? {
            let table = progress.table_mut(&names);
            table.is_partial = mirror.map_or(Ok(false), |it| it.is_partial(&names))?;
            // The settings have changed since a run that was about to read the table again.
            if (table.is_stale || table.cursor == Cursor::Nothing) && !progress.can_repair(&names) {
                let table = progress.table_mut(&names);
                table.is_stale = false;
                if table.cursor == Cursor::Nothing {
                    table.cursor = Cursor::All;
                }
                progress.on_unsent(&names, "had a change for which it was being read again")?;
            }
        }
        Ok(progress)
    }

    /// Notes that the database starts without its stored `positions`, and reports its tables anew.
    pub(crate) fn on_lost_log(&mut self, positions: &Positions, cause: &str) {
        self.warn(format!("{cause}; the source reads all its tables again"));
        self.lost_positions = positions.keys().map(|name| (name.clone(), None)).collect();
        self.tables.retain(|_, table| table.has_rows);
        for table in self.tables.values_mut() {
            (table.cursor, table.is_gone) = (Cursor::All, true);
            self.changed.insert(table.names.clone());
        }
    }

    fn is_partial(&self, names: &Names) -> bool {
        self.tables.get(names).is_some_and(|it| it.is_partial)
    }

    /// Whether a new reading of the table can correct what the consumer has.
    fn can_repair(&self, names: &Names) -> bool {
        self.mirror.is_some() && (self.request.is_for_topic() || !self.is_partial(names))
    }

    /// Returns the table to read next. One that has been begun comes first, and then they take turns.
    pub(super) fn next_to_read(&self) -> Option<&Names> {
        let tables = self.tables.values().filter(|it| it.needs_reading());
        let next = tables.min_by_key(|it| (!matches!(it.cursor, Cursor::UpTo(_)), it.due));
        next.map(|table| &table.names)
    }

    /// Starts to read a table. Its rows are staged if the consumer may have some of them.
    pub(super) fn begin(&mut self, names: &Names) -> Result<()> {
        let mut pass = None;
        if let Some(mirror) = self.mirror {
            let is_staged = match self.cursor(names) {
                Cursor::Nothing => mirror.is_partial(names)? || mirror.has_rows(names)?,
                Cursor::UpTo(_) => false,
                Cursor::All => true,
            };
            if is_staged {
                mirror.begin()?;
                pass = Some(Pass {
                    cursor: Cursor::Nothing,
                    is_outdated: false,
                });
            }
        }
        self.reading = Some((names.clone(), pass));
        Ok(())
    }

    /// Passes on the error of a query, unless the source can do without that reading.
    pub(super) fn on_failure(&mut self, names: &Names, error: Error) -> Result<()> {
        if !self.is_live(names) || self.tables[names].is_stale {
            return Err(error);
        }
        self.warn(format!(
            "cannot store the rows of table {}: {error}",
            names.join(".")
        ));
        self.table_mut(names).skips_baseline = true;
        self.interrupt(names);
        Ok(())
    }

    pub(super) fn is_reading(&self) -> bool {
        self.reading.is_some()
    }

    pub(super) fn interrupt(&mut self, names: &Names) {
        self.reading.take_if(|(table, _)| table == names);
    }

    /// Ends a reading, and applies the staged rows if they are complete. Returns whether it was.
    pub(super) async fn end(&mut self, names: &Names, started: Instant) -> Result<bool> {
        let is_complete = self.is_reading() && *self.cursor(names) == Cursor::All;
        let pass = self.reading.take().and_then(|(_, pass)| pass);
        if let (Some(mirror), Some(pass), true) = (self.mirror, pass, is_complete) {
            let table = self.table_mut(names);
            mirror
                .finish(names, table.cursor == Cursor::All && !table.is_stale)
                .await?;
            (table.cursor, table.is_stale, table.is_partial) =
                (Cursor::All, pass.is_outdated, false);
        }
        self.mirror.iter().for_each(|mirror| mirror.abandon());
        if let Some(table) = self.tables.get_mut(names) {
            table.due = Some(Instant::now() + started.elapsed() * REST_RATIO);
        }
        Ok(is_complete)
    }

    fn pass(&self, names: &Names) -> Option<&Pass> {
        self.reading
            .as_ref()
            .filter(|it| it.0 == *names)?
            .1
            .as_ref()
    }

    fn pass_mut(&mut self, names: &Names) -> Option<&mut Pass> {
        self.reading
            .as_mut()
            .filter(|it| it.0 == *names)?
            .1
            .as_mut()
    }

    /// Returns the mirror if the rows of this table are being staged in it.
    pub(super) fn staging(&self, names: &Names) -> Option<&'a dyn Mirror> {
        self.pass(names).and(self.mirror)
    }

    /// Whether the table is being staged while all its changes are still passed on.
    pub(crate) fn is_live(&self, names: &Names) -> bool {
        self.pass(names).is_some() && self.tables[names].cursor == Cursor::All
    }

    /// Sets whether a restart has to read the table again, and returns the earlier value.
    pub(super) fn set_stale(&mut self, names: &Names, is_stale: bool) -> bool {
        std::mem::replace(&mut self.table_mut(names).is_stale, is_stale)
    }

    /// Returns a dropped table whose rows a job should lose, because its other shards remain.
    pub(super) fn dropped_shard(&self) -> Option<(&'a dyn Mirror, Names)> {
        let dropped = self
            .tables
            .values()
            .find(|it| it.is_gone && !it.is_partial)?;
        let has_others = self.tables.values().any(|it| !it.is_gone);
        let mirror = self
            .mirror
            .filter(|_| has_others && !self.request.is_for_topic())?;
        Some((mirror, dropped.names.clone()))
    }

    pub(super) fn remove(&mut self, names: &Names) {
        self.interrupt(names);
        self.tables.remove(names);
        self.changed.insert(names.clone());
    }

    pub(super) fn cursor(&self, names: &Names) -> &Cursor {
        if let Some(pass) = self.pass(names) {
            return &pass.cursor;
        }
        let table = self.tables.get(names);
        table.map_or(self.first_cursor(), |table| &table.cursor)
    }

    fn first_cursor(&self) -> &'static Cursor {
        match self.request.extent {
            Extent::Everything | Extent::Snapshot => &Cursor::Nothing,
            Extent::Log => &Cursor::All,
        }
    }

    pub(crate) fn demand(&self, names: &Names) -> Demand {
        match self.cursor(names) {
            Cursor::All => Demand::Rows,
            Cursor::Nothing if self.current.as_ref() != Some(names) && !self.is_live(names) => {
                Demand::Nothing
            }
            Cursor::Nothing | Cursor::UpTo(_) => Demand::RowsAndKeys,
        }
    }

    /// The table that is being read, or is next. One that has been begun comes first, so there is
    /// only one such.
    pub(crate) fn unread(&self) -> Option<&Names> {
        if let Some((names, _)) = &self.reading {
            return Some(names);
        }
        let unread = self.tables.values().filter(|it| it.cursor != Cursor::All);
        let next = unread.min_by_key(|table| table.cursor == Cursor::Nothing);
        next.map(|table| &table.names)
    }

    /// Whether a table has yet to be read, even if it rests before that.
    pub(super) fn is_in_snapshot(&self) -> bool {
        self.unread().is_some() || self.tables.values().any(|it| it.is_stale && !it.is_gone)
    }

    fn table_mut(&mut self, names: &Names) -> &mut Table {
        let cursor = self.first_cursor().clone();
        self.changed.insert(names.clone());
        self.tables.entry(names.clone()).or_insert_with(|| Table {
            names: names.clone(),
            cursor,
            has_rows: false,
            is_stale: false,
            is_gone: false,
            is_partial: false,
            skips_baseline: false,
            due: None,
        })
    }

    pub(super) fn set_cursor(&mut self, names: &Names, cursor: Cursor) {
        match self.pass_mut(names) {
            Some(pass) => pass.cursor = cursor,
            None => self.table_mut(names).cursor = cursor,
        }
    }

    fn has_rows(&self, names: &Names) -> bool {
        self.tables.get(names).is_some_and(|table| table.has_rows)
    }

    pub(super) fn on_sent(&mut self, names: &Names) -> Result<(), String> {
        if self.has_rows(names) {
            return Ok(());
        }

        let differs =
            |other: &Names| (0..2).any(|at| self.request.tells_apart[at] && other[at] != names[at]);
        if let Some(twin) = self
            .tables
            .values()
            .find(|it| it.has_rows && !it.is_gone && !differs(&it.names))
        {
            return Err(format!(
                "tables {} and {} both match, and may have equal keys; write the name as '(?-i)name' to read one or as '(name)' to read both, and start over with --reset",
                twin.names.join("."),
                names.join(".")
            ));
        }
        self.table_mut(names).has_rows = true;
        Ok(())
    }

    pub(super) fn take_positions(&mut self) -> PositionChanges {
        let entry = |names: Names| {
            let table = self.tables.get(&names).map(stored);
            (format!("{PREFIX}{}", stored(&names)), table)
        };
        let changed = std::mem::take(&mut self.changed).into_iter().map(entry);
        self.lost_positions.drain(..).chain(changed).collect()
    }

    pub(super) fn on_notice(&mut self, names: &Names, notice: Notice) -> Result<Option<Emptied>> {
        if !self.can_repair(names) {
            return self.apply_policy(names, notice);
        }
        let is_begun = *self.cursor(names) != Cursor::Nothing || self.is_live(names);
        match notice {
            Notice::Appeared if !self.lost_positions.is_empty() => self.read_anew(names, None),
            Notice::Appeared => self.read_anew(names, Some(REPLACED)),
            Notice::Reordered if matches!(self.cursor(names), Cursor::UpTo(_)) => {
                self.read_anew(names, Some(REORDERED))
            }
            Notice::Altered | Notice::Reordered => {}
            Notice::Dropped if !self.has_rows(names) => self.remove(names),
            Notice::Dropped => {
                self.warn(format!("table {} was dropped or renamed", names.join(".")));
                self.interrupt(names);
                let table = self.table_mut(names);
                (table.cursor, table.is_gone) = (Cursor::All, true);
            }
            Notice::UnsentWrite(cause) if is_begun || self.current.as_ref() == Some(names) => {
                self.read_later(names, &cause)
            }
            // The snapshot will show the result.
            Notice::UnsentWrite(_) => {}
            _ if !is_begun => {}
            Notice::Unsent(cause) => self.read_anew(names, Some(&cause)),
            Notice::Undecodable(cause) => self.read_anew(
                names,
                Some(&format!("has a change that cannot be read ({cause})")),
            ),
            Notice::Truncated => self.deletions.push((names.clone(), Deletion::All)),
            Notice::Orphaned(_) if self.is_partial(names) => self.read_later(names, CASCADED),
            Notice::Orphaned(parents) => self
                .deletions
                .push((names.clone(), Deletion::ChildrenOf(parents))),
        }
        Ok(None)
    }

    /// Has a table read from its start. Its changes are held back until then, because they may not
    /// fit the rows that the consumer has.
    fn read_anew(&mut self, names: &Names, cause: Option<&str>) {
        if let Some(cause) = cause.filter(|_| self.has_rows(names)) {
            self.warn_of_reading(names, cause);
        }
        self.interrupt(names);
        let table = self.table_mut(names);
        (table.cursor, table.is_gone) = (Cursor::Nothing, false);
    }

    /// Has a table read once more. A reading in progress goes on, as it might otherwise never end.
    fn read_later(&mut self, names: &Names, cause: &str) {
        if !self.set_stale(names, true) {
            self.warn_of_reading(names, cause);
        }
        if let Some(pass) = self.pass_mut(names) {
            pass.is_outdated = true;
        }
    }

    fn warn_of_reading(&mut self, names: &Names, cause: &str) {
        let message = unsent_message(names, cause);
        self.warn(format!(
            "{message}, so the source reads the table again (see `on-unsent-change`)"
        ));
    }

    /// Returns the policy for a table that the mirror cannot repair.
    fn policy(&self) -> Policy {
        self.mirror.map_or(self.request.policy, |_| Policy::Stop)
    }

    fn apply_policy(&mut self, names: &Names, notice: Notice) -> Result<Option<Emptied>> {
        let (label, policy) = (names.join("."), self.policy());
        let cursor = self.cursor(names).clone();
        match notice {
            Notice::Appeared if self.has_rows(names) => {
                return self.on_unsent(
                    names,
                    if self.lost_positions.is_empty() {
                        REPLACED
                    } else {
                        "may have changed meanwhile"
                    },
                );
            }
            Notice::Appeared => self.set_cursor(names, self.first_cursor().clone()),
            Notice::Reordered if matches!(cursor, Cursor::UpTo(_)) => {
                let cause = REORDERED;
                if policy != Policy::Snapshot {
                    return Err(format!("table {label} {cause}; --reset starts over").into());
                }
                return self.on_unsent(names, cause);
            }
            Notice::Altered | Notice::Reordered => {}
            // The snapshot will show the result.
            Notice::Truncated | Notice::Undecodable(_)
                if cursor == Cursor::Nothing && !self.is_live(names) => {}
            Notice::Undecodable(cause) => {
                return Err(
                    format!("table {label}: {cause}; --reset with a snapshot starts over").into(),
                );
            }
            Notice::Truncated => match self.request.truncation {
                Truncation::Sent => {
                    return Ok(Some(Emptied {
                        names: names.clone(),
                        precedes_snapshot: false,
                    }));
                }
                Truncation::Skipped => self.warn(format!("skips a TRUNCATE of table {label}")),
                Truncation::Unsent => return self.on_unsent(names, "was truncated"),
            },
            Notice::Dropped if !self.has_rows(names) => self.remove(names),
            Notice::Dropped if cursor != Cursor::All && policy != Policy::Snapshot => {
                let cause = "was dropped or renamed during its snapshot";
                return Err(format!("table {label} {cause}; --reset starts over").into());
            }
            Notice::Dropped if policy == Policy::Stop => {
                return self.on_unsent(names, "was dropped or renamed");
            }
            Notice::Dropped => {
                self.warn(format!(
                    "table {label} was dropped or renamed; its rows are kept"
                ));
                self.set_cursor(names, Cursor::All);
            }
            Notice::UnsentWrite(cause)
                if policy == Policy::Stop && self.request.extent == Extent::Log =>
            {
                return Err(format!("table {label} {cause}; {}", self.request.remedy()).into());
            }
            Notice::Orphaned(_) => return self.on_unsent(names, CASCADED),
            Notice::Unsent(cause) | Notice::UnsentWrite(cause) => {
                return self.on_unsent(names, &cause);
            }
        }
        Ok(None)
    }

    fn on_unsent(&mut self, names: &Names, cause: &str) -> Result<Option<Emptied>> {
        let has_rows = self.has_rows(names);
        if !has_rows && self.request.extent != Extent::Log {
            self.set_cursor(names, Cursor::Nothing);
            return Ok(None);
        }

        let message = unsent_message(names, cause);
        match self.policy() {
            Policy::Stop if has_rows => Err(format!("{message}; {}", self.request.remedy()).into()),
            Policy::Stop | Policy::Warn => {
                let last = self.last_causes.insert(names.clone(), cause.to_owned());
                if last.as_deref() != Some(cause) {
                    self.warn(format!("{message}, so results may now differ from it"));
                }
                Ok(None)
            }
            Policy::Snapshot => {
                self.warn_of_reading(names, cause);
                let table = self.table_mut(names);
                (table.cursor, table.has_rows) = (Cursor::Nothing, false);
                Ok(Some(Emptied {
                    names: names.clone(),
                    precedes_snapshot: true,
                }))
            }
        }
    }

    pub(super) fn warn(&mut self, message: String) {
        if self.last_warning != message {
            self.context.log(format_args!("warning: {message}"));
            self.last_warning = message;
        }
    }
}

fn unsent_message(names: &Names, cause: &str) -> String {
    let label = names.join(".");
    format!("table {label} {cause}; the log does not show what that did to its rows")
}
