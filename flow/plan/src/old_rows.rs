//! Makes each retraction equal to the row that it retracts, wherever a consumer depends on that.
//!
//! Retractions can differ from their rows in three places. A change event may be repeated, or have
//! only the key of its old row. Metadata columns describe the event and not the row. Volatile
//! expressions and lookups give another result the second time. [`Keyed::OldRows`] repairs all
//! three by storing the rows that pass it. It is left out where the consumer needs only the key.

use std::collections::{BTreeMap, BTreeSet};

use flow_expr::{Expr, ExprKind};
use flow_model::{Changelog, Need, Value};

use crate::builder::{Builder, Readers};
use crate::expressions::{columns, is_computed, is_random, is_unused, is_volatile};
use crate::{CHECKS_OLD_ROWS, Keyed, Node, OldRows, Operator, Plan, Table, UnknownRows};

type Columns = BTreeSet<usize>;

/// What a consumer needs of the changes that it reads.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Demand {
    /// The columns of a retraction that must be those of the retracted row.
    exact: Columns,
    /// Whether it identifies rows by those columns, so that a repeated change does no harm.
    is_by_key: bool,
    /// Whether it needs no retraction before an update.
    takes_upserts: bool,
    /// Whether it knows only the rows that this job gave it. A sink may have older ones.
    is_stateful: bool,
    /// Whether it counts rows that have no unique key, so that the deletion of an unknown row can
    /// take another one.
    counts_rows: bool,
}

/// The state of the pass that inserts `OldRows` operators.
struct Rewrite<'a> {
    plan: &'a Plan,
    builder: Builder,
    readers: Vec<Readers>,
    /// The new index of each source and stateful node.
    moved: Vec<usize>,
    /// Stateless nodes are copied for each demand. Equal copies are shared.
    copies: BTreeMap<(usize, Demand), usize>,
    /// The columns of sources that now identify rows.
    identifying: Vec<(usize, usize)>,
}

impl Plan {
    /// Adds [`Keyed::OldRows`] where it is needed, and bypasses [`Keyed::Normalize`] where it is
    /// not.
    pub(crate) fn track_old_rows(&mut self) {
        let mut rewrite = Rewrite {
            plan: self,
            builder: Builder::default(),
            readers: self.readers(),
            moved: Vec::new(),
            copies: BTreeMap::new(),
            identifying: Vec::new(),
        };
        for (index, node) in self.nodes.iter().enumerate() {
            let mut place = usize::MAX;
            if !node.operator.is_stateless() {
                let inputs = node.inputs.iter().enumerate();
                let inputs =
                    inputs.map(|(side, input)| rewrite.copy(*input, self.demand(index, side)));
                let inputs = inputs.collect();
                place = rewrite.builder.add_copy(node, inputs);
            }
            rewrite.moved.push(place);
        }

        let Rewrite {
            builder,
            moved,
            identifying,
            ..
        } = rewrite;
        builder.install(self, &moved);
        for (source, column) in identifying {
            self.sources[source].needs[column] = Need::All;
        }
    }

    /// Marks the sources whose changes reach a sink of changes without passing any state.
    pub(crate) fn require_old_rows(&mut self, stores_rows: &dyn Fn(&Table) -> bool) {
        let mut is_passed_on = vec![false; self.nodes.len()];
        for (index, node) in self.nodes.iter().enumerate().rev() {
            let passes_on = match node.operator {
                Operator::Sink(sink) => {
                    let sink = &self.sinks[sink];
                    sink.changelog == Changelog::Retract && stores_rows(&sink.table)
                }
                Operator::Source(source, _) => {
                    let source = &mut self.sources[source];
                    source.needs_old_rows =
                        is_passed_on[index] && source.changelog == Changelog::Retract;
                    false
                }
                _ => is_passed_on[index] && node.operator.is_stateless(),
            };
            for input in &node.inputs {
                is_passed_on[*input] |= passes_on;
            }
        }
    }

    /// What a sink or a stateful operator needs of one input.
    fn demand(&self, index: usize, side: usize) -> Demand {
        let node = &self.nodes[index];
        let input = node.inputs[side];
        let all = || -> Columns { (0..self.nodes[input].columns.len()).collect() };
        let by_key = |exact, is_stateful| Demand {
            exact,
            is_by_key: true,
            takes_upserts: false,
            is_stateful,
            counts_rows: false,
        };
        match &node.operator {
            _ if self.postpones_changes(index) => Demand {
                is_by_key: false,
                ..by_key(all(), true)
            },
            Operator::Sink(sink) if self.sinks[*sink].changelog == Changelog::Upsert => {
                let table = &self.sinks[*sink].table;
                let routing = table.routing_columns();
                Demand {
                    takes_upserts: true,
                    ..by_key(routing.chain(table.primary_key.clone()).collect(), false)
                }
            }
            // As in Flink, the metadata and the time in a retraction are those of the change.
            Operator::Sink(_) => match self.nodes[input].unique_keys.first() {
                Some(key) => by_key(key.iter().copied().collect(), false),
                None => Demand {
                    counts_rows: true,
                    ..by_key(&all() - &self.volatile_columns(input), false)
                },
            },
            Operator::Keyed { keys, logic, .. } => {
                let key: Columns = keys[side].iter().copied().collect();
                let is_by_key = match logic {
                    Keyed::Normalize => true,
                    Keyed::TemporalJoin(..) => side == 1,
                    Keyed::Join(_) => {
                        node.ttl_of_input(side).is_none()
                            && self.reads_source_as_it_is(input)
                            && self
                                .stored_key(input, &keys[side])
                                .is_some_and(|unique| unique == key)
                    }
                    _ => false,
                };
                Demand {
                    is_by_key,
                    ..by_key(if is_by_key { key } else { all() }, true)
                }
            }
            _ => unreachable!("only sinks and stateful operators of a script have a demand"),
        }
    }

    /// Whether these columns of a [`Keyed::Normalize`] are the declared key of its source.
    fn is_declared_key(&self, node: usize, columns: &Columns) -> bool {
        match (&self.nodes[node].operator, &self.nodes[node].inputs[..]) {
            (Operator::Source(source, _), _) => {
                self.sources[*source].table.is_declared_key(columns)
            }
            (_, [input]) => self.is_declared_key(*input, columns),
            _ => false,
        }
    }

    /// Whether only deterministic projections lie between a source and this node.
    fn reads_source_as_it_is(&self, node: usize) -> bool {
        match &self.nodes[node].operator {
            Operator::Source(..) => true,
            Operator::Project(exprs) => {
                !exprs.iter().any(is_volatile)
                    && self.reads_source_as_it_is(self.nodes[node].inputs[0])
            }
            _ => false,
        }
    }

    /// Lets old rows live as long as the rows that they must retract from a later operator.
    pub(crate) fn extend_lives_of_old_rows(&mut self) {
        // For each node, the longest time for which a consumer keeps its rows.
        let mut longest_ms = vec![0; self.nodes.len()];
        for index in (0..self.nodes.len()).rev() {
            let (node, later_ms) = (&mut self.nodes[index], longest_ms[index]);
            if let Operator::Keyed {
                logic: Keyed::Normalize | Keyed::OldRows(_),
                ttl_ms,
                ..
            } = &mut node.operator
            {
                *ttl_ms = ttl_ms
                    .map(|own| own.max(later_ms))
                    .filter(|ttl| *ttl < i64::MAX);
            }
            for (side, input) in node.inputs.iter().enumerate() {
                let kept_ms = match &node.operator {
                    Operator::Keyed {
                        logic:
                            Keyed::Join(_)
                            | Keyed::Aggregate(_, None)
                            | Keyed::Materialize
                            | Keyed::OldRows(_),
                        ..
                    } => node.ttl_of_input(side).unwrap_or(i64::MAX),
                    Operator::Keyed { ttl_ms, .. } => ttl_ms.unwrap_or(0),
                    _ => later_ms,
                };
                longest_ms[*input] = longest_ms[*input].max(kept_ms);
            }
        }
    }

    /// Tells the [`Keyed::OldRows`] with this prefix that its job has read rows before it existed.
    pub fn start_in_mid_stream(&mut self, prefix: [u8; 4]) {
        let mut states = self.named_states.iter();
        let Some(index) = states
            .find(|state| state.prefix == prefix)
            .map(|state| state.node)
        else {
            return;
        };
        if let Operator::Keyed {
            logic: Keyed::OldRows(old_rows),
            ..
        } = &mut self.nodes[index].operator
        {
            old_rows.unknown = UnknownRows::MayBeEarlier;
        }

        for (node, feeds) in self.nodes.iter().zip(self.reachable(|node| node == index)) {
            if let (Operator::Source(source, _), true) = (&node.operator, feeds) {
                self.sources[*source].has_untracked_rows = true;
            }
        }
    }

    /// If a [`Keyed::OldRows`] must drop the tombstone of an unknown key, returns the columns that
    /// are NULL in a tombstone. Compaction leaves such tombstones, and Flink skips them. In a result
    /// without a unique key, one would retract another row that has the same few values.
    pub fn tombstone_columns(&self, index: usize) -> Option<Vec<usize>> {
        let Operator::Keyed {
            keys,
            logic: Keyed::OldRows(old_rows),
            ttl_ms,
        } = &self.nodes[index].operator
        else {
            return None;
        };
        let below = &self.nodes[self.nodes[index].inputs[0]];
        let (Operator::Project(exprs), true) = (&below.operator, old_rows.follows_source) else {
            return None;
        };
        let Operator::Source(source, watermark) = &self.nodes[below.inputs[0]].operator else {
            return None;
        };
        let table = Some(&self.sources[*source].table).filter(|it| it.has_tombstones())?;
        // A tombstone gets an event time.
        let times = watermark.as_ref().map(columns).unwrap_or_default();
        let is_value = |at: usize| table.columns[at].metadata.is_none() && !times.contains(&at);
        let values = Vec::from_iter((0..exprs.len()).filter(|at| {
            !keys[0].contains(at)
                && matches!(exprs[*at].kind, ExprKind::Column(read) if is_value(read))
        }));

        let (mut is_reached, mut are_keyless) = (vec![false; self.nodes.len()], Vec::new());
        is_reached[index] = true;
        for (at, node) in self.nodes.iter().enumerate().skip(index + 1) {
            if !node.inputs.iter().any(|input| is_reached[*input]) {
                continue;
            }
            match &node.operator {
                Operator::Sink(_) => are_keyless.push(self.demand(at, 0).counts_rows),
                Operator::Keyed { logic, .. } if !matches!(logic, Keyed::OldRows(_)) => {
                    are_keyless.push(false);
                }
                _ => is_reached[at] = true,
            }
        }
        // The deletion of a row that the operator has lost must pass wherever it can be applied.
        let drops = match ttl_ms.is_some() || old_rows.unknown == UnknownRows::MayBeEarlier {
            true => !values.is_empty() && !are_keyless.contains(&false),
            false => are_keyless.contains(&true),
        };
        drops.then_some(values)
    }

    /// The sink of the first updating join or `UNNEST` that could not repeat its result for a
    /// retraction.
    pub fn sink_with_volatile_join(&self) -> Option<usize> {
        let mut is_affected: Vec<bool> = Vec::new();
        for node in &self.nodes {
            let expr = match &node.operator {
                Operator::Keyed {
                    logic: Keyed::Join(join),
                    ..
                } => join.condition.as_ref(),
                Operator::Unnest(expr, _) => Some(expr),
                _ => None,
            };
            let retracts = node.inputs.iter().any(|input| self.nodes[*input].updates);
            let is_own = retracts && expr.is_some_and(is_volatile);
            is_affected.push(is_own || node.inputs.iter().any(|input| is_affected[*input]));
            if let (Operator::Sink(sink), Some(true)) = (&node.operator, is_affected.last()) {
                return Some(*sink);
            }
        }
        None
    }
}

impl Rewrite<'_> {
    /// A node with the rows of `index`, whose changes satisfy `demand`.
    fn copy(&mut self, index: usize, mut demand: Demand) -> usize {
        if !self.plan.nodes[index].updates {
            demand = Demand {
                exact: Columns::new(),
                is_by_key: false,
                takes_upserts: false,
                is_stateful: false,
                counts_rows: false,
            };
        }
        let request = (index, demand);
        if let Some(copy) = self.copies.get(&request) {
            return *copy;
        }
        let copy = self.make_copy(index, request.1.clone());
        self.copies.insert(request, copy);
        copy
    }

    fn make_copy(&mut self, index: usize, mut demand: Demand) -> usize {
        let node = &self.plan.nodes[index];
        let width = node
            .inputs
            .first()
            .map_or(0, |input| self.plan.nodes[*input].columns.len());
        match &node.operator {
            Operator::Source(source, _) => return self.source(index, *source, &demand),
            Operator::Keyed {
                keys,
                logic: Keyed::Normalize,
                ..
            } if demand.takes_upserts
                && (demand.exact == keys[0].iter().copied().collect()
                    || self.plan.is_declared_key(index, &demand.exact)) =>
            {
                return self.copy(node.inputs[0], demand);
            }
            Operator::Project(exprs) => return self.projection(index, exprs, demand),
            // Only an outer join is sure to have a result for a retraction.
            Operator::Lookup(lookup)
                if node.updates
                    && (demand.is_stateful
                        || !lookup.is_outer
                        || demand.exact.iter().any(|column| *column >= width)) =>
            {
                return self.lookup(index, &demand);
            }
            Operator::Lookup(lookup) => {
                demand.exact.extend(lookup.expressions().flat_map(columns));
            }
            Operator::Filter(expr) | Operator::Unnest(expr, _) => {
                demand.exact.retain(|column| *column < width);
                demand.exact.extend(columns(expr));
            }
            Operator::Windows(time, _) => _ = demand.exact.insert(time.column),
            Operator::Union => {}
            _ => return self.moved[index],
        }
        demand.exact.retain(|column| *column < width);
        let inputs = node
            .inputs
            .iter()
            .map(|input| self.copy(*input, demand.clone()));
        let inputs = inputs.collect();
        self.builder.add_copy(node, inputs)
    }

    /// Whether a retraction from this new node may have only its key.
    fn may_be_partial(&self, index: usize) -> bool {
        let node = &self.builder.nodes[index];
        match &node.operator {
            Operator::Source(..) => node.updates,
            Operator::Keyed {
                logic: Keyed::OldRows(old_rows),
                ..
            } => old_rows.unknown != UnknownRows::NeverAdded,
            other => {
                other.is_stateless() && node.inputs.iter().any(|input| self.may_be_partial(*input))
            }
        }
    }

    /// Copies a projection whose retractions are read only in the columns `exact`.
    fn add_projection(&mut self, node: &Node, input: usize, exact: &Columns) -> usize {
        let mut copy = node.clone();
        if let (Operator::Project(exprs), true) = (&node.operator, self.may_be_partial(input)) {
            let is_optional =
                |column: &usize| is_computed(&exprs[*column]) && !exact.contains(column);
            copy.optional_in_retractions = (0..exprs.len()).filter(is_optional).collect();
        }
        self.builder.add_copy(&copy, vec![input])
    }

    fn projection(&mut self, index: usize, exprs: &[Expr], mut demand: Demand) -> usize {
        let node = &self.plan.nodes[index];
        if node.updates && self.readers[index].count > 1 && exprs.iter().any(is_random) {
            // One copy serves all readers, so that they get the same values.
            demand = Demand {
                exact: (0..exprs.len()).collect(),
                is_by_key: false,
                takes_upserts: false,
                is_stateful: self.readers[index].any_has_state,
                counts_rows: false,
            };
        }
        let read = |exact: &Columns| {
            exact
                .iter()
                .flat_map(|column| columns(&exprs[*column]))
                .collect()
        };
        if !demand
            .exact
            .iter()
            .any(|column| is_volatile(&exprs[*column]))
        {
            let exact = read(&demand.exact);
            let input = self.copy(
                node.inputs[0],
                Demand {
                    exact,
                    ..demand.clone()
                },
            );
            return self.add_projection(node, input, &demand.exact);
        }

        // Without a unique key, rows that differ only in volatile columns are interchangeable.
        let is_stable =
            |column: &usize| !is_volatile(&exprs[*column]) && !is_unused(&exprs[*column]);
        let unique = self
            .plan
            .stored_key(index, &[])
            .filter(|key| key.iter().all(is_stable));
        let is_unique = unique.is_some();
        let key = unique.unwrap_or_else(|| (0..exprs.len()).filter(is_stable).collect());
        let below = Demand {
            exact: read(&key),
            is_by_key: is_unique,
            takes_upserts: false,
            ..demand
        };
        let input = self.copy(node.inputs[0], below);
        let copy = self.add_projection(node, input, &key);
        self.old_rows(copy, &key, is_unique, &demand)
    }

    /// The table may have changed since the row was joined.
    fn lookup(&mut self, index: usize, demand: &Demand) -> usize {
        let node = &self.plan.nodes[index];
        let key: Columns = (0..self.plan.nodes[node.inputs[0]].columns.len()).collect();
        let below = Demand {
            exact: key.clone(),
            is_by_key: false,
            takes_upserts: false,
            ..*demand
        };
        let input = self.copy(node.inputs[0], below);
        let mut grouped = node.clone();
        if let Operator::Lookup(lookup) = &mut grouped.operator {
            lookup.is_grouped = true;
        }
        let copy = self.builder.add_copy(&grouped, vec![input]);
        self.old_rows(copy, &key, false, demand)
    }

    fn source(&mut self, index: usize, source: usize, demand: &Demand) -> usize {
        let (planned, node) = (&self.plan.sources[source], self.moved[index]);
        if planned.changelog != Changelog::Retract {
            return node;
        }

        let table = &planned.table;
        // Rows of several tables or shards can share a topic. A job tells them apart by metadata.
        let is_origin = |column: &usize| {
            let declared = &table.columns[*column];
            declared.metadata.is_some() && declared.belongs_to_row() && planned.needs[*column].any()
        };
        let is_unique = !table.primary_key.is_empty();
        let identifies = |column: &usize| match is_unique {
            true => table.primary_key.contains(column),
            false => table.columns[*column].metadata.is_none(),
        };
        let key: Columns = (0..table.columns.len())
            .filter(|column| identifies(column) || is_origin(column))
            .collect();
        let suffices = demand.exact.is_subset(&key)
            && (!is_unique
                || (demand.is_by_key
                    && !(demand.counts_rows && table.has_tombstones())
                    && table
                        .primary_key
                        .iter()
                        .all(|column| demand.exact.contains(column))));
        let is_copied = demand.takes_upserts && table.is_declared_key(&demand.exact);
        let is_checked = demand.is_stateful && table.options.get(CHECKS_OLD_ROWS).is_some();
        if (suffices || is_copied) && !is_checked {
            return node;
        }

        let mut exprs = self.builder.identity(node);
        for (column, expr) in exprs.iter_mut().enumerate() {
            if key.contains(&column) {
                self.identifying.push((source, column));
            } else if !planned.needs[column].any() {
                expr.kind = ExprKind::Literal(Value::Null);
            }
        }
        let used = self.builder.add_after(node, Operator::Project(exprs));
        let stored = self.old_rows(used, &key, is_unique, demand);
        if let Operator::Keyed {
            logic: Keyed::OldRows(old_rows),
            ..
        } = &mut self.builder.nodes[stored].operator
        {
            old_rows.is_checked = is_checked;
        }
        stored
    }

    fn old_rows(&mut self, input: usize, key: &Columns, is_unique: bool, demand: &Demand) -> usize {
        let ttl_ms = self
            .plan
            .settings
            .state_ttl_ms
            .filter(|_| !self.plan.settings.batch);
        let unknown = if demand.is_stateful && ttl_ms.is_none() {
            UnknownRows::NeverAdded
        } else {
            UnknownRows::MayBeElsewhere
        };
        let below = &self.builder.nodes[input];
        let is_source =
            |node: &usize| matches!(self.builder.nodes[*node].operator, Operator::Source(..));
        let follows_source = is_unique
            && below.inputs.iter().all(is_source)
            && matches!(&below.operator, Operator::Project(exprs) if !exprs.iter().any(is_computed));
        let is_grouped = matches!(&self.builder.nodes[input].operator, Operator::Lookup(lookup) if lookup.is_grouped);
        let operator = Operator::Keyed {
            keys: vec![key.iter().copied().collect()],
            logic: Keyed::OldRows(OldRows {
                is_unique,
                follows_source,
                is_grouped,
                unknown,
                is_checked: false,
            }),
            ttl_ms,
        };
        self.builder.add_after(input, operator)
    }
}

impl Node {
    /// How long a stateful operator keeps the rows of one input.
    pub fn ttl_of_input(&self, side: usize) -> Option<i64> {
        match &self.operator {
            Operator::Keyed {
                logic: Keyed::Join(join),
                ttl_ms,
                ..
            } => join.ttl_ms[side].or(*ttl_ms).filter(|ttl| *ttl > 0),
            Operator::Keyed { ttl_ms, .. } => *ttl_ms,
            _ => None,
        }
    }
}
