//! Statements that write. They may have Flink's syntax, so they are passed on as text.

use std::ops::Range;

use datafusion::arrow::array::{Array, AsArray};
use datafusion::arrow::datatypes::DataType;
use datafusion::scalar::ScalarValue;
use datafusion::sql::sqlparser::ast::{SetExpr, Statement, TableObject};
use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Location, Token, Tokenizer};
use futures::{Sink, SinkExt, StreamExt};
use pgwire::api::ClientInfo;
use pgwire::api::results::Tag;
use pgwire::error::{ErrorInfo, PgWireError, PgWireResult};
use pgwire::messages::PgWireBackendMessage;
use pgwire::messages::response::TransactionStatus;
use postgres_types::Type;

use super::data_type::postgres_type;
use super::prepared::{parameter_index, placeholder_index};
use super::session::Session;
use crate::erased::Erased;
use crate::error::code;
use crate::text::text;
use crate::{Error, Progress, Result, Writer, columns, syntax};

/// The size limit of a statement with the values of its parameters, each of which it may repeat.
const BOUND_BYTES_MAX: usize = 4 * syntax::REQUEST_BYTES_MAX;

/// One statement of a client.
pub(super) enum Request {
    Read(Erased<Statement>),
    Write(String),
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

/// Splits a message into statements, and parses those that only read.
pub(super) fn requests(sql: &str) -> Result<Vec<Request>> {
    let reads = |sql: &str| -> Result<Vec<Request>> {
        Ok(syntax::parse(sql)?
            .into_iter()
            .map(|it| Request::Read(Erased::new(it)))
            .collect())
    };
    let (mut requests, mut parsed_to) = (Vec::new(), 0);
    let tokens = tokens(sql);
    for statement in tokens.split_inclusive(|(token, _)| *token == Token::SemiColon) {
        if let [(Token::Word(verb), first), .., (last, range)] = statement
            && matches!(
                verb.keyword,
                Keyword::CREATE | Keyword::DROP | Keyword::INSERT
            )
        {
            requests.extend(reads(&sql[parsed_to..first.start])?);
            // A hint may follow the last token.
            parsed_to = if *last == Token::SemiColon {
                range.start
            } else {
                sql.len()
            };
            requests.push(Request::Write(sql[first.start..parsed_to].to_owned()));
        }
    }
    requests.extend(reads(&sql[parsed_to..])?);
    Ok(requests)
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

fn literal(array: &dyn Array, row: usize) -> Result<String> {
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
        DataType::Timestamp(_, Some(_)) => format!("CAST('{text}' AS TIMESTAMP_LTZ)"),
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
    fn writer(&self) -> Result<&dyn Writer> {
        self.writer.as_deref().ok_or_else(|| {
            Error::new(code::READ_ONLY, "this listener is read-only; start it with --postgres-writes on, or use `thalweg-flow sql`")
        })
    }

    /// Returns the types of a statement's parameters. One that the client has not declared has the
    /// type of the column that it fills, or else is text.
    pub(super) async fn parameters_of_write(
        &self,
        sql: &str,
        mut types: Vec<Option<Type>>,
    ) -> Result<Vec<Type>> {
        self.writer()?;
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
        Ok(types
            .into_iter()
            .map(|it| it.unwrap_or(Type::TEXT))
            .collect())
    }

    pub(super) async fn write<C>(&self, client: &mut C, sql: String) -> PgWireResult<Tag>
    where
        C: ClientInfo + Sink<PgWireBackendMessage> + Unpin,
        PgWireError: From<C::Error>,
    {
        let writer = self.writer()?;
        if self.settings.is_read_only() {
            return Err(Error::new(
                code::READ_ONLY,
                "this session is read-only; SET default_transaction_read_only = off",
            )
            .into());
        } else if client.transaction_status() != TransactionStatus::Idle {
            return Err(Error::new(code::ACTIVE_TRANSACTION, "a write cannot be rolled back, so it cannot run inside a transaction block; turn on the client's autocommit").into());
        }

        let mut progress = writer.start(sql, self.settings.zone().name());
        loop {
            match progress.next().await {
                Some(Progress::Notice(message)) => client.send(notice(&message)).await?,
                Some(Progress::Completed(tag)) => return Ok(Tag::new(&tag)),
                Some(Progress::Denied(cause)) => return Err(Error::denied(cause).into()),
                Some(Progress::Failed(cause)) => {
                    return Err(Error::new(code::INVALID, cause).into());
                }
                None => {
                    return Err(Error::new(
                        code::INTERNAL,
                        "the statement has panicked; see the log",
                    )
                    .into());
                }
            }
        }
    }
}
