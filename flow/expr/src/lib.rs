//! Flink SQL's scalar expressions, with Flink's type rules and results, evaluated row by row.

mod batch;
mod call;
mod cast;
mod coercion;
mod date_pattern;
mod expr;
mod functions;
mod json_path;
mod shortcut;
mod specialize;
mod text_form;
mod user_aggregate;

pub use batch::{BatchFunction, BatchResult, BatchRow, VOLATILE_UDF, call_batched};
pub use cast::resize;
pub use cast::{cast, legacy_cast};
pub use coercion::{assign, common_type};
pub use date_pattern::DatePattern;
pub use expr::{Context, Expr, ExprKind, Function};
pub use functions::row_id::row_id;
pub use functions::{
    call, call_external, function_names, guarded, standard, stream_function_names,
};
pub use functions::{clock, dialect, numeric, source_types, windows};
pub use user_aggregate::aggregate_arguments;

type Result<T, E = String> = std::result::Result<T, E>;
