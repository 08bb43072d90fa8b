//! The nodes of a plan: the kinds of operator, and the properties of their output.

use flow_expr::Expr;
use flow_model::DataType;

use crate::{Aggregate, Pattern, Table};

/// An operator and what is known of its output.
#[derive(Debug, Clone, PartialEq)]
pub struct Node {
    /// What it does.
    pub operator: Operator,
    /// Indexes of its input nodes.
    pub inputs: Vec<usize>,
    /// Its output columns.
    pub columns: Vec<Attribute>,
    /// Whether it may retract rows.
    pub updates: bool,
    /// Sets of columns that are unique at every moment.
    pub unique_keys: Vec<Vec<usize>>,
    /// Whether a consumer needs the old row of an update.
    pub update_before: bool,
    /// The columns of a projection that no consumer reads in a retraction. Such a row may have only
    /// its key, so they are NULL if they cannot be computed.
    pub optional_in_retractions: Vec<usize>,
}

/// An output column.
#[derive(Debug, Clone, PartialEq)]
pub struct Attribute {
    /// Its name.
    pub name: String,
    /// Its type.
    pub data_type: DataType,
    /// Its relation to time.
    pub role: Role,
    /// The length that Flink's type of a string has, if it is limited. Values may be longer.
    pub length: Option<usize>,
}

/// What a column says about time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Nothing.
    Plain,
    /// A time attribute.
    Time(Clock),
    /// It was a time attribute before a regular join or an aggregate. Only group windows still take
    /// it.
    FormerTime(Clock),
    /// `window_start`.
    WindowStart,
    /// `window_end`.
    WindowEnd(Clock),
    /// The start of a window of this many milliseconds that no watermark closes.
    OpenStart(i64),
    /// The end of such a window. Either bound tells the other.
    OpenEnd(i64),
}

/// What advances time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Clock {
    /// The watermark of a TIMESTAMP column.
    Event,
    /// The watermark of a TIMESTAMP_LTZ column. Window bounds are in the session's zone.
    EventInstant,
    /// The wall clock. Window bounds are in the session's zone.
    Processing,
}

/// A time attribute or window end among the input columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Time {
    /// Its index.
    pub column: usize,
    /// Its clock.
    pub clock: Clock,
}

/// What a node does.
#[derive(Debug, Clone, PartialEq)]
pub enum Operator {
    /// Reads the source of this index, with the watermark that each row gives.
    Source(usize, Option<Expr>),
    /// Emits one empty row at each start.
    Start,
    /// Keeps the rows for which the condition is true.
    Filter(Expr),
    /// Computes the output columns.
    Project(Vec<Expr>),
    /// Merges its inputs.
    Union,
    /// Appends each element of a collection, and its position. With the flag, a row without
    /// elements is kept.
    Unnest(Expr, bool),
    /// Appends start, end and time of each window that holds the row.
    Windows(Time, Windows),
    /// Appends the matching rows of an external table.
    Lookup(Box<Lookup>),
    /// Keeps state for each key.
    Keyed {
        /// The key columns of each input.
        keys: Vec<Vec<usize>>,
        /// What it does.
        logic: Keyed,
        /// How long state lives after its last change.
        ttl_ms: Option<i64>,
    },
    /// Writes to the sink of this index.
    Sink(usize),
    /// Runs the operators of a dataflow's service.
    Service(Service),
}

/// A service of a dataflow. Its inputs are sources, and its consumers sinks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Service {
    /// Its position among the services.
    pub index: usize,
    /// Its name and operators.
    pub details: String,
    /// The names and schemas of its states.
    pub states: Vec<(String, String)>,
}

/// A lookup join.
#[derive(Debug, Clone, PartialEq)]
pub struct Lookup {
    /// Where rows are looked up.
    pub table: Table,
    /// Expressions over the input, each with the column of the table that equals it.
    pub keys: Vec<(Expr, usize)>,
    /// The join's condition, over the input's and then the table's columns.
    pub condition: Option<Expr>,
    /// Whether a row without a match is kept.
    pub is_outer: bool,
    /// Whether each input row gives one row, whose last value lists the results. Only an
    /// [`OldRows`] that [is grouped](OldRows::is_grouped) reads such rows.
    pub is_grouped: bool,
    /// What a `LOOKUP` hint asks for.
    pub retry: Option<Retry>,
}

/// How a key without rows is looked up again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retry {
    /// The pause before each retry.
    pub delay_ms: u64,
    /// The most retries after the first lookup.
    pub count: u32,
}

impl Lookup {
    /// Whether the keys include the table's primary key, so that a row has at most one match.
    pub(crate) fn is_by_primary_key(&self) -> bool {
        let is_key = |column: &usize| self.keys.iter().any(|(_, key)| key == column);
        !self.table.primary_key.is_empty() && self.table.primary_key.iter().all(is_key)
    }

    /// Its keys and its condition.
    pub(crate) fn expressions(&self) -> impl Iterator<Item = &Expr> {
        self.keys.iter().map(|(key, _)| key).chain(&self.condition)
    }
}

/// Tumbling, hopping or cumulating windows, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Windows {
    /// The length of the longest window.
    pub size: i64,
    /// The distance between two window ends.
    pub step: i64,
    /// The shift of all windows.
    pub offset: i64,
    /// Whether windows grow from a common start.
    pub cumulative: bool,
}

/// A stateful operator.
#[derive(Debug, Clone, PartialEq)]
pub enum Keyed {
    /// Emits key and aggregates: at each change, or once at the end of the window.
    Aggregate(Vec<Aggregate>, Option<Time>),
    /// Emits key and aggregates of an open window this many milliseconds after a change, and at its
    /// end. It also fires late if the settings say so, and with `i64::MAX` never early.
    EarlyAggregate(Vec<Aggregate>, Time, i64),
    /// Assigns windows and emits key and aggregates at the end of each.
    MergedWindows(MergedWindows),
    /// Appends start, end and time of the session with this gap.
    Sessions(Time, i64),
    /// Top-N and deduplication. Appends the row number.
    Rank(Rank),
    /// Appends aggregates over a frame of earlier rows.
    Over(Time, Frame, Vec<Aggregate>),
    /// Appends an aggregate over rows in any order.
    SortedOver(SortedOver),
    /// A regular join.
    Join(Join),
    /// Joins rows whose left time minus right time is within the inclusive bounds, or without
    /// bounds, rows of one window.
    IntervalJoin(Join, [Time; 2], Option<(i64, i64)>),
    /// Joins each left row with the version of the right row at its time.
    TemporalJoin(Join, [Time; 2]),
    /// Turns upserts into changes with old rows.
    Normalize,
    /// Turns changes into upserts: the newest row that is not retracted stands for its key.
    Materialize,
    /// Replaces each retraction by the row that was added for its key.
    OldRows(OldRows),
    /// Emits net rows in order: as the watermark passes their time, or at the end of input.
    Sort(Option<Time>, Vec<SortKey>),
    /// Shows each row while the wall clock is in a period. Its key is the start of that period,
    /// which is this time, and its end.
    During(Time),
    /// `MATCH_RECOGNIZE`.
    Pattern(Pattern),
}

/// Stores rows, so that their retractions are exact.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OldRows {
    /// Whether a key has at most one row. Otherwise a retraction takes the oldest.
    pub is_unique: bool,
    /// Whether it stores the rows of a source by their primary key, so that the source's history
    /// can fill it.
    pub follows_source: bool,
    /// Whether it stores, and retracts, all results of one row of a [`Lookup`] together.
    pub is_grouped: bool,
    /// What it means if no row is stored for the key of a retraction.
    pub unknown: UnknownRows,
    /// Whether the retraction of a row that was [never added](UnknownRows::NeverAdded) is an error.
    pub is_checked: bool,
}

/// Why [`OldRows`] can lack the row of a retraction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UnknownRows {
    /// No consumer has the row, so the retraction is dropped.
    NeverAdded,
    /// The row has expired, or a sink has it from another job. The retraction passes as it is.
    MayBeElsewhere,
    /// The job may have read the row before it had this operator. The retraction passes as it is,
    /// and an update without one stops the job.
    MayBeEarlier,
}

impl Operator {
    /// Whether it calls a function for many rows at once.
    pub fn is_batched(&self) -> bool {
        match self {
            Self::Project(exprs) => exprs.iter().any(Expr::is_batched),
            Self::Filter(expr) | Self::Unnest(expr, _) => expr.is_batched(),
            _ => false,
        }
    }

    /// Whether any of its expressions depends on the watermark of its inputs.
    pub fn reads_watermark(&self) -> bool {
        match self {
            Self::Project(exprs) => exprs.iter().any(Expr::reads_watermark),
            Self::Filter(expr) | Self::Unnest(expr, _) => expr.reads_watermark(),
            Self::Lookup(lookup) => lookup.expressions().any(Expr::reads_watermark),
            Self::Keyed { logic, .. } => match logic {
                Keyed::Join(join)
                | Keyed::IntervalJoin(join, ..)
                | Keyed::TemporalJoin(join, _) => join.condition.iter().any(Expr::reads_watermark),
                Keyed::Pattern(pattern) => {
                    let conditions = pattern.variables.iter().flat_map(|it| &it.condition);
                    let arguments = pattern.references.iter().flat_map(|it| &it.arguments);
                    conditions.chain(arguments).any(Expr::reads_watermark)
                }
                _ => false,
            },
            Self::Source(..)
            | Self::Start
            | Self::Union
            | Self::Windows(..)
            | Self::Sink(_)
            | Self::Service(_) => false,
        }
    }

    /// Whether it only transforms each row of its inputs.
    pub(crate) fn is_stateless(&self) -> bool {
        match self {
            Self::Filter(_)
            | Self::Project(_)
            | Self::Union
            | Self::Unnest(..)
            | Self::Windows(..)
            | Self::Lookup(_) => true,
            Self::Source(..)
            | Self::Start
            | Self::Keyed { .. }
            | Self::Sink(_)
            | Self::Service(_) => false,
        }
    }
}

/// A window aggregate that merges partial results. The window is not part of its key.
#[derive(Debug, Clone, PartialEq)]
pub struct MergedWindows {
    /// The time of a row.
    pub time: Time,
    /// Its windows.
    pub shape: WindowShape,
    /// The output columns before the aggregates: the window's start (0), end (1) or time (2), or
    /// else the next key column.
    pub bounds: Vec<Option<usize>>,
    /// The aggregates.
    pub calls: Vec<Aggregate>,
}

/// Windows whose partial results can be merged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WindowShape {
    /// Hopping or cumulating windows whose size is a multiple of their step.
    Panes(Windows),
    /// Cumulating windows, whose rows wait to be added to one running result. Takes any aggregate.
    Growing(Windows),
    /// Hopping windows with one running result, to which rows are added and from which they are
    /// retracted.
    Sliding(Windows),
    /// Sessions with this gap.
    Sessions(i64),
}

/// One item of `ORDER BY`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SortKey {
    /// The input column.
    pub column: usize,
    /// `DESC`.
    pub descending: bool,
    /// `NULLS FIRST`.
    pub nulls_first: bool,
}

/// The first rows of each key.
#[derive(Debug, Clone, PartialEq)]
pub struct Rank {
    /// The order. Ties go by arrival.
    pub order: Vec<SortKey>,
    /// Whether the later of two tied rows comes first.
    pub latest_first: bool,
    /// How many rows are kept.
    pub limit: usize,
    /// Whether a consumer reads the row number.
    pub numbered: bool,
    /// The window whose end releases the rows.
    pub window: Option<Time>,
}

/// `OVER` that keeps all rows of a partition.
#[derive(Debug, Clone, PartialEq)]
pub struct SortedOver {
    /// The order. Ties go by arrival.
    pub order: Vec<SortKey>,
    /// The frame, which is no range of an interval.
    pub frame: Frame,
    /// The function.
    pub call: Aggregate,
    /// Whether results are emitted once at the end of input, and not updated with each row.
    pub is_batch: bool,
}

/// The frame of `OVER`. `None` is `UNBOUNDED PRECEDING`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Frame {
    /// A number of rows, up to the current one.
    Rows(Option<i64>),
    /// Milliseconds, up to the current row and its peers.
    Range(Option<i64>),
    /// The whole partition.
    Whole,
}

/// What all joins have.
#[derive(Debug, Clone, PartialEq)]
pub struct Join {
    /// Which unmatched rows are kept.
    pub kind: JoinKind,
    /// The condition beyond equal keys, over the left and then the right columns.
    pub condition: Option<Expr>,
    /// The number of columns of each input.
    pub widths: [usize; 2],
    /// For each input of a regular join, a time to live in place of the operator's. Zero is for
    /// ever.
    pub ttl_ms: [Option<i64>; 2],
}

/// Which unmatched rows a join keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JoinKind {
    /// No unmatched rows are kept.
    Inner,
    /// The unmatched rows on the left are kept.
    Left,
    /// The unmatched rows on the right are kept.
    Right,
    /// All.
    Full,
    /// No unmatched rows are kept. Emits each matched left row once, with NULL for the right one.
    Semi,
    /// The unmatched rows on the left are kept, and no matched rows.
    Anti,
}

impl JoinKind {
    /// Whether unmatched rows of the left (0) or right (1) input are kept.
    #[inline]
    pub fn keeps(self, side: usize) -> bool {
        matches!(
            (self, side),
            (Self::Full, _) | (Self::Left | Self::Anti, 0) | (Self::Right, 1)
        )
    }

    /// Whether it emits matching rows side by side.
    #[inline]
    pub fn pairs(self) -> bool {
        !matches!(self, Self::Semi | Self::Anti)
    }

    /// Whether a row of this input that is, or is not, matched is emitted on its own.
    #[inline]
    pub fn shows(self, side: usize, is_matched: bool) -> bool {
        if is_matched {
            (self, side) == (Self::Semi, 0)
        } else {
            self.keeps(side)
        }
    }
}
