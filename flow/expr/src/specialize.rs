//! The last rewrites of an expression, which make it faster without changing a result or an error.
//! Nothing may replace its parts afterwards.

use std::sync::Arc;

use flow_model::Value;

use crate::shortcut::{Form, equals};
use crate::{Expr, ExprKind};

impl Expr {
    /// Specializes it for rows in which each of the `known` expressions has its value.
    /// `is_pure` tells whether a part gives the same result each time for one row.
    pub fn specialize(&mut self, known: &[(Self, Value)], is_pure: fn(&Self) -> bool) {
        for child in self.children_mut() {
            child.specialize(known, is_pure);
        }
        if let Some(branch) = self.decided_branch(known) {
            self.kind = branch.kind.clone();
            return;
        }
        let ExprKind::Call(function, args) = &mut self.kind else {
            return;
        };

        // `CASE f(x) WHEN 1 … WHEN 2 …` is planned with a call in each condition.
        if matches!(function.form, Form::Case)
            && common_operand(args).is_some_and(|it| it.needs_call() && is_pure(it))
        {
            function.body = Arc::new(|args, row, context| {
                let operand = args[0].children()[0].eval(row, context)?;
                let is_it = |item| equals(&operand, item) == Some(true);
                let (branches, otherwise) = args.as_chunks();
                let chosen = branches.iter().find(|[when, _]| {
                    when.children()[1..]
                        .iter()
                        .flat_map(Self::as_literal)
                        .any(is_it)
                });
                chosen
                    .map_or(&otherwise[0], |[_, then]| then)
                    .eval(row, context)
            });
        }
        // Otherwise the shortcut would be tried, and given up, at each level.
        if args.iter().any(Self::needs_call) {
            function.form = Form::Other;
        }
    }

    fn needs_call(&self) -> bool {
        matches!(&self.kind, ExprKind::Call(function, _) if matches!(function.form, Form::Other))
    }

    /// The branch of a `CASE` that the known values choose.
    fn decided_branch(&self, known: &[(Self, Value)]) -> Option<&Self> {
        let ExprKind::Call(function, args) = &self.kind else {
            return None;
        };
        if !matches!(function.form, Form::Case) || known.is_empty() {
            return None;
        }
        for [when, then] in args.as_chunks().0 {
            let when = when.replace(&|part| {
                let (_, value) = known.iter().find(|(expr, _)| expr == part)?;
                Some(Self::literal(value.clone(), part.data_type.clone()))
            });
            if when.reads_row() {
                return None;
            } else if when.borrowed(&[])?.is_true() {
                return Some(then);
            }
        }
        args.last()
    }

    fn reads_row(&self) -> bool {
        matches!(self.kind, ExprKind::Column(_)) || self.children().iter().any(Self::reads_row)
    }
}

/// What each condition of a `CASE` looks for in a list of constants.
fn common_operand(args: &[Expr]) -> Option<&Expr> {
    let mut operands = args.as_chunks().0.iter().map(|[when, _]| match &when.kind {
        ExprKind::Call(function, items) if function.name == "IN" => {
            let (operand, items) = items.split_first()?;
            items
                .iter()
                .all(|it| it.as_literal().is_some())
                .then_some(operand)
        }
        _ => None,
    });
    let first = operands.next()??;
    operands.all(|other| other == Some(first)).then_some(first)
}
