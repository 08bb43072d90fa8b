//! Follows the `uuid` and `varchar` columns of a statement, and refuses the comparisons in which they
//! differ from text. They keep the type of text, because they are the usual keys of tables and joins.

use flow_expr::Expr;
use flow_model::dialect::{check_unpadded, check_uuid};
use flow_model::{DataType, SourceType, Value};

use super::dialect::{COMPARISONS, Operand};
use super::scales::element;
use crate::ast::{Term, TermKind};

/// The functions whose result consists of their arguments.
const PASSING: &str = "CASE COALESCE NULLIF GREATEST LEAST ARRAY ROW ITEM UNNEST ARRAY_AGG FIRST_VALUE LAST_VALUE NTH_VALUE LAG LEAD";

/// The names of such columns. A name counts wherever the statement uses it.
#[derive(Clone, Default)]
pub(crate) struct PlainText(Vec<(String, SourceType)>);

fn check_uuids(value: &Value, is_array: bool) -> Result<(), String> {
    match value {
        Value::String(text) => check_uuid(text.as_str(), is_array),
        Value::List(items) => items.iter().try_for_each(|it| check_uuids(it, false)),
        _ => Ok(()),
    }
}

/// Checks the constants in an operand, such as a row, that is compared with a `uuid`.
fn check_constants(expr: &Expr, is_array: bool) -> Result<(), String> {
    match expr.as_literal() {
        Some(value) => check_uuids(value, is_array),
        None => expr
            .children()
            .iter()
            .try_for_each(|it| check_constants(it, is_array)),
    }
}

fn check_blanks(value: &Value) -> Result<(), &'static str> {
    match value {
        Value::String(text) => check_unpadded(text.as_str()),
        Value::List(items) => items.iter().try_for_each(check_blanks),
        _ => Ok(()),
    }
}

fn is_padded(expr: &Expr) -> bool {
    matches!(
        SourceType::within(&expr.data_type),
        Some(SourceType::Padded(_))
    )
}

/// Makes it an error if a text ends with a blank.
fn unpadded(expr: &Expr) -> Result<Expr, String> {
    if *element(&expr.data_type) != DataType::String {
        return Ok(expr.clone());
    }
    let check = |values: &[Value]| {
        check_blanks(&values[0])?;
        Ok(values[0].clone())
    };
    flow_expr::call_external(
        "UNPADDED",
        vec![expr.clone()],
        expr.data_type.clone(),
        check,
    )
}

impl PlainText {
    /// Notes a column, if it has one of these types.
    pub(super) fn add(&mut self, name: &str, source: &SourceType) {
        if source.is_plain_text() {
            self.0.retain(|it| it.0 != name || it.1 != *source);
            self.0.push((name.to_owned(), source.clone()));
        }
    }

    /// Returns the type of the latest column of this name.
    pub(super) fn type_of(&self, name: &str) -> Option<SourceType> {
        Some(self.0.iter().rfind(|it| it.0 == name)?.1.clone())
    }

    /// Notes that a column is also known by another name.
    pub(super) fn rename(&mut self, old: &str, new: &str) {
        if let Some(source) = self.type_of(old) {
            self.add(new, &source);
        }
    }

    /// Notes the name that a query gives to a term.
    pub(super) fn select(&mut self, term: &Term, name: &str) {
        for source in [SourceType::Varchar, SourceType::Uuid] {
            if self.may_be(term, &source) {
                self.add(name, &source);
            }
        }
    }

    fn may_be(&self, term: &Term, source: &SourceType) -> bool {
        let mut columns = self.0.iter().filter(|it| it.1 == *source);
        match &term.kind {
            TermKind::Name(name) | TermKind::Member(name) => columns.any(|it| it.0 == *name),
            TermKind::Query(_) => columns.next().is_some(),
            TermKind::Cast(to, _) => *source == SourceType::Varchar && to.is_varchar,
            _ => {
                PASSING.split(' ').any(|it| it == term.function())
                    && term.args.iter().any(|it| self.may_be(it, source))
            }
        }
    }

    /// Checks the operands of a call, if it compares them.
    pub(super) fn check(&self, term: &Term, args: &mut [Operand]) -> Result<(), String> {
        let name = term.function();
        let has_array =
            name.ends_with(" ANY") || name.ends_with(" ALL") || ["@>", "<@", "&&"].contains(&name);
        if !has_array
            && !COMPARISONS.contains(&name)
            && !["IN", "NULLIF", "IS DISTINCT FROM"].contains(&name)
        {
            return Ok(());
        }
        let has_uuid = term
            .args
            .iter()
            .any(|it| self.may_be(it, &SourceType::Uuid));
        let has_padded = args.iter().any(|it| is_padded(&it.expr));
        for (arg, term) in args.iter_mut().zip(&term.args) {
            if has_uuid {
                check_constants(&arg.expr, has_array)?;
            }
            if has_padded && self.may_be(term, &SourceType::Varchar) {
                *arg = unpadded(&arg.expr)?.into();
            }
        }
        Ok(())
    }

    /// Checks the operands of `USING`, or of `IN` with a subquery. They have no names any more.
    pub(super) fn check_implied(&self, args: &mut [Expr]) -> Result<(), String> {
        let reads = |source| self.0.iter().any(|it| it.1 == source);
        let has_padded = args.iter().any(is_padded);
        for arg in args {
            match arg.as_literal() {
                Some(value) if reads(SourceType::Uuid) => check_uuids(value, false)?,
                None if has_padded && reads(SourceType::Varchar) => *arg = unpadded(arg)?,
                _ => {}
            }
        }
        Ok(())
    }
}
