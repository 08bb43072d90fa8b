//! Fingerprints of what each node computes from the input. They ignore names, unused columns and
//! the arrangement of projections. Jobs store them, so they are part of the state format.

use std::collections::BTreeSet;
use std::fmt::Debug;

use flow_expr::{Expr, ExprKind};
use flow_model::{DataType, Zone};
use twox_hash::XxHash32;

use crate::describe::{describe_shape, describe_windows};
use crate::expressions::{columns, is_volatile, may_create_ids, name};
use crate::{Aggregate, Clock, JoinKind, Keyed, Node, Operator, Plan, Reducer, Role, Source};

const VOLATILE: &str = "the current time or random values";
const LOOKUPS: &str = "a lookup join";
const PROCESSING_TIME: &str = "processing time";

/// The ends of the options that select other records of a source, or give them other values.
const DECODING: &[&str] = &[
    ".allow-comments",
    ".default-name",
    "-delimiter",
    "-character",
    ".null-literal",
    ".standard",
    ".charset",
    ".endianness",
    ".schema-include",
    ".isolation.level",
    ".table.include",
    ".database.include",
    ".header",
    ".ignore-first-line",
    ".message-class-name",
    ".read-default-values",
    ".timestamp_mapping.legacy",
    ".utc-timezone",
    ".row-per-record",
    ".regex-pattern",
    ".lower-bound",
    ".upper-bound",
    ".skipped.operations",
    "server-time-zone",
];
/// The whole names of such options.
const SELECTING: &[&str] = &[
    "format",
    "branch",
    "tag",
    "snapshot-id",
    "as-of-timestamp",
    "end-snapshot-id",
    "end-tag",
];

/// Describes the result of one node.
#[derive(Clone, Debug, Default)]
pub struct Fingerprint {
    /// Identifies which rows the node has.
    pub rows: u64,
    /// Identifies the value of each column in those rows.
    pub columns: Vec<u64>,
    /// Identifies the layout and the contents of a stateful node's entries.
    pub state: u64,
    /// Describes the windows and other waits that decide when a row is emitted.
    pub timing: BTreeSet<String>,
    /// Identifies the `WATERMARK` clauses of its sources.
    pub watermarks: BTreeSet<u64>,
    /// Whether the result can depend on the order or the speed at which the input was read.
    is_order_dependent: bool,
    /// What decides the rows, and each column, besides the input.
    row_influence: Option<&'static str>,
    column_influences: Vec<Option<&'static str>>,
    /// Whether the node has had no rows, because its sources are new.
    is_empty: bool,
}

impl Fingerprint {
    /// Names something besides the input on which the result depends.
    pub fn influence(&self) -> Option<&'static str> {
        let mut of_columns = self.column_influences.iter();
        self.row_influence.or(of_columns.find_map(|it| *it))
    }

    /// Names something besides the input that decides which rows there are.
    pub fn row_influence(&self) -> Option<&'static str> {
        self.row_influence
    }

    /// Whether every run over the same input has the same result.
    pub fn is_repeatable(&self) -> bool {
        !self.is_order_dependent && self.influence().is_none()
    }

    /// Whether every run over the same input has the same rows, whatever their values are.
    pub(crate) fn has_repeatable_rows(&self) -> bool {
        !self.is_order_dependent && self.timing.is_empty() && self.row_influence.is_none()
    }

    fn select(&self, columns: &[usize]) -> Vec<u64> {
        columns.iter().map(|at| self.columns[*at]).collect()
    }

    fn influence_on(&self, expr: &Expr) -> Option<&'static str> {
        let mut read = columns(expr).into_iter();
        let inherited = read.find_map(|at| self.column_influences[at]);
        inherited.or(is_volatile(expr).then_some(VOLATILE))
    }

    /// Notes that these columns decide which rows there are.
    fn decide_by(&mut self, columns: impl IntoIterator<Item = usize>) {
        let found = columns
            .into_iter()
            .find_map(|at| self.column_influences[at]);
        self.row_influence = self.row_influence.or(found);
    }

    /// Notes that a column is compared or aggregated as a whole, so that each field of a ROW counts.
    fn read_whole(&mut self, column: usize, data_type: &DataType) {
        let value = &mut self.columns[column];
        if *value != 0 && matches!(data_type, DataType::Row(_)) {
            *value = digest(&(*value, data_type.to_string()));
        }
    }

    /// Appends columns that follow from the rows, up to `width`.
    fn widen(&mut self, width: usize) {
        let (rows, added) = (self.rows, 0..width.saturating_sub(self.columns.len()));
        self.columns.extend(added.map(|at| digest(&(rows, at))));
        self.column_influences.resize(self.columns.len(), None);
    }
}

/// Hashes the debug text of a value.
pub fn digest(value: &impl Debug) -> u64 {
    let text = format!("{value:?}");
    let [high, low] = [0, 1].map(|seed| u64::from(XxHash32::oneshot(seed, text.as_bytes())));
    high << 32 | low
}

/// Identifies a zone by its offsets, since one zone has several names.
fn zone_digest(zone: Zone) -> u64 {
    const WEEK_MS: i64 = 7 * 86_400_000;
    // Updates of the zone database rarely change the years 2015 to 2024.
    digest(&Vec::from_iter(
        (2350..2870).map(|week| zone.offset_ms(week * WEEK_MS)),
    ))
}

/// A ROW may gain fields without changing what is computed from the others.
fn outline(data_type: &DataType) -> String {
    match data_type {
        DataType::Row(_) => "ROW".to_owned(),
        other => other.to_string(),
    }
}

fn widens_integer(from: &DataType, to: &DataType) -> bool {
    from.is_integer() && to.is_integer() && from.digits() <= to.digits()
}

/// The state of the pass over a plan.
struct Pass<'a> {
    plan: &'a Plan,
    code: &'a dyn Fn(&str) -> u64,
    zone: u64,
    done: Vec<Fingerprint>,
}

impl Plan {
    /// Returns the fingerprint of each node. `sources` identifies each source, or has `None` for
    /// one that has given no rows yet. `code` identifies the code of a function that the user wrote.
    pub fn fingerprints(
        &self,
        sources: &[Option<String>],
        code: &dyn Fn(&str) -> u64,
    ) -> Vec<Fingerprint> {
        let mut pass = Pass {
            plan: self,
            code,
            zone: zone_digest(self.settings.zone),
            done: Vec::new(),
        };
        for (index, node) in self.nodes.iter().enumerate() {
            let mut own = match node.operator {
                Operator::Source(at, _) => of_source(&self.sources[at], sources[at].as_deref()),
                Operator::Union => pass.union(node),
                _ => pass.operator(index, node),
            };
            if let Operator::Source(_, Some(watermark)) = &node.operator
                && !own.is_empty
            {
                own.watermarks.insert(pass.expr(watermark, &own.columns));
            }
            own.widen(node.columns.len());
            if self.postpones_changes(index) {
                own.state = match node.operator {
                    Operator::Sink(sink) => {
                        let table = &self.sinks[sink].table.name;
                        digest(&(table, own.rows, &own.columns, self.result_key(sink)))
                    }
                    _ => digest(&(own.state, self.rank_limit(index))),
                };
            }
            pass.done.push(own);
        }
        pass.done
    }
}

fn of_source(source: &Source, identity: Option<&str>) -> Fingerprint {
    let table = &source.table;
    let key_options =
        ["key.format", "key.fields", "key.fields-prefix"].map(|key| table.options.get(key));
    let is_from_key = |at: usize| {
        let is_listed = key_options[1].map_or(table.primary_key.contains(&at), |list| {
            list.split(';')
                .any(|it| it.trim() == table.columns[at].name)
        });
        is_listed
            && table
                .options
                .get("value.fields-include")
                .is_some_and(|it| it.eq_ignore_ascii_case("EXCEPT_KEY"))
    };
    let is_positional = table
        .options
        .iter()
        .any(|(key, value)| key.ends_with("format") && value == "csv");
    let columns = table
        .columns
        .iter()
        .enumerate()
        .map(|(at, column)| match &column.metadata {
            Some(key) => digest(key),
            None if is_from_key(at) => {
                digest(&(&key_options, &column.name, outline(&column.data_type)))
            }
            None if is_positional => digest(&(at, outline(&column.data_type))),
            None => digest(&(&column.name, outline(&column.data_type))),
        });
    let mut own = Fingerprint {
        columns: columns.collect(),
        is_empty: identity.is_none(),
        ..Fingerprint::default()
    };
    let options = table
        .options
        .iter()
        .map(|(key, value)| (key.strip_prefix("value.").unwrap_or(key), value));
    let decoding =
        BTreeSet::from_iter(options.filter(|(key, _)| {
            SELECTING.contains(key) || DECODING.iter().any(|it| key.ends_with(it))
        }));
    // The host in a JDBC URL changes in a failover, and its parameters can hold a password.
    let url = table.options.get("url");
    let database = url.and_then(|it| it.split('?').next()?.rsplit('/').next());
    for at in &table.primary_key {
        own.read_whole(*at, &table.columns[*at].data_type);
    }
    own.rows = digest(&(
        identity,
        database,
        decoding,
        source.changelog,
        own.select(&table.primary_key),
    ));
    own
}

impl Pass<'_> {
    fn expr(&self, expr: &Expr, input: &[u64]) -> u64 {
        match &expr.kind {
            ExprKind::Column(at) => input[*at],
            ExprKind::Literal(value) if value.is_null() => 0,
            ExprKind::Literal(_) => digest(&(expr.to_string(), outline(&expr.data_type))),
            ExprKind::Field(row, at) => {
                let field = match &row.data_type {
                    DataType::Row(fields) => fields[*at].name.clone(),
                    _ => at.to_string(),
                };
                digest(&(self.expr(row, input), field, outline(&expr.data_type)))
            }
            ExprKind::Call(_, arguments)
                if name(expr) == "CAST"
                    && widens_integer(&arguments[0].data_type, &expr.data_type) =>
            {
                self.expr(&arguments[0], input)
            }
            ExprKind::Call(function, arguments) => {
                let types = Vec::from_iter(
                    arguments
                        .iter()
                        .chain([expr])
                        .map(|it| it.data_type.to_string()),
                );
                let uses_zone = match name(expr) {
                    "FROM_UNIXTIME" | "UNIX_TIMESTAMP" => true,
                    "TO_TIMESTAMP_LTZ" => !arguments[0].data_type.is_numeric(),
                    _ => arguments
                        .iter()
                        .chain([expr])
                        .any(|it| matches!(it.data_type, DataType::TimestampLtz(_))),
                };
                let function = format!("{function:?}");
                let code = match function.strip_prefix("CALL TO ") {
                    Some(declared) => Some((self.code)(declared)),
                    None => (expr.is_batched() || expr.aggregate_function().is_some())
                        .then(|| (self.code)("")),
                };
                let arguments = Vec::from_iter(arguments.iter().map(|it| self.expr(it, input)));
                digest(&(
                    function,
                    arguments,
                    types,
                    uses_zone.then_some(self.zone),
                    code,
                ))
            }
        }
    }

    /// Puts the columns of all inputs side by side.
    fn joined<'a>(inputs: impl IntoIterator<Item = &'a Fingerprint>) -> Fingerprint {
        let mut inputs = inputs.into_iter();
        let mut own = inputs.next().cloned().unwrap_or_default();
        for other in inputs {
            own.rows = digest(&(own.rows, other.rows));
            own.columns
                .extend(other.columns.iter().map(|it| digest(&(own.rows, it))));
            own.column_influences.extend(&other.column_influences);
            own.timing.extend(other.timing.iter().cloned());
            own.watermarks.extend(&other.watermarks);
            own.is_order_dependent |= other.is_order_dependent;
            own.row_influence = own.row_influence.or(other.row_influence);
        }
        own
    }

    /// A branch that has had no rows changes nothing.
    fn union(&self, node: &Node) -> Fingerprint {
        let all = node.inputs.iter().map(|input| &self.done[*input]);
        let mut branches = Vec::from_iter(all.filter(|it| !it.is_empty));
        branches.sort_by_key(|it| it.rows);
        if branches.len() < 2 {
            return branches.pop().unwrap_or(&self.done[node.inputs[0]]).clone();
        }
        let each = 0..node.columns.len();
        Fingerprint {
            columns: each
                .clone()
                .map(|at| digest(&Vec::from_iter(branches.iter().map(|it| it.columns[at]))))
                .collect(),
            column_influences: each
                .map(|at| branches.iter().find_map(|it| it.column_influences[at]))
                .collect(),
            ..Self::joined(branches.iter().copied())
        }
    }

    fn restrict(&self, own: &mut Fingerprint, how: impl Debug, expr: &Expr) {
        own.rows = digest(&(own.rows, how, self.expr(expr, &own.columns)));
        own.row_influence = own.row_influence.or(own.influence_on(expr));
    }

    fn operator(&self, index: usize, node: &Node) -> Fingerprint {
        let mut own = Self::joined(node.inputs.iter().map(|input| &self.done[*input]));
        match &node.operator {
            Operator::Filter(expr) => self.restrict(&mut own, "where", expr),
            Operator::Unnest(expr, is_outer) => self.restrict(&mut own, is_outer, expr),
            Operator::Project(exprs) => {
                own.row_influence = own
                    .row_influence
                    .or(exprs.iter().any(may_create_ids).then_some(VOLATILE));
                own.column_influences = exprs.iter().map(|it| own.influence_on(it)).collect();
                own.columns = exprs.iter().map(|it| self.expr(it, &own.columns)).collect();
            }
            Operator::Windows(time, windows) => {
                own.rows = digest(&(own.rows, own.columns[time.column]));
                self.use_windows(&mut own, time.clock, describe_windows(windows));
            }
            Operator::Lookup(lookup) => {
                let table = &lookup.table;
                let place = ["table-name", "connector.path"].map(|key| table.options.get(key));
                own.rows = digest(&(own.rows, place, lookup.is_outer));
                let found = table
                    .columns
                    .iter()
                    .map(|it| digest(&(own.rows, &it.name, outline(&it.data_type))));
                own.columns.extend(found);
                own.column_influences.resize(own.columns.len(), None);
                own.row_influence = Some(LOOKUPS);
                for (expr, at) in &lookup.keys {
                    self.restrict(&mut own, &table.columns[*at].name, expr);
                }
                if let Some(condition) = &lookup.condition {
                    self.restrict(&mut own, "on", condition);
                }
            }
            Operator::Keyed { keys, logic, .. } => self.keyed(index, keys, logic, &mut own),
            Operator::Sink(at) => own.decide_by(self.plan.sinks[*at].table.primary_key.clone()),
            Operator::Source(..) | Operator::Union | Operator::Start | Operator::Service(_) => {}
        }
        own
    }

    fn use_windows(&self, own: &mut Fingerprint, clock: Clock, mut text: String) {
        if clock != Clock::Event {
            text += &format!(" zone {:x}", self.zone);
        }
        own.rows = digest(&(own.rows, &text));
        wait(own, clock, text);
    }

    /// Identifies the decoded fields of the ROW columns that a node may store.
    fn nested_fields(&self, index: usize) -> Vec<String> {
        let plan = self.plan;
        let stores_rows = plan.nodes[index].inputs.iter().any(|input| {
            let mut columns = plan.nodes[*input]
                .columns
                .iter()
                .zip(&self.done[*input].columns);
            columns
                .any(|(column, value)| *value != 0 && matches!(column.data_type, DataType::Row(_)))
        });
        let mut found = Vec::new();
        for (node, feeds) in plan
            .nodes
            .iter()
            .zip(plan.reachable(|node| stores_rows && node == index))
        {
            if let (Operator::Source(at, _), true) = (&node.operator, feeds) {
                let columns = node.columns.iter().zip(&plan.sources[*at].needs);
                let nested = columns
                    .filter(|(it, need)| need.any() && matches!(it.data_type, DataType::Row(_)));
                found.extend(nested.map(|(it, need)| format!("{} {need:?}", it.data_type)));
            }
        }
        found
    }

    fn keyed(&self, index: usize, keys: &[Vec<usize>], logic: &Keyed, own: &mut Fingerprint) {
        let node = &self.plan.nodes[index];
        let input = &self.plan.nodes[node.inputs[0]];
        let right = keys
            .iter()
            .skip(1)
            .flatten()
            .map(|at| at + input.columns.len());
        let key = Vec::from_iter(keys[0].iter().copied().chain(right));
        let inputs = node.inputs.iter().map(|it| &self.plan.nodes[*it]);
        for (at, column) in inputs.flat_map(|it| &it.columns).enumerate() {
            let is_read_whole = match logic {
                Keyed::Normalize | Keyed::OldRows(_) | Keyed::Materialize => false,
                Keyed::Join(_) | Keyed::IntervalJoin(..) | Keyed::TemporalJoin(..) => {
                    key.contains(&at)
                }
                Keyed::Rank(rank) => {
                    key.contains(&at) || rank.order.iter().any(|it| it.column == at)
                }
                _ => true,
            };
            if is_read_whole {
                own.read_whole(at, &column.data_type);
            }
        }
        let updates = Vec::from_iter(node.inputs.iter().map(|it| self.plan.nodes[*it].updates));
        let kind = digest(&(node.operator.name(), own.select(&key)));
        // The width of an integer is not part of its fingerprint, but a sum can overflow.
        let columns = node
            .inputs
            .iter()
            .flat_map(|it| &self.plan.nodes[*it].columns);
        let widths = Vec::from_iter(
            columns
                .zip(&own.columns)
                .map(|(column, value)| column.data_type.digits().filter(|_| *value != 0)),
        );
        let layout = digest(&(kind, updates, self.nested_fields(index)));
        own.is_empty = false;
        own.is_order_dependent |=
            (0..node.inputs.len()).any(|side| node.ttl_of_input(side).is_some());
        own.decide_by(key.iter().copied());

        match logic {
            // These change how a table is expressed as changes, and not its rows.
            Keyed::Normalize | Keyed::OldRows(_) => {}
            Keyed::Materialize => own.is_order_dependent = true,
            // A replay gives the rows of another moment, which are as right.
            Keyed::During(_) => {
                (own.rows, own.is_order_dependent) = (digest(&(own.rows, kind)), true)
            }
            Keyed::Aggregate(calls, window) => {
                own.rows = digest(&(own.rows, kind));
                own.is_order_dependent |=
                    window.is_some() || !calls.iter().all(|call| commutes(call, input));
                let influences = calls.iter().map(|call| {
                    call.arguments
                        .iter()
                        .chain(&call.filter)
                        .find_map(|at| own.column_influences[*at])
                });
                own.column_influences = key.iter().map(|_| None).chain(influences).collect();
                let results = calls.iter().map(|call| {
                    digest(&(
                        own.rows,
                        call.fingerprinted().0,
                        call.distinct,
                        own.select(&call.arguments),
                        call.arguments.first().map(|at| widths[*at]),
                        own.select(call.filter.as_slice()),
                    ))
                });
                own.columns = own.select(&key).into_iter().chain(results).collect();
            }
            Keyed::Join(join) | Keyed::IntervalJoin(join, ..) | Keyed::TemporalJoin(join, _) => {
                own.rows = digest(&(own.rows, kind, join.kind));
                if let Some(condition) = &join.condition {
                    self.restrict(own, "on", condition);
                }
                if join.kind.keeps(1) {
                    // An expression over a padded column differs from a padded expression.
                    let left = own.columns.iter_mut().take(input.columns.len());
                    for column in left.filter(|it| **it != 0) {
                        *column = digest(&(own.rows, *column));
                    }
                }
                if let Keyed::IntervalJoin(_, times, _) | Keyed::TemporalJoin(_, times) = logic {
                    let bounds = match logic {
                        Keyed::IntervalJoin(.., bounds) => *bounds,
                        _ => None,
                    };
                    let columns = own.select(&[times[0].column, join.widths[0] + times[1].column]);
                    own.rows = digest(&(own.rows, columns, bounds));
                    own.is_order_dependent = true;
                    let is_immediate = bounds.is_some() && join.kind == JoinKind::Inner;
                    if !is_immediate || times[0].clock == Clock::Processing {
                        wait(
                            own,
                            times[0].clock,
                            format!("{} {bounds:?}", node.operator.name()),
                        );
                    }
                }
            }
            Keyed::Rank(rank) => {
                let order = rank
                    .order
                    .iter()
                    .map(|it| (own.columns[it.column], it.descending, it.nulls_first));
                let order = Vec::from_iter(order);
                own.rows = digest(&(
                    own.rows,
                    kind,
                    order,
                    rank.latest_first,
                    rank.limit,
                    rank.window.is_some(),
                ));
                own.is_order_dependent = true;
                // Processing time only stands for the order of arrival here.
                let order = rank.order.iter().map(|it| it.column);
                own.decide_by(
                    order.filter(|at| input.columns[*at].role != Role::Time(Clock::Processing)),
                );
            }
            _ => self.opaque(node, digest(&(kind, widths)), logic, own),
        }
        own.state = digest(&(layout, own.rows, &own.columns));
    }

    /// Treats each output column as a function of all input columns.
    fn opaque(&self, node: &Node, kind: u64, logic: &Keyed, own: &mut Fingerprint) {
        own.rows = digest(&(own.rows, kind, logic, &own.columns));
        own.is_order_dependent = true;
        own.row_influence = own.influence();
        (own.columns, own.column_influences) = Default::default();
        let name = node.operator.name().to_owned();
        match logic {
            Keyed::MergedWindows(merged) => {
                // The aggregates decide how the same windows are stored.
                let text = describe_shape(merged.shape)
                    .replace("panes of ", "")
                    .replace("sliding ", "");
                self.use_windows(own, merged.time.clock, text);
            }
            Keyed::Sessions(time, gap) => {
                self.use_windows(own, time.clock, format!("sessions with gap {gap} ms"))
            }
            Keyed::EarlyAggregate(_, time, _) => {
                if let Some(late) = self.plan.settings.late_firing() {
                    let text = format!("a lateness of {} ms", late.lateness_ms);
                    own.rows = digest(&(own.rows, &text));
                    wait(own, time.clock, text);
                }
            }
            Keyed::Over(time, ..) | Keyed::Sort(Some(time), _) => wait(own, time.clock, name),
            Keyed::Pattern(pattern) => {
                // Its text shows neither the time zone nor the code of a function.
                let conditions = pattern.variables.iter().flat_map(|it| &it.condition);
                let arguments = pattern.references.iter().flat_map(|it| &it.arguments);
                for expr in conditions.chain(arguments) {
                    let unknown = vec![0; columns(expr).last().map_or(0, |at| at + 1)];
                    own.rows = digest(&(own.rows, self.expr(expr, &unknown)));
                    own.row_influence = own.row_influence.or(is_volatile(expr).then_some(VOLATILE));
                }
                if node.operator.has_user_aggregate() {
                    own.rows = digest(&(own.rows, (self.code)("")));
                }
                wait(own, pattern.time.clock, name)
            }
            _ => {}
        }
    }
}

fn wait(own: &mut Fingerprint, clock: Clock, text: String) {
    own.timing.insert(text);
    if clock == Clock::Processing {
        own.row_influence = Some(PROCESSING_TIME);
    }
}

/// Whether an aggregate has the same result for any order of its rows.
fn commutes(call: &Aggregate, input: &Node) -> bool {
    match call.reducer {
        Reducer::Count | Reducer::Min | Reducer::Max => true,
        Reducer::Sum | Reducer::Avg => !input.columns[call.arguments[0]].data_type.is_approximate(),
        _ => false,
    }
}
