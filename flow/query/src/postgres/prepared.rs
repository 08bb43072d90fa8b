//! Prepared statements and the types of their parameters.

use std::ops::ControlFlow;
use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::scalar::ScalarValue;
use datafusion::sql::sqlparser::ast::{Expr, Statement, Value, visit_expressions_mut};
use pgwire::api::ClientInfo;
use pgwire::api::portal::{Format, Portal};
use pgwire::api::results::{FieldInfo, QueryResponse};
use pgwire::api::stmt::QueryParser;
use pgwire::error::PgWireResult;
use postgres_types::Type;

use super::data_type::{arrow_type, postgres_type};
use super::session::{Session, returns_rows};
use super::{decode, encode};
use crate::error::code;
use crate::{Error, Result, syntax};

/// It is planned again for each execution, since tables change.
pub(super) struct Prepared {
    pub(super) statement: Statement,
    parameters: Vec<Type>,
    schema: SchemaRef,
}

fn parameter_index(expr: &Expr) -> Option<usize> {
    let Expr::Value(value) = expr else {
        return None;
    };
    let Value::Placeholder(name) = &value.value else {
        return None;
    };
    usize::from(name.strip_prefix('$')?.parse::<u16>().ok()?).checked_sub(1)
}

/// Casts parameters to the types that the client declared, and extends `types` to all parameters.
fn declare(statement: &mut Statement, types: &mut Vec<Option<Type>>) -> Result<()> {
    let mut visit = |expr: &mut Expr| {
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

impl Session {
    async fn prepare(
        &self,
        mut statement: Statement,
        mut types: Vec<Option<Type>>,
    ) -> Result<Prepared> {
        if !returns_rows(&statement) {
            return Ok(Prepared {
                statement,
                parameters: Vec::new(),
                schema: Arc::new(Schema::empty()),
            });
        }
        declare(&mut statement, &mut types)?;
        let plan = self.plan(statement.clone()).await?;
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
        Ok(Prepared {
            statement,
            parameters,
            schema: self.engine.schema(plan.with_param_values(nulls)?)?,
        })
    }

    pub(super) async fn run_portal(&self, portal: &Portal<Arc<Prepared>>) -> Result<QueryResponse> {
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
            );
            values.push(value.map_err(|cause| {
                Error::new(code::DATA, format!("parameter ${}: {cause}", index + 1))
            })?);
        }
        let plan = self
            .plan(prepared.statement.clone())
            .await?
            .with_param_values(values)?;
        let batches = self.engine.run(plan).await?;
        let described = encode::fields(&prepared.schema, &portal.result_column_format)?;
        let actual = encode::fields(&batches.schema(), &Format::UnifiedText)?;
        if !actual
            .iter()
            .map(FieldInfo::datatype)
            .eq(described.iter().map(FieldInfo::datatype))
        {
            return Err(Error::new(
                code::UNSUPPORTED,
                "the columns of the result have changed; prepare the statement again",
            ));
        }
        Ok(encode::response(described, batches))
    }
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
        let statements = syntax::parse(sql)?;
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
