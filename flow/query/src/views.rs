//! Plain views, whose queries are planned where they are read, with the rights of the reader.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::common::TableReference;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::datasource::{ViewTable, provider_as_source};
use datafusion::logical_expr::{Expr as Planned, LogicalPlan, LogicalPlanBuilder, Projection};
use datafusion::sql::sqlparser::ast::{Expr, SelectItem, Statement};
use flow_model::{DataType, Field, SourceType, Zone};
use futures::future::BoxFuture;
use futures::stream::BoxStream;

use crate::catalog::{resolve, spelling};
use crate::dialect::job_values::job_type;
use crate::error::code;
use crate::key_catalogs::call_of;
use crate::result_names::{items, shown};
use crate::walk::{visit_expressions, visit_expressions_mut};
use crate::{Catalog, Engine, Error, Result, Scan, Table, dialect, record_columns, syntax, system};

/// How many views may be on top of each other.
const DEPTH_MAX: usize = 16;
/// A view that is read twice counts twice, so this ends an exponential growth.
const OPERATORS_MAX: usize = 2000;

/// A stored query.
pub struct View {
    /// Its text.
    pub query: String,
    /// Its columns when it was created.
    pub fields: Vec<Field>,
    /// The names of those in a query with `*`, which may have more by now. Otherwise this is empty.
    pub picked: Vec<String>,
    /// The columns that its tables had then, by their names in lower case.
    pub known: BTreeMap<String, Vec<String>>,
}

/// A view that is about to be stored.
pub struct PlannedView {
    /// What is stored.
    pub view: View,
    /// The schema and the name of each table that it reads.
    pub inputs: Vec<(String, String)>,
}

/// Which statement has defined a table by a query.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ViewKind {
    /// `CREATE VIEW`.
    Plain,
    /// `CREATE MATERIALIZED VIEW`.
    Materialized,
    /// `CREATE TABLE … AS`.
    Table,
}

/// How a table is defined by a query.
#[derive(Clone)]
pub struct ViewText {
    /// The kind of its statement.
    pub kind: ViewKind,
    /// The whole statement and its query, if the user may see them.
    pub text: Option<(String, String)>,
}

impl Table for View {
    fn fields(&self) -> &[Field] {
        &self.fields
    }

    fn view(&self) -> Option<&View> {
        Some(self)
    }

    fn scan(self: Arc<Self>, _: Scan) -> BoxStream<'static, Result<crate::Chunk>> {
        unreachable!("its query is planned in its place")
    }
}

impl Engine {
    /// Checks the query of a new view, whose first columns get these names.
    pub fn plan_view<'a>(
        &'a self,
        query: &'a str,
        names: &'a [String],
        zone: Zone,
    ) -> BoxFuture<'a, Result<PlannedView>> {
        Box::pin(async move {
            let statement = syntax::parse_one(query)?;
            let Statement::Query(parsed) = &statement else {
                return Err(Error::invalid("a view needs a query"));
            };
            let has_wildcard = items(&parsed.body).iter().any(|it| {
                matches!(
                    it,
                    SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..)
                )
            });
            let plan = self.analyzed(self.nested().plan_within_limits(query).await?)?;
            let schema = plan.schema();
            let own = Vec::from_iter(schema.fields().iter().map(|it| it.name().clone()));
            if names.len() > own.len() {
                return Err(Error::invalid(format!(
                    "{} names for {} columns",
                    names.len(),
                    own.len()
                )));
            }
            let (mut fields, mut seen) = (Vec::new(), BTreeSet::new());
            for (at, field) in schema.fields().iter().enumerate() {
                let name = names.get(at).map_or(shown(field.name()), String::as_str);
                if !seen.insert(name) {
                    return Err(Error::invalid(format!(
                        "the view has column `{name}` twice; give one of them another name with AS"
                    )));
                }
                let data_type = job_type(field.data_type())
                    .ok()
                    .filter(|it| *it != DataType::Null);
                fields.push(Field::new(
                    name,
                    data_type.map_or(DataType::String, |it| {
                        if it == SourceType::Time.data_type() {
                            DataType::Time(6)
                        } else {
                            SourceType::untagged(&it)
                        }
                    }),
                ));
            }
            let (tables, named) = (self.catalog.list(true).await?, self.inputs(&statement)?);
            let inputs = named
                .iter()
                .filter_map(|(schema, name)| spelling(&tables, schema, name));
            let inputs = Vec::from_iter(inputs.map(|it| (it.0.to_owned(), it.1.to_owned())));
            let known = self.columns_of(&inputs).await?;
            Ok(PlannedView {
                inputs,
                view: View {
                    query: dialect::with_offsets(query, &plan, zone)?,
                    known,
                    fields,
                    picked: if has_wildcard { own } else { Vec::new() },
                },
            })
        })
    }

    /// Returns each name that a query can use for a column of these tables.
    async fn columns_of(
        &self,
        tables: &[(String, String)],
    ) -> Result<BTreeMap<String, Vec<String>>> {
        let mut known = BTreeMap::<_, Vec<_>>::new();
        for (schema, name) in tables {
            let table = resolve(&self.catalog, schema, name).await?;
            let forms = [record_columns::extended(&table).map(|it| it.0), Some(table)];
            let names = known.entry(name.to_lowercase()).or_default();
            for form in forms.iter().flatten() {
                names.extend(form.fields().iter().map(|it| it.name.clone()));
            }
            names.sort();
            names.dedup();
        }
        Ok(known)
    }

    /// Hides the columns that a table has gained since the view that reads it was created.
    pub(crate) fn without_later_columns(
        &self,
        name: &str,
        table: Arc<dyn TableProvider>,
    ) -> Result<Arc<dyn TableProvider>> {
        let known = self.known.get(&name.to_lowercase());
        let is_known = |column: &String| known.is_none_or(|it| it.contains(column));
        if table.schema().fields().iter().all(|it| is_known(it.name())) {
            return Ok(table);
        }
        let scan =
            LogicalPlanBuilder::scan(TableReference::bare(name), provider_as_source(table), None)?
                .build()?;
        let columns = scan
            .schema()
            .columns()
            .into_iter()
            .filter(|it| is_known(&it.name));
        let plan = Projection::try_new(columns.map(Planned::Column).collect(), Arc::new(scan))?;
        Ok(Arc::new(ViewTable::new(
            LogicalPlan::Projection(plan),
            None,
        )))
    }

    /// Returns the definition of the table of this name, if a query defines it.
    pub async fn view_text(&self, name: &str) -> Result<Option<ViewText>> {
        self.catalog.list(false).await?;
        Ok(self
            .catalog
            .views()
            .await
            .into_iter()
            .find(|it| it.0.name == name)
            .map(|it| it.1))
    }

    async fn plan_within_limits(&self, query: &str) -> Result<LogicalPlan> {
        if self.depth > DEPTH_MAX {
            return Err(Error::new(
                code::LIMIT,
                format!("views are nested more than {DEPTH_MAX} deep"),
            ));
        }
        let (plan, mut operators) = (self.plan(syntax::parse_one(query)?, true).await?, 0);
        plan.apply_with_subqueries(|_| {
            operators += 1;
            match operators > OPERATORS_MAX {
                true => Err(Error::new(code::LIMIT, format!("with the views that it reads, the query has more than {OPERATORS_MAX} operators")).into()),
                false => Ok(TreeNodeRecursion::Continue),
            }
        })?;
        Ok(plan)
    }

    pub(crate) fn provider_of_view<'a>(
        &'a self,
        name: &'a str,
        view: &'a View,
    ) -> BoxFuture<'a, Result<Arc<dyn TableProvider>>> {
        Box::pin(async move {
            // With a code for names, each enclosing query would be planned again in other ways.
            let failed = |error: Error| {
                let is_kept = [code::PRIVILEGE, code::LIMIT, code::SYSTEM].contains(&error.code);
                Error::new(
                    if is_kept {
                        error.code
                    } else {
                        code::INVALID_DEFINITION
                    },
                    format!("view `{name}`: {error}"),
                )
            };
            let plan = self
                .inside(view)
                .plan_within_limits(&view.query)
                .await
                .map_err(failed)?;
            let (all, mut columns) = (plan.schema().columns(), Vec::new());
            for (at, field) in view.fields.iter().enumerate() {
                let column = match view.picked.get(at) {
                    Some(picked) => all.iter().find(|it| it.name == *picked),
                    None => all.get(at),
                };
                let lost = || {
                    failed(Error::invalid(format!(
                        "its query no longer has column `{}`; drop the view, and create it again",
                        field.name
                    )))
                };
                columns.push(Planned::Column(column.ok_or_else(lost)?.clone()).alias(&field.name));
            }
            let plan = LogicalPlan::Projection(Projection::try_new(columns, Arc::new(plan))?);
            Ok(Arc::new(ViewTable::new(plan, None)) as Arc<dyn TableProvider>)
        })
    }
}

/// Replaces each call of `pg_get_viewdef` with a lookup among the definitions of all views.
pub(crate) async fn replace_definitions(
    catalog: &Arc<dyn Catalog>,
    statement: &mut Statement,
) -> Result<()> {
    let argument = |expr: &Expr| {
        let is_named = matches!(expr, Expr::Function(it) if syntax::table_name(&it.name).1.eq_ignore_ascii_case("pg_get_viewdef"));
        is_named.then(|| call_of(expr))??.1.into_iter().next()
    };
    if visit_expressions(&*statement, |it| {
        argument(it).map_or(ControlFlow::Continue(()), ControlFlow::Break)
    })
    .is_continue()
    {
        return Ok(());
    }
    let texts = system::view_definitions(catalog)
        .await?
        .into_iter()
        .flatten();
    let pairs = String::from_iter(texts.map(|it| format!(", '{}'", it.replace('\'', "''"))));
    let visited = visit_expressions_mut(statement, |expr| {
        if let Some(view) = argument(expr) {
            let view = view.trim_end_matches("::REGCLASS");
            match syntax::expression(&format!(
                "dialect_setting(CAST({view} AS TEXT), true{pairs})"
            )) {
                Ok(lookup) => *expr = lookup,
                Err(error) => return ControlFlow::Break(error),
            }
        }
        ControlFlow::Continue(())
    });
    visited.break_value().map_or(Ok(()), Err)
}
