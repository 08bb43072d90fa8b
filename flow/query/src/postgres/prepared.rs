//! Prepared statements and the types of their parameters.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::execution::SendableRecordBatchStream;
use datafusion::scalar::ScalarValue;
use datafusion::sql::sqlparser::ast::{
    CastKind, DataType, ExactNumberInfo, Expr, Statement, Value,
};
use futures::future::BoxFuture;
use pgwire::api::ClientInfo;
use pgwire::api::portal::{Format, Portal};
use pgwire::api::results::FieldInfo;
use pgwire::api::stmt::QueryParser;
use pgwire::error::PgWireResult;
use postgres_types::Type;

use super::copy::CopyOut;
use super::cursors::{declaration, name_of};
use super::data_type::{arrow_type, postgres_type};
use super::interpreted::{self, Request};
use super::session::{Session, returns_rows};
use super::{decode, encode};
use crate::erased::Erased;
use crate::error::code;
use crate::text::text;
use crate::walk::visit_expressions_mut;
use crate::{Error, Result, syntax};

/// A prepared statement, which is planned again for each execution because tables change.
pub(super) struct Prepared {
    pub(super) request: Request,
    /// What it runs: itself, or the query of a `COPY` or a cursor.
    query: Option<Erased<Statement>>,
    parameters: Vec<Type>,
    schema: SchemaRef,
}

pub(super) fn parameter_index(expr: &Expr) -> Option<usize> {
    let Expr::Value(value) = expr else {
        return None;
    };
    let Value::Placeholder(name) = &value.value else {
        return None;
    };
    placeholder_index(name)
}

pub(super) fn placeholder_index(name: &str) -> Option<usize> {
    usize::from(name.strip_prefix('$')?.parse::<u16>().ok()?).checked_sub(1)
}

/// Casts parameters to the types that the client declared, and extends `types` to all parameters.
fn declare(statement: &mut Statement, types: &mut Vec<Option<Type>>) -> Result<()> {
    let mut visit = |expr: &mut Expr| {
        // asyncpg can send no other array of integers before it has looked its type up.
        if let Expr::Cast {
            expr, data_type, ..
        } = expr
            && data_type.to_string() == "oid[]"
            && let Some(index) = parameter_index(expr)
        {
            types[index].get_or_insert(Type::OID_ARRAY);
        }
        let (expr, default) = match expr {
            Expr::AnyOp { right, .. } | Expr::AllOp { right, .. } => {
                (&mut **right, Some(Type::TEXT_ARRAY))
            }
            _ => (expr, None),
        };
        if let Some(index) = parameter_index(expr) {
            types.resize(types.len().max(index + 1), None);
            types[index] = types[index]
                .take()
                .filter(|known| *known != Type::UNKNOWN)
                .or(default);
            // Each decimal brings its own scale.
            if let Some(known) = types[index]
                .as_ref()
                .filter(|known| **known != Type::NUMERIC)
            {
                *expr =
                    syntax::expression(&format!("arrow_cast({expr}, '{}')", arrow_type(known)))?;
            }
        }
        Ok(())
    };
    let visited = visit_expressions_mut(statement, |expr| {
        visit(expr).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    });
    visited.break_value().map_or(Ok(()), Err)
}

/// Writes the parameters of type `numeric` into the statement, since their scales decide those of
/// the results. `values` are those of all parameters, or none while it is prepared.
fn with_numerics(mut statement: Statement, types: &[Type], values: &[ScalarValue]) -> Statement {
    let _ = visit_expressions_mut(&mut statement, |expr| {
        if let Some(index) =
            parameter_index(expr).filter(|at| types.get(*at) == Some(&Type::NUMERIC))
        {
            let array = values.get(index).and_then(|value| value.to_array().ok());
            let digits = array.and_then(|array| text(&array, 0).ok().flatten());
            *expr = Expr::Cast {
                kind: CastKind::Cast,
                expr: Box::new(Expr::value(
                    digits.map_or(Value::Null, Value::SingleQuotedString),
                )),
                data_type: DataType::Numeric(ExactNumberInfo::None),
                format: None,
            };
        }
        ControlFlow::<()>::Continue(())
    });
    statement
}

impl Session {
    fn prepare(
        &self,
        request: Request,
        types: Vec<Option<Type>>,
    ) -> BoxFuture<'_, Result<Prepared>> {
        Box::pin(self.infer_types(request, types))
    }

    async fn infer_types(
        &self,
        request: Request,
        mut types: Vec<Option<Type>>,
    ) -> Result<Prepared> {
        let no_columns = Arc::new(Schema::empty());
        let statement = match &request {
            Request::Read(statement) => &**statement,
            Request::Interpreted(sql) => {
                let parameters = self.parameters_of_text(sql, types).await?;
                let example =
                    |it| ScalarValue::new_zero(&arrow_type(it)).unwrap_or(ScalarValue::Null);
                let sql = interpreted::bind(sql, &Vec::from_iter(parameters.iter().map(example)))?;
                let columns = self.interpreter().describe(&sql).await?;
                return Ok(Prepared {
                    request,
                    query: None,
                    parameters,
                    schema: columns.map_or(no_columns, |it| it.schema()),
                });
            }
        };
        let query = match (statement, CopyOut::of(statement)?) {
            (Statement::Fetch { .. }, _) => None,
            (_, Some(copy)) => Some(copy.query.clone()),
            _ if returns_rows(statement) => Some(statement.clone()),
            _ => declaration(statement).map(|(_, query)| query),
        };
        let Some(mut query) = query else {
            let schema = match statement {
                Statement::Fetch { name, .. } => self.cursors().schema(&name_of(name))?,
                _ => no_columns,
            };
            return Ok(Prepared {
                request,
                query: None,
                parameters: Vec::new(),
                schema,
            });
        };

        declare(&mut query, &mut types)?;
        let declared = Vec::from_iter(types.iter().map(|it| it.clone().unwrap_or(Type::UNKNOWN)));
        let plan = self
            .plan(with_numerics(query.clone(), &declared, &[]))
            .await?;
        let inferred = plan.get_parameter_types()?;
        let (mut parameters, mut nulls) = (Vec::new(), Vec::new());
        for (declared, number) in types.into_iter().zip(1..) {
            let inferred = || {
                inferred
                    .get(&format!("${number}"))?
                    .as_ref()
                    .map(postgres_type)
            };
            let known = declared.or_else(inferred).unwrap_or(Type::TEXT);
            nulls.push(ScalarValue::try_from(arrow_type(&known))?);
            parameters.push(known);
        }
        let schema = self.engine.schema(plan.with_param_values(nulls)?)?;
        Ok(Prepared {
            schema: if returns_rows(statement) {
                schema
            } else {
                no_columns
            },
            request,
            query: Some(Erased::new(query)),
            parameters,
        })
    }

    pub(super) fn parameter_values(
        &self,
        portal: &Portal<Arc<Prepared>>,
    ) -> Result<Vec<ScalarValue>> {
        let prepared = &portal.statement.statement;
        let (expected, given) = (prepared.parameters.len(), portal.parameters.len());
        if expected != given {
            return Err(Error::new(
                code::PROTOCOL,
                format!("the statement takes {expected} parameters, not {given}"),
            ));
        }
        let mut values = Vec::new();
        for (index, format) in encode::formats(&portal.parameter_format, given)?
            .into_iter()
            .enumerate()
        {
            let value = decode::parameter(
                &prepared.parameters[index],
                format,
                portal.parameters[index].as_deref(),
                self.settings.zone(),
            );
            values.push(value.map_err(|cause| {
                Error::new(code::DATA, format!("parameter ${}: {cause}", index + 1))
            })?);
        }
        Ok(values)
    }

    /// Starts the query of a portal, with its parameters.
    pub(super) async fn start_portal(
        &self,
        portal: &Portal<Arc<Prepared>>,
        statement: &Statement,
        notices: &mut BTreeSet<String>,
    ) -> Result<SendableRecordBatchStream> {
        let prepared = &portal.statement.statement;
        let Some(query) = prepared.query.as_deref().cloned() else {
            return self.start(statement.clone(), &[], notices).await;
        };
        let values = self.parameter_values(portal)?;
        let query = with_numerics(query, &prepared.parameters, &values);
        self.start(query, &values, notices).await
    }
}

/// Returns the columns that the client expects of a portal, unless the result has `actual` others.
pub(super) fn described_fields(
    portal: &Portal<Arc<Prepared>>,
    actual: &SchemaRef,
) -> Result<Vec<FieldInfo>> {
    let described = encode::fields(
        &portal.statement.statement.schema,
        &portal.result_column_format,
    )?;
    let actual = encode::fields(actual, &Format::UnifiedText)?;
    if actual
        .iter()
        .map(FieldInfo::datatype)
        .ne(described.iter().map(FieldInfo::datatype))
    {
        return Err(Error::unsupported(
            "the columns of the result have changed; prepare the statement again",
        ));
    }
    Ok(described)
}

#[async_trait]
impl QueryParser for Session {
    type Statement = Arc<Prepared>;

    async fn parse_sql<C>(
        &self,
        _client: &C,
        sql: &str,
        types: &[Option<Type>],
    ) -> PgWireResult<Option<Self::Statement>>
    where
        C: ClientInfo + Unpin + Send + Sync,
    {
        let mut statements = Vec::new();
        for text in interpreted::split(sql) {
            statements.extend(self.requests(text).await?);
        }
        if statements.is_empty() {
            return Ok(None);
        }
        let prepared = self.prepare(syntax::single(statements)?, types.to_vec());
        Ok(Some(Arc::new(prepared.await?)))
    }

    fn get_parameter_types(&self, prepared: &Self::Statement) -> PgWireResult<Vec<Type>> {
        Ok(prepared.parameters.clone())
    }

    fn get_result_schema(
        &self,
        prepared: &Self::Statement,
        format: Option<&Format>,
    ) -> PgWireResult<Vec<FieldInfo>> {
        Ok(encode::fields(
            &prepared.schema,
            format.unwrap_or(&Format::UnifiedText),
        )?)
    }
}
