//! The second reading of a statement whose names do not match exactly.
//!
//! A name without quotes then means the only table or column that has it in any case. All other such
//! names are folded to lower case, as in PostgreSQL. A statement whose names all match has a second
//! reading too, if one of its aliases differs from another name only in case.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::{Expr as Planned, LogicalPlan, Projection};
use datafusion::sql::sqlparser::ast::{
    Expr, GroupByExpr, Ident, Query, Select, SelectItem, Statement, TableAlias, TableFactor,
    Visitor, VisitorMut,
};
use flow_model::{DataType, Field};

use crate::catalog::{resolve, spelling};
use crate::walk::{visit_relations, walk, walk_mut};
use crate::{Catalog, Error, Result, syntax};

/// The spellings of the names of tables and columns, by their lower case.
#[derive(Default)]
struct Spellings(BTreeMap<String, BTreeSet<String>>);

pub(crate) async fn fold(catalog: &Arc<dyn Catalog>, statement: &mut Statement) {
    let mut relations = BTreeSet::new();
    let _ = visit_relations(statement, |name| {
        let (schema, name) = syntax::table_name(name);
        relations.insert((schema.to_owned(), name.to_owned()));
        ControlFlow::<()>::Continue(())
    });

    let listed = catalog.list(true).await.unwrap_or_default();
    let mut spellings = Spellings::default();
    for (schema, name) in &relations {
        // The name may be that of a `WITH` query or of a function.
        let Ok(table) = resolve(catalog, schema, name).await else {
            continue;
        };
        if let Some((schema, name)) = spelling(&listed, schema, name) {
            spellings.add(schema);
            spellings.add(name);
        }
        spellings.add_fields(table.fields());
    }
    let _ = walk_mut(statement, &mut spellings);
}

/// Folds the aliases that have another spelling in the statement or among the columns that its `plan`
/// reads, and their uses. Returns `None` if there is none. The exact name of a column or a member stays.
pub(crate) fn fold_aliases(statement: &Statement, plan: &LogicalPlan) -> Result<Option<Statement>> {
    let mut names = Names::default();
    let _ = walk(statement, &mut names);
    if names.aliases.is_empty() {
        return Ok(None);
    }
    let mut exact = BTreeSet::new();
    plan.apply_with_subqueries(|node| {
        if let LogicalPlan::TableScan(scan) = node {
            exact.insert(scan.table_name.table().to_owned());
            let fields = node.schema().as_arrow().flattened_fields();
            exact.extend(fields.into_iter().map(|it| it.name().clone()));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    exact.iter().for_each(|it| names.spellings.add(it));
    let spellings = names.aliases.iter().map(|it| &names.spellings.0[it]);
    let contested = spellings.filter(|it| it.len() > 1).flatten();
    let mut lower = Lower(contested.filter(|it| !exact.contains(*it)).collect());
    if lower.0.is_empty() {
        return Ok(None);
    }
    let mut folded = statement.clone();
    let _ = walk_mut(&mut folded, &mut lower);
    Ok((folded != *statement).then_some(folded))
}

/// Checks a statement whose `folded` form has a subquery with two columns of one name, which DataFusion
/// cannot plan. It runs as it is `written` unless it has a clause in which a name chooses between scopes.
pub(crate) fn check_unfolded(written: &Statement, folded: &Statement) -> Result<()> {
    let [written, folded] = [written, folded].map(|statement| {
        let mut names = Names::default();
        let _ = walk(statement, &mut names);
        names
    });
    let is_changed = |name: &String| written.spellings.0.get(name) != folded.spellings.0.get(name);
    match written.links_scopes || written.competing.iter().any(is_changed) {
        true => Err(Error::unsupported(
            "two columns of a subquery have names that differ only in case; rename one, or put it in double quotes",
        )),
        false => Ok(()),
    }
}

/// Gives the results of a folded statement the names that they have as it is `written`.
pub(crate) fn with_names_of(written: &LogicalPlan, folded: LogicalPlan) -> Result<LogicalPlan> {
    let (names, columns) = (written.schema().columns(), folded.schema().columns());
    // A natural join can have found more shared columns.
    if names.len() != columns.len() || names == columns {
        return Ok(folded);
    }
    let named = columns.into_iter().zip(names);
    let named =
        named.map(|(it, name)| Planned::Column(it).alias_qualified(name.relation, name.name));
    let projection = Projection::try_new(named.collect(), Arc::new(folded))?;
    Ok(LogicalPlan::Projection(projection))
}

/// The visitor that collects the aliases of a statement, and the names in its expressions.
#[derive(Default)]
struct Names {
    /// They are in lower case.
    aliases: BTreeSet<String>,
    spellings: Spellings,
    /// The aliases that `GROUP BY`, `DISTINCT ON` or `ORDER BY` could name in place of an input column.
    competing: BTreeSet<String>,
    /// Whether it has a natural join, or a subquery that sees the enclosing query.
    links_scopes: bool,
}

impl Names {
    fn add_alias(&mut self, alias: &Ident) {
        self.aliases.insert(alias.value.to_lowercase());
        self.spellings.add(&alias.value);
    }

    fn add_competing(&mut self, select: &Select) {
        for item in &select.projection {
            if let SelectItem::ExprWithAlias { alias, .. } = item {
                self.competing.insert(alias.value.to_lowercase());
            }
        }
    }

    fn add_table(&mut self, alias: &TableAlias) {
        self.add_alias(&alias.name);
        alias.columns.iter().for_each(|it| self.add_alias(&it.name));
    }
}

impl Visitor for Names {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        let tables = query.with.iter().flat_map(|it| &it.cte_tables);
        tables.for_each(|it| self.add_table(&it.alias));
        if let (Some(select), Some(_)) = (query.body.as_select(), &query.order_by) {
            self.add_competing(select);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        let is_ungrouped =
            matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty());
        if !is_ungrouped || select.distinct.is_some() {
            self.add_competing(select);
        }
        self.links_scopes |= crate::dialect::has_natural_join(select);
        for item in &select.projection {
            if let SelectItem::ExprWithAlias { alias, .. } = item {
                self.add_alias(alias);
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, table: &TableFactor) -> ControlFlow<()> {
        self.links_scopes |= matches!(table, TableFactor::Derived { lateral: true, .. });
        if let TableFactor::Table {
            alias: Some(alias), ..
        }
        | TableFactor::Derived {
            alias: Some(alias), ..
        }
        | TableFactor::Function {
            alias: Some(alias), ..
        }
        | TableFactor::UNNEST {
            alias: Some(alias), ..
        }
        | TableFactor::NestedJoin {
            alias: Some(alias), ..
        } = table
        {
            self.add_table(alias);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        match expr {
            Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. } => {
                self.links_scopes = true
            }
            Expr::Identifier(name) => self.spellings.add(&name.value),
            Expr::CompoundIdentifier(parts) => {
                parts.iter().for_each(|it| self.spellings.add(&it.value))
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// The visitor that folds these names where they have no quotes.
struct Lower<'a>(BTreeSet<&'a String>);

impl VisitorMut for Lower<'_> {
    type Break = ();

    fn pre_visit_ident(&mut self, name: &mut Ident) -> ControlFlow<()> {
        if name.quote_style.is_none() && self.0.contains(&name.value) {
            name.value = name.value.to_lowercase();
        }
        ControlFlow::Continue(())
    }
}

/// Fails for a qualified sort key in another case, which DataFusion notices only when it runs the plan.
pub(crate) fn check_sort_keys(plan: &LogicalPlan) -> Result<()> {
    plan.apply_with_subqueries(|node| {
        if let LogicalPlan::Sort(sort) = node {
            let schema = sort.input.schema();
            for column in sort.expr.iter().flat_map(|key| key.expr.column_refs()) {
                let mut names = schema.fields().iter().map(|field| field.name());
                if names.any(|it| *it != column.name && it.eq_ignore_ascii_case(&column.name)) {
                    schema.index_of_column(column)?;
                }
            }
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(())
}

impl Spellings {
    fn add(&mut self, name: &str) {
        let spellings = self.0.entry(name.to_lowercase()).or_default();
        spellings.insert(name.to_owned());
    }

    fn add_fields(&mut self, fields: &[Field]) {
        for field in fields {
            self.add(&field.name);
            let mut data_type = &field.data_type;
            while let DataType::Array(inner) | DataType::Map(_, inner) = data_type {
                data_type = inner;
            }
            if let DataType::Row(members) = data_type {
                self.add_fields(members);
            }
        }
    }
}

impl VisitorMut for Spellings {
    type Break = ();

    fn pre_visit_ident(&mut self, name: &mut Ident) -> ControlFlow<()> {
        if name.quote_style.is_none() {
            let lower = name.value.to_lowercase();
            match self.0.get(&lower) {
                None => name.value = lower,
                Some(known) if known.len() == 1 => name.value = String::from_iter(known.clone()),
                Some(known) if known.contains(&lower) && !known.contains(&name.value) => {
                    name.value = lower;
                }
                Some(_) => {}
            }
        }
        ControlFlow::Continue(())
    }
}
