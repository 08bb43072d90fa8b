//! The options of a capture: which tables it reads, how far, and what an unsent change does.

use fancy_regex::Regex;
use serde::Deserialize;

use super::Names;

/// The settings that are the same for all databases.
pub struct Request {
    /// Tells this reader from the others of its job.
    pub id: String,
    /// The tables to read.
    pub tables: TableFilter,
    /// For each of a table's names, whether the consumer keeps apart the rows of tables that differ
    /// in it.
    pub tells_apart: [bool; 2],
    /// The source column of each value of a row, if it has one. None stands for all columns, and
    /// for a consumer that tells rows apart by their table's key.
    pub columns: Option<Vec<Option<String>>>,
    /// The columns that the consumer reads as numbers, so that 1.5 and 1.50 are the same to it.
    pub numeric_columns: Vec<String>,
    /// What a consumer of all columns does not get, as in `exclude-columns`.
    pub excluded: Vec<String>,
    /// Rows, changes or both.
    pub extent: Extent,
    /// The most rows that one query of a snapshot reads.
    pub chunk_rows: usize,
    /// What to do when rows change in a way that the log does not show.
    pub policy: Policy,
    /// What to do about a TRUNCATE.
    pub truncation: Truncation,
}

impl Request {
    /// Flink's default.
    pub const CHUNK_ROWS: usize = 8096;

    /// Whether the consumer is a topic, which takes all columns and can be told to start over.
    pub(crate) fn is_for_topic(&self) -> bool {
        self.columns.is_none()
    }

    /// Ends the message with which the consumer stops at an unsent change.
    pub(crate) fn remedy(&self) -> &'static str {
        match self.is_for_topic() {
            true => "`on-unsent-change: snapshot` reads it again, and `warn` goes on",
            false => {
                "--reset starts over with a new snapshot, and setting `on-unsent-change` to `warn` goes on"
            }
        }
    }

    pub(crate) fn uses(&self, column: &str) -> bool {
        let Some(columns) = &self.columns else {
            return true;
        };
        let mut names = columns.iter().flatten();
        names.any(|name| name.eq_ignore_ascii_case(column))
    }

    pub(crate) fn reads_as_number(&self, column: &str) -> bool {
        self.numeric_columns
            .iter()
            .any(|name| name.eq_ignore_ascii_case(column))
    }

    /// For each value of a row, its index among the columns of a table.
    pub(crate) fn project(&self, names: &[&str]) -> Vec<Option<usize>> {
        let find = |wanted: &String| {
            let exact = names.iter().position(|name| name == wanted);
            exact.or_else(|| names.iter().position(|it| it.eq_ignore_ascii_case(wanted)))
        };
        match &self.columns {
            Some(columns) => columns.iter().map(|it| find(it.as_ref()?)).collect(),
            None => (0..names.len()).map(Some).collect(),
        }
    }
}

/// Returns the column that an entry `[SCHEMA.]TABLE.COLUMN` names, if it is about this table.
pub(crate) fn column_in<'a>(entry: &'a str, [schema, table]: &Names) -> Option<&'a str> {
    let of_table = |rest: &'a str| rest.strip_prefix(table.as_str())?.strip_prefix('.');
    let qualified = entry
        .strip_prefix(schema.as_str())
        .and_then(|it| of_table(it.strip_prefix('.')?));
    qualified.or_else(|| of_table(entry))
}

/// Explains why an entry of `exclude-columns` stops a source. After a rename or a typing error, the values
/// would be in the topic.
pub(crate) fn unknown_exclusion(entry: &str) -> String {
    format!(
        "`exclude-columns` names {entry}, but no captured table has that column; write TABLE.COLUMN as the database \
         spells them. If it was renamed or dropped, correct the entry, and start the source with --reset"
    )
}

/// What is read of a table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Extent {
    /// Its rows, and its changes without end.
    Everything,
    /// Its rows, and its changes until the last row is read.
    Snapshot,
    /// Only the changes of a table are read.
    Log,
}

/// What to do when the rows of a table change in a way that the database does not send.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Policy {
    /// Read the table again.
    Snapshot,
    /// Fail.
    Stop,
    /// Go on.
    Warn,
}

/// What a consumer makes of a TRUNCATE.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Truncation {
    /// The consumer passes the truncation on.
    Sent,
    /// The consumer keeps the rows.
    Skipped,
    /// The consumer would need each deleted row, so the [`Policy`] decides.
    Unsent,
}

/// Chooses tables by their names.
pub struct TableFilter(Choice);

/// How the captured tables are selected: by patterns, or by name.
enum Choice {
    Patterns(Box<[Regex; 2]>),
    Listed(Vec<Names>),
}

impl TableFilter {
    /// Regular expressions for the schema and the table. As in Debezium, each must match a whole
    /// name, in any case.
    pub fn patterns(schema: &str, table: &str) -> Result<Self, String> {
        let compile = |pattern: &str| {
            Regex::new(&format!("(?i)^(?:{})$", pattern.trim()))
                .map_err(|cause| format!("'{pattern}' is not a regular expression: {cause}"))
        };
        let patterns = [compile(schema)?, compile(table)?];
        Ok(Self(Choice::Patterns(Box::new(patterns))))
    }

    pub(crate) fn listed(tables: Vec<Names>) -> Self {
        Self(Choice::Listed(tables))
    }

    pub(crate) fn matches(&self, names: &Names) -> bool {
        match &self.0 {
            Choice::Listed(tables) => tables.contains(names),
            Choice::Patterns(patterns) => std::iter::zip(&**patterns, names)
                .all(|(pattern, name)| pattern.is_match(name).unwrap_or(false)),
        }
    }

    /// Refuses to start without the tables that were asked for.
    pub(crate) fn check_found(&self, found: &[Names]) -> Result<(), String> {
        let missing = match &self.0 {
            Choice::Listed(tables) => {
                let missing = tables.iter().find(|names| !found.contains(names));
                missing.map(|names| format!("there is no table {}", names.join(".")))
            }
            Choice::Patterns(_) => found
                .is_empty()
                .then(|| "no table matches the names".into()),
        };
        missing.map_or(Ok(()), |it| {
            Err(format!("{it}, or the user may not read it"))
        })
    }
}
