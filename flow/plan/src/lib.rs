//! The operator graph of a job: what the SQL planner produces and the engine runs.

mod aggregate;
mod builder;
mod describe;
mod event_time;
mod expressions;
mod fingerprint;
mod folding;
mod fusion;
mod guards;
mod identity;
mod late_firing;
mod late_guards;
mod lineage;
mod merge_windows;
mod node;
mod old_rows;
mod pattern;
mod prune;
mod rank_limit;
mod repeated_keys;
mod replay;
mod source_ids;
mod table;
mod views;

use std::collections::BTreeMap;

pub use aggregate::{AGGREGATES, Aggregate, Reducer};
pub use describe::StateDescription;
pub use event_time::Ties;
pub use fingerprint::{Fingerprint, digest};
use flow_model::Zone;
pub use identity::Identity;
pub use late_firing::LateFiring;
pub use node::{
    Attribute, Clock, Frame, Join, JoinKind, Keyed, Lookup, MergedWindows, Node, OldRows, Operator,
    Rank, Retry, Role, Service, SortKey, SortedOver, Time, UnknownRows, WindowShape, Windows,
};
pub use pattern::{Pattern, Quantifier, Reference, Skip, Summary, Variable};
pub use replay::{Derivation, ReleaseTime, WindowedInput};
pub use table::{CHECKS_OLD_ROWS, Column, Position, Sink, Source, Table};
pub use views::{Findings, SourceTypes};

/// A job.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The tables that it reads.
    pub sources: Vec<Source>,
    /// The tables that it writes.
    pub sinks: Vec<Sink>,
    /// Its operators. Inputs precede their consumers.
    pub nodes: Vec<Node>,
    /// What `SET` said.
    pub settings: Settings,
    /// What the planner has found out.
    pub findings: Findings,
    /// The [ids](Self::source_ids) that do not follow from the names of their tables, by source.
    kept_source_ids: BTreeMap<usize, String>,
    /// Its states as [`Self::optimize`] has named them. Empty before that.
    pub named_states: Vec<StateDescription>,
    /// For a job that has state of format 1, the plan with that format's operators, if they differ.
    pub earlier: Option<Box<Plan>>,
    /// The catalogs of type `hive`. They have only the tables that the script declares.
    pub hive_catalogs: Vec<String>,
}

impl Plan {
    /// A plan without operators.
    pub fn new(settings: Settings) -> Self {
        Self {
            sources: Vec::new(),
            sinks: Vec::new(),
            nodes: Vec::new(),
            settings,
            findings: Findings::default(),
            kept_source_ids: BTreeMap::new(),
            named_states: Vec::new(),
            earlier: None,
            hive_catalogs: Vec::new(),
        }
    }

    /// Turns the operators of a script, as the planner made them, into those that run.
    /// `stores_rows` says whether a sink keeps what it gets, and so needs complete retractions.
    pub fn optimize(&mut self, stores_rows: &dyn Fn(&Table) -> bool) {
        let mut earlier = self.clone();
        self.rewrite(true, stores_rows);

        let slides = |node: &Node| {
            matches!(
                &node.operator,
                Operator::Keyed { logic: Keyed::MergedWindows(merged), .. } if matches!(merged.shape, WindowShape::Sliding(_))
            )
        };
        if self.nodes.iter().any(slides) {
            earlier.rewrite(false, stores_rows);
            self.earlier = Some(Box::new(earlier));
        }
    }

    /// States are named and their columns fixed right after pruning, so that no later rewrite
    /// changes what a stored job has. A new rewrite must come after that point too.
    fn rewrite(&mut self, may_slide: bool, stores_rows: &dyn Fn(&Table) -> bool) {
        let stored = self.prune_for_state(may_slide);
        self.named_states = self.describe_states();

        let moved = self.apply_guards();
        self.prune_around_state(&stored, &moved);
        self.apply_late_guards();
        self.track_old_rows();
        self.require_old_rows(stores_rows);
        self.drop_unreachable();

        self.extend_lives_of_old_rows();
        self.mark_update_before();
        self.name_old_rows();
    }

    /// Its lookup joins, each with its node.
    pub fn lookups(&self) -> impl Iterator<Item = (usize, &Lookup)> {
        let nodes = self.nodes.iter().enumerate();
        nodes.filter_map(|(index, node)| match &node.operator {
            Operator::Lookup(lookup) => Some((index, &**lookup)),
            _ => None,
        })
    }

    /// Whether each batch of rows may cost it a call to user code or to a database.
    pub fn calls_for_each_batch(&self) -> bool {
        self.nodes.iter().any(|node| {
            matches!(node.operator, Operator::Service(_) | Operator::Lookup(_))
                || node.operator.is_batched()
                || node.operator.has_user_aggregate()
        })
    }

    /// Whether the plan has a join in which one row can have any number of matches.
    pub fn has_join(&self) -> bool {
        self.nodes.iter().any(|node| match &node.operator {
            Operator::Keyed { logic, .. } => {
                matches!(logic, Keyed::Join(_) | Keyed::IntervalJoin(..))
            }
            Operator::Lookup(lookup) => !lookup.is_by_primary_key(),
            _ => false,
        })
    }

    /// Whether it was made from a `dataflow.yaml`.
    pub fn is_dataflow(&self) -> bool {
        let mut operators = self.nodes.iter().map(|node| &node.operator);
        operators.any(|operator| matches!(operator, Operator::Service(_)))
    }
}

impl Settings {
    /// Returns the settings of a job that sets nothing.
    pub fn new(zone: Zone) -> Self {
        Self {
            name: None,
            zone,
            batch: false,
            parallelism: None,
            idle_timeout_ms: None,
            watermark_interval_ms: 0,
            state_ttl_ms: None,
            drop_nulls: false,
            enforces_lengths: false,
            rejects_lengths: false,
            duplicate_changes: false,
            materializes_upserts: true,
            early_fire_ms: None,
            has_legacy_casts: false,
            nested_constraints: NestedConstraints::Ignore,
            ignored: Vec::new(),
            all: BTreeMap::new(),
        }
    }
}

/// The values inside which a sink checks `NOT NULL`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NestedConstraints {
    /// No nested constraint is checked.
    Ignore,
    /// Rows, unless they are in a collection.
    Rows,
    /// Rows, arrays and maps.
    RowsAndCollections,
}

/// The settings of a job.
#[derive(Debug, Clone)]
pub struct Settings {
    /// `pipeline.name`.
    pub name: Option<String>,
    /// `table.local-time-zone`.
    pub zone: Zone,
    /// `execution.runtime-mode` is `batch`.
    pub batch: bool,
    /// `parallelism.default`.
    pub parallelism: Option<usize>,
    /// `table.exec.source.idle-timeout`.
    pub idle_timeout_ms: Option<i64>,
    /// `pipeline.auto-watermark-interval`.
    pub watermark_interval_ms: i64,
    /// `table.exec.state.ttl`, as it was last set.
    pub state_ttl_ms: Option<i64>,
    /// `table.exec.sink.not-null-enforcer` is `DROP`.
    pub drop_nulls: bool,
    /// `table.exec.sink.type-length-enforcer` is `TRIM_PAD`.
    pub enforces_lengths: bool,
    /// `table.exec.sink.type-length-enforcer` is `ERROR`.
    pub rejects_lengths: bool,
    /// `table.exec.source.cdc-events-duplicate`.
    pub duplicate_changes: bool,
    /// `table.exec.sink.upsert-materialize` is not `NONE`.
    pub materializes_upserts: bool,
    /// `table.exec.emit.early-fire.delay`, if early firing is enabled.
    pub early_fire_ms: Option<i64>,
    /// `table.exec.legacy-cast-behaviour` is `ENABLED`.
    pub has_legacy_casts: bool,
    /// `table.exec.sink.nested-constraint-enforcer`.
    pub nested_constraints: NestedConstraints,
    /// The keys of unknown settings, which have no effect.
    pub ignored: Vec<String>,
    /// Every setting as it was written.
    pub all: BTreeMap<String, String>,
}
