//! Finds where a job with PostgreSQL's semantics can differ from its query because it keeps the plan
//! of release 0.5.0 or earlier. The planner finds the causes that a statement alone shows. The same
//! analysis tells what any job does with a field whose type is only a guess.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex};

use flow_expr::{Expr, ExprKind};
use flow_model::{DataType, SourceType, Value};
use flow_plan::{Aggregate, Frame, Keyed, Node, Operator, Plan, Reducer, SortKey, Table};
use flow_sql::{Catalog, TYPED_SCHEMA};
use flow_state::Result;
use flow_state::cluster::Cluster;

use crate::catalog::records::Records;
use crate::catalog::sample::Sample;
use crate::catalog::topic::TopicDefinition;
use crate::catalog::{PinnedCatalog, stored};
use crate::job::Job;

/// Only the newest row tells the types.
const SAMPLE_RECORDS: usize = 100;

/// A sum of 38 digits holds a trillion terms of this many.
const SAFE_TERM_DIGITS: u8 = 26;

pub(crate) const CAST: &str = "CAST";
const EQUALITIES: &[&str] = &["=", "<>", "IN", "IS DISTINCT FROM", "NULLIF"];
const ORDERINGS: &[&str] = &["<", "<=", ">", ">=", "GREATEST", "LEAST"];
/// The functions that return one of their arguments.
const CHOICES: &[&str] = &[
    "CASE", "COALESCE", "IF", "IFNULL", "NULLIF", "ITEM", ONLY_VALUE,
];
/// Returns the value of a scalar subquery, which `min` has taken from its only row.
const ONLY_VALUE: &str = "ONLY_VALUE";
/// The functions that give the same for a `char(n)` as for its padded text.
const FIT_FOR_PADDING: &[&str] = &["LIKE", "SIMILAR", "TRIM", "RTRIM", "BTRIM"];
/// How the names of the functions start that ignore the case of a `citext`.
const SEARCHES: &[&str] = &["LIKE", "SIMILAR", "REGEXP", "REPLACE", "SPLIT", "POSITION"];

/// The topic and the name of an input's column.
pub(crate) type Column = (String, String);

/// What is known about the values of an expression.
#[derive(Clone, Default)]
struct Origin {
    /// The columns of inputs whose text it can have.
    texts: Vec<Column>,
    /// Whether it is NULL or was cast from an integer of at most 32 bits, whose sums a double holds exactly.
    is_small_integer: bool,
    /// The most digits that it can have before the point, if it is or was cast from an exact number.
    digits: Option<u8>,
    /// Whether it can be NaN, or contain that.
    may_be_nan: bool,
    /// If it is the result of `min` or `max`, the positions of the uses that this has added.
    orderings: Range<usize>,
}

/// What a plan does with a column of text.
pub(crate) enum Use {
    Grouped,
    Ordered,
    /// It is compared with this constant.
    WithConstant(String),
    /// It is compared with another value, which may be that of an input's column.
    WithValue(Option<Column>),
    /// It is an argument of this function.
    Passed(String),
    /// It is written to a table, whose readers take it for text.
    Stored,
}

/// PostgreSQL also reads a `uuid` with capitals, with braces or with other hyphens.
fn is_spelled_as_stored_uuid(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && !text.contains(|it: char| it.is_ascii_uppercase())
}

impl Use {
    /// Whether the result for the text can differ from that for this type.
    fn differs(&self, own: &SourceType, types: &BTreeMap<Column, SourceType>) -> bool {
        use SourceType as S;
        let is_padded = matches!(own, S::Padded(_));
        match self {
            Self::WithConstant(text) if *own == S::Uuid => !is_spelled_as_stored_uuid(text),
            _ if matches!(own, S::Uuid | S::Varchar | S::Json | S::Numeric(_)) => false,
            Self::Grouped => !own.has_one_spelling(),
            Self::Ordered => !is_padded && *own != S::Time,
            Self::WithConstant(text) => {
                let length = text.chars().count();
                !matches!(own, S::Enum(_) | S::Label)
                    && !matches!(own, S::Padded(Some(width)) if *width as usize == length)
            }
            Self::WithValue(other) => {
                let other = other.as_ref().and_then(|it| types.get(it));
                !own.has_one_spelling() || (is_padded && other != Some(own))
            }
            Self::Stored => {
                is_padded || matches!(own, S::Caseless | S::Enum(_) | S::Label | S::Interval)
            }
            Self::Passed(name) if is_padded => !FIT_FOR_PADDING.contains(&name.as_str()),
            Self::Passed(name) => {
                *own == S::Caseless && SEARCHES.iter().any(|it| name.starts_with(it))
            }
        }
    }
}

/// What the statements of a job do that the earlier rules can get wrong.
#[derive(Default)]
pub(crate) struct Hazards {
    /// Whether a double is subtracted from a running sum.
    retracts_doubles: bool,
    /// Whether a sum can leave the range of its type. Those releases then went on with an infinity, or
    /// with NULL and a new sum, and the job's state need not show that they did.
    may_have_overflowed: bool,
    /// Whether it [departs from its query](flow_plan::Findings::departs_from_query), or can mistake NaN.
    departs: bool,
    uses: Vec<(Column, Use)>,
    /// The topics that it reads as captured tables.
    captured: BTreeSet<String>,
}

/// Returns whether each node belongs to a statement that reads no declared table.
fn undeclared_nodes(job: &Job) -> Vec<bool> {
    let plan = &job.plan;
    let is_undeclared = |table: &Table| {
        let mut questions = job.definitions().keys();
        questions.any(|question| {
            let read = question.strip_prefix("read ");
            read.and_then(|it| it.split_once('/'))
                .and_then(|(_, name)| table.name.strip_suffix(name))
                .is_some_and(|schema| schema.is_empty() || schema.ends_with('.'))
        })
    };
    let mut reads_declared: Vec<bool> = Vec::new();
    for node in &plan.nodes {
        let is_declared = match &node.operator {
            Operator::Source(source, _) => !is_undeclared(&plan.sources[*source].table),
            Operator::Lookup(lookup) => !is_undeclared(&lookup.table),
            _ => false,
        };
        reads_declared.push(is_declared || node.inputs.iter().any(|it| reads_declared[*it]));
    }
    plan.reachable(|at| !reads_declared[at] && matches!(plan.nodes[at].operator, Operator::Sink(_)))
}

fn origin_at(input: &[Origin], column: usize) -> Origin {
    input.get(column).cloned().unwrap_or_default()
}

/// Returns the lower of a known number of [digits](Origin::digits) and that which the type allows.
fn digits_within(known: Option<u8>, data_type: &DataType) -> Option<u8> {
    let of_type = match data_type {
        DataType::Decimal(precision, scale) => Some(precision.saturating_sub(*scale)),
        DataType::BigInt => Some(19),
        other => other.is_integer().then_some(10),
    };
    known.into_iter().chain(of_type).min()
}

fn can_hold_nan(data_type: &DataType) -> bool {
    use DataType as T;
    data_type.is_approximate() || matches!(data_type, T::Array(_) | T::Map(..) | T::Row(_))
}

/// Whether it is the engine's own comparison, for which NaN is neither equal to itself nor the
/// greatest number. A test of a subquery has one wherever it is not the key of a join.
fn mistakes_nan(expr: &Expr, operands: &[Origin]) -> bool {
    let ExprKind::Call(function, _) = &expr.kind else {
        return false;
    };
    let meets_nan = match function.name() {
        "=" | "<>" | "IS DISTINCT FROM" => operands.iter().all(|it| it.may_be_nan),
        "<" | "<=" | ">" | ">=" => operands.iter().any(|it| it.may_be_nan),
        _ => false,
    };
    meets_nan && !function.is_standard()
}

/// Whether a call only casts one of its arguments. One that the dialect has compiled names them in its
/// text, as in `POSTGRES IN round(CAST(c0 AS numeric), c1)`.
fn is_cast(expr: &Expr, argument: usize) -> bool {
    let ExprKind::Call(function, _) = &expr.kind else {
        return false;
    };
    let (text, name) = (format!("{function:?}"), format!("c{argument}"));
    let words = text.split(|it: char| !it.is_alphanumeric());
    let casts = text.matches(&format!("CAST({name} AS ")).count();
    function.name() == CAST || casts > 0 && casts == words.filter(|it| *it == name).count()
}

/// Returns what the statements of a job do with the texts in some of its sources, whatever their rules are.
pub(crate) fn uses_of_text(job: &Job, selects: impl Fn(&Table) -> bool) -> Vec<(Column, Use)> {
    let is_visited = |node: &Node| match node.operator {
        Operator::Source(source, _) => selects(&job.plan.sources[source].table),
        _ => true,
    };
    Hazards::in_plan_of(job, job.plan.nodes.iter().map(is_visited).collect()).uses
}

impl Hazards {
    /// Finds none in a job of a later release, or in statements with Flink's semantics.
    pub(crate) fn of(job: &Job) -> Self {
        let definitions = job.definitions();
        if definitions.is_empty() || PinnedCatalog::new(definitions.clone()).has_exact_rules() {
            return Self::default();
        }
        Self::in_plan_of(job, undeclared_nodes(job))
    }

    fn in_plan_of(job: &Job, undeclared: Vec<bool>) -> Self {
        let (mut hazards, definitions) = (Self::default(), job.definitions());
        hazards.departs = job.plan.findings.departs_from_query;
        let prefix = format!("read {TYPED_SCHEMA}/");
        for question in definitions.keys() {
            let topic = question.strip_prefix(&prefix);
            hazards.captured.extend(topic.map(str::to_owned));
        }
        let mut origins = Vec::new();
        for (node, is_undeclared) in job.plan.nodes.iter().zip(undeclared) {
            let mut own = match is_undeclared {
                true => hazards.visit(&job.plan, node, &origins),
                false => Vec::new(),
            };
            let unknown = Origin {
                may_be_nan: true,
                ..Origin::default()
            };
            own.resize(node.columns.len(), unknown);
            for (origin, column) in own.iter_mut().zip(&node.columns) {
                if !matches!(
                    column.data_type,
                    DataType::String | DataType::Array(_) | DataType::Row(_)
                ) {
                    origin.texts.clear();
                }
                origin.may_be_nan &= can_hold_nan(&column.data_type);
                origin.digits = digits_within(origin.digits, &column.data_type);
            }
            origins.push(own);
        }
        hazards
    }

    /// Notes what a node does, and returns the origins of its first columns.
    fn visit(&mut self, plan: &Plan, node: &Node, origins: &[Vec<Origin>]) -> Vec<Origin> {
        let mut input = Vec::new();
        for at in &node.inputs {
            input.extend_from_slice(&origins[*at]);
        }
        match &node.operator {
            Operator::Source(source, _) => {
                let table = &plan.sources[*source].table;
                let topic = table.options.get("topic").unwrap_or_default().trim();
                input.extend(table.columns.iter().map(|column| Origin {
                    texts: vec![(topic.to_owned(), column.name.clone())],
                    may_be_nan: true,
                    ..Origin::default()
                }));
            }
            Operator::Project(exprs) => {
                return exprs.iter().map(|it| self.evaluate(it, &input)).collect();
            }
            Operator::Filter(expr) | Operator::Unnest(expr, _) => {
                let origin = self.evaluate(expr, &input);
                match &expr.data_type {
                    DataType::Array(element) if let DataType::Row(fields) = &**element => {
                        input.extend(fields.iter().map(|it| origin.of_field(&it.name)));
                    }
                    _ => input.push(origin),
                }
            }
            Operator::Union => {
                for at in node.columns.len()..input.len() {
                    let other = std::mem::take(&mut input[at]);
                    let first = &mut input[at % node.columns.len()];
                    first.is_small_integer &= other.is_small_integer;
                    first.digits = first.digits.zip(other.digits).map(|(a, b)| a.max(b));
                    first.may_be_nan |= other.may_be_nan;
                    first.add_texts(&other);
                }
            }
            Operator::Keyed { keys, logic, .. } => {
                let updates = plan.nodes[node.inputs[0]].updates;
                return self.visit_keyed(keys, logic, updates, input);
            }
            Operator::Sink(_) => {
                for origin in &input {
                    self.note(origin, &|| Use::Stored);
                }
            }
            Operator::Start
            | Operator::Windows(..)
            | Operator::Lookup(_)
            | Operator::Service(_) => {}
        }
        input
    }

    fn visit_keyed(
        &mut self,
        keys: &[Vec<usize>],
        logic: &Keyed,
        updates: bool,
        input: Vec<Origin>,
    ) -> Vec<Origin> {
        let mut key = Vec::from_iter(keys[0].iter().map(|at| origin_at(&input, *at)));
        let (calls, order, retracts): (&[Aggregate], &[SortKey], bool) = match logic {
            // Their keys are those of the tables.
            Keyed::Normalize | Keyed::Materialize | Keyed::OldRows(_) => return input,
            Keyed::Join(join) | Keyed::IntervalJoin(join, ..) | Keyed::TemporalJoin(join, _) => {
                for (left, at) in key.iter().zip(&keys[1]) {
                    let right = origin_at(&input, join.widths[0] + at);
                    self.note(left, &|| Use::WithValue(right.texts.first().cloned()));
                    self.note(&right, &|| Use::WithValue(left.texts.first().cloned()));
                }
                if let Some(condition) = &join.condition {
                    self.evaluate(condition, &input);
                }
                return input;
            }
            Keyed::Aggregate(calls, _) | Keyed::EarlyAggregate(calls, ..) => (calls, &[], updates),
            Keyed::MergedWindows(merged) => (&merged.calls, &[], false),
            Keyed::Over(_, frame, calls) => {
                let slides = matches!(frame, Frame::Rows(Some(_)) | Frame::Range(Some(_)));
                (calls, &[], slides)
            }
            // After a change, it goes on from the sum before that row.
            Keyed::SortedOver(over) => {
                let slides = matches!(over.frame, Frame::Rows(Some(_)));
                // NaN is sorted as in PostgreSQL, but is not its own peer.
                let has_peers = matches!(over.frame, Frame::Range(_))
                    || matches!(over.call.reducer, Reducer::Rank | Reducer::DenseRank);
                let may_be_nan = |it: &SortKey| origin_at(&input, it.column).may_be_nan;
                self.departs |= has_peers && over.order.iter().any(may_be_nan);
                (std::slice::from_ref(&over.call), &over.order, slides)
            }
            Keyed::Rank(rank) => (&[], &rank.order, false),
            Keyed::Sort(_, order) => (&[], order, false),
            Keyed::Sessions(..) | Keyed::During(_) => (&[], &[], false),
            // Its conditions and measures may do anything with any column.
            Keyed::Pattern(_) => {
                for origin in &input {
                    self.note(origin, &|| Use::Passed("MATCH_RECOGNIZE".to_owned()));
                }
                (&[], &[], false)
            }
        };
        for origin in &key {
            self.note(origin, &|| Use::Grouped);
        }
        for item in order {
            self.note(&origin_at(&input, item.column), &|| Use::Ordered);
        }
        let results = Vec::from_iter(calls.iter().map(|it| self.accumulate(it, retracts, &input)));
        let mut origins = match logic {
            Keyed::Aggregate(..) | Keyed::EarlyAggregate(..) => key,
            Keyed::MergedWindows(merged) => {
                key.reverse();
                let next = |bound: &Option<usize>| key.pop_if(|_| bound.is_none());
                let columns = merged.bounds.iter().map(next);
                columns.map(Option::unwrap_or_default).collect()
            }
            Keyed::Pattern(_) => Vec::new(),
            _ => input,
        };
        origins.extend(results);
        origins
    }

    /// Notes what an aggregate does, and returns the origin of its result.
    fn accumulate(&mut self, call: &Aggregate, retracts: bool, input: &[Origin]) -> Origin {
        use Reducer as R;
        let Some(argument) = call.arguments.first().map(|at| origin_at(input, *at)) else {
            return Origin::default();
        };
        if call.distinct {
            self.note(&argument, &|| Use::Grouped);
        }
        let first_ordering = self.uses.len();
        if matches!(call.reducer, R::Min | R::Max) {
            self.note(&argument, &|| Use::Ordered);
        }
        let sums = matches!(call.reducer, R::Sum | R::Avg);
        let spreads = [R::VarPop, R::VarSamp, R::StddevPop, R::StddevSamp].contains(&call.reducer);
        let rounds = spreads || sums && !argument.is_small_integer;
        self.retracts_doubles |= retracts && rounds && call.data_type.is_approximate();
        let is_large = argument.digits.is_none_or(|it| {
            call.data_type != DataType::Double && it.saturating_add(call.scale) > SAFE_TERM_DIGITS
        });
        self.may_have_overflowed |= (sums || spreads) && is_large;
        Origin {
            is_small_integer: false,
            orderings: first_ordering..self.uses.len(),
            // A sum of sums has no more terms than one sum.
            digits: (argument.digits).filter(|_| sums || matches!(call.reducer, R::Min | R::Max)),
            ..argument
        }
    }

    /// Notes what an expression does, and returns the origin of its result.
    fn evaluate(&mut self, expr: &Expr, input: &[Origin]) -> Origin {
        let (name, arguments) = match &expr.kind {
            ExprKind::Column(at) => return origin_at(input, *at),
            ExprKind::Literal(_) | ExprKind::Field(..) => ("", expr.children()),
            ExprKind::Call(function, _) => (function.name(), expr.children()),
        };
        let origins = Vec::from_iter(arguments.iter().map(|it| self.evaluate(it, input)));
        let is_small = |it: &Expr| it.data_type.is_integer() && it.data_type != DataType::BigInt;
        self.departs |= mistakes_nan(expr, &origins);
        let parses = name == "CAST" && arguments.iter().any(|it| it.data_type == DataType::String);
        let is_nan = matches!(expr.as_literal(), Some(Value::Double(it)) if it.is_nan());
        let of_operands = (origins.iter().zip(arguments))
            .filter(|it| it.1.data_type != DataType::Boolean)
            .try_fold(0, |most: u8, it| Some(most.max(it.0.digits?)));
        let digits = match name {
            "CAST" | "CASE" | "COALESCE" => of_operands,
            "+" | "-" => of_operands.map(|it| it.saturating_add(1)),
            _ => expr.as_literal().is_some_and(Value::is_null).then_some(0),
        };
        let mut result = Origin {
            texts: Vec::new(),
            orderings: 0..0,
            digits: digits_within(digits, &expr.data_type),
            may_be_nan: can_hold_nan(&expr.data_type)
                && (parses || is_nan || origins.iter().any(|it| it.may_be_nan)),
            is_small_integer: match name {
                "CAST" => expr.data_type == DataType::Double && arguments.iter().all(is_small),
                _ => expr.as_literal().is_some_and(Value::is_null),
            },
        };
        if let (ExprKind::Field(row, at), [origin]) = (&expr.kind, &origins[..])
            && let DataType::Row(fields) = &row.data_type
        {
            result.texts = origin.of_field(&fields[*at].name).texts;
        }
        if name == ONLY_VALUE {
            for (_, how) in &mut self.uses[origins[0].orderings.clone()] {
                *how = Use::Passed(ONLY_VALUE.to_owned());
            }
        }
        let (orders, chooses) = (ORDERINGS.contains(&name), CHOICES.contains(&name));
        for (at, origin) in origins.iter().enumerate() {
            if origin.texts.is_empty() {
                continue;
            }
            // The sort keys of an aggregate such as `array_agg` are packed before its argument.
            if orders || name == "PACKED" && at + 1 < origins.len() {
                self.note(origin, &|| Use::Ordered);
            }
            if chooses {
                result.add_texts(origin);
            }
            if orders || EQUALITIES.contains(&name) {
                for other in (0..origins.len()).filter(|it| *it != at) {
                    self.note(origin, &|| match arguments[other].as_literal() {
                        Some(Value::String(it)) => Use::WithConstant(it.as_str().to_owned()),
                        _ => Use::WithValue(origins[other].texts.first().cloned()),
                    });
                }
            } else if is_cast(expr, at) {
                self.note(origin, &|| Use::Passed(CAST.to_owned()));
            } else if !chooses && !name.is_empty() && !name.starts_with("IS ") {
                self.note(origin, &|| Use::Passed(name.to_owned()));
            }
        }
        result
    }

    fn note(&mut self, origin: &Origin, how: &dyn Fn() -> Use) {
        for column in &origin.texts {
            self.uses.push((column.clone(), how()));
        }
    }

    /// Whether the results can differ at any time, whatever the source types are.
    pub(crate) fn computes_otherwise(&self) -> bool {
        self.retracts_doubles || self.may_have_overflowed || self.departs
    }

    /// Whether the results can depend on the source types of its inputs.
    pub(crate) fn uses_text(&self) -> bool {
        !self.uses.is_empty()
    }

    /// Whether one of those types has other rules than text for what the job does with it. The job
    /// has not stored them. If it `samples`, a captured table needs no stored definition.
    pub(crate) async fn mistakes_types(&self, home: &Cluster, samples: bool) -> Result<bool> {
        let mut types = BTreeMap::new();
        for topic in BTreeSet::from_iter(self.uses.iter().map(|it| it.0.0.clone())) {
            let texts = match stored::source_types(&home.client, &topic).await? {
                Some(texts) => texts,
                None if samples && self.captured.contains(&topic) => sample(home, &topic).await?,
                None => continue,
            };
            for (name, text) in texts {
                if let Some(source) = SourceType::parse(&text) {
                    types.insert((topic.clone(), name), source);
                }
            }
        }
        Ok(self.mistakes(&types))
    }

    fn mistakes(&self, types: &BTreeMap<Column, SourceType>) -> bool {
        let mut uses = self.uses.iter();
        uses.any(|(column, how)| types.get(column).is_some_and(|it| how.differs(it, types)))
    }
}

impl Origin {
    fn of_field(&self, field: &str) -> Self {
        let within = |(topic, name): &Column| (topic.clone(), format!("{name}.{field}"));
        Self {
            texts: self.texts.iter().map(within).collect(),
            may_be_nan: self.may_be_nan,
            ..Self::default()
        }
    }

    fn add_texts(&mut self, other: &Self) {
        for column in &other.texts {
            if !self.texts.contains(column) {
                self.texts.push(column.clone());
            }
        }
    }
}

/// Returns the source types that the records of a captured table name.
async fn sample(home: &Cluster, topic: &str) -> Result<BTreeMap<String, String>> {
    let (records, sample) = (Records::new(Arc::clone(&home.client), 0), Mutex::default());
    Sample::update(&sample, &records, topic, SAMPLE_RECORDS, None).await?;
    let infer = || TopicDefinition::infer(topic, &sample, &home.config, None);
    Ok(tokio::task::block_in_place(infer)?.source_types)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::script::Script;

    const TABLE: &str = "(id INT PRIMARY KEY NOT ENFORCED, n INT, x DOUBLE, s STRING,
        m MAP<STRING, DOUBLE>) WITH ('connector' = 'kafka', 'topic' = 't', 'format' = 'debezium-json',
        'scan.startup.mode' = 'earliest-offset')";

    fn hazards(text: String, rules: &str) -> Hazards {
        let mut script = Script::new("v.sql", text);
        script.bundle.tables.extend([
            ("read typed/t".to_owned(), format!("CREATE TABLE t {TABLE}")),
            ("rules".to_owned(), rules.to_owned()),
        ]);
        Hazards::of(&script.plan_again("v").unwrap())
    }

    fn view(query: &str) -> String {
        format!("CREATE TABLE v AS {}", query.replace(" t", " typed.t"))
    }

    #[test]
    fn only_an_earlier_view_that_retracts_doubles_keeps_rounding_errors() {
        for (query, rules, expected) in [
            ("SELECT s, sum(x) AS a FROM t GROUP BY s", "", true),
            ("SELECT avg(CAST(n AS BIGINT)) AS a FROM t", "", true),
            ("SELECT s, sum(x) AS a FROM t GROUP BY s", "exact", false),
            ("SELECT avg(n) AS a, sum(n) AS b FROM t", "", false),
            ("SELECT max(x) AS a FROM t", "", false),
        ] {
            let found = hazards(view(query), rules);
            assert_eq!(found.retracts_doubles, expected, "{query} {rules}");
        }
        let declared = format!(
            "CREATE TABLE d {TABLE};
            CREATE TABLE u (x DOUBLE) WITH ('connector' = 'blackhole');
            INSERT INTO u SELECT sum(x) FROM d;
            {}",
            view("SELECT id, x FROM t")
        );
        assert!(!hazards(declared, "").retracts_doubles);
    }

    #[test]
    fn only_a_sum_of_floats_or_wide_decimals_may_have_overflowed() {
        for (result, expected) in [
            ("sum(x)", true),
            ("avg(x + n)", true),
            ("sum(CAST(x AS REAL))", true),
            ("sum(CAST(s AS DECIMAL(27, 2)))", true),
            ("sum(CAST(n AS DECIMAL(38, 20)))", true),
            ("sum(CAST(s AS DECIMAL(26, 2)))", false),
            ("sum(coalesce(CAST(s AS DECIMAL(12, 2)), 0) - n)", false),
            ("avg(CAST(s AS DECIMAL(38, 2)))", false),
            ("sum(CAST(x AS BIGINT))", false),
            ("avg(CAST(x AS BIGINT))", false),
            ("max(x)", false),
            ("count(x)", false),
        ] {
            let query = view(&format!("SELECT {result} AS a FROM t"));
            assert!(!hazards(query.clone(), "exact").may_have_overflowed);
            assert_eq!(hazards(query, "").may_have_overflowed, expected, "{result}");
        }
    }

    #[test]
    fn only_a_statement_whose_meaning_has_changed_departs_from_its_query() {
        // The statement departs with the first text in place of `?`, and does not with the second.
        const CASES: &str = "\
            SELECT id FROM t WHERE ? IS NOT NULL | (n, s) | n
            SELECT CAST(x AS REAL) AS a FROM t UNION ALL SELECT ? FROM t | 0.1 | n
            SELECT ? AS a FROM t UNION ALL SELECT CAST(x AS REAL) FROM t UNION ALL SELECT x FROM t | n | x
            SELECT id, lag(n, 1, ?) OVER (ORDER BY id) AS a FROM t | 0.5 | 0
            SELECT id, lag(CAST(n AS DECIMAL(9, 2)), 1, ?) OVER (ORDER BY id) AS a FROM t | 0.125 | 0
            SELECT s, round(avg(?)) AS a FROM t GROUP BY s | n | x
            SELECT id, CAST(n / ? AS INT) AS a FROM t | 2.0 | 2
            SELECT id, floor(n / ?) AS a FROM t | 0.1 | 10.0
            SELECT id, floor(n / ?) AS a FROM t | 2.0 / 0.1 | 2
            SELECT s, ceil(avg(CAST(n AS ?))) AS a FROM t GROUP BY s | DECIMAL(9, 2) | BIGINT
            SELECT id FROM t WHERE x IN (1, ?) | x + 1 | 2
            SELECT id, rank() OVER (ORDER BY ?) AS a FROM t | x + 1 | n / 2.0
            SELECT id, rank() OVER (ORDER BY ?) AS a FROM t | m['a'] | n
            SELECT id, ?() OVER (ORDER BY x) AS a FROM t | dense_rank | row_number
            SELECT id, count(*) OVER (ORDER BY ?) AS a FROM t | x | n
            SELECT id FROM t WHERE (x, n) ? (SELECT x, n FROM t) | NOT IN | IN
            SELECT id FROM t WHERE x IS DISTINCT FROM ? | x + 1 | 1
            SELECT id FROM t WHERE x > ? | ANY (SELECT x FROM t) | 1
            SELECT id, -n AS N FROM t ORDER BY ? LIMIT 2 | n | id
            SELECT id FROM (SELECT id FROM (SELECT id FROM t ?) a) b LIMIT 2 | ORDER BY n | WHERE n > 0
            SELECT id, CAST(? AS DECIMAL(9, 3)) AS a FROM t | CAST(x AS REAL) | n
            SELECT id, 7 / NULLIF(n, ?) AS a FROM t | 0.0 | 0
            SELECT pi AS a FROM (SELECT n AS ? FROM t) b | `pi` | m
            SELECT count(*) ? 2 AS a FROM t | / | *
            SELECT s, count(*) AS a FROM t GROUP BY ? | ROLLUP (s) | s
            SELECT count(*) AS a FROM t GROUP BY GROUPING SETS ((s), (?)) | s | n
            SELECT count(b.*) AS c FROM t a ? JOIN t b ON a.n = b.id | LEFT | INNER
            SELECT a.id FROM t a, t b ? JOIN t c ON b.n = c.id | RIGHT | LEFT
            SELECT n FROM t a JOIN (SELECT ? AS n FROM t) b USING (n) | x | id
            SELECT a.id FROM t a JOIN t b ON CAST(a.n AS DECIMAL(38, 2)) = CAST(b.n AS DECIMAL(38, ?)) | 20 | 2
            SELECT id FROM t WHERE n IN (SELECT CAST(x AS ?) FROM t) | REAL | INT
            SELECT id FROM (SELECT id FROM t ORDER BY n) a ? LIMIT 2 | WHERE id > 0 | ORDER BY id";
        for case in CASES.lines() {
            let parts = Vec::from_iter(case.split('|').map(str::trim));
            for (text, expected) in [(parts[1], true), (parts[2], false)] {
                let query = parts[0].replace('?', text);
                assert_eq!(hazards(view(&query), "").departs, expected, "{query}");
            }
        }
        let total = "SELECT count(*) AS a FROM t GROUP BY ROLLUP (s)";
        assert!(!hazards(view(total), "exact").departs);
    }

    #[test]
    fn only_a_use_that_depends_on_the_source_type_is_a_mistake() {
        const ENUM: &str = "enum('low','high')";
        let grouped = "SELECT count(*) AS a FROM t GROUP BY s";
        let having = "SELECT n FROM t GROUP BY n HAVING max(s) = 'low'";
        let lagging =
            "SELECT id FROM (SELECT id, lag(s) OVER (ORDER BY id) AS b FROM t) a WHERE b = 'x'";
        let filtered = "SELECT id FROM t WHERE s = 'low'";
        let by_uuid = "SELECT id FROM t WHERE s = 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'";
        let by_capitals = "SELECT id FROM t WHERE s = 'A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11'";
        let joined = "SELECT a.id FROM t a JOIN t b ON a.s = b.s";
        for (query, source, expected) in [
            ("SELECT id FROM t WHERE s IS NOT NULL", "citext", false),
            ("SELECT id, s FROM t", "citext", true),
            ("SELECT id, s FROM t", ENUM, true),
            ("SELECT id, s FROM t", "jsonb", false),
            (having, "char(9)", true),
            (having, "char(3)", false),
            (lagging, "citext", true),
            ("SELECT id FROM t WHERE lower(s) = 'a'", "citext", false),
            ("SELECT id FROM t WHERE s LIKE 'a%'", "citext", true),
            ("SELECT id FROM t WHERE rtrim(s) = 'a'", "char(9)", false),
            ("SELECT id, char_length(s) AS a FROM t", "char(9)", true),
            ("SELECT max(coalesce(s, 'low')) AS a FROM t", ENUM, true),
            ("SELECT id FROM t ORDER BY s LIMIT 2", "interval", true),
            (grouped, "citext", true),
            (grouped, "char(9)", false),
            (grouped, ENUM, false),
            (filtered, "char(9)", true),
            (filtered, "char(3)", false),
            (filtered, ENUM, false),
            (filtered, "varchar", false),
            (by_uuid, "uuid", false),
            (by_capitals, "uuid", true),
            (joined, "citext", true),
            (joined, "char(9)", false),
        ] {
            let column = ("t".to_owned(), "s".to_owned());
            let types = BTreeMap::from([(column, SourceType::parse(source).unwrap())]);
            let found = hazards(view(query), "");
            assert_eq!(found.mistakes(&types), expected, "{query} {source}");
        }
    }
}
