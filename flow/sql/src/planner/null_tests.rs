//! `IS [NOT] NULL` with PostgreSQL's semantics, which test each member of a row that a query has built.

use flow_expr::Expr;
use flow_model::dialect::is_built_row;

use super::Planner;
use super::bind::{Scope, fields};
use super::dialect::Operand;
use super::rewrite::truth;
use crate::ast::Term;
use crate::{At, Result};

/// Returns the `IS NULL` of either test, and whether it has `NOT`.
pub(super) fn null_test(term: &Term) -> Option<(&Term, bool)> {
    match (term.function(), &term.args[..]) {
        ("IS NULL", [_]) => Some((term, false)),
        // Unlike a `NOT` before the test, this one has no position of its own.
        ("NOT", [test]) if test.position == term.position && test.function() == "IS NULL" => {
            Some((null_test(test)?.0, true))
        }
        _ => None,
    }
}

fn test_all(members: Vec<Expr>, is_negated: bool) -> Result<Expr, String> {
    let mut tests = vec![truth(true)];
    for member in members {
        let test = flow_expr::call("IS NULL", vec![member])?;
        tests.push(match is_negated {
            true => flow_expr::call("NOT", vec![test])?,
            false => test,
        });
    }
    flow_expr::call("AND", tests)
}

impl Planner<'_> {
    /// Resolves a term that is a [`null_test`].
    pub(super) fn tested(
        &mut self,
        scope: &mut Scope,
        term: &Term,
        (test, is_negated): (&Term, bool),
    ) -> Result<Operand> {
        let value = &test.args[0];
        let members = if test.position < value.position {
            // `IGNORE NULLS` has implied this test, which is about the value itself.
            vec![self.resolve(scope, value)?]
        } else if value.function() == "ROW" {
            let members = value.args.iter().map(|it| self.resolve(scope, it));
            members.collect::<Result<_>>()?
        } else {
            let value = self.operand(scope, value)?;
            let members = fields(&value.expr);
            if !is_built_row(members.iter().map(|it| it.0.as_str())) {
                let is_null = self.applied(scope, test, vec![value])?;
                return match is_negated {
                    true => self.applied(scope, term, vec![is_null]),
                    false => Ok(is_null),
                };
            }
            members.into_iter().map(|it| it.1).collect()
        };
        test_all(members, is_negated)
            .map(Operand::from)
            .at(term.position)
    }
}
