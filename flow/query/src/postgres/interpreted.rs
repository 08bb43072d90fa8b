//! The statements that the [`Interpreter`] runs. They may have Flink's syntax, so they are passed on as text.

use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{Array, AsArray};
use datafusion::arrow::datatypes::DataType;
use datafusion::scalar::ScalarValue;
use datafusion::sql::sqlparser::ast::{SetExpr, Statement, TableObject};
use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::tokenizer::{Location, Token, Tokenizer};
use futures::future::BoxFuture;
use futures::{Sink, SinkExt, StreamExt};
use pgwire::api::ClientInfo;
use pgwire::api::portal::{Format, Portal};
use pgwire::api::results::{Response, Tag};
use pgwire::error::{ErrorInfo, PgWireError, PgWireResult};
use pgwire::messages::PgWireBackendMessage;
use pgwire::messages::response::TransactionStatus;
use postgres_types::Type;

use super::data_type::postgres_type;
use super::encode;
use super::prepared::{Prepared, described_fields, parameter_index, placeholder_index};
use super::session::{Session, check_transaction};
use crate::engine::in_zone;
use crate::erased::Erased;
use crate::error::code;
use crate::text::text;
use crate::{Call, Error, Interpreter, Modification, Reply, Result, columns, syntax};

/// The size limit of a statement with the values of its parameters, each of which it may repeat.
const BOUND_BYTES_MAX: usize = 4 * syntax::REQUEST_BYTES_MAX;

/// The first words of the statements that concern a connection, unless a string follows.
const CONNECTION_VERBS: &str = "ABORT BEGIN CLOSE COMMIT COPY DEALLOCATE DECLARE DISCARD END FETCH RELEASE RESET ROLLBACK SAVEPOINT SET START UNLISTEN";

/// One statement of a client.
pub(super) enum Request {
    Read(Erased<Statement>),
    Interpreted(String),
}

/// Returns the tokens other than space and comments, with their byte ranges; none if the text is
/// invalid.
fn tokens(sql: &str) -> Vec<(Token, Range<usize>)> {
    let (mut rest, mut at) = (sql.chars(), Location::new(1, 1));
    let mut offset_of = |location: Location| {
        while at < location
            && let Some(next) = rest.next()
        {
            at = match next {
                '\n' => Location::new(at.line + 1, 1),
                _ => Location::new(at.line, at.column + 1),
            };
        }
        sql.len() - rest.as_str().len()
    };
    let all = Tokenizer::new(&GenericDialect, sql)
        .tokenize_with_location()
        .unwrap_or_default();
    let words = all
        .into_iter()
        .filter(|it| !matches!(it.token, Token::Whitespace(_)));
    words
        .map(|it| (it.token, offset_of(it.span.start)..offset_of(it.span.end)))
        .collect()
}

/// Splits a message into statements. Text that has no tokens is left whole for the parser.
pub(super) fn split(sql: &str) -> Vec<&str> {
    let tokens = tokens(sql);
    let statements = tokens.split_inclusive(|(token, _)| *token == Token::SemiColon);
    let texts = statements.filter_map(|statement| match statement {
        [] | [(Token::SemiColon, _)] => None,
        [(_, first), .., (Token::SemiColon, last)] => Some(&sql[first.start..last.start]),
        // A hint may follow the last token.
        [(_, first), ..] => Some(&sql[first.start..]),
    });
    texts.chain(tokens.is_empty().then_some(sql)).collect()
}

fn concerns_connection(statement: &str) -> bool {
    let (verb, rest) = statement.split_at(
        statement
            .find(|c: char| !c.is_ascii_alphabetic())
            .unwrap_or(statement.len()),
    );
    CONNECTION_VERBS
        .split(' ')
        .any(|it| it.eq_ignore_ascii_case(verb))
        && !rest.trim_start().starts_with('\'')
}

/// Returns the index and the byte range of each use of a parameter.
fn placeholders(sql: &str) -> impl Iterator<Item = (usize, Range<usize>)> {
    tokens(sql)
        .into_iter()
        .filter_map(|(token, range)| match token {
            Token::Placeholder(name) => Some((placeholder_index(&name)?, range)),
            _ => None,
        })
}

pub(crate) fn literal(array: &dyn Array, row: usize) -> Result<String> {
    let Some(text) = text(array, row)? else {
        return Ok("NULL".to_owned());
    };
    Ok(match array.data_type() {
        DataType::List(_) => {
            let list = array.as_list::<i32>().value(row);
            let items = (0..list.len()).map(|index| literal(&list, index));
            format!("ARRAY[{}]", items.collect::<Result<Vec<_>>>()?.join(", "))
        }
        DataType::Float32 | DataType::Float64 => format!("CAST('{text}' AS DOUBLE)"),
        DataType::Timestamp(_, Some(_)) => format!("CAST('{text}' AS TIMESTAMPTZ)"),
        other if other.is_numeric() || *other == DataType::Boolean => format!("({text})"),
        _ => format!("'{}'", text.replace('\'', "''")),
    })
}

/// Writes the values of all parameters into a statement.
pub(super) fn bind(sql: &str, values: &[ScalarValue]) -> Result<String> {
    let (mut bound, mut copied_to) = (String::new(), 0);
    for (index, range) in placeholders(sql) {
        let value = literal(&values[index].to_array()?, 0)?;
        bound.extend([&sql[copied_to..range.start], " ", &value, " "]);
        copied_to = range.end;
        if bound.len() > BOUND_BYTES_MAX {
            return Err(Error::new(
                code::LIMIT,
                format!("a statement has at most {BOUND_BYTES_MAX} bytes with its parameters"),
            ));
        }
    }
    Ok(bound + &sql[copied_to..])
}

pub(super) fn notice(message: &str) -> PgWireBackendMessage {
    let info = ErrorInfo::new(
        "NOTICE".to_owned(),
        code::WARNING.to_owned(),
        message.replace('\0', "\\0"),
    );
    PgWireBackendMessage::NoticeResponse(info.into())
}

impl Session {
    pub(super) fn interpreter(&self) -> &dyn Interpreter {
        self.interpreter
            .as_deref()
            .expect("only a session with one has such a request")
    }

    /// Parses a part of a message, unless it is one for the interpreter.
    pub(super) fn requests<'s>(&'s self, sql: &'s str) -> BoxFuture<'s, Result<Vec<Request>>> {
        Box::pin(async move {
            if self.interpreter.is_some()
                && !concerns_connection(sql)
                && !self.interpreter().is_query(sql).await?
            {
                return Ok(vec![Request::Interpreted(sql.to_owned())]);
            }
            let parsed = syntax::parse(sql)?.into_iter();
            Ok(parsed.map(|it| Request::Read(Erased::new(it))).collect())
        })
    }

    /// Returns the types of a statement's parameters. One that the client has not declared has the
    /// type of the column that it fills or is compared with, or else is text.
    pub(super) async fn parameters_of_text(
        &self,
        sql: &str,
        mut types: Vec<Option<Type>>,
    ) -> Result<Vec<Type>> {
        let count = placeholders(sql).map(|(index, _)| index + 1).max();
        types.resize(types.len().max(count.unwrap_or(0)), None);
        for declared in &mut types {
            declared.take_if(|it| *it == Type::UNKNOWN);
        }

        if types.contains(&None)
            && let Ok(Statement::Insert(insert)) = syntax::parse_one(sql)
            && let TableObject::TableName(name) = &insert.table
            && let Some(SetExpr::Values(values)) = insert.source.as_ref().map(|it| &*it.body)
        {
            let schema = columns::batch(self.engine.open(name).await?.fields(), &[])?.schema();
            for (at, value) in values
                .rows
                .iter()
                .flat_map(|row| row.content.iter().enumerate())
            {
                let column = match insert.columns.get(at) {
                    Some(name) => schema
                        .fields()
                        .find(&syntax::parts(name).concat())
                        .map(|it| it.1),
                    None => schema.fields().get(at),
                };
                if let Some((slot, column)) = parameter_index(value)
                    .and_then(|index| types.get_mut(index))
                    .zip(column)
                {
                    slot.get_or_insert_with(|| postgres_type(column.data_type()));
                }
            }
        }
        if types.contains(&None)
            && let Ok(modification) = Modification::parse(sql)
        {
            let inferred = modification.parameter_types(&self.engine).await?;
            for (slot, number) in types.iter_mut().zip(1..).filter(|it| it.0.is_none()) {
                *slot = inferred.get(&format!("${number}")).map(postgres_type);
            }
        }
        Ok(types
            .into_iter()
            .map(|it| it.unwrap_or(Type::TEXT))
            .collect())
    }

    pub(super) fn check_writable(&self, status: TransactionStatus) -> Result<()> {
        if !self.interpreter().allows_writes() {
            Err(Error::new(
                code::READ_ONLY,
                "this listener is read-only; start it with --postgres-writes on, or use `thalweg-flow sql`",
            ))
        } else if self.settings.is_read_only() {
            Err(Error::new(
                code::READ_ONLY,
                "this session is read-only; SET default_transaction_read_only = off",
            ))
        } else if status != TransactionStatus::Idle {
            Err(Error::new(
                code::ACTIVE_TRANSACTION,
                "a write cannot be rolled back, so it cannot run inside a transaction block; turn on the client's autocommit",
            ))
        } else {
            Ok(())
        }
    }

    /// Follows the rows of a result, also if they have ended with an error.
    pub(super) async fn send_late_notices<C>(&self, client: &mut C) -> PgWireResult<()>
    where
        C: Sink<PgWireBackendMessage> + Unpin,
        PgWireError: From<C::Error>,
    {
        for message in self.late_notices.take() {
            client.feed(notice(&message)).await?;
        }
        Ok(())
    }

    /// Calls the interpreter, and passes its notices on.
    pub(super) async fn call<'s, C, T>(
        &self,
        client: &mut C,
        run: impl FnOnce(Call) -> BoxFuture<'s, Result<T>>,
    ) -> PgWireResult<T>
    where
        C: ClientInfo + Sink<PgWireBackendMessage> + Unpin,
        PgWireError: From<C::Error>,
    {
        let (notices, mut received) = futures::channel::mpsc::unbounded();
        let call = Call {
            zone: self.settings.zone().name(),
            may_write: self.check_writable(client.transaction_status()),
            notices,
            late_notices: self.late_notices.clone(),
        };
        let forward = async {
            while let Some(message) = received.next().await {
                client.send(notice(&message)).await?;
            }
            PgWireResult::Ok(())
        };
        let (reply, forwarded) = futures::future::join(run(call), forward).await;
        forwarded?;
        Ok(reply?)
    }

    /// Runs a statement. The simple protocol has no portal.
    pub(super) async fn interpret<C>(
        &self,
        client: &mut C,
        sql: &str,
        portal: Option<&Portal<Arc<Prepared>>>,
    ) -> PgWireResult<Response>
    where
        C: ClientInfo + Sink<PgWireBackendMessage> + Unpin,
        PgWireError: From<C::Error>,
    {
        check_transaction(client.transaction_status(), None)?;
        let zone = self.settings.zone();
        let run = |call| self.interpreter().run(sql, call);
        Ok(match self.call(client, run).await? {
            Reply::Completed(tag) => Response::Execution(Tag::new(&tag)),
            Reply::Rows(batches) => {
                let fields = match portal {
                    Some(portal) => described_fields(portal, &batches.schema())?,
                    None => encode::fields(&batches.schema(), &Format::UnifiedText)?,
                };
                Response::Query(encode::response(fields, in_zone(batches, zone)))
            }
        })
    }
}
