//! Flink's grammar, by recursive descent over the tokens of `sqlparser`.

mod calls;
pub(crate) mod cluster;
mod cursor;
mod data_type;
pub(crate) mod excerpt;
mod expression;
mod function;
mod hints;
mod literal;
mod mentions;
mod pattern;
mod postgres;
mod query;
mod statement;
mod survey;
mod unsupported;

pub(crate) use cursor::{Parser, statements};
pub(crate) use survey::{is_built_in, is_only_in_streams};
