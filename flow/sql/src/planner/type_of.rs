//! `TYPEOF`. Expressions do not know whether they can be NULL or how long they are, so it takes
//! only those whose type follows from a declaration.

use flow_expr::Expr;
use flow_model::{DataType, Value};
use flow_plan::{Keyed, Operator, Role};

use super::Planner;
use super::bind::Scope;
use super::rewrite::as_column;
use crate::Result;
use crate::ast::{Term, TermKind};

/// The operators whose result is NULL only if an operand is.
pub(super) const OPERATORS: &[&str] = &[
    "+", "-", "*", "NEGATE", "=", "<>", "<", "<=", ">", ">=", "AND", "OR", "NOT",
];

/// A type as Flink prints it, and whether it has NULL.
type Summary = (String, bool);

impl Planner<'_> {
    pub(super) fn type_of(
        &mut self,
        scope: &mut Scope,
        args: &[Term],
    ) -> Result<Result<Expr, String>> {
        let ([term] | [term, _]) = args else {
            return Ok(Err("TYPEOF takes one or two arguments".to_owned()));
        };
        let is_serializable = match args
            .get(1)
            .map(|flag| self.resolve(scope, flag))
            .transpose()?
        {
            None => Some(false),
            Some(flag) => flag.as_literal().map(Value::is_true),
        };
        let (Some((mut text, is_nullable)), Some(is_serializable)) =
            (self.summary(scope, term)?, is_serializable)
        else {
            return Ok(Err("TYPEOF takes only literals, the columns of one table, and casts, sums, products and comparisons of those".to_owned()));
        };

        if is_serializable {
            if text.contains(['`', '_']) {
                return Ok(Err(format!("TYPEOF has no serializable form of {text}")));
            }
            text = text.replace("STRING", "VARCHAR(2147483647)");
            text = text.replace("BYTES", "VARBINARY(2147483647)");
        }
        let suffix = if is_nullable { "" } else { " NOT NULL" };
        Ok(Ok(Expr::literal((text + suffix).into(), DataType::String)))
    }

    fn summary(&mut self, scope: &mut Scope, term: &Term) -> Result<Option<Summary>> {
        let expr = self.resolve(scope, term)?;
        Ok(match &term.kind {
            TermKind::Literal(literal) => of_literal(literal),
            TermKind::Cast(to, or_null) => {
                let operand = self.summary(scope, &term.args[0])?;
                operand.map(|(_, is_nullable)| (to.summary.clone(), is_nullable || *or_null))
            }
            TermKind::Name(_) | TermKind::Member(_) => {
                let found = scope.node.zip(as_column(&expr));
                found.and_then(|(node, column)| self.summary_of_column(node, column))
            }
            TermKind::Call(call)
                if OPERATORS.contains(&call.name.as_str())
                    && (expr.data_type.is_numeric() || expr.data_type == DataType::Boolean) =>
            {
                let mut is_nullable = Some(false);
                for arg in &term.args {
                    let operand = self.summary(scope, arg)?;
                    is_nullable = is_nullable
                        .zip(operand)
                        .map(|(any, operand)| any || operand.1);
                }
                is_nullable.map(|is_nullable| (expr.data_type.to_string(), is_nullable))
            }
            _ => None,
        })
    }

    pub(super) fn summary_of_column(&self, node: usize, column: usize) -> Option<Summary> {
        let node = self.node(node);
        if node.columns.get(column)?.role != Role::Plain {
            return None;
        }
        match &node.operator {
            Operator::Source(source, _) => {
                let is_nullable = self.plan.sources[*source].table.columns[column].nullable;
                Some((
                    self.source_types[*source][column].summary.clone(),
                    is_nullable,
                ))
            }
            Operator::Project(exprs) => {
                self.summary_of_column(node.inputs[0], as_column(&exprs[column])?)
            }
            Operator::Filter(_)
            | Operator::Keyed {
                logic: Keyed::Normalize,
                ..
            } => self.summary_of_column(node.inputs[0], column),
            _ => None,
        }
    }
}

pub(super) fn of_literal(literal: &Expr) -> Option<Summary> {
    let value = literal.as_literal()?;
    let text = match &literal.data_type {
        DataType::String => format!("CHAR({})", value.as_str().chars().count()),
        DataType::Bytes => format!("BINARY({})", value.as_bytes().len()),
        other if other.is_interval() => return None,
        other => other.to_string(),
    };
    Some((text, value.is_null()))
}
