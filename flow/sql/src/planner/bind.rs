//! Resolves the names in an expression.

use std::collections::BTreeMap;

use flow_expr::{Expr, ExprKind, source_types};
use flow_model::{DataType, SourceType};
use flow_plan::{Position, SortKey};

use super::flink_functions::Usage;
use super::graph::Named;
use super::rewrite::{as_column, columns_of, conjuncts, factored, renumber};
use super::{Planner, unknown};
use crate::ast::{Name, OTHER_CAST, Term, TermKind, VERBATIM, Window};
use crate::{At, ErrorKind, Result, fail};

/// After `GROUP BY`, input columns are numbered from here until they are matched with a key.
pub(super) const UNGROUPED: usize = 1 << 30;
/// In a subquery, the columns of the enclosing query are numbered from here.
pub(super) const OUTER: usize = 1 << 29;

/// A column name that is in scope, with the expression that it stands for.
#[derive(Clone)]
pub(super) struct Binding {
    pub(super) table: Option<String>,
    pub(super) name: String,
    pub(super) expr: Expr,
    /// A column of `USING` needs its table's name; the bare name means the merged column.
    pub(super) qualified_only: bool,
}

/// The names that an expression can use.
#[derive(Default)]
pub(super) struct Scope {
    /// The rows that expressions see. `OVER` and subqueries append columns to them; without rows
    /// they are refused.
    pub(super) node: Option<usize>,
    pub(super) bindings: Vec<Binding>,
    pub(super) windows: Vec<(Name, Window)>,
    /// The expressions of `GROUP BY`, which are the first columns of `node`.
    pub(super) keys: Vec<Expr>,
    /// Aggregate calls and window bounds, by position and name.
    pub(super) computed: BTreeMap<(Position, String), Expr>,
    /// The values of the subqueries that were [joined ahead](Planner::join_ahead), by position.
    pub(super) subqueries: BTreeMap<Position, Expr>,
    /// The enclosing query, while `WHERE` is resolved.
    pub(super) outer: Option<Box<Scope>>,
    /// The conditions of `WHERE` that read the enclosing query. Its join with the subquery applies
    /// them.
    pub(super) correlation: Vec<Expr>,
    /// The node of an aggregate without `GROUP BY`.
    pub(super) total: Option<usize>,
    /// Whether the next function that returns rows may multiply those of `node`.
    pub(super) may_multiply: bool,
    /// The [order](super::inherited_order) that the rows have from their only table.
    pub(super) order: Vec<SortKey>,
}

pub(super) fn bindings(table: Option<&Name>, items: Vec<Named>) -> Vec<Binding> {
    items
        .into_iter()
        .map(|(name, expr)| Binding {
            table: table.map(|table| table.text.clone()),
            name,
            expr,
            qualified_only: false,
        })
        .collect()
}

pub(super) fn fields(row: &Expr) -> Vec<Named> {
    let (DataType::Row(fields), None) = (&row.data_type, SourceType::of(&row.data_type)) else {
        return Vec::new();
    };
    fields
        .iter()
        .enumerate()
        .map(|(index, field)| {
            (
                field.name.clone(),
                Expr {
                    kind: ExprKind::Field(Box::new(row.clone()), index),
                    data_type: field.data_type.clone(),
                },
            )
        })
        .collect()
}

impl Scope {
    pub(super) fn of_expressions(items: Vec<Named>) -> Self {
        Self {
            bindings: bindings(None, items),
            ..Self::default()
        }
    }

    pub(super) fn rows(&self, position: Position) -> Result<usize> {
        self.node
            .ok_or("OVER and subqueries are not supported here")
            .at(position)
    }

    fn visible(&self, table: Option<&str>) -> impl Iterator<Item = &Binding> {
        self.bindings.iter().filter(move |binding| {
            if table.is_some() {
                binding.table.as_deref() == table
            } else {
                !binding.qualified_only
            }
        })
    }

    /// The scope as a subquery sees it.
    pub(super) fn as_outer(&self) -> Self {
        let outer = |binding: &Binding| {
            let expr = self.grouped(&binding.expr, Position::default()).ok()?;
            Some(Binding {
                expr: renumber(&expr, |column| OUTER + column),
                ..binding.clone()
            })
        };
        Self {
            bindings: self.bindings.iter().filter_map(outer).collect(),
            ..Self::default()
        }
    }

    /// The table that a qualifier names, with or without its catalog and database.
    fn table<'a>(&self, term: &'a Term) -> Option<&'a str> {
        let name = match &term.kind {
            TermKind::Name(name) => name,
            TermKind::Member(name) if self.is_namespace(&term.args[0]) => name,
            _ => return None,
        };
        self.visible(Some(name)).next().map(|_| name.as_str())
    }

    fn is_namespace(&self, term: &Term) -> bool {
        match &term.kind {
            TermKind::Name(name) => {
                self.table(term).is_none()
                    && self.candidates(None, name).is_empty()
                    && self.outer.iter().all(|outer| outer.is_namespace(term))
            }
            TermKind::Member(_) => self.is_namespace(&term.args[0]),
            _ => false,
        }
    }

    fn candidates(&self, table: Option<&str>, name: &str) -> Vec<Expr> {
        let mut found: Vec<_> = self
            .visible(table)
            .filter(|binding| binding.name == name)
            .map(|binding| binding.expr.clone())
            .collect();
        if found.is_empty() {
            // Flink also finds a field of a ROW column by its bare name.
            found.extend(
                self.visible(table)
                    .flat_map(|binding| fields(&binding.expr))
                    .filter(|field| field.0 == name)
                    .map(|field| field.1),
            );
        }
        found
    }

    /// Whether a term is the bare name of a field of a ROW column.
    fn is_bare_field(&self, term: &Term) -> bool {
        let (table, name) = match &term.kind {
            TermKind::Name(name) => (None, name),
            TermKind::Member(name) if let Some(table) = self.table(&term.args[0]) => {
                (Some(table), name)
            }
            _ => return false,
        };
        self.visible(table).all(|it| it.name != *name) && !self.candidates(table, name).is_empty()
    }

    /// `table.name`, if `qualifier` is a table here or in the enclosing query.
    fn find_qualified(&self, qualifier: &Term, name: &str) -> Option<Result<Expr, String>> {
        match self.table(qualifier) {
            Some(table) => Some(self.find(Some(table), name)),
            None => self.outer.as_ref()?.find_qualified(qualifier, name),
        }
    }

    fn find(&self, table: Option<&str>, name: &str) -> Result<Expr, String> {
        let mut found = self.candidates(table, name);
        if let (None, Some(outer), true) = (table, &self.outer, found.is_empty()) {
            found = outer.candidates(None, name);
        }
        if found.is_empty() {
            let any = self.visible(table).find(|it| it.name == unknown::COLUMNS);
            found.extend(any.map(|it| it.expr.clone()));
        }
        match (found.pop(), found.is_empty()) {
            (Some(expr), true) => Ok(expr),
            (Some(_), false) => Err(format!("column `{name}` is ambiguous")),
            (None, _) => Err(
                match self
                    .visible(table)
                    .find(|binding| binding.name.eq_ignore_ascii_case(name))
                {
                    Some(similar) => format!(
                        "column `{name}` does not exist; names are case-sensitive, and there is `{}`",
                        similar.name
                    ),
                    None => format!("column `{name}` does not exist"),
                },
            ),
        }
    }

    pub(super) fn named(&self, name: &Name) -> Result<Expr> {
        self.find(None, &name.text)
            .map_err(|cause| ErrorKind::Name.at(name.position, cause))
    }

    pub(super) fn grouped(&self, expr: &Expr, position: Position) -> Result<Expr> {
        let expr = expr.replace(&|expr| {
            Some(Expr::column(
                self.keys.iter().position(|key| key == expr)?,
                expr.data_type.clone(),
            ))
        });
        let Some(column) = columns_of(&expr)
            .into_iter()
            .find(|column| *column >= UNGROUPED)
        else {
            return Ok(expr);
        };
        let name = self
            .bindings
            .iter()
            .find(|binding| as_column(&binding.expr) == Some(column))
            .map_or("", |binding| &binding.name);
        let message = format!("column `{name}` is neither in GROUP BY nor inside an aggregate");
        Err(ErrorKind::Name.at(position, message))
    }
}

impl Planner<'_> {
    pub(super) fn bind(&mut self, scope: &mut Scope, term: &Term) -> Result<Expr> {
        let expr = self.resolve(scope, term)?;
        scope.grouped(&expr, term.position)
    }

    pub(super) fn bind_all<'t>(
        &mut self,
        scope: &mut Scope,
        terms: impl IntoIterator<Item = &'t Term>,
    ) -> Result<Vec<Expr>> {
        terms
            .into_iter()
            .map(|term| self.bind(scope, term))
            .collect()
    }

    /// The conjuncts of a condition.
    pub(super) fn bind_condition(&mut self, scope: &mut Scope, term: &Term) -> Result<Vec<Expr>> {
        let condition = self.bind(scope, term)?;
        match self
            .assume(condition, &DataType::Boolean)
            .at(term.position)?
        {
            expr if expr.data_type == DataType::Boolean && self.cluster.is_exact() => {
                Ok(conjuncts(&expr).iter().flat_map(factored).collect())
            }
            expr if expr.data_type == DataType::Boolean => Ok(conjuncts(&expr)),
            expr => fail(
                term.position,
                format!("a condition must be BOOLEAN, not {}", expr.data_type),
            ),
        }
    }

    /// The columns of `*`, `table.*` or `row.*`.
    pub(super) fn expand(&mut self, scope: &mut Scope, star: &Term) -> Result<Vec<Named>> {
        let table = star
            .args
            .first()
            .and_then(|qualifier| scope.table(qualifier));
        let items = match star.args.first() {
            Some(row) if table.is_none() => match self.resolve(scope, row)? {
                row if self.is_unknown(&row) => vec![(unknown::COLUMNS.to_owned(), row)],
                row => fields(&row),
            },
            _ => scope
                .visible(table)
                .map(|binding| (binding.name.clone(), binding.expr.clone()))
                .collect(),
        };
        if items.is_empty() {
            return fail(star.position, "* needs a table or a ROW");
        }
        items
            .into_iter()
            .map(|(name, expr)| Ok((name, scope.grouped(&expr, star.position)?)))
            .collect()
    }

    pub(super) fn resolve(&mut self, scope: &mut Scope, term: &Term) -> Result<Expr> {
        if self.cluster.dialect().is_none() {
            return self.resolve_without_dialect(scope, term);
        }
        let operand = self.operand(scope, term)?;
        super::clock::check_settled(&operand).at(term.position)?;
        Ok(operand.expr)
    }

    /// Returns the result of a cast. One from text to text changes nothing and is left out, unless it
    /// may say that an [untyped field](crate::UNTYPED_FIELDS) is meant as text.
    fn kept_cast(&self, result: Expr) -> Result<Expr, String> {
        /// The length of Flink's `STRING`.
        const UNLIMITED: usize = i32::MAX as usize;
        let is_kept = matches!(&result.kind, ExprKind::Call(it, _) if it.name() == "CAST");
        match self.cluster.reads_untyped && result.data_type == DataType::String && !is_kept {
            true => flow_expr::cast(result, &DataType::String, Some((UNLIMITED, false)), false),
            false => Ok(result),
        }
    }

    /// Binds a literal, a cast or a call with the engine's own code.
    pub(super) fn apply_own(
        &mut self,
        scope: &Scope,
        term: &Term,
        mut args: Vec<Expr>,
    ) -> Result<Expr, String> {
        let name = match &term.kind {
            TermKind::Literal(literal) => return Ok((**literal).clone()),
            TermKind::Cast(to, or_null) => {
                return self.kept_cast(self.cast(args.remove(0), to, *or_null)?);
            }
            _ => term.function(),
        };
        // `ILIKE` is parsed as calls of `LOWER` without a place of their own. It sees the blanks of a
        // `char(n)`.
        if name == "LOWER" && term.args.iter().any(|it| it.position == term.position) {
            args[0] = source_types::shown(args[0].clone())?;
        }
        if let ([a, b], true) = (&args[..], super::dialect::COMPARISONS.contains(&name))
            && let Some(at) = [b, a]
                .iter()
                .position(|it| SourceType::of(&it.data_type).is_some())
            && args[at].data_type == DataType::String
            && matches!(term.args[at].kind, TermKind::Cast(..))
        {
            args[at] = source_types::as_plain_text(args[at].clone())?;
        }
        match self.flink_function(term, Usage::Scalar) {
            Some(function) => self.call_flink_function(&function, Usage::Scalar, scope.node, args),
            None if name == OTHER_CAST => Err(format!(
                "type {} is not supported",
                term.text_at(1).to_uppercase()
            )),
            None if name == VERBATIM => Err("the literal is malformed or out of range".to_owned()),
            None => self.call(name, args),
        }
    }

    /// Resolves a term whose outermost operation the dialect does not compute.
    pub(super) fn resolve_without_dialect(
        &mut self,
        scope: &mut Scope,
        term: &Term,
    ) -> Result<Expr> {
        let Term {
            kind,
            args,
            position,
        } = term;
        self.cluster.has_bare_field |= scope.is_bare_field(term);
        let of_name = |cause| ErrorKind::Name.at(*position, cause);
        match kind {
            TermKind::Literal(literal) => Ok((**literal).clone()),
            TermKind::Name(name) => Ok(scope.find(None, name).map_err(of_name)?),
            TermKind::Member(name) => match scope.find_qualified(&args[0], name) {
                Some(found) => Ok(found.map_err(of_name)?),
                None => {
                    let row = self.resolve(scope, &args[0])?;
                    if self.is_unknown(&row) {
                        return unknown::call(name, vec![row]).at(*position);
                    }
                    fields(&row)
                        .into_iter()
                        .find(|field| field.0 == *name)
                        .map(|field| field.1)
                        .ok_or_else(|| format!("{} has no field `{name}`", row.data_type))
                }
            },
            TermKind::Star => Err("* is not allowed here".to_owned()),
            TermKind::Cast(to, _) if self.plan.settings.has_legacy_casts => {
                flow_expr::legacy_cast(self.resolve(scope, &args[0])?, &to.data_type)
                    .and_then(|it| self.kept_cast(it))
            }
            TermKind::Cast(to, or_null) => {
                let value = self.resolve(scope, &args[0])?;
                self.cast(value, to, *or_null)
                    .and_then(|it| self.kept_cast(it))
            }
            TermKind::Query(query) | TermKind::Exists(query)
                if let Some(value) = scope.subqueries.get(&query.position) =>
            {
                Ok(value.clone())
            }
            TermKind::Query(query) if args.is_empty() => {
                return self.scalar(scope, query, *position);
            }
            TermKind::Query(query) | TermKind::Exists(query) => {
                return self.test(scope, query, args.first(), *position);
            }
            TermKind::Call(call) => match (
                &call.over,
                scope.computed.get(&(*position, call.name.clone())),
            ) {
                (Some(window), _) => return self.over(scope, term, window),
                (_, Some(computed)) => Ok(computed.clone()),
                _ if self.is_aggregate(term) || self.user_aggregate(term)?.is_some() => {
                    Err(format!("the aggregate {} is not allowed here", call.name))
                }
                _ if call.distinct || call.filter.is_some() || !call.order.is_empty() => Err(
                    format!("{} is not a supported aggregate function", call.name),
                ),
                _ if call.name == "TYPEOF" => self.type_of(scope, args)?,
                _ => {
                    let args = args
                        .iter()
                        .map(|arg| self.resolve(scope, arg))
                        .collect::<Result<_>>()?;
                    self.apply_own(scope, term, args)
                }
            },
        }
        .at(*position)
    }
}
