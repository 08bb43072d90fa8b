//! How far each table has been read, and what DDL does to that.

use std::collections::{BTreeMap, BTreeSet};

use flow_connector_api::source::{Positions, position};
use flow_connector_api::{Context, Result};
use serde::{Deserialize, Serialize};

use super::{Emptied, Extent, Key, Names, Policy, PositionChanges, Request, Truncation, stored};

const PREFIX: &str = "rows ";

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
}

/// What the reader needs of the changes of a table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Demand {
    Nothing,
    RowsAndKeys,
    Rows,
}

/// Something other than a change of a row that has happened to a table.
#[derive(Debug, PartialEq)]
pub(crate) enum Notice {
    /// The table is new, or has taken the name of another.
    Appeared,
    /// Its definition has changed, and its rows have not.
    Altered,
    /// Its keys may sort in another way.
    Reordered,
    Truncated,
    Dropped,
    /// Its rows may have changed. The text continues a sentence that starts with its name.
    Unsent(String),
    /// DML has changed rows without sending them, which also matters to a consumer of changes that
    /// has had none yet.
    UnsentWrite(String),
    /// A change cannot be decoded, for this reason.
    Undecodable(String),
}

/// Tracks the snapshot progress of all captured tables.
pub(crate) struct Progress<'a> {
    request: &'a Request,
    context: &'a Context,
    tables: BTreeMap<Names, Table>,
    changed: BTreeSet<Names>,
    /// The table of which a chunk is being read.
    pub(super) current: Option<Names>,
    last_warning: String,
    /// What each table was last warned of, which each cascade or statement would repeat.
    last_causes: BTreeMap<Names, String>,
}

impl<'a> Progress<'a> {
    pub(super) fn new(
        request: &'a Request,
        context: &'a Context,
        positions: &Positions,
    ) -> Result<Self> {
        let mut tables = BTreeMap::new();
        for name in positions.keys().filter(|name| name.starts_with(PREFIX)) {
            let table = position::<Table>(positions, name)?;
            tables.extend(table.map(|table| (table.names.clone(), table)));
        }
        Ok(Self {
            request,
            context,
            tables,
            changed: BTreeSet::new(),
            current: None,
            last_warning: String::new(),
            last_causes: BTreeMap::new(),
        })
    }

    pub(crate) fn has(&self, names: &Names) -> bool {
        self.tables.contains_key(names)
    }

    pub(super) fn cursor(&self, names: &Names) -> &Cursor {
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
            Cursor::Nothing if self.current.as_ref() != Some(names) => Demand::Nothing,
            Cursor::Nothing | Cursor::UpTo(_) => Demand::RowsAndKeys,
        }
    }

    /// The table that is being read, or is next. One that has been begun comes first, so there is
    /// only one such.
    pub(crate) fn unread(&self) -> Option<&Names> {
        if self.current.is_some() {
            return self.current.as_ref();
        }
        let unread = self.tables.values().filter(|it| it.cursor != Cursor::All);
        let next = unread.min_by_key(|table| table.cursor == Cursor::Nothing);
        next.map(|table| &table.names)
    }

    fn table_mut(&mut self, names: &Names) -> &mut Table {
        let cursor = self.first_cursor().clone();
        self.changed.insert(names.clone());
        self.tables.entry(names.clone()).or_insert_with(|| Table {
            names: names.clone(),
            cursor,
            has_rows: false,
        })
    }

    pub(super) fn set_cursor(&mut self, names: &Names, cursor: Cursor) {
        self.table_mut(names).cursor = cursor;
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
            .find(|it| it.has_rows && !differs(&it.names))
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
        std::mem::take(&mut self.changed)
            .into_iter()
            .map(entry)
            .collect()
    }

    pub(super) fn on_notice(&mut self, names: &Names, notice: Notice) -> Result<Option<Emptied>> {
        let (label, policy) = (names.join("."), self.request.policy);
        let cursor = self.cursor(names).clone();
        match notice {
            Notice::Appeared if self.has_rows(names) => {
                return self.on_unsent(names, "has taken the name of another table");
            }
            Notice::Appeared => self.set_cursor(names, self.first_cursor().clone()),
            Notice::Reordered if matches!(cursor, Cursor::UpTo(_)) => {
                let cause = "had its key altered during its snapshot";
                if policy != Policy::Snapshot {
                    return Err(format!("table {label} {cause}; --reset starts over").into());
                }
                return self.on_unsent(names, cause);
            }
            Notice::Altered | Notice::Reordered => {}
            // The snapshot will show the result.
            Notice::Truncated | Notice::Undecodable(_) if cursor == Cursor::Nothing => {}
            Notice::Undecodable(cause) => return Err(format!("table {label}: {cause}").into()),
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
            Notice::Dropped if !self.has_rows(names) => {
                self.tables.remove(names);
                self.changed.insert(names.clone());
            }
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
                return Err(format!("table {label} {cause}; {}", Policy::REMEDY).into());
            }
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

        let label = names.join(".");
        let message =
            format!("table {label} {cause}; the log does not show what that did to its rows");
        match self.request.policy {
            Policy::Stop if has_rows => Err(format!("{message}; {}", Policy::REMEDY).into()),
            Policy::Stop | Policy::Warn => {
                let last = self.last_causes.insert(names.clone(), cause.to_owned());
                if last.as_deref() != Some(cause) {
                    self.warn(format!("{message}, so results may now differ from it"));
                }
                Ok(None)
            }
            Policy::Snapshot => {
                self.warn(format!(
                    "{message}, so the source reads the table again (see `on-unsent-change`)"
                ));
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
