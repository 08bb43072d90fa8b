//! Gives DataFusion's SQL the semantics of PostgreSQL.
//!
//! Operators, casts and the functions in which the two differ are implemented here, value by value.
//! Any other function must be in the lists of `allowed`. `translate` turns special syntax into
//! calls, `planner` resolves them, and `analysis` checks what DataFusion's coercion has added.

mod aggregates;
mod allowed;
mod analysis;
mod arithmetic;
mod arrays;
mod binary;
mod call;
mod candidates;
mod cast;
mod common_types;
mod compiled;
pub(crate) mod computed_fields;
mod correlation;
mod datetime;
mod datum;
mod dimensions;
mod distinct_values;
mod division;
mod duplicates;
mod fences;
mod functions;
mod information;
mod input;
mod instants;
mod intervals;
pub(crate) mod job_values;
mod json;
mod json_functions;
mod matching;
mod math;
mod moments;
mod names;
mod numeric;
mod patterns;
mod planner;
mod precisions;
mod representative;
mod row_comparisons;
pub(crate) mod scales;
mod series;
mod shared_columns;
mod sorted_inputs;
pub(crate) mod source_columns;
mod source_types;
mod strings;
mod subqueries;
mod text_types;
mod to_char;
mod to_date;
mod transcendental;
mod translate;
mod type_rules;
mod varchar;
mod zone;

use std::sync::Arc;

use datafusion::execution::{SessionState, SessionStateBuilder, SessionStateDefaults};
use datafusion::optimizer::Analyzer;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;

pub(crate) use self::cast::from_text;
pub use self::compiled::Postgres;
pub(crate) use self::datum::Datum;
pub(crate) use self::information::{KEYWORDS, quote, type_named};
pub(crate) use self::instants::with_offsets;
pub(crate) use self::intervals::check_units;
pub(crate) use self::names::{except, has_natural_join};
pub(crate) use self::planner::as_shown;
pub(crate) use self::text_types::TextType;
pub(crate) use self::translate::translate;
pub(crate) use self::type_rules::{UNCONSTRAINED, portable_type, printed_type};
pub(crate) use self::zone::{column_in_zone, session_zone, type_in_zone, zone_of_job};
use crate::Error;
use crate::error::code;

/// Completes a session with the default features and the dialect.
pub(crate) fn install(builder: SessionStateBuilder) -> SessionState {
    let mut planners = SessionStateDefaults::default_expr_planners();
    planners.insert(0, Arc::new(planner::Planner));
    let mut rules = Analyzer::new().rules;
    rules.insert(0, Arc::new(subqueries::Subqueries));
    rules.insert(0, Arc::new(common_types::CommonTypes));
    rules.insert(0, Arc::new(dimensions::Dimensions));
    rules.insert(0, Arc::new(source_types::SourceTypes));
    rules.push(Arc::new(scales::Scales));
    rules.push(Arc::new(analysis::AfterCoercion));
    rules.push(Arc::new(fences::Fences));
    rules.push(Arc::new(sorted_inputs::SortedInputs));
    // No table takes a physical filter, and this rule would copy it through the fences.
    let mut physical = PhysicalOptimizer::new().rules;
    physical.retain(|it| !it.name().starts_with("FilterPushdown"));

    let mut builder = builder.with_default_features();
    let options = builder.config().get_or_insert_default().options_mut();
    // Names are case-sensitive in Flink, in JSON and in Kafka.
    options.sql_parser.enable_ident_normalization = false;
    options.sql_parser.map_string_types_to_utf8view = false;
    options.execution.time_zone = Some(crate::columns::ZONE.parse().expect("the zone exists"));
    options.sql_parser.collect_spans = true;
    options.sql_parser.parse_float_as_decimal = true;
    // PostgreSQL keeps the order of a subquery or a view, and a `LIMIT` on top relies on that.
    options.sql_parser.enable_subquery_sort_elimination = false;
    *builder.expr_planners() = Some(planners);
    let functions = builder.scalar_functions().get_or_insert_default();
    for name in call::names().chain(planner::SPECIAL_FORMS) {
        if functions.iter().all(|known| known.name() != name) {
            functions.push(call::Call::unresolved(name));
        }
    }
    let aggregates = builder.aggregate_functions().get_or_insert_default();
    aggregates.extend(aggregates::functions());
    builder
        .with_relation_planners(vec![
            Arc::new(series::SeriesPlanner),
            Arc::new(shared_columns::MergePlanner),
        ])
        .with_analyzer_rules(rules)
        .with_physical_optimizer_rules(physical)
        .build()
}

fn invalid(message: impl ToString) -> Error {
    Error::new(code::DATA, message)
}

fn out_of_range(what: &str) -> Error {
    Error::new(code::OUT_OF_RANGE, format!("{what} out of range"))
}

fn division_by_zero() -> Error {
    Error::new(code::DIVISION_BY_ZERO, "division by zero")
}

fn unsupported(what: impl std::fmt::Display) -> Error {
    Error::new(code::UNSUPPORTED, format!("{what} is not supported"))
}
