//! Keeps the casts of the fields that are text only because [they had no value](UNTYPED_FIELDS). Such a
//! cast changes no value, but it shows that the statement means text.

use flow_expr::Expr;
use flow_model::DataType;

use super::Planner;
use crate::UNTYPED_FIELDS;
use crate::ast::{Term, TermKind};

/// The length of Flink's `STRING`.
const UNLIMITED: usize = i32::MAX as usize;

/// Whether a term has the last part of a name in `fields`, such as `c` for `["a","b.c"]`.
fn names_one(term: &Term, fields: &str) -> bool {
    match &term.kind {
        TermKind::Name(name) | TermKind::Member(name) => {
            (['"', '.'].iter()).any(|start| fields.contains(&format!("{start}{name}\"")))
        }
        _ => term.args.iter().any(|it| names_one(it, fields)),
    }
}

impl Planner<'_> {
    /// Returns the result of the cast `term`, as a call of `CAST` if it makes text of such a field.
    pub(super) fn kept_cast(&self, term: &Term, result: Expr) -> Result<Expr, String> {
        let sources = self.plan.sources.iter();
        let mut lists = sources.filter_map(|it| it.table.options.get(UNTYPED_FIELDS));
        match result.data_type == DataType::String && lists.any(|it| names_one(term, it)) {
            true => flow_expr::cast(result, &DataType::String, Some((UNLIMITED, false)), false),
            false => Ok(result),
        }
    }
}
