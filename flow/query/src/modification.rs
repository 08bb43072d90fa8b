//! `UPDATE` and `DELETE`, as queries for the rows that they change.

use std::collections::{BTreeMap, BTreeSet};

use datafusion::arrow::array::Array;
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::DataType as Arrow;
use datafusion::sql::sqlparser::ast::{
    AssignmentTarget, DataType as Written, ExactNumberInfo, Expr, FromTable, Ident, SelectItem,
    SetExpr, Statement, TableFactor, TableWithJoins, UpdateTableFromKind, Value as Literal,
};
use flow_model::{DataType, Field, Value, Zone};
use futures::StreamExt;
use futures::stream::BoxStream;
use postgres_types::Type;

use crate::catalog::{resolve, spelling};
use crate::dialect::job_values;
use crate::engine::ResultTypes;
use crate::erased::Erased;
use crate::postgres::data_type::{postgres_type, sql_name};
use crate::{Engine, Error, Result, Rows, columns, expansion, syntax};

/// A parsed `UPDATE` or `DELETE`.
pub struct Modification {
    /// The schema and the name of the table.
    table: (String, String),
    /// What the statement calls that table.
    alias: Ident,
    parts: Erased<Parts>,
}

/// These stay trees, because printing and parsing them again would change some strings and operators.
struct Parts {
    from: Vec<TableWithJoins>,
    filter: Option<Expr>,
    /// Each column that is set, and its expression.
    assignments: Vec<(String, Expr)>,
}

/// Returns the type to which a value of a column is cast. PostgreSQL has no name for a nested type.
pub(crate) fn cast_type(to: &DataType) -> Result<Option<String>> {
    fn name(to: &DataType, postgres: &Type) -> String {
        match to {
            DataType::Decimal(precision, scale) => format!("numeric({precision}, {scale})"),
            DataType::Timestamp(digits @ ..6) | DataType::TimestampLtz(digits @ ..6) => {
                format!("{}({digits})", postgres.name())
            }
            DataType::Array(element) if matches!(**element, DataType::Decimal(..)) => {
                name(element, postgres) + "[]"
            }
            _ => sql_name(postgres),
        }
    }
    Ok(match postgres_type(columns::array(to, &[])?.data_type()) {
        Type::JSON => None,
        postgres => Some(name(to, &postgres)),
    })
}

/// Returns the expression in the type of its column.
fn assigned(expression: &Expr, to: &DataType) -> Result<Expr> {
    let expression = match expression {
        Expr::Identifier(name)
            if name.quote_style.is_none() && name.value.eq_ignore_ascii_case("DEFAULT") =>
        {
            syntax::expression("NULL")?
        }
        other => other.clone(),
    };
    let Some(name) = cast_type(to)? else {
        return Ok(expression);
    };
    let mut cast = syntax::expression(&format!("CAST(NULL AS {name})"))?;
    if let Expr::Cast { expr, .. } = &mut cast {
        **expr = expression;
    }
    Ok(cast)
}

/// Returns the text of each number or string that an expression passes on with all its digits.
fn constants(expression: &Expr) -> Vec<&str> {
    match expression {
        Expr::Value(it) => match &it.value {
            Literal::Number(text, _) | Literal::SingleQuotedString(text) => vec![text.as_str()],
            _ => Vec::new(),
        },
        Expr::Nested(expr)
        | Expr::UnaryOp { expr, .. }
        | Expr::Cast {
            expr,
            data_type:
                Written::Numeric(ExactNumberInfo::None) | Written::Decimal(ExactNumberInfo::None),
            ..
        } => constants(expr),
        Expr::Array(array) => array.elem.iter().flat_map(constants).collect(),
        _ => Vec::new(),
    }
}

/// Returns the values of a result's column as its table stores them.
fn stored(column: &dyn Array, to: &DataType) -> Result<Vec<Value>> {
    let strict = CastOptions {
        safe: false,
        ..CastOptions::default()
    };
    match to {
        // Arrow's cast would drop the microseconds.
        DataType::Time(_) => job_values::values(column, to, &mut false),
        _ => job_values::values(
            &cast_with_options(column, columns::array(to, &[])?.data_type(), &strict)?,
            to,
            &mut false,
        ),
    }
}

/// Returns the columns of [`Modification::rows`].
fn result_fields(fields: &[Field], key: &[Field], estimated: &[usize]) -> Vec<Field> {
    let double = |at: &usize| {
        Field::new(
            fields[*at].name.clone(),
            flow_model::exact::estimate_type(&fields[*at].data_type),
        )
    };
    let stored = fields.iter().chain(key).cloned();
    stored.chain(estimated.iter().map(double)).collect()
}

impl Modification {
    /// Parses a statement, and names any clause that is not supported.
    pub fn parse(sql: &str) -> Result<Self> {
        Self::new(syntax::parse_one(sql)?)
    }

    pub(crate) fn new(statement: Statement) -> Result<Self> {
        let refuse = |what: &str| {
            Err(Error::unsupported(format!(
                "{what} is not supported in UPDATE and DELETE"
            )))
        };
        let (tables, filter, sets, returns, is_limited) = match statement {
            Statement::Update(it) => {
                let others = it.from.into_iter().flat_map(
                    |(UpdateTableFromKind::BeforeSet(all) | UpdateTableFromKind::AfterSet(all))| {
                        all
                    },
                );
                let tables = Vec::from_iter([it.table].into_iter().chain(others));
                (
                    tables,
                    it.selection,
                    it.assignments,
                    it.returning.is_some() || it.output.is_some(),
                    it.limit.is_some(),
                )
            }
            Statement::Delete(it) => {
                let (FromTable::WithFromKeyword(mut tables)
                | FromTable::WithoutKeyword(mut tables)) = it.from;
                if tables.len() != 1 || !it.tables.is_empty() {
                    return refuse("a list of tables");
                }
                tables.extend(it.using.into_iter().flatten());
                (
                    tables,
                    it.selection,
                    Vec::new(),
                    it.returning.is_some() || it.output.is_some(),
                    it.limit.is_some(),
                )
            }
            other => return Err(Error::of_statement(&other)),
        };
        let (
            TableFactor::Table {
                name,
                alias,
                args: None,
                ..
            },
            [],
        ) = (&tables[0].relation, &tables[0].joins[..])
        else {
            return refuse("a target other than one table");
        };
        if alias.is_some() && name.to_string().eq_ignore_ascii_case("ONLY") {
            return refuse("ONLY");
        } else if returns || is_limited {
            return refuse(if returns { "RETURNING" } else { "LIMIT" });
        }

        let mut assignments = Vec::new();
        for set in sets {
            let (names, values) = match (set.target, set.value) {
                (AssignmentTarget::ColumnName(name), value) => (vec![name], vec![value]),
                (AssignmentTarget::Tuple(names), Expr::Tuple(values))
                    if names.len() == values.len() =>
                {
                    (names, values)
                }
                (AssignmentTarget::Tuple(_), _) => {
                    return refuse("a list of columns without as many values");
                }
            };
            assignments.extend(
                names
                    .iter()
                    .zip(values)
                    .map(|(name, value)| (syntax::parts(name).join("."), value)),
            );
        }
        let (schema, table) = syntax::table_name(name);
        Ok(Self {
            table: (schema.to_owned(), table.to_owned()),
            alias: alias
                .as_ref()
                .map_or_else(|| Ident::new(table), |it| it.name.clone()),
            parts: Erased::new(Parts {
                from: tables,
                filter,
                assignments,
            }),
        })
    }

    /// Whether it is a `DELETE`.
    pub fn deletes(&self) -> bool {
        self.parts.assignments.is_empty()
    }

    /// Returns the schema and the name of its table as they are listed, unless the user cannot read it.
    pub async fn target(&self, engine: &Engine) -> Result<(String, String)> {
        let (schema, name) = &self.table;
        resolve(&engine.catalog, schema, name).await?;
        let tables = engine.catalog.list(true).await?;
        let (schema, name) = spelling(&tables, schema, name).unwrap_or((schema, name));
        Ok((schema.to_owned(), name.to_owned()))
    }

    /// Returns the expression that each field is set to.
    fn expressions(&self, fields: &[Field]) -> Result<Vec<Option<&Expr>>> {
        let mut expressions = vec![None; fields.len()];
        for (name, expression) in &self.parts.assignments {
            let exact = fields.iter().position(|it| it.name == *name);
            let at = exact.or_else(|| {
                fields
                    .iter()
                    .position(|it| it.name.eq_ignore_ascii_case(name))
            });
            let at = at.ok_or_else(|| {
                Error::invalid(format!(
                    "table `{}` has no writable column `{name}`",
                    self.table.1
                ))
            })?;
            if expressions[at].replace(expression).is_some() {
                return Err(Error::invalid(format!("column `{name}` is set twice")));
            }
        }
        Ok(expressions)
    }

    /// Returns the names of the fields that it sets.
    pub fn changed<'a>(&self, fields: &'a [Field]) -> Result<Vec<&'a str>> {
        let set = fields
            .iter()
            .zip(self.expressions(fields)?)
            .filter(|it| it.1.is_some());
        Ok(set.map(|it| it.0.name.as_str()).collect())
    }

    /// Returns the text of the constants that each field is set to, apart from their signs.
    pub fn constants(&self, fields: &[Field]) -> Result<Vec<Vec<&str>>> {
        let expressions = self.expressions(fields)?.into_iter();
        Ok(expressions
            .map(|it| it.map(constants).unwrap_or_default())
            .collect())
    }

    /// Returns the query for [`Self::rows`].
    fn query(&self, fields: &[Field], key: &[Field], estimated: &[usize]) -> Result<Statement> {
        let (set, null) = (self.expressions(fields)?, syntax::expression("NULL")?);
        let expressions = (set.iter().copied())
            .chain(std::iter::repeat_n(None, key.len()))
            .chain(estimated.iter().map(|at| Some(set[*at].unwrap_or(&null))));
        let (all, mut items) = (result_fields(fields, key, estimated), Vec::new());
        for (field, expression) in all.iter().zip(expressions) {
            let expr = match expression {
                Some(expression) => assigned(expression, &field.data_type)?,
                None => Expr::CompoundIdentifier(vec![
                    self.alias.clone(),
                    Ident::with_quote('"', &field.name),
                ]),
            };
            items.push(SelectItem::ExprWithAlias {
                expr,
                alias: Ident::with_quote('"', format!("value {}", items.len())),
            });
        }
        let mut statement = syntax::parse_one("SELECT 1")?;
        if let Statement::Query(query) = &mut statement
            && let SetExpr::Select(select) = &mut *query.body
        {
            (select.projection, select.from, select.selection) =
                (items, self.parts.from.clone(), self.parts.filter.clone());
        }
        expansion::check(&mut statement)?;
        Ok(statement)
    }

    /// Returns the types that the statement implies for its parameters, by their names.
    pub(crate) async fn parameter_types(&self, engine: &Engine) -> Result<BTreeMap<String, Arrow>> {
        let table = resolve(&engine.catalog, &self.table.0, &self.table.1).await?;
        let plan = engine
            .plan(self.query(table.fields(), &[], &[])?, true)
            .await?;
        let inferred = plan.get_parameter_types()?.into_iter();
        let mut types = BTreeMap::from_iter(inferred.filter_map(|(name, it)| Some((name, it?))));
        for (field, expression) in table.fields().iter().zip(self.expressions(table.fields())?) {
            let data_type = columns::array(&field.data_type, &[])?.data_type().clone();
            types.extend(expression.map(|it| (it.to_string(), data_type)));
        }
        Ok(types)
    }

    /// Returns the notices about its tables, and the rows that it changes. Each has the new values of
    /// `fields`, followed by the old values of `key`, and by doubles for each `estimated` field. That is
    /// its new value before the field rounds it, or NULL if it is not set.
    pub async fn rows<'a>(
        &self,
        engine: &Engine,
        fields: &'a [Field],
        key: &'a [Field],
        estimated: &[usize],
        zone: Zone,
    ) -> Result<(BTreeSet<String>, BoxStream<'a, Result<Rows>>)> {
        let query = self.query(fields, key, estimated)?;
        let all = result_fields(fields, key, estimated);
        let mut notices = BTreeSet::new();
        let batches = engine
            .query_parsed(query, zone, ResultTypes::Portable, &mut notices)
            .await;
        let chunks = batches?.map(move |batch| {
            let batch = batch?;
            let mut rows = vec![Vec::new(); batch.num_rows()];
            for (column, field) in batch.columns().iter().zip(&all) {
                let values = stored(column, &field.data_type).map_err(|cause| {
                    Error::new(cause.code, format!("column `{}`: {cause}", field.name))
                })?;
                rows.iter_mut()
                    .zip(values)
                    .for_each(|(row, value)| row.push(value));
            }
            Ok(rows)
        });
        Ok((notices, chunks.boxed()))
    }
}
