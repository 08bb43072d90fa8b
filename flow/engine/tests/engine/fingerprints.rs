//! Jobs and savepoints store digests of plans, which hash `Debug` text. A renamed variant, field or
//! function changes them, and an unchanged job then looks edited.
//!
//! Each line of `fingerprints.txt` has a script, ` => `, and the digests that release 0.5.0 computed
//! when this file was linked with its libraries. Never change those. To add a case, add its script
//! and copy the line that the failing test prints.

use flow_expr::{Expr, ExprKind};
use flow_model::{Changelog, DataType, Value, Zone};
use flow_plan::{
    Clock, Frame, JoinKind, Keyed, Operator, Plan, Reducer, Service, Skip, Summary, Time,
    WindowShape, digest,
};

use crate::job::ByKey;

const TABLES: &str = "
    CREATE TABLE a (k INT, v INT, s STRING, ts TIMESTAMP(3), pt AS PROCTIME(), WATERMARK FOR ts AS ts - INTERVAL '1' SECOND);
    CREATE TABLE b LIKE a;
    CREATE TABLE u (PRIMARY KEY (k) NOT ENFORCED) LIKE a;
    CREATE TABLE instants (k INT, r ROW<x INT, y STRING>, ts TIMESTAMP_LTZ(3), WATERMARK FOR ts AS ts);
    CREATE TABLE cdc (k INT PRIMARY KEY NOT ENFORCED, v INT, m BIGINT METADATA) WITH ('format' = 'debezium-json');
    CREATE TABLE dimension (k INT, v INT) WITH ('table-name' = 'd');
    CREATE TABLE upserts (k INT PRIMARY KEY NOT ENFORCED, v INT);";

/// Returns each script with its recorded digests.
fn cases() -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = include_str!("fingerprints.txt").lines();
    lines.map(|line| line.rsplit_once(" => ").unwrap_or((line, "")))
}

fn plan(script: &str) -> Plan {
    let mut plan =
        flow_sql::plan(&format!("{TABLES}{script}"), Zone::UTC, &ByKey, None, None).expect(script);
    // SQL cannot express the service of a dataflow, so one takes the place of a filter.
    for node in &mut plan.nodes {
        if script.ends_with("-- service") && matches!(node.operator, Operator::Filter(_)) {
            node.operator = Operator::Service(Service {
                index: 0,
                details: String::new(),
                states: Vec::new(),
            });
        }
    }
    plan
}

/// Describes the states and the sinks. Jobs store nothing about the nodes between them.
fn digests(plan: &Plan) -> String {
    let sources = Vec::from_iter(plan.source_ids().into_iter().map(Some));
    let prints = plan.fingerprints(&sources, &|_| 1);
    let states = plan.states().into_iter().map(|state| {
        let prefix = u32::from_be_bytes(state.prefix);
        format!("state {prefix:08x} {:016x}", prints[state.node].state)
    });
    let sinks = (0..plan.sinks.len()).map(|sink| {
        let it = &prints[plan.node_of_sink(sink)];
        let parts = (it.rows, &it.columns, &it.timing, &it.watermarks);
        format!("sink {:016x}", digest(&parts))
    });
    Vec::from_iter(states.chain(sinks)).join(", ")
}

#[test]
fn plans_have_the_recorded_digests() {
    let mut changed = String::new();
    for (script, recorded) in cases() {
        let found = digests(&plan(script));
        if found != recorded {
            changed += &format!("{script} => {found}\n");
        }
    }
    assert!(changed.is_empty(), "these digests differ:\n{changed}");
}

#[test]
fn the_call_of_a_user_function_has_the_digests_of_an_array_with_the_highest_scale() {
    for query in [
        "SELECT k, ARRAY_AGG(v) FROM a GROUP BY k",
        "SELECT k, ARRAY_AGG(v) OVER (PARTITION BY k ORDER BY ts) FROM a",
    ] {
        let [stored, planned] = [(Reducer::ArrayAgg, u8::MAX), (Reducer::User, 0)].map(|form| {
            let (mut plan, mut text) = (plan(query), String::new());
            for node in &mut plan.nodes {
                if let Operator::Keyed {
                    logic: Keyed::Aggregate(calls, _) | Keyed::Over(.., calls),
                    ..
                } = &mut node.operator
                {
                    (calls[0].reducer, calls[0].scale) = form;
                    text = format!("{:?}", calls[0]);
                }
            }
            assert!(text.starts_with("Aggregate { reducer: ArrayAgg, arguments: ["));
            assert!(text.contains("], distinct: false, filter: None, scale: 255, data_type: "));
            digests(&plan)
        });
        assert_eq!(stored, planned);
    }
}

/// Asserts that each variant is among the values. It does not compile unless it lists all variants.
macro_rules! assert_covers {
    ($values:expr, $enum:ident: $($variant:ident)+) => {
        let found = Vec::from_iter($values.into_iter().map(|value| match value {
            $($enum::$variant { .. } => stringify!($variant),)+
        }));
        let mut missing = vec![$(stringify!($variant)),+];
        missing.retain(|name| !found.contains(name));
        assert!(missing.is_empty(), "no case has {}::{missing:?}", stringify!($enum));
    };
}

/// Selects a part of each value that matches a pattern.
macro_rules! select {
    ($values:expr, $pattern:pat => $part:expr) => {
        Vec::from_iter($values.iter().filter_map(|value| match value {
            $pattern => Some($part),
            _ => None,
        }))
    };
}

fn subexpressions(expr: &Expr) -> Vec<&Expr> {
    let mut all = vec![expr];
    if let ExprKind::Call(_, arguments) = &expr.kind {
        all.extend(arguments.iter().flat_map(subexpressions));
    }
    all
}

#[test]
fn the_cases_have_every_operator_and_type() {
    let plans = Vec::from_iter(cases().map(|(script, _)| plan(script)));
    let sources = plans.iter().flat_map(|it| &it.sources);
    assert_covers!(sources.map(|it| it.changelog), Changelog: Append Upsert Retract);
    let nodes = plans.iter().flat_map(|it| &it.nodes);
    let operators = Vec::from_iter(nodes.map(|it| &it.operator));
    assert_covers!(&operators, Operator: Source Start Filter Project Union Unnest Windows Lookup Keyed Sink Service);

    let keyed = select!(operators, Operator::Keyed { logic, .. } => logic);
    // Only the worker plans this operator. Its test of the views of 0.6.0 has the digests.
    let during = Keyed::During(Time {
        column: 0,
        clock: Clock::Processing,
    });
    assert_covers!(keyed.iter().copied().chain([&during]), Keyed: Aggregate EarlyAggregate MergedWindows Sessions Rank Over SortedOver
        Join IntervalJoin TemporalJoin Normalize Materialize OldRows Sort During Pattern);
    assert_covers!(select!(keyed, Keyed::Join(it) => it.kind), JoinKind: Inner Left Right Full Semi Anti);
    assert_covers!(select!(keyed, Keyed::MergedWindows(it) => it.shape), WindowShape: Panes Growing Sliding Sessions);
    assert_covers!(select!(keyed, Keyed::Over(time, ..) => time.clock), Clock: Event EventInstant Processing);
    assert_covers!(select!(keyed, Keyed::SortedOver(it) => it.frame), Frame: Rows Range Whole);
    let mut calls = select!(keyed, Keyed::SortedOver(it) => &it.call);
    calls.extend(
        select!(keyed, Keyed::Aggregate(calls, _) => calls)
            .into_iter()
            .flatten(),
    );
    // The call of a user's function has a test of its own.
    assert_covers!(calls.iter().map(|it| it.reducer).chain([Reducer::User]), Reducer: Count Sum Avg Min Max VarPop VarSamp
        StddevPop StddevSamp FirstValue LastValue ListAgg ArrayAgg Collect JsonArrayAgg JsonObjectAgg
        SingleValue Lag Lead Rank DenseRank Percentile User);

    let patterns = select!(keyed, Keyed::Pattern(it) => it);
    assert_covers!(patterns.iter().map(|it| &it.skip), Skip: PastLastRow ToNextRow ToFirst ToLast);
    let references = patterns.iter().flat_map(|it| &it.references);
    assert_covers!(references.map(|it| &it.summary), Summary: First Last Aggregate);

    // The digest of a pattern has both the SQL text and the `Debug` text of its types and literals.
    let variables = patterns.iter().flat_map(|it| &it.variables);
    let conditions = variables.flat_map(|it| &it.condition);
    let exprs = Vec::from_iter(conditions.flat_map(subexpressions));
    assert_covers!(exprs.iter().map(|it| &it.data_type), DataType: Null Boolean TinyInt SmallInt Int
        BigInt Float Double Decimal String Bytes Date Time Timestamp TimestampLtz IntervalMonths
        IntervalMillis Array Map Multiset Row);
    let kinds = Vec::from_iter(exprs.iter().map(|it| &it.kind));
    assert_covers!(&kinds, ExprKind: Column Literal Field Call);
    // A condition builds lists and maps with calls, so no case can have them as literals.
    let exempt = [Value::List([].into()), Value::Map([].into())];
    let mut literals = select!(kinds, ExprKind::Literal(it) => it);
    literals.extend(&exempt);
    assert_covers!(literals, Value: Null Bool Int Double Decimal Timestamp String Bytes List Map);
}
