//! Finds the numbers whose text a job cannot write. In PostgreSQL each value has its own scale, as
//! the results of `coalesce(fee, 0)` do, and in a job each column has one.

use flow_expr::Expr;
use flow_model::DataType;
use flow_plan::Position;

use super::Planner;
use crate::ast::{Term, TermKind};

/// Whether a type stands for numbers that each have their own scale in a query.
pub(super) fn has_variable_scale(data_type: &DataType) -> bool {
    matches!(element(data_type), DataType::Decimal(38, 18..))
}

/// Returns the type of an array's elements, or else the type itself.
pub(super) fn element(data_type: &DataType) -> &DataType {
    match data_type {
        DataType::Array(inner) => element(inner),
        other => other,
    }
}

/// Whether the exact numbers among these have different scales.
pub(super) fn differ<'a>(exprs: impl Iterator<Item = &'a Expr>) -> bool {
    let mut scales = exprs.filter_map(|it| Some(it.data_type.digits()?.1));
    scales
        .next()
        .is_some_and(|first| scales.any(|it| it != first))
}

/// Whether the scale of a term's result does not depend on those of its operands.
pub(super) fn sets_scale(term: &Term) -> bool {
    ["ROUND", "TRUNC", "TRIM_SCALE"].contains(&term.function())
        || (matches!(term.kind, TermKind::Cast(..)) && term.text_at(1).contains('('))
}

/// The values of a statement that mix scales. A name counts wherever the statement uses it.
#[derive(Clone, Default)]
pub(crate) struct MixedScales {
    pub(super) terms: Vec<Position>,
    pub(super) names: Vec<String>,
}

impl MixedScales {
    fn reach(&self, term: &Term) -> bool {
        match &term.kind {
            TermKind::Name(name) | TermKind::Member(name) => self.names.contains(name),
            TermKind::Query(_) => !self.names.is_empty(),
            _ => {
                !sets_scale(term)
                    && (self.terms.contains(&term.position)
                        || term.args.iter().any(|it| self.reach(it)))
            }
        }
    }

    /// Whether a column mixes scales although its type has a fixed one.
    pub(super) fn are_hidden_in(&self, name: &str, data_type: &DataType) -> bool {
        element(data_type).scale() > 0
            && !has_variable_scale(data_type)
            && self.names.iter().any(|it| it == name)
    }

    /// Notes that a column is also known by another name.
    pub(super) fn rename(&mut self, old: &str, new: &str) {
        if self.names.iter().any(|it| it == old) {
            self.names.push(new.to_owned());
        }
    }
}

impl Planner<'_> {
    /// Whether a term is computed from numbers of several scales.
    pub(super) fn mixes_scales(&self, term: &Term, expr: &Expr) -> bool {
        element(&expr.data_type).scale() > 0 && self.cluster.mixed_scales.reach(term)
    }

    /// Notes the columns of a union whose parts have, or mix, different scales.
    pub(super) fn note_scales_of_union(&mut self, inputs: &[usize]) {
        let parts = Vec::from_iter(inputs.iter().map(|it| self.identity(*it)));
        let mixed = &mut self.cluster.mixed_scales.names;
        for (at, (name, _)) in parts[0].iter().enumerate() {
            let mut columns = parts.iter().filter_map(|it| it.get(at));
            if differ(columns.clone().map(|it| &it.1)) || columns.any(|it| mixed.contains(&it.0)) {
                mixed.push(name.clone());
            }
        }
    }
}
